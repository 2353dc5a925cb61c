//! The rows that the stream has inserted ahead of the first snapshot, which must not send them again.
//!
//! * A row is remembered only while the stream sends all of its changes. Forgetting one repeats it, and loses nothing.
//! * The digests of the keys are committed with the records, in pages that each have an offset of their own.
//! * A deleted row frees its slot, so an outbox that is cleaned up needs few.
//! * `snapshot.inserts.max` bounds the slots. From half of it on the stream waits for the snapshot, and at all of it
//!   the task stops.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use highwater_connect_api::{Error, Object, Result, SourceOffset, SourceOffsets, SourcePartition};
use ring::digest::{SHA256, digest};
use serde_json::json;

use crate::Common;

const LIMIT_KEY: &str = "snapshot.inserts.max";
const PAGE_SLOTS: usize = 128;
const DIGEST_BYTES: usize = 16;
const FREE: Digest = [0; DIGEST_BYTES];

type Digest = [u8; DIGEST_BYTES];

/// The remembered rows of all tables. The connector chooses the texts that identify a table and a row.
pub struct StreamedRows {
    prefix: String,
    tables: BTreeMap<String, Slots>,
    /// The slots of all tables, with the free ones.
    slot_count: usize,
    slots_max: usize,
    changed_pages: BTreeSet<(String, u32)>,
}

#[derive(Default)]
struct Slots {
    pages: BTreeMap<u32, Box<[Digest; PAGE_SLOTS]>>,
    used: BTreeMap<Digest, Slot>,
    free: BTreeSet<Slot>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Slot {
    page: u32,
    index: u8,
}

impl StreamedRows {
    /// Reads a connector's pages.
    pub fn load(common: &Common, offsets: &SourceOffsets) -> Self {
        Self::with_limit(&common.prefix, common.config.integer(LIMIT_KEY), offsets)
    }

    fn with_limit(prefix: &str, slots_max: usize, offsets: &SourceOffsets) -> Self {
        let mut tables = BTreeMap::<String, Slots>::new();
        for (partition, offset) in offsets {
            let Some((table, page)) = page_of(prefix, partition) else { continue };
            let bytes = offset.get("keys").and_then(|keys| BASE64_STANDARD.decode(keys.as_str()?).ok());
            tables.entry(table).or_default().add_page(page, &bytes.unwrap_or_default());
        }

        let slot_count = tables.values().map(|slots| slots.pages.len() * PAGE_SLOTS).sum();
        Self { prefix: prefix.to_owned(), tables, slot_count, slots_max, changed_pages: BTreeSet::new() }
    }

    /// Whether a source partition is that of a page.
    pub fn owns(prefix: &str, partition: &SourcePartition) -> bool {
        page_of(prefix, partition).is_some()
    }

    /// Whether any row of a table is remembered.
    pub fn has_table(&self, table: &str) -> bool {
        self.tables.get(table).is_some_and(|slots| !slots.used.is_empty())
    }

    /// The tables of which any row is remembered.
    pub fn tables(&self) -> impl Iterator<Item = &str> {
        self.tables.keys().map(String::as_str).filter(|table| self.has_table(table))
    }

    /// Whether the stream has sent a row's insert.
    pub fn contains(&self, table: &str, row: &str) -> bool {
        self.tables.get(table).is_some_and(|slots| slots.used.contains_key(&digest_of(row)))
    }

    /// Whether the snapshot should read on before the stream adds further rows.
    pub fn is_crowded(&self) -> bool {
        self.slot_count > self.slots_max / 2
    }

    /// Remembers a row. `name` is the table's name in the error.
    ///
    /// # Errors
    /// No slot is left.
    pub fn insert(&mut self, table: &str, name: &str, row: &str) -> Result<()> {
        let digest = digest_of(row);
        let slots = self.tables.entry(table.to_owned()).or_default();
        if slots.used.contains_key(&digest) {
            return Ok(());
        }
        if slots.free.is_empty() && self.slot_count < self.slots_max {
            slots.add_page(slots.unused_page(), &[]);
            self.slot_count += PAGE_SLOTS;
        }

        let Some(slot) = slots.free.pop_first() else {
            let cause = format!(
                "more than {} rows were inserted ahead of the first snapshot, which would send those of {name} again",
                self.slots_max
            );
            return Err(Error::config(cause)
                .with_remedy(format_args!("Raise {LIMIT_KEY}. Each row takes about 22 bytes in the offsets.")));
        };
        slots.set(slot, digest);
        slots.used.insert(digest, slot);
        self.changed_pages.insert((table.to_owned(), slot.page));
        Ok(())
    }

    /// Forgets a row that is deleted.
    pub fn remove(&mut self, table: &str, row: &str) {
        let Some(slots) = self.tables.get_mut(table) else { return };
        let Some(slot) = slots.used.remove(&digest_of(row)) else { return };
        slots.set(slot, FREE);
        slots.free.insert(slot);
        self.changed_pages.insert((table.to_owned(), slot.page));
    }

    /// Forgets all rows of a table.
    pub fn forget(&mut self, table: &str) {
        self.retain(|other| other != table);
    }

    /// Forgets all tables but those for which `is_needed` is true.
    pub fn retain(&mut self, is_needed: impl Fn(&str) -> bool) {
        for (table, slots) in self.tables.extract_if(.., |table, _| !is_needed(table)) {
            self.slot_count -= slots.pages.len() * PAGE_SLOTS;
            self.changed_pages.extend(slots.pages.into_keys().map(|page| (table.clone(), page)));
        }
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
    /// Adds a page that begins with the digests in `bytes`.
    fn add_page(&mut self, page: u32, bytes: &[u8]) {
        let mut digests = Box::new([FREE; PAGE_SLOTS]);
        let (stored, _) = bytes.as_chunks::<DIGEST_BYTES>();
        for (digest, stored) in digests.iter_mut().zip(stored) {
            *digest = *stored;
        }

        for (digest, index) in digests.iter().zip(0..) {
            if *digest == FREE {
                self.free.insert(Slot { page, index });
            } else {
                self.used.insert(*digest, Slot { page, index });
            }
        }
        self.pages.insert(page, digests);
    }

    /// The numbers can have gaps, since an empty page has no offset.
    fn unused_page(&self) -> u32 {
        let next = self.pages.last_key_value().map_or(Some(0), |(last, _)| last.checked_add(1));
        next.or_else(|| (0..u32::MAX).find(|page| !self.pages.contains_key(page))).expect("the pages are bounded")
    }

    fn set(&mut self, slot: Slot, digest: Digest) {
        self.pages.get_mut(&slot.page).expect("a slot is in a page")[usize::from(slot.index)] = digest;
    }

    /// A page's offset, unless all of its slots are free.
    fn print(&self, page: u32) -> Option<Object> {
        let digests = self.pages.get(&page)?;
        let last = digests.iter().rposition(|digest| *digest != FREE)?;
        let keys = BASE64_STANDARD.encode(digests[..=last].as_flattened());
        Some(Object::from_iter([("keys".to_owned(), keys.into())]))
    }
}

/// The table and the number of a page.
fn page_of(prefix: &str, partition: &SourcePartition) -> Option<(String, u32)> {
    let fields = partition.fields();
    let page = u32::try_from(fields.get("streamed_page")?.as_u64()?).ok()?;
    let table = fields.get("streamed_table")?.as_str()?;
    (fields.get("streamed_by")? == prefix).then(|| (table.to_owned(), page))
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
        StreamedRows::with_limit("db", rows.slots_max, stored)
    }

    #[test]
    fn rows_survive_a_restart_and_leave_no_offset_behind() {
        let mut stored = SourceOffsets::new();
        let mut rows = StreamedRows::with_limit("db", 1000, &stored);
        for row in 0..300 {
            rows.insert("t", "t", &row.to_string()).unwrap();
        }
        rows = restart(rows, &mut stored);
        for row in 0..200 {
            rows.remove("t", &row.to_string());
        }
        rows = restart(rows, &mut stored);
        for row in 300..600 {
            rows.insert("t", "t", &row.to_string()).unwrap();
        }
        rows = restart(rows, &mut stored);
        assert!((0..700).filter(|row| rows.contains("t", &row.to_string())).eq(200..600));

        rows.retain(|_| false);
        restart(rows, &mut stored);
        assert!(stored.is_empty());
    }

    #[test]
    fn only_a_row_without_a_free_slot_is_an_error() {
        let mut rows = StreamedRows::with_limit("db", 2 * PAGE_SLOTS, &SourceOffsets::new());
        for row in 0..2 * PAGE_SLOTS {
            rows.insert("t", "t", &row.to_string()).unwrap();
            assert_eq!(rows.is_crowded(), row >= PAGE_SLOTS);
        }
        rows.remove("t", "0");
        rows.insert("t", "t", "fits").unwrap();

        assert!(rows.insert("t", "t", "overflows").unwrap_err().to_string().contains(LIMIT_KEY));
    }
}
