//! Scenarios in which the leader epoch changes, and followers truncate.

use super::*;

#[test]
pub(super) fn a_follower_truncates_what_its_new_leader_does_not_have_and_nothing_else() {
    let mut cluster = Cluster::new(3, 1);
    cluster.produce("a");
    cluster.settle();
    // The followers have "b", but do not know that it is committed; only broker 2 has "x".
    cluster.produce("b");
    while cluster.acknowledged().len() < 2 {
        let at = cluster.network.iter().position(|message| {
            !matches!(message, Message::Fetched { response: Some(response), .. }
            if response.responses.iter().any(|topic| topic.partitions[0].high_watermark == 2))
        });
        match at {
            Some(at) => {
                let message = cluster.network.remove(at);
                cluster.deliver(message);
            }
            None => assert!(cluster.sync_any()),
        }
    }
    cluster.partitioned = vec![3];
    cluster.produce("x");
    cluster.settle();
    assert_eq!((cluster.log(2).len(), cluster.log(3).len()), (3, 2));
    cluster.kill(1, true);
    cluster.fence(1);
    cluster.elect(3);
    cluster.partitioned.clear();
    cluster.settle();
    assert_eq!(cluster.log(2), ["a", "b"], "cut by one record");
    let events = std::mem::take(&mut cluster.node(2).events);
    let cut = Event::ReplicaTruncated { partition: PARTITION, topic: "t".to_owned(), from: Offset(3), to: Offset(2) };
    assert!(events.contains(&cut));
    cluster.kill(3, true);
    cluster.fence(3);
    cluster.settle();
    cluster.check_acknowledged(2);
}

#[test]
pub(super) fn logs_that_diverged_in_an_epoch_that_the_leader_does_not_know_are_brought_together() {
    let mut cluster = Cluster::new(2, 1);
    cluster.produce("a");
    cluster.settle();
    cluster.partitioned = vec![1, 2];
    cluster.produce("b");
    cluster.produce("c");
    cluster.settle();
    cluster.elect(2);
    cluster.settle();
    cluster.produce("x");
    cluster.settle();
    cluster.elect(1);
    cluster.settle();
    cluster.produce("d");
    cluster.settle();
    assert_eq!(
        (cluster.log(1), cluster.log(2)),
        (vec!["a".into(), "b".into(), "c".into(), "d".into()], vec!["a".into(), "x".into()])
    );
    cluster.partitioned.clear();
    cluster.pass(Duration::from_secs(1));
    assert_eq!(cluster.log(2), ["a", "b", "c", "d"]);
    cluster.check_converged();
}

#[test]
pub(super) fn a_leader_that_lost_its_tail_and_leads_again_is_looked_at_as_closely_as_another() {
    let mut cluster = Cluster::new(2, 1);
    cluster.produce("a");
    cluster.settle();
    cluster.stuck_disks = vec![1];
    cluster.produce("x");
    cluster.settle();
    assert_eq!(cluster.log(2), ["a", "x"], "the follower's disk is quicker");
    cluster.stuck_disks.clear();
    cluster.partitioned = vec![2];
    cluster.kill(1, true);
    cluster.start(1);
    cluster.settle();
    assert_eq!(cluster.log(1), ["a"]);
    cluster.produce("y");
    cluster.settle();
    cluster.partitioned.clear();
    cluster.pass(Duration::from_secs(1));
    assert_eq!(cluster.log(2), ["a", "y"]);
    cluster.check_converged();
}

#[test]
pub(super) fn a_follower_in_an_earlier_epoch_gets_nothing_and_counts_for_nothing() {
    let mut cluster = Cluster::new(2, 1);
    cluster.uninformed = vec![2];
    cluster.elect(1);
    cluster.settle();
    cluster.produce("a");
    cluster.pass(Duration::from_secs(1));
    assert_eq!((cluster.log(2).len(), cluster.acknowledged().len()), (0, 0), "it may have to cut its log first");
    cluster.uninformed.clear();
    cluster.pass(Duration::from_secs(1));
    assert_eq!(cluster.acknowledged(), ["a"]);
}

#[test]
pub(super) fn a_follower_that_had_everything_in_an_earlier_epoch_does_not_count_in_the_next() {
    let mut cluster = Cluster::new(2, 1);
    cluster.partitioned = vec![2];
    cluster.produce("a");
    cluster.settle();
    // The fetch that would count is under way in the first epoch when the second one begins.
    cluster.uninformed = vec![2];
    cluster.elect(1);
    cluster.settle();
    let fetch = ReplicaFetch {
        lane: FetchLane::Live,
        leader: BrokerId(1),
        number: FetchNumber(77),
        request: cluster.node(2).fetch_request(0, 1, Some(0)),
    };
    cluster.deliver(Message::Fetch { from: 2, start: 1, fetch });
    cluster.settle();
    assert_eq!(cluster.high_watermark(1), 0);
}

#[test]
pub(super) fn a_response_of_an_earlier_leader_is_not_applied() {
    let mut cluster = Cluster::new(3, 1);
    cluster.partitioned = vec![2, 3];
    cluster.produce("x");
    cluster.settle();
    let late: Vec<Message> =
        cluster.network.extract_if(.., |message| matches!(message, Message::Fetched { to: 2, .. })).collect();
    assert_eq!(late.len(), 1, "the leader has answered, and the answer takes long");
    cluster.kill(1, true);
    cluster.fence(1);
    cluster.elect(3);
    cluster.partitioned.clear();
    cluster.settle();
    cluster.produce("y");
    late.into_iter().for_each(|message| cluster.deliver(message));
    assert!(cluster.log(2).is_empty(), "a later truncation would hide the record");
    cluster.pass(Duration::from_secs(1));
    assert_eq!((cluster.log(2), cluster.acknowledged()), (vec!["y".to_owned()], vec!["y"]));
}

#[test]
pub(super) fn a_truncation_that_was_decided_in_an_earlier_epoch_is_cancelled() {
    let mut cluster = Cluster::new(3, 1);
    cluster.partitioned = vec![3];
    cluster.produce("x");
    cluster.settle();
    cluster.stuck_disks = vec![2];
    cluster.partitioned = vec![1];
    cluster.elect(3);
    cluster.settle();
    assert_eq!(cluster.log(2), ["x"], "the cut waits for a sync");
    cluster.elect(2);
    cluster.settle();
    cluster.stuck_disks.clear();
    cluster.partitioned.clear();
    cluster.pass(Duration::from_secs(1));
    assert_eq!(cluster.log(2), ["x"], "who leads does not cut");
    cluster.check_converged();
}

/// Regression: a power loss after a truncation restored the truncated records, below those of the next segment. The
/// epochs were in order, so no leader could detect the divergence.
#[test]
fn a_follower_appends_nothing_before_its_truncation_is_durable() {
    let mut cluster = Cluster::new(3, 1);
    cluster.partitioned = vec![3];
    cluster.produce("x");
    cluster.settle();
    cluster.stuck_disks = vec![2];
    cluster.partitioned = vec![1];
    cluster.elect(3);
    cluster.settle();
    cluster.produce("y");
    cluster.settle();
    assert_eq!(cluster.log(2), ["x"], "the cut waits for a sync");
    cluster.end_syncs_of(2, 1);
    assert_eq!(cluster.log(2), Vec::<String>::new(), "what follows waits for another one");
    cluster.end_syncs_of(2, 1);
    assert_eq!(cluster.log(2), ["y"]);
}

#[test]
pub(super) fn a_response_parked_in_one_epoch_is_not_given_in_the_next() {
    let mut cluster = Cluster::new(2, 1);
    cluster.partitioned = vec![2];
    cluster.produce("a");
    cluster.settle();
    cluster.elect(1);
    cluster.settle();
    assert_eq!(cluster.rejected, [("a".to_owned(), ErrorCode::NotLeaderOrFollower)]);
    cluster.partitioned.clear();
    cluster.pass(Duration::from_secs(1));
    assert_eq!((cluster.high_watermark(1), cluster.acknowledged().len()), (1, 0));
}

/// Regression: broker 2 had begun an epoch at its log end, and attributed to it the records of the previous epoch that
/// it fetched afterwards.
#[test]
pub(super) fn an_epoch_without_records_leaves_no_trace_in_its_leaders_log() {
    let mut cluster = Cluster::new(3, 1);
    cluster.partitioned = vec![2];
    cluster.produce("a");
    cluster.settle();
    cluster.elect(2);
    cluster.settle();
    cluster.elect(1);
    cluster.partitioned = vec![3];
    cluster.settle();
    assert_eq!(cluster.log(2), ["a"]);
    cluster.elect(2);
    cluster.partitioned.clear();
    cluster.pass(Duration::from_secs(1));
    cluster.check_converged();
    assert!(
        cluster
            .nodes
            .values()
            .all(|node| !node.events.iter().any(|event| matches!(event, Event::ReplicaTruncated { .. })))
    );
}
