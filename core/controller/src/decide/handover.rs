//! Planned changes of leader: a controlled shutdown, a drain, a reassignment or a preferred election.
//!
//! Only the leader knows which follower has the records that it has acknowledged with `acks=1`. So a transition first
//! names the successor in the partition's state, and the leader confirms it with AlterPartition once it has caught up.
//! This module limits how long the controller waits for that confirmation.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::ids::{BrokerId, PartitionId};
use highwater_base::time::{Instant, Reason};
use highwater_metadata::record::{BrokerChangeRecord, Record};
use highwater_metadata::{Image, Partition};

use super::Soft;
use super::draft::Draft;
use super::transition::{transition_all, transition_each};

/// How long a leader has to confirm its successor: half of the time that a controlled shutdown may take.
const HANDOVER_MAX: Duration = Duration::from_secs(5);

/// The deadlines of the handovers in progress. A new controller starts them anew.
#[derive(Clone, Debug, Default)]
pub(super) struct Handovers {
    deadlines: BTreeMap<PartitionId, Instant>,
    earliest: Option<Instant>,
}

impl Handovers {
    /// Applies a [`Soft::Handovers`].
    pub fn absorb(&mut self, changes: Vec<(PartitionId, Option<Instant>)>) {
        for (id, deadline) in changes {
            match deadline {
                Some(deadline) => self.deadlines.insert(id, deadline),
                None => self.deadlines.remove(&id),
            };
        }
        self.earliest = self.deadlines.values().min().copied();
    }

    pub fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        self.earliest.map(|at| (at, "a handover"))
    }

    /// Ends the handovers whose time is up.
    pub fn decide_timeout(&self, draft: &mut Draft, now: Instant) {
        if self.earliest.is_none_or(|earliest| earliest > now) {
            return;
        }
        let is_late = |id| self.deadlines.get(&id).is_some_and(|deadline| *deadline <= now);
        transition_each(
            draft,
            |_, partition| partition.successor.is_some(),
            |id, transition| if is_late(id) { transition.without_handover() } else { transition },
        );
    }
}

/// The deadlines at the start of a term.
pub(super) fn begin_term(image: &Image, now: Instant) -> Soft {
    let pending = image.partitions().filter(|(.., partition)| partition.successor.is_some());
    let ids = pending.map(|(topic, index, _)| PartitionId { topic: topic.id, index });
    Soft::Handovers(ids.map(|id| (id, Some(now + HANDOVER_MAX))).collect())
}

/// Tracks the handovers that a decision has begun and ended.
pub(super) fn advance(draft: &mut Draft, now: Instant) -> Option<Soft> {
    if draft.is_empty() {
        return None;
    }

    let mut changes = Vec::new();
    let mut stopping = Vec::new();
    for id in draft.image().partitions_changed_since(draft.before()) {
        let [before, after] =
            [draft.before(), draft.image()].map(|image| image.partition(id).and_then(outgoing_leader));
        if before != after {
            changes.push((id, after.map(|_| now + HANDOVER_MAX)));
            stopping.extend(before.filter(|leader| is_stopping(draft.image(), *leader) && !stopping.contains(leader)));
        }
    }

    // A broker stops once the others have reached its last record of this kind, so that they know the new leaders.
    for broker in stopping {
        let renewed = BrokerChangeRecord { broker_id: broker.0, is_stopping: Some(true), ..Default::default() };
        draft.push(Record::BrokerChange(renewed));
    }
    (!changes.is_empty()).then_some(Soft::Handovers(changes))
}

/// Whether a broker has yet to confirm a successor.
pub(super) fn is_pending(image: &Image, broker: BrokerId) -> bool {
    image.partitions().any(|(.., partition)| outgoing_leader(partition) == Some(broker))
}

/// Ends the handovers of a broker that cannot learn of them.
pub(super) fn skip(draft: &mut Draft, broker: BrokerId) {
    transition_all(
        draft,
        |_, partition| outgoing_leader(partition) == Some(broker),
        |transition| transition.without_handover(),
    );
}

fn outgoing_leader(partition: &Partition) -> Option<BrokerId> {
    partition.successor.and(partition.leader)
}

fn is_stopping(image: &Image, broker: BrokerId) -> bool {
    image.is_unfenced(broker) && !image.is_active(broker)
}
