//! Dead letters and their redrive.

use highwater_wire::RedriveRecordsRequest;
use highwater_wire::redrive_records::RedriveOutcome;

use super::*;

const SETTINGS: [&str; 2] =
    ["errors.deadletterqueue.topic.name=dlq.t", "errors.deadletterqueue.copy.record.enable=true"];

#[test]
fn a_rejected_record_is_kept_across_a_crash_until_its_topic_exists() {
    let mut group = Group::new(&SETTINGS);
    let headers = vec![("trace".to_owned(), Some("7".into()))];
    let record = Record { offset: 0, timestamp: 999, key: Some("key".into()), value: Some("value".into()), headers };
    group.produce_records(std::slice::from_ref(&record));
    group.fetch("a", 1);
    assert_eq!(group.acknowledge("a", &[(0, 0, Reject)]), ErrorCode::None);
    assert!(matches!(group.warnings()[..], [ShareWarning::DeadLettersBlocked { .. }]));

    let mut group = group.restart();
    assert_eq!(group.fetch("a", 1), NOTHING);
    assert_eq!(group.position(), (0, 1));
    group.create_letter_topic();
    group.wait(1000);

    let [letter] = &group.letters()[..] else { panic!("not one letter") };
    assert_eq!(Record { headers: letter.headers[..1].to_vec(), ..letter.clone() }, record);
    let context =
        ["topic", "partition", "offset", "group", "delivery.count", "message"].map(|name| header(letter, name));
    assert_eq!(context, ["t", "0", "0", "g", "1", "Offset rejected by client."].map(Some));
    assert_eq!(group.position(), (1, 0));
}

#[test]
fn a_letter_says_why_it_has_no_copy() {
    let mut group = Group::new(&SETTINGS);
    group.create_letter_topic();
    let record = |len| Record { value: Some(vec![7; len].into()), ..Default::default() };
    // The third fits into the topic, but not together with the headers of a letter.
    group.produce_records(&[1, 5000, 900, 1].map(record));
    group.fetch("a", 9);
    group.delete_records_below(1);
    group.acknowledge("a", &[(0, 3, Reject)]);

    let letters = group.letters();
    let too_large = Some("The record is too large for the dead-letter topic.");
    let reasons: Vec<_> = letters.iter().map(|letter| header(letter, "omitted")).collect();
    assert_eq!(reasons, [Some("The record was deleted from its topic."), too_large, too_large, None]);
}

#[test]
fn a_redriven_record_is_delivered_again_with_a_new_count_also_after_a_crash() {
    let mut group = Group::new(&[]);
    group.produce("----");
    group.fetch("a", 3);
    group.acknowledge("a", &[(0, 2, Reject)]);
    group.delete_records_below(1);

    let request = RedriveRecordsRequest {
        group_id: "g".into(),
        topic_id: group.topic_id(),
        partition_index: 0,
        offsets: vec![0, 1, 3],
        ..Default::default()
    };
    let expected = [RedriveOutcome::Deleted, RedriveOutcome::Redriven, RedriveOutcome::Unfinished];
    assert_eq!(ask!(group.world, RedriveRecords, request, 0).outcomes, expected.map(|outcome| outcome as i8));
    assert_eq!(group.position(), (1, 2));

    let mut group = group.restart();
    assert_eq!([group.fetch("a", 9), group.fetch("a", 9)].concat(), [(1, 1), (3, 1)]);
}

/// The letters of a backlog that was eight days old expired at once.
#[test]
fn the_retention_of_a_letter_counts_from_when_it_was_written() {
    const HOUR_MS: u32 = 3_600_000;
    let mut group = Group::new(&SETTINGS);
    let configs = [("errors.deadletterqueue.group.enable", "true"), ("retention.ms", "7200000")];
    group.world.create_configured_topic("dlq.t", 1, &configs);
    group.produce("-");
    group.wait(3 * HOUR_MS);
    group.fetch("a", 1);
    group.acknowledge("a", &[(0, 0, Reject)]);

    for (hours, letters) in [(1, 1), (1, 1), (2, 0)] {
        group.wait(hours * HOUR_MS);
        assert_eq!(group.letters().len(), letters);
    }
}

#[test]
fn a_redriven_record_precedes_the_waiting_records_of_its_key() {
    let mut group = Group::new(&["share.ordering=key"]);
    group.produce("xx");
    group.fetch("a", 9);
    group.acknowledge("a", &[(0, 0, Reject)]);

    let request = RedriveRecordsRequest {
        group_id: "g".into(),
        topic_id: group.topic_id(),
        partition_index: 0,
        offsets: vec![0],
        ..Default::default()
    };
    ask!(group.world, RedriveRecords, request, 0);
    assert_eq!(group.fetch("a", 9), [(0, 1)]);
}
