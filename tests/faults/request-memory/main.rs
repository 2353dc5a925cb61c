//! Sends the cases of `core/tests/request_memory` in full size, each to a new broker, and judges its peak memory.
//!
//! `request-memory CLIENT_ADDRESS NODE_ADDRESS EXPANDED_MIB [CASE...] -- COMMAND...`

#![allow(clippy::unwrap_used)]

mod broker;
#[path = "../../../core/tests/request_memory/flood.rs"]
mod flood;
#[path = "../../../core/tests/request_memory/state.rs"]
mod state;

use std::io::ErrorKind;
use std::time::Instant;

use highwater_core::limits::REQUEST_BYTES_MAX;
use highwater_tests::client::Client;
use highwater_wire::api::Asker;
use highwater_wire::create_topics::CreatableTopic;
use highwater_wire::fetch::{FetchPartition, FetchTopic};
use highwater_wire::metadata::MetadataRequestTopic;
use highwater_wire::offset_fetch::OffsetFetchRequestTopic;
use highwater_wire::produce::{PartitionProduceData, TopicProduceData};
use highwater_wire::records::{BatchBuilder, Compression, Record};
use highwater_wire::{
    ApiKey, CreateTopicsRequest, FetchRequest, MetadataRequest, OffsetFetchRequest, ProduceRequest, Records,
    encode_request,
};

use self::broker::{Broker, Setup, wait_until};
use self::flood::{Flood, MEMORY_FACTOR};
use self::state::{GROUP, TOPIC};

/// The partitions that a request may name on the smallest broker.
const MANY_PARTITIONS: i32 = 100_000;

/// Without a budget, their long polls would take several times the stated memory.
const CROWD_CLIENTS: usize = 40;

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let end = arguments.iter().position(|argument| argument == "--").expect("the broker's command follows --");
    let setup = Setup {
        clients: arguments[0].parse().unwrap(),
        nodes: arguments[1].parse().unwrap(),
        expanded_bytes_max: arguments[2].parse::<usize>().unwrap() << 20,
        command: arguments[end + 1..].to_vec(),
    };
    let cases = &arguments[3..end];
    let is_chosen = |name: &str| cases.is_empty() || cases.iter().any(|case| case == name);

    if is_chosen("ordinary") {
        many_partitions_are_served(&setup);
        the_longest_produce_request_is_served(&setup);
    }
    if is_chosen("crowd") {
        a_crowd_of_long_polls_takes_bounded_memory(&setup);
    }

    let mut excesses = Vec::new();
    for &api in ApiKey::ALL.iter().filter(|api| is_chosen(api.name())) {
        let cases: Vec<Case> = Flood::all(api).into_iter().map(|flood| measure(&setup, flood)).collect();
        assert!(cases.iter().any(|case| case.is_answered), "{api} has no case that gets a response");
        excesses.extend(cases.into_iter().filter(|case| case.factor > MEMORY_FACTOR).map(|case| case.report));
    }
    assert!(excesses.is_empty(), "too much memory:\n{}", excesses.join("\n"));
}

/// What a request has cost.
struct Case {
    /// Its memory beside its frame, as a multiple of its largest expanded size.
    factor: f64,
    is_answered: bool,
    report: String,
}

fn measure(setup: &Setup, mut flood: Flood) -> Case {
    let broker = Broker::start(setup);
    let bytes_max = flood.expanded_bytes_max(setup.expanded_bytes_max);
    flood.topic_id = broker.topic_id;
    flood.bytes_len = largest_bytes_len(&flood);
    let count = flood.largest_count(bytes_max, REQUEST_BYTES_MAX as usize);
    let frame = flood.frame(count);

    let began = Instant::now();
    let mut client = broker.connect(flood.api.asker());
    client.send(&u32::try_from(frame.len()).unwrap().to_be_bytes()).unwrap();
    client.send(&frame).unwrap();
    let outcome = client.receive().map(|response| response.len()).map_err(|error| error.kind());

    let factor = broker.peak_bytes().saturating_sub(frame.len()) as f64 / bytes_max as f64;
    let report = format!("{factor:.1} x for {count} in {flood}, {} ms: {outcome:?}", began.elapsed().as_millis());
    println!("{report}");
    assert!(matches!(outcome, Ok(_) | Err(ErrorKind::UnexpectedEof)), "neither answered nor refused: {report}");
    assert!(!broker.log().contains("malformed request"), "it is above the broker's limit: {report}");
    Case { factor, is_answered: outcome.is_ok(), report }
}

/// The length of each field of bytes with which they fill the longest frame.
fn largest_bytes_len(flood: &Flood) -> usize {
    let [empty_len, longer_len] = [0, 1].map(|bytes_len| {
        let mut flood = flood.clone();
        flood.bytes_len = bytes_len;
        flood.frame(1).len()
    });
    let fields = (longer_len - empty_len).max(1);

    // The fields' length prefixes grow too.
    (REQUEST_BYTES_MAX as usize - empty_len) / fields - size_of::<u64>()
}

fn many_partitions_are_served(setup: &Setup) {
    let broker = Broker::start(setup);
    let mut client = broker.connect(Asker::Clients);
    let long_name = |index: i32| format!("{index:0100}");

    let topics =
        (0..MANY_PARTITIONS).map(|index| MetadataRequestTopic { name: Some(long_name(index)), ..Default::default() });
    let metadata = client.ask(&MetadataRequest { topics: Some(topics.collect()), ..Default::default() }, 12).unwrap();
    assert_eq!(metadata.topics.len(), MANY_PARTITIONS as usize);

    let topic = OffsetFetchRequestTopic { name: long_name(0), partition_indexes: (0..MANY_PARTITIONS).collect() };
    let request = OffsetFetchRequest { group_id: GROUP.to_owned(), topics: Some(vec![topic]), ..Default::default() };
    let offsets = client.ask(&request, 7).unwrap();
    assert_eq!(offsets.error_code, 0);
    assert_eq!(offsets.topics[0].partitions.len(), MANY_PARTITIONS as usize);

    let fetched = client.ask(&large_fetch(0), 12).unwrap();
    assert_eq!(fetched.responses[0].partitions.len(), MANY_PARTITIONS as usize);
    println!("{} MiB for requests with {MANY_PARTITIONS} partitions", broker.peak_bytes() >> 20);
}

/// A hundred batches, each just below `message.max.bytes`.
fn the_longest_produce_request_is_served(setup: &Setup) {
    let broker = Broker::start(setup);
    let mut client = broker.connect(Asker::Clients);
    let name = "large".to_owned();
    let topic = CreatableTopic { name: name.clone(), num_partitions: 100, replication_factor: 1, ..Default::default() };
    client.ask(&CreateTopicsRequest { topics: vec![topic], ..Default::default() }, 7).unwrap();

    let mut builder = BatchBuilder::new(Compression::None);
    builder.push(&Record { value: Some(vec![0; (1 << 20) - 200].into()), ..Default::default() });
    let batch = builder.build();
    let partitions = (0..100).map(|index| PartitionProduceData { index, records: Records::Inline(batch.clone()) });
    let topic_data = vec![TopicProduceData { name, partition_data: partitions.collect(), ..Default::default() }];
    let request = ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() };

    let produced = client.ask(&request, 12).unwrap();
    let codes: Vec<i16> = produced.responses[0].partition_responses.iter().map(|row| row.error_code).collect();
    assert_eq!(codes, [0; 100]);
    println!("{} MiB for the longest produce request", broker.peak_bytes() >> 20);
}

/// Regression: every connection could keep the rows of a large fetch, and leave a session of that size behind.
fn a_crowd_of_long_polls_takes_bounded_memory(setup: &Setup) {
    let broker = Broker::start(setup);
    let frame = encode_request(&large_fetch(300_000), 12, 0, None).unwrap().into_bytes();
    let mut crowd = Vec::new();
    for _ in 0..CROWD_CLIENTS {
        let mut client = broker.connect(Asker::Clients);
        client.send(&frame).unwrap();
        crowd.push(client);
    }

    // Each counts as about 50 MiB, so most of them cannot stay.
    wait_until("most are evicted", || {
        crowd.retain(is_open);
        crowd.len() <= CROWD_CLIENTS / 4
    });
    let fetched = broker.connect(Asker::Clients).ask(&large_fetch(0), 12).unwrap();
    assert_eq!(fetched.responses[0].partitions.len(), MANY_PARTITIONS as usize, "a newcomer is served");

    // A shard's share is 16 times the expanded size, and a quarter of it is for waiting requests and sessions.
    let shards = setup.command.iter().find_map(|it| it.strip_prefix("num.shards=")).unwrap().parse::<f64>().unwrap();
    let stated_bytes = shards * (MEMORY_FACTOR + 4.0) * setup.expanded_bytes_max as f64;
    let peak_bytes = broker.peak_bytes();
    println!("{} MiB for {CROWD_CLIENTS} long polls, of which {} stay", peak_bytes >> 20, crowd.len());
    assert!(peak_bytes as f64 <= stated_bytes, "the stated memory is {stated_bytes} bytes");
}

fn is_open(client: &Client) -> bool {
    client.stream().set_nonblocking(true).unwrap();
    client.stream().peek(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
}

/// A fetch that opens a session, and waits for the few partitions that exist.
fn large_fetch(max_wait_ms: i32) -> FetchRequest {
    let partitions = (0..MANY_PARTITIONS).map(|partition| FetchPartition { partition, ..Default::default() });
    let topic = FetchTopic { topic: TOPIC.to_owned(), partitions: partitions.collect(), ..Default::default() };
    FetchRequest {
        max_wait_ms,
        min_bytes: 1,
        max_bytes: 1,
        session_epoch: 0,
        topics: vec![topic],
        ..Default::default()
    }
}
