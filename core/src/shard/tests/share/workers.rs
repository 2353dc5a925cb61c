//! Members that close, hang or are slow.

use super::*;

impl Group {
    /// What a member gets within five seconds, which is longer than any stagger.
    pub(super) fn fetch_patiently(&mut self, member: &'static str) -> Vec<(i64, i16)> {
        for _ in 0..25 {
            let records = self.fetch(member, 500);
            if !records.is_empty() {
                return records;
            }
            self.wait(200);
        }
        Vec::new()
    }
}

/// Clean restarts of a worker discarded jobs that it had only prefetched.
#[test]
fn a_close_spends_no_delivery_and_starts_no_backoff() {
    let mut group = Group::new(&["share.retry.backoff.ms=60000"]);
    group.produce("---");
    group.fetch("a", 9);
    group.close("a", &[(0, 0, Accept), (1, 1, Release)]);
    assert_eq!(group.fetch("b", 9), [(1, 1), (2, 1)]);
}

#[test]
fn a_record_that_makes_its_workers_close_is_given_up_alone_also_across_crashes() {
    let mut group = Group::new(&["share.delivery.count.limit=2"]);
    group.produce(&"-".repeat(100));
    // The topic has a second partition, so the first two closes with a single record are free too.
    for (records, count) in [(100, 1), (100, 1), (64, 1), (8, 1), (1, 1), (1, 1), (1, 1), (1, 2)] {
        let fetched = group.fetch_patiently("a");
        assert_eq!((fetched.len(), fetched[0]), (records, (0, count)));
        if records == 1 {
            assert_eq!(group.fetch_patiently("a"), NOTHING, "a prefetch gets no second suspect");
        }
        group.close("a", &[]);
        group = group.restart();
    }
    assert_eq!(group.offsets().pending_dead_letters, 1);
    assert_eq!(group.fetch_patiently("a"), [(1, 1)]);
}

/// The job of a frozen worker waited an hour for its lock, although the group had removed the member.
#[test]
fn a_member_keeps_its_locks_only_while_it_is_in_the_group() {
    let mut group = Group::new(&["share.record.lock.duration.ms=3600000"]);
    group.produce("-");
    group.fetch("a", 1);
    group.wait_with_heartbeats(3);
    assert_eq!(group.fetch("b", 1), NOTHING);

    for _ in 0..110 {
        group.wait(500);
    }
    assert_eq!(group.fetch_patiently("b"), [(0, 2)]);
}

#[test]
fn slow_members_divide_a_burst_and_quick_ones_get_all_that_they_ask_for() {
    for (job_ms, expected) in [(200, 100), (0, 200)] {
        let mut group = Group::new(&[]);
        group.fetch("b", 1);
        group.produce("-");
        group.fetch("a", 1);
        group.wait(job_ms);
        group.acknowledge("a", &[(0, 0, Accept)]);

        group.produce(&"-".repeat(200));
        assert_eq!(group.fetch("a", 500).len(), expected);
    }
}

#[test]
fn fetches_shrink_after_an_expired_lock_and_grow_with_timely_acknowledgements() {
    let mut group = Group::new(&[]);
    group.produce(&"-".repeat(500));
    assert_eq!(group.fetch("a", 80).len(), 80);
    group.wait(30_000);
    assert_eq!(group.fetch_patiently("a").len(), 20);
    group.acknowledge("a", &[(0, 19, Accept)]);
    assert_eq!(group.fetch("a", 80).len(), 25);
}

/// A client buffered a long job of each broker. Their locks expired in turn, until finished jobs became dead letters.
#[test]
fn locks_last_longer_after_a_late_acknowledgement() {
    let mut group = Group::new(&[]);
    group.produce("-");
    for expected in [ErrorCode::InvalidRecordState, ErrorCode::None] {
        assert_eq!(group.fetch_patiently("a").len(), 1);
        group.wait_with_heartbeats(1);
        assert_eq!(group.acknowledge("a", &[(0, 0, Accept)]), expected);
    }
}

/// With jobs of 20 s, only the busiest partition was in memory and knew the member, so the others starved.
#[test]
fn a_member_that_returns_from_a_long_job_still_gets_each_partition_in_turn() {
    let mut group = Group::new(&["share.record.lock.duration.ms=600000"]);
    group.produce("--------");
    let mut batch = BatchBuilder::new(Compression::None);
    for _ in 0..8 {
        batch.push(&Record::default());
    }
    ask!(group.world, Produce, produce(-1, "t", 1, batch.build()), 12);

    let mut counts = [0, 0];
    for _ in 0..8 {
        group.heartbeat(0);
        let mut request = ShareFetchRequest { max_records: 1, max_bytes: 999, ..group.request("a", &[]) };
        request.topics[0].partitions.push(share_fetch::FetchPartition { partition_index: 1, ..Default::default() });
        for row in &ask!(group.world, ShareFetch, request, 2).responses[0].partitions {
            counts[row.partition_index as usize] += row.acquired_records.len();
        }
        group.wait(20_000);
    }
    assert!(counts.iter().all(|count| *count >= 3), "{counts:?}");
}
