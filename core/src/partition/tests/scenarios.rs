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
fn a_record_is_acknowledged_when_every_member_of_the_isr_has_synced_it() {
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
fn a_record_is_acknowledged_only_when_the_leader_has_synced_it_too() {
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
fn consumers_see_what_the_isr_has_on_the_leader_and_on_followers() {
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
fn a_consumer_is_sent_to_a_closer_replica_that_has_what_it_wants() {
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
fn a_follower_does_not_show_what_it_only_has() {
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
fn a_follower_that_lags_leaves_the_isr_and_what_waits_for_it_is_acknowledged() {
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
fn what_waits_for_the_only_follower_is_acknowledged_when_that_leaves_the_isr() {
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
fn a_follower_without_anything_to_fetch_stays_in_the_isr() {
    let mut cluster = Cluster::new(2, 1);
    cluster.produce("a");
    cluster.pass(4 * LAG_MAX);
    assert_eq!(cluster.isr(), [1, 2]);
}

#[test]
fn the_high_watermark_stays_while_the_isr_is_smaller_than_the_minimum() {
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
fn a_replica_whose_addition_is_not_answered_yet_counts_already() {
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
fn a_follower_truncates_what_its_new_leader_does_not_have_and_nothing_else() {
    let mut cluster = Cluster::new(3, 1);
    cluster.produce("a");
    cluster.settle();
    // The followers have "b", but do not know that it is committed; only broker 2 has "x".
    cluster.produce("b");
    while cluster.acknowledged().len() < 2 {
        let at = cluster.network.iter().position(|message| {
            !matches!(message, Message::Fetched { response: Some(response), .. }
            if response.responses[0].partitions[0].high_watermark == 2)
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
fn logs_that_diverged_in_an_epoch_that_the_leader_does_not_know_are_brought_together() {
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
fn a_leader_that_lost_its_tail_and_leads_again_is_looked_at_as_closely_as_another() {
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
fn a_follower_in_an_earlier_epoch_gets_nothing_and_counts_for_nothing() {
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
fn a_follower_that_had_everything_in_an_earlier_epoch_does_not_count_in_the_next() {
    let mut cluster = Cluster::new(2, 1);
    cluster.partitioned = vec![2];
    cluster.produce("a");
    cluster.settle();
    // The fetch that would count is under way in the first epoch when the second one begins.
    cluster.uninformed = vec![2];
    cluster.elect(1);
    cluster.settle();
    let fetch = ReplicaFetch {
        leader: BrokerId(1),
        number: FetchNumber(77),
        request: cluster.node(2).fetch_request(0, 1, Some(0)),
    };
    cluster.deliver(Message::Fetch { from: 2, start: 1, fetch });
    cluster.settle();
    assert_eq!(cluster.high_watermark(1), 0);
}

#[test]
fn a_response_of_an_earlier_leader_is_not_applied() {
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
fn a_truncation_that_was_decided_in_an_earlier_epoch_is_cancelled() {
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
fn a_response_parked_in_one_epoch_is_not_given_in_the_next() {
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

#[test]
fn what_a_restarted_follower_finds_in_the_page_cache_counts_only_after_a_sync() {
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

/// Regression: broker 2 had begun an epoch at its log end, and attributed to it the records of the previous epoch that
/// it fetched afterwards.
#[test]
fn an_epoch_without_records_leaves_no_trace_in_its_leaders_log() {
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

#[test]
fn records_are_deleted_when_every_broker_that_runs_has_deleted_them() {
    let mut cluster = Cluster::new(3, 1);
    for value in ["a", "b", "c"] {
        cluster.produce(value);
    }
    cluster.settle();
    cluster.kill(3, false);
    cluster.fence(3);
    cluster.partitioned = vec![2];
    cluster.settle();
    let now = cluster.now;
    cluster.node(1).delete_records(now, 2);
    cluster.settle();
    assert_eq!((cluster.log(1), cluster.node(1).deleted.len()), (vec!["c".to_owned()], 0));
    cluster.partitioned.clear();
    cluster.settle();
    assert_eq!((cluster.log(2), cluster.node(1).deleted.as_slice()), (vec!["c".to_owned()], &[Ok(Offset(2))][..]));
    cluster.partitioned = vec![2];
    cluster.node(1).delete_records(now, 3);
    cluster.pass(Duration::from_secs(6));
    assert_eq!(cluster.node(1).deleted[1..], [Err(ErrorCode::RequestTimedOut)]);
}

/// Regression: a follower reported its log start offset before that was durable. The deletion was acknowledged, the
/// follower's fsync failed, and the records reappeared when it became leader.
#[test]
fn records_are_deleted_when_that_is_durable_on_every_broker_that_runs() {
    let mut cluster = Cluster::new(2, 1);
    for value in ["a", "b", "c"] {
        cluster.produce(value);
    }
    cluster.settle();
    cluster.stuck_disks = vec![2];
    let now = cluster.now;
    cluster.node(1).delete_records(now, 2);
    cluster.settle();
    assert_eq!(cluster.node(1).deleted.len(), 0);
    cluster.stuck_disks.clear();
    cluster.settle();
    assert_eq!(cluster.node(1).deleted.as_slice(), &[Ok(Offset(2))]);
    cluster.kill(2, true);
    cluster.start(2);
    cluster.settle();
    assert_eq!(cluster.log(2), ["c".to_owned()]);
}

/// Regression: records were deleted while a follower was down. It joined the ISR with its first fetch and became
/// leader, and the records reappeared.
#[test]
fn a_follower_joins_the_isr_only_when_it_has_deleted_what_its_leader_has() {
    let mut cluster = Cluster::new(2, 1);
    for value in ["a", "b", "c"] {
        cluster.produce(value);
    }
    cluster.settle();
    cluster.kill(2, false);
    cluster.fence(2);
    cluster.settle();
    let now = cluster.now;
    cluster.node(1).delete_records(now, 2);
    cluster.settle();
    assert_eq!(cluster.node(1).deleted.as_slice(), &[Ok(Offset(2))]);
    cluster.stuck_disks = vec![2];
    cluster.start(2);
    cluster.settle();
    while cluster.node(2).is_syncing() && cluster.log(2) != ["c"] {
        cluster.end_syncs_of(2, 1);
        cluster.settle();
    }
    assert_eq!((cluster.log(2), cluster.isr()), (vec!["c".to_owned()], vec![1]), "the deletion is not durable there");
    cluster.stuck_disks.clear();
    cluster.pass(Duration::from_secs(1));
    assert_eq!(cluster.isr(), [1, 2]);
}

/// Regression: a follower had restarted with an empty log. An uncleanly elected leader had a batch across that offset,
/// which the follower rejected forever.
#[test]
fn an_empty_log_that_begins_inside_a_batch_of_its_leader_begins_again() {
    let mut cluster = Cluster::new(3, 1);
    for id in [2, 3] {
        cluster.kill(id, false);
        cluster.fence(id);
    }
    cluster.produce_at(1, "lost", Acks::Leader);
    cluster.settle();
    let now = cluster.now;
    cluster.node(1).delete_records(now, 1);
    cluster.start(2);
    cluster.pass(Duration::from_secs(1));
    assert_eq!(cluster.node(2).replica().log.start_offset(), Offset(1));
    cluster.kill(1, false);
    cluster.kill(2, false);
    (cluster.shown, cluster.acknowledged) = Default::default();
    cluster.start(3);
    cluster.controller.elect_uncleanly(3);
    cluster.publish();
    cluster.settle();
    let now = cluster.now;
    cluster.node(3).produce_batch(now, &["a", "b"]);
    cluster.start(2);
    cluster.pass(Duration::from_secs(2));
    assert_eq!(cluster.log(2), ["a", "b"]);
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
fn a_follower_whose_end_lies_before_the_leaders_log_begins_again() {
    let mut cluster = Cluster::new(2, 1);
    cluster.produce("a");
    cluster.settle();
    cluster.kill(2, false);
    cluster.fence(2);
    for value in ["b", "c", "d"] {
        cluster.produce(value);
    }
    cluster.settle();
    let now = cluster.now;
    cluster.node(1).delete_records(now, 3);
    cluster.settle();
    cluster.start(2);
    cluster.pass(Duration::from_secs(1));
    assert_eq!((cluster.log(2), cluster.isr()), (vec!["d".to_owned()], vec![1, 2]));
    let over = Event::ReplicaStartedOver { partition: PARTITION, topic: "t".to_owned(), at: Offset(3) };
    assert!(cluster.node(2).events.contains(&over));
    for loses_power in [false, true] {
        cluster.kill(2, loses_power);
        cluster.start(2);
        cluster.pass(Duration::from_secs(1));
        assert_eq!((cluster.log(2), cluster.isr()), (vec!["d".to_owned()], vec![1, 2]));
    }
}

/// Regression: a log was renamed for a restart, and the process was killed before its recovery point was durably reset.
/// The broker then halted on the missing directory at every start.
#[test]
fn a_log_that_was_renamed_when_the_process_ended_begins_again() {
    let mut cluster = Cluster::new(2, 1);
    for value in ["a", "b", "c", "d"] {
        cluster.produce(value);
        cluster.settle();
    }
    for loses_power in [false, true] {
        cluster.fence(2);
        cluster.node(2).restart_log();
        cluster.kill(2, loses_power);
        cluster.start(2);
        cluster.pass(Duration::from_secs(1));
        assert_eq!((cluster.log(2).len(), cluster.isr()), (4, vec![1, 2]), "power lost: {loses_power}");
    }
}

/// Regression: a follower restarted its log at the leader's log start offset, in the middle of a batch. It received the
/// whole batch, which began below its log end offset, and rejected it forever.
#[test]
fn a_follower_begins_again_with_the_whole_batch_that_holds_the_start_of_the_leaders_log() {
    let mut cluster = Cluster::new(2, 1);
    cluster.produce("a");
    cluster.settle();
    cluster.kill(2, false);
    cluster.fence(2);
    let now = cluster.now;
    cluster.node(1).produce_batch(now, &["b", "c", "d"]);
    cluster.settle();
    cluster.node(1).delete_records(now, 3);
    cluster.settle();
    for leader_restarts in [false, true] {
        if leader_restarts {
            cluster.kill(1, true);
            cluster.start(1);
            cluster.settle();
        }
        cluster.node(2).lose_disk();
        cluster.start(2);
        cluster.pass(Duration::from_secs(1));
        let log = &cluster.node(2).replica().log;
        assert_eq!((log.start_offset(), log.end_offset(), cluster.isr()), (Offset(3), Offset(4), vec![1, 2]));
        let over = Event::ReplicaStartedOver { partition: PARTITION, topic: "t".to_owned(), at: Offset(1) };
        assert!(std::mem::take(&mut cluster.node(2).events).contains(&over));
        cluster.kill(2, true);
        cluster.fence(2);
    }
}

/// Regression: the leader's log started in the middle of the first batch of its epoch, and it reported that offset as
/// the epoch's start. The follower kept its own records at the batch's first offsets, and received the whole batch
/// forever.
#[test]
fn a_follower_diverges_from_its_leader_before_the_batch_that_holds_the_start_of_the_leaders_log() {
    let mut cluster = Cluster::new(2, 1);
    cluster.produce("a");
    cluster.settle();
    cluster.partitioned = vec![1, 2];
    ["x", "y", "z"].iter().for_each(|value| cluster.produce(value));
    cluster.settle();
    cluster.kill(1, false);
    cluster.fence(1);
    cluster.elect(2);
    cluster.settle();
    let now = cluster.now;
    cluster.node(2).produce_batch(now, &["b", "c", "d"]);
    cluster.settle();
    cluster.node(2).delete_records(now, 3);
    cluster.settle();
    cluster.partitioned.clear();
    cluster.start(1);
    cluster.pass(Duration::from_secs(1));
    let log = &cluster.node(1).replica().log;
    assert_eq!((log.start_offset(), log.end_offset(), cluster.isr()), (Offset(3), Offset(4), vec![1, 2]));
    assert_eq!(cluster.node(2).end_of_epoch(0), Some(Offset(3)), "clients are told of no offset that they cannot read");
}

#[test]
fn all_brokers_lose_power_at_once_and_nothing_acknowledged_is_lost() {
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

/// All of them, by name.
#[cfg(planted)]
pub(super) const SCENARIOS: &[(&str, fn())] = &[
    (
        "a_record_is_acknowledged_when_every_member_of_the_isr_has_synced_it",
        a_record_is_acknowledged_when_every_member_of_the_isr_has_synced_it,
    ),
    (
        "a_record_is_acknowledged_only_when_the_leader_has_synced_it_too",
        a_record_is_acknowledged_only_when_the_leader_has_synced_it_too,
    ),
    (
        "consumers_see_what_the_isr_has_on_the_leader_and_on_followers",
        consumers_see_what_the_isr_has_on_the_leader_and_on_followers,
    ),
    (
        "a_consumer_is_sent_to_a_closer_replica_that_has_what_it_wants",
        a_consumer_is_sent_to_a_closer_replica_that_has_what_it_wants,
    ),
    ("a_follower_does_not_show_what_it_only_has", a_follower_does_not_show_what_it_only_has),
    (
        "a_follower_that_lags_leaves_the_isr_and_what_waits_for_it_is_acknowledged",
        a_follower_that_lags_leaves_the_isr_and_what_waits_for_it_is_acknowledged,
    ),
    (
        "what_waits_for_the_only_follower_is_acknowledged_when_that_leaves_the_isr",
        what_waits_for_the_only_follower_is_acknowledged_when_that_leaves_the_isr,
    ),
    ("a_follower_without_anything_to_fetch_stays_in_the_isr", a_follower_without_anything_to_fetch_stays_in_the_isr),
    (
        "the_high_watermark_stays_while_the_isr_is_smaller_than_the_minimum",
        the_high_watermark_stays_while_the_isr_is_smaller_than_the_minimum,
    ),
    (
        "a_replica_whose_addition_is_not_answered_yet_counts_already",
        a_replica_whose_addition_is_not_answered_yet_counts_already,
    ),
    (
        "a_follower_truncates_what_its_new_leader_does_not_have_and_nothing_else",
        a_follower_truncates_what_its_new_leader_does_not_have_and_nothing_else,
    ),
    (
        "logs_that_diverged_in_an_epoch_that_the_leader_does_not_know_are_brought_together",
        logs_that_diverged_in_an_epoch_that_the_leader_does_not_know_are_brought_together,
    ),
    (
        "a_leader_that_lost_its_tail_and_leads_again_is_looked_at_as_closely_as_another",
        a_leader_that_lost_its_tail_and_leads_again_is_looked_at_as_closely_as_another,
    ),
    (
        "a_follower_in_an_earlier_epoch_gets_nothing_and_counts_for_nothing",
        a_follower_in_an_earlier_epoch_gets_nothing_and_counts_for_nothing,
    ),
    (
        "a_follower_that_had_everything_in_an_earlier_epoch_does_not_count_in_the_next",
        a_follower_that_had_everything_in_an_earlier_epoch_does_not_count_in_the_next,
    ),
    ("a_response_of_an_earlier_leader_is_not_applied", a_response_of_an_earlier_leader_is_not_applied),
    (
        "a_truncation_that_was_decided_in_an_earlier_epoch_is_cancelled",
        a_truncation_that_was_decided_in_an_earlier_epoch_is_cancelled,
    ),
    (
        "a_response_parked_in_one_epoch_is_not_given_in_the_next",
        a_response_parked_in_one_epoch_is_not_given_in_the_next,
    ),
    (
        "what_a_restarted_follower_finds_in_the_page_cache_counts_only_after_a_sync",
        what_a_restarted_follower_finds_in_the_page_cache_counts_only_after_a_sync,
    ),
    (
        "an_epoch_without_records_leaves_no_trace_in_its_leaders_log",
        an_epoch_without_records_leaves_no_trace_in_its_leaders_log,
    ),
    (
        "records_are_deleted_when_every_broker_that_runs_has_deleted_them",
        records_are_deleted_when_every_broker_that_runs_has_deleted_them,
    ),
    (
        "records_are_deleted_when_that_is_durable_on_every_broker_that_runs",
        records_are_deleted_when_that_is_durable_on_every_broker_that_runs,
    ),
    (
        "a_follower_whose_end_lies_before_the_leaders_log_begins_again",
        a_follower_whose_end_lies_before_the_leaders_log_begins_again,
    ),
    (
        "a_follower_begins_again_with_the_whole_batch_that_holds_the_start_of_the_leaders_log",
        a_follower_begins_again_with_the_whole_batch_that_holds_the_start_of_the_leaders_log,
    ),
    (
        "a_follower_diverges_from_its_leader_before_the_batch_that_holds_the_start_of_the_leaders_log",
        a_follower_diverges_from_its_leader_before_the_batch_that_holds_the_start_of_the_leaders_log,
    ),
    (
        "all_brokers_lose_power_at_once_and_nothing_acknowledged_is_lost",
        all_brokers_lose_power_at_once_and_nothing_acknowledged_is_lost,
    ),
    (
        "a_direct_append_waits_for_its_sync_after_a_switch_to_the_page_cache",
        a_direct_append_waits_for_its_sync_after_a_switch_to_the_page_cache,
    ),
];

/// Regression: a former leader returned with batches that no other replica had, at offsets that were deleted by then.
/// It truncated only to the leader's log start offset, and kept the batches in its producer state. Once it led again,
/// it acknowledged their retries as duplicates, and they were lost.
#[test]
fn a_replica_that_diverges_below_the_leaders_start_keeps_no_producer_state() {
    for own_records in [2, 3] {
        let mut cluster = Cluster::new(3, 2);
        cluster.partitioned = vec![1];
        let now = cluster.now;
        for sequence in 0..own_records {
            let mut builder = BatchBuilder::new(Compression::None).producer(5, 0, sequence);
            builder.push(&KafkaRecord { value: Some("unreplicated".into()), ..KafkaRecord::default() });
            cluster.node(1).append_unchecked(now, &builder.build());
        }
        cluster.settle();
        cluster.kill(1, false);
        cluster.fence(1);
        cluster.settle();
        ["a", "b", "c"].into_iter().for_each(|value| cluster.produce(value));
        cluster.pass(Duration::from_secs(2));
        let now = cluster.now;
        cluster.node(2).delete_records(now, 2);
        cluster.pass(Duration::from_secs(2));
        cluster.partitioned.clear();
        cluster.start(1);
        cluster.pass(Duration::from_secs(5));
        assert_eq!((cluster.isr().len(), cluster.high_watermark(1)), (3, 3));
        assert_eq!(cluster.node(1).replica().log.describe_producers(), []);
    }
}

/// A truncation would leave the follower without the records that only it has deleted.
#[test]
fn a_follower_that_diverges_below_its_own_start_replicates_the_whole_log() {
    let mut cluster = Cluster::new(2, 1);
    cluster.produce("a");
    cluster.settle();
    cluster.kill(2, false);
    cluster.fence(2);
    cluster.settle();

    let now = cluster.now;
    for value in ["b", "c", "d"] {
        cluster.produce_at(1, value, Acks::Leader);
    }
    cluster.settle();
    cluster.node(1).delete_records(now, 3);
    cluster.settle();
    assert_eq!(cluster.log(1), ["d"]);

    cluster.kill(1, false);
    cluster.fence(1);
    cluster.start(2);
    cluster.controller.elect_uncleanly(2);
    cluster.start(1);
    cluster.pass(Duration::from_secs(2));
    assert_eq!([cluster.log(1), cluster.log(2)], [["a"]; 2]);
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

/// A direct append is only in the process's memory, where `kill -9` would lose it.
#[test]
fn a_direct_append_waits_for_its_sync_after_a_switch_to_the_page_cache() {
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
