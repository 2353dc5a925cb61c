use highwater_wire::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult,
};

use super::*;

const RESTORED_EPOCH: i32 = 65_536;
const VALIDATION: &str = "send 0 OffsetForLeaderEpoch v4 0@32768 in 65536";

/// A reader at offset 5 of epoch 1 that learns of another epoch, and what it sends then.
fn fenced_by(epoch: i32) -> (Script, Vec<String>) {
    let mut script = Script::with_topic(&config(), 1);
    script.assign(0, Position::Offset(Offset(5)));
    fence(script, epoch)
}

/// A reader that has read up to offset 5 in epoch 1, and asks the leader of epoch 2 where that epoch ends.
fn validating(policy: OutOfRange) -> Script {
    let mut config = config();
    config.consumer.out_of_range = policy;
    let mut script = Script::with_topic(&config, 1);
    script.assign(0, Position::Offset(Offset(4)));

    let records = batch(4, &["a"]);
    let header = BatchHeader { partition_leader_epoch: 1, ..BatchHeader::parse(&records).unwrap() };
    script.answer(0, fetched(0, 0, None, [&header.to_bytes()[..], &records[BatchHeader::LEN..]].concat().into(), 5));

    let (script, lines) = fence(script, 2);
    assert_eq!(lines, ["send 0 OffsetForLeaderEpoch v4 0@1 in 2"]);
    script
}

fn fence(mut script: Script, epoch: i32) -> (Script, Vec<String>) {
    script.advance(200);
    script.answer(0, fetched(0, 0, Some(ErrorCode::FencedLeaderEpoch), Bytes::new(), -1));
    script.answer(0, in_epoch(epoch));
    let lines = script.advance(200);
    (script, lines)
}

fn in_epoch(epoch: i32) -> MetadataResponse {
    let mut response = metadata(&[(1, "boot")], &[1]);
    response.topics[0].partitions[0].leader_epoch = epoch;
    response
}

fn ends_at(end_offset: i64) -> OffsetForLeaderEpochResponse {
    let partitions = vec![EpochEndOffset { end_offset, ..Default::default() }];
    let topics = vec![OffsetForLeaderTopicResult { topic: "t".into(), partitions }];
    OffsetForLeaderEpochResponse { topics, ..Default::default() }
}

#[test]
fn an_election_needs_no_validation_if_nothing_was_read() {
    assert_eq!(fenced_by(2).1, ["send 0 Fetch v18 session 0/0 0@5"]);
}

#[test]
fn a_position_within_the_restored_log_continues() {
    let (mut script, lines) = fenced_by(RESTORED_EPOCH);
    assert_eq!(lines, [VALIDATION]);
    assert_eq!(script.answer(0, ends_at(5)), ["send 0 Fetch v18 session 0/0 0@5"]);
    assert_eq!(script.client.position_epoch(&partition(0)), Some(LeaderEpoch(RESTORED_EPOCH)));
}

#[test]
fn a_position_beyond_the_restored_log_fails_until_it_is_moved_back() {
    let (mut script, _) = fenced_by(RESTORED_EPOCH);
    for next in [5, 3] {
        let lines = script.answer(0, ends_at(3));
        assert!(matches!(&lines[..], [line] if line.ends_with("continue at offset 3")), "{lines:?}");
        assert_eq!(script.client.restored_end(&partition(0)), Some(Offset(3)));
        assert_eq!(script.assign(0, Position::Offset(Offset(next))), [VALIDATION]);
    }
    assert_eq!(script.answer(0, ends_at(3)), ["send 0 Fetch v18 session 0/0 0@3"]);
}

#[test]
fn a_validation_without_an_offset_is_repeated() {
    let (mut script, _) = fenced_by(RESTORED_EPOCH);
    assert_eq!(script.answer(0, ends_at(-1)), ["send 0 Metadata v13"]);
    script.answer(0, in_epoch(RESTORED_EPOCH));
    assert_eq!(script.advance(1_000), [VALIDATION]);
}

#[test]
fn a_stored_epoch_is_validated_before_the_first_fetch() {
    let (mut script, _) = fenced_by(RESTORED_EPOCH);
    script.answer(0, ends_at(3));
    let operations = [
        Operation::Unassign(partition(0)),
        Operation::Assign { partition: partition(0), from: Position::Offset(Offset(9)) },
        Operation::SetPositionEpoch(partition(0), LeaderEpoch(1)),
    ];
    let mut out = Outbox::default();
    script.client.operate(script.now, operations, &mut out);
    assert_eq!(script.lines(&out), [VALIDATION]);
}

#[test]
fn a_reader_continues_where_an_unclean_election_has_truncated_the_log() {
    assert_eq!(validating(OutOfRange::Latest).answer(0, ends_at(7)), ["send 0 Fetch v18 session 0/0 0@5"]);
    assert_eq!(validating(OutOfRange::Latest).answer(0, ends_at(3)), ["send 0 Fetch v18 session 0/0 0@3"]);
}

#[test]
fn without_a_reset_policy_a_truncation_is_an_error_with_its_offset() {
    let mut script = validating(OutOfRange::Fail);
    assert_eq!(script.answer(0, ends_at(3)), ["failed t-0 offset 5 is out of range"]);
    assert_eq!(script.client.restored_end(&partition(0)), Some(Offset(3)));
}
