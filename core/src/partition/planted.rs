//! The [planted bugs](crate::planted) of partitions that need more code than a skipped guard.

#![allow(clippy::disallowed_types, clippy::disallowed_methods, reason = "two of the bugs are just that")]

use std::collections::{BTreeMap, HashMap};
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use highwater_wire::Records;
use highwater_wire::fetch::FetchResponse;
use highwater_wire::records::{BatchHeader, Batches};

use super::{Assignment, Partitions, directory};
use crate::disk::{Disk, LogPath};
use crate::ids::{BrokerId, PartitionId, PartitionIndex, TopicId};
use crate::log::History;
use crate::outbox::Outbox;
use crate::planted::{self, Bug};
use crate::time::{Now, WallMs};

impl Partitions {
    /// Appends records that came from a former leader.
    pub(super) fn maybe_apply_late(&mut self, now: Now, sender: BrokerId, response: &FetchResponse, out: &mut Outbox) {
        for topic in &response.responses {
            for data in &topic.partitions {
                let id = PartitionId { topic: TopicId(topic.topic_id.0), index: PartitionIndex(data.partition_index) };
                let leader = self.replicas.followers.get(&id).and_then(|follower| follower.replica.state.leader);
                if let Records::Inline(records) = &data.records
                    && !records.is_empty()
                    && leader.is_some_and(|leader| leader != sender)
                    && planted::is(Bug::LateFetchApplied)
                {
                    self.fetch_applier().append_fetched(now, id, records, &History::default(), out);
                }
            }
        }
    }

    /// Whether the directory of a deleted topic's partition stays where it is.
    pub(super) fn keeps_for_namesake(&mut self, id: PartitionId, out: &mut Outbox) -> bool {
        let is_deleted = self.image.as_ref().is_some_and(|image| image.partition(id).is_none());
        let keeps = is_deleted && planted::is(Bug::NamesakeTakesLog);
        if keeps {
            self.cleaning.stop_compaction_of(id, &mut self.replicas, out);
            self.durability.truncations_mut().begin_removal(id, None, Vec::new(), &mut self.replicas.syncs);
        }
        keeps
    }
}

/// Takes over a directory that differs from `path` in the topic's id alone.
pub(super) fn maybe_inherit(path: &LogPath, disk: &mut dyn Disk) {
    // Listing is a disk call, which changes the simulation run. The bug was already counted as reached when the topic
    // was deleted.
    if !planted::is_chosen(Bug::NamesakeTakesLog) {
        return;
    }
    let readable = |name: &str| name.rsplit_once('.').map(|(readable, _)| readable.to_owned());
    let root = LogPath::root().join(directory::PARTITIONS);
    let mut entries = disk.list(&root).unwrap_or_default();
    entries.retain(|entry| readable(&entry.name) == readable(path.name()));
    if let [namesake] = &entries[..]
        && namesake.name != path.name()
    {
        _ = disk.rename(&root.join(&namesake.name), path);
    }
}

/// Two fetched batches of one epoch in the other order. Offsets lie outside of a batch's checksum.
pub(super) fn maybe_swap(records: Bytes) -> Bytes {
    let mut batches = Batches(records.clone()).map_while(Result::ok);
    let [Some((first, one)), Some((second, other)), None] = std::array::from_fn(|_| batches.next()) else {
        return records;
    };
    if first.partition_leader_epoch != second.partition_leader_epoch || !planted::is(Bug::OffsetsSwapped) {
        return records;
    }
    let second = BatchHeader { base_offset: first.base_offset, ..second };
    let first = BatchHeader { base_offset: second.next_offset(), ..first };
    [&second.to_bytes(), &other[BatchHeader::LEN..], &first.to_bytes(), &one[BatchHeader::LEN..]].concat().into()
}

/// The partitions of a shard in the order of a hash table.
pub(super) fn maybe_hashed(assigned: BTreeMap<PartitionId, Assignment>) -> Vec<(PartitionId, Assignment)> {
    match planted::is(Bug::HashMapIterated) {
        true => assigned.into_iter().collect::<HashMap<_, _>>().into_iter().collect(),
        false => assigned.into_iter().collect(),
    }
}

/// A time whose last bit is that of the real clock.
pub(super) fn maybe_real(wall: WallMs) -> WallMs {
    if !planted::is(Bug::ClockRead) {
        return wall;
    }
    let real = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    WallMs(wall.0 - i64::from(real.subsec_millis() % 2))
}
