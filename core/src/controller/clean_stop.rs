//! The clean shutdown marker: the broker epoch of the last incarnation that stopped with all its data on disk.
//!
//! The file is never removed. It applies only to its own epoch, and the next incarnation has a different one, so a
//! later crash is not mistaken for a clean shutdown.

use std::io;

use crate::disk::{Disk, LogPath, read_file};

/// The file's name.
const FILE: &str = "clean-stop";

/// The maximum size of the file.
const BYTES_MAX: u64 = 64;

/// The broker epoch of the last clean shutdown; `None` if there was none, or the file is invalid.
pub(super) fn read(disk: &mut dyn Disk) -> io::Result<Option<i64>> {
    let bytes = read_file(disk, &LogPath::root().join(FILE), BYTES_MAX)?;
    let text = bytes.as_deref().and_then(|bytes| std::str::from_utf8(bytes).ok());
    Ok(text.and_then(|text| text.trim_end().strip_prefix("broker.epoch=")?.parse().ok()))
}

/// Records a clean shutdown in this broker epoch. Durable after the next sync of the root.
pub(super) fn write(disk: &mut dyn Disk, broker_epoch: i64) -> io::Result<()> {
    disk.replace(&LogPath::root().join(FILE), format!("broker.epoch={broker_epoch}\n").as_bytes())
}
