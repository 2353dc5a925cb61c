//! `log reencrypt`: rewrites the segments of a stopped node whose batches do not hide the checksum of their plaintext.
//!
//! Each segment is written to the scratch directory, synced, and renamed over the original, which has the same batches
//! at the same positions. After a crash every segment is whole in one form or the other, and a second run finishes the
//! work.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use highwater_cli::error::CliError;
use highwater_cli::json;
use highwater_cli::progress::Progress;
use highwater_core::controller::{META_FILE, raise_format};
use highwater_core::disk::LogPath;
use highwater_core::encryption::Encryptor;
use highwater_core::log::inspect;
use highwater_core::log::reencryption::{self, ReencryptError};
use highwater_core::partition::directory;
use highwater_core::{Disk, wal};
use highwater_program::terminal::table::print_line;
use serde::Serialize;

use super::data_keys::{DataKeys, KeyArgs};
use crate::data_dir::DataDir;
use crate::disk::{DirectoryDisk, FileIds, SCRATCH_DIRECTORY};

/// Bytes that are written at once.
const WRITE_BYTES: usize = 1024 * 1024;

/// The remedy for whatever recovery would change.
const RECOVER_FIRST: &str = "start the node, stop it with SIGTERM, and run this command again";

/// The arguments of `log reencrypt`.
#[derive(Debug, Args)]
pub struct ReencryptArgs {
    /// The data directory of a stopped node.
    path: PathBuf,
    /// Print the result as a JSON object.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    keys: KeyArgs,
}

/// What was done.
#[derive(Default, Serialize)]
struct Totals {
    segments: u64,
    bytes: u64,
    failed_segments: u64,
}

/// A locked data directory with its keys.
struct Reencryption {
    directory: DataDir,
    disk: DirectoryDisk,
    keys: DataKeys,
    is_format_raised: bool,
    progress: Progress,
    totals: Totals,
}

/// Runs the subcommand.
pub fn run(args: &ReencryptArgs) -> Result<(), CliError> {
    let mut work = Reencryption::open(args)?;
    let partitions = LogPath::root().join(directory::PARTITIONS);
    for name in entries(&work.disk, &partitions).map_err(|error| failed(&args.path, error))? {
        if directory::parse(&name).is_some() {
            work.reencrypt_log(&partitions.join(&name))?;
        }
    }
    work.progress.clear();
    let Totals { segments, bytes, failed_segments } = work.totals;
    match args.json {
        true => json::print(&work.totals)?,
        false => print_line(&format!("Re-encrypted {segments} segments, {bytes} bytes."))?,
    }
    match failed_segments {
        0 => Ok(()),
        count => Err(CliError::Damaged(format!(
            "{count} segments were left as they are; {RECOVER_FIRST}. If they remain, see `highwater log verify`"
        ))),
    }
}

impl Reencryption {
    fn open(args: &ReencryptArgs) -> Result<Self, CliError> {
        let path = &args.path;
        let owner = fs::metadata(path.join(META_FILE)).map(|file| file.uid()).map_err(|error| {
            CliError::NotFound(format!("{} is not a data directory: cannot read {META_FILE}: {error}", path.display()))
        })?;
        if owner != rustix::process::geteuid().as_raw() {
            let reason = format!("run this command as the broker's user (uid {owner}), which must own the new files");
            return Err(failed(path, reason));
        }
        let masters = args.keys.load()?.ok_or_else(|| {
            CliError::Usage("re-encryption requires the master keys: use --keys-file or --keys-command".into())
        })?;
        let directory = DataDir::open(path).map_err(|error| CliError::Failed(error.to_string()))?;
        let mut disk = DirectoryDisk::new(directory.path().to_owned(), FileIds::default());
        // A replay would write batches of the first layout back, or parts of them.
        if !entries(&disk, &LogPath::root().join(wal::DIRECTORY)).map_err(|error| failed(path, error))?.is_empty() {
            return Err(failed(path, format!("the node did not shut down cleanly; {RECOVER_FIRST}")));
        }
        let keys = DataKeys::read(&mut disk, &masters)?;
        let (progress, totals) = (Progress::alone(), Totals::default());
        Ok(Self { directory, disk, keys, is_format_raised: false, progress, totals })
    }

    /// A segment that is invalid is reported and skipped. An I/O error, such as a full disk, ends the command.
    fn reencrypt_log(&mut self, log: &LogPath) -> Result<(), CliError> {
        let root = self.directory.path().to_owned();
        for segment in
            inspect::segment_files(&mut self.disk, log).map_err(|error| failed(&root.join(log.as_str()), error))?
        {
            let bytes = self.totals.bytes;
            self.progress.show(|_| format!("{} MB re-encrypted, now in {log}", bytes / 1_000_000));
            let result = match reencryption::is_needed(&mut self.disk, &segment) {
                Ok(true) => match self.keys.of_log(log)? {
                    Some(keys) => {
                        self.maybe_raise_format()?;
                        let random = highwater_os::seed().map_err(|error| failed(&root, error))?;
                        self.replace(&segment, Encryptor::new(keys, u128::from_be_bytes(random)))
                    }
                    None => {
                        self.skip(&segment, "the metadata has no keys for its topic, which may have been deleted");
                        Ok(())
                    }
                },
                other => other.map(drop),
            };
            match result {
                Ok(()) => {}
                Err(ReencryptError::Io(error)) => return Err(failed(&root.join(segment.as_str()), error)),
                Err(error @ (ReencryptError::Invalid(..) | ReencryptError::Decrypt(_))) => self.skip(&segment, error),
            }
        }
        Ok(())
    }

    /// Locks out versions that cannot read the new batches, before the first is in place.
    fn maybe_raise_format(&mut self) -> Result<(), CliError> {
        if !std::mem::replace(&mut self.is_format_raised, true) {
            let root = self.directory.path();
            raise_format(&mut self.disk).map_err(|halt| failed(root, halt))?;
            self.disk.syncer().sync(&[], &BTreeSet::from([LogPath::root()])).map_err(|error| failed(root, error))?;
        }
        Ok(())
    }

    fn replace(&mut self, segment: &LogPath, mut encryptor: Encryptor) -> Result<(), ReencryptError> {
        let root = self.directory.path();
        let (original, scratch) = (root.join(segment.as_str()), root.join(SCRATCH_DIRECTORY).join("reencrypted"));
        let (file, before) = (File::create_new(&scratch)?, fs::metadata(&original)?);
        let mut write_copy = || {
            file.set_permissions(before.permissions())?;
            let mut out = BufWriter::with_capacity(WRITE_BYTES, &file);
            reencryption::reencrypt(&mut self.disk, segment, &mut encryptor, &mut |batch| out.write_all(batch))?;
            out.flush()?;
            file.sync_all()?;
            Ok::<_, ReencryptError>(fs::rename(&scratch, &original)?)
        };
        // The next start clears the scratch directory too.
        write_copy().inspect_err(|_| drop(fs::remove_file(&scratch)))?;
        File::open(original.parent().expect("a segment is in a directory"))?.sync_all()?;
        self.totals.segments += 1;
        self.totals.bytes += before.len();
        Ok(())
    }

    fn skip(&mut self, segment: &LogPath, reason: impl Display) {
        self.progress.clear();
        self.totals.failed_segments += 1;
        eprintln!("highwater: cannot re-encrypt {segment}: {reason}");
    }
}

/// The names in a directory; none if it does not exist.
fn entries(disk: &DirectoryDisk, directory: &LogPath) -> io::Result<Vec<String>> {
    match disk.list(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        listed => Ok(listed?.into_iter().map(|entry| entry.name).collect()),
    }
}

fn failed(path: &Path, reason: impl Display) -> CliError {
    CliError::Failed(format!("cannot re-encrypt {}: {reason}", path.display()))
}
