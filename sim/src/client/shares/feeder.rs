//! A producer for share groups, built on Highwater's own client. The oracle learns from the log what was written.

use std::time::Duration;

use bytes::Bytes;
use highwater_client_machine::{
    Event, Input, Operation, OutgoingRecord, TransactionError, TransactionStep, TransactionalConfig,
};
use highwater_core::ids::CommandId;
use highwater_core::time::WallMs;
use highwater_wire::records::Record;

use crate::client::process::{PRODUCER, Process};
use crate::client::{Action, Client, ClientEvent, Context};
use crate::clock::SimTime;
use crate::options::{Cleanup, FeederOptions, ShareOptions};
use crate::oracle::shares::JOBS;
use crate::rng::Stream;

/// The records of one producer. A group may have to take them one by one after the heal.
const RECORDS_MAX: u64 = 150;

const KEYS: u64 = 12;

/// A producer of the records that share groups consume.
#[derive(Debug)]
pub struct Feeder {
    name: String,
    brokers: usize,
    options: FeederOptions,
    needs_keys: bool,
    rng: Stream,
    process: Option<Process>,
    steps_at: SimTime,
    /// The records and transaction steps without a result.
    pending: u64,
    is_in_transaction: bool,
    records_left: u64,
}

impl Feeder {
    pub fn new(number: usize, brokers: usize, shares: &ShareOptions, options: FeederOptions, rng: Stream) -> Self {
        Self {
            name: format!("feeder {number}"),
            brokers,
            options,
            needs_keys: shares.cleanup == Cleanup::Compaction,
            rng,
            process: None,
            steps_at: SimTime(0),
            pending: 0,
            is_in_transaction: false,
            records_left: RECORDS_MAX,
        }
    }

    fn step(&mut self, context: &mut Context<'_>) {
        self.steps_at = context.now + self.options.think.pick(&mut self.rng);
        let has_topic = context.oracle.newest_image().is_some_and(|image| image.topic(JOBS).is_some());
        if !has_topic || self.options.is_transactional && self.pending > 0 {
            return;
        }

        if self.process.is_none() {
            self.start(context);
        } else if self.is_in_transaction && self.rng.chance(600) {
            self.is_in_transaction = false;
            let step = if self.rng.chance(600) { TransactionStep::Commit(None) } else { TransactionStep::Abort };
            self.operate(Operation::Transact { producer: PRODUCER, step }, context);
        } else {
            for _ in 0..self.rng.between(1, self.options.records_max).min(self.records_left) {
                self.records_left -= 1;
                self.is_in_transaction = self.options.is_transactional;
                let record = self.draw_record(context);
                let id = CommandId(self.records_left);
                self.operate(Operation::ProduceRecord { producer: PRODUCER, id, record }, context);
            }
        }
    }

    fn start(&mut self, context: &mut Context<'_>) {
        let mut config = Process::config(&self.name, self.brokers, &mut self.rng);
        config.retry_backoff = Duration::from_millis(20);
        config.retry_backoff_max = Duration::from_millis(300);
        config.request_timeout = Duration::from_secs(2);
        config.producer.linger = Duration::from_millis(1);
        config.producer.batch_bytes = 600;
        config.producer.compression = self.options.compression;
        config.producer.delivery_timeout = Duration::from_secs(4);
        config.producer.transactional = self.options.is_transactional.then(|| TransactionalConfig {
            id: self.name.clone(),
            timeout: Duration::from_secs(2),
            bumps_epochs: self.rng.chance(500),
        });

        self.process = Some(Process::start(&config));
        self.give(Input::Operation(Operation::AddProducer { producer: PRODUCER, config: config.producer }), context);
        if self.options.is_transactional {
            self.operate(Operation::Transact { producer: PRODUCER, step: TransactionStep::Start }, context);
        }
    }

    fn stop(&mut self, context: &mut Context<'_>) {
        if let Some(process) = self.process.take() {
            process.end(context);
        }
        self.pending = 0;
        self.is_in_transaction = false;
    }

    fn draw_record(&mut self, context: &mut Context<'_>) -> OutgoingRecord {
        let rng = &mut self.rng;
        let key = if rng.chance(self.options.hot_per_mille) { 0 } else { rng.below(KEYS) };
        let off_ms = if rng.chance(30) { *rng.pick(&[-60_000, 1_200_000]) } else { 0 };
        let header = ("trace".to_owned(), rng.chance(800).then(|| Bytes::from(rng.below(1_000).to_string())));
        let record = Record {
            timestamp: context.now.wall_ms() + off_ms,
            key: (self.needs_keys || rng.chance(850)).then(|| format!("key {key}").into()),
            headers: Vec::from_iter(rng.chance(300).then_some(header)),
            ..Record::default()
        };

        let Record { timestamp, key, value, headers, .. } =
            context.oracle.shares.produce(record, rng.index(120), context.now);
        OutgoingRecord { topic: JOBS.into(), partition: None, timestamp: Some(WallMs(timestamp)), key, value, headers }
    }

    fn operate(&mut self, operation: Operation, context: &mut Context<'_>) {
        self.pending += u64::from(self.process.is_some());
        self.give(Input::Operation(operation), context);
    }

    fn give(&mut self, input: Input, context: &mut Context<'_>) {
        let Some(process) = &mut self.process else { return };
        for event in process.give(input, |_, _| false, context) {
            if matches!(event, Event::Transacted { outcome: Err(TransactionError::Failed(_)), .. }) {
                return self.stop(context);
            }
            if matches!(event, Event::Transacted { .. } | Event::RecordProduced { .. }) {
                self.pending -= 1;
            }
        }
    }
}

impl Client for Feeder {
    fn handle(&mut self, event: ClientEvent, context: &mut Context<'_>) {
        match event {
            ClientEvent::Woken => {
                self.give(Input::Timeout, context);
                if self.steps_at <= context.now && !self.is_done() {
                    self.step(context);
                }
            }
            // A few more records show that the groups still make progress.
            ClientEvent::Healed => self.records_left = self.options.records_max,
            ClientEvent::Quiet => {}
            ClientEvent::Connected(_) | ClientEvent::Frame(..) | ClientEvent::Closed(_) => {
                if let Some(input) = self.process.as_mut().and_then(|process| process.input_of(event)) {
                    self.give(input, context);
                }
            }
        }

        if self.is_done() {
            self.stop(context);
        } else {
            context.actions.push(Action::Wake(self.steps_at.max(context.now)));
        }
    }

    fn is_done(&self) -> bool {
        self.records_left == 0 && self.pending == 0 && !self.is_in_transaction
    }

    fn describe(&self) -> String {
        format!("{} waits for {} results, and has {} records left", self.name, self.pending, self.records_left)
    }
}
