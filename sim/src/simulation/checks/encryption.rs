//! Checks what the disks of an encrypted run would reveal.
//!
//! Properties:
//! * **SealedAtRest**: in the end, every batch in every segment of a partition is encrypted and authenticates under its
//!   topic's keys.
//! * **KeysErased**: once a broker reports retired keys as erased, no power loss brings back a key of a topic deleted
//!   before then.

use std::collections::BTreeMap;

use highwater_core::controller::stored_data_keys;
use highwater_core::disk::{Disk, read_file};
use highwater_core::ids::{BrokerId, Offset, TopicId};
use highwater_core::log::inspect::{self, Finding};

use crate::broker::Broker;
use crate::options::Options;
use crate::oracle::Oracle;
use crate::rng::Stream;
use crate::simulation::damage::logs;

/// Where in the metadata log each encrypted topic was deleted.
#[derive(Default)]
pub struct RetiredKeys(BTreeMap<TopicId, Offset>);

impl RetiredKeys {
    pub fn retire(&mut self, topic: TopicId, offset: Offset) {
        self.0.insert(topic, offset);
    }

    /// Checks a broker's report that it has erased the keys retired up to an offset.
    pub fn judge_erasure(&self, index: usize, offset: Offset, broker: &Broker, rng: &Stream, oracle: &mut Oracle) {
        let stored = stored_data_keys(&mut broker.disk.durable(rng.clone()));
        let mut topics = stored.iter().flatten().map(|key| TopicId::from(key.topic_id));
        let kept = topics.find(|topic| self.0.get(topic).is_some_and(|retired| *retired <= offset));
        oracle.require(kept.is_none(), "KeysErased", || {
            format!(
                "broker {} reports keys up to {offset} as erased, but its disk has one of topic {kept:?}",
                index + 1
            )
        });
    }
}

/// Checks the segments on all disks, once all brokers have stopped.
pub fn judge_encryption(options: &Options, brokers: &[Broker], rng: &Stream, oracle: &mut Oracle) {
    let Some(newest) = oracle.newest_image().filter(|_| options.is_encrypted) else { return };
    for (index, broker) in brokers.iter().enumerate() {
        let mut disk = broker.disk.durable(rng.clone());
        let damaged = broker.damaged_directories();
        for (id, dir) in logs(&disk).into_iter().filter(|(_, dir)| !damaged.contains(dir)) {
            let Some(topic) = newest.topic_by_id(id.topic) else { continue };
            let keys = topic.keys.as_ref().map(|keys| keys.of_partition(id.index));
            let found = inspect::verify(&mut disk, &dir, Offset(0), keys.as_ref(), |_| {});

            // A stray directory, as on an old copy of a disk, is never recovered, and so keeps its padding.
            let is_stray = newest.partition(id).is_some_and(|row| !row.replicas.contains(&BrokerId(index as i32 + 1)));
            let is_empty = |finding: &Finding| {
                finding.bytes == 0 || (is_stray || is_truncated(broker, finding)) && is_padding(&mut disk, finding)
            };
            let is_encrypted = found
                .as_ref()
                .is_ok_and(|found| found.encrypted == found.batches && found.findings.iter().all(is_empty));
            oracle.require(is_encrypted, "SealedAtRest", || format!("{dir} of broker {}: {found:?}", index + 1));
        }
    }
}

/// Whether a file ends at a finding in the page cache. If the process that has truncated it has died before its sync,
/// that becomes durable only with the log's next write.
fn is_truncated(broker: &Broker, finding: &Finding) -> bool {
    let bytes = read_file(&mut broker.disk.clone(), &finding.file, finding.position + finding.bytes).ok().flatten();
    bytes.is_some_and(|bytes| bytes.len() as u64 == finding.position)
}

/// Whether a file has only zeros from a finding on.
fn is_padding(disk: &mut dyn Disk, finding: &Finding) -> bool {
    let bytes = read_file(disk, &finding.file, finding.position + finding.bytes).ok().flatten();
    bytes.is_some_and(|bytes| bytes[finding.position as usize..].iter().all(|byte| *byte == 0))
}
