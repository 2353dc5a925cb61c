//! The command topic, from which every server builds the catalog, and the topic of the processing log.
//!
//! A *command* has one statement's changes to the catalog. The catalog's *sequence* counts the commands that have taken
//! effect. The *processing log* has the errors of queries.
//!
//! A command names the sequence of the catalog that it was planned on, and takes effect only on that. Every reader
//! therefore rejects the same commands, and a command can be sent again until its author has read it back. That needs
//! neither a leader nor transactions. A reader is up to date once it has read a command that it has sent since its
//! start.
//!
//! Invariant, asserted by [`CommandLog::check`]: a command is pending or decided, and the start's is never given up.

mod log_queue;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::{CommandId, Offset, PartitionIndex, TopicId};
use highwater_base::time::{Instant, Now};
use highwater_client_machine::{
    self as client, Acks, Client, ClientConfig, Event, Operation, OutOfRange, OutgoingRecord, Position, ProducerHandle,
    Target, TopicPartition, admin,
};
use highwater_sql_engine::{Catalog, Change, LogEntry, Owner};
use highwater_streams_engine::{Input, Level, Outbox, RawRecord};
use highwater_wire::ErrorCode;
use highwater_wire::create_topics::{CreateTopicsRequest, CreateTopicsResponse};
use serde::{Deserialize, Serialize};

use self::log_queue::LogQueue;
use crate::{Bug, Config};

/// The only producer of the client.
const PRODUCER: ProducerHandle = ProducerHandle(0);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// When a command that has not been read back is sent again, and when its author gives up.
const RESEND_INTERVAL: Duration = Duration::from_secs(2);
const DECISION_TIMEOUT: Duration = Duration::from_secs(30);
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// Below the brokers' default limit on a record.
const COMMAND_BYTES_MAX: usize = 900_000;
/// With more bytes waiting for the brokers, nothing more is sent.
const BUFFERED_BYTES_MAX: usize = 1 << 20;
const COMMAND_TOPIC_CONFIG: [(&str, &str); 4] = [
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
    ("unclean.leader.election.enable", "false"),
];

/// The fate of a statement's changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// They are in the catalog.
    Applied,
    /// Another statement has come first, and they never take effect.
    Outdated,
    /// No outcome was read back, for the given reason. The changes may still take effect.
    Unknown(String),
}

/// The value of a record of the command topic.
#[derive(Serialize, Deserialize)]
struct Command {
    id: u64,
    /// `None` for one that only marks a server's start.
    sequence: Option<u64>,
    /// Each is read by itself, so that one of a newer version does not hide the others.
    changes: Vec<serde_json::Value>,
}

struct Pending {
    value: Vec<u8>,
    send_at: Instant,
    /// When the author gives up, counted from the first attempt to send.
    deadline: Option<Instant>,
}

pub(crate) struct CommandLog {
    pub decisions: Vec<(u64, Decision)>,
    /// Whether the catalog has commands that a restore of the cluster has lost. Nothing is read or sent then.
    pub is_ahead: bool,
    client: Client,
    /// The operations for the client at the next input.
    operations: Vec<Operation>,
    /// `None` on a headless server.
    partition: Option<TopicPartition>,
    log_topic: String,
    replication_factor: i16,
    catalog: Arc<Catalog>,
    /// The id of the empty command that marks this reader's start, until it is read back.
    start: Option<u64>,
    /// The next offset to read.
    position: Offset,
    /// The offset after the last command that has taken effect.
    catalog_end: Offset,
    /// The topic that `position` belongs to, from the first record on.
    topic_id: Option<TopicId>,
    /// When it creates the topics, and then reads.
    connect_at: Option<Instant>,
    has_topics: bool,
    pending: BTreeMap<u64, Pending>,
    last_id: u64,
    entries: LogQueue,
    last_error: String,
    /// When the next error may be logged.
    warn_at: Instant,
    bug: Option<Bug>,
}

impl CommandLog {
    pub fn new(config: &Config) -> Self {
        let mut client = ClientConfig { create_topics: false, ..config.client.clone() };
        client.producer.acks = Acks::All;
        client.producer.transactional = None;
        client.consumer.out_of_range = OutOfRange::Fail;

        let topic = crate::command_topic(&config.service_id);
        let log_topic = crate::log_topic(&config.service_id);
        let replication_factor = config.streams.get("replication.factor").and_then(|text| text.trim().parse().ok());
        let mut log = Self {
            decisions: Vec::new(),
            is_ahead: false,
            client: Client::new(&client),
            operations: vec![Operation::AddProducer { producer: PRODUCER, config: client.producer }],
            partition: config.fixed.is_none().then(|| TopicPartition::new(&topic, PartitionIndex(0))),
            replication_factor: replication_factor.unwrap_or(-1),
            catalog: Arc::new(config.fixed.clone().unwrap_or_else(|| Catalog::new(&log_topic))),
            log_topic,
            start: None,
            position: Offset(0),
            catalog_end: Offset(0),
            topic_id: None,
            connect_at: Some(Instant(0)),
            has_topics: false,
            pending: BTreeMap::new(),
            last_id: client.seed,
            entries: LogQueue::default(),
            last_error: "the brokers do not respond".to_owned(),
            warn_at: Instant(0),
            bug: config.bug,
        };
        log.start = log.partition.is_some().then(|| log.enqueue(None, &[]));
        log
    }

    pub fn catalog(&self) -> Option<&Arc<Catalog>> {
        (self.start.is_none() || Bug::StaleCatalog.is(self.bug)).then_some(&self.catalog)
    }

    pub fn submit(&mut self, sequence: u64, changes: &[Change]) -> u64 {
        let id = self.enqueue(Some(sequence), changes);
        let value = &self.pending[&id].value;
        // Others must be able to read it: JSON has a limit on nesting.
        if value.len() > COMMAND_BYTES_MAX || serde_json::from_slice::<Command>(value).is_err() {
            self.decide(id, Decision::Unknown("the statement is too large to be stored, and has no effect".to_owned()));
        }
        id
    }

    pub fn report(&mut self, entries: Vec<LogEntry>) {
        self.entries.extend(entries);
    }

    pub fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) {
        let mut received = client::Outbox::default();
        match input {
            Input::Connection(id, input) => self.client.handle(now, input.on(id), &mut received),
            Input::Timeout if self.client.poll_timeout().is_some_and(|at| at <= now.mono) => {
                self.client.handle(now, client::Input::Timeout, &mut received);
            }
            Input::Timeout | Input::Flushed(_) | Input::Stop => {}
        }

        // An operation of the client may complete at once.
        loop {
            let mut operations = std::mem::take(&mut self.operations);
            for event in received.events.drain(..) {
                self.handle_event(now.mono, event, &mut operations, out);
            }
            self.maybe_create_topics(now.mono, &mut operations);
            self.send_pending(now.mono, &mut operations);
            self.send_entries(now, &mut operations);
            if operations.is_empty() {
                break;
            }
            self.client.operate(now, operations, &mut received);
        }

        out.effects.append(&mut received.effects);
        self.check();
    }

    pub fn poll_timeout(&self) -> Instant {
        let send_at = self.pending.values().map(|pending| pending.send_at).min();
        let log_at = (self.can_send() && !self.entries.is_empty()).then_some(Instant(0));
        let timeouts = [send_at, log_at, self.client.poll_timeout(), self.connect_at];
        timeouts.into_iter().flatten().min().unwrap_or(Instant(u64::MAX))
    }

    fn check(&self) {
        assert!(self.start.is_none_or(|id| self.pending.contains_key(&id)), "the start is sent until it is read back");
        assert!(self.decisions.iter().all(|(id, _)| !self.pending.contains_key(id)), "a command is decided once");
    }

    fn enqueue(&mut self, sequence: Option<u64>, changes: &[Change]) -> u64 {
        self.last_id = self.last_id.wrapping_add(1);
        let changes =
            changes.iter().map(|change| serde_json::to_value(change).expect("its keys are strings")).collect();
        let value = serde_json::to_vec(&Command { id: self.last_id, sequence, changes }).expect("it is JSON");
        self.pending.insert(self.last_id, Pending { value, send_at: Instant(0), deadline: None });
        self.last_id
    }

    fn can_send(&self) -> bool {
        self.has_topics && !self.is_ahead && self.client.buffered_bytes(PRODUCER) < BUFFERED_BYTES_MAX
    }

    /// Whether an id is that of a new topic with the command topic's name. Its commands belong to another catalog.
    fn is_other_topic(&self, id: Option<TopicId>) -> bool {
        self.topic_id.zip(id).is_some_and(|(own, id)| own != id)
    }

    fn maybe_create_topics(&mut self, now: Instant, operations: &mut Vec<Operation>) {
        if self.connect_at.take_if(|at| *at <= now).is_none() {
            return;
        }

        // A command topic that is gone is not created again: a new one would not have the catalog.
        let mut topics = Vec::new();
        if let Some(partition) = self.partition.as_ref().filter(|_| self.position == Offset(0)) {
            topics.push(admin::topics::new_topic(&partition.topic, 1, self.replication_factor, COMMAND_TOPIC_CONFIG));
        }
        topics.push(admin::topics::new_topic(&self.log_topic, 1, self.replication_factor, []));

        let request = Box::new(admin::topics::create(topics, 5_000).into());
        operations.push(Operation::Call { id: CommandId(0), target: Target::Controller, request });
    }

    /// Sends the commands that are due, and gives up on those that have taken too long.
    fn send_pending(&mut self, now: Instant, operations: &mut Vec<Operation>) {
        let partition = self
            .partition
            .as_ref()
            .filter(|partition| self.can_send() && !self.is_other_topic(self.client.topic_id(&partition.topic)));
        let mut decided = Vec::new();

        for (id, pending) in self.pending.iter_mut().filter(|(_, pending)| pending.send_at <= now) {
            let is_statement = self.start != Some(*id);
            let deadline = *pending.deadline.get_or_insert(now + DECISION_TIMEOUT);
            if is_statement && deadline <= now {
                let why = format!("it is unknown whether the statement takes effect: {}", self.last_error);
                decided.push((*id, Decision::Unknown(why)));
                continue;
            }

            pending.send_at = now + RESEND_INTERVAL;
            if let Some(partition) = partition {
                operations.push(produce(&partition.topic, pending.value.clone(), None));
            }
            if is_statement && Bug::DecidedEarly.is(self.bug) {
                decided.push((*id, Decision::Applied));
            }
        }

        for (id, decision) in decided {
            self.decide(id, decision);
        }
    }

    fn send_entries(&mut self, now: Now, operations: &mut Vec<Operation>) {
        if self.can_send() {
            for entry in self.entries.take() {
                operations.push(produce(&self.log_topic, entry.to_json(now.wall.0), entry.owner.as_ref()));
            }
        }
    }

    fn handle_event(&mut self, now: Instant, event: Event, operations: &mut Vec<Operation>, out: &mut Outbox) {
        match event {
            Event::Answered { outcome: Ok(response), .. } => match response.decode::<CreateTopicsRequest>() {
                Ok(response) => self.handle_created(now, response, operations, out),
                Err(error) => self.retry(now, format!("cannot reach the brokers: {error}"), out),
            },
            Event::Answered { outcome: Err(error), .. } => {
                self.retry(now, format!("cannot reach the brokers: {error}"), out);
            }
            Event::Fetched { partition, records, .. } => self.handle_fetched(now, &partition, &records, out),
            Event::ConsumeFailed { partition, error } => {
                if let Some(end) = self.client.restored_end(&partition) {
                    self.is_ahead = end < self.catalog_end;
                    self.position = self.position.min(end);
                }
                if !self.is_ahead {
                    self.retry(now, format!("cannot read {}: {error}", partition.topic), out);
                }
            }
            Event::RecordProduced { outcome: Err(error), .. } => {
                self.warn(now, format!("cannot write a command or a log entry: {error}"), out);
            }
            _ => {}
        }
    }

    fn handle_created(
        &mut self,
        now: Instant,
        response: CreateTopicsResponse,
        operations: &mut Vec<Operation>,
        out: &mut Outbox,
    ) {
        // Without the permission to create the topics, they may exist all the same.
        let tolerated = [0, ErrorCode::TopicAlreadyExists.code(), ErrorCode::TopicAuthorizationFailed.code()];
        if let Some(topic) = response.topics.into_iter().find(|topic| !tolerated.contains(&topic.error_code)) {
            let why = format!("cannot create {}: {}", topic.name, topic.error_message.unwrap_or_default());
            return self.retry(now, why, out);
        }

        self.has_topics = true;
        for pending in self.pending.values_mut() {
            pending.send_at = Instant(0);
        }
        if let Some(partition) = self.partition.clone() {
            operations.push(Operation::Assign { partition, from: Position::Offset(self.position) });
        }
    }

    fn handle_fetched(&mut self, now: Instant, partition: &TopicPartition, records: &[RawRecord], out: &mut Outbox) {
        let topic_id = self.client.position_topic_id(partition);
        if self.is_other_topic(topic_id) {
            return self.warn(now, format!("{} is a new topic, whose commands are ignored", partition.topic), out);
        }

        self.topic_id = self.topic_id.or(topic_id);
        for record in records {
            self.apply(record, out);
        }
    }

    fn apply(&mut self, record: &RawRecord, out: &mut Outbox) {
        self.position = Offset(record.offset + 1);
        let mut skip = |what, error| {
            let line = format!("skipped {what} at offset {} of the command topic: {error}", record.offset);
            out.lines.push((Level::Warn, line));
        };
        let command: Command = match serde_json::from_slice(record.value.as_deref().unwrap_or_default()) {
            Ok(command) => command,
            Err(error) => return skip("the record", error),
        };

        let is_unconditional = Bug::UnconditionalCommand.is(self.bug);
        let applies = command.sequence.is_some_and(|sequence| sequence == self.catalog.sequence || is_unconditional);
        if applies {
            let mut changes = Vec::new();
            for change in &command.changes {
                match Change::deserialize(change) {
                    Ok(change) => changes.push(change),
                    Err(error) => skip("a change", error),
                }
            }
            Arc::make_mut(&mut self.catalog).apply(changes);
            self.catalog_end = self.position;
        }

        if self.start == Some(command.id) {
            self.start = None;
            self.pending.remove(&command.id);
        } else {
            self.decide(command.id, if applies { Decision::Applied } else { Decision::Outdated });
        }
    }

    /// Has no effect for another server's command, or for a second copy of one.
    fn decide(&mut self, id: u64, decision: Decision) {
        if self.pending.remove(&id).is_some() {
            self.decisions.push((id, decision));
        }
    }

    fn retry(&mut self, now: Instant, why: String, out: &mut Outbox) {
        self.connect_at = Some(now + RETRY_PAUSE);
        self.warn(now, why, out);
    }

    fn warn(&mut self, now: Instant, why: String, out: &mut Outbox) {
        if self.warn_at <= now {
            self.warn_at = now + WARNING_INTERVAL;
            out.lines.push((Level::Warn, why.clone()));
        }
        self.last_error = why;
    }
}

fn produce(topic: &str, value: Vec<u8>, owner: Option<&Owner>) -> Operation {
    let record = OutgoingRecord {
        topic: topic.into(),
        partition: Some(PartitionIndex(0)),
        timestamp: None,
        key: None,
        value: Some(value.into()),
        headers: Vec::from_iter(owner.map(LogEntry::header)),
    };
    Operation::ProduceRecord { producer: PRODUCER, id: CommandId(0), record }
}
