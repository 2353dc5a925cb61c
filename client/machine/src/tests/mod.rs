//! Golden traces: steps into a client, and what comes out of it as text.

mod auto_commit;
mod calls;
mod chaos;
mod connections;
mod consuming;
mod cooperating;
mod membership;
mod operating;
mod producing;
mod restores;
mod sharing;
mod silence;
mod topics;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use highwater_base::ids::{CommandId, ConnectionId, PartitionIndex};
use highwater_base::time::WallMs;
use highwater_wire::api_versions::{ApiVersion, ApiVersionsResponse};
use highwater_wire::fetch::{FetchResponse, FetchableTopicResponse, PartitionData};
use highwater_wire::init_producer_id::InitProducerIdResponse;
use highwater_wire::metadata::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use highwater_wire::produce::{PartitionProduceResponse, ProduceResponse, TopicProduceResponse};
use highwater_wire::records::{BatchBuilder, BatchHeader, Compression, Record, records};
use highwater_wire::{AnyRequest, AnyResponse, ApiKey, ErrorCode, Records, Uuid, decode_request};

use super::*;

const TOPIC_ID: Uuid = Uuid(0x70);

/// The producer of [`Script::produce`].
const PRODUCER: ProducerHandle = ProducerHandle(0);

/// A client, its clock, and the requests that nobody has answered yet.
struct Script {
    client: Client,
    /// The settings of [`PRODUCER`], until its first record adds it.
    producer: Option<ProducerConfig>,
    now: Now,
    waiting: BTreeMap<ConnectionId, VecDeque<(i32, i16, AnyRequest)>>,
    /// The share consumer's deliveries, in order.
    locks: Vec<RecordLock>,
    /// If set, it sees every event, and its operations are carried out.
    auto_commit: Option<AutoCommit>,
}

fn config() -> ClientConfig {
    let mut config = ClientConfig::new(vec![Address { host: "boot".into(), port: 9092 }]);
    config.producer.linger = Duration::ZERO;
    config
}

impl Script {
    fn new(config: &ClientConfig) -> Self {
        let now = Now { mono: Instant(1), wall: WallMs(1_000) };
        let producer = Some(config.producer.clone());
        Self {
            client: Client::new(config),
            producer,
            now,
            waiting: BTreeMap::new(),
            locks: Vec::new(),
            auto_commit: None,
        }
    }

    /// A client that is connected to broker 1 as connection 0 and knows topic `t` with `partitions` led by it.
    fn with_topic(config: &ClientConfig, partitions: i32) -> Self {
        Self::with_brokers(config, &[(1, "boot")], partitions)
    }

    /// The same in a cluster of `brokers`, by id and host.
    fn with_brokers(config: &ClientConfig, brokers: &[(i32, &str)], partitions: i32) -> Self {
        let mut script = Self::new(config);
        script.call(
            900,
            Target::Leader(TopicPartition::new("t", PartitionIndex(0))),
            AnyRequest::ApiVersions(Default::default()),
        );
        script.connected(0);
        script.answer(0, api_versions());
        script.answer(0, metadata(brokers, &vec![1; partitions as usize]));
        script.answer(0, api_versions());
        script
    }

    fn step(&mut self, input: Input) -> Vec<String> {
        let mut out = Outbox::default();
        self.client.handle(self.now, input, &mut out);
        let Some(auto_commit) = &mut self.auto_commit else { return self.lines(&out) };

        out.events = out.events.into_iter().map(|event| auto_commit.handle_event(event)).collect();
        let operation = auto_commit.poll_operation(self.now.mono);
        let mut lines = self.lines(&out);
        if let Some(operation) = operation {
            lines.extend(self.operate(operation));
        }
        lines
    }

    fn operate(&mut self, operation: Operation) -> Vec<String> {
        self.step(Input::Operation(operation))
    }

    fn lines(&mut self, out: &Outbox) -> Vec<String> {
        self.client.check();
        if let Some(at) = self.client.poll_timeout() {
            assert!(at > self.now.mono, "a deadline lies ahead");
        }
        for event in &out.events {
            if let Event::Share(ShareEvent::Polled(Ok(records))) = event {
                self.locks.extend(records.iter().map(|record| record.lock.clone()));
            }
        }
        let mut lines: Vec<String> = out.effects.iter().map(|effect| self.effect(effect)).collect();
        lines.extend(out.events.iter().map(event));
        lines
    }

    /// The oldest request of a connection that has no response.
    fn request(&self, connection: u64) -> &AnyRequest {
        &self.waiting[&ConnectionId(connection)][0].2
    }

    /// Makes a new connection ready.
    fn accept(&mut self, connection: u64) -> Vec<String> {
        self.connected(connection);
        self.answer(connection, api_versions())
    }

    fn produce(&mut self, id: u64, partition: Option<i32>, value: &'static str) -> Vec<String> {
        let record = OutgoingRecord {
            topic: "t".into(),
            partition: partition.map(PartitionIndex),
            value: Some(Bytes::from_static(value.as_bytes())),
            ..Default::default()
        };
        self.produce_record(id, record)
    }

    fn produce_record(&mut self, id: u64, record: OutgoingRecord) -> Vec<String> {
        if let Some(config) = self.producer.take() {
            assert_eq!(self.operate(Operation::AddProducer { producer: PRODUCER, config }), [""; 0]);
        }
        self.operate(Operation::ProduceRecord { producer: PRODUCER, id: CommandId(id), record })
    }

    fn assign(&mut self, partition: i32, from: Position) -> Vec<String> {
        let partition = TopicPartition::new("t", PartitionIndex(partition));
        self.operate(Operation::Assign { partition, from })
    }

    fn call(&mut self, id: u64, target: Target, request: AnyRequest) -> Vec<String> {
        self.operate(Operation::Call { id: CommandId(id), target, request: Box::new(request) })
    }

    fn connected(&mut self, connection: u64) -> Vec<String> {
        self.step(Input::Connected(ConnectionId(connection)))
    }

    fn disconnected(&mut self, connection: u64) -> Vec<String> {
        self.waiting.remove(&ConnectionId(connection));
        self.step(Input::Disconnected(ConnectionId(connection), "reset".into()))
    }

    /// Responds to the oldest request of a connection.
    fn answer(&mut self, connection: u64, response: impl Into<AnyResponse>) -> Vec<String> {
        let waiting = self.waiting.get_mut(&ConnectionId(connection)).unwrap();
        let (correlation_id, version, _) = waiting.pop_front().unwrap();
        let frame = response.into().encode_frame(version, correlation_id).unwrap().into_bytes();
        self.frame(connection, frame.slice(4..))
    }

    fn frame(&mut self, connection: u64, frame: Bytes) -> Vec<String> {
        self.step(Input::Frame(ConnectionId(connection), frame))
    }

    /// Lets time pass, waking the client whenever it wants to.
    fn advance(&mut self, ms: u64) -> Vec<String> {
        let end = self.now.mono + Duration::from_millis(ms);
        let mut lines = Vec::new();
        while let Some(at) = self.poll_timeout().filter(|at| *at <= end) {
            self.now.mono = at;
            lines.extend(self.step(Input::Timeout));
        }
        self.now.mono = end;
        lines
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let commit_at = self.auto_commit.as_ref().and_then(AutoCommit::poll_timeout);
        self.client.poll_timeout().into_iter().chain(commit_at).min()
    }

    fn effect(&mut self, effect: &Effect) -> String {
        match effect {
            Effect::Connect { connection, address } => format!("connect {connection} {address}"),
            Effect::Close { connection } => format!("close {connection}"),
            Effect::Send { connection, frame } => {
                let (header, request) = decode_request(&frame.slice(4..)).unwrap();
                let text = format!("send {connection} {}", describe(header.version, &request));
                if !matches!(&request, AnyRequest::Produce(produce) if produce.acks == 0) {
                    self.waiting.entry(*connection).or_default().push_back((
                        header.correlation_id,
                        header.version,
                        request,
                    ));
                }
                text
            }
        }
    }
}

fn describe(version: i16, request: &AnyRequest) -> String {
    let rest = match request {
        AnyRequest::Produce(request) => {
            let rows = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
            rows.map(|row| format!(" {}:{}", row.index, batch_text(&row.records))).collect()
        }
        AnyRequest::Fetch(request) => {
            let rows = request.topics.iter().flat_map(|topic| &topic.partitions);
            let rows: String = rows.map(|row| format!(" {}@{}", row.partition, row.fetch_offset)).collect();
            format!(" session {}/{}{rows}", request.session_id, request.session_epoch)
        }
        AnyRequest::ListOffsets(request) => {
            let rows = request.topics.iter().flat_map(|topic| &topic.partitions);
            rows.map(|row| format!(" {}@{}", row.partition_index, row.timestamp)).collect()
        }
        AnyRequest::OffsetForLeaderEpoch(request) => {
            let rows = request.topics.iter().flat_map(|topic| &topic.partitions);
            rows.map(|row| format!(" {}@{} in {}", row.partition, row.leader_epoch, row.current_leader_epoch)).collect()
        }
        AnyRequest::OffsetCommit(request) => {
            let rows = request.topics.iter().flat_map(|topic| &topic.partitions);
            rows.map(|row| format!(" {}@{}", row.partition_index, row.committed_offset)).collect()
        }
        request => sharing::request_text(request),
    };
    format!("{} v{version}{rest}", request.key())
}

/// The values of a batch, with the producer's epoch and first sequence.
fn batch_text(batch: &Records) -> String {
    let Records::Inline(bytes) = batch else { panic!("a client sends its records inline") };
    let header = BatchHeader::parse(bytes).unwrap();
    let values = records(bytes, u64::MAX).unwrap().map(|record| text(&record.unwrap()));
    let values = values.collect::<Vec<_>>().join(",");
    if header.has_producer_id() {
        format!("{values}#{}/{}", header.producer_epoch, header.base_sequence)
    } else {
        values
    }
}

fn text(record: &Record) -> String {
    String::from_utf8(record.value.clone().unwrap().to_vec()).unwrap()
}

fn partition(index: i32) -> TopicPartition {
    TopicPartition::new("t", PartitionIndex(index))
}

fn event(event: &Event) -> String {
    let list = |items: Vec<String>| items.join(",");
    let result = |outcome: Result<(), String>| outcome.err().unwrap_or_else(|| "ok".to_owned());
    match event {
        Event::RecordProduced { id, outcome: Ok(produced) } => {
            let offset = produced.offset.map_or("?".to_owned(), |offset| offset.to_string());
            format!("ok {id} {}@{offset}", produced.partition)
        }
        Event::RecordProduced { id, outcome: Err(error) } => {
            format!("{} {id} {}", if error.maybe_written { "info" } else { "fail" }, error.reason)
        }
        Event::Fetched { partition, records, .. } => {
            let rows: Vec<_> = records.iter().map(|record| format!("{}:{}", record.offset, text(record))).collect();
            format!("fetched {partition} {}", rows.join(","))
        }
        Event::ReachedEnd { partition, offset } => format!("end {partition}@{offset}"),
        Event::ConsumeFailed { partition, error } => format!("failed {partition} {error}"),
        Event::Timed(parts) => format!("timed {parts}"),
        Event::Answered { id, outcome: Ok(_) } => format!("answered {id}"),
        Event::Answered { id, outcome: Err(error) } => format!("unanswered {id} {error}"),
        Event::Unreachable { address, reason, .. } => format!("unreachable {address} {reason}"),
        Event::Appended { id, partition, offsets } => {
            format!("appended {id} {partition}@{}..{}", offsets.start, offsets.end)
        }
        Event::Produced { id, outcome: Ok(ends) } => {
            format!(
                "produced {id} {}",
                list(ends.iter().map(|(partition, end)| format!("{partition}@{end}")).collect())
            )
        }
        Event::Produced { id, outcome: Err(error) } => format!("fail {id} {}", error.reason),
        Event::Transacted { producer, outcome } => {
            format!("transacted {} {}", producer.0, result(outcome.clone().map_err(|it| it.to_string())))
        }
        Event::Share(inner) => sharing::event_text(inner),
        Event::RebalanceNeeded => "rebalance needed".to_owned(),
        Event::Elected { generation, members } => {
            format!("elected {generation} {}", list(members.iter().map(|(id, _)| id.clone()).collect()))
        }
        Event::Synced { generation, assignment, .. } => format!("synced {generation} {assignment:?}"),
        Event::Lost { .. } => "lost".to_owned(),
        Event::Assigned { partitions } => {
            let row =
                |(partition, at): &(_, Option<_>)| at.map_or(format!("{partition}"), |at| format!("{partition}@{at}"));
            format!("assigned [{}]", list(partitions.iter().map(row).collect()))
        }
        Event::Revoking { partitions } => {
            format!("revoking {}", list(partitions.iter().map(|it| it.to_string()).collect()))
        }
        Event::OffsetsCommitted { id, outcome: Ok(()) } => format!("committed {id}"),
        Event::OffsetsCommitted { id, outcome: Err(_) } => format!("not committed {id}"),
        Event::OffsetsFetched { id, outcome: Ok(offsets) } => {
            format!(
                "offsets {id} {}",
                list(offsets.iter().map(|(partition, at)| format!("{partition}@{at}")).collect())
            )
        }
        Event::OffsetsFetched { id, outcome: Err(_) } => format!("no offsets {id}"),
        Event::Left(outcome) => format!("left {}", result(outcome.clone().map_err(|it| it.to_string()))),
    }
}

/// All that this client speaks.
fn api_versions() -> ApiVersionsResponse {
    let api = |api: &ApiKey| ApiVersion {
        api_key: *api as i16,
        min_version: *api.versions().start(),
        max_version: *api.versions().end(),
    };
    ApiVersionsResponse { api_keys: ApiKey::ALL.iter().map(api).collect(), ..Default::default() }
}

/// Brokers by id and host, and the leader of each partition of topic `t` (-1 for none).
fn metadata(brokers: &[(i32, &str)], leaders: &[i32]) -> MetadataResponse {
    let broker = |(node_id, host): &(i32, &str)| MetadataResponseBroker {
        node_id: *node_id,
        host: (*host).to_owned(),
        port: 9092,
        ..Default::default()
    };
    let partition = |(index, leader): (usize, &i32)| MetadataResponsePartition {
        partition_index: index as i32,
        leader_id: *leader,
        leader_epoch: 1,
        ..Default::default()
    };
    MetadataResponse {
        brokers: brokers.iter().map(broker).collect(),
        controller_id: brokers[0].0,
        topics: vec![MetadataResponseTopic {
            name: Some("t".into()),
            topic_id: TOPIC_ID,
            partitions: leaders.iter().enumerate().map(partition).collect(),
            ..Default::default()
        }],
        ..Default::default()
    }
}

fn unknown_topic() -> MetadataResponse {
    let mut response = metadata(&[(1, "boot")], &[]);
    response.topics[0].error_code = ErrorCode::UnknownTopicOrPartition as i16;
    response
}

fn producer_id(id: i64) -> InitProducerIdResponse {
    InitProducerIdResponse { producer_id: id, producer_epoch: 0, ..Default::default() }
}

/// The response to a produce request about one partition.
fn produced(index: i32, result: Result<i64, ErrorCode>) -> ProduceResponse {
    let row = PartitionProduceResponse {
        index,
        error_code: result.err().map_or(0, |code| code as i16),
        base_offset: result.unwrap_or(-1),
        ..Default::default()
    };
    let topic = TopicProduceResponse { name: "t".into(), topic_id: TOPIC_ID, partition_responses: vec![row] };
    ProduceResponse { responses: vec![topic], ..Default::default() }
}

/// The response to a fetch about one partition.
fn fetched(
    session_id: i32,
    index: i32,
    error: Option<ErrorCode>,
    records: Bytes,
    high_watermark: i64,
) -> FetchResponse {
    let row = PartitionData {
        partition_index: index,
        error_code: error.map_or(0, |code| code as i16),
        high_watermark,
        last_stable_offset: high_watermark,
        records: records.into(),
        ..Default::default()
    };
    let topic = FetchableTopicResponse { topic: "t".into(), topic_id: TOPIC_ID, partitions: vec![row] };
    FetchResponse { session_id, responses: vec![topic], ..Default::default() }
}

fn batch(base_offset: i64, values: &[&'static str]) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None).base_offset(base_offset);
    for value in values {
        builder.push(&Record { value: Some(Bytes::from_static(value.as_bytes())), ..Default::default() });
    }
    builder.build()
}
