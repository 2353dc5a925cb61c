//! A record whose key is in a second partition, as from another partitioner, and the rule for the output before the
//! stop: only one of the two partitions has committed results for that key.

use std::time::Duration;

use highwater_streams_engine::RawRecord;
use highwater_streams_sim::internal::Burst;

/// The number of the misplaced record. No other record has it, and no sum of others.
const NUMBER: &str = "999983";
/// A time before all other records.
const EARLY_MS: i64 = 900;

/// When a key is sent to a second partition.
#[derive(Clone, Copy, Debug)]
pub(super) enum Misplaced {
    /// Together with its first record, so that two instances commit it at the same moment.
    First,
    /// After all other records.
    Last,
}

impl Misplaced {
    /// Also repairs the unreadable values, since the job runs without a handler and must stop at this record.
    pub fn add_to(self, bursts: &mut Vec<Burst>, partitions: i32) {
        for input in bursts.iter_mut().flat_map(|burst| &mut burst.records) {
            if input.record.value.as_ref().is_some_and(|value| value.ends_with(b"unreadable")) {
                input.record.value = Some("k0,0".into());
            }
        }

        let closing = bursts.last_mut().expect("there is a closing burst");
        let mut original = closing.records.last().expect("it has a record for each key").clone();

        let mut copy = original.clone();
        copy.partition = (copy.partition + 1) % partitions;
        copy.record.value = Some(format!("k0,{NUMBER}").into());

        match self {
            Self::First => {
                original.record.timestamp = EARLY_MS;
                copy.record.timestamp = EARLY_MS;
                bursts.insert(0, Burst { pause: Duration::ZERO, records: vec![original, copy] });
            }
            Self::Last => closing.records.push(copy),
        }
    }
}

/// Fails if the misplaced record has a result, and so has another record of its key. These have missed each other.
pub(super) fn check(results: &[RawRecord]) -> Result<(), String> {
    let Some(misplaced) = results.iter().find(|result| is_misplaced(result)) else { return Ok(()) };
    match results.iter().find(|result| !is_misplaced(result) && key_of(result) == key_of(misplaced)) {
        Some(other) => Err(format!("two partitions have committed results for one key: {misplaced:?} and {other:?}")),
        None => Ok(()),
    }
}

fn is_misplaced(result: &RawRecord) -> bool {
    let value = result.value.as_deref().unwrap_or_default();
    value.split(|byte| *byte == b',').any(|field| field == NUMBER.as_bytes())
}

/// The key without the bounds of a window, which begin with a zero.
fn key_of(result: &RawRecord) -> Option<&[u8]> {
    result.key.as_deref()?.split(|byte| *byte == 0).next()
}
