use crate::ParsedSchema;
use crate::framing::Framed;
use crate::protobuf::Schema;
use crate::transcoder::{JsonForm, Transcoder};

const PARCEL: &str = include_str!("parcel.proto");

fn parse(text: &str) -> Schema {
    Schema::parse(text, &[]).unwrap()
}

#[test]
fn an_edition_survives_printing_and_serializing() {
    let schema = parse(PARCEL);
    let text = schema.canonical();
    for expected in ["edition = \"2023\";", "\n  int32 grams = 1;", "reserved stamp;", "option features = {"] {
        assert!(text.contains(expected), "{text}");
    }
    assert_eq!(parse(&text).canonical(), text);
    assert_eq!(parse(&schema.serialized()).normalized(), schema.normalized());
}

#[test]
fn features_decide_the_encoding() {
    let text = br#"{"grams":0,"floor":0,"packed":[1,2],"features":[1,2],"label":{"speed":"FAST"},"others":{}}"#;
    for form in [JsonForm::Plain, JsonForm::Standard] {
        let mut transcoder = Transcoder::new(ParsedSchema::Protobuf(parse(PARCEL)), form);
        let encoder = transcoder.encoder(1, &[0]).unwrap();
        let bytes = encoder.encode(text).unwrap();
        assert_eq!(&bytes[6..], b"\x10\0\x1a\x02\x01\x02\x20\x01\x20\x02\x2b\x08\x01\x2c");

        let decoded = transcoder.decode(&Framed::with_header(None, &bytes).unwrap()).unwrap();
        assert_eq!(encoder.encode(decoded.as_bytes()).unwrap(), bytes);
        assert!(encoder.encode(br#"{"label":{}}"#).is_err());
    }
}

#[test]
fn compatibility_follows_features_and_not_the_syntax() {
    let old = parse("syntax = 'proto3'; message M { M next = 1; }");
    for (options, expected) in [
        ("", None),
        ("[features.message_encoding = DELIMITED]", Some("FIELD_KIND_CHANGED")),
        ("[features.field_presence = LEGACY_REQUIRED]", Some("REQUIRED_FIELD_ADDED")),
    ] {
        let new = parse(&format!("edition = '2024'; message M {{ M next = 1 {options}; }}"));
        assert_eq!(new.check_reads(&old).first().map(|reason| reason.rule), expected);
    }
}

#[test]
fn what_editions_replace_is_rejected() {
    for field in ["optional int32 a = 1;", "group G = 1 {}", "repeated int32 a = 1 [packed = false];"] {
        let error = Schema::parse(&format!("edition = '2023'; message M {{ {field} }}"), &[]).unwrap_err();
        assert!(error.message.starts_with("editions replace"), "{error}");
    }
}
