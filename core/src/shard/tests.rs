//! A shard on a disk in memory, with a controller that decides at once and syncs that end when a test says so.

use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use bytes::Bytes;
use highwater_wire::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use highwater_wire::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use highwater_wire::metadata::{MetadataRequest, MetadataRequestTopic};
use highwater_wire::produce::{PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData};
use highwater_wire::records::{BatchBuilder, Batches, Compression, Record, records};
use highwater_wire::{AnyRequest, AnyResponse, ApiKey, ErrorCode, Records};

use super::*;
use crate::controller::{Controller, ControllerRequest, ControllerResponse, Registration, Request};
use crate::disk::LogPath;
use crate::disk::memory::MemoryDisk;
use crate::disk::space::SpaceLevel;
use crate::event::Event;
use crate::ids::{ConnectionId, Incarnation, JobId, Offset, PartitionId, PartitionIndex, TopicId};
use crate::log::RecoveryPoints;
use crate::outbox::{CloseReason, ConnectionInput, Flow, Job, Part};
use crate::partition::directory;
use crate::replicated::{Origin, StateMachine};
use crate::time::WallMs;

/// Asks, lets everything be synced, and returns the response.
macro_rules! ask {
    ($world:expr, $api:ident, $request:expr, $version:expr) => {{
        $world.send($request, $version);
        $world.sync_all();
        let Some(AnyResponse::$api(response)) = $world.answers.pop() else { panic!("no such answer") };
        response
    }};
}

mod audit;
mod authentication;
mod authorization;
mod backpressure;
mod controller_port;
mod first_batch;
mod followers;
mod foreign_text;
mod full_disk;
mod groups;
mod groups_bad_input;
mod handover;
mod idle_sessions;
mod in_process;
mod internal_listener;
mod isolation;
mod new_leaders;
mod quotas;
mod random_requests;
mod secured;
mod share;
mod stale_image;
mod tiering;
mod tokens;
mod transactions;
mod validation;
mod waiting;
mod wal;

const CLIENT: ConnectionId = ConnectionId(1);
const SHARD: ShardId = ShardId(1);

struct World {
    shard: Shard,
    controller: Controller,
    out: Outbox,
    now: Now,
    next_offset: i64,
    correlation_id: i32,
    asked: VecDeque<(i32, ApiKey, i16)>,
    answers: Vec<AnyResponse>,
    events: Vec<Event>,
    flow: Vec<Flow>,
    halt: Option<Halt>,
    /// Jobs that run when a test says so, if it wants to say so.
    held_jobs: Option<Vec<(JobId, Job)>>,
    /// Whether audit records become durable only when a test says so.
    holds_audit: bool,
    /// Whether no controller is active.
    lacks_controller: bool,
    /// Whether the last request to the controller claimed to be forwarded by another broker.
    was_forwarded: Option<bool>,
    /// The sender of the last request to the controller.
    last_asker: Option<Asker>,
}

impl World {
    /// A broker that is ready, with one topic `t` of two partitions and one client.
    fn new() -> Self {
        let mut world = Self::on(MemoryDisk::new());
        world.controller_decides(Request::Bootstrap { cluster_id: "test".to_owned(), founder: None });
        world.start();
        world.create_topic("t", 2);
        world
    }

    fn on(disk: MemoryDisk) -> Self {
        Self::with(disk, &[])
    }

    /// A broker that was started with this configuration.
    fn with(disk: MemoryDisk, pairs: &[(&str, &str)]) -> Self {
        let defaults = [("log.write.ahead.bytes", "0"), ("log.disk.min.free.bytes", "0")];
        let defaults = defaults.into_iter().filter(|(key, _)| pairs.iter().all(|pair| pair.0 != *key));
        let pairs = defaults.chain(pairs.iter().copied()).map(|(key, value)| (key, value, "the test"));
        let config = Arc::new(BrokerConfig::from_pairs(pairs).unwrap());
        let now = Now { mono: Instant(1), wall: WallMs(1_000_000) };
        Self {
            shard: Shard::open(SHARD, 1, Arc::clone(&config), Box::new(disk), [7; 32], now).unwrap(),
            controller: Controller::new(config),
            out: Outbox::default(),
            now,
            next_offset: 0,
            correlation_id: 0,
            asked: VecDeque::new(),
            answers: Vec::new(),
            events: Vec::new(),
            flow: Vec::new(),
            halt: None,
            held_jobs: None,
            holds_audit: false,
            lacks_controller: false,
            was_forwarded: None,
            last_asker: None,
        }
    }

    /// Registers the broker, lets the shard recover, opens a connection.
    fn start(&mut self) {
        let config = Arc::clone(self.controller.image().broker_config());
        let incarnation = Incarnation(self.next_offset as u128);
        self.controller_decides(Request::Register(Registration::new(&config, incarnation, 1)));
        self.publish();
        self.sync_all();
        assert!(self.events.contains(&Event::Ready), "recovery ends with its first sync");
        let peer = IpAddr::V4(Ipv4Addr::LOCALHOST);
        self.handle(Input::Connection(CLIENT, ConnectionInput::Opened { listener: 0, peer, certificate: None }));
    }

    /// Stops the process without any warning and starts it again on the same files.
    fn restart(self) -> Self {
        self.restart_on(|_| {})
    }

    /// The same, with something done to the files meanwhile.
    fn restart_on(self, change: impl FnOnce(&mut MemoryDisk)) -> Self {
        let mut disk = self.shard.data.partitions.memory_disk().clone();
        change(&mut disk);
        let mut world = Self { controller: self.controller, next_offset: self.next_offset, ..Self::on(disk) };
        world.start();
        world
    }

    fn controller_decides(&mut self, request: Request) -> Vec<(Origin, ControllerResponse)> {
        let decision = self.controller.decide(self.now, &request);
        for record in &decision.records {
            self.controller.apply(Offset(self.next_offset), record);
            self.next_offset += 1;
        }
        decision.replies
    }

    fn publish(&mut self) {
        let image = Arc::clone(self.controller.image());
        self.handle(Input::Shard(ShardId::CONTROLLER, ShardMessage::Image(image)));
    }

    fn set_space_level(&mut self, level: SpaceLevel) {
        self.handle(Input::Shard(ShardId::CONTROLLER, ShardMessage::SpaceLevel(level)));
        self.sync_all();
    }

    fn handle(&mut self, input: Input) {
        self.shard.handle(self.now, input, &mut self.out);
        while self.shard.poll_timeout().is_some_and(|(at, _)| at <= self.now.mono) {
            self.shard.handle(self.now, Input::Timeout, &mut self.out);
        }
        self.shard.check();
        self.deliver();
    }

    fn deliver(&mut self) {
        let begun = self.out.events.iter().rev().find_map(|event| match event {
            Event::Access(crate::event::AccessEvent::ChangeBegan { call, .. }) => Some(*call),
            _ => None,
        });
        self.events.append(&mut self.out.events);
        self.flow.extend(self.out.flow.drain(..).map(|(_, flow)| flow));
        self.halt = self.halt.take().or(self.out.halt.take());
        for (_, reply) in std::mem::take(&mut self.out.replies) {
            let frame = collect(&reply.parts);
            let (correlation_id, api, version) = self.asked.pop_front().expect("an answer has a request");
            let (answered, response) = AnyResponse::decode_frame(&frame.slice(4..), api, version).unwrap();
            assert_eq!(answered, correlation_id, "answers come in the order of requests");
            self.answers.push(response);
        }
        if let Some(call) = begun.filter(|_| !self.holds_audit) {
            self.handle(Input::AuditSynced(call));
        }
        let jobs = std::mem::take(&mut self.out.jobs);
        if let Some(held) = &mut self.held_jobs {
            held.extend(jobs);
            return self.deliver_messages();
        }
        for (job, work) in jobs {
            self.handle(Input::JobDone { job, output: work.run().into() });
        }
        self.deliver_messages();
    }

    fn deliver_messages(&mut self) {
        for (to, message) in std::mem::take(&mut self.out.shards) {
            assert_eq!(to, ShardId::CONTROLLER, "there is one data shard");
            let ShardMessage::ControllerRequest { asker, request, is_forwarded } = message else { continue };
            self.was_forwarded = Some(is_forwarded);
            self.last_asker = Some(asker);
            if !self.lacks_controller {
                self.answer_as_controller(asker, *request);
            }
        }
    }

    fn answer_as_controller(&mut self, asker: Asker, request: ControllerRequest) {
        let (Asker::Gateway(ticket) | Asker::Partitions(ticket)) = asker else { panic!("this is a data shard") };
        let origin = Origin { shard: SHARD, asker };
        let entropy = u128::from(ticket.0) + 0x7777;
        let replies = self.controller_decides(Request::Ask { origin, entropy, seed: Default::default(), request });
        self.publish();
        for (_, response) in replies {
            let response = Box::new(response);
            self.handle(Input::Shard(
                ShardId::CONTROLLER,
                ShardMessage::ControllerResponse { asker, response, unadopted: None },
            ));
        }
    }

    /// Ends the syncs that have been asked for, and those that follow from them.
    fn sync_all(&mut self) {
        while !self.out.syncs.is_empty() {
            for request in std::mem::take(&mut self.out.syncs) {
                self.handle(Input::Synced { token: request.token, result: Ok(()) });
            }
        }
    }

    /// Runs the full sync that follows a tail sync.
    fn sync_recovery_points(&mut self) {
        self.advance(Duration::from_millis(100));
        self.sync_all();
    }

    fn advance(&mut self, duration: Duration) {
        self.now.mono = self.now.mono + duration;
        self.handle(Input::Timeout);
    }

    fn send(&mut self, request: impl Into<AnyRequest>, version: i16) {
        let request = request.into();
        self.correlation_id += 1;
        let frame = request.encode_frame(version, self.correlation_id, Some("test")).unwrap().bytes;
        let wants_answer = !matches!(&request, AnyRequest::Produce(produce) if produce.acks == 0);
        if wants_answer {
            self.asked.push_back((self.correlation_id, request.key(), version));
        }
        self.handle(Input::Connection(CLIENT, ConnectionInput::Frame(frame.slice(4..), None)));
    }

    fn create_topic(&mut self, name: &str, num_partitions: i32) {
        self.create_configured_topic(name, num_partitions, &[]);
    }

    fn create_configured_topic(&mut self, name: &str, num_partitions: i32, configs: &[(&str, &str)]) {
        let configs = configs
            .iter()
            .map(|(key, value)| CreatableTopicConfig { name: (*key).to_owned(), value: Some((*value).to_owned()) });
        let topic = CreatableTopic {
            name: name.to_owned(),
            num_partitions,
            replication_factor: 1,
            configs: configs.collect(),
            ..Default::default()
        };
        self.send(CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() }, 7);
        let Some(AnyResponse::CreateTopics(response)) = self.answers.pop() else { panic!("no answer") };
        assert_eq!(response.topics[0].error_code, 0, "{response:?}");
        self.sync_all();
    }

    fn produced(&mut self) -> Vec<ProduceResponse> {
        let produced = std::mem::take(&mut self.answers).into_iter().map(|answer| match answer {
            AnyResponse::Produce(response) => response,
            other => panic!("not a produce response: {other:?}"),
        });
        produced.collect()
    }

    fn fetched(&mut self) -> FetchResponse {
        match self.answers.pop() {
            Some(AnyResponse::Fetch(response)) => response,
            other => panic!("not a fetch response: {other:?}"),
        }
    }

    /// Produces to the first partition of a topic, and syncs.
    fn try_append(&mut self, acks: i16, topic: &str, batch: Bytes) -> ErrorCode {
        let response = ask!(self, Produce, produce(acks, topic, 0, batch), 12);
        ErrorCode::try_from(response.responses[0].partition_responses[0].error_code).unwrap()
    }

    /// Produces and syncs.
    fn append(&mut self, partition: i32, values: &[&str]) {
        self.send(produce(-1, "t", partition, batch(values)), 12);
        self.sync_all();
        let [response] = &self.produced()[..] else { panic!("one answer") };
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0, "{response:?}");
    }
}

fn collect(parts: &[Part]) -> Bytes {
    let mut frame = Vec::new();
    for part in parts {
        match part {
            Part::Bytes(bytes) => frame.extend_from_slice(bytes),
            Part::File(slice) => frame.extend(slice.read().unwrap()),
        }
    }
    frame.into()
}

fn batch(values: &[&str]) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    for (offset, value) in (0..).zip(values) {
        let value = Some(Bytes::copy_from_slice(value.as_bytes()));
        builder.push(&Record { offset, timestamp: 1_000_000, key: None, value, headers: Vec::new() });
    }
    builder.build()
}

fn produce(acks: i16, topic: &str, index: i32, records: Bytes) -> ProduceRequest {
    let data = PartitionProduceData { index, records: Records::Inline(records) };
    let topic = TopicProduceData { name: topic.to_owned(), partition_data: vec![data], ..Default::default() };
    ProduceRequest { acks, timeout_ms: 1000, topic_data: vec![topic], ..Default::default() }
}

fn fetch(partitions: &[(i32, i64)], max_wait_ms: i32) -> FetchRequest {
    let partitions = partitions.iter().map(|&(partition, fetch_offset)| FetchPartition {
        partition,
        fetch_offset,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    });
    FetchRequest {
        max_wait_ms,
        min_bytes: 1,
        max_bytes: 1 << 20,
        session_epoch: -1,
        topics: vec![FetchTopic { topic: "t".to_owned(), partitions: partitions.collect(), ..Default::default() }],
        ..Default::default()
    }
}

fn records_len(response: &FetchResponse) -> usize {
    response.responses.iter().flat_map(|topic| &topic.partitions).map(|row| row.records.len()).sum()
}

/// A reader that allows a partition no bytes still gets the first batch.
#[test]
fn the_first_batch_is_returned_whatever_the_limits() {
    let mut world = World::new();
    world.append(0, &["a"]);
    let mut request = fetch(&[(0, 0)], 0);
    (request.max_bytes, request.topics[0].partitions[0].partition_max_bytes) = (0, 0);
    world.send(request, 11);
    assert!(records_len(&world.fetched()) > 0);
}

/// The first batch is read despite its partition's limit, and counts towards the limit of the response.
#[test]
fn what_the_first_batch_takes_beyond_its_limit_is_missing_from_the_others() {
    let mut world = World::new();
    world.append(0, &["a"]);
    world.append(1, &["a"]);
    for (bytes_max, expected) in [(100, [true, false]), (200, [true, true])] {
        let mut request = fetch(&[(0, 0), (1, 0)], 0);
        (request.max_bytes, request.topics[0].partitions[0].partition_max_bytes) = (bytes_max, 0);
        world.send(request, 11);
        let response = world.fetched();
        let found: Vec<_> = response.responses[0].partitions.iter().map(|row| !row.records.is_empty()).collect();
        assert_eq!(found, expected, "of {bytes_max} bytes");
    }
}

/// A topic cannot require more in-sync replicas than it has replicas.
#[test]
fn a_topic_with_fewer_replicas_than_must_be_in_sync_is_written_to() {
    let mut world = World::new();
    world.create_configured_topic("few", 1, &[("min.insync.replicas", "2")]);
    world.send(produce(-1, "few", 0, batch(&["a"])), 12);
    world.sync_all();
    assert_eq!(world.produced()[0].responses[0].partition_responses[0].error_code, 0);
}

/// Invalid `acks` are reported only for partitions that exist.
#[test]
fn a_partition_that_does_not_exist_is_told_before_acks_that_mean_nothing() {
    let mut world = World::new();
    for (index, expected) in [(0, ErrorCode::InvalidRequiredAcks), (9, ErrorCode::UnknownTopicOrPartition)] {
        world.send(produce(2, "t", index, batch(&["a"])), 12);
        assert_eq!(world.produced()[0].responses[0].partition_responses[0].error_code, expected.code());
    }
}

/// Kafka returns the log start offset to a producer unless its bytes are no batch at all.
#[test]
fn a_refused_batch_is_told_where_the_log_begins() {
    let mut world = World::new();
    let mut builder = BatchBuilder::new(Compression::None).base_offset(5);
    builder.push(&Record { timestamp: 1_000_000, ..Default::default() });
    let misplaced = builder.build();
    for (batch, expected) in [(misplaced.clone(), 0), (misplaced.slice(..30), -1)] {
        world.send(produce(-1, "t", 0, batch), 12);
        let row = &world.produced()[0].responses[0].partition_responses[0];
        assert_eq!((row.error_code != 0, row.log_start_offset), (true, expected));
    }
}

#[test]
fn a_batch_is_acknowledged_and_readable_only_after_its_sync() {
    for acks in [1, -1] {
        let mut world = World::new();
        world.send(produce(acks, "t", 0, batch(&["a", "b"])), 9);
        assert!(world.answers.is_empty(), "acks={acks} answers before the sync");
        world.sync_all();
        let responses = world.produced();
        let row = &responses[0].responses[0].partition_responses[0];
        assert_eq!((row.error_code, row.base_offset, row.log_start_offset), (0, 0, 0));
        world.send(fetch(&[(0, 0)], 0), 11);
        assert!(records_len(&world.fetched()) > 0);
    }
}

/// A client that gives less time than a sync takes was told REQUEST_TIMED_OUT, and wrote its records twice.
#[test]
fn who_waits_for_the_leaders_copy_only_hears_what_became_of_it_however_long_that_takes() {
    for (acks, expected) in [(1, ErrorCode::None), (-1, ErrorCode::RequestTimedOut)] {
        let mut world = World::new();
        world.send(ProduceRequest { timeout_ms: 5, ..produce(acks, "t", 0, batch(&["a"])) }, 9);
        world.advance(Duration::from_secs(1));
        world.sync_all();
        let responses = world.produced();
        assert_eq!(responses[0].responses[0].partition_responses[0].error_code, expected.code(), "acks={acks}");
    }
}

#[test]
fn records_that_are_not_durable_are_not_read() {
    let mut world = World::new();
    world.send(produce(0, "t", 0, batch(&["a"])), 9);
    world.send(fetch(&[(0, 0)], 0), 11);
    let response = world.fetched();
    let row = &response.responses[0].partitions[0];
    assert_eq!((row.error_code, row.high_watermark, row.records.len()), (0, 0, 0));
    world.sync_all();
    world.send(fetch(&[(0, 0)], 0), 11);
    assert_eq!(world.fetched().responses[0].partitions[0].high_watermark, 1);
}

#[test]
fn one_sync_covers_every_batch_that_came_before_it() {
    let mut world = World::new();
    for _ in 0..5 {
        world.send(produce(-1, "t", 0, batch(&["a"])), 9);
    }
    assert_eq!(world.out.syncs.len(), 1, "one is in flight, the rest waits");
    let first = world.out.syncs.remove(0);
    world.handle(Input::Synced { token: first.token, result: Ok(()) });
    assert_eq!(world.produced().len(), 1, "the first sync was asked for after the first batch");
    assert_eq!(world.out.syncs.len(), 2, "one for the log's first recovery point, and a tail sync");
    let tail_sync = world.out.syncs.remove(1);
    world.handle(Input::Synced { token: tail_sync.token, result: Ok(()) });
    assert_eq!(world.produced().len(), 4);
}

#[test]
fn a_long_poll_is_answered_when_records_become_visible() {
    let mut world = World::new();
    world.send(fetch(&[(0, 0), (1, 0)], 10_000), 11);
    assert!(world.answers.is_empty());
    world.shard.handle(
        world.now,
        Input::Connection(
            ConnectionId(2),
            ConnectionInput::Opened { listener: 0, peer: IpAddr::V4(Ipv4Addr::LOCALHOST), certificate: None },
        ),
        &mut world.out,
    );
    let frame = AnyRequest::from(produce(0, "t", 1, batch(&["a"]))).encode_frame(9, 1, None).unwrap().bytes;
    world.handle(Input::Connection(ConnectionId(2), ConnectionInput::Frame(frame.slice(4..), None)));
    assert!(world.answers.is_empty(), "not before the sync");
    world.sync_all();
    let response = world.fetched();
    assert!(records_len(&response) > 0);
}

#[test]
fn a_long_poll_is_answered_when_its_time_is_over() {
    let mut world = World::new();
    world.send(fetch(&[(0, 0)], 500), 11);
    world.advance(Duration::from_millis(499));
    assert!(world.answers.is_empty());
    world.advance(Duration::from_millis(1));
    assert_eq!(records_len(&world.fetched()), 0);
}

/// Consumers that were assigned a topic which was deleted since asked again and again, thousands of times a second.
#[test]
fn a_consumer_that_names_a_partition_which_is_not_there_still_waits_for_the_others() {
    let mut world = World::new();
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    let codes = |response: &FetchResponse| -> Vec<(i32, i16)> {
        response.responses[0].partitions.iter().map(|row| (row.partition_index, row.error_code)).collect()
    };
    world.send(fetch(&[(9, 0), (0, 0)], 500), 11);
    world.advance(Duration::from_millis(499));
    assert!(world.answers.is_empty(), "there is time, and nothing to read");
    world.advance(Duration::from_millis(1));
    assert_eq!(codes(&world.fetched()), [(9, unknown), (0, 0)]);

    world.send(fetch(&[(9, 0), (0, 0)], 500), 11);
    world.send(produce(0, "t", 0, batch(&["a"])), 9);
    world.sync_all();
    let response = world.fetched();
    assert_eq!((codes(&response), records_len(&response) > 0), (vec![(9, unknown), (0, 0)], true));

    world.send(fetch(&[(9, 0)], 500), 11);
    assert_eq!(codes(&world.fetched()), [(9, unknown)], "where nothing else is named there is nothing to wait for");
    world.send(fetch(&[(0, 77), (1, 0)], 500), 11);
    let out_of_range = ErrorCode::OffsetOutOfRange.code();
    assert_eq!(codes(&world.fetched()), [(0, out_of_range), (1, 0)], "an error of the log is told at once");
}

#[test]
fn a_client_that_goes_away_leaves_no_watch_behind() {
    let mut world = World::new();
    world.send(fetch(&[(0, 0)], 10_000), 11);
    world.handle(Input::Connection(CLIENT, ConnectionInput::Closed));
    world.asked.clear();
    world.handle(Input::Connection(
        CLIENT,
        ConnectionInput::Opened { listener: 0, peer: IpAddr::V4(Ipv4Addr::LOCALHOST), certificate: None },
    ));
    world.append(0, &["a"]);
    world.advance(Duration::from_secs(20));
    assert!(world.answers.is_empty());
}

#[test]
fn what_was_acknowledged_is_there_after_a_restart() {
    let mut world = World::new();
    world.append(0, &["a", "b"]);
    world.append(0, &["c"]);
    let mut world = world.restart();
    world.send(fetch(&[(0, 0)], 0), 12);
    let response = world.fetched();
    assert_eq!(response.responses[0].partitions[0].high_watermark, 3);
    assert!(records_len(&response) > 0);
}

#[test]
fn a_restart_begins_a_new_leader_epoch() {
    let world = World::new();
    let mut world = world.restart();
    let mut request = fetch(&[(0, 0)], 0);
    request.topics[0].partitions[0].current_leader_epoch = 0;
    world.send(request, 12);
    let code = world.fetched().responses[0].partitions[0].error_code;
    assert_eq!(code, ErrorCode::FencedLeaderEpoch.code());
}

#[test]
fn a_log_ahead_of_its_controller_stops_the_broker() {
    let mut world = World::new();
    world.append(0, &["a"]);
    let (controller, next_offset) = (world.controller, world.next_offset);
    let mut disk = world.shard.data.partitions.memory_disk().clone();
    let root = LogPath::root().join(directory::PARTITIONS);
    let log = root.join(&disk.list(&root).unwrap()[0].name).join("00000000000000000000.log");
    disk.bytes_mut(&log).unwrap()[12] = 1;
    let mut world = World { controller, next_offset, ..World::on(disk) };
    world.controller_decides(Request::Register(Registration::new(
        world.controller.image().broker_config(),
        Incarnation(9),
        1,
    )));
    world.publish();
    let Some(Halt::Damaged(message)) = &world.halt else { panic!("{:?}", world.halt) };
    assert!(message.contains("leader epoch 16777216, but the cluster has only reached epoch 1"), "{message}");
}

#[test]
fn what_was_synced_of_a_deleted_topic_is_forgotten_at_the_next_start() {
    let mut disk = MemoryDisk::new();
    let gone = PartitionId { topic: TopicId(0xdead), index: PartitionIndex(0) };
    RecoveryPoints::open(&mut disk, SHARD).unwrap().record(&mut disk, &[(gone, Offset(5))]).unwrap();
    let mut world = World::on(disk);
    world.controller_decides(Request::Bootstrap { cluster_id: "test".to_owned(), founder: None });
    world.start();
    world.create_topic("t", 1);
    world.append(0, &["a"]);
    assert_eq!(world.shard.data.partitions.recovery_point(gone), None);
}

fn keyed(key: &'static str, value: String) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    let (key, value) = (Some(Bytes::from_static(key.as_bytes())), Some(value.into()));
    builder.push(&Record { key, value, timestamp: 1_000_000, ..Record::default() });
    builder.build()
}

#[test]
fn a_compacted_topic_keeps_the_newest_record_of_each_key() {
    let mut world = World::new();
    let config =
        |name: &str, value: &str| CreatableTopicConfig { name: name.to_owned(), value: Some(value.to_owned()) };
    let topic = CreatableTopic {
        name: "table".to_owned(),
        num_partitions: 1,
        replication_factor: 1,
        configs: vec![config("cleanup.policy", "compact"), config("internal.segment.bytes", "500")],
        ..Default::default()
    };
    world.send(CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() }, 7);
    world.sync_all();
    world.answers.clear();
    for at in 0..100 {
        let key = ["a", "b", "c"][at % 3];
        world.send(produce(-1, "table", 0, keyed(key, format!("value {at}"))), 9);
        world.sync_all();
    }
    assert_eq!(world.produced().len(), 100);
    for _ in 0..10 {
        world.advance(Duration::from_secs(15));
        world.sync_all();
    }
    let compacted: Vec<_> = world.events.iter().filter(|event| matches!(event, Event::LogCompacted { .. })).collect();
    let [Event::LogCompacted { topic, compacted, .. }] = &compacted[..] else { panic!("{compacted:?}") };
    assert_eq!(topic, "table");
    assert!(compacted.bytes_after < compacted.bytes_before / 5, "{compacted:?}");
    let mut request = fetch(&[(0, 0)], 0);
    request.topics[0].topic = "table".to_owned();
    world.send(request, 11);
    let response = world.fetched();
    let Records::Inline(bytes) = &response.responses[0].partitions[0].records else { panic!("{response:?}") };
    let mut newest = BTreeMap::new();
    let mut end = 0;
    for (header, batch) in Batches(bytes.clone()).map(Result::unwrap) {
        for record in records(&batch, 1 << 20).unwrap().map(Result::unwrap) {
            newest.insert(record.key.unwrap(), record.value.unwrap());
        }
        end = header.next_offset();
    }
    let expected = [("a", 99), ("b", 97), ("c", 98)].map(|(key, at)| (key.into(), format!("value {at}").into()));
    assert_eq!((newest, end), (BTreeMap::from(expected), 100));
    world.send(produce(-1, "table", 0, batch(&["a value without a key"])), 9);
    let code = world.produced()[0].responses[0].partition_responses[0].error_code;
    assert_eq!(code, ErrorCode::InvalidRecord.code());
}

#[test]
fn a_failed_sync_halts_the_broker() {
    let mut world = World::new();
    world.send(produce(-1, "t", 0, batch(&["a"])), 9);
    let request = world.out.syncs.remove(0);
    world.handle(Input::Synced { token: request.token, result: Err(std::io::ErrorKind::Other.into()) });
    assert!(matches!(world.halt, Some(Halt::Io { .. })));
    assert!(world.answers.is_empty(), "nothing is acknowledged after that");
}

#[test]
fn acks_0_is_not_answered_and_a_failure_of_it_closes_the_connection() {
    let mut world = World::new();
    world.send(produce(0, "t", 0, batch(&["a"])), 9);
    world.sync_all();
    assert!(world.answers.is_empty() && world.flow.is_empty());
    world.send(produce(0, "missing", 0, batch(&["a"])), 9);
    assert!(matches!(&world.flow[..], [Flow::Close(CloseReason::UnansweredError(_))]), "{:?}", world.flow);
}

#[test]
fn refused_batches_get_their_error_and_disturb_no_others() {
    let mut world = World::new();
    let mut corrupt = batch(&["a"]).to_vec();
    *corrupt.last_mut().unwrap() ^= 1;
    let data = |index, records: Bytes| PartitionProduceData { index, records: Records::Inline(records) };
    let rows = vec![data(0, corrupt.into()), data(1, batch(&["b"])), data(7, batch(&["c"])), data(0, Bytes::new())];
    let topic = TopicProduceData { name: "t".to_owned(), partition_data: rows, ..Default::default() };
    world.send(ProduceRequest { acks: -1, timeout_ms: 1000, topic_data: vec![topic], ..Default::default() }, 9);
    world.sync_all();
    let responses = world.produced();
    let codes: Vec<i16> = responses[0].responses[0].partition_responses.iter().map(|row| row.error_code).collect();
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(codes[..3], [ErrorCode::CorruptMessage.code(), 0, unknown]);
    assert_ne!(codes[3], 0);
}

#[test]
fn a_topic_is_created_on_first_use() {
    let mut world = World::new();
    let wanted = MetadataRequestTopic { name: Some("new".to_owned()), ..Default::default() };
    let request = MetadataRequest { topics: Some(vec![wanted]), allow_auto_topic_creation: true, ..Default::default() };
    world.send(request, 9);
    let Some(AnyResponse::Metadata(response)) = world.answers.pop() else { panic!("no answer") };
    assert_eq!(response.topics[0].error_code, 0);
    assert_eq!(response.topics[0].partitions.len(), 1);
    assert_eq!(response.brokers.len(), 1);
}

/// A producer that had asked for a topic which is not there learnt nothing of its others for ten seconds.
#[test]
fn metadata_of_what_is_there_does_not_wait_for_a_controller_to_make_the_rest() {
    let mut world = World::new();
    world.lacks_controller = true;
    let wanted = ["t", "new"].map(|name| MetadataRequestTopic { name: Some(name.to_owned()), ..Default::default() });
    let topics = Some(wanted.to_vec());
    world.send(MetadataRequest { topics, allow_auto_topic_creation: true, ..Default::default() }, 9);
    world.advance(Duration::from_millis(500));
    let Some(AnyResponse::Metadata(response)) = world.answers.pop() else { panic!("no answer") };
    let codes: Vec<i16> = response.topics.iter().map(|topic| topic.error_code).collect();
    assert_eq!(codes, [0, ErrorCode::UnknownTopicOrPartition.code()]);
}

#[test]
fn a_stopped_shard_has_synced_what_it_accepted() {
    let mut world = World::new();
    world.send(produce(-1, "t", 0, batch(&["a"])), 9);
    world.handle(Input::Stop);
    assert!(world.halt.is_none());
    world.sync_all();
    assert_eq!(world.produced().len(), 1);
    assert!(matches!(world.halt, Some(Halt::Stopped)));
    assert!(matches!(world.flow.last(), Some(Flow::Close(CloseReason::Stopping))));
}

/// A broker with 100,000 partitions ran out of descriptors for the one sync of its stop, and gave up.
#[test]
fn a_stop_checkpoints_many_logs_in_portions() {
    let (mut world, logs) = (World::new(), crate::limits::STOP_PORTION_LOGS as i32 + 10);
    world.create_topic("many", logs);
    let large = batch(&[&"a".repeat(crate::limits::STOP_CHECKPOINT_BYTES_MIN as usize)]);
    world.send(produce(0, "many", 0, batch(&["too little for a checkpoint"])), 12);
    (1..logs).for_each(|partition| world.send(produce(0, "many", partition, large.clone()), 12));
    world.sync_all();
    world.handle(Input::Stop);
    while let Some(sync) = world.out.syncs.pop() {
        assert!(sync.files.len() <= crate::limits::STOP_PORTION_LOGS + 1, "an index of each log, and the points");
        world.handle(Input::Synced { token: sync.token, result: Ok(()) });
    }
    assert!(matches!(world.halt, Some(Halt::Stopped)));
    let disk = world.shard.data.partitions.memory_disk();
    let root = LogPath::root().join("partitions");
    let has_checkpoint = |name: &str| disk.list(&root.join(name)).unwrap().iter().any(|file| file.name == "checkpoint");
    assert_eq!(disk.list(&root).unwrap().iter().filter(|log| has_checkpoint(&log.name)).count(), logs as usize - 1);
}

#[test]
fn a_full_disk_refuses_produces_until_there_is_room() {
    let mut world = World::new();
    world.append(0, &["a"]);
    let used = world.shard.data.partitions.memory_disk().used();
    world.shard.data.partitions.disk_mut().set_capacity(used + 10);
    world.send(produce(-1, "t", 0, batch(&["b"])), 9);
    let code = world.produced()[0].responses[0].partition_responses[0].error_code;
    assert_eq!(code, ErrorCode::KafkaStorageError.code());
    world.send(fetch(&[(0, 0)], 0), 11);
    assert!(records_len(&world.fetched()) > 0, "reads go on");
    world.shard.data.partitions.disk_mut().set_capacity(u64::MAX);
    world.append(0, &["c"]);
    assert!(world.events.contains(&Event::DiskSpaceAvailable));
    assert!(world.halt.is_none());
}

/// librdkafka wrote records of other partitions twice after OUT_OF_ORDER_SEQUENCE_NUMBER.
#[test]
fn the_batch_behind_one_that_found_no_room_is_not_out_of_order() {
    let send = |world: &mut World, sequence| {
        let mut batch = BatchBuilder::new(Compression::None).producer(1, 0, sequence);
        batch.push(&Record { offset: 0, timestamp: 1_000_000, key: None, value: None, headers: Vec::new() });
        world.send(produce(-1, "t", 0, batch.build()), 9);
        world.sync_all();
        ErrorCode::try_from(world.produced()[0].responses[0].partition_responses[0].error_code).unwrap()
    };
    let mut world = World::new();
    assert_eq!(send(&mut world, 0), ErrorCode::None);
    let used = world.shard.data.partitions.memory_disk().used();
    world.shard.data.partitions.disk_mut().set_capacity(used + 10);
    assert_eq!([1, 2].map(|sequence| send(&mut world, sequence)), [ErrorCode::KafkaStorageError; 2]);
    world.shard.data.partitions.disk_mut().set_capacity(u64::MAX);
    assert_eq!(send(&mut world, 2), ErrorCode::KafkaStorageError);
    world.advance(crate::limits::RETRIABLE_ERROR_MEMORY);
    assert_eq!(send(&mut world, 2), ErrorCode::OutOfOrderSequenceNumber);
    assert_eq!([1, 2].map(|sequence| send(&mut world, sequence)), [ErrorCode::None; 2]);
}

/// Followers of idle partitions gave their connections up all the time where `replica.fetch.wait.max.ms` was above ten
/// seconds.
#[test]
fn a_follower_waits_longer_for_its_leader_than_it_lets_it_wait_for_bytes() {
    let config = BrokerConfig::from_pairs([("replica.fetch.wait.max.ms", "60000", "test")]).unwrap();
    assert!(fetch_timeout(&config) > config.replica_fetch_wait_max);
}
