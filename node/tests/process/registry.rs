//! The schema registry inside a real broker: its listener, and its topic.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use serde_json::{Value, json};

use crate::broker::{Broker, highwater, refused};
use crate::cli::Fixture;
use crate::formats::copy_of;

/// Sends one request with these extra header lines, and returns the status and the body.
pub fn http(broker: &Broker, line: &str, headers: &str, body: &str) -> (u16, Value) {
    let address = broker.registry_url().replace("http://", "");
    let (mut stream, mut response) = (TcpStream::connect(address).unwrap(), String::new());
    let host = if headers.starts_with("Host") { "" } else { "Host: localhost\r\n" };
    let content = format!("Content-Type: application/json\r\nContent-Length: {}\r\n", body.len());
    write!(stream, "{line} HTTP/1.1\r\n{host}{headers}{content}Connection: close\r\n\r\n{body}").unwrap();
    stream.read_to_string(&mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head[9..12].parse().unwrap(), serde_json::from_str(body).unwrap())
}

/// The body that registers an Avro primitive type.
pub fn schema_of(name: &str) -> String {
    json!({ "schema": format!("\"{name}\"") }).to_string()
}

fn register(broker: &Broker, subject: &str, name: &str) -> (u16, Value) {
    http(broker, &format!("POST /subjects/{subject}/versions"), "", &schema_of(name))
}

fn get(broker: &Broker, path: &str) -> Value {
    http(broker, &format!("GET {path}"), "", "").1
}

fn start() -> Fixture {
    Fixture::over(tempfile::tempdir().unwrap(), &[])
}

#[test]
fn the_topic_is_created_by_the_first_write_and_ids_survive_a_kill_and_a_permanent_deletion() {
    let fixture = start();
    assert_eq!(get(&fixture.broker, "/subjects"), json!([]));
    assert_eq!(fixture.json(&["topic", "list"]), [] as [Value; 0]);
    assert_eq!(register(&fixture.broker, "a", "int").1["id"], 1);
    assert_eq!(register(&fixture.broker, "b", "long").1["id"], 2);
    for path in ["b", "b?permanent=true"] {
        assert_eq!(http(&fixture.broker, &format!("DELETE /subjects/{path}"), "", ""), (200, json!([1])));
    }
    let fixture = Fixture::over(fixture.kill(), &[]);
    assert_eq!(get(&fixture.broker, "/schemas/ids/1")["schema"], "\"int\"");
    assert_eq!(get(&fixture.broker, "/schemas/ids/2")["error_code"], 40403);
    assert_eq!(register(&fixture.broker, "c", "string").1["id"], 3);
}

#[test]
fn records_of_another_registry_are_served_and_a_bad_one_is_skipped() {
    let fixture = start();
    fixture.lines(&["topic", "create", "_schemas", "-p", "1", "-c", "cleanup.policy=compact"]);
    let key = r#"{"keytype":"SCHEMA","subject":"old","version":7,"magic":1}"#;
    let value = r#"{"subject":"old","version":7,"id":41,"schema":"\"int\"","deleted":false}"#;
    fixture.produce(&format!("no|json\n{key}|{value}\n"), &["_schemas", "--key-separator", "|"]);
    assert_eq!(get(&fixture.broker, "/subjects/old/versions/latest")["id"], 41);
    assert_eq!(register(&fixture.broker, "old", "long").1["id"], 42);
    assert_eq!(get(&fixture.broker, "/subjects/old/versions"), json!([7, 8]));
    assert_eq!(fixture.broker.wait_for_log("skipped an invalid record")["offset"], 0);
}

#[test]
fn the_topic_cannot_be_made_unusable_and_a_deleted_one_is_forgotten() {
    let fixture = start();
    fixture.lines(&["topic", "create", "_schemas", "--partitions", "1"]);
    for change in
        [["--partitions", "3"], ["-c", "cleanup.policy=delete"], ["-c", "confluent.key.schema.validation=true"]]
    {
        let done = fixture.run_with(&[&["topic", "alter", "_schemas"], &change[..]].concat(), "");
        assert!(done.code != 0 && done.stderr.contains("the state of the schema registry"), "{done:?}");
    }
    assert_eq!(register(&fixture.broker, "a", "int").1["id"], 1);
    let done = fixture.run_with(&["topic", "delete", "_schemas"], "");
    assert!(done.code != 0 && done.stderr.contains("schema.topic.delete.enable"), "{done:?}");

    let fixture = Fixture::over(fixture.kill(), &["--set", "schema.topic.delete.enable=true"]);
    assert_eq!(get(&fixture.broker, "/subjects"), json!(["a"]));
    for _ in 0..2 {
        fixture.lines(&["topic", "delete", "_schemas"]);
        assert_eq!(get(&fixture.broker, "/subjects"), json!([]));
        assert_eq!(register(&fixture.broker, "a", "int").1["id"], 1);
    }
}

#[test]
fn a_lowered_size_limit_stops_only_writes_and_the_advice_of_their_error_works() {
    for is_inherited in [false, true] {
        let fixture = start();
        fixture.lines(&["topic", "create", "_schemas", "-p", "1", "-c", "cleanup.policy=compact"]);
        assert_eq!(register(&fixture.broker, "a", "int").1["id"], 1);
        let flags: &[&str] = if is_inherited {
            &["--set", "message.max.bytes=100"]
        } else {
            fixture.lines(&["topic", "alter", "_schemas", "-c", "max.message.bytes=100"]);
            &[]
        };
        let fixture = Fixture::over(fixture.kill(), flags);

        let (status, error) = register(&fixture.broker, "b", "long");
        assert_eq!((status, &error["error_code"]), (500, &json!(50001)));
        assert_eq!(get(&fixture.broker, "/subjects"), json!(["a"]));
        assert_eq!(register(&fixture.broker, "a", "int").1["id"], 1);

        let command = error["message"].as_str().unwrap().split('`').nth(1).unwrap();
        fixture.lines(&command.split(' ').skip(1).collect::<Vec<_>>());
        assert_eq!(register(&fixture.broker, "b", "long").1["id"], 2);
    }
}

#[test]
fn a_web_page_cannot_reach_the_registry() {
    let fixture = start();
    for header in ["Host: evil.example\r\n", "Origin: https://evil.example\r\n"] {
        assert_eq!(http(&fixture.broker, "POST /subjects/a/versions", header, &schema_of("int")).0, 403, "{header}");
    }
    assert_eq!(get(&fixture.broker, "/subjects"), json!([]));
}

#[test]
fn a_user_beyond_its_request_quota_gets_429() {
    let fixture = start();
    fixture.lines(&["quota", "set", "--user", "<default>", "request_percentage=0.00001"]);
    let statuses = [(); 2].map(|()| http(&fixture.broker, "GET /subjects", "", "").0);
    assert_eq!(statuses, [200, 429]);
}

/// Whether a broker with the default for `http.listeners` has tried its port, which other processes may have.
fn tries_default_port(data: &std::path::Path) -> bool {
    let mut command = highwater();
    command.args(["serve", "--listen", "127.0.0.1:0", "--set", "log.format=json", "--data"]).arg(data);
    let broker = Broker::launch(command);
    let mut messages = std::iter::repeat_with(|| broker.wait_for_log("")["msg"].as_str().unwrap().to_owned());
    messages.by_ref().take_while(|message| !message.starts_with("serving on")).any(|it| it.contains("schema registry"))
}

#[test]
fn the_default_port_is_for_new_data_directories_only() {
    let new = tempfile::tempdir().unwrap();
    drop(Broker::start(new.path()));
    assert!(tries_default_port(new.path()), "a restart changes nothing");
    assert!(!tries_default_port(copy_of("2").path()));
}

#[test]
fn a_configured_port_that_is_taken_keeps_the_broker_from_starting() {
    let (data, taken) = (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let ended = refused(data.path(), &["--set", &format!("http.listeners={}", taken.local_addr().unwrap())]);
    assert!(ended.stderr.contains("is in use (http.listeners)"), "{}", ended.stderr);
}
