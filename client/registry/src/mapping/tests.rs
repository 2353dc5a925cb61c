use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt::Debug;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chrono::{DateTime, NaiveDate, Utc};
use highwater_client::{Serde, SerdeError};
use highwater_formats::ParsedSchema;
use highwater_formats::framing::Framed;
use highwater_formats::transcoder::{JsonForm, Transcoder};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::*;
use crate::{Format, Registry};

const CARD: &str = r#"{"type":"record","name":"shop.Card","fields":[{"name":"id","type":"int"}]}"#;
const GIFT_CARD: &str = r#"{"type":"record","name":"shop.GiftCard","fields":[{"name":"id","type":"int"}]}"#;
const DECIMAL: &str = r#"{"type":"bytes","logicalType":"decimal","precision":30,"scale":2}"#;

#[derive(Debug, Serialize, Deserialize)]
struct Row<T> {
    field: T,
}

#[derive(Debug, Serialize, Deserialize)]
enum Size {
    Small,
    Large,
    #[serde(other)]
    Unknown,
}

#[derive(Debug, Serialize, Deserialize)]
struct Card {
    id: i32,
}

#[derive(Debug, Serialize, Deserialize)]
enum Payment {
    Card(Card),
    GiftCard { id: i32 },
    Long(i64),
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged<A, B> {
    First(A),
    Second(B),
}

/// A schema with one field.
struct Case {
    format: Format,
    schema: ParsedSchema,
}

impl Case {
    fn new(language: SchemaType, text: &str) -> Self {
        let format = Format::new(&Registry::mock(), "subject", language, text).unwrap();
        Self { format, schema: ParsedSchema::parse(language, text, &[]).unwrap() }
    }

    fn write<T: Serialize + DeserializeOwned>(&self, field: T) -> Result<Vec<u8>, SerdeError> {
        let mut bytes = Vec::new();
        self.format.encode(&Row { field }, &mut bytes)?;
        Ok(bytes)
    }

    fn read<T: Serialize + DeserializeOwned>(&self, bytes: &[u8]) -> Result<T, SerdeError> {
        self.format.decode(bytes).map(|Row { field }| field)
    }

    /// The value is read back, and has the bytes that the transcoder makes of `json`. Untyped JSON agrees with both.
    #[track_caller]
    fn check<T: Serialize + DeserializeOwned + Debug>(&self, field: T, json: &str) {
        let expected = format!("Ok({field:?})");
        let bytes = self.write(field).unwrap();
        assert_eq!(format!("{:?}", self.read::<T>(&bytes)), expected);

        let mut transcoder = Transcoder::new(self.schema.clone(), JsonForm::Plain);
        let row = format!(r#"{{"field":{json}}}"#);
        assert_eq!(transcoder.encoder(1, &[0]).unwrap().encode(row.as_bytes()).unwrap(), bytes);
        assert_eq!(self.write(RawValue::from_string(json.to_owned()).unwrap()).unwrap(), bytes);

        let printed = transcoder.decode(&Framed::with_header(None, &bytes).unwrap()).unwrap();
        assert_eq!(self.format.decode(&bytes), Ok(printed.parse::<serde_json::Value>().unwrap()));
        assert_eq!(self.read::<Box<RawValue>>(&bytes).unwrap().get(), json);
    }

    #[track_caller]
    fn check_error<T: Serialize + DeserializeOwned>(&self, field: T, expected: &str) {
        let error = self.write(field).unwrap_err();
        assert!(!error.is_transient() && error.to_string().contains(expected), "{error}");
    }
}

fn avro(ty: &str) -> Case {
    Case::new(
        SchemaType::Avro,
        &format!(r#"{{"type":"record","name":"Row","fields":[{{"name":"field","type":{ty}}}]}}"#),
    )
}

fn logical(ty: &str, name: &str) -> Case {
    avro(&format!(r#"{{"type":"{ty}","logicalType":"{name}"}}"#))
}

fn protobuf(ty: &str) -> Case {
    message(&format!("{ty} field = 1;"))
}

fn message(fields: &str) -> Case {
    let text = format!(
        r#"syntax = "proto3"; import "google/protobuf/timestamp.proto"; import "confluent/type/decimal.proto";
        import "google/protobuf/duration.proto";
        message Row {{ {fields} }} message Card {{ int32 id = 1; }} enum Size {{ Small = 0; Large = 7; }}"#
    );
    Case::new(SchemaType::Protobuf, &text)
}

#[test]
fn numbers_keep_their_values() {
    avro(r#""long""#).check(i64::MIN, "-9223372036854775808");
    avro(r#""int""#).check(200_u8, "200");
    avro(r#""float""#).check(0.1_f64, "0.1");
    avro(r#""double""#).check(0.1_f32, "0.1");
    avro(r#""double""#).check(f64::NAN, r#""NaN""#);
    avro(r#"["null","double"]"#).check(Some(f32::NEG_INFINITY), r#""-Infinity""#);
    avro(r#"["float","double"]"#).check(0.123_456_789_012_f64, r#"{"double":0.123456789012}"#);
    protobuf("uint64").check(u64::MAX, "18446744073709551615");
    protobuf("optional bool").check(None::<bool>, "null");
}

#[test]
fn decimals_are_strings_numbers_or_unscaled_bytes() {
    avro(DECIMAL).check("12345678901234567890.10".to_owned(), "12345678901234567890.10");
    avro(DECIMAL).check(19.99, "19.99");
    avro(DECIMAL).check(3_u128, "3.00");
    avro(DECIMAL).check(vec![1_u8, 0], "2.56");

    let without_scale = protobuf("confluent.type.Decimal");
    assert_eq!(without_scale.read(&without_scale.write(1.25).unwrap()), Ok("1.25".to_owned()));
}

#[test]
fn bytes_are_sequences_byte_strings_or_base64() {
    for case in [avro(r#""bytes""#), avro(r#"{"type":"fixed","name":"Two","size":2}"#), protobuf("bytes")] {
        case.check(vec![1_u8, 200], r#""Acg=""#);
        case.check([1_u8, 200], r#""Acg=""#);
        case.check(c"\x01\xc8".to_owned(), r#""Acg=""#);
        case.check("Acg=".to_owned(), r#""Acg=""#);
        case.check(Untagged::<bool, _>::Second(vec![1_u8, 200]), r#""Acg=""#);
    }

    let uuid = avro(r#"{"type":"fixed","name":"Id","size":16}"#);
    assert_eq!(uuid.write("00000000-0000-0000-0000-0000000001ff".to_owned()), uuid.write(511_u128.to_be_bytes()));
}

#[test]
fn times_are_numbers_or_the_types_of_libraries() {
    let json = r#""1970-01-01T00:00:01.500Z""#;
    for case in [logical("long", "timestamp-millis"), protobuf("google.protobuf.Timestamp")] {
        case.check(1500_i64, json);
        case.check(DateTime::from_timestamp_millis(1500), json);
        case.check(UNIX_EPOCH + Duration::from_millis(1500), json);
        case.check(Untagged::<bool, i64>::Second(1500), json);
    }

    let before_epoch = DateTime::<Utc>::from_timestamp_micros(-1).unwrap();
    logical("long", "timestamp-micros").check(before_epoch, "-1");
    logical("long", "local-timestamp-micros").check(before_epoch.naive_utc(), "-1");
    logical("long", "time-micros").check(before_epoch.time(), "86399999999");
    logical("int", "time-millis").check(Duration::from_secs(61), r#""00:01:01.000""#);
    logical("int", "date").check(-1, r#""1969-12-31""#);
    logical("int", "date").check(NaiveDate::from_ymd_opt(2024, 2, 29), r#""2024-02-29""#);
}

#[test]
fn a_time_is_truncated_only_to_the_precision_of_its_schema() {
    let time = "1970-01-01T01:00:00.0019+01:00".to_owned();
    let millis = logical("long", "timestamp-millis");
    assert_eq!(millis.read(&millis.write(time.clone()).unwrap()), Ok(1));

    let nanos = protobuf("google.protobuf.Timestamp");
    let bytes = nanos.write(time).unwrap();
    assert_eq!(nanos.read(&bytes), Ok("1970-01-01T00:00:00.001900Z".to_owned()));
    assert_eq!(nanos.read(&bytes), Ok(1));
}

#[test]
fn a_protobuf_timestamp_keeps_its_nanoseconds() {
    let time = UNIX_EPOCH + Duration::new(1, 2);
    let json = r#""1970-01-01T00:00:01.000000002Z""#;
    protobuf("repeated google.protobuf.Timestamp").check([time], &format!("[{json}]"));
    protobuf("map<int32, google.protobuf.Timestamp>").check(BTreeMap::from([(1, time)]), &format!(r#"{{"1":{json}}}"#));
    message("oneof field { google.protobuf.Duration after = 1; google.protobuf.Timestamp at = 2; }").check(time, json);

    let case = protobuf("google.protobuf.Timestamp");
    case.check(time, json);
    case.check(None::<SystemTime>, "null");
    case.check(DateTime::from_timestamp_nanos(-1), r#""1969-12-31T23:59:59.999999999Z""#);
    case.check_error("soon".to_owned(), "expected a timestamp");
    case.check_error(Duration::MAX, "out of range");
    assert!(case.read::<SystemTime>(&case.write(-1).unwrap()).is_err());
}

#[test]
fn a_duration_is_a_protobuf_duration_within_the_range_of_both() {
    let json = r#"{"seconds":90,"nanos":1}"#;
    let oneof = message("oneof field { google.protobuf.Timestamp at = 1; google.protobuf.Duration after = 2; }");
    oneof.check(Duration::new(90, 1), json);

    let case = protobuf("google.protobuf.Duration");
    case.check(Duration::new(90, 1), json);
    case.check(Some(Duration::ZERO), r#"{"seconds":0,"nanos":0}"#);
    case.check_error(Duration::MAX, "at most 315576000000 seconds at $.field");
    for negative in [(-1, 0), (0, -1)] {
        assert!(case.read::<Duration>(&case.write(negative).unwrap()).is_err());
    }
}

#[test]
fn enums_are_variants_strings_or_numbers() {
    for (case, number) in
        [(avro(r#"{"type":"enum","name":"Size","symbols":["Small","Large"]}"#), 1), (protobuf("Size"), 7)]
    {
        case.check(Size::Large, r#""Large""#);
        case.check("Large".to_owned(), r#""Large""#);
        case.check(number, r#""Large""#);
    }

    message("oneof field { Size small = 1; bool other = 2; }").check(Size::Large, r#""Large""#);

    let open = protobuf("Size");
    open.check(1, "1");
    assert!(matches!(open.read(&open.write(1).unwrap()), Ok(Size::Unknown)));
}

#[test]
fn collections_and_records_take_the_usual_types() {
    avro(r#"{"type":"array","items":"long"}"#).check(vec![1, 256, 2], "[1,256,2]");
    avro(r#"{"type":"map","values":"long"}"#).check(BTreeMap::from([(9, 1), (10, 2)]), r#"{"9":1,"10":2}"#);
    avro(CARD).check((3,), r#"{"id":3}"#);
    avro(CARD).check(BTreeMap::from([("id".to_owned(), 3)]), r#"{"id":3}"#);
    protobuf("repeated string").check(Vec::<String>::new(), "[]");
    protobuf("map<bool, Card>").check(BTreeMap::from([(true, Card { id: 0 })]), r#"{"true":{"id":0}}"#);
    protobuf("map<uint64, Size>").check(BTreeMap::from([(1_u64, Size::Small)]), r#"{"1":"Small"}"#);

    let wider = message("int32 field = 1; repeated int32 list = 2; map<int32, int32> pairs = 3; string text = 4;");
    assert_eq!(wider.write(1).unwrap(), b"\0\0\0\0\x01\0\x08\x01");
}

#[test]
fn hash_maps_and_sets_are_written_in_order() {
    let case = avro(r#"{"type":"map","values":{"type":"array","items":"int"}}"#);
    let hashed: HashMap<i32, HashSet<i32>> = (250..260).map(|key| (key, (240..key).collect())).collect();
    let sorted: BTreeMap<i32, Vec<i32>> = (250..260).map(|key| (key, (240..key).collect())).collect();
    assert_eq!(case.write(hashed).unwrap(), case.write(sorted).unwrap());
}

#[test]
fn a_branch_is_chosen_by_name_or_by_content() {
    let union = avro(&format!(r#"["null",{GIFT_CARD},{CARD},"int","long","bytes"]"#));
    union.check(Payment::Card(Card { id: 1 }), r#"{"shop.Card":{"id":1}}"#);
    union.check(Payment::GiftCard { id: 1 }, r#"{"shop.GiftCard":{"id":1}}"#);
    union.check(Payment::Long(1), r#"{"long":1}"#);
    union.check(None::<Payment>, "null");
    union.check(Card { id: 1 }, r#"{"shop.Card":{"id":1}}"#);
    union.check(Untagged::<i64, Card>::Second(Card { id: 1 }), r#"{"shop.Card":{"id":1}}"#);
    union.check(1_i64 << 32, r#"{"long":4294967296}"#);
    union.check(vec![1_u8], r#""AQ==""#);
    union.check_error(serde_json::json!({"id": 1}), "several branches");

    avro(r#"["double","long"]"#).check(i64::MAX - 1, r#"{"long":9223372036854775806}"#);

    let oneof = message("oneof field { Card card = 1; Card gift_card = 2; int64 long = 3; }");
    oneof.check(Some(Payment::GiftCard { id: 1 }), r#"{"gift_card":{"id":1}}"#);
    oneof.check(Some(Payment::Long(0)), "0");
}

#[test]
fn a_value_that_does_not_fit_is_an_error_with_its_path() {
    avro(r#""long""#).check_error(u64::MAX, "expected an int64, found `18446744073709551615` at $.field");
    avro(r#""long""#).check_error(1.5, "expected an int64");
    avro(r#""float""#).check_error(1e300, "expected a float32");
    avro(r#""string""#).check_error(1, "expected a string");
    avro(DECIMAL).check_error(0.125, "more than 2 digits");
    avro(CARD).check_error(Row { field: 1 }, "unknown field at $.field.field");
    avro(CARD).check_error(serde_json::json!({}), "missing at $.field.id");
    protobuf("repeated int32").check_error([Some(1), None], "found null at $.field[1]");

    let long = avro(r#""long""#);
    let error = long.read::<u8>(&long.write(256).unwrap()).unwrap_err();
    assert_eq!(error.to_string(), "invalid value: integer `256`, expected u8 at $.field");
}

#[test]
fn a_json_schema_rejects_an_infinite_number_instead_of_taking_null() {
    let case = Case::new(SchemaType::Json, r#"{"properties":{"field":{"type":["number","null"]}}}"#);
    case.check(Some(1.5), "1.5");
    case.check_error(Some(f64::INFINITY), "field");
}
