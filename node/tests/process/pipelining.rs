//! A request whose response may be large waits for the last such response, and for nothing else.

use highwater_tests::client::Client;
use highwater_wire::create_topics::CreatableTopic;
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

#[test]
fn requests_are_served_while_their_connection_moves_between_shards() {
    const PARTITIONS: i32 = 4;
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::start_with(root.path(), &["--set", "num.shards=2", "--set", "log.level=debug"]);
    let mut client = Client::connect(broker.address()).unwrap();
    let name = "t".to_owned();
    let topic = CreatableTopic { name, num_partitions: PARTITIONS, replication_factor: 1, ..Default::default() };
    let create = CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() };
    assert_eq!(client.ask(&create, 7).unwrap().topics[0].error_code, 0);

    // A streak of writes to one partition moves the connection to its shard.
    for index in 0..PARTITIONS {
        for _ in 0..20 {
            client.ask(&produce(index), 9).unwrap();
            ask_twice_at_once(&mut client);
        }
    }
    broker.wait_for_log("connection moved");
}
