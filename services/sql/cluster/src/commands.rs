//! The command topic, from which every server builds the catalog, and the topic of the processing log.
//!
//! A command names the sequence of the catalog that it was planned on, and takes effect only on that. Every reader
//! therefore rejects the same commands, and a command can be sent again until its author has read it back. That needs
//! neither a leader nor transactions. A reader is up to date once it has read a command that it has sent since its
//! start.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::{CommandId, Offset, PartitionIndex};
use highwater_base::time::{Instant, Now};
use highwater_client_machine::{
    self as client, Acks, Client, ClientConfig, Completion, NewRecord, OutOfRange, Position, Target, TopicPartition,
};
use highwater_sql_engine::{Catalog, Change, LogEntry};
use highwater_streams_engine::{Input, Level, Outbox, RawRecord};
use highwater_wire::ErrorCode;
use highwater_wire::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use serde::{Deserialize, Serialize};

use crate::{Bug, Config};

const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// When a command that has not been read back is sent again, and when its author gives up.
const RESEND_INTERVAL: Duration = Duration::from_secs(2);
const DECISION_TIMEOUT: Duration = Duration::from_secs(30);
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// Below the brokers' default limit on a record.
const COMMAND_BYTES_MAX: usize = 900_000;
/// With more bytes waiting for the brokers, entries of the processing log are dropped.
const BUFFERED_BYTES_MAX: usize = 1 << 20;
const ENTRIES_MAX: usize = 1000;

/// The fate of a statement's changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// They are in the catalog.
    Applied,
    /// Another statement has come first, and they never take effect.
    Outdated,
    /// With the cause. They may still take effect.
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
    /// From its first sending.
    deadline: Option<Instant>,
}

pub(crate) struct CommandLog {
    pub decisions: Vec<(u64, Decision)>,
    client: Client,
    /// `None` on a headless server.
    partition: Option<TopicPartition>,
    log_topic: String,
    replication_factor: i16,
    catalog: Arc<Catalog>,
    /// The id of its own start's command, until it has read it.
    start: Option<u64>,
    /// The next offset to read.
    position: Offset,
    /// When it creates the topics, and then reads.
    connect_at: Option<Instant>,
    has_topics: bool,
    pending: BTreeMap<u64, Pending>,
    last_id: u64,
    entries: Vec<LogEntry>,
    /// The last trouble, and when the next may be logged.
    trouble: (String, Instant),
    bug: Option<Bug>,
}

impl CommandLog {
    pub fn new(config: &Config) -> Self {
        let mut client = ClientConfig { create_topics: false, ..config.client.clone() };
        (client.producer.acks, client.producer.transactional, client.consumer.out_of_range) =
            (Acks::All, None, OutOfRange::Fail);
        let (topic, log_topic) =
            (format!("{}command_topic", crate::prefix(&config.service_id)), crate::log_topic(&config.service_id));
        let mut log = Self {
            decisions: Vec::new(),
            client: Client::new(&client),
            partition: config.fixed.is_none().then(|| TopicPartition::new(&topic, PartitionIndex(0))),
            replication_factor: config
                .streams
                .get("replication.factor")
                .and_then(|it| it.trim().parse().ok())
                .unwrap_or(-1),
            catalog: Arc::new(config.fixed.clone().unwrap_or_else(|| Catalog::new(&log_topic))),
            log_topic,
            start: None,
            position: Offset(0),
            connect_at: Some(Instant(0)),
            has_topics: false,
            pending: BTreeMap::new(),
            last_id: client.seed,
            entries: Vec::new(),
            trouble: ("the brokers do not respond".to_owned(), Instant(0)),
            bug: config.bug,
        };
        log.start = log.partition.is_some().then(|| log.enqueue(None, &[]));
        log
    }

    pub fn catalog(&self) -> Option<&Arc<Catalog>> {
        (self.start.is_none() || self.bug == Some(Bug::StaleCatalog)).then_some(&self.catalog)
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
        self.entries.truncate(ENTRIES_MAX);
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
        loop {
            let mut commands = Vec::new();
            received
                .completions
                .drain(..)
                .for_each(|completion| self.complete(now.mono, completion, &mut commands, out));
            self.review(now, &mut commands);
            if commands.is_empty() {
                return out.effects.append(&mut received.effects);
            }
            self.client.handle_commands(now, commands, &mut received);
        }
    }

    pub fn poll_timeout(&self) -> Instant {
        let pending = self.pending.values().map(|it| it.send_at);
        let entries = (self.has_topics && !self.entries.is_empty()).then_some(Instant(0));
        pending
            .chain([self.client.poll_timeout(), self.connect_at, entries].into_iter().flatten())
            .min()
            .unwrap_or(Instant(u64::MAX))
    }

    fn enqueue(&mut self, sequence: Option<u64>, changes: &[Change]) -> u64 {
        self.last_id = self.last_id.wrapping_add(1);
        let changes = changes.iter().map(|it| serde_json::to_value(it).expect("its keys are strings")).collect();
        let value = serde_json::to_vec(&Command { id: self.last_id, sequence, changes }).expect("it is JSON");
        self.pending.insert(self.last_id, Pending { value, send_at: Instant(0), deadline: None });
        self.last_id
    }

    fn review(&mut self, now: Now, commands: &mut Vec<client::Command>) {
        let produce = |topic: &str, value: Vec<u8>| {
            let (partition, value) = (Some(PartitionIndex(0)), Some(value.into()));
            let record = NewRecord {
                topic: topic.to_owned(),
                partition,
                timestamp: None,
                key: None,
                value,
                headers: Vec::new(),
            };
            client::Command::Produce { id: CommandId(0), record }
        };
        if self.connect_at.take_if(|at| *at <= now.mono).is_some() {
            commands.push(client::Command::Call {
                id: CommandId(0),
                target: Target::Controller,
                request: Box::new(self.creation().into()),
            });
        }
        let (mut decided, has_room) =
            (Vec::new(), self.has_topics && self.client.buffered_bytes() < BUFFERED_BYTES_MAX);
        for (id, pending) in self.pending.iter_mut().filter(|(_, it)| it.send_at <= now.mono) {
            if *pending.deadline.get_or_insert(now.mono + DECISION_TIMEOUT) <= now.mono && self.start != Some(*id) {
                decided.push((
                    *id,
                    Decision::Unknown(format!("it is unknown whether the statement takes effect: {}", self.trouble.0)),
                ));
                continue;
            }
            pending.send_at = now.mono + RESEND_INTERVAL;
            commands.extend(
                self.partition.as_ref().filter(|_| has_room).map(|it| produce(&it.topic, pending.value.clone())),
            );
            decided.extend(
                (self.bug == Some(Bug::DecidedEarly) && self.start != Some(*id)).then_some((*id, Decision::Applied)),
            );
        }
        decided.into_iter().for_each(|(id, decision)| self.decide(id, decision));
        if self.has_topics {
            commands.extend(
                self.entries
                    .drain(..)
                    .filter(|_| has_room)
                    .map(|entry| produce(&self.log_topic, entry.to_json(now.wall.0))),
            );
        }
    }

    fn complete(
        &mut self,
        now: Instant,
        completion: Completion,
        commands: &mut Vec<client::Command>,
        out: &mut Outbox,
    ) {
        match completion {
            Completion::Answered { outcome, .. } => {
                let topics = outcome
                    .map_err(|it| it.to_string())
                    .and_then(|it| it.decode::<CreateTopicsRequest>().map_err(|it| it.to_string()));
                // Without the permission to create them, they may exist all the same.
                let tolerated = [0, ErrorCode::TopicAlreadyExists.code(), ErrorCode::TopicAuthorizationFailed.code()];
                match topics.map(|it| it.topics.into_iter().find(|topic| !tolerated.contains(&topic.error_code))) {
                    Ok(None) => self.begin_reading(commands),
                    Ok(Some(topic)) => self.retry(
                        now,
                        format!("cannot create {}: {}", topic.name, topic.error_message.unwrap_or_default()),
                        out,
                    ),
                    Err(why) => self.retry(now, format!("cannot reach the brokers: {why}"), out),
                }
            }
            Completion::Fetched { records, .. } => records.iter().for_each(|record| self.apply(record, out)),
            Completion::ConsumeFailed { partition, error } => {
                self.retry(now, format!("cannot read {}: {error}", partition.topic), out)
            }
            Completion::Produced { outcome: Err(error), .. } => {
                self.warn(now, format!("cannot write a command or a log entry: {error}"), out)
            }
            _ => {}
        }
    }

    fn begin_reading(&mut self, commands: &mut Vec<client::Command>) {
        self.has_topics = true;
        self.pending.values_mut().for_each(|pending| pending.send_at = Instant(0));
        commands.extend(
            self.partition
                .clone()
                .map(|partition| client::Command::Assign { partition, from: Position::Offset(self.position) }),
        );
    }

    fn apply(&mut self, record: &RawRecord, out: &mut Outbox) {
        self.position = Offset(record.offset + 1);
        let mut skip = |what, error| {
            out.lines.push((
                Level::Warn,
                format!("skipped {what} at offset {} of the command topic: {error}", record.offset),
            ))
        };
        let Ok(Command { id, sequence, changes }) = serde_json::from_slice(record.value.as_deref().unwrap_or_default())
            .map_err(|error| skip("the record", error))
        else {
            return;
        };
        let applies =
            sequence.is_some_and(|it| it == self.catalog.sequence || self.bug == Some(Bug::UnconditionalCommand));
        if applies {
            let changes =
                changes.iter().filter_map(|it| Change::deserialize(it).map_err(|error| skip("a change", error)).ok());
            Arc::make_mut(&mut self.catalog).apply(changes);
        }
        if self.start.take_if(|start| *start == id).is_some() {
            self.pending.remove(&id);
        }
        self.decide(id, if applies { Decision::Applied } else { Decision::Outdated });
    }

    fn decide(&mut self, id: u64, decision: Decision) {
        self.decisions.extend(self.pending.remove(&id).map(|_| (id, decision)));
    }

    fn retry(&mut self, now: Instant, why: String, out: &mut Outbox) {
        self.connect_at = Some(now + RETRY_PAUSE);
        self.warn(now, why, out);
    }

    fn warn(&mut self, now: Instant, why: String, out: &mut Outbox) {
        if self.trouble.1 <= now {
            self.trouble.1 = now + WARNING_INTERVAL;
            out.lines.push((Level::Warn, why.clone()));
        }
        self.trouble.0 = why;
    }

    fn creation(&self) -> CreateTopicsRequest {
        let topic = |name: &String, configs: &[(&str, &str)]| CreatableTopic {
            name: name.clone(),
            num_partitions: 1,
            replication_factor: self.replication_factor,
            configs: configs
                .iter()
                .map(|(name, it)| CreatableTopicConfig { name: (*name).to_owned(), value: Some((*it).to_owned()) })
                .collect(),
            ..Default::default()
        };
        let kept = [
            ("cleanup.policy", "delete"),
            ("retention.ms", "-1"),
            ("retention.bytes", "-1"),
            ("unclean.leader.election.enable", "false"),
        ];
        // A topic that is gone is not created again: a new one would not have the catalog.
        let commands = self.partition.iter().filter(|_| self.position == Offset(0)).map(|it| topic(&it.topic, &kept));
        CreateTopicsRequest {
            topics: commands.chain([topic(&self.log_topic, &[])]).collect(),
            timeout_ms: 5_000,
            validate_only: false,
        }
    }
}
