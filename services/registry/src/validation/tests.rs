use bytes::Bytes;
use highwater_base::time::WallMs;
use highwater_http::{Method, Request};
use highwater_metadata::config::SubjectNameStrategy::{RecordName, TopicName, TopicRecordName};
use highwater_wire::records::{BatchBuilder, Compression, Record};
use serde_json::json;

use super::*;
use crate::api::{Call, Compatibility, Context};
use crate::state::{ContextName, SchemaId};

const ORDER: &str = r#"{"type":"record","name":"shop.Order","fields":[{"name":"paid","type":"boolean"}]}"#;
const MESSAGES: &str = "syntax = 'proto3'; package shop; message A { int32 n = 1; } message B { string s = 1; }";

/// Ids: 1 is `ORDER`, 2 a string, 3 `MESSAGES`, 4 a JSON integer, 5 a soft-deleted long.
fn state() -> State {
    let mut state = State::default();
    let mut call = |method, target: &str, body: serde_json::Value| {
        let call = Call::parse(Request::new(method, target).with_body("application/json", body.to_string())).unwrap();
        let context = Context {
            authorizer: None,
            cluster_id: "",
            now: WallMs(0),
            default_compatibility: Compatibility::None,
            id_floor: 0,
        };
        let decision = call.decide(&state, &mut Cache::default(), &context);
        assert!(decision.response.is_success(), "{:?}", decision.response);
        for (key, value) in &decision.records {
            state.apply(Some(key), value.as_deref()).unwrap();
        }
    };
    for (subjects, kind, text) in [
        (&["t-value", "shop.Order"][..], "AVRO", ORDER),
        (&["t-key", "other-value"], "AVRO", "\"string\""),
        (&["t-value", "t-shop.B"], "PROTOBUF", MESSAGES),
        (&["t-value"], "JSON", r#"{"type":"integer"}"#),
        (&["t-value"], "AVRO", "\"long\""),
        (&[":.eu:abroad-value"], "AVRO", "\"string\""),
    ] {
        for subject in subjects {
            call(Method::Post, &format!("/subjects/{subject}/versions"), json!({"schemaType": kind, "schema": text}));
        }
    }
    call(Method::Delete, "/subjects/t-value/versions/4", json!({}));
    call(Method::Put, "/config/aliased-value", json!({"alias": "other-value"}));
    state
}

fn framed(id: u8, payload: &[u8]) -> Option<Bytes> {
    Some([&[0, 0, 0, 0, id], payload].concat().into())
}

fn value(value: Option<Bytes>) -> Record {
    Record { value, ..Record::default() }
}

fn values(strategy: SubjectNameStrategy, checks_payload: bool) -> SchemaValidation {
    SchemaValidation { key: None, value: Some(strategy), checks_payload }
}

fn batch(topic: &str, rules: SchemaValidation, records: &[Record]) -> ProducedBatch {
    let mut builder = BatchBuilder::new(Compression::Lz4);
    for (offset, record) in (0..).zip(records) {
        builder.push(&Record { offset, ..record.clone() });
    }
    ProducedBatch { topic: topic.into(), rules, bytes: builder.build() }
}

/// `expected` is the start of the reason, or empty. A shard that has learned from the batch must not contradict it.
#[track_caller]
fn check(topic: &str, rules: SchemaValidation, record: Record, expected: &str) {
    let batch = batch(topic, rules, &[record]);
    let mut validator = Validator::default();
    let verdict = validator.learn(&batch, &state(), &mut Cache::default(), true);
    match &verdict {
        Verdict::Invalid(errors) => {
            assert!(!expected.is_empty() && errors[0].message.starts_with(expected), "{errors:?}")
        }
        verdict => assert_eq!((verdict, expected), (&Verdict::Valid, "")),
    }
    assert!([verdict, Verdict::Unknown].contains(&validator.validate(&batch)));
}

#[test]
fn a_value_needs_a_schema_of_the_topics_subject() {
    let check = |topic, bytes, expected| check(topic, values(TopicName, false), value(bytes), expected);
    for id in [1, 3, 4, 5] {
        check("t", framed(id, b"anything"), "");
    }
    check("t", None, "");
    check("aliased", framed(2, b""), "");
    check("t", framed(2, b""), "value: the schema 2 is not registered under the subject 't-value'");
    check("t", framed(9, b""), "value: the schema 9 is not in the registry");
    check("t", Some("{}".into()), "value: unknown magic byte 123");
    check("t", Some(Bytes::new()), "value: the data ends before");
}

#[test]
fn an_id_belongs_to_the_context_of_the_topics_subject() {
    check("abroad", values(TopicName, true), value(framed(1, b"\x02a")), "");
    check("abroad", values(TopicName, true), value(framed(1, &[1])), "value: the payload does not fit");
    check("abroad", values(TopicName, true), value(framed(2, b"\x02a")), "value: the schema 2 is not registered");
}

#[test]
fn keys_have_a_subject_of_their_own() {
    let rules = SchemaValidation { key: Some(TopicName), value: None, checks_payload: false };
    let record = |id| Record { key: framed(id, b""), ..value(Some("text".into())) };
    check("t", rules, record(2), "");
    check("t", rules, record(1), "key: the schema 1 is not registered under the subject 't-key'");
}

#[test]
fn the_other_strategies_take_the_name_from_the_schema() {
    check("any", values(RecordName, false), value(framed(1, b"")), "");
    check("any", values(RecordName, false), value(framed(2, b"")), "value: the schema 2 has no such record name");
    let rules = values(TopicRecordName, false);
    check("t", rules, value(framed(3, &[2, 2])), "");
    check("t", rules, value(framed(3, &[0])), "value: the schema 3 is not registered under the subject 't-shop.A'");
    check("t", rules, value(framed(3, &[2, 4])), "value: the schema 3 has no such record name");
}

#[test]
fn the_payload_is_checked_on_request() {
    for (id, valid, invalid) in [(1, &[1][..], &[1, 1][..]), (3, &[0, 8, 1], &[0, 8]), (4, b"7", b"true")] {
        check("t", values(TopicName, true), value(framed(id, valid)), "");
        check("t", values(TopicName, true), value(framed(id, invalid)), "value: the payload does not fit");
    }
}

#[test]
fn a_shard_leaves_large_payloads_and_batches_to_the_registry() {
    for (fields, records, expected) in
        [(30_000, 1, Verdict::Valid), (40_000, 1, Verdict::Unknown), (30_000, 36, Verdict::Unknown)]
    {
        let record = value(framed(3, &[vec![0], [8, 1].repeat(fields)].concat()));
        let batch = batch("t", values(TopicName, true), &vec![record; records]);

        let mut validator = Validator::default();
        assert_eq!(validator.learn(&batch, &state(), &mut Cache::default(), true), Verdict::Valid);
        assert_eq!(validator.validate(&batch), expected);
    }
}

#[test]
fn json_that_would_fill_the_memory_is_rejected_before_it_is_parsed() {
    let objects = format!("[{}0]", r#"{"k":0},"#.repeat(200_000));
    let check = |text: &str, expected| check("t", values(TopicName, true), value(framed(4, text.as_bytes())), expected);
    check(&objects, "value: validating the payload would take");
    check(&json!(objects).to_string(), "value: the payload does not fit");
}

#[test]
fn a_header_names_the_schema_and_takes_precedence() {
    let guid = state().with_id(&ContextName::default(), SchemaId(1)).next().unwrap().1.guid;
    let with = |prefix, bytes| Record { headers: vec![(VALUE_HEADER.to_owned(), prefix)], ..value(bytes) };
    check("t", values(TopicName, true), with(Some([&[1], &guid.0[..]].concat().into()), Some(vec![1].into())), "");
    check("t", values(TopicName, false), with(framed(2, b""), framed(1, b"")), "value: the schema 2 is not");
}

#[test]
fn a_shard_judges_what_the_registry_has_accepted_for_that_topic_and_those_rules() {
    let mut validator = Validator::default();
    let rules = values(TopicName, true);
    let avro = [value(framed(1, &[1]))];
    let json = [value(framed(4, b"7"))];
    for records in [&avro, &json] {
        assert_eq!(validator.validate(&batch("t", rules, records)), Verdict::Unknown);
        assert_eq!(
            validator.learn(&batch("t", rules, records), &state(), &mut Cache::default(), false),
            Verdict::Valid
        );
    }
    assert_eq!(validator.validate(&batch("t", rules, &avro)), Verdict::Valid);
    assert_eq!(validator.validate(&batch("t", rules, &json)), Verdict::Unknown);
    assert_eq!(validator.validate(&batch("other", rules, &avro)), Verdict::Unknown);
    assert_eq!(validator.validate(&batch("t", values(RecordName, true), &avro)), Verdict::Unknown);
}

#[test]
fn a_state_that_may_be_stale_rejects_no_schema() {
    let batch = batch("t", values(TopicName, false), &[1, 9, 1, 2].map(|id| value(framed(id, b""))));
    let learn = |is_confirmed| Validator::default().learn(&batch, &state(), &mut Cache::default(), is_confirmed);
    assert_eq!(learn(false), Verdict::Unknown);
    let Verdict::Invalid(errors) = learn(true) else { panic!("two records are invalid") };
    assert_eq!(errors.iter().map(|error| error.index).collect::<Vec<_>>(), [1, 3]);
}

#[test]
fn a_batch_that_is_cut_off_anywhere_is_invalid() {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.push(&Record { headers: vec![("a".to_owned(), None)], ..value(None) });
    let whole = builder.build();
    for end in 0..whole.len() {
        let batch = ProducedBatch { topic: "t".into(), rules: values(TopicName, false), bytes: whole.slice(..end) };
        assert!(matches!(Validator::default().validate(&batch), Verdict::Invalid(_)), "{end}");
    }
}
