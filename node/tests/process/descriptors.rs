//! A process may have only so many files and connections open at once.

use std::io::Read;
use std::net::TcpStream;
use std::time::Duration;

use highwater_tests::client::Client;
use highwater_wire::Records;
use highwater_wire::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use highwater_wire::records::{BatchBuilder, Compression, Record};

use crate::broker::{Broker, Ended, highwater, run};

const DESCRIPTORS: u32 = 256;

fn create_topic(broker: &Broker, name: &str, partitions: &str) -> Ended {
    let mut command = highwater();
    command.args(["topic", "create", name, "--partitions", partitions, "--bootstrap", &broker.address().to_string()]);
    run(command)
}

/// Appends one record to each partition of `big`, and returns their offsets.
fn produce(broker: &Broker, partitions: i32) -> Vec<i64> {
    let mut batch = BatchBuilder::new(Compression::None);
    batch.push(&Record::default());
    let records = Records::Inline(batch.build());
    let partition_data =
        (0..partitions).map(|index| PartitionProduceData { index, records: records.clone() }).collect();
    let topic_data = vec![TopicProduceData { name: "big".into(), partition_data, ..Default::default() }];
    let request = ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() };
    let response = Client::connect(broker.address()).unwrap().ask(&request, 9).unwrap();
    response.responses[0].partition_responses.iter().map(|partition| partition.base_offset).collect()
}

/// WAL replay and log recovery write to every partition, and an unsynced file keeps its descriptor.
#[test]
fn a_killed_broker_recovers_more_partitions_than_it_has_descriptors() {
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::start_with(root.path(), &["--set", "log.write.ahead.bytes=2097152"]);
    assert_eq!(create_topic(&broker, "big", "300").code, Some(0));
    (0..6).for_each(|offset| assert_eq!(produce(&broker, 300), [offset; 300]));
    broker.kill();
    let broker = Broker::start_with_descriptors(root.path(), DESCRIPTORS);
    assert_eq!(produce(&broker, 100), [6; 100]);
}

/// Appends reopened idle segments until no descriptor was left, and the broker halted when their sync needed one.
#[test]
fn appends_leave_descriptors_for_their_sync() {
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::start(root.path());
    assert_eq!(create_topic(&broker, "big", "600").code, Some(0));
    assert_eq!(produce(&broker, 600), [0; 600]);
    assert!(broker.terminate().success());
    let broker = Broker::start_with_descriptors(root.path(), DESCRIPTORS);
    assert_eq!(produce(&broker, 600), [1; 600]);
    assert!(broker.terminate().success());
}

/// The broker halted when it had no descriptor for the next log, and at every start from then on.
#[test]
fn a_topic_has_more_partitions_than_the_broker_has_descriptors() {
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::start_with_descriptors(root.path(), DESCRIPTORS);
    let created = create_topic(&broker, "big", "400");
    assert_eq!(created.code, Some(0), "{created:?}");
    broker.kill();
    let broker = Broker::start_with_descriptors(root.path(), DESCRIPTORS);
    let created = create_topic(&broker, "another", "1");
    assert_eq!(created.code, Some(0), "{created:?}");
    assert!(broker.terminate().success());
}

/// A client that forgot to close its connections ended the broker: the next file could not be opened.
#[test]
fn connections_are_refused_while_files_can_still_be_opened() {
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::start_with_descriptors(root.path(), DESCRIPTORS);
    let mut leaked: Vec<_> = (0..DESCRIPTORS).map(|_| TcpStream::connect(broker.address()).unwrap()).collect();
    let refused = broker.wait_for_log("connection from 127.0.0.1 refused");
    assert!(refused["reason"].as_str().unwrap().contains("limit of 256 (ulimit -n)"), "{refused}");

    // Connections that still wait in the listener's queue would take the freed descriptors.
    let mut last = leaked.pop().unwrap();
    last.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    assert_eq!(last.read(&mut [0]).unwrap(), 0, "the broker closes it");

    leaked.drain(..100);
    let created = create_topic(&broker, "t", "20");
    assert_eq!(created.code, Some(0), "{created:?}");
    assert!(broker.terminate().success());
}
