//! What a member asks the brokers so that its tasks can go by event time: whether their writers are idle, and how far
//! their peers have got. Neither is asked while no task could wait for it.
//!
//! A task's *writers* are the upstream tasks that produce its inputs. A *probe* asks the brokers for high watermarks,
//! to confirm that a partition has not grown. *Peers* are the tasks of one sub-topology. A task's *pace* is the event
//! time that it commits so that its peers do not run far ahead.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_base::ids::CommandId;
use highwater_base::time::{Instant, Now};
use highwater_client_machine::{Answer, Target, admin};
use highwater_wire::Uuid;
use highwater_wire::offset_fetch::OffsetFetchRequest;

use super::Member;
use super::probe::Probe;
use super::replica::{Replica, Role};
use crate::checkpoint::Checkpoint;
use crate::context::Shared;
use crate::layout::{Layout, TaskId};
use crate::state::State;
use crate::task::Task;
use crate::topology::{Graph, TopicId};
use crate::{Neighbours, Result};

/// The least time between two reviews, and so between two requests of a kind.
const REVIEW_INTERVAL: Duration = Duration::from_millis(25);
/// How often idle tasks with pending results ask for their peers' time.
const PEER_TIME_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct Inquiries {
    review_at: Instant,
    probe: Option<Probe>,
    /// The request for the peers' checkpoints.
    paces: Option<CommandId>,
    peer_time_at: Instant,
}

impl Inquiries {
    pub fn waits_for(&self, id: CommandId) -> bool {
        self.paces == Some(id) || self.probe.as_ref().is_some_and(|probe| probe.waits_for(id))
    }
}

impl Member {
    /// Sets the applications that write its linked inputs and read its linked outputs.
    pub fn set_neighbours(&mut self, neighbours: &Neighbours) {
        if self.settings.neighbours == *neighbours {
            return;
        }
        self.settings.neighbours = neighbours.clone();
        self.update_links();
    }

    fn update_links(&mut self) {
        let Some(layout) = &self.layout else { return };
        let shared = Shared { graph: &self.topology.0, layout, settings: &self.settings, globals: None };
        for (task, _) in running(&mut self.replicas) {
            task.adopt_neighbours(shared);
        }
    }

    pub(super) fn review_progress(&mut self, now: Now) -> Result<()> {
        if self.settings.append_time_topics != *self.topics.append_time_topics() {
            self.settings.append_time_topics = self.topics.append_time_topics().clone();
            self.update_links();
        }

        let Some(layout) = &self.layout else { return Ok(()) };
        let shared = Shared { graph: &self.topology.0, layout, settings: &self.settings, globals: None };
        if let Some(probe) = self.inquiries.probe.take_if(|probe| probe.is_over(now.mono)) {
            for (task, _) in running(&mut self.replicas) {
                task.handle_log_ends(&probe.ends, shared);
            }
            self.work_at = Some(now.mono);
        }
        if now.mono < self.inquiries.review_at {
            if running(&mut self.replicas).any(|(task, _)| task.awaits_confirmation()) {
                self.review_at = self.review_at.min(self.inquiries.review_at);
            }
            return Ok(());
        }
        self.inquiries.review_at = now.mono + REVIEW_INTERVAL;

        let mut topics = BTreeSet::new();
        let mut needs_probe = false;
        for (task, state) in running(&mut self.replicas) {
            task.note_lags(&self.client);
            match task.review_progress(shared, state, now.mono) {
                // The replica is about to be rebuilt.
                Err(_) if state.is_damaged.get() => {}
                outcome => outcome?,
            }
            needs_probe |= self.inquiries.probe.is_none() && task.begin_probe(shared, now, &mut topics);
        }
        if needs_probe {
            self.inquiries.probe = Some(Probe::start(topics, now.mono, &mut self.requests));
        }
        self.maybe_ask_for_paces(now.mono);
        self.limit_prefetch();
        Ok(())
    }

    pub(super) fn handle_inquiry(&mut self, now: Now, id: CommandId, answer: Option<&Answer>) {
        if self.inquiries.paces.take_if(|asked| *asked == id).is_some() {
            self.handle_paces(answer);
            self.work_at = Some(now.mono);
        } else if let Some(probe) = &mut self.inquiries.probe {
            probe.handle_response(id, answer, &mut self.requests);
        }
    }

    fn maybe_ask_for_paces(&mut self, now: Instant) {
        let (None, Some(layout), Some(coordinator)) = (self.inquiries.paces, &self.layout, self.client.coordinator())
        else {
            return;
        };
        let shared = Shared { graph: &self.topology.0, layout, settings: &self.settings, globals: None };
        let is_peer_time_due = self.inquiries.peer_time_at <= now;
        if is_peer_time_due {
            self.inquiries.peer_time_at = now + PEER_TIME_INTERVAL;
        }

        let mut inputs = BTreeSet::new();
        for (task, _) in running(&mut self.replicas) {
            let needs_time = is_peer_time_due && task.needs_peer_time(shared, now);
            if needs_time || task.throttle_mut().is_some_and(|throttle| throttle.needs_pace()) {
                inputs.insert(widest_input(&self.topology.0, layout, task.id));
            }
        }
        if inputs.is_empty() {
            return;
        }

        let topic = |input: TopicId| {
            let partitions = (0..layout.partitions[input]).collect();
            (layout.names[input].to_string(), Uuid(layout.ids[input]), partitions)
        };
        let request = admin::group_offsets::fetch(&self.settings.application, inputs.into_iter().map(topic));
        self.inquiries.paces = Some(self.requests.call(Target::Broker(coordinator), request));
    }

    fn handle_paces(&mut self, answer: Option<&Answer>) {
        let group = answer.and_then(|answer| answer.decode::<OffsetFetchRequest>().ok()?.groups.pop());
        let (Some(group), Some(layout)) = (group.filter(|group| group.error_code == 0), &self.layout) else { return };
        for topic in &group.topics {
            let mut paces = Vec::new();
            let mut fastest = -1;
            for row in &topic.partitions {
                let checkpoint = row.metadata.as_deref().and_then(Checkpoint::parse);
                fastest = fastest.max(checkpoint.as_ref().map_or(-1, |found| found.time));
                // A task without a checkpoint has yet to start.
                let pace = checkpoint.map_or(Some(-1), |found| found.pace);
                paces.extend(pace.map(|time| (time, row.partition_index)));
            }
            paces.sort_unstable();

            for (task, _) in running(&mut self.replicas) {
                let input = widest_input(&self.topology.0, layout, task.id);
                let is_own = topic.name == *layout.names[input]
                    || topic.name.is_empty() && topic.topic_id.0 == layout.ids[input];
                if !is_own {
                    continue;
                }

                task.handle_peer_time(fastest);
                let slowest = paces.iter().find(|(_, partition)| *partition != task.id.partition);
                if let Some(throttle) = task.throttle_mut() {
                    throttle.handle_pace(slowest.map(|(time, _)| *time));
                }
            }
        }
    }
}

pub(super) fn running(replicas: &mut BTreeMap<TaskId, Replica>) -> impl Iterator<Item = (&mut Task, &mut State)> {
    replicas.values_mut().filter(|replica| !replica.is_revoked).filter_map(|replica| {
        let Role::Running(task) = &mut replica.role else { return None };
        Some((&mut **task, &mut replica.state))
    })
}

/// An input that a task and all its peers have.
fn widest_input(graph: &Graph, layout: &Layout, task: TaskId) -> TopicId {
    let inputs = graph.inputs(&graph.parts[task.part]);
    inputs.max_by_key(|topic| layout.partitions[*topic]).expect("every operator follows a source")
}
