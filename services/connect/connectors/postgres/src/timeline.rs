//! Which history of which database cluster a position in the WAL belongs to.
//!
//! A promoted standby, and a server that is recovered to a point in time, begin a new timeline. It shares its parent's
//! WAL up to a *fork*. After that, the same positions and transaction ids stand for other changes.
//!
//! Source: PostgreSQL's "Timelines", and `IDENTIFY_SYSTEM` and `TIMELINE_HISTORY` in "Streaming Replication Protocol".

use highwater_connect_api::Result;

use crate::connection::Connection;
use crate::pgoutput::Lsn;

/// One history of a database cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeline {
    /// The system identifier, which a primary shares with its standbys and physical backups.
    pub system_id: u64,
    pub number: u32,
}

impl Timeline {
    /// The timeline that the server of a replication session writes.
    pub async fn identify(replication: &mut Connection) -> Result<Self> {
        let row = replication.query_one("IDENTIFY_SYSTEM").await?;
        Ok(Self { system_id: row.parse(0)?, number: row.parse(1)? })
    }

    /// Where this timeline, which is the server's, has left an earlier one. It is zero if that is not its ancestor.
    pub async fn fork_from(self, earlier: Self, replication: &mut Connection) -> Result<Lsn> {
        if earlier.number > self.number {
            return Ok(Lsn(0));
        }

        let history = replication.query_one(&format!("TIMELINE_HISTORY {}", self.number)).await?;
        Ok(find_fork(history.text(1), earlier.number).unwrap_or_default())
    }
}

/// A history file has a line for each ancestor, with its number, its fork and a comment.
fn find_fork(history: &str, ancestor: u32) -> Option<Lsn> {
    history.lines().find_map(|line| {
        let mut fields = line.split_whitespace();
        let is_wanted = fields.next()?.parse() == Ok(ancestor);
        fields.next().filter(|_| is_wanted)?.parse().ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_ancestor_has_a_fork() {
        let history = "1\t0/30000A0\tno recovery target specified\n\n# 2 0/1\n3\t1/10\tat restore point \"2\"\n";
        let forks = [1, 2, 3].map(|ancestor| find_fork(history, ancestor));
        assert_eq!(forks, [Some(Lsn(0x0300_00a0)), None, Some(Lsn(0x1_0000_0010))]);
    }
}
