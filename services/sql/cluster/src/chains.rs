//! Translates a query's place in a chain into the topics and application ids that Streams knows.
//!
//! Queries form a *chain* when one reads the topic that another writes. The writers report how far their event time has
//! got in a *progress topic*, so that a reader can merge their records by time.

use std::collections::BTreeMap;

use highwater_sql_engine::Chain;
use highwater_streams_engine::{Links, Neighbours};

use crate::{application, prefix};

/// How much of a sink's name is in that of its progress topic, which has 249 bytes at most.
const NAME_BYTES_MAX: usize = 120;

/// The topic in which the queries that write a topic report their progress.
pub fn progress_topic(service_id: &str, topic: &str) -> String {
    let prefix = prefix(service_id);
    match topic.get(..NAME_BYTES_MAX) {
        Some(start) => format!("{prefix}progress_{start}-{:08x}", crc32fast::hash(topic.as_bytes())),
        None => format!("{prefix}progress_{topic}"),
    }
}

pub(crate) fn links(service_id: &str, chain: &Chain) -> Links {
    let link = |topic: &String| (topic.clone(), progress_topic(service_id, topic));
    Links {
        inputs: chain.inputs.keys().map(link).collect(),
        outputs: chain.output.iter().map(link).collect(),
        retimes_inputs: chain.retimes_input,
        retimes_outputs: chain.retimes_output,
    }
}

pub(crate) fn neighbours(service_id: &str, chain: &Chain) -> Neighbours {
    let mut writers = BTreeMap::new();
    for (topic, queries) in &chain.inputs {
        writers.insert(topic.clone(), queries.iter().map(|id| application(service_id, id)).collect());
    }
    Neighbours { writers, readers_need_order: chain.readers_need_order }
}
