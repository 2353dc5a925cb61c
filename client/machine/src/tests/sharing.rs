//! The share consumer. Broker N leads partition N - 1, and connection N is the session with it.

use highwater_wire::share_acknowledge::{self, ShareAcknowledgeResponse, ShareAcknowledgeTopicResponse};
use highwater_wire::share_fetch::{self, AcquiredRecords, ShareFetchResponse, ShareFetchableTopicResponse};
use highwater_wire::share_group_heartbeat::{Assignment, ShareGroupHeartbeatResponse, TopicPartitions};

use super::membership::coordinator;
use super::*;
use crate::Acknowledgement::{Accept, Reject, Release, Renew};

const BROKERS: [(i32, &str); 2] = [(1, "boot"), (2, "two")];
const NOTHING: [&str; 0] = [];
const LOCK_MS: u64 = 3_000;
const HEARTBEAT_MS: u64 = 10_000;

impl Script {
    fn share(&mut self, operation: ShareOperation) -> Vec<String> {
        self.operate(Operation::Share(operation))
    }

    fn poll_share(&mut self, records_max: usize) -> Vec<String> {
        self.share(ShareOperation::Poll { records_max })
    }

    /// Acknowledges a record by its place among all deliveries.
    fn acknowledge(&mut self, delivery: usize, acknowledgement: Acknowledgement) -> Vec<String> {
        self.share(ShareOperation::Acknowledge(self.locks[delivery].clone(), acknowledgement))
    }
}

/// A member whose first poll waits.
fn polling(leaders: &[i32], records_max: usize) -> Script {
    let mut script = Script::new(&config());
    let config = ShareConfig { poll_interval_max: Duration::from_secs(15), ..ShareConfig::new("g") };
    script.share(ShareOperation::Subscribe { config, topics: vec!["t".into()] });
    script.accept(0);
    script.answer(0, coordinator(Ok(1)));
    assert_eq!(script.answer(0, metadata(&BROKERS, leaders)), ["send 0 ShareGroupHeartbeat v1 #0"]);
    assert_eq!(script.answer(0, assigned(leaders.len())), NOTHING, "nothing is fetched before a poll");
    script.poll_share(records_max);
    for connection in 1..=leaders.len() {
        script.accept(connection as u64);
    }

    // The coordinator's address was unknown at first, which causes a second request for metadata.
    script.advance(200);
    script.answer(0, metadata(&BROKERS, leaders));
    script
}

/// A member that holds offsets 0 to 3 of one partition.
fn holding() -> Script {
    let mut script = polling(&[1], 10);
    let response = acquired(0, &[batch(0, &["a", "b", "c", "d"])], &[(0, 3, 1)]);
    assert_eq!(script.answer(1, response), ["polled 0:a/1 1:b/1 2:c/1 3:d/1"]);
    script
}

fn assigned(partitions: usize) -> ShareGroupHeartbeatResponse {
    let topic = TopicPartitions { topic_id: TOPIC_ID, partitions: (0..partitions as i32).collect() };
    ShareGroupHeartbeatResponse {
        member_epoch: 7,
        heartbeat_interval_ms: HEARTBEAT_MS as i32,
        assignment: Some(Assignment { topic_partitions: vec![topic] }),
        ..Default::default()
    }
}

fn heartbeat(code: ErrorCode) -> ShareGroupHeartbeatResponse {
    ShareGroupHeartbeatResponse { error_code: code.code(), ..Default::default() }
}

fn acquired(partition_index: i32, batches: &[Bytes], ranges: &[(i64, i64, i16)]) -> ShareFetchResponse {
    let range =
        |&(first_offset, last_offset, delivery_count)| AcquiredRecords { first_offset, last_offset, delivery_count };
    let row = share_fetch::PartitionData {
        partition_index,
        records: Bytes::from(batches.concat()).into(),
        acquired_records: ranges.iter().map(range).collect(),
        ..Default::default()
    };
    let responses = vec![ShareFetchableTopicResponse { topic_id: TOPIC_ID, partitions: vec![row] }];
    ShareFetchResponse { acquisition_lock_timeout_ms: LOCK_MS as i32, responses, ..Default::default() }
}

fn acknowledged(code: ErrorCode) -> ShareAcknowledgeResponse {
    let row = share_acknowledge::PartitionData { error_code: code.code(), ..Default::default() };
    let responses = vec![ShareAcknowledgeTopicResponse { topic_id: TOPIC_ID, partitions: vec![row] }];
    ShareAcknowledgeResponse { responses, ..Default::default() }
}

pub(super) fn request_text(request: &AnyRequest) -> String {
    match request {
        AnyRequest::ShareGroupHeartbeat(request) => format!(" #{}", request.member_epoch),
        AnyRequest::ShareFetch(request) => {
            format!(" #{} max {} wait {}", request.share_session_epoch, request.max_records, request.max_wait_ms)
        }
        AnyRequest::ShareAcknowledge(request) => {
            let mut text = format!(" #{}", request.share_session_epoch);
            let rows = request.topics.iter().flat_map(|topic| &topic.partitions);
            for range in rows.flat_map(|row| &row.acknowledgement_batches) {
                let kind = share_acknowledge::AcknowledgeType::from_code(range.acknowledge_types[0]).unwrap();
                text += &format!(" {kind:?} {}..{}", range.first_offset, range.last_offset + 1);
            }
            text
        }
        _ => String::new(),
    }
}

pub(super) fn event_text(event: &ShareEvent) -> String {
    match event {
        ShareEvent::Polled(Ok(records)) => {
            let row = |AcquiredRecord { record, delivery_count, .. }: &_| {
                format!("{}:{}/{delivery_count}", record.offset, text(record))
            };
            format!("polled {}", records.iter().map(row).collect::<Vec<_>>().join(" "))
        }
        ShareEvent::Polled(Err(ShareError::Damaged { offset, .. })) => format!("damaged {offset}"),
        ShareEvent::Polled(Err(error)) => format!("{error:?}"),
        ShareEvent::Acknowledged(range, outcome) => {
            format!("{:?} {:?} {outcome:?}", range.acknowledgement, range.offsets)
        }
        ShareEvent::Committed(_) => "committed".to_owned(),
        ShareEvent::Closed => "closed".to_owned(),
    }
}

#[test]
fn a_commit_ends_after_the_outcome_of_each_acknowledgement() {
    let mut script = holding();
    assert_eq!(script.acknowledge(3, Reject), ["send 1 ShareAcknowledge v2 #1 Reject 3..4"]);
    script.acknowledge(2, Release);
    script.acknowledge(1, Accept);
    script.acknowledge(0, Accept);
    assert_eq!(script.acknowledge(0, Reject), ["Reject 0..1 Err(NotLocked)"]);
    assert_eq!(script.share(ShareOperation::Commit(CommandId(1))), NOTHING);
    assert_eq!(
        script.answer(1, acknowledged(ErrorCode::InvalidRecordState)),
        [
            "send 1 ShareAcknowledge v2 #2 Accept 0..2 Release 2..3",
            "Reject 3..4 Err(Rejected(InvalidRecordState, None))"
        ]
    );
    assert_eq!(
        script.answer(1, acknowledged(ErrorCode::None)),
        ["Accept 0..2 Ok(())", "Release 2..3 Ok(())", "committed"]
    );
}

#[test]
fn only_acquired_records_are_returned_and_missing_offsets_are_gaps() {
    let mut script = polling(&[1], 10);
    let response = acquired(0, &[batch(0, &["a", "b", "c"]), batch(9, &["d"])], &[(1, 1, 3), (3, 11, 1)]);
    assert_eq!(script.answer(1, response), ["send 1 ShareAcknowledge v2 #1 Gap 3..9 Gap 10..12", "polled 1:b/3 9:d/1"]);
}

#[test]
fn a_corrupt_batch_is_released_and_fails_alone() {
    let mut script = polling(&[1], 10);
    let mut corrupt = batch(1, &["b"]).to_vec();
    *corrupt.last_mut().unwrap() ^= 1;
    let response = acquired(0, &[batch(0, &["a"]), corrupt.into(), batch(2, &["c"])], &[(0, 2, 1)]);
    assert_eq!(script.answer(1, response), ["send 1 ShareAcknowledge v2 #1 Release 1..2", "polled 0:a/1 2:c/1"]);
    assert_eq!(script.poll_share(10), ["damaged 1"]);
}

#[test]
fn the_records_of_a_truncated_batch_are_not_gaps() {
    let mut script = polling(&[1], 10);
    let response = acquired(0, &[batch(0, &["a"]).slice(..40)], &[(0, 0, 1)]);
    assert_eq!(script.answer(1, response), ["send 1 ShareAcknowledge v2 #1 Release 0..1"]);
}

#[test]
fn a_lock_expires_unless_it_is_renewed() {
    let mut script = holding();
    script.advance(LOCK_MS - 1);
    assert_eq!(script.acknowledge(0, Renew), ["send 1 ShareAcknowledge v2 #1 Renew 0..1"]);
    script.answer(1, acknowledged(ErrorCode::None));
    script.advance(1);
    assert_eq!(script.acknowledge(1, Accept), ["Accept 1..2 Err(NotLocked)"]);
    assert_eq!(script.acknowledge(0, Accept), ["send 1 ShareAcknowledge v2 #2 Accept 0..1"]);
}

#[test]
fn a_lost_connection_ends_the_session_and_its_locks() {
    let mut script = holding();
    script.disconnected(1);
    script.poll_share(10);
    script.advance(200);
    assert_eq!(script.accept(2), ["send 2 ShareFetch v2 #0 max 10 wait 500"]);
    script.answer(2, acquired(0, &[batch(0, &["a"])], &[(0, 0, 2)]));
    assert_eq!(script.acknowledge(0, Accept), ["Accept 0..1 Err(NotLocked)"]);
    assert_eq!(script.acknowledge(4, Accept), ["send 2 ShareAcknowledge v2 #1 Accept 0..1"]);
}

#[test]
fn a_session_that_the_broker_has_lost_fails_its_acknowledgements() {
    let mut script = holding();
    script.acknowledge(0, Accept);
    script.acknowledge(1, Accept);
    let response =
        ShareAcknowledgeResponse { error_code: ErrorCode::ShareSessionNotFound.code(), ..Default::default() };
    assert_eq!(
        script.answer(1, response),
        ["close 1", "Accept 0..1 Err(Rejected(ShareSessionNotFound, None))", "Accept 1..2 Err(NotLocked)"]
    );
}

#[test]
fn a_partition_follows_its_leader_and_the_old_session_is_closed() {
    let mut script = polling(&[1], 10);
    script.advance(200);
    let mut response = acquired(0, &[], &[]);
    response.responses[0].partitions[0].error_code = ErrorCode::NotLeaderOrFollower.code();
    script.answer(1, response);
    assert_eq!(script.answer(0, metadata(&BROKERS, &[2])), ["connect 2 two:9092", "send 1 ShareAcknowledge v2 #-1"]);
    assert_eq!(script.accept(2), ["send 2 ShareFetch v2 #0 max 10 wait 500"]);
}

#[test]
fn an_idle_broker_reserves_one_record_and_delays_no_other() {
    let mut script = polling(&[1, 2], 10);
    assert_eq!(request_text(script.request(2)), " #0 max 1 wait 500");
    assert_eq!(script.answer(1, acquired(0, &[batch(0, &["a"])], &[(0, 0, 1)])), ["polled 0:a/1"]);
    assert_eq!(script.poll_share(10), ["send 1 ShareFetch v2 #1 max 9 wait 0"]);
}

#[test]
fn brokers_take_turns_at_a_limit_of_one_and_one_that_hangs_is_passed_over() {
    let mut script = polling(&[1, 2], 1);
    assert_eq!(script.answer(1, acquired(0, &[], &[])), ["send 2 ShareFetch v2 #0 max 1 wait 100"]);
    assert_eq!(script.advance(2_000), NOTHING);
    assert_eq!(script.advance(100), ["send 1 ShareFetch v2 #1 max 1 wait 100", "send 0 Metadata v13"]);
}

#[test]
fn the_records_of_a_cancelled_poll_are_kept_while_they_are_locked() {
    for (pause_ms, expected) in [(LOCK_MS - 1, "polled 0:a/1"), (LOCK_MS, "send 1 ShareFetch v2 #1 max 10 wait 500")] {
        let mut script = polling(&[1], 10);
        script.share(ShareOperation::CancelPoll);
        assert_eq!(script.answer(1, acquired(0, &[batch(0, &["a"])], &[(0, 0, 1)])), NOTHING);
        script.advance(pause_ms);
        assert_eq!(script.poll_share(10), [expected]);
    }
}

#[test]
fn a_member_follows_its_coordinator_and_rejoins_when_it_is_unknown() {
    let mut script = holding();
    assert_eq!(script.advance(HEARTBEAT_MS), ["send 0 ShareGroupHeartbeat v1 #7"]);
    script.answer(0, heartbeat(ErrorCode::NotCoordinator));
    script.advance(200);
    script.answer(0, coordinator(Ok(2)));
    assert_eq!(script.accept(2), ["send 2 ShareGroupHeartbeat v1 #7"]);
    assert_eq!(script.answer(2, heartbeat(ErrorCode::UnknownMemberId)), ["send 2 ShareGroupHeartbeat v1 #0"]);
    script.answer(2, heartbeat(ErrorCode::GroupMaxSizeReached));
    assert_eq!(script.poll_share(10), ["Rejected(GroupMaxSizeReached, None)"]);
}

#[test]
fn a_stalled_application_leaves_until_its_next_poll() {
    let mut script = holding();
    script.advance(HEARTBEAT_MS);
    script.answer(0, assigned(1));
    assert_eq!(script.advance(5_000), ["send 0 ShareGroupHeartbeat v1 #-1"]);
    script.answer(0, heartbeat(ErrorCode::None));
    assert_eq!(script.poll_share(10), ["send 0 ShareGroupHeartbeat v1 #0"]);
}

#[test]
fn closing_acknowledges_first_and_does_not_wait_long_for_the_coordinator() {
    let mut script = holding();
    script.acknowledge(0, Accept);
    assert_eq!(script.share(ShareOperation::Close), NOTHING);
    assert_eq!(
        script.answer(1, acknowledged(ErrorCode::None)),
        ["send 1 ShareAcknowledge v2 #-1", "send 0 ShareGroupHeartbeat v1 #-1", "Accept 0..1 Ok(())"]
    );
    assert_eq!(script.advance(5_000), ["connect 2 two:9092", "close 1", "closed"]);
    assert_eq!(script.poll_share(10), ["NotSubscribed"]);
}
