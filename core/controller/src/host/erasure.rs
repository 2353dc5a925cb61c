//! Erasure of retired keys. Each node erases them from its own files, and reports when it is done.

use std::io;

use highwater_base::ids::Offset;
use highwater_base::limits::ERASURE_INTERVAL;
use highwater_base::time::{Instant, Now};
use highwater_metadata::DataKeyRecord;
use highwater_metadata::record::Record;
use highwater_storage::Halt;
use highwater_storage::disk::{Disk, LogPath};

use super::{QuorumHost, decode};
use crate::METADATA_LOG;
use crate::events::HostEvent;
use crate::quorum::stored_payloads;

impl QuorumHost {
    /// When the next step of an erasure is due.
    pub(super) fn erasure_due(&self) -> Option<Instant> {
        self.unerased().map(|_| self.erase_at)
    }

    pub(super) fn maybe_erase(&mut self, disk: &mut dyn Disk, now: Now) -> Result<(), Halt> {
        let Some(offset) = self.unerased().filter(|_| self.erase_at <= now.mono) else { return Ok(()) };
        self.erase_at = now.mono + ERASURE_INTERVAL;
        let erased = self.quorum.erase_before(disk, now, offset.0.unsigned_abs());
        if erased.map_err(|error| self.io_halt("cannot erase keys in", error))? {
            self.erased = Some(offset);
            self.events.push(HostEvent::KeysErased { offset });
        }
        self.catch_up(disk, now)
    }

    fn unerased(&self) -> Option<Offset> {
        self.view.keys_retired_at().filter(|retired| Some(*retired) > self.erased)
    }
}

/// Every wrapped data key in a data directory, oldest first, including those that were removed from the metadata.
///
/// # Errors
/// An I/O error, or the metadata is corrupt or of a newer version.
pub fn stored_data_keys(disk: &mut dyn Disk) -> io::Result<Vec<DataKeyRecord>> {
    let mut keys = Vec::new();
    for payload in stored_payloads(disk, &LogPath::root().join(METADATA_LOG))? {
        for record in decode(&payload).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))? {
            if let Record::DataKey(key) = record {
                keys.push(key);
            }
        }
    }
    Ok(keys)
}
