//! Consuming through the REST proxy: consumer instances, and reads of a partition.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_core::config::AUTHORIZER;
use serde_json::{Value, json};

use crate::broker::{Broker, highwater};
use crate::cli::{Fixture, finish};
use crate::registry::http;

const PATIENCE: Duration = Duration::from_secs(60);

/// An HTTP client, with the header lines that it sends.
#[derive(Clone)]
struct Client {
    address: String,
    headers: String,
}

/// A response whose body is read as it arrives.
struct Reply {
    status: u16,
    head: String,
    body: BufReader<TcpStream>,
}

/// A consumer instance.
struct Consumer {
    client: Client,
    path: String,
}

impl Client {
    fn of(broker: &Broker) -> Self {
        Self { address: broker.registry_url().replace("http://", ""), headers: String::new() }
    }

    fn with(&self, header: &str) -> Self {
        Self { address: self.address.clone(), headers: format!("{}{header}\r\n", self.headers) }
    }

    /// Sends a request in HTTP/1.0, whose responses are not chunked. A null body is none.
    fn open(&self, line: &str, body: &Value) -> Reply {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let content = format!("Content-Type: application/vnd.kafka.v2+json\r\nContent-Length: {}", body.len());
        let request = format!("{line} HTTP/1.0\r\nHost: localhost\r\n{}{content}\r\n\r\n{body}", self.headers);
        stream.write_all(request.as_bytes()).unwrap();
        let (mut body, mut head) = (BufReader::new(stream), String::new());
        while body.read_line(&mut head).unwrap() > 2 {}
        Reply { status: head[9..12].parse().unwrap(), head, body }
    }

    /// The status and the body.
    fn send(&self, line: &str, body: Value) -> (u16, Value) {
        let (mut reply, mut text) = (self.open(line, &body), String::new());
        reply.body.read_to_string(&mut text).unwrap();
        (reply.status, if text.is_empty() { Value::Null } else { serde_json::from_str(&text).expect(&text) })
    }

    fn create(&self, group: &str, settings: Value) -> Consumer {
        let (status, body) = self.send(&format!("POST /consumers/{group}"), settings);
        assert_eq!(status, 200, "{body}");
        let path = body["base_uri"].as_str().unwrap().strip_prefix("http://localhost").unwrap().to_owned();
        Consumer { client: self.with("Accept: application/vnd.kafka.v2+json"), path }
    }

    /// An instance that reads JSON from the start of topic `t`.
    fn subscribe(&self, group: &str, is_auto_commit: bool) -> Consumer {
        let settings = json!({"format": "json", "auto.offset.reset": "earliest", "auto.commit.enable": is_auto_commit});
        let consumer = self.create(group, settings);
        consumer.ok("POST /subscription", json!({"topics": ["t"]}));
        consumer
    }

    /// Reads partition 0 of topic `t`.
    fn read(&self, query: &str) -> (u16, Value) {
        self.send(&format!("GET /topics/t/partitions/0/records?{query}"), Value::Null)
    }

    fn follow(&self, query: &str) -> Reply {
        self.open(&format!("GET /topics/t/partitions/0/records?{query}"), &Value::Null)
    }
}

impl Reply {
    /// The first line and the data of the next event.
    fn event(&mut self) -> (String, Value) {
        let mut lines = self.body.by_ref().lines().map(Result::unwrap);
        let field = lines.find(|line| !line.is_empty() && !line.starts_with(':')).unwrap();
        let data = lines.next().unwrap();
        assert!(!data.contains('\r') && lines.next().unwrap().is_empty(), "the data is one line: {data}");
        (field, serde_json::from_str(data.strip_prefix("data: ").unwrap()).unwrap())
    }
}

impl Consumer {
    /// `line` is a method, and a path below the instance.
    fn send(&self, line: &str, body: Value) -> (u16, Value) {
        let (method, path) = line.split_once(' ').unwrap_or((line, ""));
        self.client.send(&format!("{method} {}{path}", self.path), body)
    }

    fn ok(&self, line: &str, body: Value) -> Value {
        let (status, body) = self.send(line, body);
        assert!(matches!(status, 200 | 204), "{line}: {status} {body}");
        body
    }

    fn get(&self, path: &str) -> Value {
        self.ok(&format!("GET {path}"), Value::Null)
    }

    fn error_code(&self, line: &str, body: Value) -> Value {
        self.send(line, body).1["error_code"].clone()
    }

    /// Requests records until there are `count`, and makes no further request.
    fn take(&self, count: usize) -> Value {
        let mut records = Vec::new();
        until(|| {
            records.extend_from_slice(self.get("/records").as_array().unwrap());
            records.len() >= count
        });
        records.into()
    }

    /// Requests records until that fails.
    fn failure(&self) -> Value {
        let mut body = Value::Null;
        until(|| {
            body = self.send("GET /records", Value::Null).1;
            body != json!([])
        });
        body
    }

    /// The group's offset in partition 0 of topic `t`.
    fn committed(&self) -> Value {
        self.ok("GET /offsets", partition(0))["offsets"][0]["offset"].clone()
    }
}

fn until(mut is_done: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !is_done() {
        assert!(Instant::now() < deadline, "the condition must hold in time");
    }
}

/// A broker with a topic `t`, which has these lines in partition 0.
fn start(partitions: &str, lines: &str) -> (Fixture, Client) {
    let fixture = Fixture::over(tempfile::tempdir().unwrap(), &[]);
    fixture.lines(&["topic", "create", "t", "--partitions", partitions]);
    produce(&fixture, lines);
    let client = Client::of(&fixture.broker);
    (fixture, client)
}

fn produce(fixture: &Fixture, lines: &str) {
    fixture.produce(lines, &["t", "--partition", "0"]);
}

fn partition(index: i32) -> Value {
    json!({"partitions": [{"topic": "t", "partition": index}]})
}

fn offset(offset: i64) -> Value {
    json!({"offsets": [{"topic": "t", "partition": 0, "offset": offset}]})
}

fn column(records: &Value, name: &str) -> Value {
    records.as_array().unwrap_or_else(|| panic!("{records}")).iter().map(|record| record[name].clone()).collect()
}

fn values(records: &Value) -> Value {
    column(records, "value")
}

#[test]
fn keys_can_have_a_format_of_their_own() {
    let (_fixture, client) = start("1", "");
    let record = json!({"key": STANDARD.encode("plain"), "value": STANDARD.encode("[1]")});
    assert_eq!(client.send("POST /topics/t", json!({"records": [record]})).0, 200);

    let consumer =
        client.create("g", json!({"format": "json", "key.format": "string", "auto.offset.reset": "earliest"}));
    consumer.ok("POST /subscription", json!({"topics": ["t"]}));
    let records = consumer.take(1);
    assert_eq!((column(&records, "key"), values(&records)), (json!(["plain"]), json!([[1]])));
    assert_eq!(client.send("POST /consumers/g", json!({"key.format": "xml"})).1["error_code"], 42204);
}

/// With the default `latest`, the first records of an added partition were skipped.
#[test]
fn a_subscriber_skips_only_the_records_from_before_its_group() {
    let (fixture, client) = start("1", "1\n");
    let consumer = client.create("g", json!({"format": "json"}));
    consumer.ok("POST /subscription", json!({"topics": ["t"]}));
    until(|| {
        assert_eq!(consumer.get("/records"), json!([]));
        consumer.committed() == 1
    });

    fixture.lines(&["topic", "alter", "t", "--partitions", "2"]);
    fixture.produce("2\n", &["t", "--partition", "1"]);
    assert_eq!(values(&consumer.take(1)), json!([2]));
    consumer.ok("DELETE", Value::Null);

    fixture.lines(&["topic", "alter", "t", "--partitions", "3"]);
    fixture.produce("3\n", &["t", "--partition", "2"]);
    let successor = client.create("g", json!({"format": "json"}));
    successor.ok("POST /subscription", json!({"topics": ["t"]}));
    assert_eq!(values(&successor.take(1)), json!([3]));
    successor.ok("DELETE", Value::Null);

    produce(&fixture, "4\n5\n");
    fixture.lines(&["topic", "delete-records", "t", "--partition", "0", "--before", "2"]);
    let overtaken = client.create("g", json!({"format": "json"}));
    overtaken.ok("POST /subscription", json!({"topics": ["t"]}));
    assert_eq!(values(&overtaken.take(1)), json!([5]));
}

#[test]
fn a_subscriber_reads_a_topic_that_is_created_again_from_its_start() {
    let (fixture, client) = start("1", "1\n");
    let consumer = client.create("g", json!({"format": "json"}));
    consumer.ok("POST /subscription", json!({"topics": ["t"]}));
    until(|| consumer.get("/records") == json!([]) && consumer.committed() == 1);

    fixture.lines(&["topic", "delete", "t"]);
    fixture.lines(&["topic", "create", "t", "--partitions", "1"]);
    produce(&fixture, "2\n");
    assert_eq!(values(&consumer.take(1)), json!([2]));
}

#[test]
fn a_request_whose_caller_has_gone_takes_no_records() {
    let (fixture, client) = start("1", "");
    let consumer = client.subscribe("g", true);
    let mut stream = TcpStream::connect(&client.address).unwrap();
    write!(stream, "GET {}/records?timeout=30000 HTTP/1.0\r\nHost: localhost\r\n\r\n", consumer.path).unwrap();
    stream.shutdown(std::net::Shutdown::Write).unwrap();
    assert!(std::io::read_to_string(stream).unwrap().starts_with("HTTP/1.0 408"));

    produce(&fixture, "1\n");
    assert_eq!(values(&consumer.take(1)), json!([1]));
}

/// The next request confirmed a response that its caller had abandoned, so the group skipped those records.
#[test]
fn the_records_of_a_response_that_was_not_read_come_again() {
    let (_fixture, client) = start("1", "0\n1\n");
    for (group, is_auto_commit, version) in [("closing", true, "1.0"), ("kept", true, "1.1"), ("manual", false, "1.1")]
    {
        let consumer = client.subscribe(group, is_auto_commit);
        let mut stream = TcpStream::connect(&client.address).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        write!(stream, "GET {}/records?timeout=30000 HTTP/{version}\r\nHost: localhost\r\n\r\n", consumer.path)
            .unwrap();
        stream.read_exact(&mut [0; 12]).unwrap();
        drop(stream);

        consumer.ok("POST /offsets", Value::Null);
        assert_eq!(consumer.committed(), 0, "{group}");
        assert_eq!(values(&consumer.take(2)), json!([0, 1]), "{group}");
        assert_eq!(consumer.get("/records?timeout=0"), json!([]), "{group}: what was read comes once");
    }
}

#[test]
fn resets_in_a_row_are_reported_and_lose_nothing_unless_they_are_declared_harmless() {
    let (_fixture, client) = start("1", "0\n");
    let reset = |consumer: &Consumer| {
        let mut stream = TcpStream::connect(&client.address).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        write!(stream, "GET {}/records?timeout=30000 HTTP/1.1\r\nHost: localhost\r\n\r\n", consumer.path).unwrap();
        stream.read_exact(&mut [0; 12]).unwrap();
    };

    let consumer = client.subscribe("g", true);
    for _ in 0..3 {
        reset(&consumer);
    }
    assert_eq!(consumer.error_code("GET /records", Value::Null), 40904);
    assert_eq!(values(&consumer.take(1)), json!([0]));

    let settings = json!({"auto.offset.reset": "earliest", "ignore.connection.resets": true});
    let consumer = client.create("resetting", settings);
    consumer.ok("POST /subscription", json!({"topics": ["t"]}));
    reset(&consumer);
    assert_eq!(consumer.get("/records?timeout=0"), json!([]));
    until(|| consumer.committed() == 1);
}

#[test]
fn the_records_of_a_last_response_that_is_dropped_late_come_again() {
    let (_fixture, client) = start("1", "0\n");
    let consumer = client.subscribe("g", true);
    let mut stream = TcpStream::connect(&client.address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let headers = "Host: localhost\r\nConnection: close\r\n";
    write!(stream, "GET {}/records?timeout=30000 HTTP/1.1\r\n{headers}\r\n", consumer.path).unwrap();
    stream.read_exact(&mut [0; 12]).unwrap();

    std::thread::sleep(Duration::from_secs(2));
    drop(stream);
    assert_eq!(values(&consumer.take(1)), json!([0]));
}

/// The response fits into the broker's socket buffer, so every write succeeds.
#[test]
fn the_records_of_a_response_that_is_stuck_come_again() {
    let (_fixture, client) = start("1", &format!("\"{}\"\n", "x".repeat(500_000)));
    let consumer = client.subscribe("g", true);
    let stuck = consumer.client.open(&format!("GET {}/records?timeout=30000", consumer.path), &Value::Null);
    assert_eq!(stuck.status, 200);
    assert_eq!(column(&consumer.take(1), "offset"), json!([0]));
}

#[test]
fn only_committed_records_are_read_by_default() {
    let (fixture, client) = start("1", "");
    let runtime = crate::transactions::runtime();
    let open = runtime.block_on(crate::transactions::write_one_of_each(&fixture));

    until(|| values(&client.read("").1) == json!(["committed"]));
    assert_eq!(values(&client.read("isolation=read_uncommitted").1), json!(["aborted", "committed", "open"]));
    assert_eq!(client.read("offset=5"), (200, json!([])), "it is behind the open transaction");
    assert_eq!(client.read("offset=6").0, 416);
    assert_eq!(values(&client.subscribe("g", true).take(1)), json!(["committed"]));

    runtime.block_on(open.commit()).unwrap();
    until(|| values(&client.read("offset=-1").1) == json!(["open"]));
}

#[test]
fn a_head_request_takes_no_records() {
    let (_fixture, client) = start("1", "1\n");
    let consumer = client.subscribe("g", true);
    until(|| consumer.get("/assignments")["partitions"] != json!([]));
    assert_eq!(consumer.send("HEAD /records?timeout=5000", Value::Null).0, 200);
    assert_eq!(values(&consumer.take(1)), json!([1]));
}

#[test]
fn records_are_committed_by_the_next_request_for_records_or_by_the_deletion() {
    let (fixture, client) = start("1", "0\n1\n2\n");
    let first = client.subscribe("g", true);
    assert_eq!(first.take(3)[2], json!({"topic": "t", "key": null, "value": 2, "partition": 0, "offset": 2}));
    first.ok("DELETE /subscription", Value::Null);
    assert_eq!(first.committed(), Value::Null, "nothing shows that the records were processed");

    let second = client.subscribe("g", true);
    assert_eq!(values(&second.get("/records?timeout=30000&max_bytes=2")), json!([0, 1]));
    assert_eq!(values(&second.take(1)), json!([2]));
    until(|| first.committed() == 2);
    assert_eq!(second.send("DELETE", Value::Null), (204, Value::Null));
    assert_eq!(first.committed(), 3);
    assert_eq!(second.error_code("GET /records", Value::Null), 40403);

    produce(&fixture, "3\n");
    assert_eq!(values(&client.subscribe("g", true).take(1)), json!([3]));
}

#[test]
fn manual_commits_store_the_next_offset() {
    let (_fixture, client) = start("1", "0\n1\n2\n");
    let first = client.subscribe("g", false);
    first.take(3);
    first.ok("POST /offsets", json!({"offsets": [{"topic": "t", "partition": 0, "offset": 0, "metadata": "m"}]}));
    let expected = json!({"offsets": [{"topic": "t", "partition": 0, "offset": 1, "metadata": "m"}]});
    assert_eq!(first.ok("GET /offsets", partition(0)), expected);

    let second = client.create("g", json!({"format": "JSON", "auto.commit.enable": "false"}));
    assert_eq!(second.error_code("POST /offsets", offset(2)), 409, "the group has members, and this is none");
    first.ok("DELETE", Value::Null);
    second.ok("POST /assignments", partition(0));
    assert_eq!(values(&second.take(2)), json!([1, 2]));
    second.ok("POST /offsets", Value::Null);
    assert_eq!(second.committed(), 3);
}

#[test]
fn two_instances_share_a_group_and_one_takes_over_what_the_other_has_buffered() {
    let (fixture, client) = start("2", "");
    let consumers = [client.subscribe("g", true), client.subscribe("g", true)];
    let owns = |consumer: &Consumer, index| consumer.get("/assignments") == partition(index);
    until(|| {
        consumers.iter().for_each(|consumer| assert_eq!(consumer.get("/records?timeout=50"), json!([])));
        [0, 1].into_iter().all(|index| consumers.iter().any(|consumer| owns(consumer, index)))
    });
    let (staying, leaving) = if owns(&consumers[0], 1) { (0, 1) } else { (1, 0) };
    produce(&fixture, "0\n1\n2\n");
    fixture.produce("9\n", &["t", "--partition", "1"]);
    assert_eq!(values(&consumers[staying].take(1)), json!([9]));
    assert_eq!(consumers[staying].get("/records?timeout=0"), json!([]));
    assert_eq!(values(&consumers[leaving].get("/records?timeout=30000&max_bytes=0")), json!([0]));
    consumers[leaving].ok("DELETE", Value::Null);
    assert_eq!(values(&consumers[staying].take(2)), json!([1, 2]));
}

#[test]
fn a_group_that_starts_at_the_end_commits_where_that_was() {
    let (fixture, client) = start("1", "0\n");
    let first = client.create("g", Value::Null);
    first.ok("POST /subscription", json!({"topics": ["t"]}));
    until(|| first.committed() == 1);
    produce(&fixture, "1\n");
    first.ok("DELETE /subscription", Value::Null);
    first.ok("POST /subscription", json!({"topics": ["t"]}));
    assert_eq!(values(&first.take(1)), json!([STANDARD.encode("1")]));
}

#[test]
fn seeks_move_the_position_and_get_past_a_record_that_cannot_be_decoded() {
    let (fixture, client) = start("1", "0\nnot json\n2\n");
    let consumer = client.subscribe("g", true);
    assert_eq!(values(&consumer.take(1)), json!([0]));
    for _ in 0..2 {
        let failure = consumer.failure();
        assert!(failure["message"].as_str().unwrap().contains("topic t, partition 0, offset 1"), "{failure}");
    }
    until(|| consumer.committed() == 1);
    consumer.ok("POST /positions", offset(2));
    assert_eq!(values(&consumer.take(1)), json!([2]));
    consumer.ok("POST /positions/beginning", partition(0));
    assert_eq!(values(&consumer.take(1)), json!([0]));
    consumer.ok("POST /positions/end", partition(0));
    produce(&fixture, "3\n");
    assert_eq!(values(&consumer.take(1)), json!([3]));
}

#[test]
fn a_pattern_follows_topics_as_they_come_and_go() {
    let (fixture, client) = start("1", "0\n");
    let consumer = client.create("g", json!({"format": "json", "auto.offset.reset": "smallest"}));
    consumer.ok("POST /subscription", json!({"topic_pattern": r"t\d*"}));
    assert_eq!(values(&consumer.take(1)), json!([0]));
    assert_eq!(consumer.get("/records?timeout=0"), json!([]));
    fixture.produce("1\n", &["t1x"]);
    fixture.produce("2\n", &["t2"]);
    assert_eq!(values(&consumer.take(1)), json!([2]));
    assert_eq!(consumer.get("/subscription"), json!({"topics": ["t", "t2"]}));
    fixture.lines(&["topic", "delete", "t2"]);
    produce(&fixture, "3\n");
    assert_eq!(values(&consumer.take(1)), json!([3]));
    until(|| consumer.get("/subscription") == json!({"topics": ["t"]}));
}

#[test]
fn more_than_a_buffer_arrives_complete_and_in_order() {
    let line = format!("\"{}\"\n", "x".repeat(1000));
    let (_fixture, client) = start("1", &line.repeat(6000));
    let all: Value = (0..6000).collect();
    assert_eq!(column(&client.subscribe("g", true).take(6000), "offset"), all);
    assert_eq!(column(&client.read("count=10000").1, "offset"), all);
    assert_eq!(client.read("").1.as_array().unwrap().len(), 100);
}

#[test]
fn invalid_requests_to_an_instance_get_confluents_codes() {
    let (fixture, client) = start("1", "");
    let create = |settings| client.send("POST /consumers/g", settings).1["error_code"].clone();
    for key in ["format", "auto.offset.reset", "auto.commit.enable", "fetch.min.bytes", "isolation.level"] {
        assert_eq!(create(json!({key: "x"})), 42204, "{key}");
    }
    let consumer = client.create("g", json!({"name": "a/b c", "format": "json", "fetch.min.bytes": "-1"}));
    assert_eq!(create(json!({"name": "a/b c"})), 40902);
    for (line, body, expected) in [
        ("POST /subscription", json!({}), 422),
        ("POST /subscription", json!({"topic_pattern": "("}), 422),
        ("POST /subscription", json!({"topics": ["t"], "topic_pattern": "t"}), 40903),
        ("POST /assignments", partition(-1), 40402),
        ("POST /assignments", json!({"partitions": [{"topic": "missing", "partition": 0}]}), 40401),
        ("POST /positions", offset(0), 40903),
        ("POST /positions", offset(-1), 422),
        ("POST /offsets", offset(i64::MAX), 422),
        ("POST /offsets", partition(0), 422),
        ("GET /records?timeout=x", Value::Null, 400),
    ] {
        assert_eq!(consumer.error_code(line, body.clone()), expected, "{line} {body}");
    }
    consumer.ok("POST /assignments", partition(0));
    assert_eq!(consumer.error_code("POST /subscription", json!({"topics": ["t"]})), 40903);
    consumer.ok("DELETE /subscription", Value::Null);
    consumer.ok("POST /subscription", json!({"topics": ["t", "missing"]}));
    assert_eq!(consumer.error_code("POST /assignments", partition(0)), 40903);
    until(|| consumer.get("/assignments") == partition(0));
    assert_eq!(column(&fixture.json(&["topic", "list"]).into(), "topic"), json!(["t"]));

    let line = format!("GET {}/records?timeout=0", consumer.path);
    let accepting = |media_type| client.with(&format!("Accept: {media_type}"));
    assert_eq!(accepting("application/vnd.kafka.avro.v2+json").send(&line, Value::Null).1["error_code"], 40601);
    for media_type in ["*/*", "application/vnd.kafka.json.v2+json"] {
        assert!(accepting(media_type).open(&line, &Value::Null).head.contains("vnd.kafka.json.v2+json"));
    }
}

#[test]
fn a_range_is_chosen_by_offsets_a_count_or_a_time() {
    let (fixture, client) = start("1", "0\n1\n2\n3\n");
    for (query, expected) in [
        ("", json!([0, 1, 2, 3])),
        ("offset=1&count=2", json!([1, 2])),
        ("offset=-1", json!([3])),
        ("offset=-9223372036854775808&end_offset=2", json!([0, 1])),
        ("offset=4", json!([])),
        ("offset=3&end_offset=1", json!([])),
        ("count=0", json!([])),
        ("timestamp=0&end_offset=99&isolation=read_committed", json!([0, 1, 2, 3])),
        ("timestamp=9223372036854775807", json!([])),
        ("count=1&format=string", json!(["0"])),
        ("count=1&format=binary", json!(["MA=="])),
    ] {
        let query = if query.contains("format") { query.to_owned() } else { format!("{query}&format=json") };
        assert_eq!(values(&client.read(&query).1), expected, "{query}");
    }
    for query in ["count=-1", "offset=0&timestamp=0", "timestamp=-2", "format=x", "isolation=x", "offset=x"] {
        assert_eq!(client.read(query).0, 400, "{query}");
    }
    assert_eq!([client.read("offset=5").0, client.read("offset=5&follow=true").0], [416, 416]);
    for (path, expected) in [("t/partitions/1", 40402), ("missing/partitions/0", 40401)] {
        assert_eq!(client.send(&format!("GET /topics/{path}/records"), Value::Null).1["error_code"], expected);
    }
    assert_eq!(fixture.json(&["topic", "list"]).len(), 1);

    fixture.produce("k|text\n", &["t", "--key-separator", "|", "--header", "h=v"]);
    let record = &client.read("offset=4&format=string").1[0];
    assert_eq!((&record["key"], &record["key_format"]), (&json!("k"), &json!("string")));
    assert_eq!(record["headers"], json!([{"name": "h", "value": "v", "format": "string"}]));
    assert_eq!(client.read("offset=4&format=json").0, 422);
    assert_eq!(column(&client.read("offset=3&format=json").1, "error_code"), json!([null, 422]));
}

#[test]
fn a_follower_gets_new_records_resumes_after_its_last_and_learns_of_a_failure() {
    let (fixture, client) = start("1", "0\n");
    let mut follower = client.with("Accept: text/event-stream").follow("format=json");
    assert!(follower.head.contains("text/event-stream"), "{}", follower.head);
    let records = ["[1,\r2]", "3"].map(|value| json!({"value": STANDARD.encode(value)}));
    assert_eq!(client.send("POST /topics/t", json!({ "records": records })).0, 200);
    let (id, record) = follower.event();
    assert_eq!((id.as_str(), &record["value"]), ("id: 1", &json!([1, 2])));
    assert_eq!(follower.event().0, "id: 2");

    let mut resumed = client.with("Last-Event-ID: 1").follow("follow=true&offset=0&count=1");
    assert_eq!([resumed.event().0, resumed.event().0], ["id: 2", "event: end"]);
    assert_eq!(client.with("Last-Event-ID: x").follow("follow=true").status, 400);

    fixture.lines(&["topic", "delete", "t"]);
    let (field, error) = follower.event();
    assert_eq!((field.as_str(), &error["error_code"]), ("event: error", &json!(40401)));
}

#[test]
fn followers_are_limited_and_do_not_keep_others_from_reading() {
    let (fixture, client) = start("1", "0\n");
    let mut followers: Vec<_> = (0..128).map(|_| client.follow("follow=true&offset=0")).collect();
    assert!(followers.iter().all(|follower| follower.status == 200));
    assert_eq!([client.follow("follow=true").status, client.read("").0], [429, 200]);
    followers.pop();
    until(|| {
        // Only a write shows that a client has closed its connection.
        produce(&fixture, "1\n");
        client.follow("follow=true&offset=0").status == 200
    });
}

#[test]
fn an_instance_belongs_to_its_creator_and_has_only_the_creators_permissions() {
    let data = tempfile::tempdir().unwrap();
    let authorizer = format!("authorizer.class.name={AUTHORIZER}");
    let settings =
        ["listeners=SASL_PLAINTEXT://127.0.0.1:0", "http.listeners=127.0.0.1:0", "log.format=json", &authorizer];
    let flags = settings.into_iter().flat_map(|setting| ["--set", setting]);
    let broker = Broker::start_from(&flags.chain(["--data", data.path().to_str().unwrap()]).collect::<Vec<_>>());
    let admin = |line: &str| {
        let mut command = highwater();
        command.args(line.split(' ')).arg("--config").arg(data.path().join("admin.properties"));
        command.args(["--bootstrap", &broker.address().to_string()]);
        let done = finish(command, "0\n");
        assert_eq!(done.code, 0, "{line}: {done:?}");
        done.stdout
    };
    let [alice, bob] = ["alice", "bob"].map(|name| {
        let credentials = STANDARD.encode(format!("{name}:{}", admin(&format!("user create {name}")).trim()));
        Client::of(&broker).with(&format!("Authorization: Basic {credentials}"))
    });
    let allow = |what: &str| admin(&format!("acl create --principal alice --operation {what}"));
    admin("topic create t --partitions 1");
    admin("produce t");

    let consumer = alice.create("g", json!({"name": "c", "format": "json", "auto.offset.reset": "earliest"}));
    for line in ["GET /consumers/g/instances/c/records", "DELETE /consumers/g/instances/c"] {
        assert_eq!(bob.send(line, Value::Null).1["error_code"], 40403);
    }
    bob.create("g", json!({"name": "c"}));

    let subscribe = || consumer.send("POST /subscription", json!({"topics": ["t"]})).0;
    assert_eq!([subscribe(), alice.read("").0], [403, 403]);
    allow("describe --group g");
    assert_eq!([subscribe(), consumer.send("POST /assignments", partition(0)).0], [403, 403]);
    consumer.ok("POST /subscription", json!({"topic_pattern": ".*"}));
    assert_eq!(consumer.get("/subscription"), json!({"topics": []}));
    allow("describe --topic t");
    assert_eq!([subscribe(), alice.read("").0, alice.follow("follow=true").status], [204, 403, 403]);
    for (denied, permission) in [("GROUP_AUTHORIZATION", "read --group g"), ("TOPIC_AUTHORIZATION", "read --topic t")] {
        until(|| {
            let failure = consumer.failure();
            assert_eq!(failure["error_code"], 40301, "{failure}");
            failure["message"].as_str().unwrap().contains(denied)
        });
        allow(permission);
    }
    until(|| consumer.send("GET /records", Value::Null).1[0]["value"] == 0);
    assert_eq!([alice.read("").0, bob.read("").0], [200, 403]);
}

#[test]
fn records_with_a_registered_schema_are_decoded_in_each_format() {
    let (fixture, client) = start("1", "");
    let avro = r#"{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "int"}]}"#;
    let protobuf = r#"syntax = "proto3"; message Order { int32 id = 1; }"#;
    for (format, kind, schema) in
        [("avro", "AVRO", avro), ("jsonschema", "JSON", r#"{"type": "object"}"#), ("protobuf", "PROTOBUF", protobuf)]
    {
        let body = json!({"schemaType": kind, "schema": schema}).to_string();
        assert_eq!(http(&fixture.broker, &format!("POST /subjects/{format}-value/versions"), "", &body).0, 200);
        fixture.lines(&["topic", "create", format, "--partitions", "1"]);
        fixture.produce("{\"id\": 7}\n", &[format, "--schema", "--registry", &fixture.broker.registry_url()]);
        fixture.produce("plain\n", &[format]);

        let consumer = client.create(format, json!({"format": format, "auto.offset.reset": "earliest"}));
        consumer.ok("POST /subscription", json!({"topics": [format]}));
        assert_eq!(values(&consumer.take(1)), json!([{"id": 7}]), "{format}");
        assert!(consumer.failure()["message"].as_str().unwrap().contains("offset 1"), "{format}");

        let detected = client.send(&format!("GET /topics/{format}/partitions/0/records"), Value::Null).1;
        assert_eq!(values(&detected), json!([{"id": 7}, "plain"]));
        assert_eq!(column(&detected, "value_format"), json!([format, "string"]));
    }
}
