//! The batches of one partition, from the first record that waits to the last acknowledgement.
//!
//! Invariants, asserted by [`PartitionQueue::check`]:
//! * One batch is in flight, or up to five once the leader is known to reject sequence gaps. Otherwise batches could be
//!   reordered.
//! * A batch is sent only while no later one is in flight.
//! * At most four batches are sent after an unresolved one, whatever their outcome. A leader remembers five, and would
//!   not recognise a retry of an older one.
//! * Batches with a sequence precede those without, and their sequences increase.
//! * All sequences in the queue belong to one producer id and epoch.
//! * The parts of a split batch keep its records' sequences. They count as one batch above, so they are sent one by one.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use highwater_base::ids::PartitionIndex;
use highwater_base::limits::PRODUCER_BATCHES_REMEMBERED;
use highwater_base::time::Instant;
use highwater_wire::ErrorCode;
use highwater_wire::records::BatchBuilder;

use super::records::{BatchRecords, Pending, PendingList};
use super::request::PartitionResult;
use super::{Identity, Settled};
use crate::boundary::{ProduceError, ProduceErrorReason, Produced};
use crate::config::{Acks, ProducerConfig};
use crate::network::Backoff;
use crate::wake::Wake;

#[derive(Debug)]
struct Batch {
    number: u64,
    records: BatchRecords,
    size: usize,
    /// No more records are added.
    sealed: bool,
    in_flight: bool,
    attempts: u32,
    sequence: Option<i32>,
    /// How many batches with a sequence were sent before it.
    ordinal: u64,
    /// Some attempt has, or may have, reached the log.
    maybe_written: bool,
    last_failure: Option<String>,
    /// It is a part of a batch that was too large.
    is_part: bool,
    placement: Placement,
}

/// Whether a batch depends on the topic's partition count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Placement {
    /// Its records have named the partition, or may go to any.
    Independent,
    /// The partitioner has placed a record by its key.
    ByKey,
    /// It did so with the count of a topic that has since been created again with another.
    Misplaced,
}

#[derive(Debug, Default)]
pub(super) struct PartitionQueue {
    batches: VecDeque<Batch>,
    in_flight: usize,
    failures: u32,
    retry_at: Instant,
    identity: Option<Identity>,
    next_sequence: i32,
    next_ordinal: u64,
    /// The leader has acknowledged a batch of this identity, so it rejects sequence gaps from now on.
    established: bool,
    /// A batch with a sequence was given up, so the broker may expect another sequence than the next one.
    broken: bool,
    /// The broker does expect another one: what has a sequence gets a new one as soon as nothing is in flight.
    restart: bool,
    /// Half the size of the smallest batch that was split, which bounds new batches.
    batch_bytes_max: Option<usize>,
    /// Whether a batch may be [misplaced](Placement::Misplaced).
    has_misplaced: bool,
}

/// The producer's state that a queue needs to complete a batch.
pub(super) struct Context<'a> {
    pub topic: &'a Arc<str>,
    pub index: PartitionIndex,
    pub config: &'a ProducerConfig,
    pub backoff: &'a mut Backoff,
    pub buffered_bytes: &'a mut usize,
    pub next_batch: &'a mut u64,
}

impl PartitionQueue {
    pub fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub fn size(&self) -> usize {
        self.batches.iter().map(|batch| batch.size).sum()
    }

    /// Whether a record of this size would join others that wait already.
    #[inline]
    pub fn has_open_batch_for(&self, size: usize, config: &ProducerConfig) -> bool {
        let bytes_max = self.batch_bytes_max.unwrap_or(config.batch_bytes);
        self.batches.back().is_some_and(|batch| batch.has_room_for(size, bytes_max))
    }

    /// Adds a record. `is_by_key` says that the partitioner has chosen this partition for its key.
    pub fn push(&mut self, pending: Pending, is_by_key: bool, config: &ProducerConfig, next_batch: &mut u64) {
        let batch = self.reserve(pending.size, config, next_batch);
        batch.records.push(pending);
        if is_by_key {
            batch.placement = Placement::ByKey;
        }
    }

    /// Notes that the topic was created again with another partition count, so that keys belong elsewhere.
    pub fn mark_misplaced(&mut self) {
        for batch in self.batches.iter_mut().filter(|batch| batch.placement == Placement::ByKey) {
            batch.placement = Placement::Misplaced;
            batch.sealed = true;
            self.has_misplaced = true;
        }
    }

    /// Fails the misplaced batches that are not in flight; returns their bytes. Moving their records to other
    /// partitions could put them behind later records with the same key.
    pub fn fail_misplaced(&mut self, out: &mut Vec<Settled>) -> usize {
        if !self.has_misplaced {
            return 0;
        }

        let last = "the topic was created again with another number of partitions".to_owned();
        let reason = ProduceErrorReason::TimedOut { last };
        let is_misplaced = |batch: &Batch| batch.placement == Placement::Misplaced;
        let mut freed = 0;
        while let Some(position) = self.batches.iter().position(|batch| is_misplaced(batch) && !batch.in_flight) {
            freed += self.take(position).fail(&reason, out);
        }
        self.has_misplaced = self.batches.iter().any(is_misplaced);
        freed
    }

    /// Adds a record of a list, without copying it.
    #[inline]
    pub fn push_listed(
        &mut self,
        list: &Arc<PendingList>,
        index: usize,
        size: usize,
        config: &ProducerConfig,
        next_batch: &mut u64,
    ) {
        self.reserve(size, config, next_batch).records.push_listed(list, index);
    }

    /// Writes under a new identity from now on, if nothing is left that was written under the old one.
    pub fn maybe_adopt(&mut self, identity: Option<Identity>) {
        if identity.is_some() && identity != self.identity && !self.has_sequences() {
            (self.identity, self.next_sequence) = (identity, 0);
            (self.established, self.broken) = (false, false);
        }
    }

    /// Whether the sequence to go on with is unknown and only a newer identity than this one helps.
    pub fn needs_new_identity(&self, identity: Identity) -> bool {
        self.broken && self.identity == Some(identity) && !self.has_sequences()
    }

    /// Whether the next batch should be sent now.
    pub fn is_due(&self, now: Instant, config: &ProducerConfig, wake: &mut Wake) -> bool {
        let Some(next) = self.batches.iter().position(|batch| !batch.in_flight) else { return false };
        let batch = &self.batches[next];
        let may_sequence = !config.idempotent || batch.sequence.is_some() || (self.identity.is_some() && !self.broken);
        if self.in_flight >= self.in_flight_max(config) || self.in_flight != next || self.restart || !may_sequence {
            return false;
        }
        let passed = self.next_ordinal.saturating_sub(self.batches[0].ordinal) as usize;
        if batch.sequence.is_none() && self.has_sequences() && passed >= PRODUCER_BATCHES_REMEMBERED {
            return false;
        }
        if self.retry_at > now {
            wake.at(self.retry_at);
            return false;
        }
        let ready_at = batch.created_at() + config.linger;
        wake.at(ready_at);
        batch.sealed || batch.attempts > 0 || next + 1 < self.batches.len() || ready_at <= now
    }

    /// Takes the next batch for a request that has `request_bytes` already, unless it is full.
    pub fn take_next(&mut self, config: &ProducerConfig, request_bytes: usize) -> Option<(u64, Bytes)> {
        let batch = self.batches.iter_mut().find(|batch| !batch.in_flight)?;
        if request_bytes > 0 && request_bytes + batch.size > config.request_bytes_max {
            return None;
        }
        batch.sealed = true;
        batch.in_flight = true;
        batch.attempts = batch.attempts.saturating_add(1);
        self.in_flight += 1;
        if config.idempotent && batch.sequence.is_none() {
            (batch.sequence, batch.ordinal) = (Some(self.next_sequence), self.next_ordinal);
            self.next_ordinal += 1;
            let count = i32::try_from(batch.records.len()).expect("a batch's bytes bound its records");
            self.next_sequence = sequence_after(self.next_sequence, count);
        }
        Some((batch.number, batch.encode(config, self.identity)))
    }

    /// Takes what the broker says about a batch; returns whether the metadata may be outdated.
    pub fn on_result(
        &mut self,
        now: Instant,
        number: u64,
        result: &PartitionResult,
        context: &mut Context<'_>,
        out: &mut Vec<Settled>,
    ) -> bool {
        let position = self.land(number);
        let Some(code) = result.error else {
            self.complete(position, Some(result), context, out);
            return false;
        };
        let batch = &mut self.batches[position];
        match code {
            // Written by an attempt so long ago that the broker does not remember its offset.
            ErrorCode::DuplicateSequenceNumber => self.complete(position, None, context, out),
            ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId if position > 0 || self.broken => {
                // With unresolved batches before it, it arrived too early. Otherwise the gap is an abandoned batch, and
                // since the broker accepts no sequence after a gap, no remaining batch has been written.
                self.restart |= position == 0;
                self.retry(now, position, &code.to_string(), context, out);
                return true;
            }
            ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge if batch.records.len() > 1 => {
                self.split(position, context)
            }
            code if code.retriable() => {
                batch.maybe_written |= !proves_not_written(code);
                let reason = result.describe(code);
                self.retry(now, position, &reason, context, out);
                return true;
            }
            code => {
                let reason = ProduceErrorReason::Refused { code, message: result.message.clone() };
                self.fail(position, &reason, context, out);
            }
        }
        *context.buffered_bytes -= self.maybe_restart(out);
        false
    }

    /// A batch was in flight when its connection went away.
    pub fn on_lost(
        &mut self,
        now: Instant,
        number: u64,
        reason: &str,
        context: &mut Context<'_>,
        out: &mut Vec<Settled>,
    ) {
        let position = self.land(number);
        self.batches[position].maybe_written = true;
        self.retry(now, position, reason, context, out);
    }

    /// A batch was sent with `acks=0`: nothing more will be known about it.
    pub fn complete_unanswered(&mut self, number: u64, context: &mut Context<'_>, out: &mut Vec<Settled>) {
        let position = self.land(number);
        self.complete(position, None, context, out);
    }

    /// Fails what is not in flight.
    pub fn fail_queued(&mut self, reason: &ProduceErrorReason, context: &mut Context<'_>, out: &mut Vec<Settled>) {
        while let Some(position) = self.batches.iter().position(|batch| !batch.in_flight) {
            self.fail(position, reason, context, out);
        }
    }

    /// Fails what is too old and not in flight; returns its bytes.
    pub fn expire(
        &mut self,
        now: Instant,
        config: &ProducerConfig,
        last: &str,
        wake: &mut Wake,
        out: &mut Vec<Settled>,
    ) -> usize {
        let mut freed = 0;
        while let Some(position) = self.batches.iter().position(|batch| !batch.in_flight) {
            let deadline = self.batches[position].created_at() + config.delivery_timeout;
            if deadline > now {
                wake.at(deadline);
                break;
            }
            let batch = self.take(position);
            let last = batch.last_failure.clone().unwrap_or_else(|| last.to_owned());
            freed += batch.fail(&ProduceErrorReason::TimedOut { last }, out);
        }
        freed + self.maybe_restart(out)
    }

    /// Asserts the module's invariants.
    pub fn check(&self) {
        let in_flight = self.batches.iter().filter(|batch| batch.in_flight).count();
        assert_eq!(in_flight, self.in_flight, "every batch in flight is counted");
        assert!(in_flight <= PRODUCER_BATCHES_REMEMBERED, "the broker remembers no more batches");
        let mut expected = None;
        let mut sequenced = true;
        for batch in &self.batches {
            assert!(!batch.records.is_empty(), "a batch has records");
            assert!(sequenced || batch.sequence.is_none(), "sequences are given in order");
            sequenced = batch.sequence.is_some();
            let Some(sequence) = batch.sequence else { continue };
            let passed = batch.ordinal - self.batches[0].ordinal;
            assert!(passed < PRODUCER_BATCHES_REMEMBERED as u64, "the broker remembers the first one still");
            // A gap is a batch that completed before its predecessors.
            let ahead = expected.map_or(0, |expected| sequence.wrapping_sub(expected) & i32::MAX);
            assert!(ahead < i32::MAX / 2, "sequences grow from batch to batch");
            expected = Some(sequence_after(sequence, batch.records.len() as i32));
        }
    }

    /// Counts a record's size in the last batch or a new one, to which the caller must add the record.
    #[inline]
    fn reserve(&mut self, size: usize, config: &ProducerConfig, next_batch: &mut u64) -> &mut Batch {
        if !self.has_open_batch_for(size, config) {
            self.open_batch(next_batch);
        }
        let batch = self.batches.back_mut().expect("there is an open batch now");
        batch.size += size;
        batch.sealed = batch.size >= config.batch_bytes;
        batch
    }

    #[cold]
    fn open_batch(&mut self, next_batch: &mut u64) {
        if let Some(last) = self.batches.back_mut() {
            last.sealed = true;
        }
        self.batches.push_back(Batch::new(*next_batch));
        *next_batch += 1;
    }

    /// The batch is not in flight any more; returns where it stands.
    fn land(&mut self, number: u64) -> usize {
        let position = self.batches.iter().position(|batch| batch.number == number).expect("what is in flight is kept");
        let batch = &mut self.batches[position];
        assert!(batch.in_flight, "a batch lands once for each time that it is sent");
        batch.in_flight = false;
        self.in_flight -= 1;
        position
    }

    fn complete(
        &mut self,
        position: usize,
        result: Option<&PartitionResult>,
        context: &mut Context<'_>,
        out: &mut Vec<Settled>,
    ) {
        self.failures = 0;
        self.established = true;
        let batch = self.batches.remove(position).expect("the position is a batch's");
        *context.buffered_bytes -= batch.size;
        let base_offset = result.and_then(|result| result.base_offset);
        let log_append_time = result.and_then(|result| result.log_append_time);
        let mut offset = base_offset;
        for (id, count) in batch.records.runs() {
            let first = Produced { partition: context.index, offset, log_append_time };
            out.push(Settled { id, count, outcome: Ok((context.topic.clone(), first)) });
            offset = offset.map(|offset| offset.advanced(count as i64));
        }
        *context.buffered_bytes -= self.maybe_restart(out);
    }

    /// Replaces a batch by its halves, which are due at once.
    fn split(&mut self, position: usize, context: &mut Context<'_>) {
        let first = &mut self.batches[position];
        self.batch_bytes_max = Some(self.batch_bytes_max.unwrap_or(usize::MAX).min(first.size / 2));

        // A split does not count as a retry.
        first.attempts -= 1;
        first.is_part = true;

        let (records, size) = first.records.split_off_half();
        first.size -= size;

        let sequence = first.sequence.map(|sequence| sequence_after(sequence, first.records.len() as i32));
        let second = Batch { number: *context.next_batch, records, size, sequence, last_failure: None, ..*first };
        *context.next_batch += 1;
        self.batches.insert(position + 1, second);
    }

    fn retry(
        &mut self,
        now: Instant,
        position: usize,
        reason: &str,
        context: &mut Context<'_>,
        out: &mut Vec<Settled>,
    ) {
        let batch = &mut self.batches[position];
        batch.last_failure = Some(reason.to_owned());
        if batch.attempts > context.config.retries_max {
            self.fail(position, &ProduceErrorReason::TimedOut { last: reason.to_owned() }, context, out);
        } else {
            self.failures = self.failures.saturating_add(1);
            self.retry_at = now + context.backoff.after(self.failures);
        }
        *context.buffered_bytes -= self.maybe_restart(out);
    }

    fn fail(
        &mut self,
        position: usize,
        reason: &ProduceErrorReason,
        context: &mut Context<'_>,
        out: &mut Vec<Settled>,
    ) {
        *context.buffered_bytes -= self.take(position).fail(reason, out);
    }

    /// Removes a batch that was not acknowledged.
    fn take(&mut self, position: usize) -> Batch {
        let batch = self.batches.remove(position).expect("the position is a batch's");
        self.broken |= batch.sequence.is_some();
        batch
    }

    /// Gives everything a new sequence when it is time for that; returns the bytes of what is given up. A request on a
    /// lost connection may still reach the broker, and the gap with it: what was in one cannot be sent under another
    /// sequence.
    fn maybe_restart(&mut self, out: &mut Vec<Settled>) -> usize {
        if !self.restart || self.in_flight > 0 {
            return 0;
        }
        self.restart = false;
        self.broken = true;
        let (doubtful, clear): (VecDeque<_>, _) = self.batches.drain(..).partition(|batch| batch.maybe_written);
        self.batches = clear;
        self.batches.iter_mut().for_each(|batch| batch.sequence = None);
        let give_up = |batch: Batch| {
            let last = batch.last_failure.clone().unwrap_or_default();
            batch.fail(&ProduceErrorReason::TimedOut { last }, out)
        };
        doubtful.into_iter().map(give_up).sum()
    }

    /// Only a leader that rejects gaps may get several batches at once. One that does not know the producer accepts any
    /// sequence, so a second batch could overtake a rejected first one.
    fn in_flight_max(&self, config: &ProducerConfig) -> usize {
        let has_parts = self.batches.iter().take(PRODUCER_BATCHES_REMEMBERED).any(|batch| batch.is_part);
        let keeps_order = config.acks == Acks::None || config.idempotent && self.established && !has_parts;
        if keeps_order { PRODUCER_BATCHES_REMEMBERED } else { 1 }
    }

    fn has_sequences(&self) -> bool {
        self.batches.front().is_some_and(|batch| batch.sequence.is_some())
    }
}

impl Batch {
    fn new(number: u64) -> Self {
        Self {
            number,
            records: BatchRecords::default(),
            size: 0,
            sealed: false,
            in_flight: false,
            attempts: 0,
            sequence: None,
            ordinal: 0,
            maybe_written: false,
            last_failure: None,
            is_part: false,
            placement: Placement::Independent,
        }
    }

    fn created_at(&self) -> Instant {
        self.records.created_at()
    }

    fn has_room_for(&self, size: usize, bytes_max: usize) -> bool {
        !self.sealed && (self.records.is_empty() || self.size + size <= bytes_max)
    }

    fn encode(&self, config: &ProducerConfig, identity: Option<Identity>) -> Bytes {
        let mut builder = BatchBuilder::new(config.compression).reserve(self.size);
        if let (Some(identity), Some(sequence)) = (identity, self.sequence) {
            builder = builder.producer(identity.id.0, identity.epoch.0, sequence);
        }
        if config.transactional.is_some() {
            builder = builder.transactional();
        }
        self.records.encode(&mut builder);
        builder.build()
    }

    /// Fails every record of the batch; returns the bytes freed.
    fn fail(self, reason: &ProduceErrorReason, out: &mut Vec<Settled>) -> usize {
        for (id, count) in self.records.runs() {
            let error = ProduceError { reason: reason.clone(), maybe_written: self.maybe_written };
            out.push(Settled { id, count, outcome: Err(error) });
        }
        self.size
    }
}

/// Sequences wrap at 2^31 - 1.
fn sequence_after(sequence: i32, count: i32) -> i32 {
    sequence.wrapping_add(count) & i32::MAX
}

/// Whether a retriable error says for certain that nothing was appended. NOT_LEADER_OR_FOLLOWER does not: the leader
/// may have lost its role after appending.
fn proves_not_written(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::InconsistentTopicId
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::NotEnoughReplicas
            | ErrorCode::OutOfOrderSequenceNumber
    )
}
