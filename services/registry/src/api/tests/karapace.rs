//! A topic that Karapace has written.

use super::*;

/// Versions of the subject `s`, with ids from 1.
fn taken_over(kind: &str, texts: &[&str]) -> Registry {
    let mut registry = Registry::default();
    for (version, text) in (1..).zip(texts) {
        let key = json!({"keytype": "SCHEMA", "subject": "s", "version": version, "magic": 1});
        let value = json!({"id": version, "schemaType": kind, "schema": text});
        registry.append(key.to_string().as_bytes(), Some(value.to_string().as_bytes())).unwrap();
    }
    registry
}

/// The id or the error code.
fn post(registry: &mut Registry, target: &str, kind: &str, text: &str) -> Value {
    let (status, body) = registry.json("POST", target, &json!({"schemaType": kind, "schema": text}));
    body[if status == 200 { "id" } else { "error_code" }].clone()
}

#[test]
fn a_schema_is_found_as_its_client_spells_it() {
    for (kind, stored, sent) in [
        (
            "JSON",
            r#"{"maximum":1000.0,"title":"\u00e9","type":"number"}"#,
            r#"{"type":"number","title":"é","maximum":1e3}"#,
        ),
        ("JSON", r#"{"$ref":"absent.json","title":"t"}"#, r#"{"title": "t", "$ref": "absent.json"}"#),
        ("AVRO", r#"{"a":{"x":1,"y":2},"b":2,"type":"int"}"#, r#"{"type":"int","b":2,"a":{"y":2,"x":1}}"#),
        (
            "AVRO",
            r#"{"name":"a-b","symbols":["1 x"],"type":"enum"}"#,
            r#"{"type":"enum","name":"a-b","symbols":["1 x"]}"#,
        ),
        ("PROTOBUF", "message M {\n  option (owner) = \"x\";\n}\n", "message M { option (owner)='x'; }"),
        (
            "PROTOBUF",
            "message M { optional bool b = 2; oneof o { bool a = 1; } }",
            "message M { oneof o { bool a = 1; } optional bool b = 2; }",
        ),
    ] {
        let registry = &mut taken_over(kind, &[stored]);
        for target in ["/subjects/s", "/subjects/s?normalize=true", "/subjects/s/versions?format=serialized"] {
            assert_eq!(post(registry, target, kind, sent), 1, "{target} {sent}");
        }
        assert_eq!(registry.log.len(), 1);
    }
}

#[test]
fn a_version_in_the_same_order_takes_precedence() {
    let registry = &mut taken_over("JSON", &[r#"{"type": "null", "title": "t"}"#, r#"{"title":"t","type":"null"}"#]);
    assert_eq!(post(registry, "/subjects/s", "JSON", r#"{"type":"null","title":"t"}"#), 1);
    assert_eq!(post(registry, "/subjects/s", "JSON", r#"{"type":"null","title":"u"}"#), 40403);
}

#[test]
fn a_nonstandard_schema_evolves_only_in_a_subject_that_was_taken_over() {
    let registry = &mut taken_over("PROTOBUF", &["message M { optional bool a = 1 [(rank) = 1]; }"]);
    let next = "message M { optional bool a = 1 [(rank) = 2]; }";
    assert_eq!(post(registry, "/subjects/new/versions", "PROTOBUF", next), 42201);
    assert_eq!(post(registry, "/subjects/s/versions", "PROTOBUF", &next.replace("bool", "string")), 409);
    assert_eq!(post(registry, "/subjects/s/versions?normalize=true", "PROTOBUF", next), 2);
    assert_eq!(registry.json("GET", "/schemas/ids/2", &Value::Null).1["schema"], next);
}

#[test]
fn an_imported_nonstandard_version_is_found_after_a_standard_one() {
    let record = |name: &str| format!(r#"{{"type":"record","name":"R","fields":[{{"name":"{name}","type":"int"}}]}}"#);
    let message = |number: &str| format!("message M {{ optional bool a = {number}; }}");
    for (kind, [first, second, other]) in
        [("AVRO", ["first-name", "name", "last-name"].map(record)), ("PROTOBUF", ["08", "1", "09"].map(message))]
    {
        let registry = &mut Registry::default();
        registry.json("PUT", "/config/s", &json!({"compatibility": "NONE"}));
        registry.json("PUT", "/mode/s", &json!({"mode": "IMPORT"}));
        for (id, text) in [(1, &first), (2, &second)] {
            let request = json!({"schemaType": kind, "schema": text, "id": id, "version": id});
            assert_eq!(registry.json("POST", "/subjects/s/versions", &request).0, 200);
        }
        registry.json("PUT", "/mode/s", &json!({"mode": "READWRITE"}));

        for spelling in [first.clone(), first.replace('{', "{\n")] {
            assert_eq!(post(registry, "/subjects/s", kind, &spelling), 1);
            assert_eq!(post(registry, "/subjects/s/versions", kind, &spelling), 1);
        }

        // Neither it nor another nonstandard schema becomes a new version.
        let again = json!({"schemaType": kind, "schema": first, "version": 3});
        assert_eq!(registry.json("POST", "/subjects/s/versions", &again).1["error_code"], 42201);
        assert_eq!(post(registry, "/subjects/s/versions", kind, &other), 42201);

        registry.json("DELETE", "/subjects/s/versions/1", &Value::Null);
        assert_eq!(post(registry, "/subjects/s?deleted=true", kind, &first), 1);
        assert_eq!(post(registry, "/subjects/s/versions?deleted=true", kind, &first), 42201);
    }
}

#[test]
fn an_imported_schema_with_a_bad_octal_number_is_normalized() {
    let message = |fields: &str| format!("syntax = 'proto3'; message M {{ {fields} }} enum E {{ X = 08; }}");
    let registry = &mut Registry::default();
    registry.json("PUT", "/mode/s", &json!({"mode": "IMPORT"}));
    let request = json!({"schemaType": "PROTOBUF", "schema": message("E a = 1; bool b = 2;"), "id": 7, "version": 1});
    assert_eq!(registry.json("POST", "/subjects/s/versions", &request).0, 200);
    registry.json("PUT", "/mode/s", &json!({"mode": "READWRITE"}));

    let reordered = message("bool b = 2; E a = 1;");
    assert_eq!(post(registry, "/subjects/s/versions?normalize=true", "PROTOBUF", &reordered), 7);
}

#[test]
fn an_empty_value_is_a_tombstone() {
    let registry = &mut taken_over("AVRO", &["\"int\""]);
    registry.json("PUT", "/config/s", &json!({"compatibility": "NONE"}));
    registry.json("PUT", "/mode/s", &json!({"mode": "READONLY"}));
    for (key, _) in registry.log.clone() {
        registry.append(&key, Some(b"")).unwrap();
    }
    for target in ["/config/s", "/mode/s", "/schemas/ids/1"] {
        assert_eq!(registry.json("GET", target, &Value::Null).0, 404, "{target}");
    }
}

#[test]
fn a_second_search_parses_no_version_again() {
    let large = json!({"type": "int", "note": "x".repeat(10_000)}).to_string();
    let Registry { state, mut cache, .. } = taken_over("AVRO", &[&large]);
    let request = Request::new(Method::Post, "/subjects/s").with_body("application/json", r#"{"schema":"\"long\""}"#);
    let call = Call::parse(request).unwrap();
    let context = Context {
        authorizer: None,
        cluster_id: "",
        now: WallMs(0),
        default_compatibility: Compatibility::None,
        id_floor: 0,
    };

    let is_little = |bytes| bytes < large.len();
    assert_eq!(call.try_decide(&state, &mut cache, &context, &is_little), None);
    let decision = call.decide(&state, &mut cache, &context);
    assert_eq!(call.try_decide(&state, &mut cache, &context, &is_little), Some(decision));
}
