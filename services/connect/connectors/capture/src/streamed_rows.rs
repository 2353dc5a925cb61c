//! The rows that the stream has inserted ahead of the first snapshot, which must not send them again.
//!
//! * A row is remembered only while the stream sends all of its changes. Forgetting one repeats it, and loses nothing.
//! * The digests of the keys are committed with the records, in pages that each have an offset of their own.
//! * A deleted row frees its slot, so an outbox that is cleaned up needs few.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use highwater_connect_api::{Object, SourceOffset, SourceOffsets, SourcePartition, WarningKind, Warnings};
use ring::digest::{SHA256, digest};
use serde_json::json;

/// Bounds the offsets to about 11 MB.
const SLOTS_MAX: usize = 500_000;
const PAGE_SLOTS: usize = 128;
const DIGEST_BYTES: usize = 16;
const FREE: Digest = [0; DIGEST_BYTES];

type Digest = [u8; DIGEST_BYTES];

/// The remembered rows of all tables. The connector chooses the texts that identify a table and a row.
pub struct StreamedRows {
    prefix: String,
    warnings: Warnings,
    tables: BTreeMap<String, Slots>,
    /// The slots of all tables, with the free ones.
    slot_count: usize,
    changed_pages: BTreeSet<(String, usize)>,
}

#[derive(Default)]
struct Slots {
    digests: Vec<Digest>,
    used: BTreeMap<Digest, usize>,
    free: BTreeSet<usize>,
}

impl StreamedRows {
    /// Reads the pages of the connector with this `topic.prefix`.
    pub fn load(prefix: &str, offsets: &SourceOffsets, warnings: Warnings) -> Self {
        let mut tables = BTreeMap::<String, Slots>::new();
        for (partition, offset) in offsets {
            let Some((table, page)) = page_of(prefix, partition) else { continue };
            let bytes = offset.get("keys").and_then(|keys| BASE64_STANDARD.decode(keys.as_str()?).ok());
            tables.entry(table).or_default().load(page, &bytes.unwrap_or_default());
        }

        let slot_count = tables.values().map(|slots| slots.digests.len()).sum();
        Self { prefix: prefix.to_owned(), warnings, tables, slot_count, changed_pages: BTreeSet::new() }
    }

    /// Whether a source partition is that of a page.
    pub fn owns(prefix: &str, partition: &SourcePartition) -> bool {
        page_of(prefix, partition).is_some()
    }

    /// Whether any row of a table is remembered.
    pub fn has_table(&self, table: &str) -> bool {
        self.tables.get(table).is_some_and(|slots| !slots.used.is_empty())
    }

    /// Whether the stream has sent a row's insert.
    pub fn contains(&self, table: &str, row: &str) -> bool {
        self.tables.get(table).is_some_and(|slots| slots.used.contains_key(&digest_of(row)))
    }

    /// Remembers a row, or warns if there are too many. `name` is the table's name in the warning.
    pub fn insert(&mut self, table: &str, name: &str, row: &str) {
        let digest = digest_of(row);
        let slots = self.tables.entry(table.to_owned()).or_default();
        if slots.used.contains_key(&digest) {
            return;
        }
        if slots.free.is_empty() && self.slot_count < SLOTS_MAX {
            slots.add_page();
            self.slot_count += PAGE_SLOTS;
        }

        let Some(slot) = slots.free.pop_first() else {
            return self.warn_of_repeats(name, &format!("the connector remembers only {SLOTS_MAX} such rows"));
        };
        slots.digests[slot] = digest;
        slots.used.insert(digest, slot);
        self.changed_pages.insert((table.to_owned(), slot / PAGE_SLOTS));
    }

    /// Forgets a row that is deleted.
    pub fn remove(&mut self, table: &str, row: &str) {
        let Some(slots) = self.tables.get_mut(table) else { return };
        let Some(slot) = slots.used.remove(&digest_of(row)) else { return };
        slots.digests[slot] = FREE;
        slots.free.insert(slot);
        self.changed_pages.insert((table.to_owned(), slot / PAGE_SLOTS));
    }

    /// Lets the snapshot send all rows of a table, because they may have changed without records.
    pub fn invalidate(&mut self, table: &str, name: &str) {
        if self.has_table(table) {
            self.warn_of_repeats(name, "the table was altered meanwhile");
            self.retain(|other| other != table);
        }
    }

    /// Forgets all tables but those for which `is_needed` is true.
    pub fn retain(&mut self, is_needed: impl Fn(&str) -> bool) {
        for (table, slots) in self.tables.extract_if(.., |table, _| !is_needed(table)) {
            self.slot_count -= slots.digests.len();
            self.changed_pages.extend((0..slots.digests.len() / PAGE_SLOTS).map(|page| (table.clone(), page)));
        }
    }

    /// Reports that a row may have both an insert and a record of the snapshot.
    pub fn warn_of_repeats(&self, name: &str, reason: &str) {
        let message = format!(
            "Rows that were inserted into {name} during the first snapshot may be sent twice, since {reason}. Copies \
             that store rows by key are not affected. Give a SQL sink insert.mode=upsert, let the consumers of an \
             outbox ignore an id that they know, and acknowledge this warning."
        );
        self.warnings.raise_lasting(WarningKind::WeakDelivery, &format!("repeats in {name}"), message);
    }

    /// The offsets of the pages that have changed since the last call.
    pub fn take_offsets(&mut self) -> Vec<SourceOffset> {
        let mut offsets = Vec::new();
        for (table, page) in std::mem::take(&mut self.changed_pages) {
            let offset = self.tables.get(&table).and_then(|slots| slots.print(page));
            let fields =
                [("streamed_by", json!(self.prefix)), ("streamed_page", json!(page)), ("streamed_table", json!(table))];
            offsets.push(SourceOffset { partition: SourcePartition::new(fields), offset });
        }
        offsets
    }
}

impl Slots {
    fn add_page(&mut self) {
        let start = self.digests.len();
        self.digests.resize(start + PAGE_SLOTS, FREE);
        self.free.extend(start..start + PAGE_SLOTS);
    }

    fn load(&mut self, page: usize, bytes: &[u8]) {
        let start = page * PAGE_SLOTS;
        while self.digests.len() <= start {
            self.add_page();
        }

        let (digests, _) = bytes.as_chunks::<DIGEST_BYTES>();
        for (slot, digest) in (start..start + PAGE_SLOTS).zip(digests).filter(|(_, digest)| **digest != FREE) {
            self.digests[slot] = *digest;
            self.used.insert(*digest, slot);
            self.free.remove(&slot);
        }
    }

    /// A page's offset, unless all of its slots are free.
    fn print(&self, page: usize) -> Option<Object> {
        let digests = self.digests.chunks(PAGE_SLOTS).nth(page)?;
        let last = digests.iter().rposition(|digest| *digest != FREE)?;
        let keys = BASE64_STANDARD.encode(digests[..=last].as_flattened());
        Some(Object::from_iter([("keys".to_owned(), keys.into())]))
    }
}

/// The table and the number of a page. The number is checked, since users can edit offsets.
fn page_of(prefix: &str, partition: &SourcePartition) -> Option<(String, usize)> {
    let fields = partition.fields();
    let page = usize::try_from(fields.get("streamed_page")?.as_u64()?).ok()?;
    let table = fields.get("streamed_table")?.as_str()?;
    (fields.get("streamed_by")? == prefix && page <= SLOTS_MAX / PAGE_SLOTS).then(|| (table.to_owned(), page))
}

/// A collision would lose a row, so the hash is a cryptographic one.
fn digest_of(row: &str) -> Digest {
    *digest(&SHA256, row.as_bytes()).as_ref().first_chunk().expect("SHA-256 has 32 bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn restart(mut rows: StreamedRows, stored: &mut SourceOffsets) -> StreamedRows {
        for SourceOffset { partition, offset } in rows.take_offsets() {
            match offset {
                Some(offset) => stored.insert(partition, offset),
                None => stored.remove(&partition),
            };
        }
        StreamedRows::load("db", stored, Warnings::default())
    }

    #[test]
    fn rows_survive_a_restart_and_leave_no_offset_behind() {
        let mut stored = SourceOffsets::new();
        let mut rows = StreamedRows::load("db", &stored, Warnings::default());
        for row in 0..300 {
            rows.insert("t", "t", &row.to_string());
        }
        rows = restart(rows, &mut stored);
        for row in 0..200 {
            rows.remove("t", &row.to_string());
        }
        rows = restart(rows, &mut stored);
        assert!((0..400).filter(|row| rows.contains("t", &row.to_string())).eq(200..300));

        rows.retain(|_| false);
        restart(rows, &mut stored);
        assert!(stored.is_empty());
    }

    #[test]
    fn only_a_row_without_a_free_slot_raises_a_warning() {
        let mut rows = StreamedRows::load("db", &SourceOffsets::new(), Warnings::default());
        rows.slot_count = SLOTS_MAX - PAGE_SLOTS;
        for row in 0..PAGE_SLOTS {
            rows.insert("t", "t", &row.to_string());
        }
        rows.remove("t", "0");
        rows.insert("t", "t", "fits");
        assert_eq!(rows.warnings.active(), []);

        rows.insert("t", "t", "overflows");
        assert_eq!(rows.warnings.active()[0].subject, "repeats in t");
    }
}
