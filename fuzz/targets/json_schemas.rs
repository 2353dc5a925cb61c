//! Two JSON Schemas and a payload: each is refused or understood, printed schemas parse again, and a payload that the
//! writer accepts is valid for a compatible reader.

#![no_main]

use highwater_formats::delimited::DelimitedCodec;
use highwater_formats::json::JsonCodec;
use highwater_formats::json_schema::{JsonSchemaCodec, Schema};
use highwater_formats::model::Codec;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &str| {
    let [writer, reader, payload] = input.splitn(3, '\n').collect::<Vec<_>>()[..] else { return };
    let Ok(writer) = Schema::parse(writer, &[]) else { return };
    let again = Schema::parse(&writer.canonical(), &[]).expect("the canonical text is valid");
    assert_eq!(again.normalized(), writer.normalized());
    assert_eq!(again.check_reads(&writer), []);

    let Ok(codec) = JsonSchemaCodec::new(&writer) else { return };
    let _refused = JsonCodec::new(codec.schema().clone()).decode(payload.as_bytes());
    let _refused = DelimitedCodec::new(codec.schema().clone(), ',').map(|codec| codec.decode(payload.as_bytes()));
    let (Ok(_), Ok(reader)) = (codec.decode(payload.as_bytes()), Schema::parse(reader, &[])) else { return };
    if let (true, Ok(codec)) = (reader.check_reads(&writer).is_empty(), JsonSchemaCodec::new(&reader)) {
        let error = codec.validate(payload.as_bytes()).err();
        assert!(error.is_none_or(|error| error.message.starts_with("nested")), "a compatible reader rejects it");
    }
});
