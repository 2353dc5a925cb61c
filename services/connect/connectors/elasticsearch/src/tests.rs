//! Faults that a real server does not produce on demand. `tests/connect/elasticsearch` covers the rest.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use highwater_base::ids::PartitionIndex;
use highwater_connect_api::model::{Field, Kind, SchemaBuilder};
use highwater_connect_api::{
    Data, Error, ErrorKind, Flush, Hosts, Origin, Record, Rejections, Sink, SinkBatch, TopicPartition, restore,
};
use highwater_connect_converters::json;
use highwater_connect_net::http::{Request, Response};
use highwater_connect_net::mock::{self, Server, response};
use serde_json::{Value as Json, json};

use super::*;
use crate::versions::Versions;

type Keys<'a> = &'a [(&'a str, &'a str)];

/// A cluster that stores one position, and responds to the bulk requests for records from a script.
#[derive(Default)]
struct State {
    position: Json,
    seq_no: i64,
    /// Once it is empty, all items succeed.
    script: VecDeque<Response<String>>,
    /// The items of each request, as `id` or `id@version`.
    requests: Vec<String>,
}

impl State {
    fn respond(&mut self, request: &Request<String>) -> Response<String> {
        let lines: Vec<Json> = request.body().lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        match request.uri().path() {
            "/_mget" => {
                let document = json!({"_source": self.position, "_seq_no": self.seq_no, "_primary_term": 1});
                response(200, json!({"docs": [document]}).to_string())
            }
            "/_bulk" if lines[0]["index"]["if_seq_no"].is_null() => self.write(&lines),
            "/_bulk" if lines[0]["index"]["if_seq_no"] == self.seq_no => {
                self.seq_no += 1;
                self.position = lines[1].clone();
                let item = json!({"index": {"status": 200, "_seq_no": self.seq_no, "_primary_term": 1}});
                response(200, json!({"items": [item]}).to_string())
            }
            "/_bulk" => statuses(&[409]),
            _ => response(200, ""),
        }
    }

    fn write(&mut self, lines: &[Json]) -> Response<String> {
        let mut items = Vec::new();
        for action in lines.iter().filter_map(|line| line.get("index").or(line.get("update"))) {
            let version = action.get("version").map(|version| format!("@{version}")).unwrap_or_default();
            items.push(format!("{}{version}", action["_id"].as_str().unwrap()));
        }
        self.requests.push(items.join(" "));
        self.script.pop_front().unwrap_or_else(|| statuses(&vec![200; items.len()]))
    }
}

struct Fixture {
    server: Server,
    state: Rc<RefCell<State>>,
}

impl Fixture {
    async fn new(script: impl Into<VecDeque<Response<String>>>) -> Self {
        let state = Rc::new(RefCell::new(State { script: script.into(), ..State::default() }));
        let shared = Rc::clone(&state);
        Self { server: Server::start(move |request| shared.borrow_mut().respond(request)).await, state }
    }

    async fn open(&self, keys: Keys<'_>) -> SearchSink {
        let config = configure(&self.server.url, keys);
        let settings = Settings::new(&config, Vendor::Confluent).unwrap();
        let context = Context {
            group: "g".to_owned(),
            connector: "c".to_owned(),
            task: 0,
            config,
            access: Arc::new(Access::OPERATOR),
            cluster: Arc::default(),
            permit: Default::default(),
            is_trial: false,
            warnings: Default::default(),
        };
        let mut sink = SearchSink::start(settings, context).await.unwrap();
        sink.open(&[partition()], &[].into(), &[].into()).await.unwrap();
        sink
    }

    fn requests(&self) -> Vec<String> {
        self.state.borrow().requests.clone()
    }
}

struct Rejected(Vec<i64>);

impl Rejections for Rejected {
    fn reject<'a>(&'a mut self, origin: &'a Origin, _error: Error) -> Pending<'a, Result<()>> {
        self.0.push(origin.offset);
        Box::pin(async { Ok(()) })
    }
}

fn configure(url: &str, keys: Keys<'_>) -> Config {
    let properties = [("retry.backoff.ms", "0"), ("connection.url", url)].into_iter().chain(keys.iter().copied());
    Config::new(properties.map(|(key, value)| (key.into(), value.into())).collect(), keys::KEYS).unwrap()
}

fn partition() -> TopicPartition {
    TopicPartition::new("t", PartitionIndex(0))
}

/// A bulk response. A conflict reports the version 77.
fn statuses(statuses: &[u16]) -> Response<String> {
    let error = json!({"type": "some_exception", "reason": "[current version [1]]: current version [77] is higher"});
    let item = |status: &u16| json!({"index": {"status": status, "error": (*status >= 400).then_some(&error)}});
    response(200, json!({"items": statuses.iter().map(item).collect::<Vec<_>>()}).to_string())
}

/// One record for each character of `keys`, from the offset `first`.
fn batch(first: i64, keys: &str) -> SinkBatch {
    let data = |value: Json| Data::schemaless(json::read(value.to_string().as_bytes()).unwrap());
    let record = |(key, offset): (char, i64)| Record {
        origin: Some(Origin { partition: Arc::new(partition()), offset }),
        timestamp: Some(offset),
        ..Record::new("t".into(), data(json!(key)), data(json!({"n": offset})))
    };
    let records = keys.chars().zip(first..).map(record).collect();
    SinkBatch { records, ends: [(partition(), first + keys.len() as i64)].into() }
}

/// Returns the offsets of the rejected records.
async fn put(sink: &mut SearchSink, batch: SinkBatch) -> Result<Vec<i64>> {
    let mut rejected = Rejected(Vec::new());
    sink.put(batch, &mut rejected).await?;
    Ok(rejected.0)
}

/// Writes one batch, and compares the requests and the rejected offsets.
fn check(keys: Keys<'_>, records: &str, script: Vec<Response<String>>, requests: &[&str], rejected: &[i64]) {
    mock::run(async {
        let fixture = Fixture::new(script).await;
        assert_eq!(put(&mut fixture.open(keys).await, batch(0, records)).await.unwrap(), rejected);
        assert_eq!(fixture.requests(), requests);
    });
}

#[test]
fn an_overloaded_item_is_retried_unless_a_later_one_has_replaced_its_document() {
    check(&[], "abac", vec![statuses(&[429, 429, 200, 400])], &["a@0 b@1 a@2 c@3", "b@1"], &[3]);
}

#[test]
fn an_upsert_that_overtakes_a_retried_one_is_repeated() {
    check(&[("write.method", "UPSERT")], "aba", vec![statuses(&[429, 200, 200])], &["a b a", "a a"], &[]);
}

#[test]
fn a_new_record_with_a_conflict_claims_its_document() {
    let claim = format!("a@{}", Versions { partition: &partition(), generation: 0 }.claim(0, 77));
    check(&[("max.retries", "0")], "aa", vec![statuses(&[409, 400])], &["a@0 a@1", &claim], &[1]);
}

#[test]
fn claims_name_their_partition_and_never_lower_the_version() {
    let partitions = [partition(), TopicPartition::new("t", PartitionIndex(1))];
    let writers = partitions.each_ref().map(|partition| Versions { partition, generation: 0 });
    let mut stored = 77;
    for turn in 0..600 {
        let claim = writers[turn % 2].claim(5, stored);
        assert!(claim >= stored);
        if turn < 500 {
            assert_eq!(writers[turn % 2].offset_in(claim), Some(5));
            assert_eq!(writers[1 - turn % 2].offset_in(claim), None);
        }
        stored = claim;
    }
}

#[test]
fn a_replayed_record_stays_uncommitted_until_the_stored_version_is_explained() {
    mock::run(async {
        let fixture = Fixture::new([statuses(&[200, 200]), statuses(&[409]), statuses(&[409, 200])]).await;
        let mut sink = fixture.open(&[]).await;
        put(&mut sink, batch(76, "ab")).await.unwrap();
        let durable = sink.flush(Flush::All).await.unwrap();
        sink.handle_committed(&durable).await.unwrap();

        let mut sink = fixture.open(&[]).await;
        put(&mut sink, batch(76, "a")).await.unwrap();
        assert_eq!(sink.flush(Flush::All).await.unwrap()[&partition()], 76);

        put(&mut sink, batch(77, "b")).await.unwrap();
        assert_eq!(fixture.requests()[1..], ["a@76", "a@76 b@77", "a@77"]);
        assert_eq!(sink.flush(Flush::All).await.unwrap()[&partition()], 78);
    });
}

/// The key had moved to another partition, whose offset 77 was taken for an edit and replaced with the older record.
#[test]
fn a_replay_after_a_crash_replaces_no_higher_version() {
    mock::run(async {
        let fixture = Fixture::new([statuses(&[200]), statuses(&[409])]).await;
        for _ in 0..2 {
            let mut sink = fixture.open(&[]).await;
            put(&mut sink, batch(70, "a")).await.unwrap();
            assert_eq!(sink.flush(Flush::Due).await.unwrap()[&partition()], 71);
        }
        assert_eq!(fixture.requests(), ["a@70", "a@70"]);
    });
}

#[test]
fn a_request_that_is_too_large_is_split_down_to_the_document() {
    let script = vec![response(413, ""), response(413, ""), response(413, "")];
    check(&[], "abcd", script, &["a@0 b@1 c@2 d@3", "a@0 b@1", "a@0", "b@1", "c@2 d@3"], &[0]);
}

#[test]
fn requests_obey_the_configured_limits() {
    check(&[("batch.size", "2")], "abcde", vec![], &["a@0 b@1", "c@2 d@3", "e@4"], &[]);
    check(&[("bulk.size.bytes", "1")], "ab", vec![], &["a@0", "b@1"], &[]);
}

#[test]
fn a_fault_of_the_cluster_neither_skips_nor_commits_a_record() {
    for (script, kind) in [
        (vec![response(429, ""), response(503, "")], ErrorKind::Unavailable),
        (vec![statuses(&[429]), statuses(&[429])], ErrorKind::Unavailable),
        (vec![statuses(&[409]), statuses(&[409]), statuses(&[409])], ErrorKind::Unavailable),
        (vec![statuses(&[500]), statuses(&[500])], ErrorKind::Unavailable),
        (vec![statuses(&[403])], ErrorKind::Config),
        (vec![response(401, "")], ErrorKind::Config),
        (vec![response(302, "")], ErrorKind::Config),
        (vec![response(200, "<html>")], ErrorKind::Failed),
        (vec![statuses(&[])], ErrorKind::Failed),
    ] {
        mock::run(async {
            let fixture = Fixture::new(script).await;
            let mut sink = fixture.open(&[("max.retries", "1")]).await;
            assert_eq!(put(&mut sink, batch(0, "a")).await.unwrap_err().kind, kind);
            assert!(sink.flush(Flush::All).await.unwrap().is_empty());
        });
    }
}

#[test]
fn a_task_that_has_lost_its_partition_sends_nothing() {
    mock::run(async {
        let fixture = Fixture::new([]).await;
        let mut zombie = fixture.open(&[]).await;
        fixture.open(&[]).await;
        assert!(put(&mut zombie, batch(0, "a")).await.unwrap_err().cause.contains("another task"));
        assert!(fixture.requests().is_empty());
    });
}

#[test]
fn an_interrupted_batch_is_repeated_as_a_whole() {
    mock::run(async {
        let fixture = Fixture::new([statuses(&[200, 200]), statuses(&[409, 200])]).await;
        put(&mut fixture.open(&[]).await, batch(0, "aa")).await.unwrap();

        let mut sink = fixture.open(&[]).await;
        put(&mut sink, batch(0, "a")).await.unwrap();
        assert_eq!(sink.backlogs()[0].offset, 0);
        assert!(sink.flush(Flush::Due).await.unwrap().is_empty());

        put(&mut sink, batch(1, "a")).await.unwrap();
        assert_eq!(fixture.requests(), ["a@0 a@1", "a@0 a@1"]);
        assert_eq!(sink.flush(Flush::Due).await.unwrap()[&partition()], 2);
    });
}

#[test]
fn a_restore_or_a_new_record_at_an_old_offset_raises_the_versions() {
    mock::run(async {
        let fixture = Fixture::new([]).await;
        let restored = restore::EPOCH_STEP;
        for (epoch, timestamp, generation) in [(0, 5, 0_i64), (3, 5, 0), (restored, 5, 1), (restored, 6, 2)] {
            let mut sink = fixture.open(&[]).await;
            sink.set_positions(&[(partition(), epoch)].into(), &[].into()).await.unwrap();
            let mut batch = batch(0, "a");
            batch.records[0].timestamp = Some(timestamp);
            put(&mut sink, batch).await.unwrap();
            assert_eq!(fixture.requests().pop().unwrap(), format!("a@{}", generation << 44));
        }
    });
}

#[test]
fn the_next_node_takes_over_with_the_same_credentials() {
    mock::run(async {
        let broken = Server::start(|_| response(503, "")).await;
        let fixture = Fixture::new([]).await;
        let urls = format!("{},{}/", broken.url, fixture.server.url);
        fixture.open(&[("connection.url", &urls), ("max.retries", "0"), ("connection.api.key", "k")]).await;
        assert_eq!(broken.take_requests().len(), 1);
        assert_eq!(fixture.server.take_requests()[0].headers()["authorization"], "ApiKey k");
    });
}

#[test]
fn a_contradictory_configuration_names_its_key() {
    let access = Access { hosts: Hosts::Only(vec!["localhost".to_owned()]), ..Access::OPERATOR };
    let cases: &[(Keys<'_>, &str)] = &[
        (&[("connection.url", "http://localhost,http://127.0.0.1")], "connection.url"),
        (&[("connection.url", "http://user:secret@localhost")], "connection.url"),
        (&[("connection.url", ",")], "connection.url"),
        (&[("elastic.security.protocol", "SSL")], "connection.url"),
        (&[("connection.username", "user")], "connection.password"),
        (&[("topic.index.map", "a:b*")], "topic.index.map"),
        (&[("data.stream.type", "logs")], "data.stream.dataset"),
        (&[("data.stream.enabled", "true"), ("index.write.method", "upsert")], "write.method"),
        (&[("external.resource.usage", "INDEX")], "topic.to.external.resource.mapping"),
    ];
    for (keys, expected) in cases {
        let problems = connectors()[0].check(&configure("http://localhost", keys), &access);
        assert_eq!(problems.iter().map(|problem| problem.key.as_str()).collect::<Vec<_>>(), [*expected]);
    }
}

#[test]
fn a_topic_names_exactly_one_index() {
    let settings = Settings::new(&configure("http://localhost", &[]), Vendor::Aiven).unwrap();
    assert_eq!(settings.target_of("_Shop:Orders").unwrap(), "shop_orders");
    for topic in ["a,b", "a*", "__all", "..", "a/b", "<a-{now}>", "", "highwater-connect-positions"] {
        assert_eq!(settings.target_of(topic).unwrap_err().kind, ErrorKind::Data, "{topic}");
    }
}

/// `StringConverter` reads different binary keys as the same text, and their documents overwrote each other.
#[test]
fn a_key_that_was_not_valid_text_is_rejected() {
    check(&[], "a\u{fffd}é", vec![], &["a@0 é@2"], &[1]);
}

fn mapping_with_field(kind: Kind) -> Json {
    let mut builder = SchemaBuilder::default();
    let id = builder.declare("event");
    builder.define(id, vec![Field::new("v", kind)]);
    mapping::of(&builder.finish(Kind::Struct(id)), true, true).unwrap()
}

/// A timestamp of 2020 ms was indexed as the year 2020.
#[test]
fn a_time_is_mapped_as_milliseconds_before_any_other_format() {
    for kind in [Kind::Time, Kind::Timestamp] {
        assert_eq!(mapping_with_field(kind)["properties"]["v"]["format"], "epoch_millis||strict_date_optional_time");
    }
}

/// After a schema change, 9.99 was indexed as 9, and a new field's 12345678.91 as 12345679.
#[test]
fn a_mapping_forbids_truncation_and_infers_doubles() {
    let mapping = mapping_with_field(Kind::Int32);
    assert_eq!(mapping["properties"]["v"], json!({"type": "integer", "coerce": false}));
    assert_eq!(mapping["dynamic_templates"][0]["doubles"]["mapping"]["type"], "double");
}
