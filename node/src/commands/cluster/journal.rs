//! The logs that a restore has completed, so that the same command continues after a failure of the store or a kill.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use highwater_cli::format_size;
use highwater_cli::progress::Progress;
use highwater_core::controller::{ABANDONED_FILE, META_FILE};
use highwater_core::disk::LogPath;
use highwater_core::ids::Offset;
use highwater_core::metadata::remote::PointId;
use highwater_core::partition::directory::PARTITIONS;
use highwater_core::remote::point::{LogCopy, RestorePoint};
use highwater_core::restore::{self, WrittenLog};
use serde::{Deserialize, Serialize};

use crate::commands::backup::Failure;
use crate::commands::backup::files::{at, create_directory, create_file};
use crate::commands::backup::target::{Target, sync_tree};

/// Why a broker does not start on the directory.
pub const UNFINISHED: &str = "a restore into this directory has not finished; run `highwater cluster restore` again";

const FILE: &str = "restore-journal";
const SAVE_INTERVAL: Duration = Duration::from_secs(5);

/// The contents of the file.
#[derive(Deserialize, Serialize)]
pub(super) struct Entries {
    generation: u64,
    point: u64,
    /// The end offset and the aborted producers of each log, by its directory.
    logs: BTreeMap<String, (i64, Vec<i64>)>,
}

/// The journal of the restore in progress.
pub(super) struct Journal {
    data: PathBuf,
    /// The data directory, whose lock excludes a second command.
    directory: File,
    entries: Entries,
    saved_at: Instant,
    shown: Progress,
    done_bytes: u64,
    total_bytes: u64,
}

/// Whether a restore was interrupted. It removes the marker for a moment, before it writes the node's identity.
pub fn is_unfinished(data: &Path) -> bool {
    data.join(FILE).exists() && (data.join(ABANDONED_FILE).exists() || !data.join(META_FILE).exists())
}

impl Entries {
    /// Those of an interrupted restore.
    pub fn read(data: &Path) -> Option<Self> {
        let bytes = fs::read(data.join(FILE)).ok().filter(|_| is_unfinished(data))?;
        serde_json::from_slice(&bytes).ok()
    }

    pub fn point(&self) -> PointId {
        PointId { generation: self.generation, number: self.point }
    }
}

impl Journal {
    /// Takes a directory that is new, empty, or left by an interrupted restore. Its complete logs of `point` stay.
    pub fn open(data: &Path, point: &RestorePoint) -> Result<(Self, Target), Failure> {
        let fresh = Entries::read(data).is_none().then(|| Target::claim_empty(data, UNFINISHED)).transpose()?;
        let directory = File::open(data).map_err(at("open", data))?;
        let busy = || Failure::failed(format!("another restore into {} is in progress", data.display()));
        directory.try_lock().map_err(|_| busy())?;

        let (target, earlier) = match fresh {
            Some(target) => (target, None),
            None => {
                let earlier = Entries::read(data).ok_or_else(busy)?;
                (Target::resume(data, &[FILE, PARTITIONS], UNFINISHED)?, Some(earlier))
            }
        };
        let logs = earlier.filter(|earlier| earlier.point() == point.id()).map(|earlier| earlier.logs);
        let mut journal = Self {
            data: data.to_owned(),
            directory,
            entries: Entries { generation: point.generation, point: point.number, logs: logs.unwrap_or_default() },
            saved_at: Instant::now(),
            shown: Progress::alone(),
            done_bytes: 0,
            total_bytes: point.logs.iter().map(LogCopy::piece_bytes).sum(),
        };

        journal.write().map_err(at("write the journal in", data))?;
        journal.remove_unlisted_logs().map_err(at("clear", data))?;
        Ok((journal, target))
    }

    pub fn has_logs(&self) -> bool {
        !self.entries.logs.is_empty()
    }

    /// Makes the logs durable, and then lists them.
    pub fn save(&mut self) -> io::Result<()> {
        highwater_os::sync_file_system(&self.directory)?;
        self.write()
    }

    /// Makes all durable, and ends the journal. One flush leaves little for the syncs of thousands of files.
    pub fn finish(&mut self) -> io::Result<()> {
        highwater_os::sync_file_system(&self.directory)?;
        sync_tree(&self.data)?;
        fs::remove_file(self.data.join(FILE))
    }

    fn write(&mut self) -> io::Result<()> {
        let unfinished = self.data.join(format!("{FILE}.new"));
        let mut file = create_file(&unfinished)?;
        file.write_all(&serde_json::to_vec(&self.entries)?)?;
        file.sync_all()?;
        fs::rename(unfinished, self.data.join(FILE))?;
        self.saved_at = Instant::now();
        self.directory.sync_all()
    }

    fn remove_unlisted_logs(&mut self) -> io::Result<()> {
        let partitions = self.data.join(PARTITIONS);
        create_directory(&partitions)?;
        for entry in fs::read_dir(partitions)? {
            let entry = entry?;
            if !self.entries.logs.contains_key(&format!("{PARTITIONS}/{}", entry.file_name().display())) {
                fs::remove_dir_all(entry.path())?;
            }
        }
        self.entries.logs.retain(|directory, _| self.data.join(directory).exists());
        Ok(())
    }
}

impl restore::Progress for Journal {
    fn written(&self, directory: &LogPath) -> Option<WrittenLog> {
        let (end, aborted_producers) = self.entries.logs.get(&directory.to_string())?.clone();
        Some(WrittenLog { end: Offset(end), aborted_producers })
    }

    fn note_bytes(&mut self, bytes: u64) {
        self.done_bytes += bytes;
        self.shown
            .show(|_| format!("downloaded {} of {}", format_size(self.done_bytes), format_size(self.total_bytes)));
    }

    fn note_log(&mut self, directory: &LogPath, log: &WrittenLog) -> io::Result<()> {
        self.entries.logs.insert(directory.to_string(), (log.end.0, log.aborted_producers.clone()));
        if self.saved_at.elapsed() < SAVE_INTERVAL { Ok(()) } else { self.save() }
    }
}
