//! The WAL, as a producer sees it.

use super::*;
use crate::disk::TailSlot;

/// A broker whose WAL of eight blocks is preallocated, with two records in each partition of `t`.
fn world() -> World {
    let mut world = World::with(MemoryDisk::new(), &[("log.write.ahead.bytes", "32768")]);
    world.controller_decides(Request::Bootstrap { cluster_id: "test".to_owned(), founder: None });
    world.start();
    world.create_topic("t", 2);
    [0, 1, 0, 1].into_iter().for_each(|partition| world.append(partition, &["first"]));
    assert!(world.events.contains(&Event::WalReady));
    world
}

fn end_write(world: &mut World) {
    assert_eq!(world.out.overwrites.len(), 1);
    end_newest_write(world, Ok(()));
}

fn end_newest_write(world: &mut World, result: std::io::Result<()>) {
    let write = world.out.overwrites.pop().unwrap();
    world.handle(Input::WalWritten(write.position, result));
}

#[test]
fn one_wal_write_acknowledges_all_partitions_and_no_file_is_synced() {
    let mut world = world();
    [0, 1, 0].into_iter().for_each(|partition| world.send(produce(-1, "t", partition, batch(&["a"])), 12));
    assert!(world.answers.is_empty(), "nothing is acknowledged before it is durable");
    end_write(&mut world);
    assert_eq!(world.produced().len(), 1);
    end_write(&mut world);
    assert_eq!(world.produced().len(), 2, "what came during the first round shares the second");
    assert!(world.out.syncs.is_empty() && world.out.overwrites.is_empty());
}

#[test]
fn wal_writes_overlap_on_a_slow_device_and_are_acknowledged_in_order() {
    let mut world = world();
    for _ in 0..2 {
        world.send(produce(-1, "t", 0, batch(&["slow"])), 12);
        world.advance(Duration::from_millis(24));
        end_write(&mut world);
    }
    assert_eq!(world.produced().len(), 2);

    world.send(produce(-1, "t", 0, batch(&["a"])), 12);
    world.send(produce(-1, "t", 0, batch(&["b"])), 12);
    assert_eq!(world.out.overwrites.len(), 1);
    world.advance(Duration::from_millis(3));
    end_newest_write(&mut world, Ok(()));
    assert!(world.answers.is_empty());
    end_write(&mut world);
    assert_eq!(world.produced().len(), 2);
}

#[test]
fn a_large_batch_is_synced_in_its_own_file_and_keeps_no_small_one_waiting() {
    let mut world = world();
    world.send(produce(-1, "t", 1, batch(&["small"])), 12);
    world.send(produce(-1, "t", 0, batch(&[&"large".repeat(100_000)])), 12);
    end_write(&mut world);
    assert_eq!((world.produced().len(), world.out.overwrites.len()), (1, 0));
    world.sync_all();
    assert_eq!(world.produced().len(), 1);
}

fn one_partition_with_wal(bytes: &str) -> World {
    let mut world = World::with(MemoryDisk::new(), &[("log.write.ahead.bytes", bytes)]);
    world.controller_decides(Request::Bootstrap { cluster_id: "test".to_owned(), founder: None });
    world.start();
    world.create_topic("t", 1);
    world
}

#[test]
fn a_large_batch_uses_the_wal_once_syncs_are_slow() {
    let mut world = one_partition_with_wal("262144");
    let mut uses_wal = |sync_ms| {
        world.send(produce(-1, "t", 0, batch(&[&"large".repeat(10_000)])), 12);
        while !world.out.syncs.is_empty() {
            let token = world.out.syncs.remove(0).token;
            world.advance(Duration::from_millis(sync_ms));
            world.handle(Input::Synced { token, result: Ok(()) });
        }
        !world.out.overwrites.is_empty()
    };
    assert!(!(0..15).any(|_| uses_wal(1)));
    assert!((0..25).any(|_| uses_wal(25)));
}

/// One block exceeded the threshold of a flush. So the write that ended one began the next, and a shutdown never ended.
#[test]
fn the_smallest_wal_comes_to_rest_on_a_slow_device() {
    let mut world = one_partition_with_wal("16384");

    for _ in 0..30 {
        world.send(produce(-1, "t", 0, batch(&["a"])), 12);
        for step in 0.. {
            assert!(step < 20, "the writes do not end");
            world.advance(Duration::from_millis(25));
            if !world.out.overwrites.is_empty() {
                end_newest_write(&mut world, Ok(()));
            } else if let Some(sync) = world.out.syncs.pop() {
                world.handle(Input::Synced { token: sync.token, result: Ok(()) });
            } else {
                break;
            }
        }
    }
}

#[test]
fn a_large_batch_waits_for_its_own_tail_sync_and_not_for_a_checkpoint() {
    let mut world = world();
    world.advance(crate::limits::CHECKPOINT_INTERVAL);
    assert_eq!(world.out.syncs.len(), 1);
    for _ in 0..2 {
        world.send(produce(-1, "t", 0, batch(&[&"large".repeat(10_000)])), 12);
    }
    for _ in 0..2 {
        let sync = world.out.syncs.remove(1);
        assert_eq!((sync.files.len(), sync.directories.len()), (1, 0));
        world.handle(Input::Synced { token: sync.token, result: Ok(()) });
        assert_eq!(world.produced().len(), 1);
    }
}

fn send_large(world: &mut World, partition: i32) {
    world.send(produce(-1, "t", partition, batch(&[&"large".repeat(10_000)])), 12);
}

fn end_sync(world: &mut World, index: usize, result: std::io::Result<()>) {
    let token = world.out.syncs.remove(index).token;
    world.handle(Input::Synced { token, result });
}

/// On a slow device, each partition has a tail sync in flight, and a second batch of the first waits.
fn with_overlapping_tail_syncs() -> World {
    let mut world = world();
    for _ in 0..2 {
        send_large(&mut world, 0);
        world.advance(Duration::from_millis(24));
        world.sync_all();
    }
    assert_eq!(world.produced().len(), 2);

    for partition in [0, 1, 0] {
        send_large(&mut world, partition);
        world.advance(Duration::from_millis(6));
    }
    assert_eq!(world.out.syncs.len(), 2);
    world
}

#[test]
fn a_tail_sync_that_overtakes_another_acknowledges_only_its_own_logs() {
    let mut world = with_overlapping_tail_syncs();
    end_sync(&mut world, 1, Ok(()));
    assert!(world.answers.is_empty() && world.out.syncs.len() == 1);
    end_sync(&mut world, 0, Ok(()));
    assert_eq!(world.produced().len(), 2);
    world.sync_all();
    assert_eq!(world.produced().len(), 1);
}

#[test]
fn a_failed_tail_sync_halts_the_broker_although_a_later_one_has_succeeded() {
    let mut world = with_overlapping_tail_syncs();
    end_sync(&mut world, 1, Ok(()));
    end_sync(&mut world, 0, Err(std::io::ErrorKind::Other.into()));
    assert!(world.halt.is_some() && world.answers.is_empty());
}

#[test]
fn overlapping_tail_syncs_do_not_starve_the_recovery_points() {
    let mut world = with_overlapping_tail_syncs();
    for partition in (0..2).cycle().take(12) {
        send_large(&mut world, partition);
        end_sync(&mut world, 0, Ok(()));
        world.advance(Duration::from_millis(12));
        if world.out.syncs.iter().any(|sync| TailSlot::of(sync.token).is_none()) {
            return;
        }
    }
    panic!("no full sync has begun");
}

/// Both syncs wrote the segment, one after the other, so the acknowledgement took twice as long.
#[test]
fn the_sync_of_the_recovery_points_leaves_the_segment_to_the_tail_sync() {
    let mut world = world();
    send_large(&mut world, 0);
    world.sync_all();

    send_large(&mut world, 0);
    send_large(&mut world, 0);
    world.advance(Duration::from_millis(100));
    end_sync(&mut world, 0, Ok(()));
    let syncs = world.out.syncs.iter().map(|sync| (TailSlot::of(sync.token).is_some(), sync.files.len()));
    assert_eq!(syncs.collect::<Vec<_>>(), [(false, 1), (true, 1)]);
}

#[test]
fn a_full_wal_falls_back_to_segment_syncs_until_it_has_space() {
    let mut world = world();
    let send = |world: &mut World| world.send(produce(-1, "t", 0, batch(&["a"])), 12);
    for _ in 0..7 {
        send(&mut world);
        end_write(&mut world);
    }
    send(&mut world);
    assert_eq!((world.produced().len(), world.out.overwrites.len()), (7, 0));
    world.sync_all();
    assert_eq!(world.produced().len(), 1);
    while !world.out.overwrites.is_empty() {
        end_write(&mut world);
    }
    send(&mut world);
    end_write(&mut world);
    assert_eq!(world.produced().len(), 1);
}

/// A bit flips in a WAL write whose records were flushed long ago, and the broker is killed.
#[test]
fn a_wal_write_is_no_longer_needed_after_a_checkpoint_interval() {
    let mut world = world();
    for _ in 0..2 {
        world.send(produce(-1, "t", 0, batch(&["a"])), 12);
        end_write(&mut world);
    }
    world.advance(crate::limits::CHECKPOINT_INTERVAL);
    world.sync_all();
    let write = world.out.overwrites.first().expect("a write says that the others are flushed");
    let [number, needed_from] = [8, 16].map(|at| u64::from_be_bytes(write.bytes[at..at + 8].try_into().unwrap()));
    assert_eq!((number, needed_from), (2, 2));
}

#[test]
fn a_failed_wal_write_halts_the_broker_and_acknowledges_nothing() {
    let mut world = world();
    world.send(produce(-1, "t", 0, batch(&["a"])), 12);
    end_newest_write(&mut world, Err(std::io::ErrorKind::Other.into()));
    assert_eq!(world.halt.map(|halt| halt.to_string()).as_deref(), Some("cannot write to write-ahead: other error"));
    assert!(world.answers.is_empty());
}

#[test]
fn a_slow_request_says_where_its_time_went_and_tells_a_client_that_asks() {
    let [read, log, sync] = [200, 30, 900].map(Duration::from_millis);
    let mut world = world();
    let request = AnyRequest::from(ProduceRequest { wants_parts: true, ..produce(1, "t", 0, batch(&["a"])) });
    let (frame, first_byte) = (request.encode_frame(12, 99, Some("test")).unwrap().bytes, world.now.mono);
    world.asked.push_back((99, ApiKey::Produce, 12));
    world.advance(read);
    world.handle(Input::Connection(CLIENT, ConnectionInput::Frame(frame.slice(4..), Some(first_byte))));
    world.shard.note_handled(world.now.mono + log);
    world.shard.note_handled(world.now.mono + 2 * log);
    world.advance(log + sync);
    end_write(&mut world);
    let parts = Some(crate::measure::ProduceLatency { read, log, sync, ..Default::default() });
    let slow =
        Event::SlowRequest { api: ApiKey::Produce, client_id: "test".to_owned(), took: read + log + sync, parts };
    assert_eq!(world.events.last(), Some(&slow));
    assert_eq!(world.produced()[0].parts_us, [200_000, 0, 30_000, 900_000, 0]);

    world.send(produce(1, "t", 0, batch(&["b"])), 12);
    end_write(&mut world);
    assert_eq!(world.produced()[0].parts_us, [0; 0], "Kafka's clients get Kafka's answer");
}

fn wal_files(world: &World) -> usize {
    world.shard.data.partitions.memory_disk().list(&LogPath::root().join(crate::wal::DIRECTORY)).unwrap().len()
}

/// After `cp --reflink` of the data directory, overwriting the WAL needed space, and a full disk halted the broker.
#[test]
fn a_wal_write_on_a_full_disk_is_replaced_by_an_fsync() {
    let mut world = world();
    world.send(produce(-1, "t", 0, batch(&["a"])), 12);
    end_newest_write(&mut world, Err(std::io::ErrorKind::StorageFull.into()));
    assert!(world.answers.is_empty());

    world.sync_all();
    assert_eq!(world.produced()[0].responses[0].partition_responses[0].error_code, 0);
    assert!(world.halt.is_none() && world.out.overwrites.is_empty());
    assert_eq!(wal_files(&world), 0);
}

#[test]
fn the_wal_is_removed_while_space_is_low_and_created_again_afterwards() {
    let mut world = world();
    world.send(produce(-1, "t", 0, batch(&["a"])), 12);
    world.set_space_level(SpaceLevel::Low);
    assert_eq!(wal_files(&world), 1, "a write is in flight");
    end_write(&mut world);
    assert_eq!(world.produced().len(), 1);
    world.append(0, &["b"]);
    world.append(0, &["c"]);
    assert_eq!(wal_files(&world), 0);

    world.set_space_level(SpaceLevel::Ample);
    world.append(0, &["d"]);
    world.sync_recovery_points();
    world.append(0, &["e"]);
    world.send(produce(-1, "t", 0, batch(&["f"])), 12);
    end_write(&mut world);
    assert_eq!(world.produced().len(), 1);
}
