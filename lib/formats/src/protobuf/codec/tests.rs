use prost::Message;
use prost_reflect::DynamicMessage;

use super::*;
use crate::model::Kind;

const PROTO3: &str = "syntax = 'proto3'; package p;
    message M {
      double a = 1; float b = 2; int32 c = 3; int64 d = 4; uint32 e = 5; uint64 f = 6; sint32 g = 7; sint64 h = 8;
      fixed32 i = 9; fixed64 j = 10; sfixed32 k = 11; sfixed64 l = 12; bool m = 13; string n = 14; bytes o = 15;
      E p = 16; optional int32 q = 17; M r = 18; repeated sint32 s = 19; repeated E t = 20 [packed = false];
      map<string, M> u = 21; oneof v { int32 w = 22; M x = 23; }
      message Nested { optional uint64 a = 2; oneof o { string s = 3; E e = 1; } uint32 z = 4; }
    }
    enum E { A = 0; B = -1; }";
const PROTO2: &str = "message M { required int32 a = 1; repeated group G = 2 { optional M m = 3; } }";

fn codec(text: &str, name: &str) -> (MessageCodec, MessageDescriptor) {
    let schema = Schema::parse(text, &[]).unwrap();
    let codec = schema.codec(&schema.message_indexes(name).unwrap()).unwrap();
    (codec, schema.file.parent_pool().get_message_by_name(name).unwrap())
}

fn payload(descriptor: &MessageDescriptor, text: &str) -> Vec<u8> {
    DynamicMessage::parse_text_format(descriptor.clone(), text).unwrap().encode_to_vec()
}

fn encode(codec: &MessageCodec, value: &Value) -> Vec<u8> {
    let mut out = Vec::new();
    codec.encode(value, &mut out).unwrap();
    out
}

#[test]
fn payloads_alone_and_concatenated_mean_what_they_mean_to_the_library() {
    let (codec, descriptor) = codec(PROTO3, "p.M");
    let payloads = [
        "",
        "a: -1.5 b: 2 c: -2147483648 d: -9223372036854775808 e: 4294967295 f: 18446744073709551615 g: -2147483648",
        "h: 9223372036854775807 i: 4294967295 j: 18446744073709551615 k: -1 l: -2 m: true n: 'é' o: '\\0' p: B",
        "p: 77 q: 0 w: 0 r { c: 1 } s: [0, -1, 300] t: [A, 5, B] u { key: '' value {} }",
        &format!("r {{ n: '{}' }} x {{ d: 1 }} u {{ key: '' value {{ c: 1 }} }}", "n".repeat(200)),
        "x { e: 1 }",
    ]
    .map(|text| payload(&descriptor, text));
    for both in payloads.iter().flat_map(|first| payloads.iter().map(move |second| [&first[..], second].concat())) {
        let expected = DynamicMessage::decode(descriptor.clone(), both.as_slice()).unwrap();
        assert_eq!(encode(&codec, &codec.decode(&both).unwrap()), expected.encode_to_vec(), "{expected}");
    }
}

#[test]
fn fields_have_their_place_and_presence() {
    let (codec, descriptor) = codec(PROTO3, "p.M.Nested");
    let decode = |text| codec.decode(&payload(&descriptor, text)).unwrap();
    assert_eq!(decode(""), Value::Struct(vec![Value::Null, Value::Null, Value::Int64(0)]));
    let most = Value::Decimal(i128::from(u64::MAX).into());
    let branch = |value| Value::Union(1, Box::new(value));
    let expected = vec![most, branch(Value::Enum(1)), Value::Int64(u32::MAX.into())];
    assert_eq!(decode("a: 18446744073709551615 e: B z: 4294967295"), Value::Struct(expected));
    assert_eq!(decode("e: 9"), Value::Struct(vec![Value::Null, branch(Value::Int32(9)), Value::Int64(0)]));
}

#[test]
fn indexes_count_the_entries_of_maps() {
    let schema = Schema::parse(PROTO3, &[]).unwrap();
    assert_eq!(schema.message_indexes("M.Nested").unwrap(), [0, 1]);
    assert!(schema.message_indexes("E").is_err() && schema.codec(&[0, 2]).is_err() && schema.codec(&[]).is_err());
}

#[test]
fn indexes_that_lead_to_the_entry_of_a_map_are_counted_without_entries() {
    let text = "syntax = 'proto3'; message M { map<int32, bool> m = 1; message A { message B {} } }";
    let schema = Schema::parse(text, &[]).unwrap();
    for (indexes, name) in [(&[0, 1][..], "M.A"), (&[0, 0], "M.A"), (&[0, 1, 0], "M.A.B"), (&[0, 0, 0], "M.A.B")] {
        assert_eq!(schema.message_name(indexes).as_deref(), Some(name));
    }
}

#[test]
fn validation_agrees_with_decoding_on_damaged_payloads() {
    let text = "import 'google/protobuf/timestamp.proto';
        message M {
          required string a = 1; repeated M list = 2; map<string, M> map = 3; repeated int32 packed = 4 [packed = true];
          repeated google.protobuf.Timestamp at = 5; oneof o { M m = 6; int32 n = 7; }
        }";
    let (codec, descriptor) = codec(text, "M");
    let fields = "a: 'é' list { a: '' } map { key: 'k' value { a: '' } } packed: [1, 300] at { nanos: 999999999 }";
    let good = payload(&descriptor, &format!("{fields} m {{ {fields} }}"));
    assert!(decode::read::<false>(&codec.messages, &good).is_ok());
    for (index, bit) in (0..good.len()).flat_map(|index| (0..8).map(move |bit| (index, bit))) {
        let mut damaged = good.clone();
        damaged[index] ^= 1 << bit;
        assert_eq!(codec.validate(&damaged), codec.decode(&damaged).map(drop), "bit {bit} of byte {index}");
    }
}

#[test]
fn unknown_fields_are_skipped_and_packing_is_up_to_the_writer() {
    let (codec, descriptor) = codec(PROTO3, "p.M");
    let unknown_group_then_unpacked_then_packed = b"\xf3\x01\x08\x01\x12\x01a\xf4\x01\x98\x01\x03\xa2\x01\x02\x00\x05";
    let expected = codec.decode(&payload(&descriptor, "s: -2 t: [A, 5]"));
    assert_eq!(codec.decode(unknown_group_then_unpacked_then_packed).unwrap(), expected.unwrap());
}

#[test]
fn well_known_messages_are_logical_types() {
    let text = "syntax = 'proto3'; import 'confluent/type/decimal.proto';
        import 'google/protobuf/timestamp.proto'; import 'google/protobuf/wrappers.proto';
        message M {
          google.protobuf.Timestamp t = 1; google.protobuf.BoolValue b = 2;
          confluent.type.Decimal d = 3 [(confluent.field_meta).params = { key: 'scale' value: '2' }];
        }";
    let (codec, descriptor) = codec(text, "M");
    let bytes =
        payload(&descriptor, "t { seconds: -1 nanos: 5000000 } b {} d { value: '\\x85' precision: 3 scale: 2 }");
    let value =
        Value::Struct(vec![Value::Timestamp(-995), Value::Boolean(false), Value::Decimal("-1.23".parse().unwrap())]);
    assert_eq!((codec.decode(&bytes).unwrap(), encode(&codec, &value)), (value, bytes));
    let Kind::Struct(id) = codec.schema().root().kind else { panic!("a message is a struct") };
    let kinds: Vec<_> = codec.schema()[id].fields().iter().map(|field| field.ty.kind.clone()).collect();
    assert_eq!(kinds, [Kind::Timestamp, Kind::Boolean, Kind::Decimal { precision: None, scale: 2 }]);
}

#[test]
fn bad_payloads_and_values_are_rejected_with_their_place() {
    let (groups, descriptor) = codec(PROTO2, "M");
    let good = payload(&descriptor, "a: 0 G { m { a: 1 } } G {}");
    assert_eq!(encode(&groups, &groups.decode(&good).unwrap()), good);
    let fields: String = (2..500).map(|n| format!("optional bool f{n} = {n};")).collect();
    let (wide, _) = codec(&format!("message M {{ repeated M m = 1; {fields} }}"), "M");
    let (all, _) = codec(PROTO3, "p.M");
    let nest = |inner: Vec<u8>, _| [b"\x92\x01".to_vec(), inner.encode_to_vec().into_iter().skip(1).collect()].concat();
    let deep = (0..200).fold(vec![0x18, 1], nest);
    for (codec, bytes, expected) in [
        (&groups, &b"\x08\x00\x13\x1a\x00\x14"[..], "the required field is missing at $.g[0].m.a"),
        (&groups, b"\x08\x00\x13", "the tag of a field is incomplete or invalid at $.g[0]"),
        (&groups, &[0x23; 10_000], "nested more than 100"),
        (&all, &deep, "nested more than 100"),
        (&all, b"\x72\xff\xff\xff\xff\x07", "2147483647 bytes, but only 0 remain at $.n"),
        (&all, b"\x72\x01\xff", "not UTF-8"),
        (&all, b"\x70\x01", "wrong wire type"),
        (&wide, &b"\x0a\x00".repeat(5000), "too many fields"),
    ] {
        let error = codec.validate(bytes).unwrap_err().to_string();
        assert!(error.contains(expected), "{error:?} lacks {expected:?}");
    }
    let (nested, _) = codec(PROTO3, "p.M.Nested");
    let error = |o, z| nested.encode(&Value::Struct(vec![Value::Null, o, z]), &mut Vec::new()).unwrap_err().to_string();
    assert_eq!(error(Value::Null, Value::Int64(-1)), "the value is out of range for uint32 at $.z");
    assert_eq!(error(Value::Int32(1), Value::Int64(1)), "expected a branch of the oneof, found int32 at $.o");
}
