//! Reads a compacted topic once, without following it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use highwater_base::ids::{Offset, PartitionIndex};
use highwater_client_machine::{ConsumeError, Event, TopicPartition};
use highwater_connect_api::{Error, Result};

use super::read_from;
use crate::admin::{Layout, error_of};
use crate::node::Node;
use crate::waiting::timeout;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// The last value of each key that has one. A partition in `ends` is read at least that far.
pub(super) async fn latest_values(
    node: &Node,
    topic: &str,
    layout: Layout,
    ends: &BTreeMap<TopicPartition, Offset>,
) -> Result<BTreeMap<Bytes, Bytes>> {
    let reader = node.open("scanner")?;
    let indexes = (0..).take(layout.partitions);
    let mut unread: BTreeSet<_> = indexes.map(|index| TopicPartition::new(topic, PartitionIndex(index))).collect();
    for partition in &unread {
        read_from(&reader, partition.clone(), 0);
    }

    let mut values = BTreeMap::new();
    while !unread.is_empty() {
        let event = timeout(&*node.host, RESPONSE_TIMEOUT, reader.next()).await;
        match event.ok_or_else(|| Error::unavailable("its broker does not respond"))? {
            Event::Fetched { records, .. } => {
                for record in records {
                    // They are copied, since they are parts of a whole fetch response.
                    let key = Bytes::copy_from_slice(&record.key.unwrap_or_default());
                    match record.value {
                        Some(value) => values.insert(key, Bytes::copy_from_slice(&value)),
                        None => values.remove(&key),
                    };
                }
            }
            Event::ReachedEnd { partition, offset } if ends.get(&partition).is_none_or(|end| offset >= *end) => {
                unread.remove(&partition);
            }
            Event::ConsumeFailed { error: ConsumeError::Refused(code), .. } => return Err(error_of(code, None)),
            Event::ConsumeFailed { error, .. } => return Err(Error::unavailable(error)),
            _ => {}
        }
    }
    Ok(values)
}
