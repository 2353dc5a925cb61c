//! MariaDB logs `XA COMMIT` before the rows become visible, so a view at a later position may still lack them.

use std::collections::VecDeque;
use std::fmt::Write;

use highwater_connect_api::{Error, Result};

use crate::connection::{Connection, Row, malformed};

/// A commit takes a connection, so this many later ones outlast it on any but the largest servers.
const COMMITS_MAX: usize = 4096;

/// The XIDs of the last commits that the stream has sent.
#[derive(Default)]
pub struct XaCommits(VecDeque<String>);

impl XaCommits {
    pub fn note_commit(&mut self, xid: String) {
        if self.0.len() == COMMITS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(xid);
    }

    /// An XID is used again only after its commit has ended.
    pub fn note_prepare(&mut self, xid: &str) {
        self.0.retain(|committed| committed != xid);
    }

    /// Fails while the server lists one of the commits as prepared.
    pub async fn check_visible(&mut self, connection: &mut Connection) -> Result<()> {
        if self.0.is_empty() {
            return Ok(());
        }

        let prepared = connection.query("XA RECOVER").await?.iter().map(print_xid).collect::<Result<Vec<_>>>()?;
        self.0.retain(|committed| prepared.iter().any(|xid| xid.eq_ignore_ascii_case(committed)));
        match self.0.front() {
            Some(xid) => {
                Err(Error::unavailable(format_args!("the XA transaction {xid} is logged, but not yet visible")))
            }
            None => Ok(()),
        }
    }
}

/// A row of `XA RECOVER` in the binlog's notation.
fn print_xid(row: &Row) -> Result<String> {
    let parts = row.bytes(3).unwrap_or_default().split_at_checked(row.number(1)?);
    let (global, branch) = parts.ok_or_else(|| malformed("an XID is shorter than its length"))?;
    Ok(format!("X'{}',X'{}',{}", hex(global), hex(branch), row.text(0)))
}

fn hex(bytes: &[u8]) -> String {
    let mut digits = String::new();
    for byte in bytes {
        write!(digits, "{byte:02x}").expect("a string takes any text");
    }
    digits
}
