//! The *cut*: an end offset for each log, such that the logs together are a consistent state of a running broker.
//!
//! Logs cannot all be read at once. So the caller notes each log's end, its *floor*, then picks an *instant*, and once
//! that has passed reads each log on from its floor. The batches that it finds are the log's [`Window`]. The broker's
//! clock dates every marker and every record of a coordinator, so these show on which side of the instant they lie.
//! A producer's timestamps show nothing. A log is cut before the first batch that is known to be later:
//!
//! 1. a marker or a coordinator's record that is dated after the instant;
//! 2. the first batch of an open transaction that its coordinator did not list for this log at the instant.
//!
//! Invariants:
//! * **Nothing acknowledged is missing.** Only batches from after the instant are cut off, and never one below the
//!   floor. Compaction and retention below the floor therefore rely on nothing beyond the cut.
//! * **No group is ahead of its data.** The coordinators' logs end at the instant, and all others there or later.
//! * **Transactions are whole.** One that was decided by the instant has all its records, and its coordinator's log is
//!   complete only if all markers are there. Any other has no marker in any log.
//! * **No transaction hangs.** Each open one is listed by its coordinator, so a marker will end it, and no other.
//!
//! Requirements:
//! * No effect is dated before its cause. One machine's clock ensures that unless it is set. For several machines, the
//!   coordinators must hold their writes around the instant for as long as the clocks may differ.
//! * A record from after the instant may need a schema, a data key or a leader epoch from after it. The schemas and
//!   then the metadata are therefore read last.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use highwater_base::ids::{Offset, ProducerEpoch, ProducerId};
use highwater_base::time::WallMs;
use highwater_wire::describe_producers::ProducerState;
use highwater_wire::records::BatchHeader;

/// What the cut needs to know of a log's batches above its floor. Its size depends only on the number of producers.
#[derive(Debug)]
pub struct Window {
    instant: WallMs,
    writer: Writer,
    /// The offset after the last batch that precedes all those dated after the instant.
    end: Offset,
    /// The earliest and the latest date by the broker's clock.
    dates: Option<(WallMs, WallMs)>,
    /// The producers whose open transaction began below the floor.
    open_at_floor: BTreeSet<ProducerId>,
    /// The first offset and the epoch of every other open transaction.
    opened: BTreeMap<ProducerId, (Offset, ProducerEpoch)>,
    last_markers: BTreeMap<ProducerId, WallMs>,
}

/// Whose clock dates a log's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writer {
    /// The broker's.
    Coordinator,
    /// Any.
    Producers,
}

/// A transaction that was not complete at the instant, according to its coordinator's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unfinished {
    /// It was open.
    Ongoing,
    /// It was decided, and the producer's next transaction has this epoch (KIP-890).
    DecidedBefore(ProducerEpoch),
    /// It was decided, and the producer keeps its epoch.
    Decided {
        /// When it began.
        began: WallMs,
        /// When it was decided.
        decided: WallMs,
    },
}

/// A transaction began and ended in the same millisecond, so its marker cannot be told from that of its
/// predecessor. The caller picks a later instant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ambiguous;

impl Window {
    /// The empty window of a log that had these `producers` at `floor`, which it reached before `instant`.
    pub fn new(instant: WallMs, writer: Writer, floor: Offset, producers: &[ProducerState]) -> Self {
        let mut open_at_floor = BTreeSet::new();
        let mut last_markers = BTreeMap::new();
        for producer in producers {
            let id = ProducerId(producer.producer_id);
            if producer.current_txn_start_offset >= 0 {
                open_at_floor.insert(id);
            } else if producer.coordinator_epoch >= 0 {
                last_markers.insert(id, WallMs(producer.last_timestamp));
            }
        }
        let opened = BTreeMap::new();
        Self { instant, writer, end: floor, dates: None, open_at_floor, opened, last_markers }
    }

    /// Adds the log's next batch.
    pub fn push(&mut self, header: &BatchHeader) {
        let timestamp = WallMs(header.max_timestamp);
        if header.is_control() || self.writer == Writer::Coordinator {
            let (earliest, latest) = self.dates.unwrap_or((timestamp, timestamp));
            self.dates = Some((earliest.min(timestamp), latest.max(timestamp)));
        }
        if self.dates.is_some_and(|(_, latest)| latest > self.instant) {
            return;
        }

        self.end = Offset(header.next_offset());
        let producer = ProducerId(header.producer_id);
        if header.is_control() {
            self.open_at_floor.remove(&producer);
            self.opened.remove(&producer);
            self.last_markers.insert(producer, timestamp);
        } else if header.is_transactional() && !self.open_at_floor.contains(&producer) {
            self.opened.entry(producer).or_insert((Offset(header.base_offset), ProducerEpoch(header.producer_epoch)));
        }
    }

    /// Whether all dates lie in the `period` in which the batches were written. If not, the broker uses another clock
    /// than the caller, and the window must not be cut.
    pub fn is_dated_within(&self, period: &RangeInclusive<WallMs>) -> bool {
        self.dates.is_none_or(|(earliest, latest)| period.contains(&earliest) && period.contains(&latest))
    }

    /// Chooses the log's end. `listed` returns a producer's unfinished transaction if that includes this log. The logs
    /// of the transaction coordinators are in no transaction, so they are cut first.
    ///
    /// # Errors
    /// See [`Ambiguous`].
    pub fn cut(&self, listed: impl Fn(ProducerId) -> Option<Unfinished>) -> Result<Offset, Ambiguous> {
        let mut end = self.end;
        for (&producer, &(first, epoch)) in &self.opened {
            let is_later = match listed(producer) {
                None => true,
                Some(Unfinished::Ongoing) => false,
                Some(Unfinished::DecidedBefore(next)) => epoch >= next,
                Some(Unfinished::Decided { began, decided }) => self.has_marker(producer, began, decided)?,
            };
            if is_later {
                end = end.min(first);
            }
        }
        Ok(end)
    }

    /// Whether the producer's last marker is that of its decided transaction. A restored coordinator sends the marker
    /// again, which would commit a part of the next transaction.
    fn has_marker(&self, producer: ProducerId, began: WallMs, decided: WallMs) -> Result<bool, Ambiguous> {
        // A marker below the floor that is dated after the instant is an old one, from before the clock was set back.
        match self.last_markers.get(&producer).filter(|marker| (decided..=self.instant).contains(marker)) {
            Some(marker) if *marker <= began => Err(Ambiguous),
            marker => Ok(marker.is_some()),
        }
    }
}
