//! Topics that validate schemas, with the registry of a real broker.

use crate::broker::Broker;
use crate::cli::{Done, Fixture};
use crate::registry::{http, schema_of};

fn start() -> Fixture {
    let fixture = Fixture::over(tempfile::tempdir().unwrap(), &[]);
    fixture.lines(&["topic", "create", "t", "-p", "1", "-c", "confluent.value.schema.validation=true"]);
    fixture
}

fn register(broker: &Broker, subject: &str, name: &str) {
    assert_eq!(http(broker, &format!("POST /subjects/{subject}/versions"), "", &schema_of(name)).0, 200);
}

fn produce(fixture: &Fixture, id: u8, payload: &str) -> Done {
    fixture.run_with(&["produce", "t"], &format!("\0\0\0\0{}{payload}\n", char::from(id)))
}

#[track_caller]
fn assert_rejected(done: &Done, reason: &str) {
    assert!(done.code != 0 && done.stderr.contains("INVALID_RECORD") && done.stderr.contains(reason), "{done:?}");
}

#[test]
fn a_record_is_accepted_from_the_moment_that_its_schema_is_registered() {
    let fixture = start();
    assert_rejected(&produce(&fixture, 1, "a"), "the schema 1 is not in the registry");
    register(&fixture.broker, "other-value", "boolean");
    assert_rejected(&produce(&fixture, 1, "b"), "not registered under the subject 't-value'");
    register(&fixture.broker, "t-value", "boolean");
    assert_eq!(produce(&fixture, 1, "c").code, 0);
    assert_rejected(&fixture.run_with(&["produce", "t"], "text\n"), "magic byte");
    fixture.lines(&["topic", "alter", "t", "-c", "schema.payload.validation=true"]);
    assert_rejected(&produce(&fixture, 1, "d"), "does not fit");
    assert_eq!(produce(&fixture, 1, "\u{1}").code, 0);
    assert_eq!(fixture.lines(&["consume", "t", "--from-beginning", "--exit-at-end"]).len(), 2);
}

#[test]
fn health_warns_of_a_payload_check_that_has_no_effect() {
    let fixture = start();
    fixture.lines(&["topic", "alter", "t", "-c", "schema.payload.validation=true"]);
    fixture.lines(&["topic", "create", "unchecked", "-p", "1", "-c", "schema.payload.validation=true"]);

    let report = fixture.run_with(&["cluster", "health"], "").stdout;
    assert!(report.contains("topic unchecked accepts any record") && !report.contains("topic t accepts"), "{report}");
}

#[test]
fn a_permanently_deleted_schema_is_soon_rejected() {
    let fixture = start();
    register(&fixture.broker, "t-value", "int");
    assert_eq!(produce(&fixture, 1, "a").code, 0);
    for path in ["t-value", "t-value?permanent=true"] {
        assert_eq!(http(&fixture.broker, &format!("DELETE /subjects/{path}"), "", "").0, 200);
    }
    let began = std::time::Instant::now();
    let mut attempts = std::iter::repeat_with(|| produce(&fixture, 1, "a"));
    let last = attempts.find(|done| done.code != 0 || began.elapsed().as_secs() > 30).unwrap();
    assert_rejected(&last, "not in the registry");
}

#[test]
fn a_broker_without_an_http_listener_validates_too() {
    let fixture = start();
    register(&fixture.broker, "t-value", "int");
    let fixture = Fixture::over(fixture.stop(), &["--set", "http.listeners="]);
    assert_eq!(produce(&fixture, 1, "a").code, 0);
    assert_rejected(&produce(&fixture, 2, "a"), "not in the registry");
}
