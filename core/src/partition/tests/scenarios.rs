//! Replication, story by story.

use highwater_wire::Isolation;

use super::*;

/// Where a consumer reads.
fn consumer(offset: i64) -> FetchTarget {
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
fn a_leaders_gauges_tell_of_missing_replicas_and_then_of_too_few() {
    let mut world = World::new(3, 2);
    assert_eq!([world.node(1).gauges(), world.node(2).gauges()], [[1, 1, 0, 0], [1, 0, 0, 0]]);
    for (gone, expected) in [(3, [1, 1, 1, 0]), (2, [1, 1, 1, 1])] {
        world.kill(gone, false);
        world.fence(gone);
        world.settle();
        assert_eq!(world.node(1).gauges(), expected);
    }
}

#[test]
fn a_record_is_acknowledged_when_every_member_of_the_isr_has_synced_it() {
    let mut world = World::new(3, 2);
    world.stuck_disks = vec![3];
    world.produce("a");
    world.settle();
    assert_eq!(world.log(3), ["a"], "it is written there");
    assert_eq!((world.acknowledged().len(), world.high_watermark(1)), (0, 0), "but not synced");
    world.stuck_disks.clear();
    world.settle();
    assert_eq!(world.acknowledged(), ["a"]);
    assert_eq!([1, 2, 3].map(|id| world.high_watermark(id)), [1; 3], "followers hear of it without waiting");
    world.check_converged();
}

#[test]
fn a_record_is_acknowledged_only_when_the_leader_has_synced_it_too() {
    let mut world = World::new(2, 1);
    world.stuck_disks = vec![1];
    world.produce("a");
    world.settle();
    assert_eq!((world.log(2).len(), world.acknowledged().len()), (1, 0));
    world.stuck_disks.clear();
    world.settle();
    assert_eq!(world.acknowledged(), ["a"]);
}

#[test]
fn consumers_see_what_the_isr_has_on_the_leader_and_on_followers() {
    let mut world = World::new(2, 1);
    world.cut_off = vec![2];
    world.produce("a");
    world.settle();
    let now = world.now;
    assert!(world.node(1).consume(now, consumer(0)).records.is_empty(), "the follower may not have it");
    world.cut_off.clear();
    world.settle();
    for id in [1, 2] {
        let read = world.node(id).consume(now, consumer(0));
        assert_eq!(
            (read.code, read.records.len(), read.high_watermark),
            (ErrorCode::None, 1, Offset(1)),
            "broker {id}"
        );
    }
    let old = FetchTarget { leader_only: true, ..consumer(0) };
    assert_eq!(world.node(2).consume(now, old).code, ErrorCode::NotLeaderOrFollower, "older clients know only leaders");
    assert_eq!(world.node(2).consume(now, consumer(2)).code, ErrorCode::OffsetOutOfRange);
}

#[test]
fn a_consumer_is_sent_to_a_closer_replica_that_has_what_it_wants() {
    let mut world = World::new(3, 1);
    world.produce("a");
    world.settle();
    world.cut_off = vec![2];
    let now = world.now;
    let nearby = |offset| FetchTarget { nearby: Some(BrokerId(2)), ..consumer(offset) };
    let read = world.node(1).consume(now, nearby(1));
    assert_eq!((read.preferred_replica, read.records.len()), (Some(BrokerId(2)), 0));
    assert_eq!(world.node(1).consume(now, nearby(7)).code, ErrorCode::OffsetOutOfRange);
    world.produce("b");
    world.pass(3 * LAG_MAX);
    assert_eq!(world.isr(), [1, 3]);
    let read = world.node(1).consume(now, nearby(0));
    assert_eq!((read.preferred_replica, read.records.len()), (None, 1), "who has left the ISR may be far behind");
}

#[test]
fn a_follower_does_not_show_what_it_only_has() {
    let mut world = World::new(3, 1);
    world.stuck_disks = vec![3];
    world.produce("a");
    world.settle();
    let now = world.now;
    assert_eq!(world.log(2), ["a"]);
    assert!(world.node(2).consume(now, consumer(0)).records.is_empty());
    assert_eq!(
        world.node(2).consume(now, consumer(1)).code,
        ErrorCode::OffsetNotAvailable,
        "the leader may have shown it"
    );
}

#[test]
fn a_follower_that_lags_leaves_the_isr_and_what_waits_for_it_is_acknowledged() {
    let mut world = World::new(3, 2);
    world.cut_off = vec![3];
    world.produce("a");
    world.pass(LAG_MAX);
    assert_eq!((world.isr().as_slice(), world.acknowledged().len()), (&[1, 2, 3][..], 0));
    world.pass(LAG_MAX);
    assert_eq!((world.isr(), world.acknowledged()), (vec![1, 2], vec!["a"]));
    world.cut_off.clear();
    world.pass(Duration::from_secs(1));
    assert_eq!(world.isr(), [1, 2, 3], "it comes back when it has everything");
    world.check_converged();
}

#[test]
fn what_waits_for_the_only_follower_is_acknowledged_when_that_leaves_the_isr() {
    let mut world = World::new(2, 1);
    world.cut_off = vec![2];
    world.produce("a");
    world.pass(2 * LAG_MAX);
    assert_eq!((world.isr(), world.acknowledged()), (vec![1], vec!["a"]));
}

#[test]
fn a_follower_without_anything_to_fetch_stays_in_the_isr() {
    let mut world = World::new(2, 1);
    world.produce("a");
    world.pass(4 * LAG_MAX);
    assert_eq!(world.isr(), [1, 2]);
}

#[test]
fn the_high_watermark_stays_while_the_isr_is_smaller_than_the_minimum() {
    let mut world = World::new(3, 2);
    world.produce("a");
    world.settle();
    for id in [2, 3] {
        world.kill(id, false);
        world.fence(id);
    }
    world.settle();
    assert_eq!(world.isr(), [1]);
    world.produce("b");
    world.produce_at(1, "c", Acks::Leader);
    world.settle();
    assert_eq!(world.refused, [("b".to_owned(), ErrorCode::NotEnoughReplicas)]);
    assert_eq!((world.log(1).len(), world.high_watermark(1)), (2, 1), "what only one broker has is not shown");
    world.start(2);
    world.pass(Duration::from_secs(1));
    assert_eq!((world.isr(), world.high_watermark(1)), (vec![1, 2], 2));
}

#[test]
fn a_replica_whose_addition_is_not_answered_yet_counts_already() {
    let mut world = World::new(2, 1);
    world.kill(2, false);
    world.fence(2);
    world.produce("a");
    world.settle();
    assert_eq!(world.acknowledged(), ["a"]);
    world.start(2);
    world.uninformed = vec![1];
    // The leader knows of the new process only once it hears the metadata of its registration.
    let upto = world.controller.records().len();
    world.deliver(Message::Metadata { to: 1, upto });
    world.pass(Duration::from_secs(1));
    assert_eq!(world.isr(), [1, 2], "the controller has added it, and the leader has not heard");
    world.cut_off = vec![2];
    world.produce("b");
    world.settle();
    assert_eq!(world.acknowledged(), ["a"], "the controller could elect broker 2 now");
    world.uninformed.clear();
    world.cut_off.clear();
    world.pass(Duration::from_secs(1));
    assert_eq!(world.acknowledged(), ["a", "b"]);
}

#[test]
fn a_follower_cuts_what_its_new_leader_does_not_have_and_nothing_else() {
    let mut world = World::new(3, 1);
    world.produce("a");
    world.settle();
    // The followers have "b", but have not heard that it is committed; broker 2 alone has "x".
    world.produce("b");
    while world.acknowledged().len() < 2 {
        let at = world.network.iter().position(|message| {
            !matches!(message, Message::Fetched { response: Some(response), .. }
            if response.responses[0].partitions[0].high_watermark == 2)
        });
        match at {
            Some(at) => {
                let message = world.network.remove(at);
                world.deliver(message);
            }
            None => assert!(world.sync_any()),
        }
    }
    world.cut_off = vec![3];
    world.produce("x");
    world.settle();
    assert_eq!((world.log(2).len(), world.log(3).len()), (3, 2));
    world.kill(1, true);
    world.fence(1);
    world.elect(3);
    world.cut_off.clear();
    world.settle();
    assert_eq!(world.log(2), ["a", "b"], "cut by one record");
    let events = std::mem::take(&mut world.node(2).events);
    let cut = Event::ReplicaTruncated { partition: PARTITION, topic: "t".to_owned(), from: Offset(3), to: Offset(2) };
    assert!(events.contains(&cut));
    world.kill(3, true);
    world.fence(3);
    world.settle();
    world.check_acknowledged(2);
}

#[test]
fn logs_that_parted_in_an_epoch_that_the_leader_does_not_know_are_brought_together() {
    let mut world = World::new(2, 1);
    world.produce("a");
    world.settle();
    world.cut_off = vec![1, 2];
    world.produce("b");
    world.produce("c");
    world.settle();
    world.elect(2);
    world.settle();
    world.produce("x");
    world.settle();
    world.elect(1);
    world.settle();
    world.produce("d");
    world.settle();
    assert_eq!(
        (world.log(1), world.log(2)),
        (vec!["a".into(), "b".into(), "c".into(), "d".into()], vec!["a".into(), "x".into()])
    );
    world.cut_off.clear();
    world.pass(Duration::from_secs(1));
    assert_eq!(world.log(2), ["a", "b", "c", "d"]);
    world.check_converged();
}

#[test]
fn a_leader_that_lost_its_tail_and_leads_again_is_looked_at_as_closely_as_another() {
    let mut world = World::new(2, 1);
    world.produce("a");
    world.settle();
    world.stuck_disks = vec![1];
    world.produce("x");
    world.settle();
    assert_eq!(world.log(2), ["a", "x"], "the follower's disk is quicker");
    world.stuck_disks.clear();
    world.cut_off = vec![2];
    world.kill(1, true);
    world.start(1);
    world.settle();
    assert_eq!(world.log(1), ["a"]);
    world.produce("y");
    world.settle();
    world.cut_off.clear();
    world.pass(Duration::from_secs(1));
    assert_eq!(world.log(2), ["a", "y"]);
    world.check_converged();
}

#[test]
fn a_follower_in_an_earlier_epoch_gets_nothing_and_counts_for_nothing() {
    let mut world = World::new(2, 1);
    world.uninformed = vec![2];
    world.elect(1);
    world.settle();
    world.produce("a");
    world.pass(Duration::from_secs(1));
    assert_eq!((world.log(2).len(), world.acknowledged().len()), (0, 0), "it may have to cut its log first");
    world.uninformed.clear();
    world.pass(Duration::from_secs(1));
    assert_eq!(world.acknowledged(), ["a"]);
}

#[test]
fn a_follower_that_had_everything_in_an_earlier_epoch_does_not_count_in_the_next() {
    let mut world = World::new(2, 1);
    world.cut_off = vec![2];
    world.produce("a");
    world.settle();
    // The fetch that would count is under way in the first epoch when the second one begins.
    world.uninformed = vec![2];
    world.elect(1);
    world.settle();
    let fetch = ReplicaFetch {
        leader: BrokerId(1),
        number: FetchNumber(77),
        request: world.node(2).fetch_request(0, 1, Some(0)),
    };
    world.deliver(Message::Fetch { from: 2, start: 1, fetch });
    world.settle();
    assert_eq!(world.high_watermark(1), 0);
}

#[test]
fn an_answer_of_an_earlier_leader_is_not_applied() {
    let mut world = World::new(3, 1);
    world.cut_off = vec![2, 3];
    world.produce("x");
    world.settle();
    let late: Vec<Message> =
        world.network.extract_if(.., |message| matches!(message, Message::Fetched { to: 2, .. })).collect();
    assert_eq!(late.len(), 1, "the leader has answered, and the answer takes long");
    world.kill(1, true);
    world.fence(1);
    world.elect(3);
    world.cut_off.clear();
    world.settle();
    world.produce("y");
    late.into_iter().for_each(|message| world.deliver(message));
    world.pass(Duration::from_secs(1));
    assert_eq!((world.log(2), world.acknowledged()), (vec!["y".to_owned()], vec!["y"]));
}

#[test]
fn a_cut_that_was_decided_in_an_earlier_epoch_is_called_off() {
    let mut world = World::new(3, 1);
    world.cut_off = vec![3];
    world.produce("x");
    world.settle();
    world.stuck_disks = vec![2];
    world.cut_off = vec![1];
    world.elect(3);
    world.settle();
    assert_eq!(world.log(2), ["x"], "the cut waits for a sync");
    world.elect(2);
    world.settle();
    world.stuck_disks.clear();
    world.cut_off.clear();
    world.pass(Duration::from_secs(1));
    assert_eq!(world.log(2), ["x"], "who leads does not cut");
    world.check_converged();
}

/// A world of the simulator found it: power was lost after a cut and brought the records back that had been cut, below those of the
/// next segment. Both epochs were in order, so that no leader could see that the log parted from its own.
#[test]
fn a_follower_appends_nothing_before_its_cut_is_durable() {
    let mut world = World::new(3, 1);
    world.cut_off = vec![3];
    world.produce("x");
    world.settle();
    world.stuck_disks = vec![2];
    world.cut_off = vec![1];
    world.elect(3);
    world.settle();
    world.produce("y");
    world.settle();
    assert_eq!(world.log(2), ["x"], "the cut waits for a sync");
    world.end_syncs_of(2, 1);
    assert_eq!(world.log(2), Vec::<String>::new(), "what follows waits for another one");
    world.end_syncs_of(2, 1);
    assert_eq!(world.log(2), ["y"]);
}

#[test]
fn an_answer_parked_in_one_epoch_is_not_given_in_the_next() {
    let mut world = World::new(2, 1);
    world.cut_off = vec![2];
    world.produce("a");
    world.settle();
    world.elect(1);
    world.settle();
    assert_eq!(world.refused, [("a".to_owned(), ErrorCode::NotLeaderOrFollower)]);
    world.cut_off.clear();
    world.pass(Duration::from_secs(1));
    assert_eq!((world.high_watermark(1), world.acknowledged().len()), (1, 0));
}

#[test]
fn what_a_restarted_follower_finds_in_the_page_cache_counts_only_after_a_sync() {
    let mut world = World::new(2, 1);
    world.stuck_disks = vec![2];
    world.produce("a");
    world.settle();
    assert_eq!(world.log(2), ["a"]);
    world.kill(2, false);
    world.start(2);
    world.settle();
    assert_eq!((world.log(2), world.acknowledged().len()), (vec!["a".to_owned()], 0));
    world.kill(2, true);
    world.stuck_disks.clear();
    world.start(2);
    world.pass(Duration::from_secs(1));
    assert_eq!(world.acknowledged().len() + world.refused.len(), 1);
    world.check_converged();
}

/// Random histories found it: broker 2 had begun an epoch where its log ended, and took the records of the epoch before
/// that it got afterwards for that one's.
#[test]
fn an_epoch_without_records_leaves_no_trace_in_its_leaders_log() {
    let mut world = World::new(3, 1);
    world.cut_off = vec![2];
    world.produce("a");
    world.settle();
    world.elect(2);
    world.settle();
    world.elect(1);
    world.cut_off = vec![3];
    world.settle();
    assert_eq!(world.log(2), ["a"]);
    world.elect(2);
    world.cut_off.clear();
    world.pass(Duration::from_secs(1));
    world.check_converged();
    assert!(
        world
            .nodes
            .values()
            .all(|node| !node.events.iter().any(|event| matches!(event, Event::ReplicaTruncated { .. })))
    );
}

#[test]
fn records_are_deleted_when_every_broker_that_runs_has_deleted_them() {
    let mut world = World::new(3, 1);
    for value in ["a", "b", "c"] {
        world.produce(value);
    }
    world.settle();
    world.kill(3, false);
    world.fence(3);
    world.cut_off = vec![2];
    world.settle();
    let now = world.now;
    world.node(1).delete_records(now, 2);
    world.settle();
    assert_eq!((world.log(1), world.node(1).deleted.len()), (vec!["c".to_owned()], 0));
    world.cut_off.clear();
    world.settle();
    assert_eq!((world.log(2), world.node(1).deleted.as_slice()), (vec!["c".to_owned()], &[Ok(Offset(2))][..]));
    world.cut_off = vec![2];
    world.node(1).delete_records(now, 3);
    world.pass(Duration::from_secs(6));
    assert_eq!(world.node(1).deleted[1..], [Err(ErrorCode::RequestTimedOut)]);
}

/// A follower told where its log started before that was durable. The deletion was acknowledged, the follower's sync failed,
/// and when it led the records were back.
#[test]
fn records_are_deleted_when_that_is_durable_on_every_broker_that_runs() {
    let mut world = World::new(2, 1);
    for value in ["a", "b", "c"] {
        world.produce(value);
    }
    world.settle();
    world.stuck_disks = vec![2];
    let now = world.now;
    world.node(1).delete_records(now, 2);
    world.settle();
    assert_eq!(world.node(1).deleted.len(), 0);
    world.stuck_disks.clear();
    world.settle();
    assert_eq!(world.node(1).deleted.as_slice(), &[Ok(Offset(2))]);
    world.kill(2, true);
    world.start(2);
    world.settle();
    assert_eq!(world.log(2), ["c".to_owned()]);
}

/// Records were deleted while a follower was down. It joined the ISR with its first fetch and led: the records were back.
#[test]
fn a_follower_joins_the_isr_only_when_it_has_deleted_what_its_leader_has() {
    let mut world = World::new(2, 1);
    for value in ["a", "b", "c"] {
        world.produce(value);
    }
    world.settle();
    world.kill(2, false);
    world.fence(2);
    world.settle();
    let now = world.now;
    world.node(1).delete_records(now, 2);
    world.settle();
    assert_eq!(world.node(1).deleted.as_slice(), &[Ok(Offset(2))]);
    world.stuck_disks = vec![2];
    world.start(2);
    world.settle();
    while world.node(2).is_syncing() && world.log(2) != ["c"] {
        world.end_syncs_of(2, 1);
        world.settle();
    }
    assert_eq!((world.log(2), world.isr()), (vec!["c".to_owned()], vec![1]), "the deletion is not durable there");
    world.stuck_disks.clear();
    world.pass(Duration::from_secs(1));
    assert_eq!(world.isr(), [1, 2]);
}

/// A follower had begun again, with an empty log. A leader that was elected uncleanly had a batch across that offset, which the
/// follower refused for ever.
#[test]
fn an_empty_log_that_begins_inside_a_batch_of_its_leader_begins_again() {
    let mut world = World::new(3, 1);
    for id in [2, 3] {
        world.kill(id, false);
        world.fence(id);
    }
    world.produce_at(1, "lost", Acks::Leader);
    world.settle();
    let now = world.now;
    world.node(1).delete_records(now, 1);
    world.start(2);
    world.pass(Duration::from_secs(1));
    assert_eq!(world.node(2).replica().log.start_offset(), Offset(1));
    world.kill(1, false);
    world.kill(2, false);
    (world.shown, world.acknowledged) = Default::default();
    world.start(3);
    world.controller.elect_uncleanly(3);
    world.publish();
    world.settle();
    let now = world.now;
    world.node(3).produce_batch(now, &["a", "b"]);
    world.start(2);
    world.pass(Duration::from_secs(2));
    assert_eq!(world.log(2), ["a", "b"]);
}

/// A leader proposed a follower that was fenced meanwhile. After the refusal nothing looked at the high watermark again.
#[test]
fn a_record_waits_no_longer_for_a_member_that_the_controller_has_refused() {
    let mut world = World::new(2, 1);
    world.kill(2, false);
    world.fence(2);
    world.settle();
    world.holds_proposals = true;
    world.start(2);
    world.settle();
    world.kill(2, false);
    world.fence(2);
    world.produce("a");
    world.settle();
    assert_eq!(world.acknowledged().len(), 0, "the proposed member may be in the ISR");
    world.holds_proposals = false;
    world.settle();
    assert_eq!(world.acknowledged(), ["a"]);
}

#[test]
fn a_follower_whose_end_lies_before_the_leaders_log_begins_again() {
    let mut world = World::new(2, 1);
    world.produce("a");
    world.settle();
    world.kill(2, false);
    world.fence(2);
    for value in ["b", "c", "d"] {
        world.produce(value);
    }
    world.settle();
    let now = world.now;
    world.node(1).delete_records(now, 3);
    world.settle();
    world.start(2);
    world.pass(Duration::from_secs(1));
    assert_eq!((world.log(2), world.isr()), (vec!["d".to_owned()], vec![1, 2]));
    let over = Event::ReplicaStartedOver { partition: PARTITION, topic: "t".to_owned(), at: Offset(3) };
    assert!(world.node(2).events.contains(&over));
    for loses_power in [false, true] {
        world.kill(2, loses_power);
        world.start(2);
        world.pass(Duration::from_secs(1));
        assert_eq!((world.log(2), world.isr()), (vec!["d".to_owned()], vec![1, 2]));
    }
}

/// A log had been put aside to begin again, and the process was killed before it was durable that nothing of it counted: its
/// directory was missed when the broker started, and it halted, again and again.
#[test]
fn a_log_that_was_put_aside_when_the_process_ended_begins_again() {
    let mut world = World::new(2, 1);
    for value in ["a", "b", "c", "d"] {
        world.produce(value);
        world.settle();
    }
    for loses_power in [false, true] {
        world.fence(2);
        let now = world.now;
        world.node(2).put_log_aside(now);
        world.kill(2, loses_power);
        world.start(2);
        world.pass(Duration::from_secs(1));
        assert_eq!((world.log(2).len(), world.isr()), (4, vec![1, 2]), "power lost: {loses_power}");
    }
}

/// The leader's log started in the middle of a batch, which is where a follower began again: it was sent the whole batch,
/// from before the end of its own log, and refused it for ever.
#[test]
fn a_follower_begins_again_with_the_whole_batch_that_holds_the_start_of_the_leaders_log() {
    let mut world = World::new(2, 1);
    world.produce("a");
    world.settle();
    world.kill(2, false);
    world.fence(2);
    let now = world.now;
    world.node(1).produce_batch(now, &["b", "c", "d"]);
    world.settle();
    world.node(1).delete_records(now, 3);
    world.settle();
    for leader_restarts in [false, true] {
        if leader_restarts {
            world.kill(1, true);
            world.start(1);
            world.settle();
        }
        world.node(2).lose_disk();
        world.start(2);
        world.pass(Duration::from_secs(1));
        let log = &world.node(2).replica().log;
        assert_eq!((log.start_offset(), log.end_offset(), world.isr()), (Offset(3), Offset(4), vec![1, 2]));
        let over = Event::ReplicaStartedOver { partition: PARTITION, topic: "t".to_owned(), at: Offset(1) };
        assert!(std::mem::take(&mut world.node(2).events).contains(&over));
        world.kill(2, true);
        world.fence(2);
    }
}

/// The leader's log started in the middle of the first batch of its epoch, and the epoch with it, as the follower was told: that kept
/// the records of its own that had the batch's first offsets, and was then sent the whole batch for ever.
#[test]
fn a_follower_parts_from_its_leader_before_the_batch_that_holds_the_start_of_the_leaders_log() {
    let mut world = World::new(2, 1);
    world.produce("a");
    world.settle();
    world.cut_off = vec![1, 2];
    ["x", "y", "z"].iter().for_each(|value| world.produce(value));
    world.settle();
    world.kill(1, false);
    world.fence(1);
    world.elect(2);
    world.settle();
    let now = world.now;
    world.node(2).produce_batch(now, &["b", "c", "d"]);
    world.settle();
    world.node(2).delete_records(now, 3);
    world.settle();
    world.cut_off.clear();
    world.start(1);
    world.pass(Duration::from_secs(1));
    let log = &world.node(1).replica().log;
    assert_eq!((log.start_offset(), log.end_offset(), world.isr()), (Offset(3), Offset(4), vec![1, 2]));
    assert_eq!(world.node(2).end_of_epoch(0), Some(Offset(3)), "clients are told of no offset that they cannot read");
}

#[test]
fn all_brokers_lose_power_at_once_and_nothing_acknowledged_is_lost() {
    let mut world = World::new(3, 2);
    for round in 0..5 {
        for at in 0..4 {
            world.produce(&format!("{round}.{at}"));
        }
        for _ in 0..6 * round {
            if !world.network.is_empty() {
                let message = world.network.remove(0);
                world.deliver(message);
            }
            world.sync_any();
        }
        (1..=3).for_each(|id| world.kill(id, true));
        (1..=3).for_each(|id| world.start(id));
        world.pass(Duration::from_secs(1));
        world.check_converged();
    }
    assert!(!world.acknowledged.is_empty());
}

/// All of them, by name.
#[cfg(planted)]
pub(super) const STORIES: &[(&str, fn())] = &[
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
        "a_follower_cuts_what_its_new_leader_does_not_have_and_nothing_else",
        a_follower_cuts_what_its_new_leader_does_not_have_and_nothing_else,
    ),
    (
        "logs_that_parted_in_an_epoch_that_the_leader_does_not_know_are_brought_together",
        logs_that_parted_in_an_epoch_that_the_leader_does_not_know_are_brought_together,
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
    ("an_answer_of_an_earlier_leader_is_not_applied", an_answer_of_an_earlier_leader_is_not_applied),
    (
        "a_cut_that_was_decided_in_an_earlier_epoch_is_called_off",
        a_cut_that_was_decided_in_an_earlier_epoch_is_called_off,
    ),
    ("an_answer_parked_in_one_epoch_is_not_given_in_the_next", an_answer_parked_in_one_epoch_is_not_given_in_the_next),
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
        "a_follower_parts_from_its_leader_before_the_batch_that_holds_the_start_of_the_leaders_log",
        a_follower_parts_from_its_leader_before_the_batch_that_holds_the_start_of_the_leaders_log,
    ),
    (
        "all_brokers_lose_power_at_once_and_nothing_acknowledged_is_lost",
        all_brokers_lose_power_at_once_and_nothing_acknowledged_is_lost,
    ),
];

#[test]
fn a_replica_outside_of_the_isr_catches_up_no_faster_than_the_throttle_of_either_side_allows() {
    for side in ["leader", "follower"] {
        let mut world = World::new(3, 1);
        world.cut_off = vec![3];
        // Two answers' worth.
        for record in 0..15 {
            world.produce(&format!("{record} {}", "x".repeat(100_000)));
        }
        world.pass(3 * LAG_MAX);
        assert_eq!((world.isr(), world.acknowledged().len()), (vec![1, 2], 15));
        world.controller.throttle(side, 100_000);
        world.publish();
        world.cut_off.clear();
        world.pass(Duration::from_secs(5));
        assert!((1..15).contains(&world.log(3).len()), "one answer came, and used up ten seconds of the {side}'s rate");
        world.produce("new");
        world.settle();
        assert_eq!(world.acknowledged().len(), 16, "who is in sync does not wait");
        world.pass(Duration::from_secs(12));
        assert_eq!(world.isr(), [1, 2, 3]);
        world.check_converged();
    }
}

/// A sole replica has no ISR to change, so it never told that it had recovered.
#[test]
fn a_leader_says_that_it_serves_after_an_unclean_election() {
    for brokers in [1, 2] {
        let mut world = World::new(brokers, 1);
        world.uninformed = (1..=brokers).collect();
        world.controller.elect_uncleanly(1);
        assert!(world.controller.is_recovering());
        world.uninformed.clear();
        world.publish();
        world.settle();
        assert!(!world.controller.is_recovering());
        assert_eq!(world.controller.isr().len(), brokers as usize, "the other one has joined again");
        world.produce("a");
        world.settle();
        assert_eq!(world.acknowledged(), ["a"]);
    }
}

/// A topic was to be synced from now on. A follower that had only written what was acknowledged before had nothing new to
/// sync, and lost it with the power.
#[test]
fn a_leader_tells_when_all_have_synced_what_was_only_written() {
    let mut world = World::new(2, 1);
    world.controller.set_flush("page-cache");
    world.publish();
    world.settle();
    world.stuck_disks = vec![2];
    world.produce("a");
    world.settle();
    assert_eq!(world.acknowledged(), ["a"]);
    world.controller.set_flush("sync");
    world.publish();
    world.settle();
    assert!(world.controller.is_cached(), "one of them has only written it");
    world.stuck_disks.clear();
    world.pass(Duration::from_secs(1));
    assert!(!world.controller.is_cached());
    assert_eq!(world.controller.isr(), [1, 2]);
}

/// The time to repeat an earlier proposal came while a later one was on its way, which so went out twice. One attempt was refused, and
/// the leader waited for the proposed member no more; the other one made it a member.
#[test]
fn a_proposal_is_not_sent_again_before_it_is_answered() {
    let is_proposal = |message: &Message| matches!(message, Message::Alter { .. });
    let mut world = World::new(3, 1);
    world.holds_proposals = true;
    world.kill(3, false);
    world.fence(3);
    world.start(3);
    world.settle();
    let Some(Message::Alter { from, start, ticket, .. }) = world.network.extract_if(.., |m| is_proposal(m)).next()
    else {
        panic!("broker 3 has caught up, and is proposed")
    };
    let response = AlterPartitionResponse { error_code: ErrorCode::RequestTimedOut.code(), ..Default::default() };
    world.deliver(Message::Altered { to: from, start, ticket, response });
    world.fence(2);
    world.settle();
    world.pass(2 * crate::limits::ALTER_PARTITION_RETRY);
    assert_eq!(world.network.iter().filter(|message| is_proposal(message)).count(), 1);
}
