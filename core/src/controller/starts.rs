//! Recognizes a data directory that was rolled back to an old copy or a VM snapshot.
//!
//! Such a node has forgotten votes and acknowledged records. So the file `starts` numbers the starts of a directory, and
//! the cluster keeps the number of each broker's last registration. A node stops if it learns of a start that it has
//! missed: from its probes before it takes part in the quorum, or else from the response to its registration.
//!
//! Invariants:
//! * A number is durable before another node learns it.
//! * A directory takes a new number only once its metadata log has the last one. Restarts therefore hide no rollback.

use std::io;

use super::Starts;
use crate::disk::{Disk, LogPath, read_file};
use crate::metadata::Broker;
use crate::outbox::Halt;

/// Why a node that was rolled back stops.
pub(super) const ROLLED_BACK: &str = "its data directory is an old copy or a VM snapshot, and lacks what this node has \
    acknowledged since. Move cluster-metadata and recovery-points out of it, list other nodes in \
    controller.quorum.bootstrap.servers, and start the node again to rejoin and fetch what it lacks";

/// The file's name.
const FILE: &str = "starts";

/// The maximum size of the file.
const BYTES_MAX: u64 = 128;

/// What a node knows when it starts.
pub(super) struct Start<'a> {
    /// Its last registration in its own metadata log.
    pub registered: Option<&'a Broker>,
    pub directory_id: u128,
    /// Whether it is a member of a quorum with other nodes. Any other node keeps its number.
    pub has_peers: bool,
    pub random: u32,
}

impl Start<'_> {
    /// The numbers with which the node registers. Durable after the next sync of the root.
    pub fn number(&self, disk: &mut dyn Disk) -> Result<Starts, Halt> {
        let failed = |error| Halt::Io { action: "cannot use", path: FILE.into(), error };
        let known = self.registered.map_or(0, |broker| broker.start);
        let stored = read_file(disk, &path(), BYTES_MAX).map_err(failed)?.and_then(|bytes| parse(&bytes));
        let found = stored.unwrap_or(Starts { confirmed: known, current: known });

        let is_own = self.registered.is_some_and(|broker| broker.directory_id == self.directory_id);
        if is_own && found.have_missed(known) {
            return Err(Halt::Refused(ROLLED_BACK.into()));
        }
        if !self.has_peers || known != found.current && known <= found.confirmed {
            return Ok(found);
        }

        let confirmed = known.max(found.current);
        let next = Starts { confirmed, current: confirmed.saturating_add(i64::from(self.random) + 1) };
        let text = format!("confirmed={}\ncurrent={}\n", next.confirmed, next.current);
        match disk.replace(&path(), text.as_bytes()) {
            // A restart must not need disk space.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => Ok(found),
            written => written.map(|()| next).map_err(failed),
        }
    }
}

fn parse(bytes: &[u8]) -> Option<Starts> {
    let mut lines = std::str::from_utf8(bytes).ok()?.lines();
    let mut value = |key| lines.next()?.strip_prefix(key)?.parse().ok();
    Some(Starts { confirmed: value("confirmed=")?, current: value("current=")? })
}

fn path() -> LogPath {
    LogPath::root().join(FILE)
}
