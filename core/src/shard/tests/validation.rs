//! Schema validation, with a validator that judges a batch by its last byte.

use super::*;
use crate::limits::VALIDATION_WAIT_MAX;
use crate::log::RecordError;
use crate::metadata::validation::{ProducedBatch, RecordValidator, Verdict};

const INVALID: (i16, i64) = (ErrorCode::InvalidRecord as i16, -1);

#[derive(Debug)]
struct ByValue;

impl RecordValidator for ByValue {
    fn validate(&self, batch: &ProducedBatch) -> Verdict {
        // The header count follows the value.
        match batch.bytes[batch.bytes.len() - 2] {
            b'+' => Verdict::Valid,
            b'-' => invalid(),
            _ => Verdict::Unknown,
        }
    }
}

fn invalid() -> Verdict {
    Verdict::Invalid(vec![RecordError { index: 0, message: "no such schema".to_owned() }])
}

impl World {
    /// With the topic `v`, which validates, beside `t`.
    fn validating() -> Self {
        let mut world = Self::new();
        world.create_configured_topic("v", 2, &[("confluent.value.schema.validation", "true")]);
        world.handle(Input::Validator(Arc::new(ByValue)));
        world
    }

    fn offer(&mut self, topic: &str, value: &str) {
        self.send(produce(-1, topic, 0, batch(&[value])), 12);
    }

    /// Responds to one of the validation requests so far.
    fn judge(&mut self, request: usize, verdicts: Vec<Verdict>) {
        self.handle(Input::Validated(self.out.validations[request].ticket, verdicts));
    }

    /// The error code and offset of every batch that has its response.
    fn outcomes(&mut self) -> Vec<(i16, i64)> {
        self.sync_all();
        let topics = self.produced().into_iter().flat_map(|response| response.responses);
        topics.flat_map(|topic| topic.partition_responses).map(|row| (row.error_code, row.base_offset)).collect()
    }
}

#[test]
fn only_topics_that_ask_for_it_are_validated() {
    let mut world = World::validating();
    [("t", "-"), ("t", "?"), ("v", "-"), ("v", "+")].into_iter().for_each(|(topic, value)| world.offer(topic, value));
    assert_eq!(world.outcomes(), [(0, 0), (0, 1), INVALID, (0, 0)]);
    assert!(world.out.validations.is_empty());
}

#[test]
fn no_batch_overtakes_one_that_waits_for_its_verdict() {
    let mut world = World::validating();
    ["?", "+", "?", "+"].into_iter().for_each(|value| world.offer("v", value));
    world.judge(1, vec![Verdict::Valid]);
    assert_eq!(world.outcomes(), []);
    world.judge(0, vec![Verdict::Valid]);
    assert_eq!(world.outcomes(), [(0, 0), (0, 1), (0, 2), (0, 3)]);
}

#[test]
fn each_batch_of_a_request_gets_its_own_verdict() {
    let mut world = World::validating();
    let mut request = produce(-1, "v", 0, batch(&["?"]));
    for (topic, index, value) in [("t", 0, "?"), ("v", 0, "-"), ("v", 1, "?")] {
        request.topic_data.append(&mut produce(-1, topic, index, batch(&[value])).topic_data);
    }
    world.send(request, 12);
    world.judge(0, vec![invalid(), Verdict::Valid]);
    assert_eq!(world.outcomes(), [INVALID, (0, 0), INVALID, (0, 0)]);
}

#[test]
fn a_batch_without_a_verdict_is_not_written_and_may_be_retried() {
    let mut world = World::validating();
    ["?", "+"].into_iter().for_each(|value| world.offer("v", value));
    world.advance(VALIDATION_WAIT_MAX);
    world.judge(0, vec![Verdict::Valid]);
    assert_eq!(world.outcomes(), [(ErrorCode::RequestTimedOut.code(), -1), (0, 0)]);
}

#[test]
fn a_batch_that_was_damaged_on_its_way_is_corrupt_and_not_invalid() {
    let mut world = World::validating();
    let mut bytes = batch(&["+"]).to_vec();
    *bytes.iter_mut().nth_back(1).unwrap() = b'-';
    world.send(produce(-1, "v", 0, bytes.into()), 12);
    assert_eq!(world.outcomes(), [(ErrorCode::CorruptMessage.code(), -1)]);
}

#[test]
fn held_requests_end_with_their_connection_or_their_broker() {
    let mut world = World::validating();
    ["?", "+"].into_iter().for_each(|value| world.offer("v", value));
    world.connect(0, None);
    world.judge(0, vec![Verdict::Valid]);
    ["?", "+"].into_iter().for_each(|value| world.offer("v", value));
    world.handle(Input::Stop);
    assert_eq!(world.outcomes(), [(ErrorCode::RequestTimedOut.code(), -1), (0, 0)]);
}
