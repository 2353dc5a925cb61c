//! From records to statements, without a server.

use std::rc::Rc;
use std::sync::Arc;

use highwater_connect_api::model::{Codec, Field, Kind, Schema, SchemaBuilder, Type, Value};
use highwater_connect_api::{Access, Data, Header, Record, Result};
use highwater_formats::json::JsonCodec;

use super::SqlSink;
use super::change::{Change, Extras};
use super::column_type::{column_type, is_rounded, widened};
use super::datum::Datum;
use super::definition::create_statement;
use super::literal::Encoder;
use super::migration::Migration;
use super::script::{SCRIPT_BYTES, scripts};
use super::settings::{KEYS, Settings};
use super::tables::Table;
use super::write::Write;
use crate::database::{Class, Column};
use crate::dialect::{Dialect, TableName};
use crate::keys::config;

const MYSQL: (&str, &str) = ("connection.url", "jdbc:mysql://db/shop");
const UPSERT: [(&str, &str); 3] = [("insert.mode", "upsert"), ("pk.mode", "record_key"), ("delete.enabled", "true")];

fn settings(class: SqlSink, pairs: &[(&str, &str)]) -> Settings {
    Settings::new(class, &config(KEYS, pairs), &Access::OPERATOR).unwrap()
}

fn json(text: &str) -> Data {
    Data::schemaless(JsonCodec::new(Schema::new(Kind::Any)).decode(text.as_bytes()).unwrap())
}

fn record(id: usize, value: &str) -> Record {
    Record::new("t".into(), json(&format!(r#"{{"id":{id}}}"#)), json(value))
}

/// The scripts for the table `t (id integer primary key, v text)`, without quotes around names.
fn run(pairs: &[(&str, &str)], records: &[Record]) -> Result<Vec<String>> {
    let settings = settings(SqlSink::Confluent, pairs);
    let columns = vec![
        Column { unique_indexes: vec!["key".to_owned()], ..Column::new("id", Class::Integer(32)) },
        Column::new("v", Class::Text),
    ];
    let table = Rc::new(Table::new(settings.dialect, &TableName { schema: None, name: "t".to_owned() }, columns));
    let mut writes = Vec::new();
    for record in records {
        let extras = Extras::new(record, &settings)?;
        let Some(change) = Change::new(record, &extras, &settings)? else { continue };
        writes.push(Write::new(Rc::clone(&table), &change, &settings)?);
    }
    let plain = |script: &String| script.replace(['"', '`'], "").replace(" OVERRIDING SYSTEM VALUE", "");
    Ok(scripts(settings.dialect, &writes.iter().collect::<Vec<_>>()).iter().map(plain).collect())
}

#[test]
fn a_nul_reaches_the_server_unchanged() {
    let records = [record(1, r#"{"v":"a\u0000"}"#)];
    assert_eq!(run(&[], &records).unwrap(), [r"INSERT INTO t (v) VALUES (E'a\x00')"]);
    assert_eq!(run(&[MYSQL], &records).unwrap(), ["INSERT INTO t (v) VALUES (_utf8mb4 X'6100')"]);
}

#[test]
fn neighbours_share_a_statement_and_the_order_holds() {
    let values = [(1, r#"{"v":"a"}"#), (2, r#"{"v":"b"}"#), (1, r#"{"v":"c"}"#), (1, "null"), (2, "null"), (1, "{}")];
    let records = values.map(|(id, value)| record(id, value));
    assert_eq!(
        run(&UPSERT, &records).unwrap(),
        ["INSERT INTO t (id, v) VALUES ('1','c'),('2','b') ON CONFLICT (id) DO UPDATE SET v = EXCLUDED.v;\n\
          DELETE FROM t WHERE id IN ('1','2');\n\
          INSERT INTO t (id) VALUES ('1') ON CONFLICT (id) DO NOTHING"]
    );
    assert_eq!(
        run(&[&UPSERT[..], &[MYSQL]].concat(), &records[..4]).unwrap(),
        ["INSERT INTO t (id, v) VALUES (1,'a'),(2,'b'),(1,'c') ON DUPLICATE KEY UPDATE v = VALUES(v);\n\
          DELETE FROM t WHERE id = 1"]
    );
}

#[test]
fn a_large_batch_is_split_into_bounded_scripts() {
    let value = format!(r#"{{"v":"{}"}}"#, "x".repeat(SCRIPT_BYTES / 3));
    let scripts = run(&[], &(0..5).map(|id| record(id, &value)).collect::<Vec<_>>()).unwrap();
    assert_eq!(scripts.iter().map(|script| script.len() / (SCRIPT_BYTES / 3)).collect::<Vec<_>>(), [2, 2, 1]);
}

#[test]
fn envelopes_are_unwrapped_and_other_rows_with_an_op_are_not() {
    let event = |op: &str, rest: &str| record(1, &format!(r#"{{"op":"{op}","source":{{}},"ts_ms":1,{rest}}}"#));
    let events = [
        event("u", r#""before":null,"after":{"id":1,"v":"a"}"#),
        event("m", r#""message":{}"#),
        event("d", r#""before":{"id":1},"after":null"#),
        event("t", r#""after":null"#),
    ];
    let pairs = [("insert.mode", "update"), ("pk.mode", "record_value"), ("pk.fields", "id"), MYSQL];
    assert_eq!(run(&pairs, &events).unwrap(), ["UPDATE t SET v = 'a' WHERE id = 1"]);
    assert_eq!(
        run(&[&pairs[..], &[("delete.enabled", "true"), ("truncate.enabled", "true")]].concat(), &events).unwrap(),
        ["UPDATE t SET v = 'a' WHERE id = 1;\nDELETE FROM t WHERE id = 1;\nDELETE FROM t"]
    );
    let row = record(1, r#"{"op":"d","source":"web","after":1,"v":"a"}"#);
    assert_eq!(run(&[("fields.whitelist", "t:v,u:op")], &[row]).unwrap(), ["INSERT INTO t (v) VALUES ('a')"]);
}

#[test]
fn no_form_of_the_placeholder_is_written() {
    let bytes = format!("{:?}", "__debezium_unavailable_value".as_bytes());
    for value in [
        r#""__debezium_unavailable_value""#,
        r#""X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==""#,
        r#"["__debezium_unavailable_value"]"#,
        r#"["b68a35a7-17ad-35b3-af2a-ae46edb4545a"]"#,
        r#"{"__debezium_unavailable_value":"__debezium_unavailable_value"}"#,
        &bytes,
    ] {
        let script = run(&UPSERT, &[record(1, &format!(r#"{{"v":{value}}}"#))]).unwrap().remove(0);
        assert!(script.contains("VALUES ('1',(SELECT v FROM (SELECT v FROM t WHERE id = '1'"), "{script}");
    }
}

/// The router adds its field to the key but not to the header, which was then ignored, and the large values were lost.
#[test]
fn a_changed_key_is_recognised_behind_the_table_router() {
    let key = json(r#"{"id":2,"__dbz__physicalTableIdentifier":"a"}"#);
    let mut record = Record::new("t".into(), key, json("{}"));
    record.headers.push(Header { key: "__debezium.oldkey".to_owned(), data: json(r#"{"id":1}"#) });
    let settings = settings(SqlSink::Debezium, &UPSERT);
    let extras = Extras::new(&record, &settings).unwrap();
    let old = Change::new(&record, &extras, &settings).unwrap().unwrap().other_key.unwrap();
    assert_eq!((old[0].1.integer(), old[1].1.text()), (Some(1), Some("a")));
}

#[test]
fn a_record_without_a_usable_key_or_row_is_bad_data() {
    for (key, value, expected) in [
        ("null", "{}", "the record's key has no field for the primary key"),
        (r#"{"id":null}"#, "{}", "the record's key has no value in id for the primary key"),
        ("7", "{}", "the record's key has no fields"),
        (r#"{"id":"x"}"#, "null", r#"column "id" of "t": "x" is not a number"#),
        (r#"{"id":1.5}"#, "null", r#"column "id" of "t": 1.5 has more than 0 digits after the point"#),
        (r#"{"id":1}"#, "[]", "the value has no fields"),
        (r#"{"id":1}"#, r#"{"v":1,"V":2}"#, r#"two fields share the column "v" of "t""#),
    ] {
        let error = run(&UPSERT, &[Record::new("t".into(), json(key), json(value))]).unwrap_err();
        assert_eq!((error.kind, &*error.cause), (highwater_connect_api::ErrorKind::Data, expected));
    }
}

#[test]
fn only_the_dots_of_a_format_separate_a_schema() {
    let source = json(r#"{"schema":"S","table":"a.b"}"#);
    for (class, format, expected) in [
        (SqlSink::Confluent, "${topic}", r#""Db.Orders""#),
        (SqlSink::Confluent, "shop.s.\"x.${topic}\"", r#""s"."x.Db.Orders""#),
        (SqlSink::Confluent, r#"`a``"`."b""`.c""#, r#""a`"""."b""`.c""#),
        (SqlSink::Debezium, "${topic}", r#""db_orders""#),
        (SqlSink::Debezium, "${source.schema}.${source.table}", r#""s"."a.b""#),
    ] {
        let settings = settings(class, &[("collection.name.format", format)]);
        assert_eq!(Dialect::Postgres.table(&settings.table("Db.Orders", Some(Datum::of(&source))).unwrap()), expected);
    }
    assert!(settings(SqlSink::Confluent, &[]).table(&"x".repeat(64), None).is_err());
}

#[test]
fn keys_that_contradict_each_other_are_named() {
    for (pairs, key) in [
        (&[("insert.mode", "upsert")][..], "pk.mode"),
        (&[("delete.enabled", "true"), ("pk.mode", "kafka")], "delete.enabled"),
        (&[("pk.mode", "kafka"), ("pk.fields", "a")], "pk.fields"),
        (&[("table.name.format", "${table}")], "table.name.format"),
        (&[("db.timezone", "Mars")], "db.timezone"),
        (&[("column.naming.strategy", "com.example.Snake")], "column.naming.strategy"),
    ] {
        assert_eq!(Settings::new(SqlSink::Debezium, &config(KEYS, pairs), &Access::OPERATOR).err().unwrap().key, key);
    }
}

#[test]
fn a_logical_type_decides_the_column_and_the_literal() {
    let at = Class::Timestamp { digits: 6, is_zoned: false };
    let text = |text: &str| Value::String(text.to_owned());
    for (name, value, class, postgres, mysql) in [
        ("time.Date", Value::Int32(-1), Class::Date, "date '1969-12-31'", "date '1969-12-31'"),
        ("time.MicroTime", Value::Int64(1), Class::Time(6), "time '00:00:00.000001'", "time(6) '00:00:00.000001'"),
        (
            "time.MicroTimestamp",
            Value::Int64(-9_223_372_036_832_400_000),
            at.clone(),
            "timestamp '-infinity'",
            "'-infinity'",
        ),
        (
            "time.ZonedTimestamp",
            text("1970-01-01T02:00:00+01:00"),
            at,
            "'1970-01-01 01:00:00.000000'",
            "01:00:00.000000'",
        ),
        ("time.MicroDuration", Value::Int64(-5), Class::Integer(64), "interval '-5'", "bigint -5"),
        ("data.Bits", Value::Bytes(vec![1, 2].into()), Class::Bits, "varbit '1000000001'", "longblob X'0201'"),
        ("data.Json", text("plain"), Class::Json, r#"jsonb '"plain"'"#, r#"json '"plain"'"#),
    ] {
        let ty = Type { name: Some(format!("io.debezium.{name}")), ..Kind::String.into() };
        let data = Data::new(&Arc::new(Schema::new(ty)), value);
        for (dialect, expected) in [(Dialect::Postgres, postgres), (Dialect::MySql, mysql)] {
            let encoder = Encoder { dialect, zone: &jiff::tz::TimeZone::UTC, is_envelope: true };
            let literal = encoder.literal(Datum::of(&data), &class).unwrap();
            let both = format!("{} {literal}", column_type(dialect, Datum::of(&data)).unwrap());
            assert!(both.ends_with(expected), "{name}: {both}");
        }
    }
}

#[test]
fn a_created_table_has_the_key_the_types_and_the_defaults() {
    let mut builder = SchemaBuilder::default();
    let id = builder.declare("");
    let price =
        Type { default: Some(Value::Decimal(1.into())), ..Kind::Decimal { precision: Some(5), scale: 0 }.into() };
    let tags = Kind::Array(Box::new(Kind::String.into()));
    builder.define(id, vec![Field::new("price", price), Field::new("tags", tags)]);
    let value = Data::new(&Arc::new(builder.finish(Kind::Struct(id))), Value::Struct(vec![Value::Null; 2]));
    let record = Record::new("t".into(), json(r#"{"a":"x","b":"y"}"#), value);
    for (url, expected) in [
        ("jdbc:postgresql://db/", "a text NOT NULL, b text NOT NULL, price numeric(5,0) DEFAULT ('1'), tags text[]"),
        (MYSQL.1, "a varchar(350) NOT NULL, b varchar(350) NOT NULL, price decimal(5,0) DEFAULT ('1'), tags json"),
    ] {
        let settings = settings(SqlSink::Confluent, &[("connection.url", url), ("pk.mode", "record_key")]);
        let extras = Extras::new(&record, &settings).unwrap();
        let statement = create_statement(&settings, &Change::new(&record, &extras, &settings).unwrap().unwrap(), "");
        let expected = format!("CREATE TABLE t ({expected}, PRIMARY KEY (a, b))");
        assert_eq!(statement.unwrap().replace(['"', '`'], ""), expected);
    }
}

fn with_hint(mut record: Record, name: &str, json: &str) -> Record {
    let data = Data::schemaless(Value::String(json.to_owned()));
    record.headers.push(Header { key: format!("__highwater.{name}"), data });
    record
}

/// The copy of the source's table 7, with the columns 1 to 3 as of LSN 50. The first `key_length` are its primary key.
fn marked_table(key_length: usize) -> Table {
    let column = |(name, id)| Column {
        is_primary: id <= key_length,
        unique_indexes: Vec::from_iter((id <= key_length).then(|| "key".to_owned())),
        comment: format!("highwater:7:{id}:50:20:-1"),
        ..Column::new(name, Class::Integer(64))
    };
    let columns = ["id", "a", "b"].into_iter().zip(1..).map(column).collect();
    Table::new(Dialect::Postgres, &TableName { schema: None, name: "t".to_owned() }, columns)
}

/// A delete whose key had lost a column removed every row that shared the other.
#[test]
fn no_row_is_selected_by_a_part_of_its_key() {
    for (mode, value) in [("upsert", "null"), ("update", r#"{"a":1}"#), ("upsert", r#"{"b":1}"#)] {
        let settings = settings(SqlSink::Debezium, &[&UPSERT[..], &[("insert.mode", mode)]].concat());
        let record = record(1, value);
        let extras = Extras::new(&record, &settings).unwrap();
        let change = Change::new(&record, &extras, &settings).unwrap().unwrap();
        let error = Write::new(Rc::new(marked_table(2)), &change, &settings).err().unwrap();
        assert_eq!(error.cause, r#"the record's key is only a part of the key of "t""#);
    }
}

#[test]
fn columns_follow_their_ids_unless_the_record_is_older() {
    let settings = settings(SqlSink::Debezium, &[&UPSERT[..], &[("auto.evolve", "true")]].concat());
    for (table, lsn, ids, expected) in [
        (7, 60, r#"{"id":1,"a":2}"#, None),
        (7, 60, r#"{"id":1,"c":2}"#, Some("RENAME COLUMN a TO c; COMMENT ON COLUMN t.c IS 'highwater:7:2:60:20:-1'")),
        (7, 40, r#"{"id":1,"c":2}"#, None),
        (7, 60, r#"{"id":1,"c":4}"#, Some("ADD COLUMN c bigint")),
        (8, 60, r#"{"id":1,"c":2}"#, Some("ADD COLUMN c bigint")),
        (
            7,
            50,
            r#"{"id":1,"a":4}"#,
            Some("RENAME COLUMN a TO a_dropped_1; COMMENT ON COLUMN t.a_dropped_1 IS 'highwater:7:2:50:20:-1'"),
        ),
    ] {
        let record = record(1, &format!(r#"{{"op":"u","source":{{"lsn":{lsn}}},"after":{ids}}}"#));
        let record = with_hint(record, "columns", &format!(r#"{{"table":{table},"ids":{ids}}}"#));
        let extras = Extras::new(&record, &settings).unwrap();
        let change = Change::new(&record, &extras, &settings).unwrap().unwrap();
        let step = Migration { settings: &settings, table: &marked_table(1), change: &change }.next_step().unwrap();
        let statement = step.map(|step| step.statement().replace('"', ""));
        assert_eq!(statement, expected.map(|action| format!("ALTER TABLE t {action}")), "{ids} at {lsn}");
    }
}

#[test]
fn headers_keep_or_correct_a_value() {
    for (value, name, hint, expected) in [
        ("null", "unchanged", r#"["v"]"#, "(SELECT v FROM"),
        ("null", "exact", r#"{"v":"NaN"}"#, "'NaN'"),
        (r#"["a,}",null]"#, "exact", r#"{"v":"{{\"a,}\"},{NULL}}"}"#, r#"'[[a,}],[null]]'"#),
    ] {
        let script =
            run(&UPSERT, &[with_hint(record(1, &format!(r#"{{"v":{value}}}"#)), name, hint)]).unwrap().remove(0);
        assert!(script.contains(&format!("VALUES ('1',{expected}")), "{script}");
    }
}

#[test]
fn a_value_is_written_exactly_or_rejected() {
    let encoder = Encoder { dialect: Dialect::Postgres, zone: &jiff::tz::TimeZone::UTC, is_envelope: true };
    let at = Class::Timestamp { digits: 6, is_zoned: true };
    for (text, class, expected) in [
        ("+10000-01-01T04:59:59Z", &at, Some("'10000-01-01 04:59:59.000000'")),
        ("0000-12-31T22:00:00.5Z", &at, Some("'0001-12-31 22:00:00.500000 BC'")),
        ("-0043-03-15T12:00:00Z", &at, Some("'0044-03-15 12:00:00.000000 BC'")),
        (r#"{"a":"1","b":null}"#, &Class::Hstore, Some(r#"'"a"=>"1","b"=>NULL'"#)),
        ("1.2300", &Class::Decimal(Some((6, 2))), Some("'1.23'")),
        ("1.2345", &Class::Decimal(Some((6, 2))), None),
    ] {
        let literal = encoder.literal(Datum::schemaless(&Value::String(text.to_owned())), class);
        assert_eq!(literal.ok().as_deref(), expected);
    }
}

#[test]
fn a_widened_column_holds_the_old_values_too() {
    let decimal = |precision, scale| Kind::Decimal { precision: Some(precision), scale };
    for (column, field, expected) in [
        (Class::Decimal(Some((10, 2))), decimal(6, 4), Some("numeric(12,4)")),
        (Class::Decimal(Some((10, 2))), decimal(6, 1), None),
        (Class::Integer(32), decimal(3, 1), Some("numeric(11,1)")),
        (Class::Integer(32), Kind::Int64, Some("bigint")),
        (Class::Integer(64), Kind::Float64, None),
    ] {
        let data = Data::new(&Arc::new(Schema::new(field)), Value::Null);
        assert_eq!(widened(Dialect::Postgres, &column, Datum::of(&data)).as_deref(), expected);
    }
}

#[test]
fn a_float_or_a_time_that_the_server_would_round_is_noticed() {
    let seconds = Class::Timestamp { digits: 0, is_zoned: false };
    for (class, kind, exact, rounded) in [
        (Class::Float32, Kind::Float64, Value::Float64(0.1), Value::Float64(1.234_567_890_12)),
        (Class::Decimal(Some((9, 2))), Kind::Float64, Value::Float64(1.23), Value::Float64(1.234)),
        (seconds, Kind::Timestamp, Value::Timestamp(1000), Value::Timestamp(1500)),
    ] {
        let column = Column::new("v", class);
        let schema = Arc::new(Schema::new(kind));
        let verdicts = [exact, rounded].map(|value| is_rounded(&column, Datum::of(&Data::new(&schema, value))));
        assert_eq!(verdicts, [false, true], "{column:?}");
    }
}

#[test]
fn fields_that_are_only_a_part_of_the_captured_key_are_noticed() {
    let record = Record::new("t".into(), json(r#"{"id":1,"n":2}"#), json(r#"{"op":"d","source":{},"before":{}}"#));
    for (fields, expected) in [("id", Some("n")), ("n,id", None)] {
        let settings = settings(SqlSink::Debezium, &[&UPSERT[..], &[("pk.fields", fields)]].concat());
        let extras = Extras::new(&record, &settings).unwrap();
        let change = Change::new(&record, &extras, &settings).unwrap().unwrap();
        assert_eq!(change.omitted_key_field(&record), expected);
    }
}

#[test]
fn a_field_is_excluded_by_its_columns_spelling() {
    let scripts = run(&[("field.exclude.list", "v")], &[record(1, r#"{"id":1,"V":"hidden"}"#)]).unwrap();
    assert_eq!(scripts, ["INSERT INTO t (id) VALUES ('1')"]);
}
