//! The transaction that the stream is in.

use highwater_connect_capture::envelope::Counts;

use crate::binlog::{Group, Stamp};
use crate::gtid::Gtid;
use crate::offset::{Offset, Sent};

pub struct Transaction {
    /// The GTID, or else the position.
    pub id: String,
    pub gtid: Option<Gtid>,
    pub time_us: i64,
    pub thread: Option<u32>,
    /// The statement of the current rows.
    pub query: Option<String>,
    pub tally: Tally,
    commit_us: Option<i64>,
}

/// Counts the rows and statements of a transaction.
#[derive(Default)]
pub struct Tally {
    /// The records, if transaction metadata is sent.
    pub counts: Counts,
    read: Sent,
    /// What an earlier task has sent.
    earlier: Sent,
}

impl Transaction {
    pub fn new(group: Group, stamp: Stamp, file: &str, offset: &Offset) -> Self {
        let Group { gtid, commit_us, .. } = group;
        let id = gtid.as_ref().map_or_else(|| format!("file={file},pos={}", stamp.pos), Gtid::to_string);
        let tally = Tally { earlier: offset.sent.get(&id).cloned().unwrap_or_default(), ..Tally::default() };
        Self { id, gtid, time_us: commit_us.unwrap_or(stamp.time_us), thread: None, query: None, tally, commit_us }
    }

    /// An event's stamp with the session and the precise time, as far as they are known.
    pub fn complete(&self, stamp: Stamp) -> Stamp {
        Stamp { time_us: self.commit_us.unwrap_or(stamp.time_us), thread: self.thread, ..stamp }
    }
}

impl Tally {
    /// Counts a row. Returns whether it is still to be sent.
    pub fn count_row(&mut self, table: &str) -> bool {
        let read = match self.read.rows.get_mut(table) {
            Some(read) => read,
            None => self.read.rows.entry(table.to_owned()).or_default(),
        };
        *read += 1;
        self.earlier.rows.get(table).is_none_or(|sent| *read > *sent)
    }

    /// Counts a statement. Returns whether it is still to be applied.
    pub fn count_statement(&mut self) -> bool {
        self.read.statements += 1;
        self.read.statements > self.earlier.statements
    }

    pub fn has_rows(&self) -> bool {
        !self.read.rows.is_empty()
    }

    pub fn has_rows_of(&self, table: &str) -> bool {
        self.read.rows.contains_key(table)
    }

    /// What this task and its predecessors have sent.
    pub fn sent(&self) -> Sent {
        let mut sent = self.earlier.clone();
        sent.statements = sent.statements.max(self.read.statements);
        for (table, read) in &self.read.rows {
            let rows = sent.rows.entry(table.clone()).or_default();
            *rows = (*rows).max(*read);
        }
        sent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_interruption_does_not_lower_the_counts() {
        let earlier = Sent { rows: [("a".to_owned(), 2)].into(), statements: 1 };
        let mut tally = Tally { earlier: earlier.clone(), ..Tally::default() };
        assert!(!tally.count_row("a"));
        assert_eq!(tally.sent(), earlier);
        assert_eq!(["b", "a", "a"].map(|table| tally.count_row(table)), [true, false, true]);
    }
}
