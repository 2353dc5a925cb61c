//! Replication scenarios.

use highwater_wire::Isolation;

use super::*;

/// Where a consumer reads.
pub(super) fn consumer(offset: i64) -> FetchTarget {
    FetchTarget {
        partition: PARTITION,
        offset: Offset(offset),
        bytes_max: u64::MAX,
        at_least_one: true,
        current_leader_epoch: None,
        last_fetched_epoch: None,
        replica: None,
        leader_only: false,
        nearby: None,
        isolation: Isolation::ReadUncommitted,
    }
}

#[test]
fn a_leaders_gauges_report_missing_replicas_and_then_of_too_few() {
    let mut cluster = Cluster::new(3, 2);
    assert_eq!([cluster.node(1).gauges(), cluster.node(2).gauges()], [[1, 1, 0, 0], [1, 0, 0, 0]]);
    for (gone, expected) in [(3, [1, 1, 1, 0]), (2, [1, 1, 1, 1])] {
        cluster.kill(gone, false);
        cluster.fence(gone);
        cluster.settle();
        assert_eq!(cluster.node(1).gauges(), expected);
    }
}

#[test]
pub(super) fn a_record_is_acknowledged_when_every_member_of_the_isr_has_synced_it() {
    let mut cluster = Cluster::new(3, 2);
    cluster.stuck_disks = vec![3];
    cluster.produce("a");
    cluster.settle();
    assert_eq!(cluster.log(3), ["a"], "it is written there");
    assert_eq!((cluster.acknowledged().len(), cluster.high_watermark(1)), (0, 0), "but not synced");
    cluster.stuck_disks.clear();
    cluster.settle();
    assert_eq!(cluster.acknowledged(), ["a"]);
    assert_eq!([1, 2, 3].map(|id| cluster.high_watermark(id)), [1; 3], "followers hear of it without waiting");
    cluster.check_converged();
}

#[test]
pub(super) fn a_record_is_acknowledged_only_when_the_leader_has_synced_it_too() {
    let mut cluster = Cluster::new(2, 1);
    cluster.stuck_disks = vec![1];
    cluster.produce("a");
    cluster.settle();
    assert_eq!((cluster.log(2).len(), cluster.acknowledged().len()), (1, 0));
    cluster.stuck_disks.clear();
    cluster.settle();
    assert_eq!(cluster.acknowledged(), ["a"]);
}

#[test]
pub(super) fn consumers_see_what_the_isr_has_on_the_leader_and_on_followers() {
    let mut cluster = Cluster::new(2, 1);
    cluster.partitioned = vec![2];
    cluster.produce("a");
    cluster.settle();
    let now = cluster.now;
    assert!(cluster.node(1).consume(now, consumer(0)).records.is_empty(), "the follower may not have it");
    cluster.partitioned.clear();
    cluster.settle();
    for id in [1, 2] {
        let read = cluster.node(id).consume(now, consumer(0));
        assert_eq!(
            (read.code, read.records.len(), read.high_watermark),
            (ErrorCode::None, 1, Offset(1)),
            "broker {id}"
        );
    }
    let old = FetchTarget { leader_only: true, ..consumer(0) };
    assert_eq!(
        cluster.node(2).consume(now, old).code,
        ErrorCode::NotLeaderOrFollower,
        "older clients know only leaders"
    );
    assert_eq!(cluster.node(2).consume(now, consumer(2)).code, ErrorCode::OffsetOutOfRange);
}

#[test]
pub(super) fn a_consumer_is_sent_to_a_closer_replica_that_has_what_it_wants() {
    let mut cluster = Cluster::new(3, 1);
    cluster.produce("a");
    cluster.settle();
    cluster.partitioned = vec![2];
    let now = cluster.now;
    let nearby = |offset| FetchTarget { nearby: Some(BrokerId(2)), ..consumer(offset) };
    let read = cluster.node(1).consume(now, nearby(1));
    assert_eq!((read.preferred_replica, read.records.len()), (Some(BrokerId(2)), 0));
    assert_eq!(cluster.node(1).consume(now, nearby(7)).code, ErrorCode::OffsetOutOfRange);
    cluster.produce("b");
    cluster.pass(3 * LAG_MAX);
    assert_eq!(cluster.isr(), [1, 3]);
    let read = cluster.node(1).consume(now, nearby(0));
    assert_eq!((read.preferred_replica, read.records.len()), (None, 1), "who has left the ISR may be far behind");
}

#[test]
pub(super) fn a_follower_does_not_show_what_it_only_has() {
    let mut cluster = Cluster::new(3, 1);
    cluster.stuck_disks = vec![3];
    cluster.produce("a");
    cluster.settle();
    let now = cluster.now;
    assert_eq!(cluster.log(2), ["a"]);
    assert!(cluster.node(2).consume(now, consumer(0)).records.is_empty());
    assert_eq!(
        cluster.node(2).consume(now, consumer(1)).code,
        ErrorCode::OffsetNotAvailable,
        "the leader may have shown it"
    );
}

#[test]
pub(super) fn a_follower_that_lags_leaves_the_isr_and_what_waits_for_it_is_acknowledged() {
    let mut cluster = Cluster::new(3, 2);
    cluster.partitioned = vec![3];
    cluster.produce("a");
    cluster.pass(LAG_MAX);
    assert_eq!((cluster.isr().as_slice(), cluster.acknowledged().len()), (&[1, 2, 3][..], 0));
    cluster.pass(LAG_MAX);
    assert_eq!((cluster.isr(), cluster.acknowledged()), (vec![1, 2], vec!["a"]));
    cluster.partitioned.clear();
    cluster.pass(Duration::from_secs(1));
    assert_eq!(cluster.isr(), [1, 2, 3], "it comes back when it has everything");
    cluster.check_converged();
}

#[test]
pub(super) fn what_waits_for_the_only_follower_is_acknowledged_when_that_leaves_the_isr() {
    for is_fenced in [false, true] {
        let mut cluster = Cluster::new(2, 1);
        cluster.partitioned = vec![2];
        cluster.produce("a");
        cluster.settle();
        match is_fenced {
            true => cluster.fence(2),
            false => cluster.pass(2 * LAG_MAX),
        }
        cluster.settle();
        assert_eq!((cluster.isr(), cluster.acknowledged()), (vec![1], vec!["a"]));
    }
}

#[test]
pub(super) fn a_follower_without_anything_to_fetch_stays_in_the_isr() {
    let mut cluster = Cluster::new(2, 1);
    cluster.produce("a");
    cluster.pass(4 * LAG_MAX);
    assert_eq!(cluster.isr(), [1, 2]);
}

#[test]
pub(super) fn the_high_watermark_stays_while_the_isr_is_smaller_than_the_minimum() {
    let mut cluster = Cluster::new(3, 2);
    cluster.produce("a");
    cluster.settle();
    for id in [2, 3] {
        cluster.kill(id, false);
        cluster.fence(id);
    }
    cluster.settle();
    assert_eq!(cluster.isr(), [1]);
    cluster.produce("b");
    cluster.produce_at(1, "c", Acks::Leader);
    cluster.settle();
    assert_eq!(cluster.rejected, [("b".to_owned(), ErrorCode::NotEnoughReplicas)]);
    assert_eq!((cluster.log(1).len(), cluster.high_watermark(1)), (2, 1), "what only one broker has is not shown");
    cluster.start(2);
    cluster.pass(Duration::from_secs(1));
    assert_eq!((cluster.isr(), cluster.high_watermark(1)), (vec![1, 2], 2));
}

#[test]
pub(super) fn a_replica_whose_addition_is_not_answered_yet_counts_already() {
    let mut cluster = Cluster::new(2, 1);
    cluster.kill(2, false);
    cluster.fence(2);
    cluster.produce("a");
    cluster.settle();
    assert_eq!(cluster.acknowledged(), ["a"]);
    cluster.start(2);
    cluster.uninformed = vec![1];
    // The leader learns of the new process only from the metadata of its registration.
    let upto = cluster.controller.records().len();
    cluster.deliver(Message::Metadata { to: 1, upto });
    cluster.pass(Duration::from_secs(1));
    assert_eq!(cluster.isr(), [1, 2], "the controller has added it, and the leader has not heard");
    cluster.partitioned = vec![2];
    cluster.produce("b");
    cluster.settle();
    assert_eq!(cluster.acknowledged(), ["a"], "the controller could elect broker 2 now");
    cluster.uninformed.clear();
    cluster.partitioned.clear();
    cluster.pass(Duration::from_secs(1));
    assert_eq!(cluster.acknowledged(), ["a", "b"]);
}

#[test]
pub(super) fn what_a_restarted_follower_finds_in_the_page_cache_counts_only_after_a_sync() {
    let mut cluster = Cluster::new(2, 1);
    cluster.stuck_disks = vec![2];
    cluster.produce("a");
    cluster.settle();
    assert_eq!(cluster.log(2), ["a"]);
    cluster.kill(2, false);
    cluster.start(2);
    cluster.settle();
    assert_eq!((cluster.log(2), cluster.acknowledged().len()), (vec!["a".to_owned()], 0));
    cluster.kill(2, true);
    cluster.stuck_disks.clear();
    cluster.start(2);
    cluster.pass(Duration::from_secs(1));
    assert_eq!(cluster.acknowledged().len() + cluster.rejected.len(), 1);
    cluster.check_converged();
}

/// Regression: a leader proposed a follower that was fenced meanwhile. The high watermark was not recomputed after the
/// rejection.
#[test]
fn a_record_waits_no_longer_for_a_member_that_the_controller_has_rejected() {
    let mut cluster = Cluster::new(2, 1);
    cluster.kill(2, false);
    cluster.fence(2);
    cluster.settle();
    cluster.holds_proposals = true;
    cluster.start(2);
    cluster.settle();
    cluster.kill(2, false);
    cluster.fence(2);
    cluster.produce("a");
    cluster.settle();
    assert_eq!(cluster.acknowledged().len(), 0, "the proposed member may be in the ISR");
    cluster.holds_proposals = false;
    cluster.settle();
    assert_eq!(cluster.acknowledged(), ["a"]);
}

#[test]
pub(super) fn all_brokers_lose_power_at_once_and_nothing_acknowledged_is_lost() {
    let mut cluster = Cluster::new(3, 2);
    for round in 0..5 {
        for at in 0..4 {
            cluster.produce(&format!("{round}.{at}"));
        }
        for _ in 0..6 * round {
            if !cluster.network.is_empty() {
                let message = cluster.network.remove(0);
                cluster.deliver(message);
            }
            cluster.sync_any();
        }
        (1..=3).for_each(|id| cluster.kill(id, true));
        (1..=3).for_each(|id| cluster.start(id));
        cluster.pass(Duration::from_secs(1));
        cluster.check_converged();
    }
    assert!(!cluster.acknowledged.is_empty());
}

/// Regression: a sole replica has no ISR to change, so it never reported that it had recovered.
#[test]
fn a_leader_says_that_it_serves_after_an_unclean_election() {
    for brokers in [1, 2] {
        let mut cluster = Cluster::new(brokers, 1);
        cluster.uninformed = (1..=brokers).collect();
        cluster.controller.elect_uncleanly(1);
        assert!(cluster.controller.is_recovering());
        cluster.uninformed.clear();
        cluster.publish();
        cluster.settle();
        assert!(!cluster.controller.is_recovering());
        assert_eq!(cluster.controller.isr().len(), brokers as usize, "the other one has joined again");
        cluster.produce("a");
        cluster.settle();
        assert_eq!(cluster.acknowledged(), ["a"]);
    }
}

/// Regression: a topic was switched to fsync. A follower had the acknowledged records only in its page cache and
/// nothing new to fsync, and lost them in a power loss.
#[test]
fn a_leader_reports_when_all_have_synced_what_was_only_written() {
    let mut cluster = Cluster::new(2, 1);
    cluster.controller.set_flush("page-cache");
    cluster.publish();
    cluster.settle();
    cluster.stuck_disks = vec![2];
    cluster.produce("a");
    cluster.settle();
    assert_eq!(cluster.acknowledged(), ["a"]);
    cluster.controller.set_flush("sync");
    cluster.publish();
    cluster.settle();
    assert!(cluster.controller.is_cached(), "one of them has only written it");
    cluster.stuck_disks.clear();
    cluster.pass(Duration::from_secs(1));
    assert!(!cluster.controller.is_cached());
    assert_eq!(cluster.controller.isr(), [1, 2]);
}

/// Regression: the leader committed records without a replica that had just left the ISR. After a power loss of the
/// other two, that replica vouched for one whose last write was damaged.
#[test]
fn nothing_is_committed_while_a_replica_outside_the_isr_can_verify_others() {
    let mut cluster = Cluster::new(3, 2);
    cluster.partitioned = vec![3];
    cluster.holds_proposals = true;
    cluster.controller.make_witness(3);
    cluster.publish();
    cluster.produce("a");
    cluster.settle();
    assert_eq!(cluster.high_watermark(1), 0);

    cluster.holds_proposals = false;
    cluster.settle();
    assert!(!cluster.controller.has_witness());
    assert_eq!(cluster.acknowledged(), ["a"]);
    assert_eq!(cluster.isr(), [1, 2]);
}

/// A direct append is only in the process's memory, where `kill -9` would lose it.
#[test]
pub(super) fn a_direct_append_waits_for_its_sync_after_a_switch_to_the_page_cache() {
    let mut cluster = Cluster::new(1, 1);
    cluster.kill(1, false);
    cluster.node(1).has_direct_io = true;
    cluster.start(1);
    cluster.elect(1);
    cluster.settle();
    cluster.stuck_disks = vec![1];
    cluster.produce(&"a".repeat(100_000));
    cluster.controller.set_flush("page-cache");
    cluster.publish();
    cluster.settle();
    assert_eq!(cluster.high_watermark(1), 0);
    cluster.stuck_disks.clear();
    cluster.settle();
    assert_eq!(cluster.high_watermark(1), 1);
}

/// Regression: followers of a topic with `flush=page-cache` fsynced after every fetch.
#[test]
fn no_replica_syncs_a_record_that_counts_once_it_is_written() {
    let mut cluster = Cluster::new(2, 2);
    cluster.controller.set_flush("page-cache");
    cluster.publish();
    cluster.settle();
    cluster.produce("a");
    cluster.settle();
    assert_eq!(cluster.acknowledged(), ["a"]);
    assert_eq!([1, 2].map(|id| cluster.node(id).replica().log.synced_offset()), [Offset(0); 2]);
}

/// Regression: the retry of an earlier proposal came due while a later one was in flight, which was thus sent twice.
/// One attempt was rejected, so the leader stopped waiting for the proposed member, and the other added it to the ISR.
#[test]
fn a_proposal_is_not_sent_again_before_it_is_answered() {
    let is_proposal = |message: &Message| matches!(message, Message::Alter { .. });
    let mut cluster = Cluster::new(3, 1);
    cluster.holds_proposals = true;
    cluster.kill(3, false);
    cluster.fence(3);
    cluster.start(3);
    cluster.settle();
    let Some(Message::Alter { from, start, ticket, .. }) = cluster.network.extract_if(.., |m| is_proposal(m)).next()
    else {
        panic!("broker 3 has caught up, and is proposed")
    };
    let response = AlterPartitionResponse { error_code: ErrorCode::RequestTimedOut.code(), ..Default::default() };
    cluster.deliver(Message::Altered { to: from, start, ticket, response });
    cluster.fence(2);
    cluster.settle();
    cluster.pass(2 * crate::limits::ALTER_PARTITION_RETRY);
    assert_eq!(cluster.network.iter().filter(|message| is_proposal(message)).count(), 1);
}
