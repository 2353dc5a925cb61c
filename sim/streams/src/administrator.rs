//! The administrator: creates the topics, may change topics or offsets once, and follows the advice of every error.
//!
//! Properties:
//! * **NoFailure**: there is no error before an intervention, and none without a remedy.
//! * **AdviceWorks**: a few remedies end the errors, and none but a restart is needed after a reset.
//!
//! An input is changed only when all its records are committed, so it is known which records the result includes.

mod calls;
mod intervention;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use highwater_client_machine::TopicPartition;
use highwater_core::ids::{PartitionIndex, TopicId};
use highwater_core::metadata::Image;
use highwater_sim::clock::SimTime;
use highwater_sim::rng::Stream;
use highwater_sim::tenant::Host;
use highwater_streams_engine::{Error, Remedy};

use self::calls::{Call, Caller, Offsets};
pub use self::intervention::{Change, Intervention};
use crate::link::{BROKERS, Link};
use crate::producer::Producer;
use crate::scenario::{InputRecord, Scenario};

/// One intervention needs no more remedies, other than restarts.
const REMEDIES_MAX: u32 = 5;
/// How often it asks whether an input is committed.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// The end of the name of a dead-letter topic.
const DEAD_LETTERS: &str = "-dead-letters";

pub(crate) struct Administrator {
    /// Whether the instances are to run.
    pub wants_instances: bool,
    /// Whether their local state is to be deleted.
    pub wants_state_deleted: bool,
    /// Whether the queries of SQL are to exist.
    pub wants_queries: bool,
    /// Whether all servers have followed all statements.
    pub are_statements_done: bool,
    /// The records that the result includes, and that their topics no longer have.
    pub departed: Vec<InputRecord>,
    /// The groups of the applications that are running, from upstream to downstream.
    pub applications: Vec<String>,
    scenario: Scenario,
    rng: Stream,
    caller: Caller,
    steps: VecDeque<Step>,
    /// The metadata that each broker has adopted last.
    images: [Option<Arc<Image>>; BROKERS],
    /// The offsets of each group before they were changed.
    saved: BTreeMap<String, Offsets>,
    /// How many more remedies may be needed; `None` before the intervention.
    remedies_left: Option<u32>,
}

/// Each step is repeated until it succeeds.
#[derive(Clone, Debug)]
enum Step {
    Call(Call),
    Sleep(Duration),
    SleepUntil(SimTime),
    /// Lets the producer send this many bursts.
    Allow(usize),
    /// The same, without pauses.
    Hurry(usize),
    AwaitProducer,
    StopInstances,
    DeleteLocalState,
    StartInstances,
    /// Becomes the steps of a change, once its topics exist.
    Intervene(Change),
    /// Waits until the first application has committed the records of an input, up to so many in each partition.
    AwaitCommitted(String, usize),
    /// Waits until all brokers have seen a change of a topic.
    AwaitCreated(String),
    AwaitDeleted(TopicId),
    AwaitConfigured {
        topic: String,
        key: String,
        value: String,
    },
    /// Keeps the records of a partition that is about to lose them.
    Archive(TopicPartition),
    ReplaceProducer,
    /// Deletes all records of a partition: of an input, or of an internal topic.
    TrimInput(TopicPartition),
    Trim(TopicPartition),
    SaveOffsets(String),
    /// Commits a group's saved offsets, with those of the inputs divided by a number.
    CommitSaved(String, i64),
    SkipDeleted(String, TopicPartition),
    /// Becomes the steps of the reset command, for all applications, and empties their outputs.
    Reset,
    /// Becomes the steps that drop all queries with their topics, and create them again.
    StartOver,
    DropQueries,
    CreateQueries,
}

impl Administrator {
    pub fn new(scenario: &Scenario, rng: Stream) -> Self {
        let mut topics = scenario.inputs.clone();
        topics.extend(scenario.outputs.keys().chain(&scenario.other_topics).cloned());
        let create = Call::CreateTopics(topics.into_iter().collect(), scenario.partitions);

        let mut steps = VecDeque::from([Step::Call(create), Step::Allow(1), Step::AwaitProducer, Step::StartInstances]);
        if let Some(intervention) = &scenario.intervention {
            steps.extend(intervention.prelude(scenario));
        }
        steps.push_back(Step::Allow(usize::MAX));

        Self {
            wants_instances: false,
            wants_state_deleted: false,
            wants_queries: true,
            are_statements_done: false,
            departed: Vec::new(),
            applications: Vec::new(),
            scenario: scenario.clone(),
            rng,
            caller: Caller::new(),
            steps,
            images: Default::default(),
            saved: BTreeMap::new(),
            remedies_left: None,
        }
    }

    pub fn link(&mut self) -> &mut Link {
        &mut self.caller.link
    }

    pub fn poll_timeout(&self) -> Option<SimTime> {
        self.caller.link.poll_timeout()
    }

    pub fn handle_image(&mut self, broker: usize, image: Arc<Image>) {
        self.images[broker] = Some(image);
    }

    /// The dead-letter topics that the applications have created, with their numbers of partitions.
    pub fn dead_letter_topics(&self) -> Vec<(String, i32)> {
        let Some(image) = self.image() else { return Vec::new() };
        let topics = image.topics().filter(|topic| topic.name.ends_with(DEAD_LETTERS));
        topics.map(|topic| (topic.name.to_string(), topic.partition_count() as i32)).collect()
    }

    /// The step that it is at.
    pub fn waits_for(&self) -> Option<String> {
        self.steps.front().map(|step| format!("the administrator is at {step:?}"))
    }

    /// Follows the advice of an error with which an application has ended.
    pub fn handle_error(&mut self, application: &str, error: &Error, host: &mut Host<'_>) {
        host.log(0, || format!("{application} has ended: {error}"));
        let Some((remedy, remedies_left)) = error.remedy().zip(self.remedies_left) else {
            return host.require(false, "NoFailure", || format!("{application}: {error}"));
        };
        // Instances restart by themselves, and an error that the present steps do not end comes again.
        if *remedy == Remedy::Restart || !self.steps.is_empty() {
            return host.count("streams: an instance restarts after a named error");
        }

        let steps = self.steps_of_remedy(application, remedy, host).filter(|_| remedies_left > 0);
        host.require(steps.is_some(), "AdviceWorks", || format!("{application} still ends with: {error}"));
        self.remedies_left = Some(remedies_left.saturating_sub(1));
        self.steps.extend(steps.unwrap_or_default());
    }

    /// Takes all steps that are possible now.
    pub fn run(&mut self, producer: &mut Producer, are_stopped: bool, host: &mut Host<'_>) {
        self.caller.poll(host);
        while let Some(step) = self.steps.pop_front() {
            let Some(next) = self.attempt(&step, producer, are_stopped, host) else {
                return self.steps.push_front(step);
            };
            host.log(0, || format!("the administrator has done {step:?}"));
            for step in next.into_iter().rev() {
                self.steps.push_front(step);
            }
        }
    }

    /// Returns the steps that replace this one, or `None` if it is not done.
    fn attempt(
        &mut self,
        step: &Step,
        producer: &mut Producer,
        are_stopped: bool,
        host: &mut Host<'_>,
    ) -> Option<Vec<Step>> {
        let done_if = |is_done: bool| is_done.then(Vec::new);
        match step {
            Step::Call(call @ Call::Configure { topic, key, value }) => {
                self.call(call, host)?;
                return Some(vec![Step::AwaitConfigured {
                    topic: topic.clone(),
                    key: key.clone(),
                    value: value.clone(),
                }]);
            }
            Step::Call(call) => _ = self.call(call, host)?,
            Step::Sleep(duration) => return Some(vec![Step::SleepUntil(host.now() + *duration)]),
            Step::SleepUntil(time) => return done_if(*time <= host.now()),
            Step::Allow(bursts) | Step::Hurry(bursts) => {
                producer.allowance = *bursts;
                producer.is_hurried = matches!(step, Step::Hurry(_));
            }
            Step::AwaitProducer => return done_if(producer.is_idle()),
            Step::StopInstances => {
                self.wants_instances = false;
                return done_if(are_stopped);
            }
            Step::DeleteLocalState => self.wants_state_deleted = true,
            Step::StartInstances => self.wants_instances = true,
            Step::Intervene(change) => return self.intervene(change, host),
            Step::AwaitCommitted(topic, records_max) => {
                if !self.is_committed(topic, *records_max, producer, host)? {
                    return Some(vec![Step::Sleep(POLL_INTERVAL), step.clone()]);
                }
            }
            Step::AwaitCreated(name) => return done_if(self.on_all_brokers(|image| image.topic(name).is_some())),
            Step::AwaitDeleted(id) => return done_if(self.on_all_brokers(|image| image.topic_by_id(*id).is_none())),
            Step::AwaitConfigured { topic, key, value } => {
                let has_value =
                    |image: &Image| image.topic(topic).is_some_and(|topic| topic.configs.get(key) == Some(value));
                return done_if(self.on_all_brokers(has_value));
            }
            Step::Archive(partition) => self.departed.extend(written_to(producer, partition).cloned()),
            Step::ReplaceProducer => producer.link.reset(host),
            Step::TrimInput(partition) => {
                let end = written_to(producer, partition).count() as i64;
                self.call(&Call::DeleteRecords(partition.clone(), end), host)?;
            }
            Step::Trim(partition) => {
                let ends = self.call(&Call::EndOffset(partition.clone()), host)?;
                return Some(vec![Step::Call(Call::DeleteRecords(partition.clone(), ends[partition]))]);
            }
            Step::SaveOffsets(group) => {
                let offsets = self.call(&Call::FetchOffsets(group.clone()), host)?;
                self.saved.insert(group.clone(), offsets);
            }
            Step::CommitSaved(group, divisor) => return Some(vec![self.commit_of_saved(group, *divisor)]),
            Step::SkipDeleted(group, partition) => {
                let starts = self.call(&Call::StartOffset(partition.clone()), host)?;
                return Some(vec![Step::Call(Call::CommitOffsets(group.clone(), starts))]);
            }
            Step::Reset => {
                let groups =
                    self.applications.iter().map(|group| Step::Call(Call::DeleteGroup(group.clone()))).collect();
                return Some([groups, self.discard_results()?].concat());
            }
            Step::StartOver => {
                return Some([vec![Step::DropQueries], self.discard_results()?, vec![Step::CreateQueries]].concat());
            }
            Step::DropQueries => {
                self.wants_queries = false;
                return done_if(self.applications.is_empty() && self.are_statements_done);
            }
            Step::CreateQueries => self.wants_queries = true,
        }
        Some(Vec::new())
    }

    /// `None` if the advice does not apply to anything that a run does.
    fn steps_of_remedy(&mut self, application: &str, remedy: &Remedy, host: &mut Host<'_>) -> Option<Vec<Step>> {
        let group = application.to_owned();
        let (what, step) = match remedy.clone() {
            Remedy::CreateTopic { topic } => (
                "streams: advice to create a topic is followed",
                Step::Call(Call::CreateTopics(vec![topic], self.scenario.partitions)),
            ),
            Remedy::Configure { topic, key, value } => {
                ("streams: advice to configure a topic is followed", Step::Call(Call::Configure { topic, key, value }))
            }
            Remedy::SkipDeleted { topic, partition } => (
                "streams: advice to skip deleted records is followed",
                Step::SkipDeleted(group, TopicPartition::new(&topic, PartitionIndex(partition))),
            ),
            _ if self.scenario.can_drop_queries => {
                host.count("sql: advice to drop a query and create it again is followed");
                return Some(vec![Step::StartOver]);
            }
            // A deposed coordinator may have reported old offsets. The advice also offers a reset.
            Remedy::RestoreOffsets if let Some(offsets) = self.saved.remove(application) => {
                ("streams: advice to restore offsets is followed", Step::Call(Call::CommitOffsets(group, offsets)))
            }
            Remedy::RestoreOffsets | Remedy::Reset => ("streams: advice to reset is followed", Step::Reset),
            _ => return None,
        };
        host.count(what);
        Some(while_stopped(vec![step]))
    }

    /// The steps that delete all internal topics, and empty the outputs.
    fn discard_results(&mut self) -> Option<Vec<Step>> {
        let image = self.image()?;
        let outputs: Vec<_> = self.scenario.outputs.keys().cloned().collect();
        let doomed = image
            .topics()
            .filter(|topic| self.is_internal(&topic.name) || self.scenario.outputs.contains_key(&*topic.name));
        let ids: Vec<_> = doomed.map(|topic| topic.id).collect();

        let mut steps = vec![Step::Call(Call::DeleteTopics(ids.clone()))];
        steps.extend(ids.into_iter().map(Step::AwaitDeleted));
        steps.push(Step::Call(Call::CreateTopics(outputs.clone(), self.scenario.partitions)));
        steps.extend(outputs.into_iter().map(Step::AwaitCreated));

        self.departed.clear();
        self.remedies_left = Some(0);
        Some(steps)
    }

    fn commit_of_saved(&self, group: &str, divisor: i64) -> Step {
        let mut offsets = self.saved[group].clone();
        for (partition, offset) in &mut offsets {
            if self.scenario.inputs.contains(&partition.topic) {
                *offset /= divisor;
            }
        }
        Step::Call(Call::CommitOffsets(group.to_owned(), offsets))
    }

    fn is_committed(
        &mut self,
        topic: &str,
        records_max: usize,
        producer: &Producer,
        host: &mut Host<'_>,
    ) -> Option<bool> {
        let offsets = self.call(&Call::FetchOffsets(self.applications.first()?.clone()), host)?;
        let is_at_end = |partition: TopicPartition| {
            let awaited = written_to(producer, &partition).count().min(records_max);
            offsets.get(&partition).copied().unwrap_or(0) >= awaited as i64
        };
        Some(partitions_of(topic, self.scenario.partitions).all(is_at_end))
    }

    fn is_internal(&self, topic: &str) -> bool {
        let suffix = |application: &String| topic.strip_prefix(application.as_str());
        self.applications.iter().filter_map(suffix).any(|suffix| suffix.starts_with('-') && suffix != DEAD_LETTERS)
    }

    fn call(&mut self, call: &Call, host: &mut Host<'_>) -> Option<Offsets> {
        let image = self.image()?;
        self.caller.attempt(call, &image, host)
    }

    /// The newest metadata.
    fn image(&self) -> Option<Arc<Image>> {
        self.images.iter().flatten().max_by_key(|image| image.offset()).cloned()
    }

    fn on_all_brokers(&self, holds: impl Fn(&Image) -> bool) -> bool {
        self.images.iter().flatten().all(|image| holds(image))
    }
}

fn while_stopped(steps: Vec<Step>) -> Vec<Step> {
    [vec![Step::StopInstances], steps, vec![Step::StartInstances]].concat()
}

fn partitions_of(topic: &str, count: i32) -> impl Iterator<Item = TopicPartition> {
    (0..count).map(move |index| TopicPartition::new(topic, PartitionIndex(index)))
}

fn written_to<'a>(producer: &'a Producer, partition: &TopicPartition) -> impl Iterator<Item = &'a InputRecord> {
    producer.acknowledged.iter().filter(|input| input.topic == partition.topic && input.partition == partition.index.0)
}
