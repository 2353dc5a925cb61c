//! What the administrator does to an application unasked.

use std::time::Duration;

use highwater_client_machine::TopicPartition;
use highwater_core::ids::PartitionIndex;
use highwater_core::metadata::{Image, Topic};
use highwater_sim::tenant::Host;

use super::calls::Call;
use super::{Administrator, REMEDIES_MAX, Step, partitions_of, while_stopped};
use crate::scenario::Scenario;

/// An output is lost after so many records of each partition. After a whole slow backlog, the faults would long have
/// healed, and the time to settle would have to cover that backlog twice.
const RECORDS_BEFORE_LOST_OUTPUT: usize = 20;

/// A change from outside, and its time.
#[derive(Clone, Debug)]
pub struct Intervention {
    /// The least time after the start of the instances.
    pub after: Duration,
    /// What is changed.
    pub change: Change,
}

/// A change of topics or offsets. The seed chooses the internal topic, and whether the instances run meanwhile.
#[derive(Clone, Debug)]
pub enum Change {
    /// This input is deleted and created again, and gets the rest of the live records.
    RecreateInput(String),
    /// This output of a table in SQL is deleted and created again.
    RecreateOutput(String),
    /// A partition of this input loses its records, perhaps also some that are not processed.
    TrimInput(String),
    /// An internal topic is deleted, and perhaps created again with the default configuration.
    DeleteInternal,
    /// An internal topic loses its records.
    TrimInternal,
    /// An internal topic gets a configuration with which it loses records or their timestamps.
    ReconfigureInternal,
    /// The offsets are committed again without their metadata, or set back, or deleted.
    ResetOffsets,
    /// The application is reset.
    Reset,
}

impl Intervention {
    /// The steps from the start of the instances up to the change.
    pub(super) fn prelude(&self, scenario: &Scenario) -> Vec<Step> {
        let intervene = Step::Intervene(self.change.clone());
        let awaited = match &self.change {
            Change::RecreateInput(topic) | Change::TrimInput(topic) => Some((topic, usize::MAX)),
            // An output that is still empty would lose nothing.
            Change::RecreateOutput(_) => scenario.inputs.first().map(|topic| (topic, RECORDS_BEFORE_LOST_OUTPUT)),
            Change::DeleteInternal
            | Change::TrimInternal
            | Change::ReconfigureInternal
            | Change::ResetOffsets
            | Change::Reset => None,
        };
        if let Some((topic, records_max)) = awaited {
            let allow = Step::Allow(scenario.live.len() / 5);
            let committed = Step::AwaitCommitted(topic.clone(), records_max);
            return vec![allow, Step::Sleep(self.after), Step::AwaitProducer, committed, intervene];
        }
        vec![Step::Allow(usize::MAX), Step::Sleep(self.after), intervene]
    }
}

impl Administrator {
    /// The steps of a change; `None` until the applications have started.
    pub(super) fn intervene(&mut self, change: &Change, host: &mut Host<'_>) -> Option<Vec<Step>> {
        let image = self.image()?;
        let internal = self.pick_internal(&image)?;
        let (what, steps) = match change {
            Change::RecreateInput(name) => ("streams: an input is re-created", self.recreate_input(image.topic(name)?)),
            Change::RecreateOutput(name) => {
                ("sql: a sink is re-created", self.maybe_stopped(recreation(image.topic(name)?)))
            }
            Change::TrimInput(name) => ("streams: an input is trimmed", self.trim_input(name)),
            Change::DeleteInternal => ("streams: an internal topic is deleted", self.delete_internal(internal)),
            Change::TrimInternal => ("streams: an internal topic is trimmed", self.trim_internal(internal)),
            Change::ReconfigureInternal => ("streams: an internal topic is reconfigured", self.reconfigure(internal)),
            Change::ResetOffsets => ("streams: offsets are reset", self.reset_offsets()),
            Change::Reset => ("streams: an application is reset", while_stopped(vec![Step::Reset])),
        };
        host.count(what);
        self.remedies_left = Some(REMEDIES_MAX);
        Some(steps)
    }

    fn pick_internal<'a>(&mut self, image: &'a Image) -> Option<&'a Topic> {
        let topics: Vec<_> = image.topics().filter(|topic| self.is_internal(&topic.name)).collect();
        (!topics.is_empty()).then(|| *self.rng.pick(&topics))
    }

    /// The new topic soon grows beyond the old offsets, so that these are in range.
    fn recreate_input(&mut self, topic: &Topic) -> Vec<Step> {
        let mut steps: Vec<_> = partitions_of(&topic.name, self.scenario.partitions).map(Step::Archive).collect();
        steps.extend(recreation(topic));
        steps.extend([Step::ReplaceProducer, Step::Hurry(self.scenario.live.len() / 2), Step::AwaitProducer]);
        self.maybe_stopped(steps)
    }

    fn trim_input(&mut self, topic: &str) -> Vec<Step> {
        let index = self.rng.index(self.scenario.partitions as usize);
        let partition = TopicPartition::new(topic, PartitionIndex(index as i32));
        let archive = Step::Archive(partition.clone());
        let trim = Step::TrimInput(partition);

        if self.rng.chance(300) {
            return vec![archive, trim];
        }
        while_stopped(vec![archive, Step::Hurry(self.scenario.live.len() / 4), Step::AwaitProducer, trim])
    }

    fn delete_internal(&mut self, topic: &Topic) -> Vec<Step> {
        let steps =
            if self.rng.chance(400) { recreation(topic) } else { vec![Step::Call(Call::DeleteTopics(vec![topic.id]))] };
        self.maybe_stopped(steps)
    }

    /// The brokers trim no topic that is only compacted, so its policy is changed for the moment.
    fn trim_internal(&mut self, topic: &Topic) -> Vec<Step> {
        let mut steps: Vec<_> = partitions_of(&topic.name, topic.partition_count() as i32).map(Step::Trim).collect();
        if is_compacted(topic) {
            steps.insert(0, configure(topic, "cleanup.policy", "compact,delete"));
            steps.push(configure(topic, "cleanup.policy", "compact"));
        }
        self.maybe_stopped(steps)
    }

    fn reconfigure(&mut self, topic: &Topic) -> Vec<Step> {
        let steps = match self.rng.below(3) {
            0 => vec![configure(topic, "cleanup.policy", "delete"), configure(topic, "retention.ms", "1000")],
            1 if is_compacted(topic) => vec![configure(topic, "cleanup.policy", "delete")],
            // An instance that is running cannot know of these before they have changed a record.
            1 => return while_stopped(vec![configure(topic, "cleanup.policy", "compact")]),
            _ => return while_stopped(vec![configure(topic, "message.timestamp.type", "LogAppendTime")]),
        };
        self.maybe_stopped(steps)
    }

    fn reset_offsets(&mut self) -> Vec<Step> {
        let group = self.rng.pick(&self.applications).clone();
        let change = match self.rng.below(4) {
            0 => Step::Call(Call::DeleteGroup(group.clone())),
            1 => Step::CommitSaved(group.clone(), 1),
            2 => Step::CommitSaved(group.clone(), 2),
            _ => Step::CommitSaved(group.clone(), i64::MAX),
        };
        while_stopped(vec![Step::SaveOffsets(group), change])
    }

    /// Without local state, the instances depend on what the changelogs still have.
    fn maybe_stopped(&mut self, mut steps: Vec<Step>) -> Vec<Step> {
        if self.rng.chance(500) {
            return steps;
        }
        if self.rng.chance(600) {
            steps.push(Step::DeleteLocalState);
        }
        while_stopped(steps)
    }
}

fn recreation(topic: &Topic) -> Vec<Step> {
    vec![
        Step::Call(Call::DeleteTopics(vec![topic.id])),
        Step::AwaitDeleted(topic.id),
        Step::Call(Call::CreateTopics(vec![topic.name.to_string()], topic.partition_count() as i32)),
        Step::AwaitCreated(topic.name.to_string()),
    ]
}

fn configure(topic: &Topic, key: &str, value: &str) -> Step {
    Step::Call(Call::Configure { topic: topic.name.to_string(), key: key.to_owned(), value: value.to_owned() })
}

fn is_compacted(topic: &Topic) -> bool {
    topic.configs.get("cleanup.policy").is_some_and(|policy| policy == "compact")
}
