//! Transactions from a client's requests to the markers.

use highwater_wire::add_partitions_to_txn::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use highwater_wire::txn_offset_commit::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use highwater_wire::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic};
use highwater_wire::{
    EndTxnRequest, ErrorCode, FindCoordinatorRequest, InitProducerIdRequest, TxnOffsetCommitRequest,
    WriteTxnMarkersRequest,
};

use super::groups::{commit, fetched};
use super::*;

pub(super) fn find(world: &mut World) -> i16 {
    let request = FindCoordinatorRequest {
        key_type: FindCoordinatorRequest::TRANSACTIONS,
        coordinator_keys: vec!["x".to_owned()],
        ..Default::default()
    };
    ask!(world, FindCoordinator, request, 4).coordinators[0].error_code
}

/// A broker that knows the id `x` as producer 0 in epoch 0.
fn world() -> World {
    let mut world = groups::world();
    find(&mut world);
    let request = InitProducerIdRequest {
        transactional_id: Some("x".to_owned()),
        transaction_timeout_ms: 1000,
        ..Default::default()
    };
    assert_eq!(ask!(world, InitProducerId, request, 4).producer_id, 0);
    world
}

pub(super) fn write(epoch: i16, sequence: i32) -> ProduceRequest {
    let mut batch = BatchBuilder::new(Compression::None).producer(0, epoch, sequence).transactional();
    batch.push(&Record { timestamp: 1_000_000, ..Record::default() });
    ProduceRequest { transactional_id: Some("x".to_owned()), ..produce(-1, "t", 0, batch.build()) }
}

pub(super) fn end(producer_epoch: i16, committed: bool) -> EndTxnRequest {
    EndTxnRequest { transactional_id: "x".to_owned(), producer_id: 0, producer_epoch, committed }
}

pub(super) fn commit_in_transaction(world: &mut World, producer_epoch: i16, committed_offset: i64) {
    let partitions = vec![TxnOffsetCommitRequestPartition { committed_offset, ..Default::default() }];
    let request = TxnOffsetCommitRequest {
        transactional_id: "x".to_owned(),
        group_id: "g".to_owned(),
        producer_epoch,
        topics: vec![TxnOffsetCommitRequestTopic { name: "t".to_owned(), partitions, ..Default::default() }],
        ..Default::default()
    };
    assert_eq!(ask!(world, TxnOffsetCommit, request, 5).topics[0].partitions[0].error_code, 0);
}

/// The last stable offset, the high watermark, and how many transactions are aborted.
pub(super) fn read_committed(world: &mut World) -> (i64, i64, usize) {
    let response = ask!(world, Fetch, FetchRequest { isolation_level: 1, ..fetch(&[(0, 0)], 0) }, 12);
    let row = &response.responses[0].partitions[0];
    (row.last_stable_offset, row.high_watermark, row.aborted_transactions.as_ref().unwrap().len())
}

#[test]
fn a_dead_producer_holds_readers_back_until_its_time_out_and_no_longer() {
    let mut world = world();
    ask!(world, Produce, write(0, 0), 12);
    world.advance(Duration::from_millis(999));
    world.sync_all();
    assert_eq!(read_committed(&mut world), (0, 1, 0));
    world.advance(Duration::from_millis(1));
    world.sync_all();
    assert_eq!(read_committed(&mut world), (2, 2, 1));
}

#[test]
fn the_next_transaction_waits_for_the_markers_of_the_last_and_keeps_its_order() {
    let mut world = world();
    ask!(world, Produce, write(0, 0), 12);
    world.send(end(0, true), 5);
    world.send(write(1, 0), 12);
    assert_eq!(ask!(world, Produce, write(1, 1), 12).responses[0].partition_responses[0].base_offset, 3);
    assert_eq!(read_committed(&mut world), (2, 4, 0));
}

/// A coordinator that lost the decision in a crash could abort what a partition has already committed.
#[test]
fn no_marker_is_written_before_the_decision_is_committed() {
    let mut world = world();
    ask!(world, Produce, write(0, 0), 12);
    let topic = world.controller.image().topic("t").unwrap().id;
    let partition = PartitionId { topic, index: PartitionIndex(0) };
    let segment = directory::path_of("t", partition).join("00000000000000000000.log");
    let segment_len = |world: &World| world.shard.data.partitions.memory_disk().bytes(&segment).unwrap().len();
    let len_without_marker = segment_len(&world);

    world.send(end(0, true), 5);
    assert_eq!(segment_len(&world), len_without_marker, "the decision is not synced yet");

    world.sync_all();
    assert!(segment_len(&world) > len_without_marker);
    assert_eq!(read_committed(&mut world), (2, 2, 0));
}

/// A request that waited for replication delayed those of all other transactions behind it.
#[test]
fn a_broker_that_multiplexes_gets_each_response_when_it_is_ready() {
    let listeners = ("listeners", "PLAINTEXT://127.0.0.1:9092,INTERNAL://127.0.0.1:9093");
    let marker = |partition_indexes| {
        let topics = vec![WritableTxnMarkerTopic { name: "t".to_owned(), partition_indexes, ..Default::default() }];
        AnyRequest::from(WriteTxnMarkersRequest { markers: vec![WritableTxnMarker { topics, ..Default::default() }] })
    };
    for (listener, client_id, overtakes) in
        [(1, "broker-2-multiplexed", true), (1, "broker-2", false), (0, "broker-2-multiplexed", false)]
    {
        let mut world = World::with(MemoryDisk::new(), &[listeners]);
        world.controller_decides(Request::Bootstrap { cluster_id: "test".to_owned(), founder: None });
        world.start();
        world.create_topic("t", 1);
        world.connect(listener, None);
        // The first waits for an fsync. The second names an unknown partition, and waits for nothing.
        world.asked.push_back((1, ApiKey::WriteTxnMarkers, 2));
        for index in 0..2 {
            let frame = marker(vec![index]).encode_frame(2, index, Some(client_id)).unwrap().bytes;
            world.handle(Input::Connection(CLIENT, ConnectionInput::Frame(frame.slice(4..), None)));
        }
        assert_eq!(world.answers.len(), usize::from(overtakes), "{client_id} on listener {listener}");
    }
}

#[test]
fn a_batch_for_a_partition_that_was_not_added_is_not_written() {
    let mut world = world();
    for (version, code) in [(10, ErrorCode::InvalidTxnState), (11, ErrorCode::TransactionAbortable)] {
        assert_eq!(
            ask!(world, Produce, write(0, 0), version).responses[0].partition_responses[0].error_code,
            code.code()
        );
    }
    assert_eq!(read_committed(&mut world), (0, 0, 0));
}

/// The second batch got OUT_OF_ORDER_SEQUENCE_NUMBER, for which librdkafka aborts the transaction.
#[test]
fn a_transaction_goes_on_in_a_partition_that_has_lost_its_producer_state() {
    let mut world = world();
    let request = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: "x".to_owned(),
        v3_and_below_topics: vec![AddPartitionsToTxnTopic { name: "t".to_owned(), partitions: vec![0] }],
        ..Default::default()
    };
    ask!(world, AddPartitionsToTxn, request, 3);

    // The leader is in doubt about earlier batches.
    assert_eq!(world.try_append(-1, "t", "no batch".into()), ErrorCode::InvalidRecord);

    for expected in [ErrorCode::NotEnoughReplicas, ErrorCode::None] {
        for sequence in [40, 41] {
            let response = ask!(world, Produce, write(0, sequence), 11);
            assert_eq!(response.responses[0].partition_responses[0].error_code, expected.code());
        }
    }
}

#[test]
fn offsets_count_with_their_commit_unless_a_later_record_has_overtaken_them() {
    let mut world = world();
    commit_in_transaction(&mut world, 0, 5);
    world = world.restart();
    assert_eq!(fetched(&mut world, "g"), Ok(-1));
    ask!(world, EndTxn, end(0, true), 5);
    commit_in_transaction(&mut world, 1, 6);
    ask!(world, EndTxn, end(1, false), 5);
    assert_eq!(fetched(&mut world, "g"), Ok(5));
    commit_in_transaction(&mut world, 2, 7);
    ask!(world, OffsetCommit, commit("g", 8), 5);
    ask!(world, EndTxn, end(2, true), 5);
    assert_eq!((fetched(&mut world, "g"), fetched(&mut world.restart(), "g")), (Ok(8), Ok(8)));
}

#[test]
fn a_transaction_commits_with_its_offsets_after_the_disk_has_filled() {
    let mut world = world();
    ask!(world, Produce, write(0, 0), 12);
    world.set_space_level(SpaceLevel::Full);
    let rejected = ask!(world, Produce, write(0, 1), 12);
    assert_eq!(rejected.responses[0].partition_responses[0].error_code, ErrorCode::KafkaStorageError.code());

    commit_in_transaction(&mut world, 0, 5);
    assert_eq!(ask!(world, EndTxn, end(0, true), 5).error_code, 0);
    assert_eq!(read_committed(&mut world), (2, 2, 0));
    assert_eq!(fetched(&mut world, "g"), Ok(5));
}
