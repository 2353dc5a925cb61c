//! The file `manifest`: a line of JSON that lists a backup's files with their checksums, and a line with its own.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use highwater_cli::error::CliError;
use highwater_cli::json;
use highwater_cli::progress::Progress;
use highwater_core::Disk;
use highwater_core::controller::ABANDONED_FILE;
use highwater_core::disk::{LogPath, read_file};
use highwater_program::terminal::table::{counted, print_line};
use ring::digest::{Context, SHA256, digest};
use serde::{Deserialize, Serialize};

use super::files::{PRIVATE_DIRECTORY, PRIVATE_FILE, PlainDisk, at, create_file, sync};
use super::target::LOST_AND_FOUND;
use super::{Failure, SMALL_FILE_BYTES_MAX};

const FILE: &str = "manifest";
const VERSION: u32 = 1;

/// Bytes that are read at once.
const READ_BYTES: usize = 1024 * 1024;

/// The bits of a mode that a backup keeps.
pub const PERMISSIONS: u32 = 0o777;

/// The contents of a backup.
#[derive(Deserialize, Serialize)]
pub struct Manifest {
    version: u32,
    pub summary: Summary,
    /// The mode of the data directory.
    pub mode: u32,
    /// Each directory precedes its entries.
    pub entries: Vec<Entry>,
}

/// What a backup is of.
#[derive(Deserialize, Serialize)]
pub struct Summary {
    pub cluster_id: String,
    pub node: i32,
    /// The instant of the cut, in milliseconds since 1970.
    pub timestamp: i64,
    pub partitions: usize,
    pub aborted_transactions: usize,
}

/// A file or a directory.
#[derive(Deserialize, Serialize)]
pub struct Entry {
    pub path: String,
    /// The mode of the original.
    pub mode: u32,
    /// `None` for a directory.
    pub contents: Option<Contents>,
}

/// The length and the checksum of a file.
#[derive(Deserialize, Serialize, PartialEq)]
pub struct Contents {
    bytes: u64,
    sha256: String,
}

/// The field that every version of the manifest has.
#[derive(Deserialize)]
struct Versioned {
    version: u32,
}

#[derive(Serialize)]
struct Row<'a> {
    #[serde(flatten)]
    summary: &'a Summary,
    bytes: u64,
}

impl Manifest {
    /// Syncs and lists the files of a new backup of `data`.
    pub fn of(summary: Summary, backup: &Path, data: &Path) -> io::Result<Self> {
        let mode_of =
            |path: &str, default| fs::metadata(data.join(path)).map_or(default, |found| found.mode() & PERMISSIONS);
        let disk = PlainDisk::read_only(backup);
        let mut progress = Progress::alone();
        let mut entries = Vec::new();

        let mut directories = vec![LogPath::root()];
        while let Some(directory) = directories.pop() {
            for entry in disk.list(&directory)? {
                let path = directory.join(&entry.name).to_string();
                if [ABANDONED_FILE, LOST_AND_FOUND].contains(&path.as_str()) {
                    continue;
                }
                progress.show(|_| format!("computing the checksums of {directory}"));
                sync(&backup.join(&path))?;

                if entry.is_dir {
                    directories.push(directory.join(&entry.name));
                    entries.push(Entry { mode: mode_of(&path, PRIVATE_DIRECTORY), contents: None, path });
                } else {
                    let contents = Contents::read(&backup.join(&path), |_| Ok(()))?;
                    entries.push(Entry { mode: mode_of(&path, PRIVATE_FILE), contents: Some(contents), path });
                }
            }
        }
        sync(backup)?;
        Ok(Self { version: VERSION, summary, mode: mode_of("", PRIVATE_DIRECTORY), entries })
    }

    /// Completes a backup.
    pub fn write(&self, backup: &Path) -> io::Result<()> {
        let json = serde_json::to_string(self)?;
        let checksum = hex::encode(digest(&SHA256, json.as_bytes()));

        let path = backup.join(FILE);
        create_file(&path)?.write_all(format!("{json}\n{checksum}\n").as_bytes()).map_err(at("write", &path))?;
        sync(&path)?;
        sync(backup)
    }

    /// Reads and verifies the manifest of a backup.
    pub fn read(backup: &Path) -> Result<Self, Failure> {
        let bytes = read_file(&mut PlainDisk::read_only(backup), &LogPath::root().join(FILE), SMALL_FILE_BYTES_MAX)?;
        let Some(bytes) = bytes else {
            let message = format!("{} has no {FILE}: it is not a backup, or an interrupted one", backup.display());
            return Err(CliError::NotFound(message).into());
        };

        let path = backup.join(FILE);
        let lines = std::str::from_utf8(&bytes).ok().and_then(|text| text.trim_end().split_once('\n'));
        let Some((json, _)) =
            lines.filter(|(json, checksum)| hex::encode(digest(&SHA256, json.as_bytes())) == *checksum)
        else {
            return Err(damaged(&path, "its checksum is wrong"));
        };

        let malformed = |error: serde_json::Error| damaged(&path, &error.to_string());
        let Versioned { version } = serde_json::from_str(json).map_err(malformed)?;
        if version > VERSION {
            return Err(Failure::failed(format!("the backup has version {version}; use a newer Highwater")));
        }
        let manifest: Self = serde_json::from_str(json).map_err(malformed)?;
        match manifest.entries.iter().find(|entry| LogPath::parse(&entry.path).is_none()) {
            Some(entry) => Err(damaged(&path, &format!("{:?} is not a path inside a data directory", entry.path))),
            None => Ok(manifest),
        }
    }

    /// Prints what a command has `done` with the backup.
    pub fn print(&self, done: &str, is_json: bool) -> Result<(), CliError> {
        let bytes = self.entries.iter().flat_map(|entry| &entry.contents).map(|contents| contents.bytes).sum();
        if is_json {
            return Ok(json::print(&Row { summary: &self.summary, bytes })?);
        }

        let Summary { cluster_id, node, timestamp, partitions, aborted_transactions } = &self.summary;
        let time = chrono::DateTime::from_timestamp_millis(*timestamp).unwrap_or_default();
        let partitions = counted(*partitions, "partition");
        print_line(&format!("{done} node {node} of cluster {cluster_id} as of {time}: {partitions}, {bytes} bytes."))?;
        if *aborted_transactions > 0 {
            print_line(&format!("The restored node aborts {}.", counted(*aborted_transactions, "open transaction")))?;
        }
        Ok(())
    }
}

impl Contents {
    /// Reads a file, and passes its bytes to `sink`.
    pub fn read(path: &Path, mut sink: impl FnMut(&[u8]) -> io::Result<()>) -> io::Result<Self> {
        let mut file = BufReader::with_capacity(READ_BYTES, File::open(path).map_err(at("open", path))?);
        let mut checksum = Context::new(&SHA256);
        let mut bytes = 0;
        loop {
            let chunk = file.fill_buf().map_err(at("read", path))?;
            let len = chunk.len();
            if len == 0 {
                return Ok(Self { bytes, sha256: hex::encode(checksum.finish()) });
            }

            checksum.update(chunk);
            sink(chunk)?;
            file.consume(len);
            bytes += len as u64;
        }
    }
}

/// The failure for a damaged file of a backup.
pub fn damaged(path: &Path, reason: &str) -> Failure {
    Failure::damaged(format!("{} is damaged: {reason}; use another backup", path.display()))
}
