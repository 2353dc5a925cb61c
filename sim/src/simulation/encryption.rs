//! Checks what the disks of an encrypted run would reveal.
//!
//! Properties:
//! * **SealedAtRest**: in the end, every batch in every segment of a partition is encrypted and authenticates under its
//!   topic's keys.
//! * **KeysErased**: once a broker reports retired keys as erased, no power loss brings back a key of a topic deleted
//!   before then.

use highwater_core::controller::stored_data_keys;
use highwater_core::disk::{Disk, read_file};
use highwater_core::ids::{BrokerId, Offset, TopicId};
use highwater_core::log::inspect::{self, Finding};

use super::Simulation;
use super::damage::logs;

impl Simulation {
    /// An operator rotates the master key, broker by broker as they restart. This begins once all have joined: the
    /// controller does not wait for unknown brokers, and rejects a later one that has only the old key.
    pub(super) fn maybe_give_new_master_key(&mut self, index: usize) {
        let have_joined =
            || self.oracle.newest_image().is_some_and(|image| image.brokers().count() == self.brokers.len());
        if self.options.is_encrypted && have_joined() {
            self.brokers[index].has_new_master_key = true;
        }
    }

    /// Whether a broker has only the old master key and was unregistered while running, so that the rotation did not
    /// wait for it.
    pub(super) fn may_lack_master_key(&self, index: usize) -> bool {
        !self.brokers[index].has_new_master_key && self.oracle.may_be_forgotten(index)
    }

    /// Checks a broker's report that it has erased the keys retired up to an offset.
    pub(super) fn judge_erasure(&mut self, index: usize, offset: Offset) {
        self.outcome.branch("retired keys erased");
        let stored = stored_data_keys(&mut self.brokers[index].disk.durable(self.damage_rng.clone()));
        let mut topics = stored.iter().flatten().map(|key| TopicId::from(key.topic_id));
        let kept = topics.find(|topic| self.retired_keys.get(topic).is_some_and(|retired| *retired <= offset));
        self.oracle.require(kept.is_none(), "KeysErased", || {
            format!(
                "broker {} reports keys up to {offset} as erased, but its disk has one of topic {kept:?}",
                index + 1
            )
        });
    }

    /// All brokers have stopped.
    pub(super) fn judge_encryption(&mut self) {
        let Some(newest) = self.oracle.newest_image().filter(|_| self.options.is_encrypted) else { return };
        for (index, broker) in self.brokers.iter().enumerate() {
            let (mut disk, damaged) = (broker.disk.durable(self.damage_rng.clone()), broker.damaged_directories());
            for (id, dir) in logs(&disk).into_iter().filter(|(_, dir)| !damaged.contains(dir)) {
                let Some(topic) = newest.topic_by_id(id.topic) else { continue };
                let keys = topic.keys.as_ref().map(|keys| keys.of_partition(id.index));
                let found = inspect::verify(&mut disk, &dir, Offset(0), keys.as_ref(), |_| {});

                // A stray directory, as on an old copy of a disk, is never recovered, and so keeps its padding.
                let is_stray =
                    newest.partition(id).is_some_and(|row| !row.replicas.contains(&BrokerId(index as i32 + 1)));
                let is_empty = |finding: &Finding| finding.bytes == 0 || is_stray && is_padding(&mut disk, finding);
                let is_encrypted = found
                    .as_ref()
                    .is_ok_and(|found| found.encrypted == found.batches && found.findings.iter().all(is_empty));
                self.oracle
                    .require(is_encrypted, "SealedAtRest", || format!("{dir} of broker {}: {found:?}", index + 1));
            }
        }
    }
}

/// Whether a file has only zeros from a finding on.
fn is_padding(disk: &mut dyn Disk, finding: &Finding) -> bool {
    let bytes = read_file(disk, &finding.file, finding.position + finding.bytes).ok().flatten();
    bytes.is_some_and(|bytes| bytes[finding.position as usize..].iter().all(|byte| *byte == 0))
}
