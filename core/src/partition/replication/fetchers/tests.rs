//! Fetch loops without logs: which requests they send, and which responses they use.

use std::time::Duration;

use highwater_wire::fetch::{FetchableTopicResponse, PartitionData};
use highwater_wire::{ErrorCode, Uuid};

use super::*;
use crate::config::FetcherConfig;
use crate::ids::{PartitionIndex, TopicId};

const LEADER: BrokerId = BrokerId(2);
const ME: Identity = Identity { broker: BrokerId(1), broker_epoch: 40, wall: WallMs(7) };
const BACKOFF: Duration = Duration::from_millis(100);
const START: Instant = Instant(1_000_000_000);

fn partition(index: i32) -> PartitionId {
    PartitionId { topic: TopicId(7), index: PartitionIndex(index) }
}

fn at(offset: i64) -> Position {
    Position {
        damaged_in: None,
        is_lag_unknown: false,
        leader_epoch: LeaderEpoch(3),
        offset: Offset(offset),
        counted: Offset(offset),
        last_fetched_epoch: None,
        log_start_offset: Offset(0),
        high_watermark: Offset(0),
    }
}

fn ahead(counted: i64, offset: i64) -> Position {
    Position { counted: Offset(counted), ..at(offset) }
}

/// Fetch loops that follow broker 2 in some partitions.
fn fetchers(partitions: i32) -> ReplicaFetchers {
    let config = FetcherConfig {
        wait_max: Duration::from_millis(500),
        min_bytes: 1,
        partition_bytes_max: 1000,
        response_bytes_max: 5000,
        backoff: BACKOFF,
    };
    let mut fetchers = ReplicaFetchers::new(config);
    (0..partitions).for_each(|index| fetchers.assign(partition(index), LEADER, LeaderEpoch(3)));
    fetchers
}

/// A request: its number, its session's id and epoch, the partitions that it names, and those that it forgets.
type SentRequest = (FetchNumber, (i32, i32), Vec<i32>, Vec<i32>);

/// The one request that can be sent.
fn next_request(fetchers: &mut ReplicaFetchers, now: Instant, offset: i64) -> Option<SentRequest> {
    let mut fetches = fetchers.poll(now, ME, |_| Some(at(offset)));
    fetchers.check();
    let fetch = fetches.pop()?;
    assert_eq!((fetches.len(), fetch.leader), (0, LEADER), "one request for each leader");
    let ReplicaFetch { number, request, .. } = fetch;
    assert_eq!((request.replica_state.replica_id, request.replica_state.replica_epoch), (1, 40));
    let named = request.topics.iter().flat_map(|topic| topic.partitions.iter().map(|partition| partition.partition));
    let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| topic.partitions.clone());
    Some((number, (request.session_id, request.session_epoch), named.collect(), forgotten.collect()))
}

/// A response for these partitions.
fn response(session_id: i32, rows: &[i32]) -> FetchResponse {
    let row = |&partition_index: &i32| PartitionData { partition_index, ..PartitionData::default() };
    let topic = FetchableTopicResponse {
        topic_id: Uuid(7),
        partitions: rows.iter().map(row).collect(),
        ..FetchableTopicResponse::default()
    };
    FetchResponse { session_id, responses: vec![topic], ..FetchResponse::default() }
}

/// A response with so many bytes of records for each of these partitions.
fn with_records(rows: &[i32], bytes: usize) -> FetchResponse {
    let mut response = response(9, rows);
    for row in &mut response.responses[0].partitions {
        row.records = highwater_wire::Records::Inline(vec![0; bytes].into());
    }
    response
}

/// The request that can be sent when every partition is at `position` after a sync.
fn after_sync(fetchers: &mut ReplicaFetchers, position: Position) -> Option<ReplicaFetch> {
    fetchers.note_synced();
    let request = fetchers.poll(START, ME, |_| Some(position)).pop();
    fetchers.check();
    request
}

/// A loop whose fetch from offset 10 is in flight, with nothing synced.
fn parked_ahead() -> (ReplicaFetchers, FetchNumber) {
    let mut fetchers = fetchers(1);
    let first = after_sync(&mut fetchers, at(0)).unwrap();
    used(&mut fetchers, first.number, with_records(&[0], 100));
    let parked = after_sync(&mut fetchers, ahead(0, 10)).unwrap();
    assert_eq!(parked.request.max_wait_ms, 500);
    (fetchers, parked.number)
}

fn used(fetchers: &mut ReplicaFetchers, number: FetchNumber, response: FetchResponse) -> Vec<i32> {
    let rows = fetchers.handle_response(START, LEADER, number, response);
    fetchers.check();
    rows.into_iter().map(|row| row.partition.index.0).collect()
}

#[test]
fn a_session_is_sent_only_what_has_changed() {
    let mut fetchers = fetchers(3);
    let (first, session, named, _) = next_request(&mut fetchers, START, 0).unwrap();
    assert_eq!((session, named), ((0, 0), vec![0, 1, 2]));
    assert!(next_request(&mut fetchers, START, 0).is_none(), "one request at a time");
    assert_eq!(used(&mut fetchers, first, response(9, &[0, 1, 2])), [0, 1, 2]);
    let (second, session, named, _) = next_request(&mut fetchers, START, 0).unwrap();
    assert_eq!((session, named), ((9, 1), vec![]), "nothing has moved");
    assert_eq!(used(&mut fetchers, second, response(9, &[1])), [1]);
    let (_, session, named, _) = next_request(&mut fetchers, START, 5).unwrap();
    assert_eq!((session, named), ((9, 2), vec![1]));
}

#[test]
fn nothing_is_fetched_while_a_partition_has_no_position() {
    let mut fetchers = fetchers(2);
    let (first, ..) = next_request(&mut fetchers, START, 0).unwrap();
    used(&mut fetchers, first, response(9, &[0]));
    let unsynced = |id: PartitionId| (id != partition(0)).then(|| at(0));
    assert!(fetchers.poll(START, ME, unsynced).is_empty());
    assert_eq!(fetchers.poll_timeout(), None, "the end of a sync is an input of its own");
    assert!(next_request(&mut fetchers, START, 5).is_some());
}

#[test]
fn a_partition_that_is_paused_is_taken_out_of_the_session_until_it_is_time() {
    let mut fetchers = fetchers(2);
    let (first, ..) = next_request(&mut fetchers, START, 0).unwrap();
    used(&mut fetchers, first, response(9, &[0, 1]));
    fetchers.back_off(START, partition(1));
    let (second, _, named, forgotten) = next_request(&mut fetchers, START, 5).unwrap();
    assert_eq!((named, forgotten), (vec![0], vec![1]));
    used(&mut fetchers, second, response(9, &[]));
    assert_eq!(fetchers.poll_timeout().map(|(at, _)| at), Some(START + BACKOFF));
    let (_, _, named, forgotten) = next_request(&mut fetchers, START + BACKOFF, 5).unwrap();
    assert_eq!((named, forgotten), (vec![1], vec![]));
}

#[test]
fn a_request_that_is_lost_is_repeated_in_a_new_session_after_a_while() {
    let mut fetchers = fetchers(2);
    let (first, ..) = next_request(&mut fetchers, START, 0).unwrap();
    used(&mut fetchers, first, response(9, &[0, 1]));
    let (lost, ..) = next_request(&mut fetchers, START, 5).unwrap();
    fetchers.handle_failure(START, LEADER, lost);
    assert!(next_request(&mut fetchers, START, 5).is_none());
    let (_, session, named, _) = next_request(&mut fetchers, START + BACKOFF, 5).unwrap();
    assert_eq!((session, named), ((9, 0), vec![0, 1]), "in the place of the old one");
    assert_eq!(used(&mut fetchers, lost, response(9, &[0])), [], "its answer comes too late");
}

#[test]
fn a_session_that_the_leader_has_forgotten_is_opened_again_at_once() {
    let mut fetchers = fetchers(1);
    let (first, ..) = next_request(&mut fetchers, START, 0).unwrap();
    used(&mut fetchers, first, response(9, &[0]));
    let (second, ..) = next_request(&mut fetchers, START, 5).unwrap();
    let gone = |code: ErrorCode| FetchResponse { error_code: code.code(), ..FetchResponse::default() };
    used(&mut fetchers, second, gone(ErrorCode::FetchSessionIdNotFound));
    let (third, session, named, _) = next_request(&mut fetchers, START, 5).unwrap();
    assert_eq!((session, named), ((9, 0), vec![0]));
    used(&mut fetchers, third, gone(ErrorCode::FetchSessionIdNotFound));
    assert!(next_request(&mut fetchers, START, 5).is_none(), "a leader that cannot open one is left alone");
}

#[test]
fn a_response_says_nothing_of_partitions_that_are_led_otherwise_by_now() {
    let mut fetchers = fetchers(3);
    let (first, ..) = next_request(&mut fetchers, START, 0).unwrap();
    fetchers.assign(partition(0), LEADER, LeaderEpoch(4));
    fetchers.assign(partition(1), BrokerId(5), LeaderEpoch(4));
    assert_eq!(used(&mut fetchers, first, response(9, &[0, 1, 2])), [2]);
}

#[test]
fn a_loop_that_has_lost_its_last_partition_begins_anew() {
    let mut fetchers = fetchers(1);
    let (first, ..) = next_request(&mut fetchers, START, 0).unwrap();
    fetchers.remove(partition(0));
    fetchers.assign(partition(0), LEADER, LeaderEpoch(3));
    let (_, session, ..) = next_request(&mut fetchers, START, 0).unwrap();
    assert_eq!(session, (0, 0));
    assert_eq!(used(&mut fetchers, first, response(9, &[0])), [], "what was asked before counts no more");
}

#[test]
fn a_loop_fetches_ahead_up_to_the_limit_of_a_partition_or_of_all() {
    for (rows, bytes, fetches) in [(&[0][..], 1000, 4), (&[0], 100, 40), (&[0, 1, 2], 1000, 2)] {
        let mut fetchers = fetchers(rows.len() as i32);
        for offset in 0..fetches {
            let fetch = after_sync(&mut fetchers, ahead(0, offset)).unwrap();
            used(&mut fetchers, fetch.number, with_records(rows, bytes));
        }
        assert_eq!(after_sync(&mut fetchers, ahead(0, fetches)), None);
        assert!(after_sync(&mut fetchers, ahead(1, fetches)).is_some());
    }
}

#[test]
fn syncs_are_reported_behind_a_parked_fetch_and_the_last_always_has_a_place() {
    let (mut fetchers, parked) = parked_ahead();
    let synced_offset = |fetch: ReplicaFetch| fetch.request.topics[0].partitions[0].synced_offset;
    for (counted, expected) in
        [(0, None), (1, Some(1)), (1, None), (2, Some(2)), (3, Some(3)), (4, None), (10, Some(-1))]
    {
        let report = after_sync(&mut fetchers, ahead(counted, 10));
        assert!(report.iter().all(|report| crate::message::is_sync_report(&report.request)));
        assert_eq!(report.map(synced_offset), expected, "at {counted}");
    }

    used(&mut fetchers, parked, response(9, &[]));
    let (_, session, named, _) = next_request(&mut fetchers, START, 10).unwrap();
    assert_eq!((session, named), ((9, 2), vec![0]), "the session still has the old synced offset");
}

#[test]
fn a_new_epoch_or_a_pause_ends_the_reports_and_the_next_fetch_waits_for_the_sync() {
    for leader_epoch in [LeaderEpoch(3), LeaderEpoch(4)] {
        let (mut fetchers, parked) = parked_ahead();
        if leader_epoch == LeaderEpoch(3) {
            fetchers.pause(partition(0));
        }
        fetchers.assign(partition(0), LEADER, leader_epoch);
        assert_eq!(after_sync(&mut fetchers, Position { leader_epoch, ..ahead(5, 10) }), None);

        used(&mut fetchers, parked, response(9, &[]));
        assert_eq!(after_sync(&mut fetchers, Position { leader_epoch, ..ahead(6, 10) }), None);
        assert!(after_sync(&mut fetchers, Position { leader_epoch, ..at(10) }).is_some());
    }
}

#[test]
fn a_replica_that_catches_up_does_not_hold_up_the_live_lane() {
    let mut fetchers = fetchers(2);
    let (first, ..) = next_request(&mut fetchers, START, 0).unwrap();
    fetchers.handle_response(START, LEADER, first, response(9, &[0, 1]));
    fetchers.set_lane(partition(1), FetchLane::CatchUp, LeaderEpoch(3));

    let [live, catch_up] = &fetchers.poll(START, ME, |_| Some(at(5)))[..] else { panic!("one for each lane") };
    assert_eq!([live.lane, catch_up.lane], FetchLane::ALL);
    assert_eq!(live.request.forgotten_topics_data[0].partitions, [1]);

    fetchers.handle_response(START, LEADER, live.number, response(9, &[0]));
    assert_eq!(next_request(&mut fetchers, START, 6).unwrap().2, [0]);
    assert_eq!(fetchers.handle_response(START, LEADER, catch_up.number, response(10, &[1])).len(), 1);
}
