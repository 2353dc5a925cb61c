//! `backup` and `restore`, for a single node.
//!
//! A backup only reads the node's files, so it needs no credentials and never pauses the broker. It has the layout of a
//! data directory, without a WAL, padding or spares, and a manifest of checksums.
//!
//! Invariants:
//! * The logs end at a [cut](highwater_core::log::cut), and transactions that are open there are aborted.
//! * The manifest is written last, when all other files are durable. A directory without it is no backup.
//! * No broker starts on a backup or on an unfinished restore (`target`).
//!
//! Deliberately absent: clusters, whose logs have no common clock; incremental backups; master keys and configuration.

pub(super) mod files;
mod logs;
mod manifest;
mod metadata;
mod restore;
pub(super) mod target;
mod transactions;

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use highwater_cli::error::CliError;
use highwater_core::Disk;
use highwater_core::controller::{CLOCK_FILE, META_FILE, check_directory, copy_identity};
use highwater_core::disk::{LogPath, read_file};
use highwater_core::log::RecoveryPointsError;
use highwater_core::log::copy::CopyError;
use highwater_core::outbox::Halt;
use highwater_core::wal::Replay;

use self::files::{PlainDisk, at};
use self::logs::Logs;
use self::manifest::Manifest;
use self::metadata::Metadata;
pub use self::restore::{RestoreArgs, run as restore};
use self::target::Target;
use super::data_keys::KeyArgs;

/// The data directory of `serve`, unless it is given another.
const DEFAULT_DATA: &str = "highwater-data";

/// The entries of a data directory that are copied as they are. Unknown ones are left out, such as a master key.
const NODE_FILES: [&str; 5] = ["admin.properties", CLOCK_FILE, "http-by-default", "protections", "tls"];

/// The maximum size of a file that is read whole.
const SMALL_FILE_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// The arguments of `backup`.
#[derive(Debug, Args)]
pub struct BackupArgs {
    /// The directory for the backup, which must be new or empty.
    backup: PathBuf,
    /// The node's data directory.
    #[arg(long, value_name = "DIR", default_value = DEFAULT_DATA)]
    data: PathBuf,
    /// Print the result as a JSON object.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    keys: KeyArgs,
}

/// Why a backup or a restore fails. Unlike in a [`CliError`], an I/O error is one of a file.
#[derive(Debug)]
pub(super) struct Failure(pub(super) CliError);

/// Runs `backup`.
pub fn run(args: &BackupArgs) -> Result<(), CliError> {
    back_up(args).map_err(|Failure(error)| error)?.print("Backed up", args.json)
}

fn back_up(args: &BackupArgs) -> Result<Manifest, Failure> {
    let mut source = open_source(&args.data)?;
    let metadata = Metadata::read(&mut source)?;
    require_replayed_wal(&mut source, &args.data)?;
    let masters = args.keys.load()?;

    let refusal = "this directory is a backup; create a data directory from it with `highwater restore`";
    let target = Target::claim(&args.backup, &args.data, refusal)?;
    let mut copy = PlainDisk::writable(&args.backup);
    copy_identity(&mut source, &mut copy)?;
    let summary = Logs::new(&mut source, &mut copy, metadata, masters).copy()?;
    copy_node_files(&mut source, &mut copy)?;

    let manifest = Manifest::of(summary, &args.backup, &args.data)?;
    manifest.write(&args.backup)?;
    target.keep();
    Ok(manifest)
}

fn open_source(data: &Path) -> Result<PlainDisk, Failure> {
    if !fs::exists(data.join(META_FILE)).map_err(at("read", data))? {
        let message = format!("{} is not a data directory: it has no {META_FILE}; use --data", data.display());
        return Err(CliError::NotFound(message).into());
    }
    let mut source = PlainDisk::read_only(data);
    check_directory(&mut source, None)?;
    Ok(source)
}

/// After a power loss the WAL may have the only copy of acknowledged records. After a crash the page cache has them.
fn require_replayed_wal(source: &mut PlainDisk, data: &Path) -> Result<(), Failure> {
    let (_, findings) = Replay::inspect(source)?;

    // A WAL that is read while it is written may look damaged.
    let is_running = || File::open(data.join(".lock")).is_ok_and(|lock| lock.try_lock_shared().is_err());
    if findings.lacking_bytes > 0 || findings.damage.is_some() && !is_running() {
        return Err(Failure::failed(
            "the segments may lack acknowledged records until the WAL is replayed; start the node, and run this \
             command again when it serves",
        ));
    }
    Ok(())
}

fn copy_node_files(source: &mut PlainDisk, target: &mut PlainDisk) -> io::Result<()> {
    for entry in source.list(&LogPath::root())?.iter().filter(|entry| NODE_FILES.contains(&entry.name.as_str())) {
        let path = LogPath::root().join(&entry.name);
        match entry.is_dir {
            true => copy_small_files(source, target, &path)?,
            false => copy_small_file(source, target, &path)?,
        }
    }
    Ok(())
}

/// Copies a directory without its subdirectories.
fn copy_small_files(source: &mut dyn Disk, target: &mut dyn Disk, dir: &LogPath) -> io::Result<()> {
    target.create_dir(dir)?;
    for entry in source.list(dir)?.iter().filter(|entry| !entry.is_dir) {
        copy_small_file(source, target, &dir.join(&entry.name))?;
    }
    Ok(())
}

/// Copies a file, if it exists.
fn copy_small_file(source: &mut dyn Disk, target: &mut dyn Disk, path: &LogPath) -> io::Result<()> {
    match read_file(source, path, SMALL_FILE_BYTES_MAX)? {
        Some(bytes) => target.replace(path, &bytes),
        None => Ok(()),
    }
}

impl Failure {
    pub(super) fn failed(reason: impl ToString) -> Self {
        Self(CliError::Failed(reason.to_string()))
    }

    fn damaged(reason: impl ToString) -> Self {
        Self(CliError::Damaged(reason.to_string()))
    }
}

impl From<CliError> for Failure {
    fn from(error: CliError) -> Self {
        Self(error)
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::failed(error)
    }
}

impl From<Halt> for Failure {
    fn from(halt: Halt) -> Self {
        match halt {
            Halt::Damaged(reason) => Self::damaged(reason),
            Halt::Refused(reason) => Self::failed(reason),
            Halt::Io { .. } | Halt::Stopped => Self::failed(halt),
        }
    }
}

impl From<RecoveryPointsError> for Failure {
    fn from(error: RecoveryPointsError) -> Self {
        Halt::from(error).into()
    }
}

impl From<CopyError> for Failure {
    fn from(error: CopyError) -> Self {
        match error {
            CopyError::Damaged { .. } => Self::damaged(format!("{error}; see `highwater log verify`")),
            CopyError::Outpaced(_) => Self::failed(format!("{error}; use a faster target, or raise the retention")),
            CopyError::Io(error) => error.into(),
        }
    }
}
