use super::{chain, record, schema};
use crate::avro::AvroCodec;
use crate::model::{Codec, Field, Kind, Type, Value};
use crate::{DEPTH_MAX, zigzag};

const DECIMAL: &str = "{'type':'bytes','logicalType':'decimal','precision':4,'scale':2}";
const FIXED_DECIMAL: &str = "{'type':'fixed','name':'D','size':3,'logicalType':'decimal','precision':4,'scale':2}";
const ENUM: &str = "{'type':'enum','name':'E','symbols':['A','B']}";
const INTS: &str = "{'type':'array','items':'int'}";
const MAP: &str = "{'type':'map','values':'boolean'}";

fn codec(text: &str) -> AvroCodec {
    AvroCodec::new(&schema(text))
}

fn decimal(text: &str) -> Value {
    Value::Decimal(text.parse().unwrap())
}

fn string(text: &str) -> Value {
    Value::String(text.to_owned())
}

fn list() -> String {
    record("L", "", &["'name':'tail','type':['L','null']"])
}

/// Why the payload is refused, by both `decode` and `validate`.
fn refusal(text: &str, payload: &[u8]) -> String {
    let codec = codec(text);
    let error = codec.decode(payload).unwrap_err();
    assert_eq!(codec.validate(payload), Err(error.clone()));
    error.to_string()
}

fn fields(text: &str) -> Vec<Field> {
    let codec = codec(text);
    let Kind::Struct(id) = codec.schema().root().kind else { panic!("{text} is no record") };
    codec.schema()[id].fields().to_vec()
}

#[test]
fn every_type_has_the_bytes_of_the_specification() {
    let union = "['int','null','string']";
    let cases: [(&str, Value, &[u8]); 21] = [
        ("'null'", Value::Null, &[]),
        ("'int'", Value::Int32(-65), &[0x81, 1]),
        ("'long'", Value::Int64(i64::MIN), &[255, 255, 255, 255, 255, 255, 255, 255, 255, 1]),
        ("'float'", Value::Float32(1.0), &[0, 0, 0x80, 0x3f]),
        ("'double'", Value::Float64(-2.0), &[0, 0, 0, 0, 0, 0, 0, 0xc0]),
        ("'bytes'", Value::Bytes(vec![255].into()), &[2, 255]),
        ("{'type':'fixed','name':'F','size':1}", Value::Bytes(vec![255].into()), &[255]),
        ("{'type':'int','logicalType':'date'}", Value::Date(1), &[2]),
        ("{'type':'int','logicalType':'time-millis'}", Value::Time(1), &[2]),
        ("{'type':'long','logicalType':'timestamp-millis'}", Value::Timestamp(1), &[2]),
        ("{'type':'long','logicalType':'date'}", Value::Int64(1), &[2]),
        (DECIMAL, decimal("1.28"), &[4, 0, 128]),
        (FIXED_DECIMAL, decimal("-0.02"), &[255, 255, 254]),
        (ENUM, Value::Enum(1), &[2]),
        (INTS, Value::Array(vec![Value::Int32(3), Value::Int32(27)]), &[4, 6, 0x36, 0]),
        (INTS, Value::Array(Vec::new()), &[0]),
        (MAP, Value::Map(vec![(string("k"), Value::Boolean(true))]), &[2, 2, b'k', 1, 0]),
        (union, Value::Union(0, Value::Int32(1).into()), &[0, 2]),
        (union, Value::Union(1, string("ä").into()), &[4, 4, 0xc3, 0xa4]),
        ("['null','int']", Value::Int32(1), &[2, 2]),
        (&list(), Value::Struct(vec![Value::Struct(vec![Value::Null])]), &[0, 2]),
    ];
    for (text, value, bytes) in cases {
        let codec = codec(text);
        let mut encoded = Vec::new();
        codec.encode(&value, &mut encoded).unwrap();
        assert_eq!((encoded.as_slice(), codec.decode(bytes), codec.validate(bytes)), (bytes, Ok(value), Ok(())));
        for end in 0..bytes.len() {
            refusal(text, &bytes[..end]);
        }
        assert!(refusal(text, &[bytes, &[0]].concat()).starts_with("the value ends after"));
    }
}

#[test]
fn an_array_may_come_in_several_blocks_with_or_without_sizes() {
    assert_eq!(codec(INTS).decode(&[2, 2, 3, 4, 4, 6, 0]), Ok(Value::Array([1, 2, 3].map(Value::Int32).into())));
    assert_eq!(refusal(INTS, &[3, 6, 4, 6, 0]), "a block does not have the 3 bytes that it claims");
}

#[test]
fn a_bad_payload_is_refused_with_the_place() {
    let nested = record("R", "", &[&format!("'name':'f','type':{{'type':'array','items':{MAP}}}")]);
    assert_eq!(refusal(&nested, &[2, 0, 2, 2, 2, b'k', 7]), "7 is not a boolean at $.f[1].k");
    assert_eq!(refusal("'int'", &[0x80, 0x80, 0x80, 0x80, 0x10]), "2147483648 is too large for an int");
    assert_eq!(refusal("'string'", &[2, 255]), "a string is not UTF-8");
    assert_eq!(refusal("'bytes'", &[1]), "-1 is not a length");
    assert_eq!(refusal(ENUM, &[4]), "there is no symbol 2");
    assert_eq!(refusal("['int']", &[1]), "there is no branch -1");
    assert!(refusal(DECIMAL, &[&[0xe8, 7][..], &[1; 500]].concat()).contains("more than 1000 digits"));
}

#[test]
fn a_claim_of_a_billion_values_is_refused_even_if_they_take_no_bytes() {
    let mut billion = Vec::new();
    zigzag::write(1_000_000_000, &mut billion);
    for text in [INTS, MAP, "{'type':'array','items':'null'}"] {
        assert!(refusal(text, &billion).starts_with("1000000000 more values are too many"));
    }
    assert!(refusal("'string'", &billion).contains("0 of 1000000000 bytes"));
    assert!(refusal("{'type':'array','items':'null'}", &[126; 1000]).contains("too many"));
    assert!(refusal(&chain(60, 2, "null"), &[0]).contains("too many"));
}

#[test]
fn nesting_is_limited_in_both_directions() {
    let payload = |depth| [vec![0; depth - 1], vec![2]].concat();
    let codec = codec(&list());
    let deepest = codec.decode(&payload(DEPTH_MAX)).unwrap();
    assert_eq!(codec.encode(&deepest, &mut Vec::new()), Ok(()));
    assert!(refusal(&list(), &payload(DEPTH_MAX + 1)).contains("levels deep"));
    assert!(codec.encode(&Value::Struct(vec![deepest]), &mut Vec::new()).unwrap_err().message.contains("levels deep"));
}

#[test]
fn a_value_that_does_not_fit_is_not_encoded() {
    let cases: [(&str, Value, &str); 8] = [
        (INTS, Value::Array(vec![Value::Null]), "expected int, found null at $[0]"),
        (&list(), Value::Struct(vec![Value::Struct(Vec::new())]), "expected 1 fields, found 0 at $.tail"),
        (MAP, Value::Map(vec![(Value::Null, Value::Null)]), "expected a string as the key, found null"),
        (ENUM, Value::Enum(2), "expected a symbol of the enum, found enum"),
        ("['int','long']", Value::Union(2, Value::Null.into()), "expected a branch of the union, found union"),
        ("{'type':'int','logicalType':'date'}", Value::Int32(0), "expected date, found int32"),
        ("{'type':'fixed','name':'F','size':2}", Value::Bytes(vec![0].into()), "expected 2 bytes, found 1"),
        (FIXED_DECIMAL, decimal("100"), "100.00 has more than 4 digits"),
    ];
    for (text, value, expected) in cases {
        assert_eq!(codec(text).encode(&value, &mut Vec::new()).unwrap_err().to_string(), expected);
    }
}

#[test]
fn the_model_has_optional_types_and_the_valid_defaults() {
    let ty = |attributes: &str| fields(&record("R", "", &[&format!("'name':'f','type':{attributes}")])).remove(0).ty;
    let uuid = Type { name: Some("uuid".into()), default: Some(Value::Null), ..Type::optional(Kind::String) };
    assert_eq!(ty("['null',{'type':'string','logicalType':'uuid'}],'default':null"), uuid);
    let branches = vec![Field::new("int", Kind::Int32), Field::new("string", Kind::String)];
    assert_eq!(ty("['int','null','string']"), Type::optional(Kind::Union(branches)));
    let inner = record("I", "", &["'name':'a','type':'double','default':1", &format!("'name':'e','type':{ENUM}")]);
    let defaults = [
        (format!("{DECIMAL},'default':'\\u00ff'"), Some(decimal("-0.01"))),
        (format!("{inner},'default':{{'e':'B'}}"), Some(Value::Struct(vec![Value::Float64(1.0), Value::Enum(1)]))),
        ("['null','int','string'],'default':'x'".into(), Some(Value::Union(1, string("x").into()))),
        (format!("{inner},'default':{{}}"), None),
        ("'int','default':2147483648".into(), None),
        ("'R','default':{}".into(), None),
    ];
    for (attributes, expected) in defaults {
        assert_eq!(ty(&attributes).default, expected, "{attributes}");
    }
}

#[test]
fn defaults_that_double_at_every_level_are_cut_off() {
    let mut text = chain(60, 2, "null").replace("'type':'null'", "'type':'null','default':null");
    for level in 0..=60 {
        text = text.replace(&format!("'type':'T{level}'"), &format!("'type':'T{level}','default':{{}}"));
    }
    assert_eq!(fields(&text)[1].ty.default, None);
}
