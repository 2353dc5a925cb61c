//! Backoff, delay and order by key.

use super::*;

#[test]
fn the_backoff_doubles_and_survives_a_crash() {
    let mut group = Group::new(&["share.retry.backoff.ms=1000"]);
    group.produce("-");
    group.fetch("a", 1);
    for (count, backoff_ms) in [(2, 1000), (3, 2000)] {
        group.acknowledge("a", &[(0, 0, Release)]);
        group = group.restart();
        group.wait(backoff_ms - 200);
        assert_eq!(group.fetch("a", 1), NOTHING);
        group.wait(201);
        assert_eq!(group.fetch("a", 1), [(0, count)]);
    }
}

/// Seed 7301208: a leader whose clock was hours late let a first retry wait for the longest backoff, 15 minutes.
#[test]
fn a_wrong_clock_delays_a_retry_by_at_most_its_own_backoff() {
    let mut group = Group::new(&["share.retry.backoff.ms=1000"]);
    group.produce("-");
    group.fetch("a", 1);
    group.world.now.wall.0 += 3_600_000;
    group.acknowledge("a", &[(0, 0, Release)]);

    let mut group = group.restart();
    assert_eq!(group.fetch("a", 1), NOTHING);
    group.wait(1001);
    assert_eq!(group.fetch("a", 1), [(0, 2)]);
}

#[test]
fn a_waiting_record_takes_one_place_however_many_follow_it() {
    let mut group = Group::new(&["share.retry.backoff.ms=60000", "share.partition.max.unfinished.records=2"]);
    group.produce("------");
    assert_eq!(group.fetch("a", 1), [(0, 1)]);
    group.acknowledge("a", &[(0, 0, Release)]);
    for offset in 1..6 {
        assert_eq!(group.fetch("a", 9), [(offset, 1)]);
        group.acknowledge("a", &[(offset, offset, Accept)]);
    }
    assert_eq!(group.position(), (0, 1));
}

#[test]
fn a_delay_counts_from_the_timestamp_unless_that_is_in_the_future() {
    let mut group = Group::new(&["share.delivery.delay.ms=5000"]);
    let now = group.world.now.wall.0;
    group.produce_records(
        &[now + 3_000_000, now - 2000, now - 9000].map(|timestamp| Record { timestamp, ..Default::default() }),
    );
    assert_eq!(group.fetch("a", 9), [(2, 1)]);
    assert_eq!(group.warnings(), [ShareWarning::FutureTimestamp(0)]);

    group.wait(3000);
    assert_eq!(group.fetch("a", 9), [(1, 1)]);
    group.acknowledge("a", &[(1, 2, Accept)]);
    let mut group = group.restart();
    assert_eq!(group.fetch("a", 9), NOTHING);
    group.wait(2001);
    assert_eq!(group.fetch("a", 9), [(0, 1)]);
}

#[test]
fn a_key_waits_for_its_earlier_records_also_after_a_crash() {
    let mut group = Group::new(&["share.ordering=key", "share.retry.backoff.ms=1000"]);
    group.produce("xyx--y");
    assert_eq!(group.fetch("a", 9), [(0, 1), (1, 1), (3, 1), (4, 1)]);
    group.acknowledge("a", &[(0, 0, Release), (1, 1, Accept), (3, 4, Accept)]);

    let mut group = group.restart();
    assert_eq!(group.fetch("a", 9), [(5, 1)]);
    group.wait(1001);
    assert_eq!(group.fetch("a", 9), [(0, 2)]);
    group.acknowledge("a", &[(0, 0, Reject)]);
    assert_eq!(group.fetch("a", 9), [(2, 1)]);
}

/// Each read decompressed the whole batch, and 24 partitions with batches of 30 MB took a gigabyte.
#[test]
fn a_batch_that_decompresses_to_several_chunks_is_delivered_in_parts() {
    let mut group = Group::new(&["share.ordering=key"]);
    let record = Record { value: Some(vec![0; 600_000].into()), ..Default::default() };
    group.produce_records(&vec![record; 5]);
    group.produce("-");

    let mut delivered = Vec::new();
    for _ in 0..6 {
        let records = group.fetch("a", 9);
        assert!(records.len() <= 2, "{records:?}");
        delivered.extend(records);
    }
    assert_eq!(delivered, (0..6).map(|offset| (offset, 1)).collect::<Vec<_>>());
}

#[test]
fn members_get_equal_shares_of_the_keys() {
    let mut group = Group::new(&["share.ordering=key"]);
    group.fetch("a", 9);
    group.fetch("b", 9);
    group.produce("wxyzwxyz");
    assert_eq!(group.fetch("a", 9), [(0, 1), (1, 1)]);
    assert_eq!(group.fetch("b", 9), [(2, 1), (3, 1)]);
}

#[test]
fn order_can_be_turned_on_and_off_while_records_are_locked() {
    let mut group = Group::new(&[]);
    group.produce("xxxx");
    group.fetch("a", 1);
    group.configure(&["share.ordering=key"]);
    assert_eq!(group.fetch("a", 9), [(1, 1)]);
    group.configure(&["share.ordering=none"]);
    assert_eq!(group.acknowledge("a", &[(0, 0, Accept), (1, 1, Release)]), ErrorCode::None);
    assert_eq!(group.fetch("a", 9), [(1, 2), (2, 1), (3, 1)]);
}

#[test]
fn a_hot_key_that_fills_the_queue_is_reported() {
    let mut group = Group::new(&["share.ordering=key", "share.partition.max.unfinished.records=3"]);
    group.produce("xxxxy");
    assert_eq!(group.fetch("a", 9), [(0, 1)]);
    let request = ShareFetchRequest { max_records: 9, max_bytes: 999, max_wait_ms: 9000, ..group.request("b", &[]) };
    group.world.send(request, 2);
    group.wait(6000);
    assert_eq!(group.warnings(), [ShareWarning::Full(3)]);
}

/// franz-go prefetches, and got two records a second for each key: its acknowledgement queued behind its own fetch.
#[test]
fn a_fetch_waits_only_briefly_for_a_key_that_its_own_member_has_locked() {
    let mut group = Group::new(&["share.ordering=key"]);
    group.produce("xx");
    group.fetch("a", 9);
    let request = ShareFetchRequest { max_records: 9, max_bytes: 999, max_wait_ms: 500, ..group.request("a", &[]) };
    group.world.send(request, 2);
    group.wait(2);
    assert_eq!(group.last_row().acquired_records, []);
}

/// A change of the delay gave each key's later records to another worker.
#[test]
fn a_locked_record_holds_back_its_key_across_a_change_of_settings() {
    for change in ["share.delivery.delay.ms=1", "share.isolation.level=read_uncommitted"] {
        let mut group = Group::new(&["share.ordering=key"]);
        group.produce("xxy");
        assert_eq!(group.fetch("a", 1), [(0, 1)]);
        group.configure(&[change]);
        group.wait(10);
        assert_eq!(group.fetch("a", 9), [(2, 1)]);
        group.acknowledge("a", &[(0, 0, Accept)]);
        assert_eq!(group.fetch("a", 9), [(1, 1)]);
    }
}

/// One group's backlog stopped another group, whose warning named a limit that it had not reached.
#[test]
fn a_group_gets_its_share_of_a_shard_that_another_has_filled() {
    let mut group = Group::new(&["share.ordering=key"]);
    group.alter_configs(BROKER_RESOURCE, "", &["internal.group.share.max.runs=8"]);
    group.produce("wxyzzzzzzzzz");
    assert_eq!(group.fetch("a", 9).len(), 4);
    let request = ShareFetchRequest { max_records: 9, max_bytes: 999, max_wait_ms: 9000, ..group.request("b", &[]) };
    group.world.send(request, 2);
    group.wait(6000);
    assert_eq!(group.warnings(), [ShareWarning::ShardFull(8)]);
    group.wait(3000);
    group.last_row();

    // Its half of the limit is divided between the topic's two partitions.
    let mut other = Group::join(group.world, "other", &["share.ordering=key"]);
    assert_eq!(other.fetch("a", 9).len(), 2);
}
