//! How far the snapshot has read, and which changes of the replication stream its rows already include.
//!
//! The snapshot reads tables by [rank](Progress::rank) and rows by key, in slices. A slice is one database transaction,
//! with its own [`View`] of the database.
//!
//! A table with a key gets the changes after the first view, wherever their rows are: a row may be gone before a slice
//! reaches it, as in an outbox. A large table is read only up to its *ceiling*, its last key in the first view, so rows
//! that are appended meanwhile are not sent twice. Other new rows are remembered in `StreamedRows`, and left out.
//!
//! Without a key, a consumer cannot tell that two records have the same row. There, and for the changes before the first
//! view, the slice that has the row's place decides:
//! * If the slice's view includes the change's transaction, the row was sent with the change. The change is dropped.
//! * If not, the change is sent.
//! * If no slice has reached the key yet, the change is dropped. That is safe because the stream only advances over
//!   transactions that the view of the next slice includes, and every later view includes them too.
//!
//! So such a row's records are its state at one moment and then each later change, once.

use std::collections::BTreeMap;

use highwater_connect_capture::snapshot::Bound;
use serde::{Deserialize, Serialize};

use super::View;
use crate::pgoutput::{Begin, Lsn};

/// The part of the offset that describes the snapshot.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Progress {
    /// The ids of the tables that are read last, in ascending order.
    large: Vec<u32>,
    /// The end of the slices whose views the stream has passed.
    passed: Option<Cursor>,
    slices: Vec<Slice>,
    /// Whether the topics may have rows from before. No change is dropped then, since it may delete such a row.
    pub is_repeat: bool,
    /// The ids of the tables to read, if not all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    only: Option<Vec<u32>>,
    /// The first view. The offsets of earlier versions have none, and the slices then decide for all tables.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<View>,
    /// By the ids of the tables.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub ceilings: BTreeMap<u32, Ceiling>,
}

/// A table's last key in the first view.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Ceiling {
    pub key: Bound,
    /// The signature of the order in which it is the last.
    pub order: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Slice {
    view: View,
    end: Cursor,
}

/// The tables before the rank `table`, and that table up to and including `key`, or all of it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Cursor {
    /// A table's rank.
    pub table: u64,
    /// The last row that is read, unless all are.
    pub key: Option<Bound>,
}

impl Cursor {
    /// All tables.
    pub const END: Self = Self { table: u64::MAX, key: None };
}

impl Progress {
    /// A new snapshot of all tables, whose topics may have rows.
    pub fn repeating() -> Self {
        Self { is_repeat: true, ..Self::default() }
    }

    /// A new snapshot of some tables.
    pub fn repeating_only(tables: Vec<u32>) -> Self {
        Self { only: Some(tables), ..Self::repeating() }
    }

    /// Whether the snapshot reads a table.
    pub fn covers(&self, table: u32) -> bool {
        self.only.as_ref().is_none_or(|tables| tables.contains(&table))
    }

    /// Small tables come first, so that the first view has them all, and their rows precede their changes.
    pub fn rank(&self, table: u32) -> u64 {
        u64::from(self.is_large(table)) << 32 | u64::from(table)
    }

    /// Whether a table is among those that are read last.
    pub fn is_large(&self, table: u32) -> bool {
        self.large.binary_search(&table).is_ok()
    }

    /// Whether a transaction is known to be newer than the first view.
    pub fn starts_before(&self, transaction: &Begin) -> bool {
        self.start.as_ref().is_some_and(|start| !start.includes(transaction))
    }

    /// Sets the ids of the tables that are read last, in ascending order.
    pub fn set_large(&mut self, tables: Vec<u32>) {
        assert!(self.cursor().is_none(), "the order is fixed once a row is read");
        self.large = tables;
    }

    /// How far the rows are read.
    pub fn cursor(&self) -> Option<&Cursor> {
        self.slices.last().map(|slice| &slice.end).or(self.passed.as_ref())
    }

    /// The newest view that is remembered. The stream has passed all that are not.
    pub fn last_view(&self) -> Option<&View> {
        self.slices.last().map(|slice| &slice.view).or(self.start.as_ref())
    }

    /// Whether all rows are read.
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

    /// Moves the cursor from inside the table with this rank back to its start.
    pub fn rewind(&mut self, rank: u64) {
        let ends = self.passed.iter_mut().chain(self.slices.iter_mut().map(|slice| &mut slice.end));
        for end in ends.filter(|end| end.table == rank) {
            *end = Cursor { table: rank - 1, key: None };
        }
    }

    /// Forgets the views that include no transaction after `position`.
    pub fn pass(&mut self, position: Lsn) {
        let count = self.slices.iter().take_while(|slice| slice.view.lsn <= position).count();
        if let Some(last_passed) = self.slices.drain(..count).next_back() {
            self.passed = Some(last_passed.end);
        }
    }

    /// Whether a change of `table` in this transaction is sent: up to each bound in turn, and after the last.
    pub fn verdicts(&self, table: u32, transaction: &Begin) -> (Vec<(&Bound, bool)>, bool) {
        if self.is_repeat {
            return (Vec::new(), true);
        }

        let rank = self.rank(table);
        let passed = self.passed.iter().map(|end| (end, true));
        let open = self.slices.iter().map(|slice| (&slice.end, !slice.view.includes(transaction)));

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
