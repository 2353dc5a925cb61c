//! A Protobuf schema, as text or as a descriptor, and a payload of its first message.
#![no_main]

use base64::Engine;
use highwater_formats::model::Codec;
use highwater_formats::protobuf::Schema;

libfuzzer_sys::fuzz_target!(|input: (&[u8], &[u8])| {
    let (source, payload) = input;
    let forms =
        [String::from_utf8_lossy(source).into_owned(), base64::engine::general_purpose::STANDARD.encode(source)];
    for schema in forms.iter().filter_map(|text| Schema::parse(text, &[]).ok()) {
        let again = Schema::parse(&schema.canonical(), &[]).expect("what is stored can be read");
        assert_eq!(again.normalized(), schema.normalized());
        assert_eq!(again.check_reads(&schema), []);
        assert!(!schema.serialized().is_empty());
        let Ok(codec) = schema.codec(&[0]) else { continue };
        if let Ok(value) = codec.decode(payload) {
            // It may fail, since a map's absent value is written out and so is one level deeper.
            let _ = codec.encode(&value, &mut Vec::new());
        }
    }
});
