//! What a broker leaves behind when it stops with all that it has on disk: the epoch of the start that ended so.
//!
//! The file is never removed. It speaks for its own epoch only, and the next start has another one, so whoever crashes
//! after that has not stopped cleanly.

use std::io;

use crate::disk::{Disk, LogPath, read_file};

/// The file's name.
const FILE: &str = "clean-stop";

/// Bytes of the file that are worth reading.
const BYTES_MAX: u64 = 64;

/// The epoch of the last start that ended cleanly; none if there was none, or nobody can tell.
pub(super) fn read(disk: &mut dyn Disk) -> io::Result<Option<i64>> {
    let bytes = read_file(disk, &LogPath::root().join(FILE), BYTES_MAX)?;
    let text = bytes.as_deref().and_then(|bytes| std::str::from_utf8(bytes).ok());
    Ok(text.and_then(|text| text.trim_end().strip_prefix("broker.epoch=")?.parse().ok()))
}

/// Writes that the start with this epoch ends cleanly. Durable after the next sync of the root.
pub(super) fn write(disk: &mut dyn Disk, broker_epoch: i64) -> io::Result<()> {
    disk.replace(&LogPath::root().join(FILE), format!("broker.epoch={broker_epoch}\n").as_bytes())
}
