//! Runs a state machine at the end of a log, and holds its responses until the log is committed.
//!
//! The machine decides on everything that has been appended, but only committed state is visible outside. A response
//! therefore waits until the log is committed up to its end at the time of the decision, even if the decision produced
//! no records. A read-only request can bypass the machine and use the committed view.
//!
//! Invariants, asserted by [`Hosted::check`]:
//! * `committed` never decreases.
//! * Pending views and responses are ordered by their end offsets, which are all above `committed`.
//!
//! Deliberately absent: the log. Its owner reports what is appended and what is committed.

use std::cell::Cell;
use std::collections::VecDeque;
use std::io;

use bytes::Bytes;
use highwater_base::ids::{Offset, Producer, ProducerId};
use highwater_base::limits::{METADATA_BATCH_BYTES_MAX, UNCOMMITTED_DECISIONS_MAX};
use highwater_base::time::{Instant, Now};
use highwater_storage::disk::FileSlice;
use highwater_storage::log::AppendError;
use highwater_wire::records::{
    BatchBuilder, BatchError, Compression, ControlType, Marker, Record, SoundBatches, records,
};

use super::{Decision, LogRecord, Origin, RecordError, Refusal, StateMachine};

/// A state machine with the views and responses that wait for a commit.
pub struct Hosted<M: StateMachine> {
    machine: M,
    /// The end offset of the committed part of the log.
    committed: Offset,
    /// The committed view; `None` until the initial contents of the log are committed.
    view: Option<M::View>,
    /// The pending views, each with the offset up to which the log must be committed.
    views: VecDeque<(Offset, M::View)>,
    parked: VecDeque<Parked<M::Response>>,
    released: Vec<(Origin, M::Response)>,
    /// Whether the machine's invariants were asserted since it last changed.
    is_checked: Cell<bool>,
}

/// A response that waits for the commit of everything decided before it.
struct Parked<R> {
    end: Offset,
    since: Instant,
    origin: Origin,
    response: R,
}

/// The operations that the host needs from a machine's log.
pub trait MachineLog {
    /// The end of the log.
    fn end_offset(&self) -> Offset;

    /// Appends one batch; returns its first offset.
    ///
    /// # Errors
    /// Nothing was appended, unless the error is an I/O error: then the log's tail is unknown.
    fn append(&mut self, batch: &Bytes, now: Now) -> Result<Offset, AppendFailure>;
}

/// Why a decision was not appended.
#[derive(Debug)]
pub enum AppendFailure {
    /// It was rejected, temporarily or permanently.
    Refused(Refusal),
    /// A write failed, so the tail of the log is unknown.
    Io(io::Error),
}

/// Why a log cannot be replayed into a machine.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// The bytes cannot be read.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The bytes are not valid batches.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// A record cannot be decoded.
    #[error("the record at offset {offset}: {error}")]
    Record {
        /// The record's offset.
        offset: Offset,
        /// What is wrong.
        error: RecordError,
    },
}

/// The entry at one offset of a machine's log.
#[derive(Debug)]
pub enum Entry<R> {
    /// A record, and its producer if it is transactional.
    Record(R, Option<ProducerId>),
    /// The end of a transaction.
    Marker(ProducerId, ControlType),
}

/// The records of a run of whole batches.
#[derive(Debug)]
pub struct Replay<R> {
    /// The records, in order.
    pub records: Vec<(Offset, Entry<R>)>,
    /// The number of records that were skipped as irrelevant to the machine.
    pub skipped: u64,
    /// Where the run ends.
    pub end: Offset,
}

impl<M: StateMachine> Hosted<M> {
    /// Hosts a machine to which nothing has been applied yet. The log is committed below `committed`.
    pub fn new(machine: M, committed: Offset) -> Self {
        Self {
            machine,
            committed,
            view: None,
            views: VecDeque::new(),
            parked: VecDeque::new(),
            released: Vec::new(),
            is_checked: Cell::new(false),
        }
    }

    /// The machine.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// The machine, for callers that take output from it that is not part of its state.
    pub fn machine_mut(&mut self) -> &mut M {
        &mut self.machine
    }

    /// The committed view; `None` until the initial contents of the log are committed.
    pub fn view(&self) -> Option<&M::View> {
        self.view.as_ref()
    }

    /// The end offset of the committed part of the log.
    pub fn committed(&self) -> Offset {
        self.committed
    }

    /// Applies entries that this machine did not decide: the existing contents of the log, or transaction markers.
    pub fn replay(&mut self, entries: &[(Offset, Entry<M::Record>)]) {
        self.is_checked.set(false);
        for (offset, entry) in entries {
            match entry {
                Entry::Record(record, producer) => self.apply(*offset, record, *producer),
                Entry::Marker(producer, control) => self.machine.apply_marker(*producer, *control),
            }
        }
    }

    /// Marks the log as applied up to its end. The resulting view is published once `end` is committed.
    pub fn reach(&mut self, end: Offset) {
        self.views.push_back((end, self.machine.view()));
        self.release();
    }

    /// Decides a request and appends the decision. [`Self::take_released`] returns the responses once it is committed.
    ///
    /// # Errors
    /// The decision was not appended. For a rejection, the error response has already been released.
    pub fn handle(&mut self, log: &mut impl MachineLog, now: Now, request: &M::Request) -> Result<(), AppendFailure> {
        let decided = self.decide(log, now, request);
        if let Err(AppendFailure::Refused(refusal)) = decided {
            self.refuse(request, refusal);
        }
        decided
    }

    /// Rejects a request without deciding it.
    pub fn refuse(&mut self, request: &M::Request, refusal: Refusal) {
        self.released.extend(self.machine.refuse(request, refusal));
    }

    /// Everything below `upto` is committed.
    pub fn commit(&mut self, upto: Offset) {
        self.committed = self.committed.max(upto);
        self.release();
    }

    /// The responses that are ready to be sent, in order.
    pub fn take_released(&mut self) -> Vec<(Origin, M::Response)> {
        std::mem::take(&mut self.released)
    }

    /// The origins of the responses that wait for a commit.
    pub fn parked_origins(&self) -> impl Iterator<Item = Origin> {
        self.parked.iter().map(|parked| parked.origin)
    }

    /// The time at which the oldest parked response began to wait.
    pub fn waiting_since(&self) -> Option<Instant> {
        self.parked.front().map(|parked| parked.since)
    }

    /// Drops the oldest parked response and returns its origin. Its decision may still be committed.
    pub fn give_up(&mut self) -> Option<Origin> {
        self.parked.pop_front().map(|parked| parked.origin)
    }

    /// Asserts the invariants in the module documentation, and calls `machine` if the machine has changed since the
    /// last check.
    pub fn check(&self, machine: impl FnOnce(&M)) {
        if !self.is_checked.replace(true) {
            machine(&self.machine);
        }
        assert!(self.views.iter().is_sorted_by_key(|(end, _)| *end), "views wait in order");
        assert!(self.parked.iter().is_sorted_by_key(|parked| (parked.end, parked.since)), "responses wait in order");
        let next = self.views.front().map(|(end, _)| *end);
        assert!(next.is_none_or(|end| end > self.committed), "committed views are published");
        assert!(
            self.parked.front().is_none_or(|parked| parked.end > self.committed),
            "committed responses are released"
        );
    }

    fn decide(&mut self, log: &mut impl MachineLog, now: Now, request: &M::Request) -> Result<(), AppendFailure> {
        if self.views.len() >= UNCOMMITTED_DECISIONS_MAX {
            return Err(AppendFailure::Refused(Refusal::Busy));
        }

        let Decision { records, replies, soft } = self.machine.decide(now, request);
        self.is_checked.set(false);
        if !records.is_empty() {
            self.append(log, now, &records, M::transaction_of(request))?;
        }
        for change in soft {
            self.machine.absorb(change);
        }

        let end = log.end_offset();
        // A pending view with the same end offset was never published, so this one replaces it.
        self.views.pop_back_if(|(known, _)| *known == end);
        self.views.push_back((end, self.machine.view()));

        // Even a decision without records may rest on uncommitted state, so its responses wait too.
        let parked = |(origin, response)| Parked { end, since: now.mono, origin, response };
        self.parked.extend(replies.into_iter().map(parked));
        self.release();
        Ok(())
    }

    /// Appends one decision as one batch and applies it.
    fn append(
        &mut self,
        log: &mut impl MachineLog,
        now: Now,
        records: &[M::Record],
        producer: Option<Producer>,
    ) -> Result<(), AppendFailure> {
        let mut batch = BatchBuilder::new(Compression::None);
        if let Some(Producer { id, epoch }) = producer {
            batch = batch.producer(id.0, epoch.0, 0).transactional();
        }
        for record in records {
            let (key, value) = record.to_key_value();
            batch.push(&Record { timestamp: now.wall.0, key, value, ..Record::default() });
        }

        let mut offset = log.append(&batch.build(), now)?;
        for record in records {
            self.apply(offset, record, producer.map(|producer| producer.id));
            offset = offset.advanced(1);
        }
        assert_eq!(offset, log.end_offset(), "every record of the batch was applied");
        Ok(())
    }

    fn apply(&mut self, offset: Offset, record: &M::Record, producer: Option<ProducerId>) {
        match producer {
            Some(producer) => self.machine.apply_pending(offset, producer, record),
            None => self.machine.apply(offset, record),
        }
    }

    fn release(&mut self) {
        let committed = self.committed;
        while let Some((_, view)) = self.views.pop_front_if(|(end, _)| *end <= committed) {
            self.view = Some(view);
        }
        while let Some(parked) = self.parked.pop_front_if(|parked| parked.end <= committed) {
            self.released.push((parked.origin, parked.response));
        }
    }
}

impl<R: LogRecord> Replay<R> {
    /// Decodes the records in consecutive `slices` of a log.
    ///
    /// # Errors
    /// The slices cannot be read, or were not written by this kind of machine.
    pub fn read(slices: &[FileSlice]) -> Result<Self, ReplayError> {
        let mut replay = Self { records: Vec::new(), skipped: 0, end: Offset(0) };
        for slice in slices {
            replay.add(slice.read()?)?;
        }
        Ok(replay)
    }

    fn add(&mut self, bytes: Bytes) -> Result<(), ReplayError> {
        for batch in SoundBatches(bytes) {
            let (header, batch) = batch?;
            self.end = Offset(header.next_offset());
            let producer = ProducerId(header.producer_id);
            if header.is_control() {
                let marker = Marker::of(&header, &batch).map(|marker| Entry::Marker(producer, marker.control));
                self.records.extend(marker.map(|marker| (Offset(header.base_offset), marker)));
                continue;
            }

            for record in records(&batch, METADATA_BATCH_BYTES_MAX.into())? {
                let record = record?;
                let offset = Offset(record.offset);
                let record = R::from_key_value(record.key, record.value)
                    .map_err(|error| ReplayError::Record { offset, error })?;
                match record {
                    Some(record) => self
                        .records
                        .push((offset, Entry::Record(record, header.is_transactional().then_some(producer)))),
                    None => self.skipped += 1,
                }
            }
        }
        Ok(())
    }
}

impl From<AppendError> for AppendFailure {
    fn from(error: AppendError) -> Self {
        match error {
            AppendError::Full(_) => Self::Refused(Refusal::DiskFull),
            AppendError::MessageTooLarge(_) | AppendError::RecordListTooLarge(_) => Self::Refused(Refusal::TooLarge),
            AppendError::Io(error) => Self::Io(error),
            error => panic!("a machine's batch is valid: {error}"),
        }
    }
}
