//! What a member asks the brokers so that its tasks can go by event time: whether their writers are idle, and how far
//! their peers have got. Neither is asked while no task could wait for it.
//!
//! A task's *writers* are the upstream tasks that produce its inputs. A *probe* asks the brokers for high watermarks,
//! to confirm that a partition has not grown. *Peers* are the tasks of one sub-topology. A task's *pace* is the event
//! time that it commits so that its peers do not run far ahead.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_base::ids::CommandId;
use highwater_base::time::{Instant, Now};
use highwater_client_machine::{Answer, Client, Target, admin};
use highwater_wire::Uuid;
use highwater_wire::offset_fetch::OffsetFetchRequest;

use super::Requests;
use super::probe::Probe;
use super::replicas::Replicas;
use crate::Result;
use crate::checkpoint::Checkpoint;
use crate::context::Shared;
use crate::layout::{Layout, TaskId};
use crate::topology::{Graph, TopicId};

/// The least time between two reviews, and so between two requests of a kind.
const REVIEW_INTERVAL: Duration = Duration::from_millis(25);
/// How often idle tasks with pending results ask for their peers' time.
const PEER_TIME_INTERVAL: Duration = Duration::from_millis(250);

/// The requests for log ends and for paces, at most one inquiry of each kind at a time.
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

    /// The earliest time for the next [`review`](Self::review).
    pub fn review_at(&self) -> Instant {
        self.review_at
    }

    /// Passes the result of a probe that has ended to the tasks. Returns whether there was one.
    pub fn maybe_finish_probe(&mut self, now: Instant, shared: Shared<'_>, replicas: &mut Replicas) -> bool {
        let Some(probe) = self.probe.take_if(|probe| probe.is_over(now)) else { return false };
        for (task, _) in replicas.running() {
            task.handle_log_ends(&probe.ends, shared);
        }
        true
    }

    /// Sends the requests that the running tasks need.
    pub fn review(
        &mut self,
        now: Now,
        shared: Shared<'_>,
        replicas: &mut Replicas,
        client: &Client,
        requests: &mut Requests,
    ) -> Result<()> {
        self.review_at = now.mono + REVIEW_INTERVAL;

        let mut topics = BTreeSet::new();
        let mut needs_probe = false;
        for (task, state) in replicas.running() {
            task.note_lags(client);
            if task.is_drained() {
                task.review_repairs(shared)?;
            }
            match task.review_progress(shared, state, now.mono) {
                // The replica is about to be rebuilt.
                Err(_) if state.is_damaged.get() => {}
                outcome => outcome?,
            }
            needs_probe |= self.probe.is_none() && task.begin_probe(shared, now, &mut topics);
        }
        if needs_probe {
            self.probe = Some(Probe::start(topics, now.mono, requests));
        }
        self.maybe_ask_for_paces(now.mono, shared, replicas, client, requests);
        Ok(())
    }

    /// Returns whether the response may let a task continue.
    pub fn handle_response(
        &mut self,
        id: CommandId,
        answer: Option<&Answer>,
        shared: Shared<'_>,
        replicas: &mut Replicas,
        requests: &mut Requests,
    ) -> bool {
        if self.paces.take_if(|asked| *asked == id).is_some() {
            handle_paces(answer, shared, replicas);
            return true;
        }
        if let Some(probe) = &mut self.probe {
            probe.handle_response(id, answer, requests);
        }
        false
    }

    fn maybe_ask_for_paces(
        &mut self,
        now: Instant,
        shared: Shared<'_>,
        replicas: &mut Replicas,
        client: &Client,
        requests: &mut Requests,
    ) {
        let (None, Some(coordinator)) = (self.paces, client.coordinator()) else { return };
        let layout = shared.layout;
        let is_peer_time_due = self.peer_time_at <= now;
        if is_peer_time_due {
            self.peer_time_at = now + PEER_TIME_INTERVAL;
        }

        let mut inputs = BTreeSet::new();
        for (task, _) in replicas.running() {
            let needs_time = is_peer_time_due && task.needs_peer_time(shared, now);
            if needs_time || task.throttle_mut().is_some_and(|throttle| throttle.needs_pace()) {
                inputs.insert(widest_input(shared.graph, layout, task.id));
            }
        }
        if inputs.is_empty() {
            return;
        }

        let topic = |input: TopicId| {
            let partitions = (0..layout.partitions[input]).collect();
            (layout.names[input].to_string(), Uuid(layout.ids[input]), partitions)
        };
        let request = admin::group_offsets::fetch(&shared.settings.application, inputs.into_iter().map(topic));
        self.paces = Some(requests.call(Target::Broker(coordinator), request));
    }
}

fn handle_paces(answer: Option<&Answer>, shared: Shared<'_>, replicas: &mut Replicas) {
    let group = answer.and_then(|answer| answer.decode::<OffsetFetchRequest>().ok()?.groups.pop());
    let Some(group) = group.filter(|group| group.error_code == 0) else { return };
    let layout = shared.layout;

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

        for (task, _) in replicas.running() {
            let input = widest_input(shared.graph, layout, task.id);
            let is_own =
                topic.name == *layout.names[input] || topic.name.is_empty() && topic.topic_id.0 == layout.ids[input];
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

/// An input that a task and all its peers have.
fn widest_input(graph: &Graph, layout: &Layout, task: TaskId) -> TopicId {
    let inputs = graph.inputs(&graph.parts[task.part]);
    inputs.max_by_key(|topic| layout.partitions[*topic]).expect("every operator follows a source")
}
