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
        let text = envelope(r#"{"price":"AIA=","other":null,"id":1}"#);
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
    for text in ["", "{} x", "[1,]", "{\"a\":1,}", "1e9999", r#""\ud83d""#, "\"\\x\"", "\"a", "nullx", "1.", "2030-01"]
    {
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

/// The value of a field `x` of this type as JSON, or the cause of the error.
fn converted(kind: &str, text: &str) -> Result<String, String> {
    let items = r#""items":{"type":"int8"}"#;
    let schema = format!(r#"{{"type":"struct","fields":[{{"field":"x","type":"{kind}",{items},"optional":true}}]}}"#);
    let record = format!(r#"{{"schema":{schema},"payload":{{"x":{text}}}}}"#);

    let data = Reader::default().read_envelope(record.as_bytes()).map_err(|error| error.cause)?;
    let field = Data::schemaless(data.field("x").unwrap().clone());
    Ok(written(|out| Writer::default().write(&field, out)))
}

#[test]
fn a_value_of_another_json_type_is_converted_if_nothing_is_lost() {
    for (kind, text, expected) in [
        ("double", r#""12.50""#, "12.5"),
        ("float", r#""-Infinity""#, r#""-Infinity""#),
        ("double", "0e-400", "0.0"),
        ("boolean", r#""true""#, "true"),
        ("boolean", r#""False""#, "false"),
        ("boolean", "1", "true"),
        ("int8", r#""-128""#, "-128"),
        ("int32", "1.20e2", "120"),
        ("int64", r#""9223372036854775807""#, "9223372036854775807"),
        ("string", "12.50", r#""12.50""#),
        ("string", "false", r#""false""#),
    ] {
        assert_eq!(converted(kind, text).as_deref(), Ok(expected), "{text} as {kind}");
    }
}

#[test]
fn a_value_that_would_change_is_an_error_that_names_its_field() {
    for (kind, texts) in [
        ("int8", &["128", "-129", "1.5", "true", r#""""#, r#""1x""#, "[1]"][..]),
        ("int32", &["3000000000", r#""3000000000""#]),
        ("int64", &["18446744073709551615", "1e19"]),
        ("float", &["1e39", "1e-50"]),
        ("double", &["1e400", "1e-400", r#""12,50""#, r#""inf""#, "false"]),
        ("boolean", &["2", r#""yes""#, "{}"]),
        ("string", &["{}", "[]"]),
        ("bytes", &["7"]),
        ("array", &["7", r#"{"a":1}"#]),
    ] {
        for text in texts {
            let outcome = converted(kind, text);
            assert!(outcome.as_ref().is_err_and(|cause| cause.ends_with(" at $.x")), "{text} as {kind}: {outcome:?}");
        }
    }
}

#[test]
fn a_member_that_the_schema_lacks_is_dropped_only_by_request() {
    let text = envelope(r#"{"new":[2],"id":1}"#);
    let error = Reader::default().read_envelope(text.as_bytes()).unwrap_err();
    assert_eq!(error.cause, "the schema lacks the member at $.new");
    assert!(error.kind == ErrorKind::Data && error.remedy.unwrap().contains("drop.unknown.fields=true"));

    let data = Reader::default().dropping_unknown_fields().read_envelope(text.as_bytes()).unwrap();
    assert_eq!(data.field("id"), Some(&Value::Int32(1)));
}

#[test]
fn a_number_without_a_schema_keeps_its_digits() {
    for text in ["18446744073709551615", "-9223372036854775809", "99999999999999.99", "1E+400", "1E-400"] {
        let data = Reader::default().read_payload(None, text.as_bytes()).unwrap();
        assert_eq!(written(|out| Writer::default().write(&data, out)), text);
    }

    for text in ["0.0", "0.30000000000000004", "0.10000000000000001", "0.50000000000000000000", "4.9E-324"] {
        assert_eq!(read(text.as_bytes()), Ok(Value::Float64(text.parse().unwrap())));
    }
}

#[test]
fn text_after_the_value_is_an_error() {
    let mut reader = Reader::default();
    assert_eq!(reader.read_payload(None, br#"{"x":1}{"x":2}"#).unwrap_err().kind, ErrorKind::Data);
    assert!(reader.read_envelope((envelope(r#"{"id":1}"#) + " 2").as_bytes()).is_err());
    assert!(reader.read_payload(None, b"[1,0.1]\n\0").is_ok());
}
