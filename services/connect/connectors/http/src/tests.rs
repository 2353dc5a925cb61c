use std::collections::BTreeSet;

use highwater_base::ids::PartitionIndex;
use highwater_connect_api::model::Value;
use highwater_connect_api::{
    Data, Error, ErrorKind, Flush, Hosts, Origin, Record, Rejections, Sink, SinkBatch, TopicPartition, Warnings,
};
use highwater_connect_converters::json;
use highwater_connect_net::http::Request;
use highwater_connect_net::mock::{self, Server, response};

use super::*;

type Keys<'a> = &'a [(&'a str, &'a str)];

const BATCHING: Keys = &[("batching.enabled", "true"), ("batch.max.size", "4")];

/// The offsets of the rejected records, or `None` to tolerate nothing.
struct Tolerance(Option<Vec<i64>>);

impl Rejections for Tolerance {
    fn reject<'a>(&'a mut self, origin: &'a Origin, error: Error) -> Pending<'a, Result<()>> {
        Box::pin(async move { self.0.as_mut().map(|offsets| offsets.push(origin.offset)).ok_or(error) })
    }
}

/// The key of the URL selects the connector.
fn configure(url: (&str, &str), keys: Keys) -> (Arc<dyn Connector>, Config) {
    let connector = connectors().remove(usize::from(url.0 == "http.api.url"));
    let properties = [("retry.backoff.ms", "0"), url].into_iter().chain(keys.iter().copied());
    let config =
        Config::new(properties.map(|(key, value)| (key.into(), value.into())).collect(), connector.description().keys);
    (connector, config.unwrap())
}

async fn start(url: (&str, &str), keys: Keys<'_>) -> Box<dyn Sink> {
    start_with_warnings(url, keys, Warnings::default()).await
}

async fn start_with_warnings(url: (&str, &str), keys: Keys<'_>, warnings: Warnings) -> Box<dyn Sink> {
    let (connector, config) = configure(url, keys);
    let (group, name, access) = ("g".to_owned(), "c".to_owned(), Arc::new(Access::OPERATOR));
    let context = Context {
        group,
        connector: name,
        task: 0,
        config,
        access,
        cluster: Arc::default(),
        permit: Default::default(),
        is_trial: false,
        warnings,
    };
    let Ok(Task::Sink(sink)) = connector.start(context, SourceOffsets::new()).await else { panic!("no sink") };
    sink
}

/// Keys and values in JSON, from an offset of a partition.
fn batch(partition: i32, first: i64, records: &[(&str, &str)]) -> SinkBatch {
    let partition = TopicPartition::new("t", PartitionIndex(partition));
    let data = |text: &str| Data::schemaless(json::read(text.as_bytes()).unwrap());
    let record = |((key, value), offset): (&(&str, &str), i64)| Record {
        origin: Some(Origin { partition: Arc::new(partition.clone()), offset }),
        ..Record::new("t".into(), data(key), data(value))
    };
    let ends = [(partition.clone(), first + records.len() as i64)].into();
    SinkBatch { records: records.iter().zip(first..).map(record).collect(), ends }
}

/// Records whose values are their offsets.
fn numbers(offsets: std::ops::Range<i64>) -> SinkBatch {
    let mut batch = batch(0, offsets.start, &vec![("null", "0"); offsets.clone().count()]);
    batch.records.iter_mut().zip(offsets).for_each(|(record, offset)| record.value.value = Value::Int64(offset));
    batch
}

async fn flushed(sink: &mut dyn Sink) -> Result<Vec<i64>> {
    Ok(sink.flush(Flush::Due).await?.into_values().collect())
}

fn seen(server: &Server, part: impl Fn(&Request<String>) -> String) -> Vec<String> {
    server.take_requests().iter().map(part).collect()
}

fn body(request: &Request<String>) -> String {
    request.body().clone()
}

fn header(name: &str) -> impl Fn(&Request<String>) -> String {
    move |request| request.headers()[name].to_str().unwrap().to_owned()
}

#[test]
fn bodies_have_each_vendors_layout() {
    let records = [("null", r#"{"a":1}"#), ("null", r#""[2]""#), ("null", r#""x""#)];
    let json = ("request.body.format", "json");
    mock::run(async {
        let server = Server::start(|_| response(204, "")).await;
        for (key, keys, expected) in [
            ("http.url", &[][..], &[r#"{"a":1}"#, "[2]", "x"][..]),
            ("http.url", BATCHING, &["{\"a\":1}\n[2]\nx\n"]),
            (
                "http.url",
                &[BATCHING[0], ("batch.max.bytes", "7"), ("batch.separator", ", ")],
                &["{\"a\":1}\n", "[2], x\n"],
            ),
            ("http.api.url", &[("batch.max.size", "2")], &["{a=1},[2]", "x"]),
            ("http.api.url", &[json, ("batch.max.size", "9")], &[r#"[{"a":1},[2],"x"]"#]),
            ("http.api.url", &[json, ("batch.json.as.array", "false")], &[r#"{"a":1}"#, "[2]", r#""x""#]),
        ] {
            let mut sink = start((key, &server.url), keys).await;
            sink.put(batch(0, 0, &records), &mut Tolerance(None)).await.unwrap();
            assert_eq!(seen(&server, body), expected);
            assert_eq!(flushed(&mut *sink).await, Ok(vec![3]));
        }
    });
}

#[test]
fn an_idempotency_key_survives_retries_and_restarts_and_differs_otherwise() {
    mock::run(async {
        let mut statuses = [503, 429].into_iter();
        let server = Server::start(move |_| response(statuses.next().unwrap_or(200), "")).await;
        let keys_of = async |batch| {
            let mut sink = start(("http.url", &server.url), &[BATCHING[0], BATCHING[1], ("max.retries", "2")]).await;
            sink.put(batch, &mut Tolerance(None)).await.unwrap();
            seen(&server, header("idempotency-key"))
        };
        let first = keys_of(numbers(0..12)).await;
        assert_eq!((first.len(), &first[1], &first[2]), (5, &first[0], &first[0]));
        assert_eq!(keys_of(numbers(2..12)).await[1..], first[3..]);

        let mut distinct = BTreeSet::from_iter(first);
        for (partition, offset, value) in [(0, 0, "1"), (0, 1, "1"), (1, 0, "1"), (0, 0, "2")] {
            assert!(distinct.insert(keys_of(batch(partition, offset, &[("null", value)])).await.remove(0)));
        }
    });
}

#[test]
fn only_the_rejected_record_of_a_batch_is_skipped() {
    mock::run(async {
        let server = Server::start(|request| response(if request.body().contains('2') { 422 } else { 200 }, "")).await;
        let (mut sink, mut tolerance) = (start(("http.url", &server.url), BATCHING).await, Tolerance(Some(Vec::new())));
        sink.put(numbers(0..5), &mut tolerance).await.unwrap();
        assert_eq!(seen(&server, body), ["0\n1\n2\n3\n", "0\n1\n", "2\n3\n", "2\n", "3\n", "4\n"]);
        assert_eq!((tolerance.0, flushed(&mut *sink).await), (Some(vec![2]), Ok(vec![5])));
    });
}

#[test]
fn a_failure_commits_what_came_before_it_and_nothing_after() {
    for (status, kind, attempts) in [
        (400, ErrorKind::Data, 1),
        (401, ErrorKind::Config, 1),
        (404, ErrorKind::Config, 1),
        (307, ErrorKind::Config, 1),
        (500, ErrorKind::Unavailable, 2),
    ] {
        mock::run(async {
            let server =
                Server::start(move |request| response(if request.body() == "1" { status } else { 200 }, "")).await;
            let mut sink = start(("http.url", &server.url), &[]).await;
            let mut tolerance = Tolerance((kind != ErrorKind::Data).then(Vec::new));
            sink.put(numbers(0..3), &mut tolerance).await.unwrap();
            sink.put(numbers(3..4), &mut tolerance).await.unwrap();
            assert_eq!(seen(&server, body), ["0", "1", "1"][..=attempts]);
            assert_eq!(flushed(&mut *sink).await, Ok(vec![1]));
            assert_eq!(flushed(&mut *sink).await.unwrap_err().kind, kind);
            assert_eq!(sink.put(numbers(4..5), &mut tolerance).await.unwrap_err().kind, kind);
        });
    }
}

#[test]
fn parts_of_a_record_stay_text_in_the_url() {
    mock::run(async {
        let server = Server::start(|request| response(if request.method() == "DELETE" { 404 } else { 200 }, "")).await;
        let url = format!("{}/${{topic}}/${{key}}?v=1", server.url);
        let keys = [("request.method", "put"), ("behavior.on.null.values", "delete"), ("batch.max.size", "9")];
        let (mut sink, mut tolerance) = (start(("http.api.url", &url), &keys).await, Tolerance(Some(Vec::new())));
        let records =
            [(r#""../a?b#é""#, "1"), (r#""..""#, "1"), (r#""""#, "null"), ("null", "1"), ("7", "1"), ("7", "null")];
        sink.put(batch(0, 0, &records), &mut tolerance).await.unwrap();
        let lines = seen(&server, |request| format!("{} {}", request.method(), request.uri()));
        assert_eq!(lines, ["PUT /t/..%2Fa%3Fb%23%C3%A9?v=1", "PUT /t/7?v=1", "DELETE /t/7?v=1"]);
        assert_eq!(tolerance.0, Some(vec![1, 2, 3]));
    });
}

#[test]
fn requests_carry_headers_and_credentials() {
    mock::run(async {
        let mut tokens = 0..;
        let server = Server::start(move |request| match request.headers().get("authorization") {
            None => response(200, format!(r#"{{"access_token":"t{}","expires_in":3600}}"#, tokens.next().unwrap())),
            Some(token) => response(if token == "Bearer t0" { 401 } else { 200 }, ""),
        })
        .await;
        let fixed = [("http.authorization.type", "static"), ("http.headers.authorization", "Key k")];
        let basic = [("auth.type", "basic"), ("connection.user", "a"), ("connection.password", "b")];
        for (key, keys, more, expected) in [
            ("http.url", &fixed[..], ("http.headers.additional", "A:1, X-Team: a:b"), "Key k a:b"),
            ("http.api.url", &basic, ("headers", "A:1|X-Team:a,b"), "Basic YTpi a,b"),
            ("http.api.url", &basic, ("sensitive.headers", "X-Team:c"), "Basic YTpi c"),
        ] {
            start((key, &server.url), &[keys, &[more]].concat())
                .await
                .put(numbers(0..1), &mut Tolerance(None))
                .await
                .unwrap();
            assert_eq!(
                seen(&server, |it| format!("{} {}", header("authorization")(it), header("x-team")(it))),
                [expected]
            );
        }
        let oauth = [
            ("http.authorization.type", "oauth2"),
            ("oauth2.access.token.url", &server.url),
            ("oauth2.client.id", "a"),
            ("oauth2.client.secret", "b&c"),
            ("oauth2.client.authorization.mode", "URL"),
        ];
        start(("http.url", &server.url), &oauth).await.put(numbers(0..2), &mut Tolerance(None)).await.unwrap();
        let form = "grant_type=client_credentials&client_id=a&client_secret=b%26c";
        assert_eq!(seen(&server, body), [form, "0", form, "0", "1"]);
    });
}

#[test]
fn a_bad_configuration_names_its_key_and_no_secret() {
    let access = Access { hosts: Hosts::Only(vec!["127.0.0.1".to_owned()]), ..Access::OPERATOR };
    for (url, more, expected) in [
        ("http://127.0.0.1${key}/", ("", ""), "http.api.url: may have variables only"),
        ("http://a:s3cret@127.0.0.1/", ("", ""), "http.api.url: must not have a user"),
        ("http://localhost/s3cret", ("", ""), "http.api.url: this worker does not allow"),
        ("ftp://127.0.0.1/", ("", ""), "http.api.url: the URL must start with http"),
        ("http://127.0.0.1/", ("headers", "A:1|s3cret"), "headers: item 2 is not"),
        ("http://127.0.0.1/", ("headers", "A:s3cret\r\nB:2"), "headers: item 1 is not"),
        ("http://127.0.0.1/", ("auth.type", "OAUTH2"), "oauth2.token.url: is required"),
        ("http://127.0.0.1/", ("ssl.enabled", "true"), "ssl.enabled: needs an http.api.url"),
    ] {
        let (connector, config) = configure(("http.api.url", url), &[more]);
        let problem = connector.check(&config, &access).remove(0).to_string();
        assert!(problem.starts_with(expected) && !problem.contains("s3cret"), "{problem}");
    }
}

#[test]
fn keys_that_mask_or_secure_and_are_not_implemented_are_rejected() {
    for (vendor, key) in [(1, "regex.patterns"), (1, "csfle.enabled")] {
        let properties = [(key.to_owned(), "x".to_owned())].into();
        let error = Error::from(Config::new(properties, connectors()[vendor].description().keys).unwrap_err());
        assert!(error.cause.contains(&format!("{key}: is not supported")), "{error}");
    }
}

#[test]
fn an_equal_record_of_a_recreated_or_restored_topic_has_another_idempotency_key() {
    mock::run(async {
        let server = Server::start(|_| response(200, "")).await;
        let mut sink = start(("http.url", &server.url), &[]).await;
        for (id, epoch) in [("first", 0), ("first", 9), ("second", 0), ("second", 65_536)] {
            let partitions = [TopicPartition::new("t", PartitionIndex(0))];
            sink.open(&partitions, &[].into(), &[("t".to_owned(), id.to_owned())].into()).await.unwrap();
            sink.set_positions(&[(partitions[0].clone(), epoch)].into(), &[].into()).await.unwrap();
            sink.put(numbers(0..1), &mut Tolerance(None)).await.unwrap();
        }

        let keys = seen(&server, header("idempotency-key"));
        assert_eq!(keys[0], keys[1]);
        assert_ne!(keys[1], keys[2]);
        assert_ne!(keys[2], keys[3]);
    });
}

#[test]
fn records_that_a_key_skips_are_counted_and_on_request_logged() {
    mock::run(async {
        let server = Server::start(|_| response(400, "")).await;
        for (behavior, logged) in [("ignore", 0), ("log", 2)] {
            let warnings = Warnings::default();
            let keys = [("behavior.on.error", behavior), ("behavior.on.null.values", behavior)];
            let mut sink = start_with_warnings(("http.api.url", &server.url), &keys, warnings.clone()).await;
            sink.put(batch(0, 0, &[("1", "null"), ("1", "2")]), &mut Tolerance(None)).await.unwrap();

            assert_eq!(warnings.skipped(), 2);
            assert_eq!(warnings.take_unlogged().iter().filter(|line| line.contains("offset")).count(), logged);
        }
    });
}

#[test]
fn a_warning_is_raised_while_a_request_is_retried() {
    mock::run(async {
        let warnings = Warnings::default();
        let shown = warnings.clone();
        let server = Server::start(move |_| response(if shown.active().is_empty() { 503 } else { 200 }, "")).await;
        let mut sink = start_with_warnings(("http.url", &server.url), &[], warnings.clone()).await;
        sink.put(numbers(0..1), &mut Tolerance(None)).await.unwrap();

        assert_eq!(server.take_requests().len(), 2);
        assert_eq!(warnings.active(), []);
    });
}
