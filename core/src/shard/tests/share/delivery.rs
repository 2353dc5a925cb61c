//! Locks, acknowledgements, sessions and offsets.

use super::*;

#[test]
fn an_acknowledgement_is_answered_after_its_sync_and_survives_a_crash() {
    let mut group = Group::new(&[]);
    group.produce("----");
    assert_eq!(group.fetch("a", 2), [(0, 1), (1, 1)]);
    assert_eq!(group.fetch("b", 9), [(2, 1), (3, 1)]);

    let request = group.request("b", &[(2, 2, Accept), (3, 3, Release)]);
    group.world.send(request, 2);
    assert_eq!(group.world.answers, []);
    group.world.sync_all();
    assert_eq!(group.last_row().acknowledge_error_code, 0);
    assert_eq!(group.position(), (0, 3));

    assert_eq!(group.restart().fetch("a", 9), [(0, 1), (1, 1), (3, 2)]);
}

#[test]
fn a_bad_range_fails_all_acknowledgements_of_its_partition() {
    let mut group = Group::new(&[]);
    group.produce("---");
    group.fetch("a", 2);
    group.fetch("b", 1);

    assert_eq!(group.acknowledge("a", &[(0, 0, Accept), (2, 2, Accept)]), ErrorCode::InvalidRecordState);
    assert_eq!(group.acknowledge("a", &[(0, 1, Accept), (1, 1, Accept)]), ErrorCode::InvalidRequest);
    assert_eq!(group.acknowledge("a", &[(0, 0, Accept), (7, 9, Accept)]), ErrorCode::InvalidRecordState);
    assert_eq!(group.position(), (0, 3));
}

#[test]
fn a_lock_of_hours_expires_unless_it_is_renewed() {
    let mut group = Group::new(&["share.record.lock.duration.ms=7200000"]);
    group.produce("--");
    group.fetch("a", 2);
    assert!(group.world.flow.contains(&Flow::AllowIdle(Duration::from_secs(7200))));
    group.wait_with_heartbeats(175);
    assert_eq!(group.acknowledge("a", &[(1, 1, Renew)]), ErrorCode::None);
    assert_eq!(group.fetch("b", 9), NOTHING);

    group.wait_with_heartbeats(5);
    assert_eq!(group.fetch_patiently("b"), [(0, 2)]);
    assert_eq!(group.acknowledge("a", &[(0, 0, Accept)]), ErrorCode::InvalidRecordState);
    assert_eq!(group.acknowledge("a", &[(1, 1, Accept)]), ErrorCode::None);
    assert_eq!(group.warnings(), [ShareWarning::LockExpired(0)]);
}

#[test]
fn a_session_rejects_stale_epochs_and_releases_its_locks_when_it_ends() {
    let mut group = Group::new(&[]);
    group.produce("-");
    group.fetch("a", 1);
    for (share_session_epoch, expected) in
        [(5, ErrorCode::InvalidShareSessionEpoch), (-1, ErrorCode::None), (1, ErrorCode::ShareSessionNotFound)]
    {
        let request = ShareFetchRequest { share_session_epoch, ..group.request("a", &[]) };
        assert_eq!(ask!(group.world, ShareFetch, request, 2).error_code, expected.code());
    }
    assert_eq!(group.fetch("b", 1), [(0, 1)]);
}

#[test]
fn the_last_delivery_of_a_record_has_no_other_and_then_it_is_dead() {
    let mut group = Group::new(&["share.delivery.count.limit=3"]);
    group.produce("--");
    for count in [1, 2] {
        assert_eq!(group.fetch("a", 9), [(0, count), (1, count)]);
        group.acknowledge("a", &[(0, 1, Release)]);
    }

    assert_eq!(group.fetch("a", 9), [(0, 3)]);
    group.acknowledge("a", &[(0, 0, Release)]);
    assert_eq!(group.position(), (0, 2));
    assert_eq!(group.warnings(), [ShareWarning::Exhausted(0)]);
}

/// After an outage of ten seconds, a whole backlog was delivered one record at a time.
#[test]
fn last_deliveries_grow_while_they_succeed() {
    let mut group = Group::new(&["share.delivery.count.limit=2"]);
    group.produce(&"-".repeat(100));
    assert_eq!(group.fetch("a", 100).len(), 100);
    group.acknowledge("a", &[(0, 99, Release)]);

    let mut sizes = Vec::new();
    for kind in [[Accept; 10].as_slice(), &[Release, Accept]].concat() {
        let records = group.fetch("a", 100);
        sizes.push(records.len());
        group.acknowledge("a", &[(records[0].0, records[records.len() - 1].0, kind)]);
    }
    assert_eq!(sizes, [1, 1, 1, 1, 1, 1, 1, 1, 8, 16, 32, 1]);
}

#[test]
fn a_new_group_keeps_its_first_position_across_a_crash() {
    for reset in ["share.auto.offset.reset=latest", "share.auto.offset.reset=by_duration:PT1S"] {
        let mut group = Group { world: groups::world(), name: "g", epochs: BTreeMap::new() };
        group.configure(&[reset]);
        group.produce("--");
        group.wait(2000);
        group.heartbeat(0);
        assert_eq!(group.fetch("a", 9), NOTHING);
        group.produce("-");
        assert_eq!(group.restart().fetch("a", 9), [(2, 1)]);
    }
}

#[test]
fn the_first_member_after_a_reset_gets_nothing_from_the_old_position() {
    let mut group = Group::new(&[]);
    group.produce("----");
    group.fetch("a", 1);
    assert_eq!(group.reset(3), ErrorCode::NonEmptyGroup);

    group.heartbeat(-1);
    assert_eq!(group.reset(3), ErrorCode::None);
    assert_eq!([group.fetch("b", 9), group.fetch("b", 9)].concat(), [(3, 1)]);
}

#[test]
fn deleted_records_are_skipped_with_a_warning_and_free_their_keys() {
    let mut group = Group::new(&["share.ordering=key"]);
    group.produce("xxyx");
    assert_eq!(group.fetch("a", 1), [(0, 1)]);
    group.delete_records_below(3);

    assert_eq!(group.acknowledge("a", &[(0, 0, Release)]), ErrorCode::None);
    assert_eq!(group.fetch("a", 9), [(3, 1)]);
    assert_eq!(group.warnings(), [ShareWarning::Deleted(3)]);
}

/// With a limit of two, one poisonous record took its whole batch to the dead letters.
#[test]
fn the_second_of_two_deliveries_is_of_one_record() {
    let mut group = Group::new(&["share.delivery.count.limit=2"]);
    group.produce("--");
    group.fetch("a", 9);
    group.acknowledge("a", &[(0, 1, Release)]);
    assert_eq!(group.fetch("a", 9), [(0, 2)]);
}

/// A worker that asked for 5 records got a batch of 160, and its locks expired again and again.
#[test]
fn a_fetch_gets_no_more_than_it_asks_for_and_prefers_whole_batches() {
    for (batches, last_offset) in [([100, 1], 9), ([4, 100], 9), ([6, 6], 5)] {
        let mut group = Group::new(&[]);
        for records in batches {
            group.produce(&"-".repeat(records));
        }
        let request = ShareFetchRequest { max_records: 10, max_bytes: 1 << 20, ..group.request("a", &[]) };
        group.world.send(request, 2);
        group.world.sync_all();
        assert_eq!(group.last_row().acquired_records[0].last_offset, last_offset);
    }
}

/// A Python worker that was denied for 6 s was still reading those errors 40 s later.
#[test]
fn a_fetch_that_can_read_nothing_waits_before_it_fails() {
    let mut group = Group::new(&[]);
    let mut request = ShareFetchRequest { max_records: 1, max_bytes: 1, max_wait_ms: 9000, ..group.request("a", &[]) };
    request.topics[0].topic_id = Uuid(7);
    group.world.send(request, 2);
    assert_eq!(group.world.answers, []);
    group.wait(500);
    assert_eq!(group.last_row().error_code, ErrorCode::UnknownTopicId.code());
}

/// A group whose topic had two records at a restore, and has got two more. Also returns the offset of the third.
fn restored_group(settings: &[&str]) -> (Group, i64) {
    let mut group = Group::new(settings);
    assert_eq!(group.fetch("a", 1), NOTHING);
    group.produce("--");

    let image = Arc::clone(group.world.controller.image());
    let (id, _) = image.partition_named(("t", 0)).unwrap();
    let restore = crate::metadata::restore::Restore::of(&image, &[(id, Offset(2))].into(), group.world.now.wall);
    let floor = restore.offset_floor("t").0;
    group.world.controller.apply(Offset(group.world.next_offset), &crate::metadata::record::Record::Restore(restore));
    group.world.next_offset += 1;

    let mut group = group.restart();
    group.produce("--");
    group.wait(10);
    (group, floor)
}

#[test]
fn a_queue_crosses_the_gap_of_a_restore_at_once() {
    for settings in [&[][..], &["share.delivery.delay.ms=1"]] {
        let (mut group, floor) = restored_group(settings);
        assert_eq!(group.position(), (0, 4));

        let delivered = [group.fetch("a", 10), group.fetch("a", 10)].concat();
        assert_eq!(delivered, [(0, 1), (1, 1), (floor, 1), (floor + 1, 1)]);
        assert_eq!(group.acknowledge("a", &[(0, 1, Accept), (floor, floor + 1, Accept)]), ErrorCode::None);
        assert_eq!(group.restart().position(), (floor + 2, 0));
    }
}

#[test]
fn the_deleted_gap_of_a_restore_has_no_dead_records() {
    let (mut group, floor) = restored_group(&[]);
    group.delete_records_below(floor + 1);
    assert_eq!(group.fetch("a", 10), [(floor + 1, 1)]);
    assert_eq!(group.position().1, 4, "three dead records, and a locked one");
}
