//! A record whose key is in a second partition, as from another partitioner, and the rule for the output before the
//! stop: only one of the two partitions has committed results for that key.

use std::time::Duration;

use highwater_client_machine::Partitioner;
use highwater_streams_engine::RawRecord;
use highwater_streams_sim::internal::{Burst, InputRecord};

/// The number of the misplaced record. No other record has it, and no sum of others.
const NUMBER: &str = "999983";
/// A time before all other records.
const EARLY_MS: i64 = 900;

/// For each partition. They are enough to prove a partitioner.
const EARLIER_KEYS: usize = 20;
const DEFAULT_PARTITIONERS: [Partitioner; 3] = [Partitioner::Murmur2, Partitioner::Consistent, Partitioner::Fnv1a];

/// A key in a second partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Misplaced {
    pub moment: Moment,
    pub earlier_keys: Option<EarlierKeys>,
}

/// The partitioner of many other keys, which come before all records.
#[derive(Clone, Copy, Debug)]
pub(super) enum EarlierKeys {
    Usual,
    /// One that differs from the default of every client.
    Custom,
}

/// When a key is sent to a second partition.
#[derive(Clone, Copy, Debug)]
pub(super) enum Moment {
    /// Together with its first record, so that two instances commit it at the same moment.
    First,
    /// After all other records.
    Last,
}

impl Misplaced {
    /// Also repairs the unreadable values, since the job runs without a handler and must stop at this record.
    pub fn add_to(self, bursts: &mut Vec<Burst>, partitions: i32, usual: Partitioner) {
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

        let earlier = self.earlier_keys.map(|keys| keys.records(&original.topic, partitions, usual));
        match self.moment {
            Moment::First => {
                original.record.timestamp = EARLY_MS;
                copy.record.timestamp = EARLY_MS;
                bursts.insert(0, Burst { pause: Duration::ZERO, records: vec![original, copy] });
            }
            Moment::Last => closing.records.push(copy),
        }

        if let Some(records) = earlier {
            bursts.insert(0, Burst { pause: Duration::ZERO, records });
        }
    }
}

impl EarlierKeys {
    fn records(self, topic: &str, partitions: i32, usual: Partitioner) -> Vec<InputRecord> {
        let mut records = Vec::new();
        for partition in 0..partitions {
            let places_here = |partitioner: &Partitioner, key: &str| {
                partitioner.partition(Some(key.as_bytes()), partitions as usize) == Some(partition as usize)
            };
            let belongs_here = |key: &String| match self {
                Self::Usual => places_here(&usual, key),
                Self::Custom => !DEFAULT_PARTITIONERS.iter().any(|partitioner| places_here(partitioner, key)),
            };

            let keys = (0..).map(|number| format!("e{partition}-{number}")).filter(belongs_here);
            for key in keys.take(EARLIER_KEYS) {
                let key = Some(key.into());
                let record = RawRecord { timestamp: EARLY_MS, key, value: Some("k0,0".into()), ..RawRecord::default() };
                records.push(InputRecord { topic: topic.to_owned(), partition, record });
            }
        }
        records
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
