//! Input at and beyond the limits, which is too large for a script.

use super::*;
use crate::api::limits::*;
use crate::state::{Record, Reference, Registration, Schema, SchemaId, Version};

fn check(registry: &mut Registry, subject: &str, body: &Value, code: u32, words: &str) {
    let (_, error) = registry.json("POST", &format!("/subjects/{subject}/versions"), body);
    assert_eq!(error["error_code"], code, "{error}");
    assert!(error["message"].as_str().unwrap().contains(words), "{error}");
}

/// Writes a version as another registry would, without any check.
fn plant(registry: &mut Registry, subject: &str, version: i32, text: &str, references: Vec<Reference>) {
    let schema = Schema { kind: SchemaType::Avro, references, metadata: None, rule_set: None, text: text.into() };
    let id = SchemaId(i32::try_from(registry.log.len()).unwrap() + 1);
    let at = Subject::parse(subject).at(Version(version));
    let (key, value) = Record::Schema(at, Registration::new(id, None, schema, None)).encode();
    registry.append(&key, Some(&value)).unwrap();
}

fn reference(subject: &str) -> Reference {
    Reference { name: subject.to_owned(), subject: subject.to_owned(), version: Version(1) }
}

#[test]
fn what_is_too_large_or_too_deep_is_rejected_with_its_limit() {
    let registry = &mut Registry::default();
    let documented = |bytes| json!({"schema": json!({"type": "int", "note": "x".repeat(bytes)}).to_string()});
    check(registry, "s", &documented(10 << 20), 42209, "1048576");
    check(registry, "s", &documented(DECISION_BYTES_MAX), 42209, "900000");
    let deep = format!("{}\"int\"{}", r#"{"type":"array","items":"#.repeat(1000), "}".repeat(1000));
    check(registry, "s", &json!({"schema": deep}), 42201, "100");
    let metadata = json!({"properties": {"p": "x".repeat(CONTRACT_BYTES_MAX)}});
    check(registry, "s", &json!({"schema": "\"int\"", "metadata": metadata}), 42209, "65536");
    let references = vec![reference("r"); REFERENCES_MAX + 1];
    check(registry, "s", &json!({"schema": "\"int\"", "references": references}), 42209, "256");
    check(registry, &"s".repeat(SUBJECT_BYTES_MAX + 1), &json!({"schema": "\"int\""}), 42208, "1024");
    let nested = format!("{{\"metadata\":{}", "[".repeat(100_000));
    assert_eq!(registry.call("POST", "/subjects/s/versions", &nested).0.response.status, 422);
    assert!(registry.log.is_empty());
}

#[test]
fn references_that_are_circular_or_too_deep_are_rejected() {
    let registry = &mut Registry::default();
    plant(registry, "a", 1, "\"int\"", vec![reference("b")]);
    plant(registry, "b", 1, "\"int\"", vec![reference("a")]);
    check(registry, "s", &json!({"schema": "\"int\"", "references": [reference("a")]}), 42201, "is circular");
    for depth in 0..=REFERENCE_DEPTH_MAX {
        plant(registry, &depth.to_string(), 1, "\"int\"", vec![reference(&(depth + 1).to_string())]);
    }
    check(registry, "s", &json!({"schema": "\"int\"", "references": [reference("0")]}), 42209, "a depth of 100");
}

#[test]
fn a_dependency_that_is_reached_in_many_ways_is_visited_once() {
    let registry = &mut Registry::default();
    let layer = |depth: usize| vec![reference(&format!("L{depth}")), reference(&format!("R{depth}"))];
    for depth in 0..40 {
        for Reference { name, .. } in layer(depth) {
            let text = json!({"type": "fixed", "name": name, "size": 1}).to_string();
            plant(registry, &name, 1, &text, if depth == 0 { Vec::new() } else { layer(depth - 1) });
        }
    }
    let (status, body) =
        registry.json("POST", "/subjects/s/versions", &json!({"schema": "\"L0\"", "references": layer(39)}));
    assert_eq!(status, 200, "{body}");
}

#[test]
fn a_subject_with_thousands_of_versions_is_deleted_or_the_limit_is_named() {
    for (name_bytes, expected) in [(50, 200), (500, 422)] {
        let registry = &mut Registry::default();
        let subject = "s".repeat(name_bytes);
        for version in 1..=2000 {
            plant(registry, &subject, version, "\"int\"", Vec::new());
        }
        assert_eq!(registry.call("DELETE", &format!("/subjects/{subject}"), "").0.records.len(), 1);
        let (status, body) = registry.json("DELETE", &format!("/subjects/{subject}?permanent=true"), &Value::Null);
        assert_eq!(status, expected);
        assert_eq!(status == 422, body.to_string().contains("delete single versions"));
    }
}

#[test]
fn a_bom_and_crlf_change_nothing() {
    let registry = &mut Registry::default();
    let mut register = |body: &str| registry.call("POST", "/subjects/s/versions", body).0.response;
    let clean = register(r#"{"schema":"[\n\"int\"]"}"#);
    assert_eq!(clean.status, 200);
    assert_eq!(register("\u{feff}{\"schema\":\"\u{feff}[\\r\\n\\\"int\\\"]\"}\r\n"), clean);
}

#[test]
fn a_body_of_another_media_type_is_rejected_in_the_shape_of_the_api() {
    let request = Request::new(Method::Post, "/subjects/s/versions").with_body("text/html", "{}");
    let body: Value = serde_json::from_slice(&Call::parse(request).unwrap_err().body).unwrap();
    assert_eq!(body["error_code"], 415);
}
