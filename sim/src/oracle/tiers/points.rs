//! Checks every restore point that reaches the bucket, whether or not a run restores it.
//!
//! Properties:
//! * **PointComplete**: every object that the newest point needs is in the bucket, at every moment.
//! * **WholeTransactions**: a point has a committed transaction in all covered partitions, or in none. That includes
//!   the offsets that the transaction commits.
//! * **OffsetsWithinCut**: no group's offset in a point lies beyond the point's end of that partition.
//! * **PointsCatchUp**: after the heal, a point has all records of the tiered and the compacted topics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};

use highwater_core::config::BrokerConfig;
use highwater_core::ids::{PartitionId, TopicId};
use highwater_core::metadata::remote::PointId;
use highwater_core::metadata::{Image, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use highwater_core::remote::names;
use highwater_core::remote::point::{LogCopy, RestorePoint};
use highwater_wire::{GroupRecord, Uuid};

use super::journal::Visible;
use super::uploaded::UploadedLog;
use crate::options::MASTER_KEYS_LATER;
use crate::oracle::ledger::{BALANCES, COPIERS, COPIES, Entry, LEDGER, TOPICS};
use crate::oracle::replicas::Failure;
use crate::oracle::{Oracle, Violation};

/// The configuration of a node that has every master key.
static CONFIG: LazyLock<Arc<BrokerConfig>> = LazyLock::new(|| {
    let pairs = [("encryption.master.keys", MASTER_KEYS_LATER, "the oracle")];
    Arc::new(BrokerConfig::from_pairs(pairs).expect("the master keys are valid"))
});

/// The restore points that have reached the bucket, and the objects that must stay for them.
#[derive(Debug, Default)]
pub struct Points {
    /// By number.
    stored: BTreeMap<u64, RestorePoint>,
    /// The objects of the newest.
    pub needed: BTreeSet<String>,
}

/// The committed records of the topics that transactions and groups write, by topic and partition.
type Records<'a> = BTreeMap<&'a str, Vec<(PartitionId, Vec<Visible>)>>;

impl Oracle {
    /// Checks an object that is about to be stored, if it is a restore point.
    pub(super) fn maybe_note_point(&mut self, name: &str, bytes: &[u8]) -> Result<(), Failure> {
        let generation = self.images.newest().map_or(0, |image| image.bucket().generation);
        let id = names::point_number(generation, name).map(|number| PointId { generation, number });
        let Some(id) = id.filter(|id| names::point(*id) == name) else { return Ok(()) };
        let point = RestorePoint::from_object(id, bytes, &CONFIG.encryption.master_keys)
            .map_err(|error| ("PointComplete", format!("it is unreadable: {error}")))?;

        if let Some(log) =
            point.logs.iter().find(|log| start_of(log) > self.replicas.start_explained(log.partition()).0)
        {
            return Err(("RestoredPrefix", format!("it omits records that were never deleted: {log:?}")));
        }
        if self.tiers.points.stored.last_key_value().is_none_or(|(newest, _)| *newest < id.number) {
            self.tiers.points.needed = self.objects_of(&point).map_err(|(_, what)| ("PointComplete", what))?;
        }
        self.tiers.points.stored.insert(id.number, point);
        self.count("tier: restore point stored");
        Ok(())
    }

    /// Whether an object is a point that was stored before, under another master key.
    pub(super) fn is_rewrapped_point(&self, name: &str, bytes: &[u8]) -> bool {
        let masters = &CONFIG.encryption.master_keys;
        let Some(before) = self.tiers.points.stored.values().find(|point| names::point(point.id()) == name) else {
            return false;
        };
        let mut expected = before.clone();
        expected.rewrap(masters)
            && RestorePoint::from_object(before.id(), bytes, masters).is_ok_and(|point| point == expected)
    }

    /// The newest restore point in the bucket.
    pub fn newest_point(&self) -> Option<&RestorePoint> {
        self.tiers.points.stored.values().next_back()
    }

    /// Whether the bucket has a restore point.
    pub fn has_restore_point(&self) -> bool {
        !self.tiers.points.stored.is_empty()
    }

    /// Checks that the newest point is current, and with `has_swept` that all others are deleted.
    ///
    /// # Errors
    /// What is pending.
    pub fn judge_newest_point(&self, has_swept: bool) -> Result<(), Violation> {
        let Some(image) = self.images.newest() else { return Ok(()) };
        let newest = self.newest_point();
        let covered = image.topics().filter(|topic| topic.config.tier.is_some() || topic.config.cleanup_policy.compact);
        for id in covered.filter(|topic| *topic.name != *TRANSACTIONS_TOPIC).flat_map(|topic| topic.partition_ids()) {
            let cut = newest.and_then(|point| point.log(id)).map(|log| log.end);
            let end = self.replicas.end_of(id).0;
            if cut < Some(end) {
                let witness = format!("partition {id} ends at {end}, but in the point {newest:?} at {cut:?}");
                return Err(Violation { property: "PointsCatchUp", witness });
            }
        }

        let prefix = names::points_prefix(image.bucket().generation);
        match self.tiers.bucket.below(&prefix).find(|(name, _)| has_swept && !self.tiers.points.needed.contains(*name))
        {
            Some((name, _)) => Err(Violation { property: "GarbageCollected", witness: format!("{name} stays") }),
            None => Ok(()),
        }
    }

    /// Checks the cuts of all points, once every transaction has its markers.
    pub fn judge_cuts(&mut self) {
        let Some(image) = self.newest_image().filter(|_| self.has_restore_point()) else { return };
        let mut records = Records::new();
        for name in TOPICS.into_iter().chain([OFFSETS_TOPIC]) {
            let ids = image.topic(name).into_iter().flat_map(|topic| topic.partition_ids());
            records.insert(name, ids.map(|id| (id, self.visible_records(id))).collect());
        }

        let judged = self.tiers.points.stored.values().try_for_each(|point| {
            self.judge_cut(point, &image, &records).map_err(|failure| violation(&names::point(point.id()), failure))
        });
        self.note(judged);
    }

    /// The records of a partition that `read_committed` consumers could get.
    pub(super) fn visible_records(&mut self, id: PartitionId) -> Vec<Visible> {
        self.tiers.journals.get(&id).map(|journal| journal.visible(&mut self.codecs)).unwrap_or_default()
    }

    /// A point's objects, without those of the logs that begin with a deleted extent.
    pub fn objects_with_records(&self, point: &RestorePoint) -> Vec<String> {
        let mut point = point.clone();
        point.logs.retain(|log| log.pointer.as_ref().is_none_or(|pointer| pointer.start < pointer.manifest.oldest.end));
        self.objects_of(&point).map_or_else(|_| vec![names::point(point.id())], Vec::from_iter)
    }

    fn objects_of(&self, point: &RestorePoint) -> Result<BTreeSet<String>, Failure> {
        let mut objects: BTreeSet<String> = point.logs.iter().flat_map(LogCopy::piece_names).collect();
        if let Some(missing) = objects.iter().find(|name| self.tiers.bucket.find(name).is_none()) {
            return Err(("PointComplete", format!("its piece {missing} is not in the bucket")));
        }
        for pointer in point.logs.iter().filter_map(|log| log.pointer.as_ref()) {
            objects.append(&mut UploadedLog::objects_of(pointer, &self.tiers.bucket)?);
        }
        objects.insert(names::point(point.id()));
        Ok(objects)
    }

    fn judge_cut(&self, point: &RestorePoint, image: &Image, records: &Records<'_>) -> Result<(), Failure> {
        let offsets = committed_offsets(point, image, records);
        for ((group, id), offset) in offsets.iter().filter(|((_, id), _)| !self.replicas.has_lost_records(*id)) {
            if let Some(log) = point.log(*id).filter(|log| log.end < *offset) {
                let what = format!("group {group} is at {offset} in partition {id}, which is cut at {}", log.end);
                return Err(("OffsetsWithinCut", what));
            }
        }

        let mut included = BTreeMap::new();
        for (visible, is_included) in covered(point, &records[LEDGER]).chain(covered(point, &records[BALANCES])) {
            let transaction = entry_of(visible).transaction;
            if *included.entry(transaction).or_insert(is_included) != is_included {
                return Err(("WholeTransactions", format!("it has only a part of transaction {transaction}")));
            }
        }

        let mut consumed = BTreeSet::new();
        for (id, ledger) in &records[LEDGER] {
            let position = offsets.get(&(COPIERS.to_owned(), *id)).copied().unwrap_or(0);
            consumed.extend(ledger.iter().filter(|visible| visible.record.offset < position).map(entry_of));
        }
        match covered(point, &records[COPIES])
            .find(|(copy, is_included)| consumed.contains(&entry_of(copy)) != *is_included)
        {
            Some((copy, _)) => {
                Err(("WholeTransactions", format!("it has either the copy or the offset of {:?}", entry_of(copy))))
            }
            None => Ok(()),
        }
    }
}

/// A point's metadata.
pub(super) fn image_of(point: &RestorePoint) -> Image {
    point.image(Arc::clone(&CONFIG)).expect("all brokers have one version")
}

/// Where a log starts in a point.
pub(super) fn start_of(log: &LogCopy) -> i64 {
    log.pointer.as_ref().map_or(log.start, |pointer| pointer.start)
}

pub(super) fn violation(name: &str, (property, what): Failure) -> Violation {
    Violation { property, witness: format!("restore point {name}: {what}") }
}

/// The records of those partitions that a point covers, each with whether the point has it as committed.
fn covered<'a>(
    point: &'a RestorePoint,
    partitions: &'a [(PartitionId, Vec<Visible>)],
) -> impl Iterator<Item = (&'a Visible, bool)> {
    let cuts = partitions.iter().filter_map(|(id, records)| Some((point.log(*id)?.end, records)));
    cuts.flat_map(|(cut, records)| records.iter().map(move |visible| (visible, visible.committed_at < cut)))
}

/// The last offset that each group has committed for each partition, within a point.
fn committed_offsets(
    point: &RestorePoint,
    image: &Image,
    records: &Records<'_>,
) -> BTreeMap<(String, PartitionId), i64> {
    let mut offsets = BTreeMap::new();
    for (Visible { record, .. }, _) in covered(point, &records[OFFSETS_TOPIC]).filter(|(_, is_included)| *is_included) {
        if let Some(key) = &record.key
            && let Ok(Some(GroupRecord::OffsetCommit(key, Some(value)))) =
                GroupRecord::decode(key, record.value.as_ref())
            && let Some((id, _)) = image.partition_named((&key.topic, key.partition))
        {
            let topic = if value.topic_id == Uuid::ZERO { id.topic } else { TopicId(value.topic_id.0) };
            offsets.insert((key.group, PartitionId { topic, ..id }), value.offset);
        }
    }
    offsets
}

fn entry_of(visible: &Visible) -> Entry {
    Entry::of(visible.record.value.as_ref())
}
