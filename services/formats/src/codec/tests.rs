use super::*;
use crate::SchemaType;

const PROTO: &str = "syntax = 'proto3'; message A { bool a = 1; } message B { message C { int32 c = 2; } }";

fn parsed(kind: SchemaType, text: &str) -> ParsedSchema {
    ParsedSchema::parse(kind, text, &[]).unwrap()
}

#[test]
fn each_language_is_framed_and_read_with_the_prefix_in_front_or_in_a_header() {
    let (yes, number) = (Value::Boolean(true), Value::Struct(vec![Value::Int32(3)]));
    let cases = [
        (SchemaType::Avro, "\"boolean\"", None, yes.clone(), &[][..], &[1][..]),
        (SchemaType::Json, "{\"type\":\"boolean\"}", None, yes.clone(), &[], b"true"),
        (SchemaType::Protobuf, PROTO, None, Value::Struct(vec![yes]), &[0], &[8, 1]),
        (SchemaType::Protobuf, PROTO, Some("B.C"), number, &[4, 2, 0], &[16, 3]),
    ];
    for (kind, text, message, value, indexes, payload) in cases {
        let (schema, prefix, mut record) = (parsed(kind, text), [&[0, 0, 0, 0, 7], indexes].concat(), Vec::new());
        let encoder = RecordEncoder::new(&schema, SchemaRef::Id(7), message).unwrap();
        encoder.encode(&value, &mut record).unwrap();
        assert_eq!(record, [&prefix, payload].concat());
        let mut decoder = RecordDecoder::new(&schema).unwrap();
        for framed in [Framed::new(&record, None).unwrap(), Framed::new(payload, Some(&prefix)).unwrap()] {
            assert_eq!((framed.schema, decoder.validate(framed)), (SchemaRef::Id(7), Ok(())));
            assert_eq!(decoder.decode(framed), Ok((value.clone(), encoder.schema())));
        }
        assert!(decoder.validate(Framed::new(&record[..record.len() - 1], None).unwrap()).is_err());
    }
}

#[test]
fn a_message_that_the_schema_lacks_is_refused() {
    let (proto, avro) = (parsed(SchemaType::Protobuf, PROTO), parsed(SchemaType::Avro, "\"int\""));
    let error = |schema| RecordEncoder::new(schema, SchemaRef::Id(1), Some("C")).unwrap_err().to_string();
    assert_eq!(error(&proto), "the schema has no message \"C\"");
    assert_eq!(error(&avro), "only a Protobuf schema has messages");
    let third = Framed::new(&[0, 0, 0, 0, 1, 2, 4], None).unwrap();
    assert_eq!(
        RecordDecoder::new(&proto).unwrap().validate(third).unwrap_err().message,
        "the schema has no message at [2]"
    );
}

#[test]
fn a_decoder_reads_more_kinds_of_message_than_it_keeps_codecs_for() {
    let count = MESSAGES_CACHED_MAX + 2;
    let text: String = (0..count).map(|index| format!("message M{index} {{}}")).collect();
    let mut decoder = RecordDecoder::new(&parsed(SchemaType::Protobuf, &text)).unwrap();
    for index in (0..count).chain(0..count) {
        let record = [0, 0, 0, 0, 1, 2, 2 * index as u8];
        let (_, schema) = decoder.decode(Framed::new(&record, None).unwrap()).unwrap();
        let model::Kind::Struct(id) = schema.root().kind else { panic!("a message is a struct") };
        assert_eq!(schema[id].name(), format!("M{index}"));
    }
    assert!(matches!(decoder.codecs, Codecs::Messages(_, cached) if cached.len() == MESSAGES_CACHED_MAX));
}
