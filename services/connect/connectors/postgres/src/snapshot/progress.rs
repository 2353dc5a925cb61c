//! How far the snapshot has read, and which changes of the replication stream its rows already include.
//!
//! The snapshot reads tables by [rank](Progress::rank) and rows by key, in slices. A slice is one database transaction,
//! with its own [`View`] of the database. For a change of a row, the slice that has the row's key decides:
//! * If the slice's view includes the change's transaction, the row was sent with the change. The change is dropped.
//! * If not, the change is sent.
//! * If no slice has reached the key yet, the change is dropped. That is safe because the stream only advances over
//!   transactions that the view of the next slice includes, and every later view includes them too.
//!
//! So each row's records are its state at one moment and then each later change, once.

use std::str::FromStr;

use highwater_connect_api::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::connection::malformed;
use crate::pgoutput::{Begin, Lsn};

/// The part of the offset that describes the snapshot.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Progress {
    /// The OIDs of the tables that are read last, in ascending order.
    large: Vec<u32>,
    /// The end of the slices whose views the stream has passed.
    passed: Option<Cursor>,
    slices: Vec<Slice>,
    /// Whether the topics may have rows from before. No change is dropped then, since it may delete such a row.
    pub is_repeat: bool,
    /// The OIDs of the tables to read, if not all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    only: Option<Vec<u32>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Slice {
    view: View,
    end: Cursor,
}

/// The tables before the rank `table`, and that table up to and including `key`, or all of it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Cursor {
    pub table: u64,
    pub key: Option<Bound>,
}

/// A place in the order of a table's rows.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Bound {
    pub columns: Vec<String>,
    /// The COLLATE clause of each column. The offsets of earlier versions have none.
    #[serde(default)]
    pub collations: Vec<String>,
    /// Whether rows are ordered by a hash of the columns. `values` then has the hash.
    pub is_hashed: bool,
    pub values: Vec<String>,
}

/// An MVCC snapshot.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct View {
    /// Every transaction that it includes has committed before this position, and the WAL is flushed up to it.
    pub lsn: Lsn,
    pub xmax: u32,
    running: Vec<u32>,
}

impl Cursor {
    pub const END: Self = Self { table: u64::MAX, key: None };
}

impl Progress {
    pub fn repeating() -> Self {
        Self { is_repeat: true, ..Self::default() }
    }

    /// A new snapshot of some tables.
    pub fn repeating_only(tables: Vec<u32>) -> Self {
        Self { only: Some(tables), ..Self::repeating() }
    }

    pub fn covers(&self, table: u32) -> bool {
        self.only.as_ref().is_none_or(|tables| tables.contains(&table))
    }

    /// Small tables come first, so that the first view has them all. A row that comes and goes before its table is read
    /// leaves no record, and an outbox has only such rows.
    pub fn rank(&self, table: u32) -> u64 {
        u64::from(self.large.binary_search(&table).is_ok()) << 32 | u64::from(table)
    }

    pub fn set_large(&mut self, tables: Vec<u32>) {
        assert!(self.cursor().is_none(), "the order is fixed once a row is read");
        self.large = tables;
    }

    /// How far the rows are read.
    pub fn cursor(&self) -> Option<&Cursor> {
        self.slices.last().map(|slice| &slice.end).or(self.passed.as_ref())
    }

    pub fn is_read(&self) -> bool {
        self.cursor() == Some(&Cursor::END)
    }

    /// How many slices the stream has not passed.
    pub fn open_slices(&self) -> usize {
        self.slices.len()
    }

    /// Notes that the rows up to `end` were read in `view`.
    pub fn advance(&mut self, view: &View, end: Cursor) {
        match self.slices.last_mut() {
            Some(slice) if slice.view == *view => slice.end = end,
            _ => self.slices.push(Slice { view: view.clone(), end }),
        }
    }

    /// Forgets the views that include no transaction after `lsn`.
    pub fn pass(&mut self, lsn: Lsn) {
        let count = self.slices.iter().take_while(|slice| slice.view.lsn <= lsn).count();
        if let Some(last_passed) = self.slices.drain(..count).next_back() {
            self.passed = Some(last_passed.end);
        }
    }

    /// Whether a change of `table` in this transaction is sent: up to each bound in turn, and after the last.
    pub fn verdicts(&self, table: u32, begin: &Begin) -> (Vec<(&Bound, bool)>, bool) {
        if self.is_repeat {
            return (Vec::new(), true);
        }

        let rank = self.rank(table);
        let passed = self.passed.iter().map(|end| (end, true));
        let open = self.slices.iter().map(|slice| (&slice.end, !slice.view.includes(begin)));

        let mut bounded = Vec::new();
        let mut rest = false;
        for (end, is_sent) in passed.chain(open) {
            match &end.key {
                _ if end.table < rank => {}
                Some(bound) if end.table == rank => bounded.push((bound, is_sent)),
                _ => {
                    rest = is_sent;
                    break;
                }
            }
        }

        // A comparison may cost a query, so the last bounds are dropped if they make no difference.
        while bounded.pop_if(|(_, is_sent)| *is_sent == rest).is_some() {}
        (bounded, rest)
    }
}

impl View {
    /// Transaction ids wrap around, and are compared as PostgreSQL compares them.
    pub fn includes(&self, begin: &Begin) -> bool {
        begin.commit < self.lsn
            && begin.xid.wrapping_sub(self.xmax).cast_signed() < 0
            && !self.running.contains(&begin.xid)
    }
}

/// Reads `txid_current_snapshot()`. The position is still to be set.
impl FromStr for View {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let mut xids = Vec::new();
        for xid in text.split([':', ',']).filter(|xid| !xid.is_empty()) {
            // The stream's ids lack the epoch in the upper half.
            xids.push(xid.parse::<u64>().map_err(malformed)? as u32);
        }

        match &xids[..] {
            [_, xmax, running @ ..] => Ok(Self { lsn: Lsn(0), xmax: *xmax, running: running.to_vec() }),
            _ => Err(malformed("a snapshot has no bounds")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(text: &str, lsn: u64) -> View {
        View { lsn: Lsn(lsn), ..text.parse().unwrap() }
    }

    fn begin(xid: u32, commit: u64) -> Begin {
        Begin { commit: Lsn(commit), time_us: 0, xid }
    }

    #[test]
    fn a_view_includes_what_had_committed_across_a_wraparound() {
        let view = view("4294967290:4294967300:4294967290,4294967299", 100);
        let included = [u32::MAX - 5, u32::MAX, 3, 4].map(|xid| view.includes(&begin(xid, 50)));
        assert_eq!(included, [false, true, false, false]);
        assert!(!view.includes(&begin(u32::MAX, 100)));
    }

    #[test]
    fn a_change_is_sent_only_if_its_row_was_read_without_it() {
        let bound =
            Bound { columns: vec!["id".into()], collations: Vec::new(), is_hashed: false, values: vec!["5".into()] };
        let mut progress = Progress::default();
        progress.advance(&view("10:10:", 100), Cursor { table: 2, key: Some(bound.clone()) });
        progress.advance(&view("20:20:", 200), Cursor { table: 3, key: None });
        let between = begin(15, 150);
        assert_eq!(progress.verdicts(1, &between), (vec![], true));
        assert_eq!(progress.verdicts(2, &between), (vec![(&bound, true)], false));
        assert_eq!(progress.verdicts(2, &begin(5, 50)), (vec![], false));
        progress.pass(Lsn(200));
        assert_eq!([2, 3, 4].map(|table| progress.verdicts(table, &begin(25, 250)).1), [true, true, false]);
        assert_eq!(progress.open_slices(), 0);
    }
}
