//! Topics that are missing, deleted, or created again.

use highwater_base::ids::Offset;

use super::*;

impl Script {
    /// The topics in the Metadata request that waits, and whether it allows their creation.
    fn asked_topics(&self) -> (Vec<&str>, bool) {
        let AnyRequest::Metadata(request) = self.request(0) else { panic!("{:?}", self.request(0)) };
        let names = request.topics.iter().flatten().filter_map(|topic| topic.name.as_deref());
        (names.collect(), request.allow_auto_topic_creation)
    }

    /// Rejects the fetch that waits on a connection as one of a deleted topic, so that a Metadata request waits.
    fn delete_topic(&mut self, connection: u64) {
        self.advance(200);
        let rejection = fetched(9, 0, Some(ErrorCode::UnknownTopicId), Bytes::new(), -1);
        assert_eq!(self.answer(connection, rejection), ["send 0 Metadata v13"]);
    }
}

#[test]
fn a_producers_missing_topic_is_created_without_those_that_are_read() {
    let mut script = Script::with_topic(&config(), 1);
    let record = OutgoingRecord { topic: "out".into(), ..Default::default() };
    script.produce_record(1, record);
    let mut missing = unknown_topic();
    missing.topics[0].name = Some("out".into());

    for expected in [(vec!["out", "t"], false), (vec!["out"], true), (vec!["out", "t"], false)] {
        assert_eq!(script.asked_topics(), expected);
        script.answer(0, missing.clone());
        script.advance(1_000);
    }
}

#[test]
fn a_topic_that_is_read_and_written_is_created_only_for_a_record() {
    let mut script = Script::with_topic(&config(), 1);
    script.produce(1, Some(0), "a");
    script.answer(0, producer_id(7));
    script.answer(0, produced(0, Ok(0)));
    script.assign(0, Position::Offset(Offset(1)));
    script.accept(1);
    script.delete_topic(1);
    assert_eq!(script.asked_topics(), (vec!["t"], false));

    script.answer(0, unknown_topic());
    script.produce(2, Some(0), "b");
    script.answer(0, produced(0, Err(ErrorCode::UnknownTopicId)));
    script.advance(200);
    let allows_creation =
        |request: &AnyRequest| matches!(request, AnyRequest::Metadata(asked) if asked.allow_auto_topic_creation);
    assert!(script.waiting[&ConnectionId(0)].iter().any(|(_, _, request)| allows_creation(request)));
}

fn reading(policy: OutOfRange, offset: i64) -> Script {
    let mut config = config();
    config.consumer.out_of_range = policy;
    let mut script = Script::with_topic(&config, 1);
    script.assign(0, Position::Offset(Offset(offset)));
    script
}

pub(super) fn recreated() -> MetadataResponse {
    let mut response = metadata(&[(1, "boot")], &[1]);
    response.topics[0].topic_id = Uuid(0x71);
    response
}

#[test]
fn a_position_is_out_of_range_in_a_recreated_topic() {
    let check = |policy, offset, expected: &str| {
        let mut script = reading(policy, offset);
        script.delete_topic(0);
        let mut lines = script.answer(0, recreated());
        lines.extend(script.advance(200));
        assert_eq!(lines, [expected]);
        assert_eq!(script.client.topic_id("t"), Some(TopicId(0x71)));
    };
    check(OutOfRange::Fail, 5, "failed t-0 offset 5 is out of range");
    check(OutOfRange::Earliest, 5, "send 0 ListOffsets v11 0@-2");
    check(OutOfRange::Latest, 5, "send 0 ListOffsets v11 0@-1");
    check(OutOfRange::Fail, 0, "send 0 Fetch v18 session 9/0 0@0");
}

#[test]
fn a_position_keeps_its_topic_id_while_the_topic_is_missing() {
    let mut script = reading(OutOfRange::Fail, 0);
    script.answer(0, fetched(9, 0, None, batch(0, &["a"]), 1));
    script.delete_topic(0);
    assert_eq!(script.answer(0, unknown_topic()), ["failed t-0 UNKNOWN_TOPIC_OR_PARTITION"]);

    assert_eq!(script.assign(0, Position::Offset(Offset(1))), ["send 0 Metadata v13"]);
    assert_eq!(script.answer(0, recreated()), ["failed t-0 offset 1 is out of range"]);
    assert_eq!(script.assign(0, Position::Offset(Offset(1))), ["send 0 Fetch v18 session 9/0 0@1"], "it was reported");
}

#[test]
fn a_producer_adopts_the_fewer_partitions_of_a_recreated_topic() {
    let mut script = Script::with_topic(&config(), 3);
    script.produce(1, Some(2), "a");
    assert_eq!(script.answer(0, producer_id(7)), ["send 0 Produce v13 2:a#0/0"]);
    script.advance(200);
    assert_eq!(script.answer(0, produced(2, Err(ErrorCode::UnknownTopicId))), ["send 0 Metadata v13"]);

    let failure = "fail 1 not acknowledged in time; last error: the topic was created again without partition 2";
    assert_eq!(script.answer(0, recreated()), [failure]);
    assert_eq!(script.produce(2, None, "b"), ["send 0 Produce v13 0:b#1/0"], "an abandoned sequence bumps the epoch");
    assert_eq!(script.produce(3, Some(2), "c"), ["fail 3 partition 2 does not exist; the topic has 1 partitions"]);
}

/// The retry went to the key's partition in the deleted topic, and the key's later records to another.
#[test]
fn a_key_is_not_written_by_the_partition_count_of_a_deleted_topic() {
    let mut script = Script::with_topic(&config(), 1);
    let record =
        OutgoingRecord { topic: "t".into(), key: Some("k".into()), value: Some("a".into()), ..Default::default() };
    script.produce_record(1, record);
    script.answer(0, producer_id(7));
    script.advance(200);
    assert_eq!(script.answer(0, produced(0, Err(ErrorCode::UnknownTopicId))), ["send 0 Metadata v13"]);

    let mut larger = metadata(&[(1, "boot")], &[1, 1, 1]);
    larger.topics[0].topic_id = Uuid(0x71);
    let failure =
        "fail 1 not acknowledged in time; last error: the topic was created again with another number of partitions";
    assert_eq!(script.answer(0, larger), [failure]);
    assert_eq!(script.produce(2, Some(0), "b"), ["send 0 Produce v13 0:b#1/0"]);
}

#[test]
fn a_partition_that_stale_metadata_omits_keeps_its_batch_in_flight_and_its_sequence() {
    let config = ClientConfig { metadata_age_max: Duration::from_secs(1), ..config() };
    let mut script = Script::with_topic(&config, 3);
    script.produce(1, Some(2), "a");
    script.answer(0, producer_id(7));
    script.answer(0, produced(2, Ok(0)));

    assert_eq!(script.advance(1_000), ["send 0 Metadata v13"]);
    assert_eq!(script.produce(2, Some(2), "b"), ["send 0 Produce v13 2:b#0/1"]);
    assert_eq!(script.answer(0, recreated()), [""; 0]);
    assert_eq!(script.answer(0, produced(2, Ok(1))), ["ok 2 2@1"]);

    assert_eq!(script.advance(1_000), ["send 0 Metadata v13"]);
    script.answer(0, metadata(&[(1, "boot")], &[1, 1, 1]));
    assert_eq!(script.produce(3, Some(2), "c"), ["send 0 Produce v13 2:c#0/2"]);
}
