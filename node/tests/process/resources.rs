//! What a broker takes from its machine stays bounded, whatever its shards and its clients are.

use std::io::Write as _;
use std::net::TcpStream;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, thread};

use highwater_tests::client::Client;
use highwater_wire::Records;
use highwater_wire::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use highwater_wire::records::{BatchBuilder, Compression, Record};

use crate::broker::Broker;
use crate::cli::Fixture;

const MIB: u64 = 1 << 20;

/// Appends one record of `value_len` bytes to each partition of `t`.
fn produce(broker: &Broker, partitions: i32, value_len: usize) {
    let mut batch = BatchBuilder::new(Compression::None);
    batch.push(&Record { value: Some(vec![7; value_len].into()), ..Record::default() });
    let records = Records::Inline(batch.build());
    let partition_data =
        (0..partitions).map(|index| PartitionProduceData { index, records: records.clone() }).collect();
    let topic_data = vec![TopicProduceData { name: "t".into(), partition_data, ..Default::default() }];
    let request = ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() };

    let response = Client::connect(broker.address()).unwrap().ask(&request, 9).unwrap();
    assert!(response.responses[0].partition_responses.iter().all(|partition| partition.base_offset >= 0));
}

/// The frame of a Fetch v4 for the first 50 MiB of `t-0`.
fn large_fetch() -> Vec<u8> {
    let bytes_max = (50_i32 << 20).to_be_bytes();
    let header = b"\0\x01\0\x04\0\0\0\x01\xff\xff";
    let replica_wait_and_minimum = b"\xff\xff\xff\xff\0\0\0\0\0\0\0\x01";
    let isolation_and_topic = b"\0\0\0\0\x01\0\x01t\0\0\0\x01";
    let partition_and_offset = [0; 12];
    let body =
        [&header[..], replica_wait_and_minimum, &bytes_max, isolation_and_topic, &partition_and_offset, &bytes_max];
    let body = body.concat();
    [&(body.len() as u32).to_be_bytes()[..], &body].concat()
}

fn holds_deleted_segment(broker: &Broker) -> bool {
    let descriptors = fs::read_dir(format!("/proc/{}/fd", broker.pid())).unwrap();
    let mut targets = descriptors.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
    targets.any(|target| target.to_string_lossy().ends_with(".log (deleted)"))
}

/// A number in the process's `status`.
fn status(broker: &Broker, name: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", broker.pid())).unwrap();
    let value = status.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    value.trim_end_matches("kB").trim().parse().unwrap()
}

fn bytes_in(directory: &Path) -> u64 {
    let entries = fs::read_dir(directory).unwrap().map(Result::unwrap);
    entries.map(|entry| entry.metadata().unwrap().len()).sum()
}

/// Deleting a topic did not free a full disk until its stopped consumer had been idle for ten minutes.
#[test]
fn a_consumer_that_does_not_read_keeps_no_deleted_segment() {
    let fixture = Fixture::over(tempfile::tempdir().unwrap(), &[]);
    fixture.lines(&["topic", "create", "t"]);
    for _ in 0..40 {
        produce(&fixture.broker, 1, 1_000_000);
    }
    let mut consumer = TcpStream::connect(fixture.broker.address()).unwrap();
    consumer.write_all(&large_fetch()).unwrap();
    assert_eq!(consumer.peek(&mut [0]).unwrap(), 1);

    fixture.lines(&["topic", "delete", "t"]);
    let closed = fixture.broker.wait_for_log("connection closed");
    assert_eq!(closed["reason"], "an unread response holds a deleted segment");

    // Another thread closes large files.
    let deadline = Instant::now() + Duration::from_secs(30);
    while holds_deleted_segment(&fixture.broker) {
        assert!(Instant::now() < deadline, "the segment is still open");
        thread::sleep(Duration::from_millis(10));
    }
}

/// The fixed costs that docs/sizing.md states.
#[test]
fn each_shard_adds_a_bounded_amount_of_every_resource() {
    for shards in [1, 16, 128] {
        let data = tempfile::tempdir().unwrap();
        let reserve = data.path().join("reserve");
        let fixture = Fixture::over(data, &["--set", &format!("num.shards={shards}")]);
        fixture.lines(&["topic", "create", "t", "--partitions", &shards.to_string()]);
        produce(&fixture.broker, shards as i32, 100);

        let broker = &fixture.broker;
        let descriptors = fs::read_dir(format!("/proc/{}/fd", broker.pid())).unwrap().count() as u64;
        for (resource, used, fixed, per_shard) in [
            ("threads", status(broker, "Threads:"), 64, 18),
            ("descriptors", descriptors, 64, 32),
            ("memory", status(broker, "RssAnon:") * 1024, 64 * MIB, 8 * MIB),
            ("reserve", bytes_in(&reserve), 2 * MIB, 2 * MIB),
        ] {
            assert!(used <= fixed + per_shard * shards, "{resource} of {shards} shards: {used}");
        }
    }
}
