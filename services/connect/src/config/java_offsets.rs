//! The offsets file of Java's standalone worker: a serialized `HashMap<byte[], byte[]>` whose keys and values are JSON.
//!
//! Source: Java Object Serialization Specification, chapter 6. Only the streams that such a map produces are read.

use std::collections::BTreeMap;

use highwater_connect_api::{Object, SourceOffsets, SourcePartition};
use serde_json::Value;

/// The stream's header, and the description of the class `HashMap` with its two fields.
const MAP_CLASS: &[u8] = b"\xac\xed\0\x05sr\0\x11java.util.HashMap\x05\x07\xda\xc1\xc3\x16\x60\xd1\x03\
    \0\x02F\0\x0aloadFactorI\0\x09thresholdxp";
/// The first array describes the class `byte[]`.
const FIRST_ARRAY: &[u8] = b"ur\0\x02[B\xac\xf3\x17\xf8\x06\x08\x54\xe0\x02\0\0xp";
/// The others refer to that description.
const LATER_ARRAY: &[u8] = b"uq\0\x7e\0\x02";
const NULL: &[u8] = b"p";
const END: &[u8] = b"x";
/// The head of a block of eight bytes: the number of buckets and of entries.
const SIZES: &[u8] = b"w\x08";

/// The offsets by connector; `None` if the file is something else.
pub(super) fn parse(bytes: &[u8]) -> Option<BTreeMap<String, SourceOffsets>> {
    let mut offsets = BTreeMap::<String, SourceOffsets>::new();
    if bytes.is_empty() {
        return Some(offsets);
    }

    let mut rest = bytes.strip_prefix(MAP_CLASS)?;
    let _load_factor = integer(&mut rest)?;
    let _threshold = integer(&mut rest)?;
    rest = rest.strip_prefix(SIZES)?;
    let _bucket_count = integer(&mut rest)?;
    let entry_count = integer(&mut rest)?;

    for _ in 0..entry_count {
        let key = json(&mut rest)?;
        let value = json(&mut rest)?;
        if key.is_null() || value.is_null() {
            continue;
        }

        let (connector, partition): (String, Option<Object>) = serde_json::from_value(key).ok()?;
        let partition = SourcePartition::new(partition.unwrap_or_default());
        let offset = serde_json::from_value(value).ok()?;
        offsets.entry(connector).or_default().insert(partition, offset);
    }
    (rest == END).then_some(offsets)
}

/// Consumes a `byte[]` that holds JSON, or a null reference.
fn json(rest: &mut &[u8]) -> Option<Value> {
    if let Some(after) = rest.strip_prefix(NULL) {
        *rest = after;
        return Some(Value::Null);
    }

    *rest = rest.strip_prefix(FIRST_ARRAY).or(rest.strip_prefix(LATER_ARRAY))?;
    let len = integer(rest)? as usize;
    let mut value: Value = serde_json::from_slice(rest.split_off(..len)?).ok()?;

    // Before Kafka 3.0, workers could write envelopes.
    let is_envelope = value.get("schema").is_some_and(Value::is_null) && value.get("payload").is_some();
    Some(if is_envelope { value["payload"].take() } else { value })
}

fn integer(rest: &mut &[u8]) -> Option<u32> {
    Some(u32::from_be_bytes(rest.split_off(..4)?.try_into().ok()?))
}
