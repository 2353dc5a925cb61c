//! Deletes the stale rows of a push query's captured tables, once a partition is scanned past a repair.

use std::collections::{BTreeMap, BTreeSet};

use highwater_sql_syntax::{Error, Result};
use highwater_streams_engine::{RawRecord, Repair, SourcePosition};

use super::{Extent, PushQuery, needs_earlier_rows};
use crate::topics::Cursor;
use crate::topology::scattered_change;
use crate::{Plan, Platform, Source};

const REFRESH_INTERVAL_MS: u64 = 1000;
/// No query shows a change with this offset.
const BEFORE_START: i64 = -1;

/// What a push query knows about repairs.
pub(super) struct RepairState<'a> {
    /// The captured tables by topic, each with its topic's id.
    tables: BTreeMap<&'a str, (&'a Source, u128)>,
    /// The ids of the repairs that precede the start of a query from now.
    earlier: BTreeSet<i64>,
    /// The id of the last one that is applied, by the index of a partition.
    applied: BTreeMap<usize, i64>,
    refreshed_at_ms: i64,
}

impl<'a> RepairState<'a> {
    pub fn new(plan: &'a Plan, extent: Extent, platform: &dyn Platform) -> Result<Self> {
        let services = platform.services();
        let mut tables = BTreeMap::new();
        let mut earlier = BTreeSet::new();
        for source in plan.root.sources().into_iter().filter(|source| source.value.encoding.is_debezium()) {
            tables.insert(source.topic.as_str(), (source, platform.topic_id(&source.topic)?));
            services.repairs.refresh(platform)?;
            services.repairs.check_readable(source)?;
            if extent == Extent::FromNow {
                earlier.extend(services.repairs.ids(&source.topic));
            }
        }
        Ok(Self { tables, earlier, applied: BTreeMap::new(), refreshed_at_ms: services.environment.now_ms() })
    }
}

impl PushQuery<'_> {
    /// Looks for new repairs now and then, since a truncation leaves its topic without a record.
    pub(super) fn review_repairs(&mut self) -> Result<()> {
        let now_ms = self.now_ms();
        let is_due = now_ms.abs_diff(self.repairs.refreshed_at_ms) >= REFRESH_INTERVAL_MS;
        if !is_due || self.repairs.tables.is_empty() {
            return Ok(());
        }
        self.repairs.refreshed_at_ms = now_ms;

        let repairs = &self.platform.services().repairs;
        repairs.refresh(self.platform)?;
        for (table, _) in self.repairs.tables.values() {
            repairs.check_readable(table)?;
        }

        for index in 0..self.merge.input_count() {
            if self.repairs.tables.contains_key(self.subscription.partitions[index].topic) {
                self.enqueue(index, &[])?;
            }
        }
        Ok(())
    }

    /// The last repair whose records in a partition precede `next_offset`.
    fn find_repair(&self, index: usize, next_offset: i64) -> Option<Repair> {
        let Cursor { topic, partition, .. } = self.subscription.partitions[index];
        let (table, topic_id) = *self.repairs.tables.get(topic)?;
        self.platform.services().repairs.find(table, SourcePosition { topic_id, partition, next_offset })
    }

    /// Adds the deletions of a new repair to `rows`, for a partition that is scanned up to `next_offset`.
    pub(super) fn maybe_repair(&mut self, index: usize, next_offset: i64, rows: &mut Vec<RawRecord>) -> Result<()> {
        let Cursor { topic, partition, .. } = self.subscription.partitions[index];
        let Some(repair) = self.find_repair(index, next_offset).filter(|repair| repair.begin > 0) else {
            return Ok(());
        };
        if self.repairs.applied.insert(index, repair.id) == Some(repair.id) {
            return Ok(());
        }

        let offset = if self.repairs.earlier.contains(&repair.id) { BEFORE_START } else { next_offset };
        let is_needed = self.merge.is_shown(index, offset) || needs_earlier_rows(&self.planned.plan);
        let mut stale = match self.captured.repair(index, &repair) {
            Ok(stale) => stale,
            Err(_) if !is_needed => Vec::new(),
            Err(problem) => return Err(Error::new(problem)),
        };

        // A key has moved to another partition if some were added.
        let partitions = self.subscription.partitions.iter().enumerate();
        let siblings: Vec<_> = partitions.filter(|(_, other)| other.topic == topic).map(|(index, _)| index).collect();
        stale.retain(|key| siblings.iter().all(|other| self.captured.row(*other, key).is_none()));

        let timestamp = self.captured.time_of(index).max(repair.time);
        let change = self.scattered_tables.contains(topic).then(|| scattered_change(None, partition, i64::MAX));
        let value = change.map(|row| row.to_bytes().into());
        for key in stale {
            rows.push(RawRecord {
                offset,
                timestamp,
                key: key.map(Into::into),
                value: value.clone(),
                headers: Vec::new(),
            });
        }
        Ok(())
    }
}
