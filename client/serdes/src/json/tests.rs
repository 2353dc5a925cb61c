use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fmt::Debug;
use std::net::Ipv4Addr;

use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::*;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Variant {
    Unit,
    Another,
    Newtype(i8),
    Tuple(u8, char),
    Struct { z: bool, a: () },
    Empty {},
}

#[derive(Debug, Serialize, Deserialize)]
struct Flattened<T> {
    z: i32,
    #[serde(flatten)]
    rest: T,
    a: i32,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged<T> {
    Fields { value: T, note: String },
    Merged(T),
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Text(String),
    Number(f64),
}

fn text<T: Serialize + DeserializeOwned>(value: &T, form: Form) -> String {
    let mut bytes = b"prefix".to_vec();
    encode(value, form, &mut bytes).unwrap();
    String::from_utf8(bytes).unwrap().strip_prefix("prefix").unwrap().to_owned()
}

#[track_caller]
fn check_round_trip<T: Serialize + DeserializeOwned + Debug>(value: &T, form: Form) {
    let text = text(value, form);
    assert_eq!(format!("{:?}", decode::<T>(text.as_bytes())), format!("Ok({value:?})"), "{text}");
}

#[track_caller]
fn check_unchanged<T: Serialize + DeserializeOwned + Debug>(value: T) {
    let forms = [Form::Key, Form::Value, Form::Internal];
    for form in forms {
        assert_eq!(text(&value, form), serde_json::to_string(&value).unwrap());
    }

    // Beside a NaN, the value is read by our own reader.
    let with_nan = (value, f64::NAN);
    for form in forms {
        check_round_trip(&with_nan, form);
    }
}

fn words() -> impl Iterator<Item = (String, usize)> {
    ["", "a", "a b", "a\n", "a\"", "10", "9", "é", "/NaN", "[1]"].map(str::to_owned).into_iter().zip(0..)
}

#[test]
fn deterministic_values_have_the_bytes_of_serde_json() {
    check_unchanged((i128::MIN, u128::MAX, u64::MAX, i64::MIN, 0.1_f32, -0.0, 1e300, Ipv4Addr::LOCALHOST));
    check_unchanged(vec![Variant::Unit, Variant::Newtype(-1), Variant::Tuple(1, '"'), Variant::Empty {}]);
    check_unchanged(vec![Some(Variant::Struct { z: true, a: () }), None]);
    check_unchanged(words().collect::<Vec<_>>());
    check_unchanged(words().collect::<BTreeMap<_, _>>());
    check_unchanged(BTreeMap::from([(-1, vec![2, 1]), (9, vec![]), (10, vec![])]));
    check_unchanged(BTreeMap::from([(Reverse(1_u128), 1), (Reverse(2), 2)]));
    check_unchanged(BTreeMap::from([(Variant::Unit, 1), (Variant::Another, 2)]));
    check_unchanged(BTreeMap::from([(Some(true), 1)]));
    check_unchanged(vec![HashSet::from([2]), HashSet::from([1])]);
    check_unchanged(Flattened { z: 1, rest: words().skip(2).collect::<BTreeMap<_, _>>(), a: 2 });
    check_unchanged(Flattened { z: 1, rest: Tagged::Fields { value: 1.5, note: "NaN".to_owned() }, a: 2 });
    check_unchanged(json!({"b": [null, {}, "NaN", ["/Some", null]], "a": 1.0}));
    check_unchanged(RawValue::from_string(r#"{"b": "\/NaN", "a": 1.00}"#.to_owned()).unwrap());
    check_unchanged(c"bytes".to_owned());
}

#[test]
fn hash_maps_and_sets_have_the_bytes_of_sorted_ones() {
    let numbers = || (-12..12).map(|number| (number, 0..number));
    let hashed: HashMap<i32, HashSet<i32>> = numbers().map(|(key, set)| (key, set.collect())).collect();
    let sorted: BTreeMap<i32, BTreeSet<i32>> = numbers().map(|(key, set)| (key, set.collect())).collect();
    for form in [Form::Key, Form::Value, Form::Internal] {
        assert_eq!(text(&hashed, form), text(&sorted, Form::Legacy));
        assert_eq!(text(&HashMap::<_, _>::from_iter(words()), form), text(&BTreeMap::from_iter(words()), form));
        assert_eq!(text(&HashSet::<_>::from_iter(words()), form), text(&HashSet::<_>::from_iter(words()), form));
    }
}

#[test]
fn a_hash_map_that_is_merged_into_a_key_is_sorted() {
    fn key<M: FromIterator<(String, usize)>>() -> (Flattened<M>, Tagged<M>) {
        (Flattened { z: 1, rest: words().collect(), a: 2 }, Tagged::Merged(words().collect()))
    }
    assert_eq!(text(&key::<HashMap<_, _>>(), Form::Key), text(&key::<BTreeMap<_, _>>(), Form::Legacy));
}

#[test]
fn floats_and_compound_keys_survive_in_every_form() {
    for form in [Form::Key, Form::Value, Form::Internal] {
        check_round_trip(&(f32::NEG_INFINITY, Some(f64::INFINITY), vec![f64::NAN]), form);
        check_round_trip(&Tagged::Fields { value: f64::INFINITY, note: String::new() }, form);
        check_round_trip(&words().zip(0..).collect::<BTreeMap<_, _>>(), form);
        check_round_trip(&BTreeMap::from([(Variant::Unit, 1), (Variant::Tuple(1, '\\'), 2)]), form);
    }
}

#[test]
fn the_stored_forms_are_fixed() {
    let value = (f64::NEG_INFINITY, Some(None::<i32>), BTreeMap::from([((1, 2), 3)]));
    assert_eq!(text(&value, Form::Key), r#"["-Infinity",null,{"[1,2]":3}]"#);
    assert_eq!(text(&value, Form::Value), text(&value, Form::Key));
    assert_eq!(text(&value, Form::Internal), concat!("\u{1}", r#"["\/-Infinity",["\/Some",null],{"\/[1,2]":3}]"#));
}

#[test]
fn internal_values_keep_what_json_confuses() {
    check_round_trip(&[None, Some(None), Some(Some(None)), Some(Some(Some(())))], Form::Internal);
    check_round_trip(&Some(Value::Null), Form::Internal);
    check_round_trip(&[Untagged::Text("NaN".to_owned()), Untagged::Number(f64::NAN)], Form::Internal);
    check_round_trip(&Tagged::Fields { value: (f32::NAN, Some(None::<i8>)), note: "NaN".to_owned() }, Form::Internal);
    check_round_trip(&BTreeMap::from([(None, 1), (Some("null".to_owned()), 2)]), Form::Internal);
    check_round_trip(&BTreeMap::from([(c"a".to_owned(), 1)]), Form::Internal);
}

#[test]
fn keys_of_maps_that_a_topic_would_change_are_errors() {
    assert!(encode(&BTreeMap::from([(None::<String>, 1)]), Form::Value, &mut Vec::new()).is_err());
    assert!(encode(&BTreeMap::from([(c"a".to_owned(), 1)]), Form::Value, &mut Vec::new()).is_err());
}

#[test]
fn a_field_that_reads_null_as_present_gets_no_mark() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Patch {
        #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
        price: Option<Option<f64>>,
    }
    fn present<'de, D: Deserializer<'de>>(field: D) -> Result<Option<Option<f64>>, D::Error> {
        Option::deserialize(field).map(Some)
    }
    check_unchanged([None, Some(None), Some(Some(1.0))].map(|price| Patch { price }));
}

#[test]
fn null_for_a_float_is_nan_only_in_stored_data() {
    let stored = text(&(f64::INFINITY, None::<f64>), Form::Legacy);
    let (lost, absent): (f64, Option<f64>) = decode_internal(stored.as_bytes()).unwrap();
    assert!(lost.is_nan());
    assert_eq!(absent, None);
    assert!(decode::<(f64, Option<f64>)>(stored.as_bytes()).is_err());
}

#[test]
fn an_internal_value_is_only_written_if_it_is_shallow_enough_to_be_read() {
    let nested = |depth| (0..depth).fold(json!(1), |inner, _| Value::Array(vec![inner]));
    for depth in [DEPTH_MAX, DEPTH_MAX + 1, INTERNAL_DEPTH_MAX] {
        check_round_trip(&nested(depth), Form::Internal);
    }

    let too_deep = nested(INTERNAL_DEPTH_MAX + 1);
    assert!(encode(&too_deep, Form::Internal, &mut Vec::new()).is_err());
    assert!(decode::<Value>(format!("\u{1}{too_deep}").as_bytes()).is_err());
}

#[test]
fn input_of_another_type_keeps_the_error_of_serde_json() {
    let inputs = ["", "[1]", r#"["1","Unit"]"#, r#"[1e999,"Unit"]"#, r#"[1,"Unit",2]"#, r#"[1,{"Newtype":1,"b":2}]"#];
    for input in inputs {
        let expected = serde_json::from_str::<(f64, Variant)>(input).unwrap_err();
        assert_eq!(decode::<(f64, Variant)>(input.as_bytes()), Err(SerdeError::new(expected)));
    }
}

#[test]
fn a_legacy_key_has_the_bytes_of_serde_json_unless_they_are_random() {
    type Seedless = HashMap<u32, f64, std::hash::BuildHasherDefault<std::hash::DefaultHasher>>;
    fn bytes<T: Serialize + DeserializeOwned>(key: &T, form: Form) -> Vec<u8> {
        let mut out = Vec::new();
        encode(key, form, &mut out).unwrap();
        out
    }

    let seedless: Seedless = (0..20).map(|number| (number, f64::NAN)).collect();
    assert_eq!(bytes(&seedless, Form::LegacyKey), serde_json::to_vec(&seedless).unwrap());
    assert_ne!(bytes(&seedless, Form::LegacyKey), bytes(&seedless, Form::Key));

    let seeded: HashMap<u32, u32> = (0..20).map(|number| (number, number)).collect();
    assert_eq!(bytes(&seeded, Form::LegacyKey), bytes(&seeded, Form::Key));
}
