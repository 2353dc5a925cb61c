//! The state that the bucket must reach once faults and writes have ended.

use highwater_core::ids::PartitionId;
use highwater_core::metadata::remote::LogId;
use highwater_core::metadata::{Image, Topic};
use highwater_core::remote::names;

use super::uploaded::UploadedLog;
use super::violation;
use crate::bucket::Object;
use crate::oracle::{Oracle, Violation};

impl Oracle {
    /// Checks that no upload or deletion is pending. `has_swept` says that every leader is newer than the last fault.
    ///
    /// # Errors
    /// The first that is pending.
    pub fn judge_drain(&self, has_swept: bool) -> Result<(), Violation> {
        let Some(image) = self.images.newest() else { return Ok(()) };
        for (topic, index, _) in
            image.partitions().filter(|(topic, _, row)| topic.config.tier.is_some() && row.leader.is_some())
        {
            let partition = PartitionId { topic: topic.id, index };
            if let Some(what) = self.backlog(image, topic, partition) {
                return Err(violation(LogId::new(partition, 0), ("UploadsCatchUp", what)));
            }
        }

        if let Some((id, _)) = image.retired_logs().next() {
            return Err(violation(id, ("GarbageCollected", "its retired log stays in the metadata".to_owned())));
        }
        for (id, log) in &self.tiers.logs {
            let prefix = names::log_prefix(image.bucket().generation, *id);
            let mut objects = self.tiers.bucket.below(&prefix);
            if let Some((name, object)) = objects.find(|(name, object)| must_go(log, name, object, has_swept)) {
                let what = format!("{name} was stored at {}, and stays although nothing names it", object.since);
                return Err(violation(*id, ("GarbageCollected", what)));
            }
        }
        Ok(())
    }

    fn backlog(&self, image: &Image, topic: &Topic, partition: PartitionId) -> Option<String> {
        let end = self.replicas.end_of(partition);
        let Some(pointer) = image.remote_log(partition) else {
            return (end.0 > 0).then(|| "it has records, but no pointer".to_owned());
        };
        if pointer.end() < end {
            return Some(format!("records are committed up to {end}, but uploaded up to {}", pointer.end()));
        }

        let manifest = &pointer.manifest;
        let newer_bytes = manifest.total.bytes.saturating_sub(manifest.oldest.bytes);
        let is_expired = manifest.oldest.end <= pointer.start
            || topic.config.retention_bytes.is_some_and(|limit| newer_bytes >= limit);
        (manifest.root.is_some() && is_expired).then(|| format!("its manifest keeps an expired extent: {pointer:?}"))
    }
}

/// Whether brokers must find and delete an object. One that appears after a sweep stays until the next, and a retired
/// log is swept only once.
fn must_go(log: &UploadedLog, name: &str, object: &Object, has_swept: bool) -> bool {
    match log.retired_at {
        Some(retired_at) => object.since < retired_at && !object.may_be_missed,
        None if log.referenced.contains(name) => false,
        None => has_swept || log.ever_referenced.contains(name) && !object.may_be_missed,
    }
}
