//! A request whose response may be large waits for the last such response, and for nothing else.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use highwater_tests::client::Client;
use highwater_wire::create_topics::CreatableTopic;
use highwater_wire::fetch::{FetchPartition, FetchRequest, FetchTopic};
use highwater_wire::frame::correlation_id;
use highwater_wire::produce::{PartitionProduceData, TopicProduceData};
use highwater_wire::records::{BatchBuilder, Compression, Record};
use highwater_wire::{CreateTopicsRequest, MetadataRequest, ProduceRequest, encode_request};

use crate::broker::Broker;

/// Sends two Metadata requests in one write, and expects both responses.
pub fn ask_twice_at_once(client: &mut Client) {
    let frames = [1, 2].map(|id| encode_request(&MetadataRequest::default(), 12, id, None).unwrap().into_bytes());
    client.send(&frames.concat()).unwrap();
    for id in [1, 2] {
        assert_eq!(correlation_id(&client.receive().unwrap()), Ok(id));
    }
}

fn produce(index: i32) -> ProduceRequest {
    let mut batch = BatchBuilder::new(Compression::None);
    batch.push(&Record::default());
    let partition_data = vec![PartitionProduceData { index, records: batch.build().into() }];
    let topic = TopicProduceData { name: "t".to_owned(), partition_data, ..Default::default() };
    ProduceRequest { acks: 1, timeout_ms: 10_000, topic_data: vec![topic], ..Default::default() }
}

fn fetch(partition: i32, fetch_offset: i64, max_wait_ms: i32) -> FetchRequest {
    let wanted = FetchPartition { partition, fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() };
    let topic = FetchTopic { topic: "t".into(), partitions: vec![wanted], ..Default::default() };
    FetchRequest { max_wait_ms, min_bytes: 1, session_epoch: -1, topics: vec![topic], ..Default::default() }
}

fn connect_and_create_topic(broker: &Broker, num_partitions: i32) -> Client {
    let mut client = Client::connect(broker.address()).unwrap();
    let name = "t".to_owned();
    let topic = CreatableTopic { name, num_partitions, replication_factor: 1, ..Default::default() };
    let create = CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() };
    assert_eq!(client.ask(&create, 7).unwrap().topics[0].error_code, 0);
    client
}

/// Three Metadata requests, and a record for partition 0 with `acks=0`.
fn write_behind_reads() -> Vec<u8> {
    let metadata = encode_request(&MetadataRequest::default(), 12, 1, None).unwrap().into_bytes();
    let write = encode_request(&ProduceRequest { acks: 0, ..produce(0) }, 9, 2, None).unwrap().into_bytes();
    [metadata.repeat(3), write.to_vec()].concat()
}

fn assert_last_record_is_at(client: &mut Client, offset: i64) {
    let response = client.ask(&fetch(0, offset, 20_000), 12).unwrap();
    assert_eq!(response.responses[0].partitions[0].high_watermark, offset + 1);
}

#[test]
fn a_write_that_waits_is_stored_after_its_client_has_left() {
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::start(root.path());
    let mut client = connect_and_create_topic(&broker, 1);
    for offset in 0..20 {
        TcpStream::connect(broker.address()).unwrap().write_all(&write_behind_reads()).unwrap();
        assert_last_record_is_at(&mut client, offset);
    }
}

#[test]
fn a_close_is_noticed_while_requests_wait_behind_a_long_fetch() {
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::start(root.path());
    let mut client = connect_and_create_topic(&broker, 2);

    let mut leaving = TcpStream::connect(broker.address()).unwrap();
    leaving.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    leaving.write_all(&encode_request(&fetch(1, 0, 300_000), 12, 0, None).unwrap().into_bytes()).unwrap();
    leaving.write_all(&write_behind_reads()).unwrap();
    leaving.shutdown(Shutdown::Write).unwrap();

    leaving.read_to_end(&mut Vec::new()).expect("the broker closes its side");
    assert_last_record_is_at(&mut client, 0);
}

#[test]
fn requests_are_served_while_their_connection_moves_between_shards() {
    const PARTITIONS: i32 = 4;
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::start_with(root.path(), &["--set", "num.shards=2", "--set", "log.level=debug"]);
    let mut client = connect_and_create_topic(&broker, PARTITIONS);

    // A streak of writes to one partition moves the connection to its shard.
    for index in 0..PARTITIONS {
        for _ in 0..20 {
            client.ask(&produce(index), 9).unwrap();
            ask_twice_at_once(&mut client);
        }
    }
    broker.wait_for_log("connection moved");
}
