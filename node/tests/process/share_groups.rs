//! Share groups in `highwater group` and in the metrics.

use std::time::{Duration, Instant};

use highwater_tests::client::Client;
use highwater_wire::share_acknowledge::AcknowledgeType::{self, Accept, Reject, Release};
use highwater_wire::share_acknowledge::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
use highwater_wire::share_fetch::{FetchPartition, FetchTopic};
use highwater_wire::{MetadataRequest, ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupHeartbeatRequest};
use serde_json::{Value, json};

use crate::cli::{FAILED, Fixture, NOT_FOUND, USAGE, assert_fails};
use crate::metrics::{ANY_PORT, get, sample};

const MEMBER: &str = "highwaterExample00000w";
const CREATE_DEAD_LETTER_TOPIC: &str = "topic create dlq.jobs -p 1 -c errors.deadletterqueue.group.enable=true";

/// The share group `workers`, at the start of the four records of the topic `jobs`.
struct Queue(Fixture);

impl Queue {
    fn new() -> Self {
        let queue = Self(Fixture::over(tempfile::tempdir().unwrap(), ANY_PORT));
        queue.json("topic create jobs -p 1");
        queue.json(CREATE_DEAD_LETTER_TOPIC);
        queue.0.produce("a\nb\nc\nd\n", &["jobs"]);
        queue.json("group alter workers -c errors.deadletterqueue.topic.name=dlq.jobs");
        queue.json("group reset-offsets workers --share -t jobs --to earliest");
        queue
    }

    /// The first row of a command's output.
    fn json(&self, command: &str) -> Value {
        self.0.json(&Vec::from_iter(command.split(' '))).into_iter().next().unwrap_or_default()
    }

    fn fails(&self, command: &str, code: i32, expected: &str) {
        assert_fails(&self.0.run(&Vec::from_iter(command.split(' '))), code, expected);
    }

    /// Acquires the available records, acknowledges each, and returns their offsets.
    fn work(&self, outcomes: &[AcknowledgeType]) -> Vec<i64> {
        let mut client = Client::connect(self.0.broker.address()).unwrap();
        let topics = client.ask(&MetadataRequest { topics: None, ..Default::default() }, 12).unwrap().topics;
        let topic_id = topics.iter().find(|topic| topic.name.as_deref() == Some("jobs")).unwrap().topic_id;
        let fetch = ShareFetchRequest {
            group_id: Some("workers".into()),
            member_id: Some(MEMBER.into()),
            max_wait_ms: 20_000,
            min_bytes: 1,
            max_records: 100,
            batch_size: 100,
            topics: vec![FetchTopic { topic_id, partitions: vec![FetchPartition::default()] }],
            ..Default::default()
        };
        let acquired = client.ask(&fetch, 2).unwrap().responses.remove(0).partitions.remove(0).acquired_records;
        let offsets: Vec<_> = acquired.iter().flat_map(|range| range.first_offset..=range.last_offset).collect();

        let batches = offsets.iter().zip(outcomes).map(|(offset, outcome)| AcknowledgementBatch {
            first_offset: *offset,
            last_offset: *offset,
            acknowledge_types: vec![*outcome as i8],
        });
        let partitions = vec![AcknowledgePartition { partition_index: 0, acknowledgement_batches: batches.collect() }];
        let acknowledge = ShareAcknowledgeRequest {
            group_id: fetch.group_id,
            member_id: fetch.member_id,
            share_session_epoch: 1,
            topics: vec![AcknowledgeTopic { topic_id, partitions }],
            ..Default::default()
        };
        assert_eq!(client.ask(&acknowledge, 2).unwrap().responses[0].partitions[0].error_code, 0);
        offsets
    }

    fn heartbeat(&self, member_epoch: i32) {
        let request = ShareGroupHeartbeatRequest {
            group_id: "workers".into(),
            member_id: MEMBER.into(),
            member_epoch,
            rack_id: None,
            subscribed_topic_names: Some(vec!["jobs".into()]),
        };
        assert_eq!(Client::connect(self.0.broker.address()).unwrap().ask(&request, 1).unwrap().error_code, 0);
    }

    fn partition(&self) -> Value {
        self.json("group describe workers")["partitions"][0].take()
    }

    fn wait_for_letters(&self) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while self.partition()["pending_dead_letters"] != 0 {
            assert!(Instant::now() < deadline, "the dead letters are not written");
        }
    }

    /// The redriven, unfinished, deleted and duplicate letters.
    fn redrive(&self, flags: &str) -> [Value; 4] {
        let report = self.json(format!("group redrive workers {flags}").trim());
        ["redriven", "unfinished", "deleted", "duplicates"].map(|field| report[field].clone())
    }

    fn metric(&self, name: &str) -> Option<f64> {
        let series = format!(r#"highwater_share_{name}{{group="workers",topic="jobs"}}"#);
        sample(&get(self.0.broker.metrics(), "/metrics"), &series)
    }
}

#[test]
fn a_share_group_is_listed_described_reset_and_deleted() {
    let queue = Queue::new();
    queue.json("group reset-offsets billing -t jobs --to 1");
    assert_eq!(queue.json("group list --type share")["group"], "workers");
    queue.fails("group reset-offsets billing --share -t jobs --to 1", FAILED, "not a share group");
    queue.fails("group reset-offsets workers -t jobs --to available", USAGE, "for consumer groups");
    queue.fails("streams reset workers", NOT_FOUND, "no application");

    queue.heartbeat(0);
    assert_eq!(queue.json("group describe workers")["members"][0]["assignment"], json!({"jobs": [0]}));
    for command in ["reset-offsets workers -t jobs --to 3", "delete-offsets workers -t jobs", "delete workers"] {
        queue.fails(&format!("group {command}"), FAILED, "active members");
    }
    queue.heartbeat(-1);
    assert_eq!(queue.json("group reset-offsets workers -t jobs --to 3")["old_offset"], 0);
    assert_eq!(queue.work(&[Accept]), [3]);

    for group in ["workers", "billing"] {
        queue.json(&format!("group delete-offsets {group} -t jobs"));
        queue.fails(&format!("group delete-offsets {group} -t jobs"), NOT_FOUND, "no offsets in topic jobs");
    }
    queue.json("group delete workers");
    queue.fails("group describe workers", NOT_FOUND, "no such group");
    queue.fails("group redrive workers", NOT_FOUND, "no such group");
}

#[test]
fn a_backlog_is_reported_without_consumers_and_after_a_restart() {
    let queue = Queue::new();
    assert_eq!(queue.metric("lag_records"), Some(4.0));

    queue.json("topic delete dlq.jobs");
    queue.work(&[Accept, Release, Release, Reject]);
    let accepted = r#"highwater_share_deliveries_total{group="workers",outcome="accepted",topic="jobs"}"#;
    assert_eq!(sample(&get(queue.0.broker.metrics(), "/metrics"), accepted), Some(1.0));

    let queue = Queue(Fixture::over(queue.0.stop(), ANY_PORT));
    let row = queue.partition();
    assert_eq!(
        ["start_offset", "lag", "retrying", "pending_dead_letters"].map(|field| row[field].clone()),
        [1, 3, 2, 1]
    );
    assert!(row["oldest_age_ms"].as_i64() > Some(0), "{row}");
    let gauges = ["lag_records", "retrying_records", "pending_dead_letters"].map(|name| queue.metric(name));
    assert_eq!(gauges, [3.0, 2.0, 1.0].map(Some));
    assert!(queue.metric("oldest_unfinished_seconds") > Some(0.0));
}

#[test]
fn each_dead_letter_is_redriven_once_unless_the_run_starts_over() {
    let queue = Queue::new();
    queue.work(&[Reject, Accept, Reject, Reject]);
    queue.wait_for_letters();
    queue.json("topic delete-records jobs --before 1");

    assert_eq!(queue.redrive("--dry-run"), [2, 0, 1, 0]);
    assert_eq!(queue.partition()["lag"], 0);
    queue.fails("group redrive workers --from-copies", FAILED, "has no copy");
    assert_eq!(queue.redrive("--skip-deleted"), [2, 0, 1, 0]);
    assert_eq!(queue.work(&[Accept, Reject]), [2, 3]);
    queue.wait_for_letters();

    assert_eq!(queue.redrive(""), [1, 0, 0, 0]);
    assert_eq!(queue.redrive(""), [0, 0, 0, 0]);
    assert_eq!(queue.redrive("--from-beginning --skip-deleted"), [1, 1, 1, 1]);
    assert_eq!(queue.metric("redriven_records_total"), Some(4.0));

    // The position in the old topic does not apply to a new one of its name.
    queue.json("topic delete dlq.jobs");
    queue.json(CREATE_DEAD_LETTER_TOPIC);
    assert_eq!(queue.work(&[Reject, Accept]), [2, 3]);
    queue.wait_for_letters();
    assert_eq!(queue.redrive(""), [1, 0, 0, 0]);
}

#[test]
fn letters_without_a_topic_block_a_reset_until_they_are_redriven() {
    let queue = Queue::new();
    queue.json("topic delete dlq.jobs");
    queue.work(&[Reject, Accept, Reject, Accept]);
    queue.json("group alter workers --delete-config errors.deadletterqueue.topic.name");
    queue.fails("group reset-offsets workers -t jobs --to latest", FAILED, "pending dead letters");

    queue.json("topic delete-records jobs --before 1");
    queue.fails("group redrive workers", FAILED, "--skip-deleted");
    assert_eq!(queue.work(&[Accept]), [2]);
    assert_eq!(queue.redrive("--skip-deleted"), [0, 0, 1, 0]);
    assert_eq!(queue.partition()["lag"], 0);
}

#[test]
fn the_letters_of_a_recreated_topic_are_redriven_only_from_their_copies() {
    let queue = Queue::new();
    queue.json("group alter workers -c errors.deadletterqueue.copy.record.enable=true");
    queue.work(&[Reject, Accept, Reject, Accept]);
    queue.wait_for_letters();

    queue.json("topic delete jobs");
    queue.json("topic create jobs -p 1");
    queue.0.produce("new\n", &["jobs"]);
    queue.json("group reset-offsets workers -t jobs --to latest");
    queue.fails("group redrive workers", FAILED, "--from-copies");
    assert_eq!(queue.redrive("--from-copies"), [2, 0, 0, 0]);
    assert_eq!(queue.work(&[Accept, Accept]), [1, 2]);
    assert_eq!(queue.json("consume jobs --from 2 --count 1")["value"], "c");
}
