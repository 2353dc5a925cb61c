//! Followers that fetch ahead of their syncs, and their sync reports.

use super::*;
use crate::message::is_sync_report;

/// Completes the syncs of broker 2, and takes its sync report off the network.
fn intercept_report(cluster: &mut Cluster) -> Message {
    let now = cluster.now;
    while cluster.node(2).is_syncing() {
        cluster.node(2).end_sync(now);
        cluster.collect();
    }
    let is_report =
        |message: &Message| matches!(message, Message::Fetch { fetch, .. } if is_sync_report(&fetch.request));
    let at = cluster.network.iter().position(is_report).expect("the follower reports its sync");
    cluster.network.remove(at)
}

#[test]
fn a_follower_fetches_during_its_sync_and_each_sync_commits_at_once() {
    let mut cluster = Cluster::new(2, 2);
    cluster.stuck_disks = vec![2];
    for value in ["a", "b", "c"] {
        cluster.produce(value);
        cluster.settle();
    }
    assert_eq!(cluster.log(2), ["a", "b", "c"]);
    assert_eq!(cluster.high_watermark(1), 0);

    cluster.end_syncs_of(2, 1);
    assert_eq!(cluster.acknowledged(), ["a"]);
    cluster.stuck_disks.clear();
    cluster.settle();
    assert_eq!(cluster.acknowledged(), ["a", "b", "c"]);
}

#[test]
fn a_follower_that_fetches_but_does_not_sync_leaves_the_isr() {
    let mut cluster = Cluster::new(3, 2);
    cluster.stuck_disks = vec![3];
    cluster.produce("a");
    cluster.pass(2 * LAG_MAX);
    assert_eq!((cluster.isr(), cluster.acknowledged()), (vec![1, 2], vec!["a"]));
}

#[test]
fn a_late_report_does_not_count_for_the_records_that_replaced_its_own() {
    let mut cluster = Cluster::new(2, 1);
    cluster.produce("a");
    cluster.settle();
    cluster.stuck_disks = vec![1, 2];
    cluster.produce("x");
    cluster.settle();
    let late = intercept_report(&mut cluster);

    // The leader loses "x", and the follower truncates it.
    cluster.stuck_disks.clear();
    cluster.kill(1, true);
    cluster.start(1);
    cluster.pass(Duration::from_secs(2));
    cluster.stuck_disks = vec![2];
    cluster.produce("y");
    cluster.settle();
    assert_eq!(cluster.log(2), ["a", "y"]);

    cluster.deliver(late);
    assert_eq!(cluster.acknowledged(), ["a"]);
}

#[test]
fn a_report_of_an_earlier_incarnation_does_not_count() {
    let mut cluster = Cluster::new(2, 2);
    cluster.stuck_disks = vec![2];
    cluster.produce("a");
    cluster.settle();
    let report = intercept_report(&mut cluster);

    let mut earlier = report.clone();
    if let Message::Fetch { fetch, .. } = &mut earlier {
        fetch.request.replica_state.replica_epoch -= 1;
    }
    cluster.deliver(earlier);
    assert_eq!(cluster.high_watermark(1), 0);
    cluster.deliver(report);
    assert_eq!(cluster.high_watermark(1), 1);
}

/// Unlike a fetch, a report may have been sent before the leader's last response.
#[test]
fn a_report_does_not_confirm_a_deposed_leader() {
    let mut cluster = Cluster::new(2, 1);
    cluster.stuck_disks = vec![2];
    cluster.produce("a");
    cluster.settle();
    let late = intercept_report(&mut cluster);

    cluster.partitioned = vec![1];
    cluster.uninformed = vec![1];
    cluster.fence(1);
    cluster.settle();
    let now = cluster.now;
    cluster.node(1).confirm_latest(now);
    cluster.settle();

    cluster.deliver(late);
    assert_eq!(cluster.high_watermark(1), 1);
    assert_eq!(cluster.node(1).confirmed, []);
}

#[test]
fn a_burst_of_appends_shares_one_sync_of_the_follower() {
    let mut cluster = Cluster::new(2, 2);
    cluster.stuck_disks = vec![2];
    let now = cluster.now;
    for value in ["a", "b", "c"] {
        cluster.node(1).produce(now, value, Acks::All);
    }
    assert!(!cluster.node(1).has_responses(), "the follower's fetch stays parked");

    cluster.settle();
    cluster.end_syncs_of(2, 1);
    assert_eq!(cluster.acknowledged(), ["a", "b", "c"]);
}
