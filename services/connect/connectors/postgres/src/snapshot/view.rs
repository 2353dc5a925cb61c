//! PostgreSQL's MVCC snapshots, and which transactions of the stream they include.

use std::str::FromStr;

use highwater_connect_api::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::connection::malformed;
use crate::pgoutput::{Begin, Lsn};

/// An MVCC snapshot.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct View {
    /// Every transaction that it includes has committed before this position, and the WAL is flushed up to it.
    pub lsn: Lsn,
    pub xmax: u32,
    running: Vec<u32>,
}

impl View {
    /// Whether a transaction had ended. Ids wrap around, and are compared as PostgreSQL compares them.
    pub fn sees(&self, xid: u32) -> bool {
        xid.wrapping_sub(self.xmax).cast_signed() < 0 && !self.running.contains(&xid)
    }

    /// Whether the rows in this view have the changes of a transaction of the stream.
    pub fn includes(&self, begin: &Begin) -> bool {
        begin.commit < self.lsn && self.sees(begin.xid)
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
    use highwater_connect_capture::snapshot::Bound;

    use super::*;
    use crate::snapshot::progress::{Cursor, Progress};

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
