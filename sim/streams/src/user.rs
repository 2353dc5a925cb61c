//! The application's user: creates its topics, writes its input, and in the end reads input and output back.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_core::Now;
use highwater_core::client::{
    Client, Command, Completion, Input, Isolation, NewRecord, Outbox, PeerInput, Position, Target, TopicPartition,
};
use highwater_core::ids::{CommandId, ConnectionId, PartitionIndex};
use highwater_core::time::{Instant, WallMs};
use highwater_sim::clock::SimTime;
use highwater_sim::tenant::Host;
use highwater_streams_engine::RawRecord;
use highwater_wire::ErrorCode;
use highwater_wire::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};

use crate::Scenario;
use crate::instance::{Wire, client_config};

/// Its connections' ids are above those of every instance.
const CLIENT: u64 = 1 << 30;
const RETRY_PAUSE: Duration = Duration::from_millis(50);

pub(crate) struct User {
    client: Client,
    wire: Wire,
    /// The broker whose machine it is on, and its incarnation. It moves on when that ends.
    machine: Option<(usize, u64)>,
    out: Outbox,
    phase: Phase,
    pub read: BTreeMap<TopicPartition, Vec<RawRecord>>,
}

enum Phase {
    /// It asks at this time, or has asked.
    Creating(Option<SimTime>),
    /// With the records that have no outcome yet.
    Writing(usize),
    /// With the partitions whose ends it has not reached.
    Reading(BTreeSet<TopicPartition>),
}

impl User {
    pub fn new(seed: u64) -> Self {
        let mut config = client_config(3, seed);
        (config.create_topics, config.consumer.isolation) = (false, Isolation::ReadCommitted);
        // Small batches let fetches end anywhere.
        (config.producer.batch_bytes, config.producer.buffer_bytes_max) = (200, usize::MAX / 2);
        let (client, phase) = (Client::new(&config), Phase::Creating(Some(SimTime(0))));
        Self { client, wire: Wire::new(CLIENT), machine: None, out: Outbox::default(), phase, read: BTreeMap::new() }
    }

    pub fn has_written(&self) -> bool {
        matches!(self.phase, Phase::Writing(0) | Phase::Reading(_))
    }

    pub fn begin_reading(&mut self, scenario: &Scenario, now: SimTime) {
        let topics = scenario.inputs.keys().chain(scenario.outputs.keys());
        let partitions = topics
            .flat_map(|topic| (0..scenario.partitions).map(move |it| TopicPartition::new(topic, PartitionIndex(it))));
        self.read = partitions.map(|partition| (partition, Vec::new())).collect();
        self.phase = Phase::Reading(self.read.keys().cloned().collect());
        let assign =
            |partition: &TopicPartition| Command::Assign { partition: partition.clone(), from: Position::Earliest };
        self.client.handle_commands(clock(now), self.read.keys().map(assign), &mut self.out);
    }

    /// A partition that it has not read to its high watermark. An open transaction could hide records.
    pub fn unread(&self) -> Option<String> {
        let is_at_end = |it| matches!(&self.phase, Phase::Reading(left) if !left.contains(it));
        let (partition, records) = self.read.iter().find(|(it, _)| !is_at_end(it) || self.client.lag(it) != Some(0))?;
        Some(format!(
            "{partition} is read up to record {}, with the lag {:?}",
            records.len(),
            self.client.lag(partition)
        ))
    }

    pub fn owns(&self, id: ConnectionId) -> bool {
        self.wire.own(id).is_some()
    }

    pub fn receive(&mut self, now: SimTime, id: ConnectionId, input: PeerInput) {
        if let Some(own) = self.wire.own(id) {
            self.client.handle(clock(now), input.on(own), &mut self.out);
        }
    }

    pub fn run(&mut self, scenario: &Scenario, host: &mut Host<'_>) {
        let now = host.now();
        if self.machine.take_if(|(broker, incarnation)| host.incarnation(*broker) != Some(*incarnation)).is_some() {
            for connection in self.wire.close_all(None, host) {
                self.client.handle(
                    clock(now),
                    Input::Disconnected(connection, "its machine is down".to_owned()),
                    &mut self.out,
                );
            }
        }
        if self.client.poll_timeout().is_some_and(|at| at.0 <= now.0) {
            self.client.handle(clock(now), Input::Timeout, &mut self.out);
        }
        if matches!(self.phase, Phase::Creating(Some(at)) if at <= now) {
            self.phase = Phase::Creating(None);
            let call = Command::Call {
                id: CommandId(0),
                target: Target::Controller,
                request: Box::new(creation(scenario).into()),
            };
            self.client.handle(clock(now), Input::Command(call), &mut self.out);
        }
        while !self.out.completions.is_empty() {
            std::mem::take(&mut self.out.completions).into_iter().for_each(|it| self.complete(it, scenario, now));
        }
        self.machine =
            self.machine.or_else(|| (0..host.brokers()).find_map(|broker| Some((broker, host.incarnation(broker)?))));
        if let Some((broker, _)) = self.machine {
            self.out.effects.drain(..).for_each(|effect| self.wire.perform(effect, broker, host));
        }
    }

    pub fn leave(&mut self, host: &mut Host<'_>) {
        self.wire.close_all(self.machine.map(|(broker, _)| broker), host);
    }

    pub fn poll_timeout(&self) -> Option<SimTime> {
        let creation = if let Phase::Creating(at) = self.phase { at } else { None };
        self.client.poll_timeout().map(|at| SimTime(at.0)).into_iter().chain(creation).min()
    }

    /// Whether a record has failed does not matter, since the input is what is read back.
    fn complete(&mut self, completion: Completion, scenario: &Scenario, now: SimTime) {
        match (completion, &mut self.phase) {
            (Completion::Answered { outcome, .. }, _) => {
                let results = outcome.ok().and_then(|it| it.decode::<CreateTopicsRequest>().ok());
                let exists = |code| code == 0 || code == ErrorCode::TopicAlreadyExists.code();
                if results.is_some_and(|it| it.topics.iter().all(|topic| exists(topic.error_code))) {
                    self.write(scenario, now);
                } else {
                    self.phase = Phase::Creating(Some(now + RETRY_PAUSE));
                }
            }
            (Completion::Produced { .. }, Phase::Writing(left)) => *left -= 1,
            (Completion::Fetched { partition, records, .. }, _) => {
                self.read.entry(partition).or_default().extend(records)
            }
            (Completion::ReachedEnd { partition, .. }, Phase::Reading(left)) => _ = left.remove(&partition),
            _ => {}
        }
    }

    fn write(&mut self, scenario: &Scenario, now: SimTime) {
        let records = scenario
            .inputs
            .iter()
            .flat_map(|(topic, records)| records.iter().map(move |record| (topic, record.clone())));
        let produce = |(id, (topic, RawRecord { timestamp, key, value, headers, .. })): (u64, (&String, _))| {
            let partition = key.is_none().then(|| PartitionIndex(id as i32 % scenario.partitions));
            let record =
                NewRecord { topic: topic.clone(), partition, timestamp: Some(WallMs(timestamp)), key, value, headers };
            Command::Produce { id: CommandId(id), record }
        };
        let commands: Vec<_> = (1..).zip(records).map(produce).collect();
        self.phase = Phase::Writing(commands.len());
        self.client.handle_commands(clock(now), commands, &mut self.out);
    }
}

fn creation(scenario: &Scenario) -> CreateTopicsRequest {
    let configs = [("min.insync.replicas", "2"), ("message.timestamp.after.max.ms", "9223372036854775807")];
    let configs =
        configs.map(|(name, value)| CreatableTopicConfig { name: name.to_owned(), value: Some(value.to_owned()) });
    let names: BTreeSet<_> = scenario.inputs.keys().chain(scenario.outputs.keys()).cloned().collect();
    let topic = |name| CreatableTopic {
        name,
        num_partitions: scenario.partitions,
        replication_factor: 3,
        configs: configs.to_vec(),
        ..Default::default()
    };
    CreateTopicsRequest { topics: names.into_iter().map(topic).collect(), timeout_ms: 1_000, validate_only: false }
}

fn clock(now: SimTime) -> Now {
    Now { mono: Instant(now.0), wall: WallMs(now.wall_ms()) }
}
