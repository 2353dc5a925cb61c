//! A schema in any language, a zero byte, and bytes that are tried both as a payload and as JSON text: neither direction
//! panics, and decoded text is one line.

#![no_main]

use highwater_formats::framing::Framed;
use highwater_formats::transcoder::{JsonForm, Transcoder};
use highwater_formats::{ParsedSchema, SchemaType};
use libfuzzer_sys::fuzz_target;

/// Used where the input has no valid schema, so that payloads are explored from the start.
const SCHEMAS: [(SchemaType, &str); 2] = [
    (SchemaType::Protobuf, include_str!("../../lib/formats/src/protobuf/everything.proto")),
    (
        SchemaType::Avro,
        r#"{"type": "record", "name": "R", "fields": [{"name": "a", "type": ["null", "bytes", "double", "R",
            {"type": "map", "values": "R"}, {"type": "array", "items": "long"}]}]}"#,
    ),
];

thread_local! {
    static PARSED: [ParsedSchema; 2] = SCHEMAS.map(|(kind, text)| ParsedSchema::parse(kind, text, &[]).expect("valid"));
}

fuzz_target!(|data: &[u8]| {
    let mut parts = data.splitn(2, |&byte| byte == 0);
    let (text, input) = (String::from_utf8_lossy(parts.next().unwrap_or_default()), parts.next().unwrap_or(data));
    let own = SchemaType::ALL.into_iter().find_map(|kind| ParsedSchema::parse(kind, &text, &[]).ok());
    for schema in own.map_or_else(|| PARSED.with(|parsed| parsed.to_vec()), |schema| vec![schema]) {
        let mut transcoder = Transcoder::new(schema, JsonForm::Standard);
        let encoded = transcoder.encoder(1, &[0]).and_then(|encoder| encoder.encode(input));
        let encoded = encoded.iter().map(|bytes| Framed::with_header(None, bytes));
        for framed in encoded.chain([Framed::with_header(Some(&[0; 6]), input)]) {
            let decoded = transcoder.decode(&framed.expect("the prefix is complete"));
            assert!(!decoded.is_ok_and(|text| text.contains(['\n', '\r'])));
        }
    }
});
