//! The records that the application holds in one session, and the acknowledgements that are not sent yet.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use highwater_base::ids::PartitionId;
use highwater_base::time::Instant;
use highwater_wire::share_acknowledge::AcknowledgeType;

use super::Context;
use super::boundary::{AcknowledgedRange, Acknowledgement, Origin, RecordLock, ShareError, ShareEvent};
use super::fetched::Decoded;
use crate::purpose::Ticket;

#[derive(Debug, Default)]
pub(super) struct Locks {
    held: BTreeMap<(PartitionId, i64), Held>,
    /// By first offset.
    unsent: BTreeMap<(PartitionId, i64), Pending>,
}

#[derive(Debug)]
struct Held {
    fetch: Ticket,
    expires_at: Instant,
}

/// An acknowledgement without an outcome.
#[derive(Debug)]
pub(super) struct Pending {
    pub origin: Arc<Origin>,
    pub offsets: Range<i64>,
    pub kind: AcknowledgeType,
    /// `None` for offsets that the application has not seen.
    requested: Option<Acknowledgement>,
}

impl Locks {
    pub fn holds_any(&self) -> bool {
        !self.held.is_empty()
    }

    pub fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Adds the records of a batch that goes to the application.
    pub fn add(&mut self, origin: &Arc<Origin>, decoded: &Decoded, context: &mut Context<'_>) {
        for acquired in &decoded.records {
            let key = (origin.id, acquired.record.offset);
            self.held.insert(key, Held { fetch: origin.fetch, expires_at: origin.expires_at });
            if let Some(outdated) = self.unsent.remove(&key) {
                outdated.report(Err(ShareError::NotLocked), context);
            }
        }
        for (offsets, kind) in decoded.skipped.iter().cloned() {
            let entry = self.unsent.entry((origin.id, offsets.start));
            entry.or_insert(Pending { origin: Arc::clone(origin), offsets, kind, requested: None });
        }
    }

    /// Returns whether the lock is held. One expired record would fail its partition's whole request.
    pub fn acknowledge(&mut self, now: Instant, lock: &RecordLock, acknowledgement: Acknowledgement) -> bool {
        let key = (lock.origin.id, lock.offset);
        let held = self.held.get_mut(&key).filter(|held| held.fetch == lock.origin.fetch && held.expires_at > now);
        let Some(held) = held else { return false };

        let kind = match acknowledgement {
            Acknowledgement::Accept => AcknowledgeType::Accept,
            Acknowledgement::Release => AcknowledgeType::Release,
            Acknowledgement::Reject => AcknowledgeType::Reject,
            Acknowledgement::Renew => AcknowledgeType::Renew,
        };
        if kind == AcknowledgeType::Renew {
            held.expires_at = now + lock.duration();
        } else {
            self.held.remove(&key);
        }

        let origin = Arc::clone(&lock.origin);
        let offsets = lock.offset..lock.offset + 1;
        self.unsent.insert(key, Pending { origin, offsets, kind, requested: Some(acknowledgement) });
        true
    }

    /// The unsent acknowledgements in ascending order, with adjacent ones merged.
    pub fn take_unsent(&mut self) -> Vec<Pending> {
        let mut merged: Vec<Pending> = Vec::new();
        for next in std::mem::take(&mut self.unsent).into_values() {
            match merged.last_mut().filter(|last| last.is_continued_by(&next)) {
                Some(last) => last.offsets.end = next.offsets.end,
                None => merged.push(next),
            }
        }
        merged
    }

    /// Bounds the memory of an application that does not acknowledge.
    pub fn forget_expired(&mut self, now: Instant) {
        self.held.retain(|_, held| held.expires_at > now);
    }
}

impl Pending {
    pub fn report(self, outcome: Result<(), ShareError>, context: &mut Context<'_>) {
        if let Some(acknowledgement) = self.requested {
            let range = AcknowledgedRange::new(&self.origin, self.offsets, acknowledgement);
            context.report(ShareEvent::Acknowledged(range, outcome));
        }
    }

    fn is_continued_by(&self, next: &Self) -> bool {
        (self.origin.id, self.offsets.end, self.kind, self.requested)
            == (next.origin.id, next.offsets.start, next.kind, next.requested)
    }
}
