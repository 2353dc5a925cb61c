use super::*;
use crate::DEPTH_MAX;

fn json(text: &str) -> Json {
    Json::parse(text).unwrap()
}

#[test]
fn printing_keeps_the_order_of_keys_and_the_digits_of_numbers() {
    let compact = r#"{"z":[1.10,-0,1E+2,123456789012345678901234567890],"1\"2\\":"-3\\","a":{"é\n":true,"b":4}}"#;
    assert_eq!(json(compact).to_string(), compact);
    assert_eq!(json(&format!("\u{feff} {}\r\n", compact.replace(',', " ,\r\n\t"))).to_string(), compact);
}

#[test]
fn sorting_reaches_every_object_and_keeps_equality() {
    let value = json(r#"{"b":[{"y":1,"x":2}],"a":null}"#);
    assert_eq!(value.sorted().to_string(), r#"{"a":null,"b":[{"x":2,"y":1}]}"#);
    assert_eq!(value.sorted(), value);
    assert_ne!(json(r#"{"a":1}"#), json(r#"{"a":1,"b":1}"#));
}

#[test]
fn a_repeated_key_keeps_its_first_position_and_its_last_value() {
    let value = json(r#"{"b":1,"a":2,"b":3,"c":4,"b":5,"a":6}"#);
    assert_eq!(value.to_string(), r#"{"b":5,"a":6,"c":4}"#);
    assert_eq!(value.get("c").and_then(Json::as_i64), Some(4));
    assert_eq!(value.get("d"), None);
}

#[test]
fn every_key_of_a_large_object_is_found() {
    let members: Vec<String> = (0..50_000).map(|index| format!(r#""k{index}":{index}"#)).collect();
    let value = json(&format!("{{{}}}", members.join(",")));
    assert!((0..50_000).all(|index| value.get(&format!("k{index}")).and_then(Json::as_i64) == Some(index)));
}

#[test]
fn errors_name_line_and_column() {
    let nested = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
    let error = |text: &str| Json::parse(text).unwrap_err().to_string();
    assert_eq!(error("{\n  \"a\": ?}"), "expected value at line 2 column 8");
    assert_eq!(error("1 2"), "trailing characters at line 1 column 3");
    assert_eq!(error(""), "EOF while parsing a value at line 1 column 1");
    assert_eq!(json(&nested(DEPTH_MAX)).to_string(), nested(DEPTH_MAX));
    assert!(error(&nested(DEPTH_MAX + 1)).starts_with("nested more than 100 levels deep at line 1"));
}

/// Reads `text` as a value of the Avro schema, and prints that value.
fn through(avro: &str, text: &str) -> Result<String, String> {
    let avro = crate::avro::Schema::parse(avro, &[]).unwrap();
    let codec = JsonCodec::new(crate::avro::AvroCodec::new(&avro).schema().clone());
    let value = codec.decode(text.as_bytes()).map_err(|error| error.to_string())?;
    let mut out = Vec::new();
    codec.encode(&value, &mut out).unwrap();
    assert_eq!(
        format!("{:?}", codec.decode(&out)),
        format!("Ok({value:?})"),
        "what is printed reads as the same value"
    );
    Ok(String::from_utf8(out).unwrap())
}

const DECIMAL: &str = r#"{"type":"bytes","logicalType":"decimal","precision":22,"scale":2}"#;
const DATE: &str = r#"{"type":"int","logicalType":"date"}"#;
const TIMESTAMP: &str = r#"{"type":"long","logicalType":"timestamp-millis"}"#;
const LIST: &str = r#"{"type":"record","name":"List","fields":[{"name":"id","type":"int"},
    {"name":"tags","type":{"type":"map","values":{"type":"array","items":"boolean"}},"default":{}},
    {"name":"next","type":["null","string","List"]}]}"#;
const PETS: &str = r#"[{"type":"record","name":"Cat","fields":[{"name":"a","type":"int","default":0}]},
    {"type":"record","name":"Dog","fields":[{"name":"b","type":["null","Cat","Dog"]}]}]"#;

#[test]
fn values_are_read_from_natural_json_and_printed_exactly() {
    for (schema, input, output) in [
        (r#""long""#, "\u{feff} 9007199254740993\r\n", "9007199254740993"),
        (r#""int""#, "1.0e2", "100"),
        (r#""float""#, "0.1", "0.1"),
        (r#""bytes""#, r#""\/w==""#, r#""/w==""#),
        (DECIMAL, "12345678901234567890.1", "12345678901234567890.10"),
        (DATE, "11016", r#""2000-02-29""#),
        (DATE, "-2147483648", r#""-5877641-06-23""#),
        (r#"{"type":"int","logicalType":"time-millis"}"#, r#""23:59:01.5""#, r#""23:59:01.500""#),
        (TIMESTAMP, r#""1970-01-01T01:29:59.999+01:30""#, r#""1969-12-31T23:59:59.999Z""#),
        (TIMESTAMP, "9223372036854775807", r#""+292278994-08-17T07:12:55.807Z""#),
        (LIST, r#"{"next":{"id":2},"id":1}"#, r#"{"id":1,"tags":{},"next":{"id":2,"tags":{},"next":null}}"#),
        (LIST, r#"{"id":1,"next":{"string":"a"}}"#, r#"{"id":1,"tags":{},"next":"a"}"#),
        (r#"["int","long","string"]"#, "4294967296", r#"{"long":4294967296}"#),
        (r#"["double","string"]"#, r#""NaN""#, r#""NaN""#),
        (r#"["double","string"]"#, r#"{"double":"-Infinity"}"#, r#"{"double":"-Infinity"}"#),
        (PETS, r#"{"b":null}"#, r#"{"Dog":{"b":null}}"#),
    ] {
        assert_eq!(through(schema, input).as_deref(), Ok(output), "{input}");
    }
}

#[test]
fn values_that_do_not_fit_are_errors_with_a_path() {
    let deep = r#"{"id":1,"next":"#.repeat(200) + "null" + &"}".repeat(200);
    for (schema, input, error) in [
        (LIST, r#"{"id":2147483648}"#, "expected an int32, found `2147483648` at $.id"),
        (LIST, r#"{"id":"1"}"#, "expected an int32, found `\"1\"` at $.id"),
        (LIST, r#"{"id":1,"next":{"idd":1}}"#, "unknown field at $.next.idd"),
        (LIST, "{}", "a field without a default is missing at $.id"),
        (LIST, r#"{"tags":{"a":[true,null]}}"#, "expected a boolean, found `null` at $.tags.a[1]"),
        (LIST, r#"{"id":1} 2"#, "trailing characters at line 1 column 10"),
        (LIST, &deep, "the value is nested more than 100 levels deep"),
        (r#""float""#, "1e39", "expected a float32"),
        (DECIMAL, "0.001", "0.001 has more than 2 digits after the point"),
        (DATE, r#""1900-02-29""#, "expected a date"),
        (TIMESTAMP, r#""2000-01-01T00:00:00.0001Z""#, "expected a timestamp in whole milliseconds"),
        (PETS, "{}", "several branches of the union fit"),
    ] {
        let found = through(schema, input).unwrap_err();
        assert!(found.starts_with(error), "{found}");
    }
}

#[test]
fn trying_the_branches_of_nested_unions_is_bounded() {
    let twins = r#"{"type":"record","name":"A","fields":[{"name":"x","type":["A",
        {"type":"record","name":"B","fields":[{"name":"x","type":["A","B"]}]}]}]}"#;
    let text = format!("{}\"{}\"{}", r#"{"x":"#.repeat(60), "a".repeat(1000), "}".repeat(60));
    assert!(through(twins, &text).unwrap_err().starts_with("too many missing fields or unnamed union branches"));
}
