//! The shape of each captured table as of the stream's position, and whether its topic lacks changes.
//!
//! A *shape* is a table's definition: its name, columns, key and partitions. A *migration* is a DDL statement, which
//! the connector's event trigger reports in the replication stream. A *survey* is a periodic read of the catalog. A
//! *gap* is a difference between a table and its topic that only a snapshot repairs.
//!
//! Each table has an offset of its own, which is committed with the records and written only when it changes. Shapes
//! come from the event trigger at their exact place in the stream, and from surveys of the catalog.

mod entry;
mod lineage;

use std::collections::{BTreeMap, BTreeSet};

use highwater_connect_api::{Result, SourceOffset, SourceOffsets, SourcePartition, WarningKind, Warnings};
use highwater_connect_capture::incremental::Incremental;
use highwater_connect_capture::{Common, ExcludedNames, Filter};
use serde_json::json;

pub use self::entry::{Entry, Migration};
use self::entry::{Gap, Selection};
pub use self::lineage::{Origins, has_excluded_origin};
use crate::pgoutput::{Begin, Lsn};
use crate::shape::Shape;
use crate::types::{UNKNOWN_KEY, sends_unknown};

/// The most tables that are remembered after they were dropped or are no longer captured.
const DEPARTED_MAX: usize = 1024;

/// The state of all captured tables, by OID.
pub struct History {
    prefix: String,
    /// The names of the connector's publications.
    publications: Vec<String>,
    entries: BTreeMap<u32, Entry>,
    /// The tables that are no longer captured. Their topics still have their rows.
    departed: BTreeMap<u32, Entry>,
    /// The tables whose offsets are not yet in a batch.
    changed: BTreeSet<u32>,
    /// The names whose gaps may have opened or closed since the last report.
    changed_gaps: BTreeSet<String>,
    /// Since the last report, by name: why a table's copies may have extra rows.
    extra_rows: BTreeMap<String, &'static str>,
    /// Since the last report: the tables whose topics have a column's values under another name.
    renamed_columns: BTreeSet<String>,
    /// Since the last report: the tables whose topics have their rows under another key.
    rekeyed: BTreeSet<String>,
    pub excluded_names: ExcludedNames,
}

impl History {
    pub fn load(prefix: &str, publications: Vec<String>, offsets: &SourceOffsets) -> Result<Self> {
        let mut entries = BTreeMap::new();
        for (_, offset) in offsets.iter().filter(|(partition, _)| Self::owns(prefix, partition)) {
            let entry = Entry::parse(offset)?;
            entries.insert(entry.shape.oid, entry);
        }
        let departed = entries.extract_if(.., |_, entry| entry.is_departed).collect();

        let with_gaps = entries.values().filter(|entry| entry.gap.is_some());
        let changed_gaps = with_gaps.map(|entry| entry.shape.qualified_name()).collect();
        Ok(Self {
            prefix: prefix.to_owned(),
            publications,
            entries,
            departed,
            changed: BTreeSet::new(),
            changed_gaps,
            extra_rows: BTreeMap::new(),
            renamed_columns: BTreeSet::new(),
            rekeyed: BTreeSet::new(),
            excluded_names: ExcludedNames::default(),
        })
    }

    /// Whether a source partition is that of a table.
    pub fn owns(prefix: &str, partition: &SourcePartition) -> bool {
        partition.fields().get("topic_prefix").is_some_and(|own| own == prefix)
    }

    pub fn entry(&self, oid: u32) -> Option<&Entry> {
        self.entries.get(&oid)
    }

    /// Notes a table's shape as of `lsn`, and what the way there has done to its rows. A survey has no `migration`.
    pub fn observe(&mut self, shape: Shape, lsn: Lsn, migration: Option<&Migration>, columns: &Filter) {
        let origins = self.origins(&shape.relation(|_| true), columns);
        self.record(shape, origins, lsn, migration, columns);
    }

    /// Adds a table that the first survey has found. Nothing says which of two such tables is the copy.
    pub fn adopt(&mut self, shape: Shape, lsn: Lsn, columns: &Filter) {
        let oid = shape.oid;
        if self.predecessor(oid, &shape.schema, &shape.name).is_some() {
            self.observe(shape, lsn, None, columns);
        } else {
            self.record(shape, Origins::new(), lsn, None, columns);
        }

        if let Some(entry) = self.entries.get_mut(&oid) {
            entry.write_count = None;
        }
    }

    fn record(
        &mut self,
        mut shape: Shape,
        origins: Origins,
        lsn: Lsn,
        migration: Option<&Migration>,
        columns: &Filter,
    ) {
        shape.listings.retain(|publication, _| self.publications.contains(publication));

        let oid = shape.oid;
        let known = self.entries.get(&oid);
        if let Some(entry) = known {
            shape.inherit(&entry.shape);
        }

        // The offsets must not have a value of an excluded column.
        let blank = Entry { origins, ..Entry::default() };
        let excluded = known.unwrap_or(&blank).excluded_columns(&shape, columns);
        for column in shape.columns.iter_mut().filter(|column| excluded.contains(&column.number)) {
            column.missing = None;
        }

        let is_stale = known.is_some_and(|entry| lsn < entry.since);
        let is_unchanged = migration.is_none() && known.is_some_and(|entry| entry.shape == shape);
        if is_stale || is_unchanged {
            return;
        }

        let has_new_name = known.is_none_or(|entry| !entry.has_name(&shape.schema, &shape.name));
        let predecessor = if has_new_name { self.predecessor(oid, &shape.schema, &shape.name) } else { None };
        let succession = predecessor.map(|entry| {
            if entry.shape.oid == oid { "it was not captured for a time" } else { "it has replaced another table" }
        });
        let removal = succession.or_else(|| known?.unlogged_removal(&shape, migration));
        let reason = match (succession, known) {
            (Some(reason), _) => Some(reason.to_owned()),
            (None, Some(entry)) => entry.unlogged_change(&shape, migration, columns),
            (None, None) => migration
                .filter(|migration| migration.has_rows && !migration.is_complete)
                .map(|_| "it had rows before it was captured".to_owned()),
        };

        // A table without a key has no copy by key, and one that waits for a snapshot has no rows in its topic.
        let has_copies = !shape.primary_key.is_empty() && migration.is_none_or(|migration| migration.has_rows);
        let sent = known.filter(|entry| has_copies && !entry.gap.as_ref().is_some_and(|gap| gap.is_initial));
        if reason.is_none() && sent.is_some_and(|entry| entry.renames_column(&shape, columns)) {
            self.renamed_columns.insert(shape.qualified_name());
        }

        if reason.is_none() && sent.is_some_and(|entry| entry.changes_key(&shape)) {
            self.rekeyed.insert(shape.qualified_name());
        }

        let had_identity = known.is_none_or(|entry| entry.shape.has_identity);
        let entry = self.replace(shape, lsn);
        entry.origins = blank.origins;
        if had_identity {
            entry.writes = migration.and_then(|migration| migration.writes.clone());
        }
        self.entries[&oid].add_excluded_names(&mut self.excluded_names, columns);

        if let Some(reason) = reason {
            self.note_gap(oid, &reason, false);
        }
        if let Some(reason) = removal {
            self.note_extra_rows(oid, reason);
        }
    }

    /// Notes how a table is published and filtered. Older records lack what a change of either adds.
    pub fn observe_selection(
        &mut self,
        oid: u32,
        memberships: Vec<u32>,
        unknown_types: &BTreeSet<u32>,
        common: &Common,
    ) {
        let Some(entry) = self.entries.get_mut(&oid) else { return };
        let selection = Selection {
            excluded_columns: entry.excluded_columns(&entry.shape, &common.columns),
            memberships,
            sends_unknown: Some(sends_unknown(&common.config)),
        };
        if entry.selection.as_ref() == Some(&selection) {
            return;
        }

        self.changed.insert(oid);
        let Some(earlier) = entry.selection.replace(selection.clone()) else { return };

        let is_captured =
            |number: &i16| entry.shape.column(*number).is_some() && !selection.excluded_columns.contains(number);
        let has_unknown = entry
            .shape
            .streamed()
            .any(|column| unknown_types.contains(&column.type_oid) && is_captured(&column.number));
        let has_sent_unknown = earlier.sends_unknown.unwrap_or_else(|| common.config.boolean(UNKNOWN_KEY));
        let gains_unknown = has_unknown && !has_sent_unknown && sends_unknown(&common.config);
        if gains_unknown || earlier.excluded_columns.iter().any(is_captured) {
            self.note_gap(oid, "a column is no longer excluded", false);
        }
        if earlier.memberships != selection.memberships {
            self.note_extra_rows(oid, "its entry in the publication has changed");
            self.note_gap(oid, "its entry in the publication has changed", false);
        }
    }

    /// Notes how a table is published through schemas. If one of the earlier ways has ended, changes may be missing.
    pub fn observe_schemas(&mut self, oid: u32, memberships: Vec<String>) {
        let Some(entry) = self.entries.get_mut(&oid) else { return };
        if entry.schema_memberships == memberships {
            return;
        }

        let is_interrupted = entry.schema_memberships.iter().any(|earlier| !memberships.contains(earlier));
        entry.schema_memberships = memberships;
        self.changed.insert(oid);
        if is_interrupted {
            let reason = "it or its schema has left the publication for a time";
            self.note_gap(oid, reason, false);
            self.note_extra_rows(oid, reason);
        }
    }

    /// Notes how many rows of a table were updated or deleted so far. `are_missed` says whether the stream lacks them.
    pub fn observe_writes(&mut self, oid: u32, count: u64, are_missed: bool) {
        let Some(entry) = self.entries.get_mut(&oid) else { return };
        let earlier = entry.write_count.replace(count);

        // The trigger may have reported a new identity since the count, and with it the gap.
        let are_missed = are_missed && !entry.shape.has_identity;
        let has_grown = earlier.is_some_and(|earlier| count > earlier);
        let has_missed_writes = are_missed && (entry.has_missed_writes || has_grown);
        if has_missed_writes != entry.has_missed_writes || are_missed && earlier != Some(count) {
            entry.has_missed_writes = has_missed_writes;
            self.changed.insert(oid);
        }
    }

    /// Notes that the WAL has an update or a delete of a table that had no replica identity at the last survey.
    pub fn note_missed_writes(&mut self, oid: u32) {
        if let Some(entry) = self.entries.get_mut(&oid).filter(|entry| !entry.shape.has_identity) {
            entry.has_missed_writes = true;
            self.changed.insert(oid);
        }
    }

    /// Notes that a snapshot reads the table from its first row. Returns whether its topic has outdated rows.
    pub fn begin_snapshot(&mut self, oid: u32, lsn: Lsn) -> bool {
        let Some(entry) = self.entries.get_mut(&oid) else { return false };
        self.changed.insert(oid);
        self.changed_gaps.insert(entry.shape.qualified_name());
        entry.since = entry.since.max(lsn);
        entry.gap.take().is_some_and(|gap| !gap.is_initial)
    }

    /// Notes that a table needs a new snapshot.
    pub fn note_gap(&mut self, oid: u32, reason: &str, is_initial: bool) {
        let Some(entry) = self.entries.get_mut(&oid) else { return };
        let is_initial = entry.gap.as_ref().map_or(is_initial, |gap| gap.is_initial);
        entry.gap = Some(Gap { reason: reason.to_owned(), is_initial, is_in_repair: false, is_reported: false });
        self.changed.insert(oid);
        self.changed_gaps.insert(entry.shape.qualified_name());
    }

    /// Notes that a table may have lost rows without records.
    pub fn note_extra_rows(&mut self, oid: u32, reason: &'static str) {
        if let Some(entry) = self.entries.get(&oid) {
            self.extra_rows.insert(entry.shape.qualified_name(), reason);
        }
    }

    pub fn shapes(&self) -> impl Iterator<Item = &Shape> {
        self.entries.values().map(|entry| &entry.shape)
    }

    /// The qualified names of all tables.
    pub fn names(&self) -> Vec<String> {
        self.shapes().map(Shape::qualified_name).collect()
    }

    /// Notes that an incremental snapshot reads the whole table from its first row.
    pub fn begin_repair(&mut self, oid: u32) {
        if let Some(gap) = self.entries.get_mut(&oid).and_then(|entry| entry.gap.as_mut()) {
            gap.is_in_repair = true;
            self.changed.insert(oid);
        }
    }

    /// Closes a table's gap, unless it is newer than the incremental snapshot that has ended.
    pub fn end_repair(&mut self, name: &str) {
        self.changed_gaps.insert(name.to_owned());
        for (oid, entry) in self.entries.iter_mut().filter(|(_, entry)| entry.shape.qualified_name() == name) {
            if entry.gap.take_if(|gap| gap.is_in_repair).is_some() {
                self.changed.insert(*oid);
            }
        }
    }

    /// Notes a truncation in the stream, which explains why the table's partitions have new files.
    pub fn note_truncation(&mut self, oid: u32, begin: &Begin) {
        let Some(entry) = self.entries.get_mut(&oid) else { return };
        if entry.since <= begin.commit && !entry.shape.partitions.is_empty() {
            entry.truncated_by = Some(begin.xid);
            entry.since = begin.commit;
            self.changed.insert(oid);
        }
    }

    /// Notes that a record has TOAST values that were read from the table before `lsn`.
    pub fn note_lookup(&mut self, oid: u32, lsn: Lsn) {
        if let Some(entry) = self.entries.get_mut(&oid) {
            entry.looked_up_at = Some(lsn);
            self.changed.insert(oid);
        }
    }

    /// Whether a [lookup](Self::note_lookup) may have seen the effects of a change at `lsn`.
    pub fn has_lookup_after(&self, oid: u32, lsn: Lsn) -> bool {
        self.entry(oid).and_then(|entry| entry.looked_up_at).is_some_and(|lookup| lsn < lookup)
    }

    /// Extends a table's interruption up to `lsn`. Its repair replaces the changes before that.
    pub fn interrupt(&mut self, oid: u32, lsn: Lsn) {
        if let Some(entry) = self.entries.get_mut(&oid) {
            entry.resumes_at = Some(lsn);
            self.changed.insert(oid);
        }
    }

    /// Whether a table is still [interrupted](Self::interrupt) at `lsn`.
    pub fn is_interrupted(&self, oid: u32, lsn: Lsn) -> bool {
        self.entry(oid).and_then(|entry| entry.resumes_at).is_some_and(|end| lsn < end)
    }

    /// Sets aside the tables that were no longer captured at `lsn`. `is_wanted` says whether the filters allow one.
    pub fn retain(&mut self, captured: &BTreeSet<u32>, lsn: Lsn, is_wanted: impl Fn(&Shape) -> bool) {
        let is_gone = |oid: &u32, entry: &mut Entry| entry.since < lsn && !captured.contains(oid);
        let gone: Vec<_> = self.entries.extract_if(.., is_gone).collect();
        for (oid, entry) in gone {
            let shape = entry.shape.clone();
            self.departed.insert(oid, Entry { is_departed: true, since: lsn, ..entry });
            self.changed.insert(oid);
            self.changed_gaps.insert(shape.qualified_name());

            // A successor was reported when it appeared, and its copies may be repaired by now.
            let is_successor = |entry: &Entry| {
                entry.shape.name == shape.name
                    && entry.shape.schema == shape.schema
                    && entry.former_table_names.is_empty()
            };
            if is_wanted(&shape) && !self.entries.values().any(is_successor) {
                self.extra_rows.insert(shape.qualified_name(), "it was dropped, renamed or unpublished");
            }
        }

        while self.departed.len() > DEPARTED_MAX
            && let Some((&oid, _)) = self.departed.iter().min_by_key(|(_, entry)| entry.since)
        {
            self.departed.remove(&oid);
            self.changed.insert(oid);
        }
    }

    /// Makes every shape older than the stream, which starts anew and perhaps on another server.
    pub fn rewind(&mut self) {
        for (oid, entry) in &mut self.entries {
            entry.since = Lsn(0);
            entry.selection = None;
            entry.looked_up_at = None;
            entry.resumes_at = None;
            entry.write_count = None;
            entry.schema_memberships.clear();
            entry.shape.storage = None;
            entry.shape.listings.clear();
            self.changed.insert(*oid);
        }
    }

    /// The tables that wait for their first snapshot and, if `repeats`, those that need another.
    pub fn unread(&self, repeats: bool) -> impl Iterator<Item = &Shape> {
        let is_due = move |entry: &&Entry| entry.gap.as_ref().is_some_and(|gap| gap.is_initial || repeats);
        self.entries.values().filter(is_due).map(|entry| &entry.shape)
    }

    /// Queues repairs, except for [unread](Self::unread) tables. It must precede [`Self::take_offsets`].
    pub fn report<W>(&mut self, repeats: bool, incremental: &mut Incremental<W>, warnings: &Warnings) {
        for (name, reason) in std::mem::take(&mut self.extra_rows) {
            incremental.note_extra_rows(&name, reason);
        }
        for name in std::mem::take(&mut self.renamed_columns) {
            incremental.note_renamed_column(&name);
        }
        for name in std::mem::take(&mut self.rekeyed) {
            incremental.note_new_key(&name);
        }
        if self.changed_gaps.is_empty() {
            return;
        }

        let mut closed = std::mem::take(&mut self.changed_gaps);
        for (oid, entry) in &mut self.entries {
            let Some(gap) = &mut entry.gap else { continue };
            let name = entry.shape.qualified_name();
            closed.remove(&name);
            if !gap.is_reported && !gap.is_initial && !repeats {
                let problem = format!("Table {name} has changed without records, since {}.", gap.reason);
                incremental.note_missing_rows(&name, &problem);
                gap.is_reported = true;
                self.changed.insert(*oid);
            }
        }
        for name in &closed {
            warnings.resolve(WarningKind::SnapshotNeeded, name);
        }
    }

    /// The offsets that have changed since the last call.
    pub fn take_offsets(&mut self) -> Vec<SourceOffset> {
        let changed = std::mem::take(&mut self.changed);
        let offset = |oid: u32| SourceOffset {
            partition: SourcePartition::new([("table", json!(oid)), ("topic_prefix", json!(self.prefix))]),
            offset: self.entries.get(&oid).or(self.departed.get(&oid)).map(Entry::print),
        };
        changed.into_iter().map(offset).collect()
    }

    /// Stores a table's new shape. A rename moves its warnings to the new name.
    fn replace(&mut self, shape: Shape, lsn: Lsn) -> &mut Entry {
        self.changed.insert(shape.oid);
        self.departed.remove(&shape.oid);
        let entry = self.entries.entry(shape.oid).or_insert_with(|| Entry {
            shape: shape.clone(),
            write_count: Some(0),
            ..Entry::default()
        });

        let old_name = entry.shape.qualified_name();
        if old_name != shape.qualified_name() {
            self.extra_rows.insert(old_name.clone(), "it was renamed");
            self.changed_gaps.insert(old_name);
            if let Some(gap) = &mut entry.gap {
                gap.is_reported = false;
            }
        }
        entry.set_shape(shape, lsn);
        entry
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shape::tests::shape;

    /// The history after each shape, which comes from the trigger if it has `writes`.
    fn after(steps: Vec<(Shape, Option<&str>)>) -> History {
        let mut history = History::load("db", Vec::new(), &SourceOffsets::new()).unwrap();
        history.observe(shape("ab"), Lsn(1), None, &Filter::default());
        for (shape, writes) in steps {
            let migration = Migration { has_rows: true, writes: writes.map(str::to_owned), ..Migration::default() };
            history.observe(shape, Lsn(2), writes.map(|_| &migration), &Filter::default());
        }
        history
    }

    #[test]
    fn a_snapshot_is_needed_only_if_changes_may_be_missing() {
        let keyless = || Shape { has_identity: false, ..shape("ab") };
        for (steps, gaps) in [
            (vec![(shape("axc"), None)], 0),
            (vec![(shape("a-b"), Some("7:0"))], 0),
            (vec![(shape("a-b"), None)], 1),
            (vec![(keyless(), Some("7:0")), (shape("ab"), Some("7:0"))], 0),
            (vec![(keyless(), Some("7:0")), (keyless(), Some("7:1")), (shape("ab"), Some("7:1"))], 1),
            (vec![(keyless(), None), (shape("ab"), None)], 1),
        ] {
            assert_eq!(after(steps.clone()).unread(true).count(), gaps, "{steps:?}");
        }
    }

    #[test]
    fn an_incremental_snapshot_closes_only_a_gap_that_is_older() {
        let mut history = after(vec![(shape("a-b"), None)]);
        history.begin_repair(0);
        history.note_gap(0, "it was rewritten", false);
        history.end_repair("public.t");
        assert_eq!(history.unread(true).count(), 1);

        history.begin_repair(0);
        history.end_repair("public.t");
        assert_eq!(history.unread(true).count(), 0);
    }

    #[test]
    fn gaps_and_former_names_survive_a_restart() {
        let offsets = after(vec![(Shape { name: "renamed".to_owned(), ..shape("x-b") }, None)]).take_offsets();
        let stored = offsets.into_iter().map(|offset| (offset.partition, offset.offset.unwrap())).collect();
        let mut history = History::load("db", Vec::new(), &stored).unwrap();

        assert_eq!(history.entry(0).unwrap().names(1).collect::<Vec<_>>(), ["a", "x"]);
        assert_eq!(history.entry(0).unwrap().table_names(), ["public.renamed", "public.t"]);
        assert!(history.begin_snapshot(0, Lsn(3)));
        assert_eq!(history.unread(true).count(), 0);
    }
}
