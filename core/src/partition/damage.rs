//! What a broker knows about corruption in one of its replicas.
//!
//! A damaged replica keeps replicating, and serves what is intact. It reports the damage with its fetches, and its
//! leader has it [replaced](super::leader::repair). A damaged leader first hands the partition over.
//!
//! Once a consumer has needed the corrupt records, the replica is *offline*: it rejects consumers and producers. It
//! still serves followers and takes transaction markers, so that another replica can take over, and no transaction that
//! spans other partitions is blocked.
//!
//! Deliberately absent: persistence. After a restart the damage is found again, by a reader or by the scrub.

use std::ops::Range;

use highwater_wire::ErrorCode;

use super::replica::Replica;
use super::replicas::Replicas;
use crate::event::{Event, IntegrityEvent};
use crate::ids::{LeaderEpoch, Offset, PartitionId};
use crate::outbox::Outbox;

/// The offsets of a whole log.
pub(super) const WHOLE_LOG: Range<Offset> = Offset(0)..Offset(i64::MAX);

/// The corruption in a replica.
#[derive(Clone, Debug)]
pub(super) struct Damage {
    /// The leader epoch in which it was found. All fetches of later epochs report it.
    pub(super) found_in: LeaderEpoch,
    /// The smallest range that holds all corrupt batches, once a scrub has located them.
    offsets: Option<Range<Offset>>,
    is_offline: bool,
}

impl Replica {
    /// The known corruption, unless the affected records have been deleted since.
    pub(super) fn damage(&self) -> Option<&Damage> {
        let is_there = |offsets: &Range<Offset>| offsets.end > self.log.start_offset() && !offsets.is_empty();
        self.damage.as_ref().filter(|damage| damage.offsets.as_ref().is_none_or(is_there))
    }

    /// Whether a scrub has found corrupt batches, so that the log is no source for another replica.
    pub(super) fn has_corrupt_batches(&self) -> bool {
        self.damage().is_some_and(|damage| damage.offsets.is_some())
    }

    /// Whether clients are rejected.
    pub(crate) fn is_offline(&self) -> bool {
        self.damage().is_some_and(|damage| damage.is_offline)
    }

    /// How far a reader at `from` may read, at most up to `end`, without meeting known corruption.
    ///
    /// # Errors
    /// The reader needs the corrupt records.
    pub(crate) fn intact_end(&self, from: Offset, end: Offset) -> Result<Offset, ErrorCode> {
        match self.damage().and_then(|damage| damage.offsets.as_ref()) {
            Some(offsets) if from < offsets.start => Ok(end.min(offsets.start)),
            Some(offsets) if from < offsets.end && from < end => Err(ErrorCode::KafkaStorageError),
            Some(_) | None => Ok(end),
        }
    }

    /// Forgets the corruption that a truncation has removed.
    pub(super) fn truncate_damage(&mut self) {
        if let Some(offsets) = self.damage.as_mut().and_then(|damage| damage.offsets.as_mut()) {
            offsets.end = offsets.end.min(self.log.end_offset());
        }
    }
}

impl Replicas {
    /// Asks for these offsets of a log to be scrubbed at once.
    pub(super) fn suspect(&mut self, id: PartitionId, offsets: Range<Offset>) {
        let known = self.suspects.entry(id).or_insert(offsets.clone());
        *known = hull(known, &offsets);
    }

    /// Records corruption in a replica. Without `offsets`, a scrub is asked to locate it.
    pub(super) fn mark_damaged(
        &mut self,
        id: PartitionId,
        offsets: Option<Range<Offset>>,
        reason: String,
        out: &mut Outbox,
    ) {
        let Some(replica) = self.get_mut(id) else { return };
        let known = replica.damage().cloned();
        let is_new = known.is_none();
        let mut damage =
            known.unwrap_or(Damage { found_in: replica.state.leader_epoch, offsets: None, is_offline: false });
        let before = damage.offsets.clone();
        if let Some(offsets) = &offsets {
            damage.offsets = Some(hull(before.as_ref().unwrap_or(offsets), offsets));
        }

        if is_new || damage.offsets != before {
            let offsets = damage.offsets.clone();
            let has_others = replica.state.replicas.len() > 1;
            out.events.push(event(id, replica, IntegrityEvent::Damaged { offsets, reason, has_others }));
        }

        replica.damage = Some(damage);
        self.damage_changed.insert(id);
        if is_new && offsets.is_none() {
            self.suspect(id, WHOLE_LOG);
        }
    }

    /// Takes a damaged replica offline, because a consumer needs what it cannot serve.
    pub(super) fn take_offline(&mut self, id: PartitionId, out: &mut Outbox) {
        let Some(replica) = self.get_mut(id).filter(|replica| !replica.is_offline()) else { return };
        if let Some(damage) = &mut replica.damage {
            damage.is_offline = true;
            out.events.push(event(id, replica, IntegrityEvent::Offline));
        }
    }

    /// Records that a scrub has read a whole log without a defect, as after a transient read error or a restored file.
    /// Damage that no scrub has located is outside the batches, and remains.
    pub(super) fn mark_intact(&mut self, id: PartitionId, out: &mut Outbox) {
        let Some(replica) = self.get_mut(id) else { return };
        if replica.damage.take_if(|damage| damage.offsets.is_some()).is_some() {
            out.events.push(event(id, replica, IntegrityEvent::Intact));
            self.damage_changed.insert(id);
        }
    }
}

/// An event about a replica's integrity.
pub(super) fn event(partition: PartitionId, replica: &Replica, what: IntegrityEvent) -> Event {
    Event::Integrity { partition, topic: replica.state.topic.to_string(), what }
}

fn hull(one: &Range<Offset>, other: &Range<Offset>) -> Range<Offset> {
    one.start.min(other.start)..one.end.max(other.end)
}
