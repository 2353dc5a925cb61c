//! `highwater schema`, `produce --schema` and `consume --decode` against a broker's registry.

use serde_json::{Value, json};

use crate::broker::{Broker, free_port, highwater};
use crate::cli::{DAMAGED, Done, USAGE, assert_fails, finish};

const FAILED: i32 = 1;
const NOT_FOUND: i32 = 4;

const V1: &str = r#"{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}"#;
const V2: &str = r#"{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"},
    {"name": "note", "type": "string", "default": ""}]}"#;
const INCOMPATIBLE: &str = r#"{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "string"}]}"#;

/// A broker, and a directory with schema files in which commands run.
struct Fixture {
    broker: Broker,
    files: tempfile::TempDir,
    _data: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Self {
        let (data, files) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let broker = Broker::start_with(data.path(), &["--set", "http.listeners=http://127.0.0.1:0"]);
        let fixture = Self { broker, files, _data: data };
        for (name, text) in [("v1.avsc", V1), ("v2.avsc", V2), ("bad.avsc", INCOMPATIBLE)] {
            fixture.write(name, text);
        }
        fixture
    }

    fn write(&self, name: &str, contents: impl AsRef<[u8]>) {
        std::fs::write(self.files.path().join(name), contents).unwrap();
    }

    /// Runs a command line whose words are separated by spaces.
    fn run(&self, line: &str, input: &str) -> Done {
        let mut command = highwater();
        command.args(line.split(' ')).current_dir(self.files.path());
        command.env("HIGHWATER_BOOTSTRAP", self.broker.address().to_string());
        command.env("HIGHWATER_REGISTRY", self.broker.registry_url());
        finish(command, input)
    }

    fn text(&self, line: &str) -> String {
        let done = self.run(line, "");
        assert_eq!(done.code, 0, "{line}: {done:?}");
        done.stdout
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.text(&format!("{line} --json"))).unwrap()
    }
}

#[test]
fn a_schema_is_registered_listed_printed_and_deleted() {
    let fixture = Fixture::new();
    assert_eq!(fixture.text("schema register a/🌊 v1.avsc"), "a/🌊 version 1 has id 1\n");
    assert_eq!(fixture.json("schema register a/🌊 v2.avsc"), json!({ "subject": "a/🌊", "version": 2, "id": 2 }));
    assert_eq!(fixture.text("schema list"), "a/🌊\n");
    assert!(fixture.text("schema get a/🌊").contains("\n      \"name\": \"note\",\n"));
    assert_eq!(fixture.text("schema get --id 1"), fixture.text("schema get a/🌊 --version 1"));

    assert_eq!(fixture.text("schema delete a/🌊 --version 1"), "deleted version 1 of a/🌊\n");
    assert_eq!(fixture.text("schema list a/🌊"), "2\n");
    assert_eq!(fixture.text("schema list a/🌊 --deleted"), "1\n2\n");
    fixture.text("schema delete a/🌊 --version 1 --permanent");
    fixture.text("schema delete a/🌊 --permanent");
    assert_eq!(fixture.text("schema list --deleted"), "");
    assert_fails(&fixture.run("schema get a/🌊", ""), NOT_FOUND, "40401");
}

#[test]
fn check_and_diff_follow_the_compatibility_level() {
    let fixture = Fixture::new();
    fixture.text("schema register s v1.avsc");
    assert_eq!(fixture.text("schema check s v2.avsc"), "compatible\n");
    let check = fixture.run("schema check s bad.avsc", "");
    assert!(check.code == FAILED && check.stdout.contains("TYPE_MISMATCH"), "{check:?}");
    assert_fails(&fixture.run("schema register s bad.avsc", ""), FAILED, "incompatible");

    let diff = fixture.text("schema diff s bad.avsc");
    assert!(diff.contains("-      \"type\": \"long\"\n+      \"type\": \"string\"\n"), "{diff}");
    assert!(diff.contains("\nincompatible\n"), "{diff}");
    assert!(fixture.text("schema diff s v1.avsc").contains("no differences"));
    fixture.text("schema register s v2.avsc");
    assert!(fixture.text("schema diff s").starts_with("--- s version 1\n+++ s version 2\n"));

    assert_eq!(fixture.text("schema config s --compatibility none"), "NONE\n");
    assert_eq!(fixture.json("schema check s bad.avsc")["compatible"], true);
    assert_eq!(fixture.text("schema config s --reset"), "BACKWARD\n");
}

#[test]
fn another_scale_of_a_decimal_is_incompatible() {
    let fixture = Fixture::new();
    for scale in [2, 4] {
        let decimal = json!({ "type": "bytes", "logicalType": "decimal", "precision": 9, "scale": scale });
        fixture.write(&format!("{scale}.avsc"), decimal.to_string());
    }
    fixture.text("schema register s 2.avsc");

    for command in ["check", "register"] {
        let done = fixture.run(&format!("schema {command} s 4.avsc"), "");
        assert!(done.code != 0 && format!("{done:?}").contains("LOGICAL_TYPE_MISMATCH"), "{command}: {done:?}");
    }
}

#[test]
fn reading_an_id_with_different_schemas_in_two_contexts_fails() {
    let fixture = Fixture::new();
    for (topic, context, file) in [("same", "us", "v1.avsc"), ("different", "eu", "v2.avsc")] {
        assert_eq!(fixture.json(&format!("schema register {topic}-value v1.avsc"))["id"], 1);
        assert_eq!(fixture.json(&format!("schema register :.{context}:{topic}-value {file}"))["id"], 1);

        // The framing of id 1, and an order.
        fixture.text(&format!("topic create {topic}"));
        assert_eq!(fixture.run(&format!("produce {topic}"), "\0\0\0\0\x01\x02\n").code, 0);
    }

    fixture.text("consume same --decode --exit-at-end");
    let done = fixture.run("consume different --decode --exit-at-end", "");
    assert!(done.code != 0 && done.stderr.contains(":.eu:different-value"), "{done:?}");
}

#[test]
fn a_file_from_windows_is_the_same_schema() {
    let fixture = Fixture::new();
    let windows = format!("\u{feff}{}", V2.replace('\n', "\r\n"));
    fixture.write("bom.avsc", &windows);
    fixture.write("wide.AVSC", windows.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>());
    for file in ["v2.avsc", "bom.avsc", "wide.AVSC"] {
        assert_eq!(fixture.json(&format!("schema register s {file}"))["version"], 1, "{file}");
    }
}

#[test]
fn a_reference_names_the_latest_version_by_default() {
    let fixture = Fixture::new();
    fixture.write("money.proto", "syntax = \"proto3\"; message Money { int64 cents = 1; }");
    fixture.write("order.proto", "syntax = \"proto3\"; import \"money.proto\"; message Order { Money total = 1; }");
    fixture.text("schema register money money.proto");
    fixture.text("schema register order order.proto --reference money.proto=money");
    let references = json!([{ "name": "money.proto", "subject": "money", "version": 1 }]);
    assert_eq!(fixture.json("schema get order")["references"], references);
    assert!(fixture.text("schema diff order order.proto --reference money.proto=money:1").contains("no differences"));
}

#[test]
fn mistakes_have_their_exit_codes() {
    let fixture = Fixture::new();
    assert_fails(&fixture.run("schema register s -", V1), USAGE, "--type");
    assert_fails(&fixture.run("schema register s missing.avsc", ""), USAGE, "missing.avsc");
    assert_fails(&fixture.run("schema register s - --type avro", "{"), FAILED, "42201");
    assert_fails(&fixture.run("schema list --registry localhost:1", ""), USAGE, "http://");
    let nobody = format!("schema list --registry http://127.0.0.1:{}", free_port());
    assert_fails(&fixture.run(&nobody, ""), FAILED, "is a schema registry running there?");
}

#[test]
fn json_lines_are_encoded_and_decoded_in_every_language() {
    let fixture = Fixture::new();
    fixture.write("s.proto", "syntax = \"proto3\"; message Other {} message Order { int32 id = 1; }");
    fixture.write("s.json", r#"{"type": "object", "properties": {"id": {"type": "integer"}}}"#);
    for (topic, flags, payload) in [
        ("a", "file:v1.avsc", "\0\0\0\0\x01\x06"),
        ("p", "file:s.proto --value-message Order", "\0\0\0\0\x02\x02\x02\x08\x03"),
        ("j", "file:s.json", "\0\0\0\0\x03{\"id\": 3}"),
    ] {
        let done = fixture.run(&format!("produce {topic} --value-schema {flags}"), "{\"id\": \"x\"}\n{\"id\": 3}\n");
        assert_fails(&done, FAILED, "record 1: the value does not fit its schema");
        assert_eq!(fixture.text(&format!("consume {topic} -e")), format!("{payload}\n"));
        assert_eq!(fixture.text(&format!("consume {topic} -e --decode")), "{\"id\":3}\n");
    }
}

#[test]
fn the_elements_of_a_json_array_are_records_unless_the_values_are_arrays() {
    let fixture = Fixture::new();
    fixture.write("list.avsc", r#"{"type": "array", "items": "long"}"#);
    for (topic, schema, input, expected) in [
        ("orders", "v1.avsc", "[\n  {\"id\": 1},\n  {\"id\": 2}\n]\n", "{\"id\":1}\n{\"id\":2}\n"),
        ("compact", "v1.avsc", "[{\"id\": 1}]", "{\"id\":1}\n"),
        ("lists", "list.avsc", "[1, 2]\r[3]\r", "[1,2]\n[3]\n"),
    ] {
        let done = fixture.run(&format!("produce {topic} --value-schema file:{schema}"), input);
        assert_eq!(done.code, 0, "{done:?}");
        assert_eq!(fixture.text(&format!("consume {topic} -e --decode")), expected);
    }
}

#[test]
fn keys_have_their_own_schema_and_a_record_without_one_stops_the_decoding() {
    let fixture = Fixture::new();
    assert_fails(&fixture.run("produce t --schema", "{}\n"), NOT_FOUND, "40401");
    fixture.write("key.avsc", "\"string\"");
    fixture.text("schema register keys key.avsc");
    fixture.text("schema register t-value v2.avsc");
    let done = fixture.run("produce t --schema --key-schema subject:keys -K |", "\"k\"|{\"id\": 1}\n");
    assert_eq!(done.code, 0, "{done:?}");
    let row = fixture.json("consume t -e --decode --decode-keys");
    assert_eq!((&row["key"], &row["value"]), (&json!("k"), &json!({ "id": 1, "note": "" })));

    assert_eq!(fixture.run("produce t", "plain\n").code, 0);
    let done = fixture.run("consume t -e --decode", "");
    assert_fails(&done, DAMAGED, "cannot decode the value at offset 1 of t-0");
    assert_eq!(done.stdout.lines().count(), 1, "what precedes it is printed");
}

#[test]
fn a_flag_chooses_the_meaning_of_an_ambiguous_text() {
    let fixture = Fixture::new();
    fixture.write("union.avsc", r#"["null", {"type": "map", "values": "string"}, "string"]"#);
    for (topic, flag, stored) in [
        ("default", "", json!({"map": {"string": "a"}})),
        ("plain", " --plain-json", json!({"map": {"string": "a"}})),
        ("standard", " --standard-json", json!({"string": "a"})),
    ] {
        let done = fixture.run(&format!("produce {topic} --value-schema file:union.avsc{flag}"), r#"{"string":"a"}"#);
        assert_eq!(done.stderr.contains("--plain-json or --standard-json"), flag.is_empty(), "{done:?}");
        assert_eq!(fixture.json(&format!("consume {topic} -e --decode --standard-json"))["value"], stored);
    }

    fixture.write("bytes.avsc", r#""bytes""#);
    let only_standard = r#""\u0001""#;
    assert_eq!(fixture.run("produce t --value-schema file:bytes.avsc", only_standard).code, 0);
    assert_fails(&fixture.run("produce t --schema --plain-json", only_standard), FAILED, "does not fit");
    assert_eq!(fixture.run("produce t --schema --plain-json --standard-json", "").code, USAGE);
}
