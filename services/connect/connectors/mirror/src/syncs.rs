//! Offset syncs, which say where a source partition's records are in the target, and the translation with them.
//!
//! A sync pairs a partition's end offsets in both clusters after one transaction. Its *run* is the number of records
//! before that end which are known to be contiguous in the target.
//!
//! Invariants:
//! * A translated offset is never past the copy of a record at or after the original offset.
//! * It is exact at a sync, and within a sync's run if the source has no gap between the offset and the sync.
//! * A sync applies only to the incarnation of the target topic that it was written for.
//!
//! A record begins like Java's. Its key also has a slot, so that compaction keeps a history that thins out with age:
//! what a group repeats is a fraction of its lag. Its value also has the run, the target topic's id, the first source
//! offset that the sync adds, and the source topic's id.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::{Buf, BufMut};
use highwater_base::ids::PartitionIndex;
use highwater_client_machine::OutgoingRecord;
use highwater_connect_api::TopicPartition;
use highwater_wire::Uuid;

use crate::format::{put_partition, take_partition};
use crate::replica::TopicIds;

/// How many syncs compaction keeps for each power of two.
const SLOTS_PER_LEVEL: i64 = 8;
/// How many recent syncs are kept besides, of all partitions together, and the bounds of one partition's share.
const RECENT_TOTAL: usize = 500_000;
const RECENT_MIN: usize = 16;
const RECENT_MAX: usize = 16_384;
/// How many rewinds are kept of one partition.
const REWINDS_MAX: usize = 16;

/// Every record of the source partition from `source_end` on is copied to `target_end` or later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OffsetSync {
    pub source_end: i64,
    pub target_end: i64,
    /// How many offsets directly before `target_end` are known to hold the last records before `source_end`.
    pub run: i64,
}

impl OffsetSync {
    /// The sync after a transaction that was given `count` records. `previous` is the one before it, if that is known.
    pub fn after(previous: Option<Self>, source_end: i64, target_end: i64, count: i64) -> Self {
        // The last transaction's marker has an offset. Anything else in between could be in the middle of these.
        let start = previous.map_or(0, |previous| previous.target_end + 1);
        Self { source_end, target_end, run: if target_end - start == count { count } else { 0 } }
    }

    /// The sync as a record. `source_start` is the offset of the first record that it adds.
    pub fn record(self, topic: &Arc<str>, source: &TopicPartition, source_start: i64, ids: TopicIds) -> OutgoingRecord {
        let mut key = Vec::new();
        put_partition(&mut key, source);
        key.put_u16(slot(source_start, self.source_end));

        // Java's two fields are the offsets of the last record.
        let mut value = Vec::new();
        value.put_i64(self.source_end - 1);
        value.put_i64(self.target_end - 1);
        value.put_i64(self.run);
        value.put_u128(ids.target.0);
        value.put_i64(source_start);
        value.put_u128(ids.source.0);

        OutgoingRecord {
            topic: Arc::clone(topic),
            partition: Some(PartitionIndex(0)),
            key: Some(key.into()),
            value: Some(value.into()),
            ..Default::default()
        }
    }

    /// The highest target offset that this sync proves safe for a source offset.
    fn bound(self, offset: i64) -> Option<i64> {
        // Each source offset has at most one record, so going back as far in the target passes them all.
        let back = self.source_end.saturating_sub(offset).max(0);
        (back <= self.run).then(|| self.target_end.saturating_sub(back))
    }
}

/// The slot of the sync for these source offsets. Compaction keeps the last sync in each slot.
///
/// The level is the highest power of two whose multiple the offsets have reached. Each level's slots are used in turn.
fn slot(source_start: i64, source_end: i64) -> u16 {
    let level = (source_start ^ source_end).checked_ilog2().unwrap_or(0);
    let turn = (source_end >> level >> 1).rem_euclid(SLOTS_PER_LEVEL);
    (i64::from(level) * SLOTS_PER_LEVEL + turn) as u16
}

/// The stretch between the two syncs around a source offset. It is empty in the target if no later sync exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Interval {
    pub source_start: i64,
    pub target_start: i64,
    pub target_end: i64,
    /// Whether neither cluster has a gap in it, so that the syncs translate its offsets exactly.
    pub is_dense: bool,
}

/// The syncs that have been read, by source partition.
#[derive(Debug, Default)]
pub(crate) struct Syncs(BTreeMap<TopicPartition, History>);

/// The syncs of one source partition, for one incarnation of its copy.
#[derive(Debug, Default)]
struct History {
    target: Uuid,
    slots: BTreeMap<u16, OffsetSync>,
    recent: VecDeque<OffsetSync>,
    /// The source topic of the newest sync, if that names it.
    source: Option<Uuid>,
    /// Where the task has gone back in the source, as after a reset or in a new topic. The newest is first.
    rewinds: VecDeque<OffsetSync>,
}

impl History {
    fn syncs(&self) -> impl Iterator<Item = &OffsetSync> + Clone {
        self.slots.values().chain(&self.recent)
    }

    /// Takes the origin of the next sync.
    fn maybe_rewind(&mut self, source_start: i64, source: Uuid) {
        let is_recreated = self.source.replace(source).is_some_and(|earlier| earlier != source);
        let source_end = if is_recreated { 0 } else { source_start };
        let Some(last) = self.recent.front().filter(|last| source_end < last.source_end) else { return };

        self.rewinds.retain(|rewind| rewind.source_end < source_end);
        self.rewinds.push_front(OffsetSync { source_end, target_end: last.target_end, run: 0 });
        self.rewinds.truncate(REWINDS_MAX);
    }

    /// Whether the task has gone back to before a sync since it has written it.
    fn is_rewound(&self, sync: &OffsetSync) -> bool {
        self.rewinds.iter().any(|rewind| sync.target_end <= rewind.target_end && sync.source_end > rewind.source_end)
    }
}

impl Interval {
    fn around<'a>(offset: i64, syncs: impl Iterator<Item = &'a OffsetSync> + Clone) -> Self {
        let before = syncs.clone().filter(|sync| sync.source_end <= offset).max_by_key(|sync| sync.target_end);
        let source_start = before.map_or(0, |sync| sync.source_end);
        let target_start = before.map_or(0, |sync| sync.target_end);

        let after = syncs.filter(|sync| sync.target_end > target_start).min_by_key(|sync| sync.target_end);
        Self {
            source_start,
            target_start,
            target_end: after.map_or(target_start, |sync| sync.target_end),
            is_dense: after.is_some_and(|sync| sync.source_end.saturating_sub(sync.run) == source_start),
        }
    }
}

impl Syncs {
    /// Adds the next record of the topic. Returns `None` for one of another format, such as Java's.
    pub fn add(&mut self, mut key: &[u8], mut value: &[u8]) -> Option<()> {
        let partition = take_partition(&mut key)?;
        let slot = key.try_get_u16().ok()?;

        let source_end = value.try_get_i64().ok()?.checked_add(1)?;
        let target_end = value.try_get_i64().ok()?.checked_add(1)?;
        let run = value.try_get_i64().ok()?;
        let target = Uuid(value.try_get_u128().ok()?);

        let recent_max = (RECENT_TOTAL / self.0.len().max(1)).clamp(RECENT_MIN, RECENT_MAX);
        let history = self.0.entry(partition).or_default();
        if history.target != target {
            *history = History { target, ..History::default() };
        }

        // Stored syncs may end with the target topic's id.
        if let (Ok(source_start), Ok(source)) = (value.try_get_i64(), value.try_get_u128()) {
            history.maybe_rewind(source_start, Uuid(source));
        }

        let sync = OffsetSync { source_end, target_end, run };
        history.slots.insert(slot, sync);
        history.recent.push_front(sync);
        history.recent.truncate(recent_max);
        Some(())
    }

    /// The offset in the topic `target` at which a group continues; `None` if only the start is safe.
    pub fn translate(&self, source: &TopicPartition, offset: i64, target: Uuid) -> Option<i64> {
        self.history(source, target)?.syncs().filter_map(|sync| sync.bound(offset)).max()
    }

    /// The interval of a source offset in the topic `target`.
    pub fn interval(&self, source: &TopicPartition, offset: i64, target: Uuid) -> Interval {
        Interval::around(offset, self.history(source, target).into_iter().flat_map(History::syncs))
    }

    /// The interval in which the record at a source offset is copied for the last time, as far as is known.
    pub fn last_interval(&self, source: &TopicPartition, offset: i64, ids: TopicIds) -> Interval {
        let Some(history) = self.history(source, ids.target) else { return Interval::default() };
        if history.source.is_some_and(|source| source != ids.source) {
            // All that the copy has is from an earlier topic.
            let end = history.recent.front().map_or(0, |last| last.target_end);
            return Interval { target_start: end, target_end: end, ..Interval::default() };
        }

        Interval::around(offset, history.syncs().filter(|sync| !history.is_rewound(sync)).chain(&history.rewinds))
    }

    /// The offset in the topic `target` from which records below a source offset were last copied again.
    pub fn last_rewind(&self, source: &TopicPartition, offset: i64, target: Uuid) -> Option<i64> {
        let rewinds = &self.history(source, target)?.rewinds;
        rewinds.iter().find(|rewind| rewind.source_end < offset).map(|rewind| rewind.target_end)
    }

    /// The number after a topic's highest partition that has a sync.
    pub fn partition_count(&self, topic: &str) -> i32 {
        let [first, last] = [0, i32::MAX].map(|index| TopicPartition::new(topic, PartitionIndex(index)));
        self.0.range(first..=last).next_back().map_or(0, |(partition, _)| partition.index.0.saturating_add(1))
    }

    fn history(&self, source: &TopicPartition, target: Uuid) -> Option<&History> {
        self.0.get(source).filter(|history| history.target == target)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TARGET: Uuid = Uuid(7);
    const IDS: TopicIds = TopicIds { source: Uuid(3), target: TARGET };

    fn orders() -> TopicPartition {
        TopicPartition::new("orders", PartitionIndex(2))
    }

    /// A target partition, and the syncs' topic.
    #[derive(Default)]
    struct Copy {
        /// The source offset at each target offset; `None` for a marker, or an aborted or foreign record.
        log: Vec<Option<i64>>,
        records: Vec<OutgoingRecord>,
        last: Option<OffsetSync>,
    }

    impl Copy {
        /// Commits the copies of these source offsets, with a foreign record in the place of each `None`.
        fn commit(&mut self, offsets: &[Option<i64>]) {
            let copied: Vec<i64> = offsets.iter().flatten().copied().collect();
            self.log.extend(offsets);
            let (source_end, target_end) = (copied.last().unwrap() + 1, self.log.len() as i64);
            let sync = OffsetSync::after(self.last, source_end, target_end, copied.len() as i64);
            self.records.push(sync.record(&"syncs".into(), &orders(), copied[0], IDS));
            self.last = Some(sync);
            self.log.push(None);
        }

        fn compact(&mut self) {
            let newest: BTreeMap<_, _> = self.records.iter().enumerate().map(|(at, it)| (it.key.clone(), at)).collect();
            let kept = self.records.iter().enumerate().filter(|(at, it)| newest[&it.key] == *at);
            self.records = kept.map(|(_, record)| record.clone()).collect();
        }

        fn syncs(&self) -> Syncs {
            let mut syncs = Syncs::default();
            for record in &self.records {
                syncs.add(record.key.as_ref().unwrap(), record.value.as_ref().unwrap()).unwrap();
            }
            syncs
        }

        /// How many records a group at this source offset skips and repeats in the target.
        fn errors(&self, syncs: &Syncs, offset: i64) -> (usize, usize) {
            let (before, after) = self.log.split_at(syncs.translate(&orders(), offset, TARGET).unwrap_or(0) as usize);
            let skipped = before.iter().flatten().filter(|source| **source >= offset).count();
            (skipped, after.iter().flatten().filter(|source| **source < offset).count())
        }
    }

    fn dense(transactions: i64, size: i64) -> Copy {
        let mut copy = Copy::default();
        for first in (0..transactions).map(|number| number * size) {
            copy.commit(&(first..first + size).map(Some).collect::<Vec<_>>());
        }
        copy
    }

    #[test]
    fn every_offset_of_a_source_without_gaps_is_translated_exactly() {
        let copy = dense(20, 7);
        let syncs = copy.syncs();
        (0..=140).for_each(|offset| assert_eq!(copy.errors(&syncs, offset), (0, 0), "offset {offset}"));
    }

    #[test]
    fn nothing_is_skipped_despite_gaps_aborts_restarts_and_foreign_records() {
        for seed in 0..200_u64 {
            let mut state = seed;
            let mut below = |bound: u64| {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                (state >> 33) % bound
            };
            let (mut copy, mut next) = (Copy::default(), below(50) as i64);
            for _ in 0..12 {
                let mut offsets = Vec::new();
                for _ in 0..=below(6) {
                    offsets.extend((below(15) == 0).then_some(None));
                    next += i64::from(below(4) == 0) * below(5) as i64;
                    offsets.push(Some(next));
                    next += 1;
                }
                copy.commit(&offsets);
                if below(6) == 0 {
                    copy.log.extend(vec![None; below(4) as usize]);
                    copy.last = None;
                }
            }
            let syncs = copy.syncs();
            (0..next).for_each(|offset| assert_eq!(copy.errors(&syncs, offset).0, 0, "seed {seed}, offset {offset}"));
            for offset in (0..next).filter(|offset| syncs.interval(&orders(), *offset, TARGET).is_dense) {
                assert_eq!(copy.errors(&syncs, offset), (0, 0), "seed {seed}, offset {offset}");
            }
            assert_eq!([next, next + 1].map(|end| copy.errors(&syncs, end)), [(0, 0); 2], "seed {seed}");
        }
    }

    #[test]
    fn after_compaction_a_group_repeats_at_most_a_quarter_of_its_lag() {
        let mut copy = dense(5_000, 3);
        copy.compact();
        assert!(copy.records.len() < 100, "{}", copy.records.len());
        let syncs = copy.syncs();
        for offset in (0..=15_000).step_by(250) {
            let (skipped, repeated) = copy.errors(&syncs, offset);
            assert!(skipped == 0 && repeated as i64 <= (15_000 - offset) / 4, "{offset}: {skipped}, {repeated}");
        }
    }

    #[test]
    fn the_last_interval_follows_a_reset_and_a_new_source_topic() {
        let bounds = |copy: &Copy, offset, ids| {
            let interval = copy.syncs().last_interval(&orders(), offset, ids);
            (interval.source_start, interval.target_start..interval.target_end)
        };

        let mut copy = dense(3, 2);
        assert_eq!(bounds(&copy, 3, IDS), (2, 2..5));
        assert_eq!(bounds(&copy, 3, TopicIds { source: Uuid(4), ..IDS }), (0, 8..8));

        copy.commit(&[Some(2), Some(3)]);
        assert_eq!([1, 3, 5].map(|offset| bounds(&copy, offset, IDS)), [(0, 0..2), (2, 8..11), (4, 11..11)]);
        assert_eq!([2, 3].map(|offset| copy.syncs().last_rewind(&orders(), offset, TARGET)), [None, Some(8)]);
    }

    #[test]
    fn syncs_for_a_deleted_target_topic_and_those_of_java_are_not_used() {
        let copy = dense(1, 5);
        assert_eq!([TARGET, Uuid(8)].map(|target| copy.syncs().translate(&orders(), 5, target)), [Some(5), None]);
        let (key, value) = (copy.records[0].key.clone().unwrap(), copy.records[0].value.clone().unwrap());
        assert_eq!(key[..12], *b"\0\x06orders\0\0\0\x02");
        assert_eq!(Syncs::default().add(&key[..12], &value[..16]), None);
    }
}
