//! The partitioner that `INSERT` follows, so that its keys meet those of a topic's other producers.

use std::collections::BTreeSet;

use bytes::Bytes;
use highwater_sql_syntax::{Result, fail};

use super::{by_crc32, by_murmur2, partitioners_of};
use crate::Platform;
use crate::topics::{Edge, sample};

/// One in so many keys may be misplaced in a topic with a known partitioner.
const KEYS_PER_STRAY: usize = 10;

/// Distinct keys, each with its partition.
type Keys = BTreeSet<(Bytes, i32)>;

/// Who writes a topic, judged by the partitions of its keys.
#[derive(Clone, Copy)]
pub(crate) enum Producers {
    /// Also if nothing is known.
    Java,
    /// It places the empty key at random, so this has a partition in which that key was seen.
    Librdkafka { empty_key: Option<i32> },
}

impl Producers {
    /// Chooses the partitioner that explains more of a topic's newest keys. Fails if they show a third one.
    pub fn of(platform: &dyn Platform, topic: &str, partitions: i32) -> Result<Self> {
        let mut keys = newest_keys(platform, topic, partitions)?;
        let empty_key = keys.first().filter(|(key, _)| key.is_empty()).map(|(_, partition)| *partition);
        keys.retain(|(key, _)| !key.is_empty());

        let java = misfits(&keys, by_murmur2, partitions);
        let librdkafka = misfits(&keys, by_crc32, partitions);
        let of_neither = keys.iter().filter(|(key, at)| partitioners_of(key, *at, partitions) == 0).count();

        let (unexplained, _) = java.min(librdkafka);
        if unexplained.min(of_neither) > keys.len().div_ceil(KEYS_PER_STRAY) {
            fail!(
                "the keys of the topic {topic} are placed neither as by Java's producer nor as by librdkafka, so this \
                 row could miss the others of its key. Write it with the topic's own producer"
            );
        }
        Ok(if java <= librdkafka { Self::Java } else { Self::Librdkafka { empty_key } })
    }

    pub fn partition_of(self, key: &[u8], partitions: i32) -> i32 {
        match self {
            Self::Java => by_murmur2(key, partitions),
            Self::Librdkafka { empty_key: Some(partition) } if key.is_empty() => partition,
            Self::Librdkafka { .. } => by_crc32(key, partitions),
        }
    }
}

/// The server reads them, since the caller needs only `Write`. If it may not, none of its queries reads the topic.
fn newest_keys(platform: &dyn Platform, topic: &str, partitions: i32) -> Result<Keys> {
    let reader = platform.server().map_or(platform, |server| server as &dyn Platform);
    let records = match sample(reader, topic, partitions, Edge::Newest) {
        Err(error) if error.is_denial() => Vec::new(),
        outcome => outcome?,
    };
    Ok(records.into_iter().filter_map(|(partition, record)| Some((record.key?, partition))).collect())
}

/// How many keys a partitioner does not explain: if partitions may have been added once, and if none were.
fn misfits(keys: &Keys, place: fn(&[u8], i32) -> i32, partitions: i32) -> (usize, usize) {
    let elsewhere: Vec<_> = keys.iter().filter(|(key, at)| place(key, partitions) != *at).collect();
    let unexplained_by = |earlier| elsewhere.iter().filter(|(key, at)| place(key, earlier) != *at).count();

    let unexplained = (1..partitions).map(unexplained_by).min();
    (unexplained.unwrap_or(elsewhere.len()), elsewhere.len())
}
