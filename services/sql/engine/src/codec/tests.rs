use std::sync::Arc;

use highwater_formats::framing::SchemaRef;
use highwater_formats::{ParsedSchema, SchemaType};
use serde_json::json;

use super::{Codec, Part, Registry, Result};
use crate::Platform as _;
use crate::fixture::Fixture;

const SKIP: &str = "SET 'highwater.on.error' = 'skip';";

/// Registers a schema for the topic `t`, and returns a payload with its id.
fn framed(fixture: &Fixture, language: SchemaType, schema: &dyn ToString, payload: &[u8]) -> Vec<u8> {
    let parsed = ParsedSchema::parse(language, &schema.to_string(), &[]).unwrap();
    let id = fixture.sandbox.services().registry.register("t-value", &parsed).unwrap();
    [&[0], &id.to_be_bytes()[..], payload].concat()
}

/// The rows of the readable records.
fn read(fixture: &mut Fixture, columns: &str, format: &str) -> Vec<String> {
    fixture.run(SKIP);
    fixture
        .run(&format!("DROP STREAM IF EXISTS s; CREATE STREAM s {columns} WITH (KAFKA_TOPIC='t', FORMAT='{format}');"));
    fixture.rows("SELECT * FROM s;")
}

#[test]
fn an_undeclared_topic_has_the_fields_of_the_message_that_its_records_use() {
    let mut fixture = Fixture::default();
    let schema = r#"syntax = "proto3"; message A { int32 a = 1; } message B { int32 b = 1; }"#;
    let second_message = [2, 2];
    let field = [8, 7];

    fixture.produce_values("t", [framed(&fixture, SchemaType::Protobuf, &schema, &[second_message, field].concat())]);
    assert_eq!(fixture.rows("SELECT b FROM t;"), ["7"]);
}

#[test]
fn an_undeclared_topic_prefers_its_latest_version_to_a_greater_id() {
    let mut fixture = Fixture::default();
    let schema = |field| format!(r#"syntax = "proto3"; message R {{ int32 {field}; }}"#);
    let latest = framed(&fixture, SchemaType::Protobuf, &schema("a = 1"), &[0, 8, 7]);
    let other = ParsedSchema::parse(SchemaType::Protobuf, &schema("b = 2"), &[]).unwrap();
    let greater_id = fixture.sandbox.services().registry.register("other-value", &other).unwrap();

    fixture.produce_values("t", [[&[0], &greater_id.to_be_bytes()[..], &[0]].concat(), latest]);
    assert_eq!(fixture.rows("SELECT a FROM t;"), ["null", "7"]);
}

#[test]
fn the_envelope_of_connect_is_read_with_its_logical_types() {
    let decimal = json!({"type": "bytes", "name": highwater_sql_expr::logical::DECIMAL, "parameters": {"scale": "1"}});
    let fields = json!([
        {"field": "costs", "type": "array", "items": decimal},
        {"field": "any", "type": "struct", "name": "io.debezium.data.VariableScaleDecimal"},
        {"field": "at", "type": "int64", "name": "io.debezium.time.NanoTimestamp"},
        {"field": "clock", "type": "int64", "name": "io.debezium.time.MicroTime"},
        {"field": "payload", "type": "string"},
    ]);
    let payload = json!({
        "costs": ["8Q==", 2.5, null], "any": {"scale": 2, "value": "GQ=="},
        "at": -1, "clock": 2_000_000, "payload": "p",
    });
    let mut fixture = Fixture::default();
    fixture
        .produce_values("t", [json!({"schema": {"type": "struct", "fields": fields}, "payload": payload}).to_string()]);

    let cases = [
        ("(costs ARRAY<DECIMAL(4, 2)>, any DOUBLE)", "[-1.50, 2.50, null]|0.25"),
        ("(at TIMESTAMP, clock TIME)", "1969-12-31T23:59:59.999|00:00:02"),
        ("(clock BIGINT, payload STRING)", "2000000|p"),
        ("(payload STRUCT<clock TIME>)", "Struct{CLOCK=00:00:02}"),
    ];
    for (columns, expected) in cases {
        assert_eq!(read(&mut fixture, columns, "JSON"), [expected]);
    }
    assert_eq!(fixture.rows("SELECT payload->costs[1] FROM t;"), ["-1.5"]);
}

#[test]
fn a_key_of_connect_is_its_only_column() {
    let key = r#"{"schema":{"type":"struct","fields":[{"field":"id","type":"int32"}]},"payload":{"id":4}}"#;
    let mut fixture = Fixture::default();
    fixture.run("CREATE TABLE t (id INT PRIMARY KEY, n INT) WITH (FORMAT='JSON', PARTITIONS=1);");
    fixture.produce("T", 0, Some(key), Some(br#"{"n":1}"#));
    assert_eq!(fixture.rows("SELECT * FROM t;"), ["4|1"]);
}

#[test]
fn a_field_in_the_case_of_its_column_takes_precedence() {
    let mut fixture = Fixture::default();
    fixture.produce_values("t", [r#"{"N":1,"n":2}"#, r#"{"n":2,"N":1}"#, r#"{"n":3}"#]);
    assert_eq!(read(&mut fixture, "(n INT)", "JSON"), ["1", "1", "3"]);
}

#[test]
fn an_avro_field_that_the_writer_lacks_has_its_default() {
    let record = |name: &str, fields| json!({"type": "record", "name": name, "fields": fields});
    let id = json!({"name": "id", "type": "int"});
    let unit = json!({"name": "unit", "type": ["string", "null"], "default": "kg"});
    let old = record("R", json!([{"name": "part", "type": record("P", json!([id]))}]));
    let new = record("R", json!([{"name": "part", "type": record("P", json!([id, unit]))}, unit]));

    let mut fixture = Fixture::default();
    let old = framed(&fixture, SchemaType::Avro, &old, &[2]);
    fixture.produce_values("t", [framed(&fixture, SchemaType::Avro, &new, &[4, 2, 2]), old]);

    let expected = ["Struct{ID=2}|null", "Struct{ID=1,UNIT=kg}|kg"];
    assert_eq!(read(&mut fixture, "", "AVRO"), expected);
    assert_eq!(read(&mut fixture, "(part STRUCT<id INT, unit STRING>, unit STRING)", "AVRO"), expected);
    assert_eq!(fixture.rows("SELECT * FROM t;"), expected);
}

#[test]
fn a_renamed_avro_field_is_found_by_its_alias() {
    let record = |field| json!({"type": "record", "name": "shop.R", "fields": [field]});
    let old = record(json!({"name": "n", "type": "int"}));
    let new = record(json!({"name": "amount", "aliases": ["n"], "type": "int", "default": 0}));

    let mut fixture = Fixture::default();
    let records = [framed(&fixture, SchemaType::Avro, &old, &[2]), framed(&fixture, SchemaType::Avro, &new, &[4])];
    fixture.produce_values("t", records);
    assert_eq!(read(&mut fixture, "", "AVRO"), ["1", "2"]);
    assert_eq!(read(&mut fixture, "(n INT, amount INT)", "AVRO"), ["1|1", "2|2"]);
}

#[test]
fn a_renamed_protobuf_field_is_found_by_its_number() {
    let mut fixture = Fixture::default();
    for (fields, value) in [("int32 n = 1;", 1), ("int64 amount = 1; int32 added = 2;", 2)] {
        let schema = format!(r#"syntax = "proto3"; package shop; message R {{ {fields} }}"#);
        fixture.produce_values("t", [framed(&fixture, SchemaType::Protobuf, &schema, &[0, 8, value])]);
    }
    assert_eq!(fixture.rows("SELECT amount, added FROM t;"), ["1|null", "2|0"]);
    assert_eq!(read(&mut fixture, "", "PROTOBUF"), ["1|null", "2|0"]);
}

#[test]
fn avro_microseconds_are_read_and_written_as_such() {
    let field = json!({"name": "at", "type": {"type": "long", "logicalType": "timestamp-micros"}});
    let schema = json!({"type": "record", "name": "R", "fields": [field]});
    let mut fixture = Fixture::default();
    fixture.produce_values("t", [framed(&fixture, SchemaType::Avro, &schema, &[0xd0, 0x0f])]);

    fixture.run("CREATE STREAM w (at TIMESTAMP) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID=1);");
    assert_eq!(fixture.rows("SELECT * FROM w;"), ["1970-01-01T00:00:00.001"]);
    fixture.run("INSERT INTO w VALUES ('1970-01-01T00:00:02');");
    assert_eq!(read(&mut fixture, "(at BIGINT)", "AVRO"), ["1000", "2000000"]);
}

#[test]
fn a_json_schema_says_what_an_integer_counts() {
    let field = json!({"type": "integer", "connect.type": "int64", "title": "io.debezium.time.MicroTimestamp"});
    let schema = json!({"type": "object", "properties": {"at": field}});
    let mut fixture = Fixture::default();
    fixture.produce_values("t", [framed(&fixture, SchemaType::Json, &schema, br#"{"at":3000}"#)]);
    assert_eq!(read(&mut fixture, "(at TIMESTAMP)", "JSON_SR"), ["1970-01-01T00:00:00.003"]);
}

#[test]
fn special_doubles_survive_a_topic() {
    for format in ["KAFKA", "JSON", "AVRO"] {
        let mut fixture = Fixture::default();
        fixture.run(&format!("CREATE STREAM s (d DOUBLE) WITH (VALUE_FORMAT='{format}', PARTITIONS=1);"));
        fixture.run("INSERT INTO s VALUES ('-0.0'), ('NaN'), ('-Infinity');");
        assert_eq!(fixture.rows("SELECT * FROM s;"), ["-0.0", "NaN", "-Infinity"], "{format}");
    }
}

#[test]
fn a_map_is_read_from_an_array_of_pairs() {
    let mut fixture = Fixture::default();
    let maps = [r#"[[2,"b"],[1,null]]"#, "[]", "[[1]]", r#"[[1,"a",2]]"#, r#"[["x","a"]]"#, r#"[[null,"a"]]"#];
    fixture.produce_values("t", maps.map(|map| format!(r#"{{"m":{map}}}"#)));
    assert_eq!(read(&mut fixture, "(m MAP<INT, STRING>)", "JSON"), ["{1=null, 2=b}", "{}"]);
}

#[test]
fn the_keys_of_a_map_have_their_logical_type() {
    let keys = json!({"type": "int64", "name": "io.debezium.time.MicroTime"});
    let fields = json!([
        {"field": "m", "type": "map", "keys": keys, "values": {"type": "string"}},
        {"field": "n", "type": "map", "keys": {"type": "int32"}, "values": {"type": "string"}},
    ]);
    let payload = json!({"m": [[2_000_000, "a"]], "n": [[7, "b"]]});
    let mut fixture = Fixture::default();
    fixture
        .produce_values("t", [json!({"schema": {"type": "struct", "fields": fields}, "payload": payload}).to_string()]);

    assert_eq!(read(&mut fixture, "(m MAP<TIME, STRING>)", "JSON"), ["{00:00:02=a}"]);
    assert_eq!(fixture.rows("SELECT payload->n[7] FROM t;"), ["b"]);
}

/// Declares a stream with the first schema, and reads a record of the second, unless that is unreadable.
fn read_after_change(language: SchemaType, [old, new]: [String; 2], payload: &[u8]) -> Vec<String> {
    let mut fixture = Fixture::default();
    framed(&fixture, language, &old, &[]);
    fixture.produce_values("t", [framed(&fixture, language, &new, payload)]);

    let format = if language == SchemaType::Avro { "AVRO" } else { "PROTOBUF" };
    fixture.run(SKIP);
    fixture.run(&format!("CREATE STREAM s WITH (KAFKA_TOPIC='t', VALUE_FORMAT='{format}', VALUE_SCHEMA_ID=1);"));
    fixture.rows("SELECT * FROM s;")
}

#[test]
fn a_newer_avro_field_has_its_own_value_or_is_unreadable() {
    let check = |new, payload: &[u8], expected: &[&str]| {
        let old = json!({"name": "price", "type": "int", "default": 0});
        let schemas = [old, new].map(|field| json!({"type": "record", "name": "R", "fields": [field]}).to_string());
        assert_eq!(read_after_change(SchemaType::Avro, schemas, payload), expected);
    };
    check(json!({"name": "cost", "type": "int", "aliases": ["price"]}), &[12], &["6"]);
    check(json!({"name": "price", "type": "double"}), &2.0_f64.to_le_bytes(), &["2"]);
    check(json!({"name": "price", "type": "double"}), &2.75_f64.to_le_bytes(), &[]);
}

#[test]
fn protobuf_goes_by_number_unless_a_converter_has_renumbered_its_fields() {
    let schema = |names: &str| {
        let fields: Vec<_> = names.chars().zip(1..).map(|(name, number)| format!("int32 {name} = {number};")).collect();
        format!(r#"syntax = "proto3"; message R {{ {} }}"#, fields.concat())
    };
    // Each field has its number as its value.
    let payload = [0, 8, 1, 16, 2, 24, 3];

    let read = |new| read_after_change(SchemaType::Protobuf, ["ab", new].map(schema), &payload);
    assert_eq!(read("xy"), ["1|2"]);
    assert_eq!(read("xab"), ["2|3"]);

    // A name and a number disagree, or a column is gone.
    for new in ["ba", "xba", "axb", "b"] {
        assert_eq!(read(new), [""; 0], "{new}");
    }
}

#[test]
fn a_decimal_loses_no_digit_except_the_noise_of_a_double() {
    let mut fixture = Fixture::default();
    let numbers = ["0.0049", r#""0.125""#, "1.500", "0.30000000000000004", "25e-2"];
    fixture.produce_values("t", numbers.map(|number| format!(r#"{{"price": {number}}}"#)));
    assert_eq!(read(&mut fixture, "(price DECIMAL(8, 2))", "JSON"), ["1.50", "0.30", "0.25"]);
}

#[test]
fn the_query_of_a_queries_file_rounds_no_number() {
    for value in [r#"{"at": 1700000000.75}"#, r#"{"price": 0.125}"#] {
        let mut fixture = Fixture::at(crate::Venue::QueriesFile);
        fixture.produce_values("t", [value]);
        fixture.run("CREATE STREAM s (at BIGINT, price DECIMAL(8, 2)) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON');");
        fixture.run("CREATE STREAM copy AS SELECT * FROM s;");
        assert!(fixture.has_stopped("COPY"), "{value}");
    }
}

#[test]
fn a_missing_column_stops_a_query_if_it_was_dropped_and_not_if_it_was_added() {
    let record = |name| json!({"type": "record", "name": "R", "fields": [{"name": name, "type": "int", "default": 0}]});
    for (column, expected) in [("amount", true), ("cents", false), ("not_yet_registered", false)] {
        let mut fixture = Fixture::default();
        let records = ["amount", "cents"].map(|name| framed(&fixture, SchemaType::Avro, &record(name), &[2]));
        fixture.produce_values("t", records);

        fixture.run(&format!("CREATE STREAM s ({column} INT) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='AVRO');"));
        fixture.run("CREATE STREAM copy WITH (VALUE_FORMAT='JSON') AS SELECT * FROM s;");
        assert_eq!(fixture.has_stopped("COPY"), expected, "{column}");
    }
}

/// Regression: the order of ids was taken for that of versions, but another subject may have had a schema first.
#[test]
fn only_an_earlier_version_makes_a_column_a_dropped_one() {
    /// A subject whose versions have falling ids.
    struct Reversed(Arc<dyn Registry>);

    impl Registry for Reversed {
        fn schema(&self, schema: SchemaRef, subject: &str) -> Result<ParsedSchema> {
            self.0.schema(schema, subject)
        }

        fn latest(&self, subject: &str) -> Result<Option<i32>> {
            Ok(self.ids(subject)?.pop())
        }

        fn ids(&self, subject: &str) -> Result<Vec<i32>> {
            Ok(self.0.ids(subject)?.into_iter().rev().collect())
        }

        fn register(&self, subject: &str, schema: &ParsedSchema) -> Result<i32> {
            self.0.register(subject, schema)
        }

        fn delete(&self, subject: &str) -> Result<()> {
            self.0.delete(subject)
        }
    }

    let mut fixture = Fixture::default();
    let record = |name| json!({"type": "record", "name": "R", "fields": [{"name": name, "type": "int", "default": 0}]});
    let [second, first] = ["added", "dropped"].map(|name| framed(&fixture, SchemaType::Avro, &record(name), &[2]));
    fixture.run("CREATE STREAM s (added INT, dropped INT) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='AVRO', PARTITIONS=1);");

    let registry: Arc<dyn Registry> = Arc::new(Reversed(Arc::clone(&fixture.sandbox.services().registry)));
    let codec = Codec::new(&fixture.sandbox.catalog().sources["S"], Part::Value, None, &registry).unwrap();
    assert!(codec.decode(&first).is_ok());
    assert!(codec.decode(&second).unwrap_err().to_string().contains("no longer has the field DROPPED"));
}

#[test]
fn a_field_whose_name_and_number_disagree_is_unreadable() {
    let schema = |fields: &str| format!(r#"syntax = "proto3"; message R {{ {fields} }}"#);
    let mut fixture = Fixture::default();
    framed(&fixture, SchemaType::Protobuf, &schema("int32 price = 1;"), &[]);
    let new = schema("int32 quantity = 1; int32 price = 2;");
    fixture.produce_values("t", [framed(&fixture, SchemaType::Protobuf, &new, &[0, 8, 7, 16, 100])]);

    fixture.run("CREATE STREAM s WITH (KAFKA_TOPIC='t', VALUE_FORMAT='PROTOBUF', VALUE_SCHEMA_ID=1);");
    let error = fixture.try_rows("SELECT * FROM s;").unwrap_err();
    assert!(error.contains("the name price for another field"), "{error}");
}

/// Regression: the branches were matched by name, so the value was NULL or in the wrong field.
#[test]
fn a_renamed_oneof_and_its_branches_are_found_by_their_numbers() {
    let schema = |oneof: &str| format!(r#"syntax = "proto3"; message R {{ oneof {oneof} }}"#);
    let old = schema("paid { int32 cash = 1; int32 card = 2; }");
    for (new, columns, id, field) in [
        ("paid { int32 coins = 1; int32 card = 2; }", "", 2, "paid_0->coins"),
        ("paid { int32 card = 1; int32 cash = 2; }", "", 2, "paid_0->card"),
        ("means { int32 cash = 1; int32 card = 2; }", "", 2, "means_0->cash"),
        ("means { int32 coins = 1; int32 card = 2; }", "", 1, "paid_0->cash"),
        ("paid { int32 cash = 1; int32 card = 2; int32 voucher = 3; }", "", 2, "paid_0->cash"),
        ("means { int32 coins = 1; int32 card = 2; }", "(means_0 STRUCT<coins INT, card INT>)", 0, "means_0->coins"),
    ] {
        // Each version has a record with a value in field 1.
        let mut fixture = Fixture::default();
        let records = [&old, &schema(new)].map(|schema| framed(&fixture, SchemaType::Protobuf, schema, &[0, 8, 7]));
        fixture.produce_values("t", records);

        let id = if columns.is_empty() { format!(", VALUE_SCHEMA_ID={id}") } else { String::new() };
        fixture.run(&format!("CREATE STREAM s {columns} WITH (KAFKA_TOPIC='t', VALUE_FORMAT='PROTOBUF'{id});"));
        assert_eq!(fixture.rows(&format!("SELECT {field} FROM s;")), ["7", "7"], "{new}");
    }
}
