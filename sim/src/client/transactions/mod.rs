//! Transactional clients, built on Highwater's own client. Their processes crash and pause, and their requests arrive
//! late.
//!
//! The [ledger](crate::oracle::ledger) describes what they write and the properties that must hold.

mod auditor;
mod copier;
mod journal;
mod late;
mod membership;
mod straggler;
mod writer;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use bytes::Bytes;
use highwater_client_machine::{
    Event, Input, Isolation, Operation, OutOfRange, OutgoingRecord, Target, TransactionStep, TransactionalConfig,
};
use highwater_core::ids::{BrokerId, CommandId};
use highwater_core::metadata::{TRANSACTIONS_TOPIC, coordinator_partition};
use highwater_wire::create_topics::{CreatableTopic, CreatableTopicConfig};
use highwater_wire::records::Record;
use highwater_wire::{AnyRequest, ApiKey, CreateTopicsRequest, FindCoordinatorRequest};

use self::journal::{JOURNAL, Journalist};
use self::late::LateRequests;
use super::process::{PRODUCER, Process};
use super::{Action, Client, ClientEvent, Context};
use crate::clock::SimTime;
use crate::options::{TransactionOptions, Transactor};
use crate::oracle::Oracle;
use crate::oracle::ledger::{BALANCES, Entry, Fate, TOPICS};
use crate::rng::{Concern, Stream};
use crate::simulation::api_of;

/// The id of a call whose response adds nothing to the oracle's metadata image.
const UNHEEDED: CommandId = CommandId(0);

/// The name of every other call: there is one at a time.
const HEEDED: CommandId = CommandId(1);

/// The steps of a process. A step that sends a request ends with the response.
trait Program: Clone + Debug {
    /// The id that its transactions have, if the library is to write any.
    fn transactional_id(&self) -> Option<String>;

    /// The next operations for the library.
    fn step(&mut self, scene: &mut Scene<'_>) -> Vec<Operation>;

    /// Handles an event from the library.
    ///
    /// # Errors
    /// The reason why the process exits.
    fn take(&mut self, event: Event, scene: &mut Scene<'_>) -> Result<(), String>;

    /// Whether nothing is left to do.
    fn is_over(&self, scene: &Scene<'_>) -> bool;
}

/// A program's view of the simulation.
struct Scene<'a> {
    now: SimTime,
    stage: Stage,
    options: &'a TransactionOptions,
    oracle: &'a mut Oracle,
    rng: &'a mut Stream,
    late: &'a mut LateRequests,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Chaos,
    Healed,
    /// No writer writes any more.
    Quiet,
}

/// Runs a program in one process after the other.
#[derive(Debug)]
struct Runner<P> {
    name: String,
    brokers: usize,
    options: TransactionOptions,
    rng: Stream,
    late: LateRequests,
    /// The initial state of each process.
    fresh: P,
    program: P,
    process: Option<Process>,
    /// The time of the next step; `None` while a step waits for a response.
    steps_at: Option<SimTime>,
    stage: Stage,
    /// The stage in which the simulation waits for it to finish.
    ends_in: Stage,
    is_over: bool,
}

/// The transactional clients of a run.
pub fn transactional(seed: u64, brokers: usize, options: &TransactionOptions) -> Vec<Box<dyn Client>> {
    let client = |(&number, kind): (&usize, &Transactor)| -> Box<dyn Client> {
        let simulation = (Stream::new(seed, Concern::Transactions, 2 + number as u64), brokers, options);
        match *kind {
            Transactor::Writer { id } => {
                Runner::new(format!("writer {number}"), simulation, writer::Writer::new(id), Stage::Healed)
            }
            Transactor::Copier { is_classic } => Runner::new(
                format!("copier {number}"),
                simulation,
                copier::Copier::new(number, is_classic),
                Stage::Quiet,
            ),
            Transactor::Journalist { trims } => {
                Runner::new(format!("journalist {number}"), simulation, Journalist::new(number, trims), Stage::Healed)
            }
            Transactor::Straggler => {
                Runner::new("straggler".to_owned(), simulation, straggler::Straggler::Idle, Stage::Healed)
            }
        }
    };
    options.clients.iter().map(client).collect()
}

/// The client that reads back what they have written.
pub fn ledger_auditor(seed: u64, brokers: usize, options: &TransactionOptions) -> Box<dyn Client> {
    let simulation = (Stream::new(seed, Concern::Transactions, 1), brokers, options);
    let mut runner = Runner::new("ledger's auditor".to_owned(), simulation, auditor::Auditor::default(), Stage::Quiet);
    runner.stage = Stage::Quiet;
    runner
}

impl<P: Program> Runner<P> {
    fn new(
        name: String,
        (rng, brokers, options): (Stream, usize, &TransactionOptions),
        program: P,
        ends_in: Stage,
    ) -> Box<Self> {
        Box::new(Self {
            name,
            brokers,
            options: options.clone(),
            rng,
            late: LateRequests::default(),
            fresh: program.clone(),
            program,
            process: None,
            steps_at: Some(SimTime(0)),
            stage: Stage::Chaos,
            ends_in,
            is_over: false,
        })
    }

    fn step(&mut self, context: &mut Context<'_>) {
        self.steps_at = Some(context.now + self.options.think.pick(&mut self.rng));
        let mishap_per_mille = if self.stage == Stage::Chaos { self.options.mishap_per_mille } else { 0 };
        let operations = if self.with_scene(context, |program, scene| program.is_over(scene)) {
            self.is_over = true;
            return self.end("is done", context);
        } else if self.process.is_none() {
            self.start()
        } else if self.rng.chance(mishap_per_mille) {
            return self.end("dies", context);
        } else if self.rng.chance(mishap_per_mille) {
            self.steps_at = Some(context.now + self.options.timeout * self.rng.between(1, 3) as u32 / 2);
            return;
        } else if context
            .oracle
            .newest_image()
            .is_none_or(|image| self.topics().any(|topic| image.topic(topic).is_none()))
        {
            vec![self.create_topics()]
        } else {
            self.with_scene(context, P::step)
        };
        for operation in operations {
            context.trace.log(context.now, &self.name, || format!("{operation:?}"));
            self.steps_at.take_if(|_| matches!(operation, Operation::Call { .. } | Operation::Transact { .. }));
            self.give(Input::Operation(operation), context);
        }
    }

    fn start(&mut self) -> Vec<Operation> {
        let mut config = Process::config(&self.name, self.brokers, &mut self.rng);
        (config.retry_backoff, config.retry_backoff_max) = (Duration::from_millis(20), Duration::from_millis(300));
        (config.request_timeout, config.call_timeout) = (Duration::from_secs(2), Duration::from_secs(4));
        (config.consumer.isolation, config.consumer.fetch_wait_max) =
            (Isolation::ReadCommitted, self.options.think.to / 2);
        config.consumer.out_of_range = OutOfRange::Fail;
        config.consumer.partition_bytes_max = self.rng.skewed(200, 100_000) as i32;
        config.producer.batch_bytes = self.rng.skewed(1, 800) as usize;
        config.producer.delivery_timeout = Duration::from_millis(self.rng.between(500, 3_000));
        config.producer.transactional = self.program.transactional_id().map(|id| TransactionalConfig {
            id,
            timeout: self.timeout(),
            bumps_epochs: self.rng.chance(500),
        });
        self.process = Some(Process::start(&config));
        if config.producer.transactional.is_none() {
            return Vec::new();
        }
        vec![Operation::AddProducer { producer: PRODUCER, config: config.producer }, transact(TransactionStep::Start)]
    }

    /// A timeout too short for a slow run counts as a fault, and is healed with the others.
    fn timeout(&self) -> Duration {
        if self.stage == Stage::Chaos { self.options.timeout } else { Duration::from_secs(10) }
    }

    fn end(&mut self, how: &str, context: &mut Context<'_>) {
        context.trace.log(context.now, &self.name, || how.to_owned());
        if let Some(process) = self.process.take() {
            process.end(context);
        }
        self.program = self.fresh.clone();
        self.steps_at = (!self.is_over).then(|| context.now + Duration::from_millis(self.rng.skewed(10, 1_000)));
    }

    fn give(&mut self, input: Input, context: &mut Context<'_>) {
        let Some(process) = &mut self.process else { return };
        let (now, per_mille) = (context.now, if self.stage == Stage::Chaos { self.options.late_per_mille } else { 0 });
        let mut ends_at = None;
        let diverts = |broker, frame: &Bytes| {
            if api_of(frame) == Some(ApiKey::EndTxn) && self.rng.chance(per_mille) {
                let at = ends_at.insert(now + self.options.timeout * self.rng.between(3, 10) as u32 / 10);
                self.late.hold(*at, broker, frame.clone());
                return true;
            }
            self.late.maybe_divert(now, broker, frame, per_mille, &mut self.rng)
        };
        for event in process.give(input, diverts, context) {
            if matches!(event, Event::Answered { .. } | Event::Transacted { .. }) {
                self.steps_at = Some(now + self.options.think.pick(&mut self.rng));
            }
            if let Event::Transacted { outcome, .. } = &event {
                context.trace.log(now, &self.name, || format!("gets the result {outcome:?}"));
            }
            if !matches!(event, Event::Answered { id: UNHEEDED, .. })
                && let Err(why) = self.with_scene(context, |program, scene| program.take(event, scene))
            {
                return self.end(&why, context);
            }
        }
        // Others may take its partitions while its offsets are pending. A successor would abort those.
        if ends_at.is_some() {
            self.end("dies while its EndTxn is held back", context);
            self.steps_at = self.steps_at.max(ends_at);
        }
    }

    fn with_scene<T>(&mut self, context: &mut Context<'_>, act: impl FnOnce(&mut P, &mut Scene<'_>) -> T) -> T {
        let Self { program, stage, options, rng, late, .. } = self;
        act(program, &mut Scene { now: context.now, stage: *stage, options, oracle: context.oracle, rng, late })
    }

    fn topics(&self) -> impl Iterator<Item = &'static str> {
        TOPICS.into_iter().chain(self.options.journal.as_ref().map(|_| JOURNAL))
    }

    /// With two or more brokers every committed record is on two disks, as the fault budget requires.
    fn create_topics(&self) -> Operation {
        let topics = self.topics().map(|name| {
            let mut configs = BTreeMap::from([
                ("cleanup.policy", if name == BALANCES { "compact" } else { "delete" }.to_owned()),
                ("delete.retention.ms", self.options.markers_stay_ms.to_string()),
                ("internal.segment.bytes", self.options.segment_bytes.to_string()),
                ("min.cleanable.dirty.ratio", "0".to_owned()),
                ("min.insync.replicas", self.brokers.min(2).to_string()),
                ("retention.ms", "-1".to_owned()),
            ]);
            configs.extend(self.options.journal.iter().flatten().filter(|_| name == JOURNAL).cloned());
            let configs = configs
                .into_iter()
                .map(|(name, value)| CreatableTopicConfig { name: name.to_owned(), value: Some(value) });
            CreatableTopic {
                name: name.to_owned(),
                num_partitions: self.options.partitions,
                replication_factor: self.brokers.min(3) as i16,
                configs: configs.collect(),
                ..Default::default()
            }
        });
        unheeded(CreateTopicsRequest { topics: topics.collect(), ..Default::default() })
    }
}

impl<P: Program> Client for Runner<P> {
    fn handle(&mut self, event: ClientEvent, context: &mut Context<'_>) {
        self.late.handle(&event, context);
        match event {
            ClientEvent::Woken => {
                self.give(Input::Timeout, context);
                if self.steps_at.is_some_and(|at| at <= context.now) {
                    self.step(context);
                }
            }
            ClientEvent::Healed => self.stage = Stage::Healed,
            ClientEvent::Quiet => self.stage = Stage::Quiet,
            ClientEvent::Connected(_) | ClientEvent::Frame(..) | ClientEvent::Closed(_) => {
                if let Some(input) = self.process.as_mut().and_then(|process| process.input_of(event)) {
                    self.give(input, context);
                }
            }
        }
        context.actions.extend(self.steps_at.into_iter().chain(self.late.next_at()).map(Action::Wake));
    }

    fn is_done(&self) -> bool {
        (self.is_over || self.stage < self.ends_in) && self.late.next_at().is_none()
    }

    fn describe(&self) -> String {
        format!("{} is at {:?}", self.name, self.program)
    }
}

impl Scene<'_> {
    fn learn(&mut self, transaction: usize, fate: Fate) {
        let judged = self.oracle.ledger.learn(transaction, fate);
        self.oracle.note(judged);
    }

    /// A `read_committed` reader is given a record.
    fn see(&mut self, record: &Record) -> Entry {
        let entry = Entry::of(record.value.as_ref());
        self.learn(entry.transaction, Fate::Committed);
        entry
    }

    /// The coordinator of a key in one of the two internal topics.
    ///
    /// # Errors
    /// The call that creates the topic, while there is no coordinator.
    fn coordinator(&self, topic: &str, key: &str) -> Result<BrokerId, Vec<Operation>> {
        let key_type = if topic == TRANSACTIONS_TOPIC {
            FindCoordinatorRequest::TRANSACTIONS
        } else {
            FindCoordinatorRequest::GROUPS
        };
        let leader = self
            .oracle
            .newest_image()
            .and_then(|image| image.partition(coordinator_partition(&image, topic, key)?)?.leader);
        leader.ok_or_else(|| vec![unheeded(FindCoordinatorRequest { key_type, ..Default::default() })])
    }
}

fn produce(id: CommandId, record: OutgoingRecord) -> Operation {
    Operation::ProduceRecord { producer: PRODUCER, id, record }
}

fn transact(step: TransactionStep) -> Operation {
    Operation::Transact { producer: PRODUCER, step }
}

fn call(broker: BrokerId, request: impl Into<AnyRequest>) -> Operation {
    Operation::Call { id: HEEDED, target: Target::Broker(broker), request: Box::new(request.into()) }
}

fn unheeded(request: impl Into<AnyRequest>) -> Operation {
    Operation::Call { id: UNHEEDED, target: Target::Any, request: Box::new(request.into()) }
}
