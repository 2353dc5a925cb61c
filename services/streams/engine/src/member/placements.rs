//! Compares the placements of a member's keys with those that the other tasks of their sub-topology have committed.
//!
//! A transaction with a new [`Placement`](crate::task::Placement) reads the peers' checkpoints twice:
//! * Before its commit, so that no result of a misplaced key becomes visible. This takes the offsets as they are, since a
//!   dead peer's are unstable until its transaction times out.
//! * After its commit, with stable offsets. Of two members that commit at the same time, one then sees the other.
//!
//! Placements change only with a task's first keys, so later transactions ask nothing.

use std::collections::{BTreeMap, BTreeSet};

use highwater_base::ids::CommandId;
use highwater_base::time::Instant;
use highwater_client_machine::{Answer, Client, Target, admin};
use highwater_wire::Uuid;
use highwater_wire::offset_fetch::OffsetFetchRequest;

use super::progress::widest_input;
use super::{REVIEW_INTERVAL, Requests};
use crate::Result;
use crate::checkpoint::Checkpoint;
use crate::context::Shared;
use crate::layout::TaskId;
use crate::task::KeyHomes;
use crate::topology::TopicId;

/// Input partitions, whose offsets have the checkpoints of their tasks.
type Partitions = BTreeSet<(TopicId, i32)>;

#[derive(Default)]
pub(super) struct PeerPlacements {
    before_commit: Reading,
    /// What is to be read again after the next commit.
    sealed: Partitions,
    after_commit: Reading,
}

/// Asks for checkpoints until each one has arrived.
#[derive(Default)]
struct Reading {
    unasked: Partitions,
    request: Option<(CommandId, Partitions)>,
    retry_at: Instant,
}

impl PeerPlacements {
    /// Holds back the commit of a task with new placements.
    pub fn note_sealed(&mut self, shared: Shared<'_>, task: TaskId) {
        self.before_commit.unasked.extend(peers_of(shared, task));
        self.sealed.extend(peers_of(shared, task));
    }

    /// The task's previous owner may have ended between its commit and the comparison after it.
    pub fn note_start(&mut self, shared: Shared<'_>, task: TaskId) {
        self.after_commit.unasked.extend(peers_of(shared, task));
    }

    pub fn allow_commit(&self) -> bool {
        self.before_commit.unasked.is_empty() && self.before_commit.request.is_none()
    }

    pub fn note_commit(&mut self) {
        self.after_commit.unasked.append(&mut self.sealed);
    }

    pub fn maybe_ask(&mut self, now: Instant, shared: Shared<'_>, client: &Client, requests: &mut Requests) {
        for (reading, is_stable) in [(&mut self.before_commit, false), (&mut self.after_commit, true)] {
            if reading.is_due(now)
                && let Some(coordinator) = client.coordinator()
            {
                let mut request = request_for(shared, &reading.unasked);
                request.require_stable = is_stable;

                let id = requests.call(Target::Broker(coordinator), request);
                reading.request = Some((id, std::mem::take(&mut reading.unasked)));
            }
        }
    }

    pub fn waits_for(&self, id: CommandId) -> bool {
        self.before_commit.waits_for(id) || self.after_commit.waits_for(id)
    }

    /// Fails if a committed placement conflicts with one that the member knows.
    pub fn handle_response(
        &mut self,
        now: Instant,
        id: CommandId,
        answer: Option<&Answer>,
        shared: Shared<'_>,
        homes: &mut KeyHomes,
    ) -> Result<()> {
        let reading = if self.before_commit.waits_for(id) { &mut self.before_commit } else { &mut self.after_commit };
        let Some((_, mut unread)) = reading.request.take() else { return Ok(()) };

        // After an error, the partitions stay unread, so nothing is committed.
        let outcome = compare(answer, shared, homes, &mut unread);
        if !unread.is_empty() {
            reading.unasked.append(&mut unread);
            reading.retry_at = now + REVIEW_INTERVAL;
        }
        outcome
    }
}

impl Reading {
    fn is_due(&self, now: Instant) -> bool {
        !self.unasked.is_empty() && self.request.is_none() && self.retry_at <= now
    }

    fn waits_for(&self, id: CommandId) -> bool {
        self.request.as_ref().is_some_and(|(asked, _)| *asked == id)
    }
}

/// A partition for each task of a sub-topology.
fn peers_of(Shared { graph, layout, .. }: Shared<'_>, task: TaskId) -> Partitions {
    let input = widest_input(graph, layout, task);
    (0..layout.partitions[input]).map(|partition| (input, partition)).collect()
}

fn request_for(Shared { layout, settings, .. }: Shared<'_>, partitions: &Partitions) -> OffsetFetchRequest {
    let mut by_topic = BTreeMap::<TopicId, Vec<i32>>::new();
    for (topic, partition) in partitions {
        by_topic.entry(*topic).or_default().push(*partition);
    }

    let topics = by_topic
        .into_iter()
        .map(|(topic, indexes)| (layout.names[topic].to_string(), Uuid(layout.ids[topic]), indexes));
    admin::group_offsets::fetch(&settings.application, topics)
}

/// Adds the placements in a response to `homes`, and removes their partitions from `unread`.
fn compare(answer: Option<&Answer>, shared: Shared<'_>, homes: &mut KeyHomes, unread: &mut Partitions) -> Result<()> {
    let group = answer.and_then(|answer| answer.decode::<OffsetFetchRequest>().ok()?.groups.pop());
    let Some(group) = group.filter(|group| group.error_code == 0) else { return Ok(()) };
    let layout = shared.layout;

    for topic in &group.topics {
        let is_named = |input: &TopicId| layout.is_named(*input, &topic.name, topic.topic_id);
        let Some(input) = (0..layout.names.len()).find(is_named) else { continue };

        for row in topic.partitions.iter().filter(|row| row.error_code == 0) {
            let checkpoint = row.metadata.as_deref().and_then(Checkpoint::parse).unwrap_or_default();
            for (name, placement) in &checkpoint.placements {
                if let Some(placed) = layout.names.iter().position(|known| **known == **name) {
                    homes.add(shared, (placed, row.partition_index), placement, None)?;
                }
            }
            unread.remove(&(input, row.partition_index));
        }
    }
    Ok(())
}
