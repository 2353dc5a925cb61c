//! Each partition's log as reconstructed from a history: its records, their order, and their readers.
//!
//! Every poll counts, and every send that must have been committed: it was acknowledged, or part of it was read.
//! Offsets without a known record are left out, since transaction markers occupy some; a *position* is thus an index
//! among the known records.

use crate::history::{Detail, Entry, History, KeyId, MessageId, Operation, OperationId, Outcome};

/// The partitions' logs, as reconstructed from a history.
pub(crate) struct Logs<'a> {
    pub history: &'a History,
    /// Each record at each of its offsets, in the order of partitions and offsets.
    pub sightings: Vec<Sighting>,
    /// By position: a record stored there.
    order: Vec<MessageId>,
    /// By record.
    records: Vec<Record>,
    /// By place in the history's tables.
    sends: Vec<Position>,
    reads: Vec<Position>,
}

/// An operation has observed a record at an offset.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Sighting {
    pub key: KeyId,
    pub offset: i64,
    pub message: MessageId,
    pub operation: OperationId,
    entry: EntryRef,
}

/// Places of entries: of sends, or of reads with this bit.
type EntryRef = u32;
const OF_READS: EntryRef = 1 << 31;

/// A place among the known records. Those of one partition follow each other.
pub(crate) type Position = u32;
const UNKNOWN: Position = Position::MAX;

#[derive(Clone, Copy)]
struct Record {
    first: Position,
    last: Position,
    /// The first operation that has read it and is `ok`.
    reader: Option<OperationId>,
}

impl<'a> Logs<'a> {
    pub fn new(history: &'a History) -> Self {
        let mut records = vec![Record { first: UNKNOWN, last: UNKNOWN, reader: None }; history.messages()];
        for read in history.reads.iter().filter(|read| history[read.operation].outcome == Outcome::Ok) {
            records[read.message.at()].reader.get_or_insert(read.operation);
        }
        let mut logs = Self {
            history,
            sightings: Vec::new(),
            order: Vec::new(),
            records,
            sends: vec![UNKNOWN; history.sends.len()],
            reads: vec![UNKNOWN; history.reads.len()],
        };
        logs.collect();
        logs.number();
        logs
    }

    fn collect(&mut self) {
        let history = self.history;
        let sighting = |entry: &Entry, place: u32| {
            let (message, operation) = (entry.message, entry.operation);
            entry.offset().map(|offset| Sighting {
                key: history.key_of(message),
                offset,
                message,
                operation,
                entry: place,
            })
        };
        let mut sightings = Vec::with_capacity(history.reads.len() + history.sends.len());
        sightings.extend((OF_READS..).zip(&history.reads).filter_map(|(place, entry)| sighting(entry, place)));
        let committed =
            (0..).zip(&history.sends).filter(|(_, send)| self.must_have_committed(&history[send.operation]));
        sightings.extend(committed.filter_map(|(place, entry)| sighting(entry, place)));
        sightings.sort_unstable();
        self.sightings = sightings;
    }

    fn number(&mut self) {
        let mut before = None;
        for sighting in &self.sightings {
            if before != Some((sighting.key, sighting.offset)) {
                self.order.push(sighting.message);
                before = Some((sighting.key, sighting.offset));
            }
            let position = self.order.len() as Position - 1;
            let record = &mut self.records[sighting.message.at()];
            record.first = record.first.min(position);
            record.last = position;
            let reads = sighting.entry & OF_READS != 0;
            let place = (sighting.entry & !OF_READS) as usize;
            if reads { self.reads[place] = position } else { self.sends[place] = position }
        }
        self.sightings.dedup_by_key(|sighting| (sighting.key, sighting.offset, sighting.message));
    }

    /// Whether an operation certainly took effect: it is `ok`, or it is `info` and one of its records was read.
    pub fn must_have_committed(&self, operation: &Operation) -> bool {
        match operation.outcome {
            Outcome::Ok => true,
            Outcome::Fail => false,
            Outcome::Info => self.history.sends_of(operation).iter().any(|send| self.reader(send.message).is_some()),
        }
    }

    /// The first `ok` operation that has read a record.
    pub fn reader(&self, message: MessageId) -> Option<OperationId> {
        self.records[message.at()].reader
    }

    /// The first position of a record.
    pub fn first(&self, message: MessageId) -> Option<Position> {
        Some(self.records[message.at()].first).filter(|first| *first != UNKNOWN)
    }

    /// The last position of a record.
    pub fn last(&self, message: MessageId) -> Option<Position> {
        self.first(message).map(|_| self.records[message.at()].last)
    }

    /// The records that an operation sent, with their positions.
    pub fn sends_of(&self, operation: &Operation) -> impl Iterator<Item = (&Entry, Option<Position>)> {
        let places = match operation.detail {
            Detail::Messages { sends, .. } => sends.range(),
            _ => 0..0,
        };
        self.positioned(&self.history.sends[places.clone()], &self.sends[places])
    }

    /// The records that an operation read, with their positions.
    pub fn reads_of(&self, operation: &Operation) -> impl Iterator<Item = (&Entry, Option<Position>)> {
        let places = match operation.detail {
            Detail::Messages { reads, .. } => reads.range(),
            _ => 0..0,
        };
        self.positioned(&self.history.reads[places.clone()], &self.reads[places])
    }

    fn positioned<'b>(
        &'b self,
        entries: &'b [Entry],
        positions: &'b [Position],
    ) -> impl Iterator<Item = (&'b Entry, Option<Position>)> {
        let position = |(entry, position): (&'b Entry, &Position)| {
            (entry, if *position == UNKNOWN { self.first(entry.message) } else { Some(*position) })
        };
        entries.iter().zip(positions).map(position)
    }

    /// A record at a position.
    pub fn at(&self, position: Position) -> MessageId {
        self.order[position as usize]
    }

    /// How many positions there are, in all partitions.
    pub fn positions(&self) -> Position {
        self.order.len() as Position
    }

    /// The record after a position in the same partition.
    pub fn after(&self, position: Position) -> Option<MessageId> {
        let next = *self.order.get(position as usize + 1)?;
        (self.history.key_of(next) == self.history.key_of(self.at(position))).then_some(next)
    }

    /// Describes a record: `7 in orders-0`.
    pub fn describe(&self, message: MessageId) -> String {
        format!("{} in {}", self.history.value(message), self.history.key(self.history.key_of(message)))
    }
}
