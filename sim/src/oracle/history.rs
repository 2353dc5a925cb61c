//! What clients know of one partition: which record was acknowledged or read at which offset.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use highwater_core::ids::LeaderEpoch;

use super::batches::Found;
use super::{Place, Violation};
use crate::records::RecordId;

/// Offsets of one partition at most: more than any run can reach.
const OFFSETS_MAX: usize = 1 << 22;

/// What is known about one offset.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Slot {
    pub acked: Option<RecordId>,
    pub read: Option<RecordId>,
    pub timestamp: i64,
    /// Whether the current audit has read it.
    pub audited: bool,
}

/// What is known about one partition.
#[derive(Debug, Default)]
pub(super) struct Partition {
    pub slots: Vec<Slot>,
    /// The offset of each record of an idempotent producer.
    pub places: BTreeMap<RecordId, i64>,
    /// The highest offset of any `DeleteRecords` request, acknowledged or not.
    pub delete_asked: i64,
    /// The highest offset of an acknowledged one.
    pub delete_acked: i64,
    /// How often it may legitimately have lost committed records.
    pub era: u32,
    /// The newest epoch of an uncleanly elected leader.
    pub unclean_epoch: Option<LeaderEpoch>,
    pub lookups: Vec<Lookup>,
}

/// A lookup by timestamp.
#[derive(Debug)]
pub(super) struct Lookup {
    pub timestamp: i64,
    pub found: Option<(i64, i64)>,
    /// The known end offset when the request was sent.
    pub end_at_asking: i64,
    /// Records before this offset may have been deleted then, and restored since.
    pub start_at_most: i64,
}

impl Partition {
    /// Starts a new era: committed records may have been lost.
    pub fn begin_era(&mut self) {
        let Self { era, delete_asked, unclean_epoch, .. } = *self;
        *self = Self { era: era + 1, delete_asked, unclean_epoch, ..Self::default() };
    }

    fn slot(&mut self, place: Place, offset: i64) -> Result<&mut Slot, Violation> {
        let index = usize::try_from(offset).ok().filter(|index| *index < OFFSETS_MAX);
        let index = index.ok_or_else(|| Violation {
            property: "Contiguous",
            witness: format!("{place}: offset {offset} is beyond what a run can reach"),
        })?;
        if index >= self.slots.len() {
            self.slots.resize(index + 1, Slot::default());
        }
        Ok(&mut self.slots[index])
    }

    /// `start` is where a leader has begun last.
    pub fn note_acked(
        &mut self,
        place: Place,
        (id, offset): (RecordId, i64),
        idempotent: bool,
        start: impl FnOnce() -> i64,
    ) -> Result<(), Violation> {
        let slot = self.slot(place, offset)?;
        let others = [slot.acked, slot.read].into_iter().flatten().find(|other| *other != id);
        slot.acked = Some(id);
        if let Some(other) = others {
            let witness =
                format!("{place} offset {offset}: {id} was acknowledged, but the offset already held {other}");
            return Err(Violation { property: "ConsistentRead", witness });
        }
        if idempotent { self.note_place(place, id, offset, start) } else { Ok(()) }
    }

    /// `start` is where a leader has begun last.
    pub fn note_read(
        &mut self,
        place: Place,
        found: &Found,
        idempotent: bool,
        start: impl FnOnce() -> i64,
    ) -> Result<(), Violation> {
        let Found { id, offset: at, timestamp } = *found;
        let slot = self.slot(place, at)?;
        let before = (slot.acked, slot.read);
        slot.read = Some(id);
        slot.audited = true;
        slot.timestamp = timestamp;
        if let (Some(acked), _) = before
            && acked != id
        {
            let witness = format!("{place} offset {at}: {acked} was acknowledged, but a consumer reads {id}");
            return Err(Violation { property: "NoAckedRecordLost", witness });
        }
        if let (_, Some(read)) = before
            && read != id
        {
            let witness = format!("{place} offset {at}: {read} was read earlier, {id} is read now");
            return Err(Violation { property: "ConsistentRead", witness });
        }
        if idempotent { self.note_place(place, id, at, start) } else { Ok(()) }
    }

    fn note_place(
        &mut self,
        place: Place,
        id: RecordId,
        offset: i64,
        start: impl FnOnce() -> i64,
    ) -> Result<(), Violation> {
        let first = *self.places.entry(id).or_insert(offset);
        if first == offset {
            return Ok(());
        }
        if first.min(offset) < self.delete_asked.max(start()) {
            // A replica that started after a deleted record has no state for it, and accepts it again as leader.
            self.places.insert(id, first.max(offset));
            return Ok(());
        }
        let witness = format!("{place}: {id} of an idempotent producer is at both offset {first} and {offset}");
        Err(Violation { property: "NoDuplicate", witness })
    }

    /// `start` is the highest log start offset that a leader has reached, by retention or on request.
    pub fn judge_log_start(&self, place: Place, log_start: i64, start: i64) -> Result<(), Violation> {
        let violation = |witness| Err(Violation { property: "LogStart", witness });
        if log_start < self.delete_acked {
            return violation(format!(
                "{place} starts at {log_start}, but the deletion of records before {} was acknowledged",
                self.delete_acked
            ));
        }
        if log_start > self.delete_asked.max(start) {
            return violation(format!(
                "{place} starts at {log_start}, but deletion was requested up to {} and leaders started at {start}",
                self.delete_asked
            ));
        }
        Ok(())
    }

    /// Checks that every missing record was superseded or is an expired tombstone. After an unclean election, followers
    /// may have compacted against records that the new leader never had, so older records are uncertain.
    pub fn judge_compacted(
        &self,
        place: Place,
        log_start: i64,
        key: impl Fn(RecordId) -> (Option<Bytes>, bool),
    ) -> Result<(), Violation> {
        let mut newer = BTreeSet::new();
        let first = usize::try_from(log_start).unwrap_or(0);
        for (offset, slot) in self.slots.iter().enumerate().skip(first).rev() {
            let Some(id) = slot.acked.or(slot.read) else { continue };
            let (key, may_go) = key(id);
            let is_newest = newer.insert(key);
            let is_certain = slot.acked.is_some() || self.unclean_epoch.is_none();
            if is_newest && is_certain && !may_go && !slot.audited {
                let witness = format!("{place} offset {offset}: {id} is missing, and no newer record has its key");
                return Err(Violation { property: "NewestOfKeyKept", witness });
            }
        }
        Ok(())
    }

    pub fn judge_slots(&self, place: Place, log_start: i64, end: i64) -> Result<(), Violation> {
        for (offset, slot) in (0..).zip(&self.slots) {
            if offset < log_start {
                continue;
            }
            if let Some(acked) = slot.acked
                && slot.read.is_none()
            {
                let witness = format!(
                    "{place} offset {offset}: {acked} was acknowledged, but is missing from the log {log_start}..{end}"
                );
                return Err(Violation { property: "NoAckedRecordLost", witness });
            }
            if offset >= end && slot.read.is_some() {
                let witness = format!("{place} offset {offset} was read earlier, but the log now ends at {end}");
                return Err(Violation { property: "ConsistentRead", witness });
            }
        }
        Ok(())
    }

    /// Offsets below the log's start are not looked at: what they held may be unknown.
    pub fn judge_lookups(&self, place: Place, log_start: i64) -> Result<(), Violation> {
        for lookup in &self.lookups {
            let found_at = lookup.found.map_or(lookup.end_at_asking, |(_, offset)| offset);
            let known = |offset: i64| self.slots.get(usize::try_from(offset).ok()?).filter(|slot| slot.read.is_some());
            let missed = (log_start.max(lookup.start_at_most)..found_at)
                .find(|offset| known(*offset).is_some_and(|slot| slot.timestamp >= lookup.timestamp));
            if let Some(missed) = missed {
                let witness = format!("{place}: {lookup:?} missed offset {missed}");
                return Err(Violation { property: "TimestampLookup", witness });
            }
            if let Some((timestamp, offset)) = lookup.found
                && let Some(slot) = known(offset)
                && (slot.timestamp != timestamp || timestamp < lookup.timestamp)
            {
                let witness = format!("{place}: {lookup:?}, but the record there has timestamp {}", slot.timestamp);
                return Err(Violation { property: "TimestampLookup", witness });
            }
        }
        Ok(())
    }
}
