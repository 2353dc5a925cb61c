//! The clients of a run with tiered storage.

mod auditor;
mod operator;
mod reader;

use highwater_core::metadata::Topic;
use highwater_wire::fetch::{FetchPartition, FetchTopic};
use highwater_wire::{FetchRequest, Uuid};

pub use self::auditor::RestoreAuditor;
use self::operator::Operator;
use self::reader::Reader;
use super::Client;
use crate::options::Options;
use crate::rng::{Concern, Stream};

/// A version of Fetch with topic ids.
const FETCH_VERSION: i16 = 13;

/// A version of ListOffsets with leader epochs.
const LIST_OFFSETS_VERSION: i16 = 7;

/// Those clients, if the run has a store.
pub fn tiering(seed: u64, options: &Options) -> Vec<Box<dyn Client>> {
    let Some(tiers) = &options.tiers else { return Vec::new() };
    let operator = Operator::new(options.brokers.len(), tiers.switches.clone(), Stream::new(seed, Concern::Tiers, 3));
    let mut clients: Vec<Box<dyn Client>> = vec![Box::new(operator)];
    if let Some(think) = tiers.reader_think {
        clients.push(Box::new(Reader::new(think, Stream::new(seed, Concern::Tiers, 4))));
    }
    clients
}

/// A `read_committed` fetch of one partition.
fn fetch_committed(topic: &Topic, partition: FetchPartition, max_wait_ms: i32) -> FetchRequest {
    FetchRequest {
        replica_id: -1,
        max_wait_ms,
        min_bytes: 1,
        max_bytes: partition.partition_max_bytes,
        isolation_level: 1,
        session_epoch: -1,
        topics: vec![FetchTopic { topic_id: Uuid(topic.id.0), partitions: vec![partition], ..Default::default() }],
        ..Default::default()
    }
}
