use prost::Message as _;
use prost_reflect::DynamicMessage;

use super::*;

const PROTO3: &str = "syntax = 'proto3'; package p;
    import 'google/protobuf/any.proto'; import 'google/protobuf/duration.proto';
    import 'google/protobuf/field_mask.proto'; import 'google/protobuf/struct.proto';
    import 'google/protobuf/timestamp.proto'; import 'google/protobuf/wrappers.proto';
    message M {
      optional int32 small_number = 1; optional sint64 long = 2; optional uint64 huge = 3; optional uint32 count = 4;
      optional float real = 5; optional bytes data = 6; optional E e = 7; M m = 8; Plain plain = 9;
      oneof choice { string text = 10; M other = 11; }
      google.protobuf.Any any = 12; google.protobuf.Timestamp at = 13; google.protobuf.Duration span = 14;
      google.protobuf.FieldMask mask = 15; google.protobuf.Value value = 16; google.protobuf.Int64Value wrapped = 17;
    }
    message Plain { int32 id = 1; repeated sint32 list = 2; map<int32, E> map = 3; }
    enum E { A = 0; B = 1; }";
const PROTO2: &str = "message M { required int32 a = 1; repeated group G = 2 { optional M m = 3; } }";

/// Tests write `'` for `"`.
fn json(text: &str) -> String {
    text.replace('\'', "\"")
}

fn mapping(schema: &str) -> JsonMapping {
    JsonMapping::new(&Schema::parse(schema, &[]).unwrap(), &[0]).unwrap()
}

fn payload(mapping: &JsonMapping, text_format: &str) -> Vec<u8> {
    DynamicMessage::parse_text_format(mapping.0.clone(), text_format).unwrap().encode_to_vec()
}

fn encode(mapping: &JsonMapping, text: &str) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    mapping.encode(&json(text), &mut out).map(|()| out).map_err(|error| error.to_string())
}

#[test]
fn each_type_has_the_form_of_the_mapping() {
    let all = mapping(PROTO3);
    let groups = mapping(PROTO2);
    for (mapping, text_format, text) in [
        (&all, "", "{}"),
        (&all, "small_number: 0 long: -5 count: 4294967295", "{'smallNumber':0,'long':'-5','count':4294967295}"),
        (&all, "huge: 18446744073709551615 real: 0.1", "{'huge':'18446744073709551615','real':0.1}"),
        (&all, "real: -inf data: '\\xff' e: B", "{'real':'-Infinity','data':'/w==','e':'B'}"),
        (&all, "e: 7 m { text: '' }", "{'e':7,'m':{'text':''}}"),
        (&all, "plain {}", "{'plain':{'id':0,'list':[],'map':{}}}"),
        (&all, "plain { list: [-1, 2] map { key: -3 value: B } }", "{'plain':{'id':0,'list':[-1,2],'map':{'-3':'B'}}}"),
        (&all, "at { seconds: -1 nanos: 5 }", "{'at':'1969-12-31T23:59:59.000000005Z'}"),
        (&all, "span { nanos: -500000000 } mask { paths: ['a_b.c', 'd'] }", "{'span':'-0.500s','mask':'aB.c,d'}"),
        (&all, "value { null_value: NULL_VALUE } wrapped {}", "{'value':null,'wrapped':'0'}"),
        (
            &all,
            "value { list_value { values { struct_value { fields { key: 'k' value { number_value: 1.5 } } } } } }",
            "{'value':[{'k':1.5}]}",
        ),
        (&all, "any { [type.googleapis.com/p.M] { e: A } }", "{'any':{'@type':'type.googleapis.com/p.M','e':'A'}}"),
        (
            &all,
            "any { type_url: 'x/google.protobuf.Duration' value: '\\x08\\x01' }",
            "{'any':{'@type':'x/google.protobuf.Duration','value':'1s'}}",
        ),
        (&groups, "a: 0 G { m { a: 1 } } G {}", "{'a':0,'g':[{'m':{'a':1,'g':[]}},{}]}"),
    ] {
        let payload = payload(mapping, text_format);
        assert_eq!(mapping.decode(&payload), Ok(json(text)));
        assert_eq!(encode(mapping, text), Ok(payload), "{text}");
    }
}

#[test]
fn other_spellings_are_read() {
    let all = mapping(PROTO3);
    for (text, text_format) in [
        ("{'long':5,'small_number':'1e2','m':null}", "small_number: 100 long: 5"),
        ("{'real':'1.5','data':'_w','e':1}", "real: 1.5 data: '\\xff' e: B"),
        ("{'text':null,'other':{}}", "other {}"),
        ("{'at':'1970-01-01T01:00:01+01:00'}", "at { seconds: 1 }"),
    ] {
        assert_eq!(encode(&all, text), Ok(payload(&all, text_format)), "{text}");
    }
}

#[test]
fn a_message_in_parts_is_merged_as_the_library_merges_it() {
    let all = mapping(PROTO3);
    let parts = [
        "small_number: 1 m { long: 1 } other { e: B } plain { list: 1 map { key: 1 value: B } }",
        "small_number: 2 m { huge: 2 } text: 'a' at { seconds: 1 }",
        "other { count: 3 } plain { list: 2 map { key: 1 value: A } } at { nanos: 1 }",
    ]
    .map(|text| payload(&all, text));
    for order in [[0, 1, 2], [1, 0, 2], [2, 0, 1], [0, 0, 0]] {
        let joined = order.map(|index| parts[index].as_slice()).concat();
        let merged = DynamicMessage::decode(all.0.clone(), joined.as_slice()).unwrap().encode_to_vec();
        assert_eq!(all.decode(&joined).unwrap(), all.decode(&merged).unwrap());
    }
}

#[test]
fn json_that_does_not_fit_is_rejected_with_its_place() {
    let all = mapping(PROTO3);
    for (text, expected) in [
        ("[]", "expected an object, found an array"),
        ("{'m':{'x':1}}", "the schema has no such field at $.m.x"),
        ("{'plain':{'list':[1,1.5]}}", "expected sint32, found 1.5 at $.plain.list[1]"),
        ("{'plain':{'map':{'1':'C'}}}", "expected p.E, found 'C' at $.plain.map.1"),
        ("{'count':-1}", "the value is out of range for uint32 at $.count"),
        ("{'smallNumber':1,'small_number':1}", "the field is set under both of its names at $.small_number"),
        ("{'text':'','other':{}}", "another field of its oneof is set at $.other"),
        ("{'at':'2026-01-31'}", "expected a timestamp such as '2026-01-31T08:00:00Z', found '2026-01-31' at $.at"),
        ("{'any':{'@type':'x/Y'}}", "the schema has no message for the type URL `x/Y` at $.any"),
    ] {
        assert_eq!(encode(&all, text), Err(json(expected)));
    }
    assert_eq!(encode(&mapping(PROTO2), "{}").unwrap_err(), "the required field is missing at $.a");
}

#[test]
fn bad_payloads_are_rejected_within_the_limits() {
    let all = mapping(PROTO3);
    let groups = mapping(PROTO2);
    let field = |tag: u8, body: Vec<u8>| [&[tag], &body.encode_to_vec()[1..]].concat();
    let nested = (0..200).fold(vec![0x08, 1], |inner, _| field(0x42, inner));
    let url = field(0x0a, b"/google.protobuf.Any".to_vec());
    let packed = (0..200).fold(url.clone(), |inner, _| [url.clone(), field(0x12, inner)].concat());
    let fields: String = (2..500).map(|n| format!("optional bool f{n} = {n};")).collect();
    let wide = mapping(&format!("message M {{ repeated M m = 1; {fields} }}"));
    for (mapping, bytes, expected) in [
        (&all, &nested[..], "nested more than 100"),
        (&all, &field(0x62, packed), "nested more than 100"),
        (&groups, &[0x23; 10_000], "nested more than 100"),
        (&wide, &b"\x0a\x00".repeat(5000), "too large"),
        (&groups, b"\x08\x00\x13\x1a\x00\x14", "the required field is missing at $.g[0].m.a"),
        (&all, b"\x52\xff\xff\xff\xff\x07", "2147483647 bytes, but only 0 remain"),
        (&all, b"\x52\x01\xff", "not UTF-8 at $.text"),
        (&all, b"\x50\x01", "wrong wire type 0 at $.text"),
        (&all, &payload(&all, "at { seconds: 9223372036854775807 }"), "not a valid Timestamp at $.at"),
    ] {
        let error = mapping.decode(bytes).unwrap_err().to_string();
        assert!(error.contains(expected), "{error:?} lacks {expected:?}");
    }
    assert!(encode(&all, &format!("{}{{}}{}", "{'m':".repeat(99), "}".repeat(99))).is_ok());
    let lists = format!("{{'value':{}{}}}", "[".repeat(90), "]".repeat(90));
    assert!(encode(&all, &lists).unwrap_err().contains("nested more than 100"));
}

#[test]
fn a_replaced_well_known_type_is_an_ordinary_message() {
    let replaced = mapping("syntax = 'proto3'; package google.protobuf; message Timestamp { string seconds = 1; }");
    assert_eq!(replaced.decode(b"\x0a\x01a"), Ok(json("{'seconds':'a'}")));
}
