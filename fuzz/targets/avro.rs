//! An Avro schema, a zero byte and a payload: printing is idempotent, a schema reads itself, validating agrees with
//! decoding, and an encoded value decodes to the same bytes again.

#![no_main]

use highwater_formats::avro::{AvroCodec, Schema};
use highwater_formats::framing::{SchemaRef, split_message_indexes};
use highwater_formats::model::Codec;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let _ = SchemaRef::split(data).and_then(|(_, rest)| split_message_indexes(rest));
    let mut parts = data.splitn(2, |&byte| byte == 0);
    let (text, payload) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    let Ok(schema) = Schema::parse(&String::from_utf8_lossy(text), &[]) else { return };
    for print in [Schema::canonical, Schema::normalized] {
        let printed = print(&schema);
        assert_eq!(print(&Schema::parse(&printed, &[]).expect("printed text parses")), printed);
    }
    assert!(schema.check_reads(&schema).iter().all(|found| {
        // An alias may name another field of the same record.
        ["AMBIGUOUS_FIELD_ALIAS", "MISSING_UNION_BRANCH"].contains(&found.rule)
    }));
    let codec = AvroCodec::new(&schema);
    let decoded = codec.decode(payload);
    assert_eq!(codec.validate(payload).err(), decoded.clone().err());
    let (mut first, mut second) = (Vec::new(), Vec::new());
    // A decimal may exceed its precision when read, and a shorter payload has a smaller budget of values.
    if let Ok(value) = decoded.and_then(|value| codec.encode(&value, &mut first)).and_then(|()| codec.decode(&first)) {
        codec.encode(&value, &mut second).expect("it was encoded before");
        assert_eq!(first, second);
    }
});
