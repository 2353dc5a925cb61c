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
