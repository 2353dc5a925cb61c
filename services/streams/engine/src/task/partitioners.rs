//! Finds the inputs of a join whose producers use different partitioners, so that equal keys reach different tasks.
//!
//! Streams and Java's producer hash keys with murmur2, and librdkafka by default with CRC-32.
//!
//! Deliberately absent: a warning about CRC-32 alone, since joins and aggregations work if all inputs have it.

use std::collections::BTreeSet;

use highwater_client_machine::partition_of_key;
use highwater_wire::records::Record as Fetched;

use super::Task;
use crate::topology::Graph;

/// The most records of an input that are examined after its task has started.
const RECORDS_MAX: usize = 1000;
/// The distinct keys that identify a partitioner. A few can fit one by chance.
const KEYS_MIN: usize = 8;

/// What the first records of an input partition show about their partitioner.
pub(crate) struct KeySample {
    partition: usize,
    partitions: usize,
    records_left: usize,
    candidate: Option<Partitioner>,
    /// The hashes of the keys that only `candidate` puts into this partition.
    keys: BTreeSet<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Partitioner {
    Murmur2,
    Crc32,
}

impl KeySample {
    pub(super) fn new(partition: i32, partitions: i32) -> Self {
        Self {
            partition: partition as usize,
            partitions: partitions as usize,
            records_left: if partitions > 1 { RECORDS_MAX } else { 0 },
            candidate: None,
            keys: BTreeSet::new(),
        }
    }

    /// Returns whether these records have identified the partitioner, which happens at most once.
    pub fn add(&mut self, records: &[Fetched]) -> bool {
        let count = records.len().min(self.records_left);
        self.records_left -= count;

        for key in records[..count].iter().filter_map(|record| record.key.as_deref()) {
            let is_consistent = self.add_key(key);
            if !is_consistent || self.partitioner().is_some() {
                self.records_left = 0;
                return is_consistent;
            }
        }
        false
    }

    /// Returns whether one of the two partitioners still explains all keys.
    fn add_key(&mut self, key: &[u8]) -> bool {
        let hash = crc32fast::hash(key);
        let fits_murmur2 = partition_of_key(key, self.partitions) == self.partition;
        let fits_crc32 = hash as usize % self.partitions == self.partition;
        let partitioner = match (fits_murmur2, fits_crc32) {
            (true, true) => return true,
            (true, false) => Partitioner::Murmur2,
            (false, true) => Partitioner::Crc32,
            (false, false) => return false,
        };

        if *self.candidate.get_or_insert(partitioner) != partitioner {
            return false;
        }
        self.keys.insert(hash);
        true
    }

    fn partitioner(&self) -> Option<Partitioner> {
        self.candidate.filter(|_| self.keys.len() >= KEYS_MIN)
    }
}

impl Task {
    /// A warning if two inputs with different partitioners reach one store.
    pub fn partitioner_conflict(&self, graph: &Graph) -> Option<String> {
        graph.feeders().iter().zip(&graph.stores).find_map(|(topics, store)| {
            let placed_by = |partitioner: Partitioner| {
                let mut inputs = self.inputs.iter().filter(|input| topics.contains(&input.topic));
                inputs.find(|input| input.key_sample.partitioner() == Some(partitioner))
            };
            let crc32 = &placed_by(Partitioner::Crc32)?.partition.topic;
            let murmur2 = &placed_by(Partitioner::Murmur2)?.partition.topic;

            Some(format!(
                "the keys of {crc32} were placed by librdkafka's partitioner and those of {murmur2} by Java's, so \
                 equal keys miss each other in store {}: repartition {crc32}, or produce it with \
                 partitioner=murmur2_random",
                store.name
            ))
        })
    }
}
