use std::sync::Arc;

use highwater_connect_api::model::{Enum, Field, Kind, SchemaBuilder, Type, Value};
use highwater_connect_api::{Data, ErrorKind};

use super::*;

const ORDER: &str = concat!(
    r#"{"type":"struct","fields":[{"type":"int32","optional":false,"field":"id"},"#,
    r#"{"type":"string","optional":true,"default":"none","field":"note"},"#,
    r#"{"type":"bytes","optional":true,"name":"org.apache.kafka.connect.data.Decimal","version":1,"#,
    r#""parameters":{"scale":"2","connect.decimal.precision":"9"},"field":"price"},"#,
    r#"{"type":"map","keys":{"type":"int8","optional":false},"values":{"type":"double","optional":false},"#,
    r#""optional":true,"field":"rates"}],"optional":false,"name":"shop.Order","version":2}"#
);

fn envelope(payload: &str) -> String {
    format!(r#"{{"schema":{ORDER},"payload":{payload}}}"#)
}

fn written(write: impl FnOnce(&mut Vec<u8>) -> highwater_connect_api::Result<()>) -> String {
    let mut out = Vec::new();
    write(&mut out).map_or_else(|error| error.cause, |()| String::from_utf8(out).unwrap())
}

#[test]
fn an_envelope_is_written_as_it_was_read() {
    let text = envelope(r#"{"id":-7,"note":"a\"\n\u001Fé\uD83D\uDE00","price":"/3s=","rates":[[1,1.0E10],[2,"NaN"]]}"#);
    let data = Reader::default().read_envelope(text.as_bytes()).unwrap();
    assert_eq!(data.field("price"), Some(&Value::Decimal("-1.33".parse().unwrap())));
    assert_eq!(written(|out| Writer::default().write_envelope(&data, out)), text);
    assert_eq!(java_string(&data), "Struct{id=-7,note=a\"\n\u{1f}é😀,price=-1.33,rates={1=1.0E10, 2=NaN}}");
}

#[test]
fn options_decide_about_defaults_and_decimals() {
    let check = |options, expected: &str| {
        let text = envelope(r#"{"price":"AIA=","other":[{}],"id":1}"#);
        let data = Reader::new(options).read_envelope(text.as_bytes()).unwrap();
        assert_eq!(written(|out| Writer::new(options).write(&data, out)), expected);
    };
    check(Options::default(), r#"{"id":1,"note":"none","price":"AIA=","rates":null}"#);
    let options = Options { decimal_format: DecimalFormat::Numeric, replaces_null_with_default: false };
    check(options, r#"{"id":1,"note":null,"price":1.28,"rates":null}"#);
}

#[test]
fn a_null_stays_null_while_a_missing_field_gets_its_default() {
    for (payload, note) in [(r#"{"id":1,"note":null}"#, "null"), (r#"{"id":1}"#, r#""none""#)] {
        let data = Reader::default().keeping_nulls().read_envelope(envelope(payload).as_bytes()).unwrap();
        let text = written(|out| Writer::default().keeping_nulls().write(&data, out));
        assert_eq!(text, format!(r#"{{"id":1,"note":{note},"price":null,"rates":null}}"#));
    }
}

#[test]
fn records_of_one_schema_share_it_whatever_comes_between() {
    let mut reader = Reader::default();
    let mut schema_of = |text: &str| reader.read_envelope(text.as_bytes()).unwrap().schema.unwrap();
    let first = schema_of(&envelope(r#"{"id":1}"#));
    assert_eq!(schema_of(r#"{"schema":{"type":"string"},"payload":"a"}"#).root().kind, Kind::String);
    assert_eq!(schema_of(r#"{"schema":{"type":"struct","fields":[]},"payload":{}}"#).structs()[0].fields(), []);
    assert!(Arc::ptr_eq(&first, &schema_of(&format!(r#"{{"payload":{{"id":2}}, "schema": {ORDER}}}"#))));
}

#[test]
fn unreadable_records_are_data_errors_that_say_where() {
    let check = |text: &str, expected: &str| {
        let error = Reader::default().read_envelope(text.as_bytes()).unwrap_err();
        assert!(error.kind == ErrorKind::Data && error.to_string().contains(expected), "{error}");
    };
    check(r#"{"id":1}"#, "set the converter's schemas.enable to false");
    check(&envelope("{}"), "a required value is null or missing at $.id");
    check(&envelope(r#"{"id":1,"rates":[[1]]}"#), "at $.rates[0]");
    check(r#"{"schema":{"type":"int128"},"payload":1}"#, "the type int128 is unknown");
    check(&format!(r#"{{"schema":null,"payload":{}"#, "[".repeat(100_000)), "levels deep");
    let default = format!(r#"{{"type":"string","default":"{}"}}"#, "x".repeat(100_000));
    let nulls = "null,".repeat(1000);
    check(&format!(r#"{{"schema":{{"type":"array","items":{default}}},"payload":[{nulls}null]}}"#), "too large");
}

#[test]
fn plain_json_is_read_exactly_or_not_at_all() {
    let data = Data::schemaless(read(br#" {"a":1,"b":[2.5,null,true],"a":"x"} "#).unwrap());
    assert_eq!(written(|out| Writer::default().write(&data, out)), r#"{"a":"x","b":[2.5,null,true]}"#);
    for text in ["", "{} x", "[1,]", "{\"a\":1,}", "9223372036854775808", "\"\\x\"", "\"a", "nullx", "1.", "2030-01"] {
        assert!(read(text.as_bytes()).is_err(), "{text}");
    }
}

#[test]
fn an_enum_is_a_string_and_a_union_a_struct_but_recursion_has_no_envelope() {
    let mut builder = SchemaBuilder::default();
    let node = builder.declare("Node");
    let suit = Kind::Enum(Arc::new(Enum::closed("Suit", vec!["CLUBS".to_owned()])));
    let union = Type::from(Kind::Union(vec![Field::new("int", Kind::Int32), Field::new("Suit", suit)]));
    builder.define(node, vec![Field::new("it", union.clone()), Field::new("next", Type::optional(Kind::Struct(node)))]);
    let (schema, value) = (Arc::new(builder.finish(Kind::Struct(node))), Value::Union(1, Value::Enum(0).into()));

    let part = Data::new(&Arc::new(schema.with_root(union)), value.clone());
    let text = written(|out| Writer::default().write_envelope(&part, out));
    assert!(
        text.contains(r#""name":"io.confluent.connect.avro.Union"},"payload":{"int":null,"Suit":"CLUBS"}"#),
        "{text}"
    );
    assert_eq!(java_string(&Reader::default().read_envelope(text.as_bytes()).unwrap()), java_string(&part));

    let data = Data::new(&schema, Value::Struct(vec![value, Value::Null]));
    assert_eq!(written(|out| Writer::default().write(&data, out)), r#"{"it":{"int":null,"Suit":"CLUBS"},"next":null}"#);
    assert!(written(|out| Writer::default().write_envelope(&data, out)).contains("Node contains itself"));
}

#[test]
fn what_java_changes_silently_is_noted_as_a_loss() {
    let mut reader = Reader::default();
    for (payload, field) in [
        (r#"{"id":"1"}"#, Some("id")),
        (r#"{"id":2147483648}"#, Some("id")),
        (r#"{"id":1.5}"#, Some("id")),
        (r#"{"id":1,"note":7}"#, Some("note")),
        (r#"{"rates":[[1,1e400]],"id":1}"#, Some("rates")),
        (r#"{"new":2,"id":1}"#, Some("new")),
        (r#"{"id":-2147483648,"rates":[[1.0,2],[127,"Infinity"]]}"#, None),
    ] {
        reader.read_envelope(envelope(payload).as_bytes()).unwrap();
        assert_eq!(reader.loss.as_ref().map(|loss| loss.field.as_deref().unwrap()), field, "{payload}");
    }

    for (text, has_loss) in [("18446744073709551615", true), ("[1e400]", true), ("{}{}", true), ("[1,0.1]\n", false)] {
        reader.read_payload(None, text.as_bytes()).unwrap();
        assert_eq!(reader.loss.is_some(), has_loss, "{text}");
    }
}
