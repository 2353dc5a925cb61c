//! Producing through the REST proxy of a real broker.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::access::Secured;
use crate::broker::Broker;
use crate::cli::Fixture;
use crate::registry::http;

const AVRO: &str = r#"{"type":"record","name":"Order","fields":[{"name":"n","type":"int"}]}"#;
const JSON_SCHEMA: &str = r#"{"type":"object","properties":{"n":{"type":"integer"}},"required":["n"]}"#;
const PROTOBUF: &str = r#"syntax = "proto3"; message Order { int32 n = 1; }"#;

/// A broker with the topic `t`.
fn start(partitions: &str) -> Fixture {
    let fixture = Fixture::over(tempfile::tempdir().unwrap(), &[]);
    fixture.lines(&["topic", "create", "t", "-p", partitions]);
    fixture
}

fn cluster_id(broker: &Broker, headers: &str) -> String {
    http(broker, "GET /v1/metadata/id", headers, "").1["scope"]["clusters"]["kafka-cluster"]
        .as_str()
        .unwrap()
        .to_owned()
}

fn records_path(broker: &Broker, topic: &str) -> String {
    format!("/v3/clusters/{}/topics/{topic}/records", cluster_id(broker, ""))
}

fn connect(broker: &Broker) -> TcpStream {
    let socket = TcpStream::connect(broker.registry_url().replace("http://", "")).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    socket
}

/// A streamed request whose response has begun.
struct Stream {
    socket: BufReader<TcpStream>,
    /// The lines of the last chunk that are not taken yet.
    lines: std::vec::IntoIter<Value>,
}

impl Stream {
    fn open(broker: &Broker, topic: &str) -> Self {
        let (path, mut socket) = (records_path(broker, topic), BufReader::new(connect(broker)));
        write!(socket.get_mut(), "POST {path} HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n").unwrap();
        let head: Vec<_> = socket.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        assert_eq!(head[0], "HTTP/1.1 200 OK");
        Self { socket, lines: Vec::new().into_iter() }
    }

    /// An empty text ends the body.
    fn send(&mut self, text: &str) -> &mut Self {
        send_chunk(self.socket.get_ref(), text);
        self
    }
}

impl Iterator for Stream {
    type Item = Value;

    fn next(&mut self) -> Option<Value> {
        if self.lines.len() == 0 {
            let size = self.socket.by_ref().lines().next().expect("the response is complete").unwrap();
            let mut chunk = vec![0; usize::from_str_radix(&size, 16).unwrap() + 2];
            self.socket.read_exact(&mut chunk).unwrap();
            let lines = str::from_utf8(&chunk).unwrap().trim_end().lines();
            self.lines = lines.map(|line| serde_json::from_str(line).unwrap()).collect::<Vec<_>>().into_iter();
        }
        self.lines.next()
    }
}

fn send_chunk(mut socket: &TcpStream, text: &str) {
    socket.write_all(format!("{:x}\r\n{text}\r\n", text.len()).as_bytes()).unwrap();
}

/// The receipts for a body.
fn stream(fixture: &Fixture, body: &str) -> Vec<Value> {
    Stream::open(&fixture.broker, "t").send(body).send("").collect()
}

fn text(value: &str) -> String {
    json!({"value": {"type": "STRING", "data": value}}).to_string()
}

fn column(rows: &[Value], name: &str) -> Value {
    rows.iter().map(|row| row[name].clone()).collect()
}

fn values(fixture: &Fixture) -> Vec<String> {
    fixture.lines(&["consume", "t", "-e", "--format", "%v\\n"])
}

/// A v2 request in this embedded format.
fn v2(fixture: &Fixture, path: &str, format: &str, body: &Value) -> (u16, Value) {
    let headers = format!("Content-Type: application/vnd.kafka.{format}v2+json\r\n");
    http(&fixture.broker, &format!("POST /topics/{path}"), &headers, &body.to_string())
}

#[test]
fn every_field_of_a_record_reaches_the_log_and_its_receipt() {
    let fixture = start("2");
    let record = json!({
        "partition_id": 1,
        "headers": [{"name": "a", "value": "MQ=="}, {"name": "a"}],
        "key": {"type": "BINARY", "data": "aw=="},
        "value": {"type": "JSON", "data": {"n": 1}},
        "timestamp": "2024-02-29T13:00:00.123456+01:00",
    });
    let receipts = stream(&fixture, &format!("\u{feff}{record:#}\r\n{}", json!({"partition_id": 1})));
    let expected = json!({
        "error_code": 200, "cluster_id": cluster_id(&fixture.broker, ""), "topic_name": "t", "partition_id": 1,
        "offset": 0, "timestamp": "2024-02-29T12:00:00.123Z",
        "key": {"type": "BINARY", "size": 1}, "value": {"type": "JSON", "size": 20},
    });
    assert_eq!((&receipts[0], &receipts[1]["offset"], receipts[1].get("value")), (&expected, &json!(1), None));
    let rows = fixture.json(&["consume", "t", "-e", "-p", "1"]);
    assert_eq!(rows[0]["headers"], json!([{"name": "a", "value": "1"}, {"name": "a", "value": null}]));
    assert_eq!((column(&rows, "key"), &rows[1]["value"]), (json!(["k", null]), &Value::Null));
    assert_eq!(rows[0]["timestamp"], 1_709_208_000_123_i64);
}

#[test]
fn a_client_may_wait_for_each_receipt() {
    let fixture = start("1");
    let mut stream = Stream::open(&fixture.broker, "t");
    for offset in 0..3 {
        let record = text("a");
        assert_eq!(stream.send(&record[..9]).send(&record[9..]).next().unwrap()["offset"], offset);
    }
    assert_eq!(stream.send("").next(), None);
}

#[test]
fn receipts_of_many_windows_are_in_the_order_of_the_records() {
    const COUNT: usize = 30_000;
    let fixture = start("3");
    let stream = Stream::open(&fixture.broker, "t");
    let socket = stream.socket.get_ref().try_clone().unwrap();
    // Partition 3 does not exist, so every fourth record has its outcome before its predecessors.
    let record = |index: usize| format!(r#"{{"partition_id":{},"value":{{"type":"JSON","data":{index}}}}}"#, index % 4);
    let sender = std::thread::spawn(move || {
        send_chunk(&socket, &(0..COUNT).map(record).collect::<String>());
        send_chunk(&socket, "");
    });
    let check = |(index, receipt): &(usize, Value)| match index % 4 {
        3 => assert_eq!(receipt["error_code"], 40402),
        partition => assert!(receipt["partition_id"] == partition && receipt["offset"] == index / 4, "{receipt}"),
    };
    assert_eq!(stream.enumerate().inspect(check).count(), COUNT);
    sender.join().unwrap();
    let expected: Vec<_> = (2..COUNT).step_by(4).map(|index| index.to_string()).collect();
    assert_eq!(fixture.lines(&["consume", "t", "-e", "-p", "2"]), expected);
}

#[test]
fn a_bad_record_fails_alone() {
    let fixture = start("1");
    let bad = [
        (json!({"vaule": {}}), 400),
        (json!({"id": "a"}), 400),
        (json!({"value": "a"}), 400),
        (json!({"value": {"type": "XML", "data": "a"}}), 400),
        (json!({"value": {"type": "STRING", "subject": "s", "data": "a"}}), 400),
        (json!({"value": {"type": "BINARY", "data": "!"}}), 422),
        (json!({"headers": [{"name": "a", "value": "!"}]}), 400),
        (json!({"timestamp": "yesterday"}), 400),
        (json!({"partition_id": -1}), 40402),
        (json!({"value": {"type": "STRING", "data": "x".repeat(2 << 20)}}), 413),
    ];
    let body: String = bad.iter().map(|(record, _)| format!("{record}{}", text("ok"))).collect();
    let expected: Value = bad.iter().flat_map(|(_, code)| [*code, 200]).collect();
    assert_eq!(column(&stream(&fixture, &body), "error_code"), expected);
    assert_eq!(values(&fixture), ["ok"; 10]);
}

#[test]
fn nothing_is_produced_after_invalid_json_or_an_oversized_record() {
    let fixture = start("1");
    let oversized = text(&"x".repeat(4 << 20));
    for (bad, code) in [(",", 400), ("[{}]", 400), (r#"{"a":}"#, 400), ("{\"value\n", 400), (oversized.as_str(), 413)] {
        let receipts = stream(&fixture, &[&text("before"), bad, &text("after")].concat());
        assert_eq!(column(&receipts, "error_code"), json!([200, code]));
        assert!(receipts[1]["message"].as_str().unwrap().ends_with("The rest of the request is ignored."));
    }
    assert_eq!(values(&fixture), ["before"; 5]);
}

#[test]
fn a_body_that_is_cut_off_gets_its_receipts_and_then_an_error() {
    let fixture = start("1");
    let body = text("whole") + r#"{"value":{"type":"STRING","data":"cut"}"#;
    assert_eq!(column(&stream(&fixture, &body), "error_code"), json!([200, 400]));
    let mut unfinished = Stream::open(&fixture.broker, "t");
    unfinished.send(&body).socket.get_ref().shutdown(Shutdown::Write).unwrap();
    assert_eq!(column(&unfinished.collect::<Vec<_>>(), "error_code"), json!([200, 400]));
    assert_eq!(values(&fixture), ["whole"; 2]);
}

#[test]
fn a_missing_cluster_topic_or_body_is_an_http_error_and_creates_nothing() {
    let fixture = start("1");
    let post =
        |path: &str, body: &str| http(&fixture.broker, &format!("POST {path}"), "", body).1["error_code"].clone();
    assert_eq!(post("/v3/clusters/other/topics/t/records", "{}"), 404);
    for topic in ["missing", "a%20b", &"a".repeat(300)] {
        assert_eq!(post(&records_path(&fixture.broker, topic), "{}"), 40403);
        assert_eq!(post(&format!("/topics/{topic}"), r#"{"records":[{}]}"#), 40401);
    }
    assert_eq!(post(&records_path(&fixture.broker, "t"), ""), 400);
    assert_eq!(fixture.json(&["topic", "list"]).len(), 1);
}

#[test]
fn a_caller_must_be_allowed_to_write() {
    let secured = Secured::start(&["http.listeners=127.0.0.1:0"]);
    let password = secured.ok("admin", "user create alice");
    let alice = format!("Authorization: Basic {}\r\n", STANDARD.encode(format!("alice:{}", password.trim())));
    secured.ok("admin", "topic create t");
    let v3 = format!("POST /v3/clusters/{}/topics/t/records", cluster_id(&secured.broker, &alice));
    let post = |line: &str, body: &str| http(&secured.broker, line, &alice, body).0;
    for operation in ["read", "write"] {
        assert_eq!([post(&v3, "{}"), post("POST /topics/t", r#"{"records":[{}]}"#)], [403, 403]);
        secured.ok("admin", &format!("acl create --principal alice --operation {operation} --topic t"));
    }
    assert_eq!(http(&secured.broker, "POST /topics/t", &alice, r#"{"records":[{}]}"#).1["offsets"][0]["offset"], 0);
}

#[test]
fn a_topic_that_is_created_anew_is_written_to_with_its_new_partitions() {
    let fixture = start("1");
    for count in [8, 2] {
        fixture.lines(&["topic", "delete", "t"]);
        fixture.lines(&["topic", "create", "t", "-p", &count.to_string()]);
        let records: Vec<_> = (0..100).map(|key| json!({"key": key})).collect();
        let response = v2(&fixture, "t", "json.", &json!({"records": records})).1;
        let partitions = response["offsets"].as_array().unwrap().iter().map(|it| it["partition"].as_i64().unwrap());
        assert_eq!(partitions.max(), Some(count - 1));
    }
}

#[test]
fn a_batch_reports_each_entry_by_its_id() {
    let fixture = start("1");
    let line = format!("POST {}:batch", records_path(&fixture.broker, "t"));
    let post = |entries: Value| http(&fixture.broker, &line, "", &json!({"entries": entries}).to_string());
    let entry = |id: &str| json!({"id": id, "value": {"type": "STRING", "data": id}});
    let (status, body) = post(json!([entry("a"), {"id": "b", "key": 1}, entry("c"), {"id": "d", "partition_id": 1}]));
    let (successes, failures) = (body["successes"].as_array().unwrap(), body["failures"].as_array().unwrap());
    assert_eq!((status, column(successes, "id"), column(successes, "offset")), (207, json!(["a", "c"]), json!([0, 1])));
    assert_eq!((column(failures, "id"), column(failures, "error_code")), (json!(["b", "d"]), json!([400, 40402])));
    for entries in [json!([]), json!([entry("a"), entry("a")]), json!([entry("a"), {}]), json!([entry("")])] {
        assert_eq!(post(entries).0, 422);
    }
    assert_eq!(values(&fixture), ["a", "c"]);
}

#[test]
fn v2_takes_its_format_from_the_content_type() {
    let fixture = start("2");
    let body = json!({"records": [{"key": "aw==", "value": "dg=="}]});
    for (offset, format) in ["binary.", "", "json."].into_iter().enumerate() {
        let offsets = json!([{"partition": 1, "offset": offset, "error_code": null, "error": null}]);
        let expected = json!({"offsets": offsets, "key_schema_id": null, "value_schema_id": null});
        assert_eq!(v2(&fixture, "t/partitions/1", format, &body), (200, expected));
    }
    let written = fixture.lines(&["consume", "t", "-e", "--format", "%k %v\\n"]);
    assert_eq!(written, ["k v", "k v", r#""aw==" "dg==""#]);

    let oversized = json!({"records": [{"value": "x".repeat(2 << 20)}, {"partition": 0}]});
    let offsets = v2(&fixture, "t", "json.", &oversized).1["offsets"].clone();
    assert_eq!(column(offsets.as_array().unwrap(), "error_code"), json!([1, null]));
}

#[test]
fn v2_produces_nothing_unless_every_record_is_valid() {
    let fixture = start("1");
    for (path, format, second, code) in [
        ("t", "binary.", json!({"value": "!"}), 42203),
        ("t", "binary.", json!({"partition": 1}), 40402),
        ("t/partitions/-1", "binary.", json!({}), 40402),
        ("t/partitions/0", "binary.", json!({"partition": 1}), 422),
        ("t", "json.", json!({"vaule": 1}), 422),
        ("t", "avro.", json!({"key": 1}), 42201),
        ("t", "protobuf.", json!({}), 42202),
        ("t", "xml.", json!({}), 415),
    ] {
        let body = json!({"records": [{"value": "dg=="}, second]});
        assert_eq!(v2(&fixture, path, format, &body).1["error_code"], code, "{path} {body}");
    }
    for count in [0, 50_001] {
        assert_eq!(v2(&fixture, "t", "json.", &json!({"records": vec![json!({}); count]})).0, 422);
    }
    assert_eq!(values(&fixture), [""; 0]);
}

#[test]
fn every_schema_type_is_written_in_confluent_s_framing() {
    let fixture = start("1");
    for (id, kind, schema, payload) in [
        (1, "AVRO", AVRO, &b"\x0e"[..]),
        (2, "JSONSCHEMA", JSON_SCHEMA, br#"{"n":7}"#),
        (3, "PROTOBUF", PROTOBUF, b"\x00\x08\x07"),
    ] {
        let topic = kind.to_lowercase();
        fixture.lines(&["topic", "create", &topic, "-p", "1"]);
        let (data, bad) = (json!({"n": 7}), json!({"n": "seven"}));
        let mut stream = Stream::open(&fixture.broker, &topic);
        let mut send = |value: Value| stream.send(&json!({"value": value}).to_string()).next().unwrap();
        assert_eq!(send(json!({"schema_id": 99, "data": data}))["error_code"], 42202);
        let expected = json!({
            "type": kind, "size": 5 + payload.len(),
            "subject": format!("{topic}-value"), "schema_id": id, "schema_version": 1,
        });
        assert_eq!(send(json!({"type": kind, "schema": schema, "data": data}))["value"], expected);
        assert_eq!(send(json!({"schema_id": id, "data": data}))["value"], expected);
        assert_eq!(send(json!({"schema_version": 1, "data": data}))["value"], expected);
        assert_eq!(send(json!({"data": data}))["value"], expected);
        assert!(send(json!({"data": bad}))["message"].as_str().unwrap().starts_with("Cannot encode the value"));

        let post = |body: Value| v2(&fixture, &topic, &format!("{topic}."), &body).1;
        assert_eq!(post(json!({"value_schema": schema, "records": [{"value": data}]}))["value_schema_id"], id);
        assert_eq!(post(json!({"value_schema_id": id, "records": [{"value": data}]}))["offsets"][0]["offset"], 5);
        assert_eq!(
            post(json!({"value_schema_id": id, "records": [{"value": data}, {"value": bad}]}))["error_code"],
            42203
        );

        let framed = String::from_utf8([&[0, 0, 0, 0, id], payload].concat()).unwrap();
        assert_eq!(fixture.lines(&["consume", &topic, "-e", "--format", "%v\\n"]), [framed.as_str(); 6]);
    }
}
