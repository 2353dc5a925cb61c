//! The places of the last rows that were sent from an input, and the offsets that store them.
//!
//! They are divided into *pages*, each with an offset of its own, so that a batch stores little more than its own rows.
//!
//! * Every row that was sent is on a page, unless the *floor* covers it.
//! * A page that is lost repeats rows, and skips none. So the offsets need not be stored together.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connect_api::{Object, SourceOffset, SourceOffsets, SourcePartition};
use serde_json::json;

use super::cursor::{Place, Position};

const PAGE_ROWS: usize = 500;
/// The most versions at one place that are ranked together.
const TIES_MAX: usize = 100_000;
/// The fields of a page's partition. It has none of its input's, so that no script takes it for that.
pub const INPUT_FIELD: &str = "recent_rows_of";
const PAGE_FIELD: &str = "recent_rows_page";

/// The last rows that were sent from one input.
pub struct SentRows {
    /// Rows up to here are forgotten.
    pub floor: Position,
    /// How many rows each fingerprint has.
    pub counts: BTreeMap<Fingerprint, usize>,
    input: SourcePartition,
    pages: Vec<Page>,
    pages_max: usize,
    /// The page that has taken the last row.
    current: usize,
}

/// A row's timestamp, and 64 bits of the rest of its place and of its version.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint {
    pub timestamp: i64,
    tie_breaker: i64,
}

/// A row of a query.
#[derive(Clone, Copy)]
pub struct RowId {
    pub fingerprint: Fingerprint,
    /// How many rows with the same fingerprint precede it.
    pub rank: usize,
}

/// Gives the rows of one query their ids.
#[derive(Default)]
pub struct RowIds {
    place: Place,
    /// The rows so far at that place.
    counts: BTreeMap<Fingerprint, usize>,
}

#[derive(Default)]
struct Page {
    rows: Vec<Fingerprint>,
    /// The highest place of its rows.
    last: Place,
    is_stored: bool,
}

impl SentRows {
    /// Reads the pages of an input, which are to hold at least `capacity` rows.
    pub fn load(input: &SourcePartition, offsets: &SourceOffsets, floor: Position, capacity: usize) -> Self {
        let stored = (0..).map_while(|number| offsets.get(&page_partition(input, number)));
        let pages: Vec<_> = stored.map(|offset| Page::parse(offset).unwrap_or_default()).collect();

        let mut counts = BTreeMap::new();
        for row in pages.iter().flat_map(|page| &page.rows) {
            *counts.entry(*row).or_default() += 1;
        }

        let pages_max = capacity.div_ceil(PAGE_ROWS) + 1;
        Self { floor, counts, input: input.clone(), pages, pages_max, current: 0 }
    }

    /// Whether a row was sent.
    pub fn contains(&self, id: RowId) -> bool {
        self.counts.get(&id.fingerprint).is_some_and(|count| *count > id.rank)
    }

    /// Notes that a row is sent. Only rows up to its place can be forgotten for it.
    pub fn insert(&mut self, place: &Place, id: RowId) {
        if self.floor.covers(place) || self.contains(id) {
            return;
        }
        if self.pages.get(self.current).is_none_or(Page::is_full) {
            self.current = self.find_free_page(place);
        }

        let page = &mut self.pages[self.current];
        page.rows.push(id.fingerprint);
        page.is_stored = false;
        if *place > page.last {
            page.last.clone_from(place);
        }
        *self.counts.entry(id.fingerprint).or_default() += 1;
    }

    /// Forgets the rows with these fingerprints.
    pub fn remove(&mut self, rows: &BTreeSet<Fingerprint>) {
        self.counts.retain(|row, _| !rows.contains(row));
        for page in self.pages.iter_mut().filter(|page| page.rows.iter().any(|row| rows.contains(row))) {
            page.rows.retain(|row| !rows.contains(row));
            page.is_stored = false;
        }
    }

    /// Forgets all rows.
    pub fn clear(&mut self) {
        self.counts.clear();
        self.pages.fill_with(Page::default);
    }

    /// The offsets of the pages that have changed since the last call.
    pub fn take_offsets(&mut self) -> Vec<SourceOffset> {
        let mut offsets = Vec::new();
        for (number, page) in self.pages.iter_mut().enumerate().filter(|(_, page)| !page.is_stored) {
            offsets.push(SourceOffset { partition: page_partition(&self.input, number), offset: Some(page.print()) });
            page.is_stored = true;
        }
        offsets
    }

    /// The deletions of all its offsets.
    pub fn into_deletions(self) -> Vec<SourceOffset> {
        let deletion = |number| SourceOffset { partition: page_partition(&self.input, number), offset: None };
        (0..self.pages.len()).map(deletion).collect()
    }

    /// Empties the oldest page if there are enough. A late row may have to add one, since it precedes them all.
    fn find_free_page(&mut self, place: &Place) -> usize {
        if let Some(number) = self.pages.iter().position(|page| !page.is_full()) {
            return number;
        }

        let oldest = self.pages.iter().enumerate().min_by_key(|(_, page)| &page.last);
        let Some((number, _)) = oldest.filter(|(_, page)| self.pages.len() >= self.pages_max && page.last <= *place)
        else {
            self.pages.push(Page::default());
            return self.pages.len() - 1;
        };

        let Page { rows, last, .. } = std::mem::take(&mut self.pages[number]);
        for row in &rows {
            self.counts.remove(row);
        }
        if !self.floor.covers(&last) {
            self.floor = Position { place: last, rows_read: None };
        }
        number
    }
}

impl RowIds {
    /// The id of the query's next row.
    pub fn next(&mut self, place: &Place, version: u64) -> RowId {
        if *place != self.place || self.counts.len() >= TIES_MAX {
            self.place.clone_from(place);
            self.counts.clear();
        }

        let tie_breaker = place.counter.unwrap_or_else(|| place.digest_prefix().cast_signed()) ^ version.cast_signed();
        let fingerprint = Fingerprint { timestamp: place.timestamp.unwrap_or(0), tie_breaker };
        let count = self.counts.entry(fingerprint).or_default();
        *count += 1;
        RowId { fingerprint, rank: *count - 1 }
    }
}

impl Page {
    fn parse(offset: &Object) -> Option<Self> {
        let steps: Vec<(i64, i64)> = serde_json::from_str(offset.get("rows")?.as_str()?).ok()?;
        let mut row = Fingerprint { timestamp: 0, tie_breaker: 0 };
        let mut rows = Vec::new();
        for (timestamp, tie_breaker) in steps.into_iter().take(PAGE_ROWS) {
            row.timestamp = row.timestamp.wrapping_add(timestamp);
            row.tie_breaker = row.tie_breaker.wrapping_add(tie_breaker);
            rows.push(row);
        }
        Some(Self { rows, last: Position::parse(offset).ok()?.place, is_stored: true })
    }

    /// Each row is printed as its difference from the one before, which is usually short.
    fn print(&self) -> Object {
        let mut previous = Fingerprint { timestamp: 0, tie_breaker: 0 };
        let mut steps = Vec::with_capacity(self.rows.len());
        for row in &self.rows {
            let timestamp = row.timestamp.wrapping_sub(previous.timestamp);
            steps.push((timestamp, row.tie_breaker.wrapping_sub(previous.tie_breaker)));
            previous = *row;
        }

        let mut offset = Position { place: self.last.clone(), rows_read: None }.to_offset();
        offset.insert("rows".to_owned(), serde_json::to_string(&steps).expect("they are numbers").into());
        offset
    }

    fn is_full(&self) -> bool {
        self.rows.len() >= PAGE_ROWS
    }
}

fn page_partition(input: &SourcePartition, number: usize) -> SourcePartition {
    SourcePartition::new([(INPUT_FIELD, json!(input.to_string())), (PAGE_FIELD, json!(number))])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(counter: i64) -> Place {
        Place { counter: Some(counter), ..Place::default() }
    }

    fn id(counter: i64) -> RowId {
        RowIds::default().next(&at(counter), 0)
    }

    fn load(offsets: &SourceOffsets) -> SentRows {
        SentRows::load(&SourcePartition::new([("table", "t")]), offsets, Position::default(), 1000)
    }

    #[test]
    fn a_successor_knows_each_row_above_the_floor() {
        let mut sent = load(&SourceOffsets::new());
        let mut offsets = SourceOffsets::new();
        for counter in (1..=4200).filter(|counter| *counter != 3500) {
            sent.insert(&at(counter), id(counter));
            offsets.extend(sent.take_offsets().into_iter().map(|page| (page.partition, page.offset.unwrap())));
        }
        assert_eq!((sent.floor.place, offsets.len()), (at(3000), 3));

        let successor = load(&offsets);
        let unknown: Vec<_> = (3001..=4200).filter(|counter| !successor.contains(id(*counter))).collect();
        assert_eq!(unknown, [3500]);
    }

    #[test]
    fn late_rows_raise_the_floor_over_no_row_that_follows_them() {
        let mut sent = load(&SourceOffsets::new());
        for counter in 10_001..=11_500 {
            sent.insert(&at(counter), id(counter));
        }

        for counter in 1..=10_000 {
            sent.insert(&at(counter), id(counter));
            assert!(!sent.floor.covers(&at(counter + 1)));
        }
        assert!(sent.contains(id(10_001)));
        assert_eq!(sent.pages.len(), 4);
    }
}
