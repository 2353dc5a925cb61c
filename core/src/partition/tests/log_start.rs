//! Scenarios in which the log start offset moves.

use super::*;
use crate::message::{FetchingReplica, PartitionRequest};

/// A follower that knows of no committed record.
fn follower(broker: i32) -> FetchingReplica {
    FetchingReplica {
        broker: BrokerId(broker),
        broker_epoch: 0,
        log_start_offset: Offset(0),
        high_watermark: Offset(0),
        synced_offset: None,
        damaged_in: None,
        wall: None,
    }
}

#[test]
pub(super) fn records_are_deleted_when_every_broker_that_runs_has_deleted_them() {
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
pub(super) fn records_are_deleted_when_that_is_durable_on_every_broker_that_runs() {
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

#[test]
pub(super) fn a_follower_whose_end_lies_before_the_leaders_log_begins_again() {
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
pub(super) fn a_follower_begins_again_with_the_whole_batch_that_holds_the_start_of_the_leaders_log() {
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
pub(super) fn a_follower_diverges_from_its_leader_before_the_batch_that_holds_the_start_of_the_leaders_log() {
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

/// Regression: a member of the ELR, whose last epoch the leader had deleted, was told to start over. It was killed
/// without a log, and was still eligible for leadership.
#[test]
fn an_eligible_replica_is_not_told_to_start_over() {
    let mut cluster = Cluster::new(2, 1);
    cluster.produce("a");
    cluster.settle();
    cluster.elect(1);
    cluster.settle();
    cluster.kill(2, false);
    cluster.fence(2);
    cluster.produce("b");
    cluster.settle();
    let now = cluster.now;
    cluster.node(1).delete_records(now, 1);
    cluster.settle();

    // Its fetch ends in the deleted epoch, and it does not know that its record is committed.
    let target =
        FetchTarget { replica: Some(follower(2)), last_fetched_epoch: Some(LeaderEpoch(0)), ..scenarios::consumer(1) };
    let leader = &cluster.node(1).partitions_mut().replicas.leaders[&PARTITION];
    assert!(leader.must_start_over(&target, &[]));
    assert!(!leader.must_start_over(&target, &[BrokerId(2)]));
}

/// Regression: a broker took over a leader's address and received its own fetches. Its clock, which was ahead, then
/// outvoted the only other one, and retention deleted records early.
#[test]
fn a_broker_that_receives_its_own_fetch_counts_its_clock_once() {
    let mut cluster = Cluster::new(2, 1);
    let correct = cluster.now;
    let ahead = Now { wall: WallMs(correct.wall.0 + 3_600_000), ..correct };
    cluster.kill(1, false);
    cluster.now = ahead;
    cluster.partitioned = vec![2];
    cluster.start(1);
    cluster.settle();

    for (broker, wall) in [(2, correct.wall), (1, ahead.wall)] {
        let replica = FetchingReplica { wall: Some(wall), ..follower(broker) };
        let targets = vec![FetchTarget { replica: Some(replica), ..scenarios::consumer(0) }];
        let probe = PartitionRequest::Probe { targets, watch: false, budget: None };
        let input = DataInput::Request(ShardId(1), Ticket(0), probe);
        cluster.node(1).data_mut().handle(ahead, input, &mut Outbox::default());
    }
    assert_eq!(cluster.node(1).partitions_mut().cleaning.clocks_mut().agreed(ahead).wall, correct.wall);
}
