//! Producers with their transactions, and the reporting of their outcomes.
//!
//! Invariants:
//! * A transaction sees the outcome of every record before the application does.
//! * A `Produce` is reported when all of its records have an outcome.
//! * Producers take turns at the connections, so that none starves.

use std::collections::BTreeMap;

use highwater_base::ids::{CommandId, Offset};
use highwater_base::time::{Instant, Now};
use highwater_wire::ErrorCode;

use super::answer::Answer;
use super::boundary::{Outbox, ProduceError, ProduceErrorReason, Produced, TopicPartition};
use super::config::{ClientConfig, ProducerConfig};
use super::event::Event;
use super::metadata::Metadata;
use super::network::Network;
use super::operation::{OutgoingRecord, ProducerHandle};
use super::packed::PackedRecords;
use super::producer::{Producer, Settled};
use super::purpose::{ProducerPurpose, Purpose};
use super::transaction::{TransactionStep, Transactions, refusal};
use super::wake::Wake;

/// One producer.
#[derive(Debug)]
pub(super) struct Writer {
    handle: ProducerHandle,
    producer: Producer,
    transactions: Option<Transactions>,
    tallies: BTreeMap<CommandId, Tally>,
    /// The `Produce`s without records, which end at once.
    empty: Vec<CommandId>,
    /// Whether the application has asked for [`Event::Appended`].
    pub reports_offsets: bool,
}

/// What is known about the records of one `Produce`.
#[derive(Debug, Default)]
struct Tally {
    unsettled: usize,
    /// `None` where the broker did not report the offset of the last records.
    ends: BTreeMap<TopicPartition, Option<Offset>>,
    failure: Option<ProduceErrorReason>,
    maybe_written: bool,
}

/// The producers that the application has added.
#[derive(Debug)]
pub(super) struct Writers {
    config: ClientConfig,
    writers: BTreeMap<ProducerHandle, Writer>,
    /// The first to be served next time.
    turn: ProducerHandle,
}

impl Writer {
    fn new(config: &ClientConfig, handle: ProducerHandle) -> Self {
        Self {
            handle,
            producer: Producer::new(config, handle),
            transactions: Transactions::new(config, handle),
            tallies: BTreeMap::new(),
            empty: Vec::new(),
            reports_offsets: false,
        }
    }

    pub fn transaction_rejection(&self) -> Option<ErrorCode> {
        self.transactions.as_ref()?.last_rejection
    }

    pub fn buffered_bytes(&self) -> usize {
        self.producer.buffered_bytes()
    }

    pub fn produce(&mut self, now: Now, id: CommandId, record: OutgoingRecord, metadata: &mut Metadata) {
        if !self.maybe_refuse(id, 1) {
            self.producer.add(now, id, record, metadata);
        }
    }

    pub fn produce_all(&mut self, now: Now, id: CommandId, records: Vec<OutgoingRecord>, metadata: &mut Metadata) {
        if self.begin_tally(id, records.len()) {
            self.producer.add_all(now, id, records, metadata);
        }
    }

    pub fn produce_packed(&mut self, now: Now, id: CommandId, records: PackedRecords, metadata: &mut Metadata) {
        if self.begin_tally(id, records.len()) {
            self.producer.add_packed(now, id, records, metadata);
        }
    }

    /// Sets the metadata of the offsets that the open transaction commits.
    pub fn annotate(&mut self, metadata: BTreeMap<TopicPartition, String>) {
        if let Some(transactions) = &mut self.transactions {
            transactions.annotate(metadata);
        }
    }

    pub fn transact(&mut self, now: Instant, step: TransactionStep, out: &mut Outbox) {
        match &mut self.transactions {
            Some(transactions) => transactions.begin_step(now, step),
            None => {
                let outcome = refusal("the producer has no transactional id");
                out.events.push(Event::Transacted { producer: self.handle, outcome });
            }
        }
        self.report(out);
    }

    pub fn on_answer(
        &mut self,
        now: Instant,
        purpose: ProducerPurpose,
        answer: &Answer,
        metadata: &mut Metadata,
        out: &mut Outbox,
    ) {
        match purpose {
            ProducerPurpose::InitProducerId => self.producer.on_identity(now, answer),
            ProducerPurpose::Produce(sent) => self.producer.on_answer(now, &sent, answer, metadata, out),
            ProducerPurpose::Receipt(sent) => self.producer.complete_unanswered(&sent),
            ProducerPurpose::Transaction => {
                if let Some(transactions) = &mut self.transactions {
                    transactions.on_answer(now, answer, &mut self.producer, metadata);
                }
            }
        }
    }

    pub fn on_lost(&mut self, now: Instant, purpose: ProducerPurpose, reason: &str, metadata: &mut Metadata) {
        match purpose {
            ProducerPurpose::InitProducerId => self.producer.on_identity_lost(now),
            ProducerPurpose::Produce(sent) => self.producer.on_lost(now, &sent, reason, metadata),
            // With `acks=0` nothing is retried. A broker closes the connection to say that it no longer leads.
            ProducerPurpose::Receipt(sent) => {
                metadata.refresh();
                self.producer.complete_unanswered(&sent);
            }
            ProducerPurpose::Transaction => self.transactions.iter_mut().for_each(|it| it.on_lost(now, reason)),
        }
    }

    pub fn forget_coordinators(&mut self) {
        self.transactions.iter_mut().for_each(Transactions::forget_coordinators);
    }

    pub fn on_metadata(&mut self, metadata: &Metadata) {
        self.transactions.iter_mut().for_each(|transactions| transactions.on_metadata(metadata));
    }

    /// Reports the outcomes since the last call. Follows every call that can end a record or a step.
    pub fn report(&mut self, out: &mut Outbox) {
        if let Some(transactions) = &mut self.transactions {
            transactions.note_records(&self.producer.settled);
            for outcome in transactions.outcomes.drain(..) {
                out.events.push(Event::Transacted { producer: self.handle, outcome });
            }
        }
        for id in self.empty.drain(..) {
            out.events.push(Event::Produced { id, outcome: Ok(BTreeMap::new()) });
        }

        for settled in self.producer.settled.drain(..) {
            let id = settled.id;
            let Some(tally) = self.tallies.get_mut(&id) else {
                report_each(settled, out);
                continue;
            };
            if self.reports_offsets {
                report_offsets(&settled, out);
            }
            if tally.add(settled) {
                let outcome = self.tallies.remove(&id).expect("it has just been found").outcome();
                out.events.push(Event::Produced { id, outcome });
            }
        }
    }

    /// Asserts the invariants.
    pub fn check(&self) {
        self.producer.check();
        assert!(self.producer.settled.is_empty(), "every outcome is reported at once");
        assert!(self.tallies.is_empty() || self.buffered_bytes() > 0, "a tally waits for records");
    }

    /// Sends the records and the transaction's request that are due.
    fn maybe_send(
        &mut self,
        now: Instant,
        metadata: &mut Metadata,
        network: &mut Network<Purpose>,
        wake: &mut Wake,
        out: &mut Outbox,
    ) {
        // A transaction must see failed records before its next step, which may in turn fail more records.
        loop {
            if self.buffered_bytes() > 0 {
                self.producer.maybe_send(now, metadata, network, wake, out);
                self.report(out);
            }
            let Some(transactions) = &mut self.transactions else { return };
            let has_failed_records = transactions.maybe_send(now, &mut self.producer, metadata, network, wake, out);
            self.report(out);
            if !has_failed_records {
                return;
            }
        }
    }

    /// Expects the outcomes of a command's records. Returns false if the command ends at once.
    fn begin_tally(&mut self, id: CommandId, count: usize) -> bool {
        if count == 0 {
            self.empty.push(id);
            return false;
        }
        let tally = Tally { unsettled: count, ..Tally::default() };
        assert!(self.tallies.insert(id, tally).is_none(), "command {id} names two lists of records");
        !self.maybe_refuse(id, count)
    }

    /// Refuses records, and returns true, if they would be outside a transaction.
    fn maybe_refuse(&mut self, id: CommandId, count: usize) -> bool {
        if self.transactions.as_ref().is_none_or(Transactions::takes_records) {
            return false;
        }
        let message = "no transaction is open".to_owned();
        self.producer.refuse(id, count, ProduceErrorReason::Refused { code: ErrorCode::InvalidTxnState, message });
        true
    }
}

impl Tally {
    /// Returns whether these were the last records.
    fn add(&mut self, settled: Settled) -> bool {
        match settled.outcome {
            Ok((topic, first)) => {
                let end = first.offset.map(|offset| offset.advanced(settled.count as i64));
                let known = self.ends.entry(TopicPartition::new(&*topic, first.partition)).or_insert(end);
                // A retried batch can be acknowledged after a later one.
                *known = known.zip(end).map(|(known, end)| known.max(end));
                self.maybe_written = true;
            }
            Err(error) => {
                self.maybe_written |= error.maybe_written;
                self.failure.get_or_insert(error.reason);
            }
        }
        self.unsettled -= settled.count;
        self.unsettled == 0
    }

    fn outcome(self) -> Result<BTreeMap<TopicPartition, Offset>, ProduceError> {
        match self.failure {
            Some(reason) => Err(ProduceError { reason, maybe_written: self.maybe_written }),
            None => Ok(self.ends.into_iter().filter_map(|(partition, end)| Some((partition, end?))).collect()),
        }
    }
}

impl Writers {
    pub fn new(config: &ClientConfig) -> Self {
        Self { config: config.clone(), writers: BTreeMap::new(), turn: ProducerHandle(0) }
    }

    pub fn add(&mut self, handle: ProducerHandle, producer: ProducerConfig) {
        let seed = self.config.seed.wrapping_add(handle.0.wrapping_add(1) << 8);
        let writer = Writer::new(&ClientConfig { producer, seed, ..self.config.clone() }, handle);
        assert!(self.writers.insert(handle, writer).is_none(), "{handle:?} names two producers");
    }

    pub fn remove(&mut self, handle: ProducerHandle) {
        self.writers.remove(&handle);
    }

    pub fn get(&self, handle: ProducerHandle) -> Option<&Writer> {
        self.writers.get(&handle)
    }

    pub fn get_mut(&mut self, handle: ProducerHandle) -> Option<&mut Writer> {
        self.writers.get_mut(&handle)
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Writer> {
        self.writers.values_mut()
    }

    pub fn maybe_send(
        &mut self,
        now: Instant,
        metadata: &mut Metadata,
        network: &mut Network<Purpose>,
        wake: &mut Wake,
        out: &mut Outbox,
    ) {
        if self.writers.is_empty() {
            return;
        }
        // First, because records may fill the connections for good.
        metadata.maybe_send(now, network, wake, out);
        let first = self.turn;
        for is_late in [false, true] {
            for (handle, writer) in self.writers.iter_mut().filter(|(handle, _)| (**handle < first) == is_late) {
                let effects = out.effects.len();
                writer.maybe_send(now, metadata, network, wake, out);
                if out.effects.len() > effects {
                    self.turn = ProducerHandle(handle.0.wrapping_add(1));
                }
            }
        }
    }

    /// Asserts the invariants.
    pub fn check(&self) {
        self.writers.values().for_each(Writer::check);
    }
}

/// The error of records for a producer that was never added, or has been removed.
pub(super) fn no_producer() -> ProduceError {
    let message = "there is no such producer".to_owned();
    let reason = ProduceErrorReason::Refused { code: ErrorCode::InvalidRequest, message };
    ProduceError { reason, maybe_written: false }
}

fn report_each(Settled { id, count, outcome }: Settled, out: &mut Outbox) {
    for delta in 0..count as i64 {
        let outcome = match &outcome {
            Ok((_, first)) => Ok(Produced { offset: first.offset.map(|offset| offset.advanced(delta)), ..*first }),
            Err(error) => Err(error.clone()),
        };
        out.events.push(Event::RecordProduced { id, outcome });
    }
}

fn report_offsets(settled: &Settled, out: &mut Outbox) {
    let Ok((topic, Produced { partition, offset: Some(first), .. })) = &settled.outcome else { return };
    let partition = TopicPartition::new(&**topic, *partition);
    let offsets = *first..first.advanced(settled.count as i64);
    out.events.push(Event::Appended { id: settled.id, partition, offsets });
}
