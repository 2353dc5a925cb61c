use std::cell::Cell;

use highwater_connect_api::{Access, Warnings, find_plugin};
use highwater_connect_net::mock::{self, Server, response};
use serde_json::json;

use super::*;
use crate::json;

const ORDER: &[u8] = br#"{"schema":{"type":"struct","name":"shop.Order","fields":[{"field":"id","type":"int32"}]},
    "payload":{"id":3}}"#;

/// It does not look for encryption rules, so a mock needs no versions.
fn create(class: &str, url: &str, keys: &[(&str, &str)], is_trial: bool) -> Result<Box<dyn Converter>> {
    create_with(class, url, &[keys, &[("reject.encryption.rules", "false")]].concat(), is_trial, Warnings::default())
}

fn create_with(
    class: &str,
    url: &str,
    keys: &[(&str, &str)],
    is_trial: bool,
    warnings: Warnings,
) -> Result<Box<dyn Converter>> {
    let plugin = find_plugin(&PLUGINS, class, |plugin| &plugin.description).unwrap();
    let keys = keys.iter().copied().chain([("schema.registry.url", url)]);
    let config = Config::new(keys.map(|(key, value)| (key.into(), value.into())).collect(), plugin.description.keys)?;
    (plugin.create)(&Setup {
        config,
        side: Side::Value,
        access: Arc::new(Access::OPERATOR),
        permit: Default::default(),
        is_trial,
        warnings,
    })
}

fn avro(server: &Server, keys: &[(&str, &str)]) -> Box<dyn Converter> {
    create("Avro", &server.url, keys, false).unwrap()
}

fn order() -> Data {
    json::Reader::default().read_envelope(ORDER).unwrap()
}

fn calls(server: &Server) -> Vec<String> {
    server.take_requests().iter().map(|request| format!("{} {}", request.method(), request.uri())).collect()
}

#[test]
fn a_schema_is_registered_and_fetched_once_for_each_topic_and_parsed_once() {
    for (class, framed) in [
        ("Avro", &b"\0\0\0\0\x07\x06"[..]),
        ("Protobuf", b"\0\0\0\0\x07\0\x08\x03"),
        ("JsonSchema", b"\0\0\0\0\x07{\"id\":3}"),
    ] {
        mock::run(async {
            let mut stored = String::new();
            let server = Server::start(move |request| {
                stored = if request.method() == "POST" { request.body().clone() } else { stored.clone() };
                response(200, if request.method() == "POST" { r#"{"id":7}"# } else { &stored })
            })
            .await;
            let (mut converter, order) = (create(class, &server.url, &[], false).unwrap(), order());
            for topic in ["a", "b", "a"] {
                assert_eq!(converter.encode(topic, &order).await.unwrap().unwrap(), framed);
            }
            let first = converter.decode("a", Some(&Bytes::from(framed))).await.unwrap();
            let second = converter.decode("b", Some(&Bytes::from(framed))).await.unwrap();
            converter.decode("a", Some(&Bytes::from(framed))).await.unwrap();
            assert!(first.value == order.value && Arc::ptr_eq(&first.schema.unwrap(), &second.schema.unwrap()));
            assert_eq!(converter.encode("a", &Data::NULL).await, Ok(None));
            let expected = [
                "POST /subjects/a-value/versions",
                "POST /subjects/b-value/versions",
                "GET /schemas/ids/7?subject=a-value",
                "GET /schemas/ids/7?subject=b-value",
            ];
            assert_eq!(calls(&server), expected);
        });
    }
}

#[test]
fn the_keys_choose_the_subject_and_the_schema() {
    let latest = r#"{"type":"record","name":"R","fields":[{"name":"on","type":"boolean","default":true},
        {"name":"id","type":"long"}]}"#;
    let body = json!({"subject": "s", "version": 1, "id": 7, "schema": latest}).to_string();
    let manual = ("auto.register.schemas", "false");
    let strategy = |name| ("value.subject.name.strategy", name);
    mock::run(async {
        let server = Server::start(move |_| response(200, &body)).await;
        for (keys, call, payload) in [
            (&[strategy("RecordNameStrategy")][..], "POST /subjects/shop.Order/versions", &b"\x06"[..]),
            (&[manual, strategy("TopicRecordNameStrategy")], "POST /subjects/t-shop.Order", b"\x06"),
            (
                &[manual, ("use.latest.version", "true")],
                "GET /subjects/t-value/versions/latest?deleted=false",
                b"\x01\x06",
            ),
            (&[manual, ("use.schema.id", "7")], "GET /schemas/ids/7?subject=t-value", b"\x01\x06"),
        ] {
            assert_eq!(avro(&server, keys).encode("t", &order()).await.unwrap().unwrap()[5..], *payload);
            assert_eq!(calls(&server), [call]);
        }
        let mut trial = create("Avro", &server.url, &[], true).unwrap();
        assert_eq!(trial.encode("t", &order()).await.unwrap().unwrap(), b"\0\0\0\0\0\x06"[..]);
        assert_eq!(calls(&server), [""; 0]);
    });
}

#[test]
fn only_what_concerns_the_record_is_a_data_error() {
    mock::run(async {
        let record = Bytes::from_static(b"\0\0\0\0\x07\x06");
        for (status, body, kind) in [
            (404, r#"{"error_code":40403,"message":"no such schema"}"#, ErrorKind::Data),
            (200, r#"{"schemaType":"JSON","schema":"{}"}"#, ErrorKind::Data),
            (404, "<html>", ErrorKind::Config),
            (404, r#"{"error_code":404,"message":"no such path"}"#, ErrorKind::Config),
            (200, "<html>", ErrorKind::Config),
            (401, r#"{"error_code":40101,"message":"who?"}"#, ErrorKind::Config),
            (429, "", ErrorKind::Unavailable),
            (500, r#"{"error_code":50001,"message":"store"}"#, ErrorKind::Unavailable),
        ] {
            let server = Server::start(move |_| response(status, body)).await;
            assert_eq!(avro(&server, &[]).decode("t", Some(&record)).await.unwrap_err().kind, kind, "{status} {body}");
        }
        // The port stays ours, and nothing listens on it.
        let closed = tokio::net::TcpSocket::new_v4().unwrap();
        closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let url = format!("http://user:s3cret@{}", closed.local_addr().unwrap());
        let mut converter = create("Avro", &url, &[], false).unwrap();
        for error in [converter.decode("t", Some(&record)).await.err(), converter.encode("t", &order()).await.err()] {
            assert!(error.is_some_and(|error| error.kind == ErrorKind::Unavailable && !error.cause.contains("s3cret")));
        }
        assert_eq!(converter.decode("t", Some(&"{}".into())).await.unwrap_err().kind, ErrorKind::Data);

        let spare = Server::start(|_| response(200, r#"{"schema":"\"int\""}"#)).await;
        let mut converter = create("Avro", &format!("{url},{}/base/", spare.url), &[], false).unwrap();
        assert_eq!(converter.decode("t", Some(&record)).await.unwrap().value, Value::Int32(3));
        assert_eq!(calls(&spare), ["GET /base/schemas/ids/7?subject=t-value"]);
    });
}

/// While the first broker was frozen, each converter waited for it for a minute.
#[test]
fn only_one_converter_waits_for_a_url_that_hangs() {
    mock::run(async {
        let hanging = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let spare = Server::start(|_| response(200, r#"{"id":7}"#)).await;
        let urls = format!("http://{},{}", hanging.local_addr().unwrap(), spare.url);
        let mut converters = [(); 2].map(|()| create("Avro", &urls, &[], false).unwrap());

        let began = Instant::now();
        for converter in &mut converters {
            converter.encode("t", &order()).await.unwrap();
        }
        assert!(began.elapsed() < Duration::from_secs(10));

        hanging.set_nonblocking(true).unwrap();
        let sockets: Vec<_> = hanging.incoming().map_while(std::io::Result::ok).collect();
        assert_eq!(sockets.len(), 1);

        // It would execute a registration when it resumes.
        let mut method = [0; 4];
        sockets[0].peek(&mut method).unwrap();
        assert_eq!(&method, b"GET ");
    });
}

#[test]
fn a_slow_registry_raises_a_warning_until_it_responds() {
    use tokio::io::AsyncWriteExt as _;

    mock::run(async {
        let slow = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let failing = Server::start(|_| response(503, "")).await;
        let urls = format!("http://{},{}", slow.local_addr().unwrap(), failing.url);
        let warnings = Warnings::default();
        let mut converter = create_with("Avro", &urls, &[], false, warnings.clone()).unwrap();

        let record = Bytes::from_static(b"\0\0\0\0\x07\x06");
        let mut decoded = converter.decode("t", Some(&record));
        assert!(tokio::time::timeout(Duration::from_secs(7), &mut decoded).await.is_err());
        assert_eq!(warnings.active()[0].kind, WarningKind::StalledInput);

        let (mut socket, _) = slow.accept().await.unwrap();
        socket.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 20\r\n\r\n").await.unwrap();
        socket.write_all(br#"{"schema":"\"int\""}"#).await.unwrap();
        decoded.await.unwrap();
        assert!(warnings.active().is_empty());
    });
}

#[test]
fn requests_carry_the_credentials_and_a_rejected_token_is_replaced() {
    mock::run(async {
        let tokens = Cell::new(0);
        let server = Server::start(move |request| match request.uri().path() {
            "/token" => {
                response(200, json!({"access_token": tokens.replace(tokens.get() + 1).to_string()}).to_string())
            }
            _ if request.headers()["authorization"] == "Bearer 0" => response(401, ""),
            _ => response(200, r#"{"id":7}"#),
        })
        .await;
        let (token_url, with_user) = (format!("{}/token", server.url), server.url.replace("//", "//a:%62@"));
        let oauth = [
            ("bearer.auth.credentials.source", "OAUTHBEARER"),
            ("bearer.auth.issuer.endpoint.url", &token_url),
            ("bearer.auth.client.id", "a"),
            ("bearer.auth.client.secret", "b"),
        ];
        for (url, keys, expected) in [
            (&with_user, &[][..], &["Basic YTpi"][..]),
            (
                &server.url,
                &[("basic.auth.credentials.source", "USER_INFO"), ("basic.auth.user.info", "a:b")],
                &["Basic YTpi"],
            ),
            (&server.url, &[("bearer.auth.token", "t")], &["Bearer t"]),
            (&server.url, &oauth, &["Basic YTpi", "Bearer 0", "Basic YTpi", "Bearer 1"]),
        ] {
            create("Avro", url, keys, false).unwrap().encode("t", &order()).await.unwrap();
            let sent: Vec<_> = server.take_requests().iter().map(|it| it.headers()["authorization"].clone()).collect();
            assert_eq!(sent, expected);
        }
    });
}

#[test]
fn a_key_that_would_change_the_bytes_is_refused() {
    for key in ["rule.executors", "value.schema.id.serializer", "int.for.enums", "value.subject.name.strategy"] {
        let error = create("Protobuf", "http://127.0.0.1:1", &[(key, "true")], false).err().unwrap();
        assert!(error.kind == ErrorKind::Config && error.cause.starts_with(key), "{error}");
    }
}

#[test]
fn a_null_becomes_its_default_only_on_request() {
    let envelope = br#"{"schema":{"type":"struct","fields":[{"field":"n","type":"int32","optional":true,"default":5}]},
        "payload":{"n":1}}"#;
    let data =
        Data { value: Value::Struct(vec![Value::Null]), ..json::Reader::default().read_envelope(envelope).unwrap() };
    mock::run(async {
        for (keys, expected) in
            [(&[][..], r#"{"n":null}"#), (&[("ignore.default.for.nullables", "false")], r#"{"n":5}"#)]
        {
            let server = Server::start(|_| response(200, r#"{"id":7}"#)).await;
            let mut converter = create("JsonSchema", &server.url, keys, false).unwrap();
            assert_eq!(converter.encode("t", &data).await.unwrap().unwrap().slice(5..), expected);
        }
    });
}

#[test]
fn encryption_rules_fail_the_task_unless_clear_text_is_allowed() {
    let schema = r#"{"type":"record","name":"R","fields":[{"name":"id","type":"int"}]}"#;
    let manual = ("auto.register.schemas", "false");
    let choices =
        [vec![], vec![manual], vec![manual, ("use.latest.version", "true")], vec![manual, ("use.schema.id", "7")]];
    let allow = Some(("reject.encryption.rules", "false"));

    for (rule, key, expected) in
        [("ENCRYPT", None, Some(ErrorKind::Config)), ("ENCRYPT", allow, None), ("CEL", None, None)]
    {
        let rules = json!({"domainRules": [{"type": rule}]});
        let body = json!({"subject": "s", "version": 1, "id": 7, "schema": schema, "ruleSet": rules}).to_string();
        mock::run(async {
            let server = Server::start(move |_| response(200, &body)).await;
            for choice in &choices {
                let keys: Vec<_> = choice.iter().copied().chain(key).collect();
                let mut converter = create_with("Avro", &server.url, &keys, false, Warnings::default()).unwrap();
                let error = converter.encode("t", &order()).await.err();
                assert_eq!(error.map(|error| error.kind), expected, "{rule}: {keys:?}");
            }
        });
    }
}

#[test]
fn encryption_rules_are_rejected_although_an_earlier_version_lacks_them() {
    mock::run(async {
        let server = Server::start(|request| {
            let rule = if request.method() == "GET" { "ENCRYPT" } else { "CEL" };
            let rules = json!({"domainRules": [{"type": rule}]});
            response(200, json!({"subject": "s", "version": 1, "id": 7, "schema": "", "ruleSet": rules}).to_string())
        })
        .await;

        let mut converter = create_with("Avro", &server.url, &[], false, Warnings::default()).unwrap();
        let error = converter.encode("t", &order()).await.unwrap_err();
        assert!(error.cause.contains("has encryption rules"), "{}", error.cause);
    });
}

#[test]
fn an_undeclared_property_is_dropped_only_by_request() {
    let schema = json!({"type": "object", "properties": {"id": {"type": "integer"}, "tags": {"type": "object"}}});
    let body = json!({"schemaType": "JSON", "schema": schema.to_string()}).to_string();
    mock::run(async {
        let server = Server::start(move |_| response(200, &body)).await;
        let record = |payload: &str| Bytes::from(format!("\0\0\0\0\x07{payload}"));
        let mut converter = create("JsonSchema", &server.url, &[], false).unwrap();
        for payload in [r#"{"id":1,"tags":{"any":1}}"#, r#"{"id":1,"note":null}"#] {
            converter.decode("a", Some(&record(payload))).await.unwrap();
        }

        let undeclared = record(r#"{"id":1,"note":"x"}"#);
        let error = converter.decode("a", Some(&undeclared)).await.unwrap_err();
        assert!(error.kind == ErrorKind::Data && error.cause.ends_with("'note'"), "{error}");

        let mut dropping = create("JsonSchema", &server.url, &[("drop.unknown.fields", "true")], false).unwrap();
        assert_eq!(dropping.decode("a", Some(&undeclared)).await.unwrap().field("id"), Some(&Value::Int64(1)));
    });
}

/// Regression: the digits below a millisecond were dropped.
#[test]
fn a_protobuf_time_is_cut_to_milliseconds_only_on_request() {
    // The nanoseconds are field 2 of a timestamp, and field 4 of a time of day.
    for (import, ty, tag) in
        [("protobuf/timestamp", "protobuf.Timestamp", 0x10), ("type/timeofday", "type.TimeOfDay", 0x20)]
    {
        mock::run(async {
            let schema =
                format!("syntax = 'proto3'; import 'google/{import}.proto'; message M {{ google.{ty} at = 1; }}");
            let stored = json!({"schemaType": "PROTOBUF", "schema": schema}).to_string();
            let server = Server::start(move |_| response(200, &stored)).await;

            for (nanos, truncates, is_read) in [(0, "false", true), (5, "false", false), (5, "true", true)] {
                let mut converter =
                    create("Protobuf", &server.url, &[("truncate.timestamps", truncates)], false).unwrap();
                let framed = Bytes::from(vec![0, 0, 0, 0, 7, 0, 0x0a, 2, tag, nanos]);
                let outcome = converter.decode("a", Some(&framed)).await;
                assert_eq!(outcome.is_ok(), is_read, "{ty}: {outcome:?}");
            }
        });
    }
}
