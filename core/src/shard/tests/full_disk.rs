//! On a completely full disk, deletions still succeed and free space.

use highwater_wire::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use highwater_wire::delete_topics::DeleteTopicsRequest;

use super::*;
use crate::disk::SyncPostponed;

const RETENTION_MS: i64 = 60_000;

/// A broker whose topic `old` has some segments, and whose disk is full.
fn world() -> World {
    let mut world = World::new();
    let configs = [("retention.ms", "60000"), ("internal.segment.bytes", "1024")];
    world.create_configured_topic("old", 1, &configs);
    for _ in 0..20 {
        world.send(produce(-1, "old", 0, batch(&["a record that takes some room in a segment"; 10])), 12);
        world.sync_all();
        world.produced();
    }
    let used = used(&world);
    world.shard.data.partitions.disk_mut().set_capacity(used);
    assert!(!takes_records(&mut world));
    world
}

fn used(world: &World) -> u64 {
    world.shard.data.partitions.memory_disk().used()
}

fn takes_records(world: &mut World) -> bool {
    world.send(produce(-1, "old", 0, batch(&["new"])), 12);
    world.sync_all();
    world.produced()[0].responses[0].partition_responses[0].error_code == 0
}

/// Lets time pass until retention has looked twice: what it gives up first goes when that is durable.
fn pass(world: &mut World) {
    for _ in 0..2 {
        world.now.wall.0 += 10 * RETENTION_MS;
        world.advance(Duration::from_secs(600));
        world.sync_all();
    }
}

/// Retention starts by writing a new file. Without the reserve that fails, and the disk stays full forever.
#[test]
fn expired_segments_go_however_little_is_free() {
    let mut world = world();
    let before = used(&world);
    pass(&mut world);
    assert!(used(&world) + 10_000 < before, "{} of {before} bytes are left", used(&world));
    assert!(world.halt.is_none());
    assert!(takes_records(&mut world));
}

#[test]
fn records_are_deleted_on_a_full_disk() {
    let mut world = world();
    let before = used(&world);
    let partition = DeleteRecordsPartition { partition_index: 0, offset: -1 };
    let topic = DeleteRecordsTopic { name: "old".into(), partitions: vec![partition] };
    world.send(DeleteRecordsRequest { topics: vec![topic], timeout_ms: 1000 }, 2);
    world.sync_all();
    let Some(AnyResponse::DeleteRecords(response)) = world.answers.pop() else { panic!("no answer") };
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
    world.advance(Duration::from_secs(600));
    assert!(used(&world) + 10_000 < before);
    assert!(takes_records(&mut world));
}

#[test]
fn the_logs_of_a_deleted_topic_go_on_a_full_disk() {
    let mut world = world();
    let before = used(&world);
    world.send(DeleteTopicsRequest { topic_names: vec!["old".into()], timeout_ms: 1000, ..Default::default() }, 5);
    world.sync_all();
    assert!(used(&world) + 10_000 < before);
    assert!(world.halt.is_none());
}

/// Other processes take the space that one startup releases and does not use.
#[test]
fn a_broker_starts_on_a_full_disk_again_and_again_and_serves_what_it_has() {
    let mut world = world();
    for _ in 0..20 {
        world = world.restart_on(|disk| disk.set_capacity(disk.used()));
        let mut request = fetch(&[(0, 0)], 0);
        request.topics[0].topic = "old".to_owned();
        world.send(request, 11);
        assert!(records_len(&world.fetched()) > 0);
        assert!(!takes_records(&mut world));
    }
    pass(&mut world);
    assert!(world.events.iter().any(|event| matches!(event, Event::SegmentDeleted { .. })));
}

#[test]
fn a_deleted_topic_leaves_no_entry_in_the_rewritten_journal() {
    // Obsolete entries bring the journal of recovery points close to the size at which it is rewritten.
    let obsolete = PartitionId { topic: TopicId(99), index: PartitionIndex(0) };
    let mut world = World::new().restart_on(|disk| {
        let mut points = RecoveryPoints::open(disk, SHARD).unwrap();
        points.record(disk, &vec![(obsolete, Offset(0)); 26_000]).unwrap();
    });
    let has_entry = |world: &World, topic| {
        let points = RecoveryPoints::read(&mut world.shard.data.partitions.memory_disk().clone()).unwrap();
        points.keys().any(|partition| partition.topic == topic)
    };

    world.create_topic("old", 1);
    let deleted = world.controller.image().topic("old").unwrap().id;
    ask!(world, Produce, produce(-1, "old", 0, batch(&["a"])), 12);
    let request = DeleteTopicsRequest { topic_names: vec!["old".into()], timeout_ms: 1000, ..Default::default() };
    ask!(world, DeleteTopics, request, 5);
    assert!(has_entry(&world, deleted));

    for _ in 0..300 {
        world.append(0, &["a"]);
        world.sync_recovery_points();
    }
    let journal = RecoveryPoints::directory().join(&SHARD.to_string());
    let journal_len = world.shard.data.partitions.memory_disk().bytes(&journal).unwrap().len();
    assert!(journal_len < 100_000, "the journal is rewritten");
    assert!(!has_entry(&world, deleted), "the journal does not grow with every topic that ever existed");
}

fn reserve_files(world: &World) -> usize {
    world.shard.data.partitions.memory_disk().list(&LogPath::root().join("reserve")).unwrap().len()
}

/// The first checkpoints of 600 partitions used up the reserve, and deleting their topic then halted the broker.
#[test]
fn checkpoints_leave_the_reserve_alone() {
    let mut world = world();
    let before = reserve_files(&world);
    world.handle(Input::Stop);
    world.sync_all();
    assert!(matches!(world.halt, Some(Halt::Stopped)));
    assert!(before - reserve_files(&world) <= 1, "only the recovery points may use it");

    let partitions = LogPath::root().join(directory::PARTITIONS);
    let disk = world.shard.data.partitions.memory_disk();
    for log in disk.list(&partitions).unwrap() {
        assert!(disk.bytes(&partitions.join(&log.name).join("checkpoint")).is_none());
    }
}

/// On XFS, a deferred rename failed with ENOSPC, and halted the broker after every start.
#[test]
fn a_postponed_sync_acknowledges_nothing_and_is_repeated_with_space_from_the_reserve() {
    let mut world = World::new();
    let before = reserve_files(&world);
    world.send(produce(-1, "t", 0, batch(&["a"])), 12);
    let token = world.out.syncs.pop().unwrap().token;
    world.handle(Input::Synced { token, result: Err(SyncPostponed::if_full(std::io::ErrorKind::StorageFull.into())) });
    assert!(world.answers.is_empty() && world.halt.is_none());
    assert_eq!(reserve_files(&world), before - 1);

    world.sync_all();
    assert_eq!(world.produced()[0].responses[0].partition_responses[0].error_code, 0);
}

#[test]
fn an_fsync_that_itself_lacks_space_halts_the_broker() {
    let mut world = World::new();
    world.send(produce(-1, "t", 0, batch(&["a"])), 12);
    let token = world.out.syncs.pop().unwrap().token;
    world.handle(Input::Synced { token, result: Err(std::io::ErrorKind::StorageFull.into()) });
    assert!(world.answers.is_empty() && world.halt.is_some());
}
