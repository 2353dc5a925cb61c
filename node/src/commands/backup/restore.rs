//! `restore`: copies the files that a backup's manifest lists, and verifies each.

use std::fs::{self, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use highwater_cli::error::CliError;
use highwater_cli::progress::Progress;
use highwater_client::Clock;
use highwater_core::controller::{CLOCK_FILE, METADATA_LOG, note_backup_time, revive_backup};
use highwater_core::time::WallMs;

use super::files::{PlainDisk, at, create_directory, create_file, sync};
use super::manifest::{Contents, Manifest, PERMISSIONS, damaged};
use super::target::{Target, sync_tree};
use super::{DEFAULT_DATA, Failure};

/// The arguments of `restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// A directory that `highwater backup` has written.
    backup: PathBuf,
    /// The data directory to create, which must be new or empty.
    #[arg(long, value_name = "DIR", default_value = DEFAULT_DATA)]
    data: PathBuf,
    /// Only verify the backup's checksums. Exits 3 if it is damaged.
    #[arg(long, conflicts_with = "data")]
    check: bool,
    /// Only test the backup: the node never becomes production in its bucket.
    #[arg(long, conflicts_with = "check")]
    drill: bool,
    /// Print the result as a JSON object.
    #[arg(long)]
    json: bool,
}

/// Runs `restore`.
pub fn run(args: &RestoreArgs) -> Result<(), CliError> {
    let manifest = if args.check { check(&args.backup) } else { restore(args) };
    let done = if args.check { "Verified the backup of" } else { "Restored" };
    manifest.map_err(|Failure(error)| error)?.print(done, args.json)
}

fn check(backup: &Path) -> Result<Manifest, Failure> {
    let manifest = Manifest::read(backup)?;
    let mut progress = Progress::alone();
    for entry in &manifest.entries {
        progress.show(|_| format!("verifying {}", entry.path));
        if let Some(contents) = &entry.contents {
            read_verified(&backup.join(&entry.path), contents, |_| Ok(()))?;
        }
    }
    Ok(manifest)
}

fn restore(args: &RestoreArgs) -> Result<Manifest, Failure> {
    let RestoreArgs { backup, data, .. } = args;
    let manifest = Manifest::read(backup)?;
    let refusal = "a restore into this directory has not finished; empty it, and run `highwater restore` again";
    let target = Target::claim(data, backup, refusal)?;

    let mut progress = Progress::alone();
    for entry in &manifest.entries {
        progress.show(|_| format!("restoring {}", entry.path));
        let path = data.join(&entry.path);
        let Some(contents) = &entry.contents else {
            create_directory(&path)?;
            continue;
        };
        let mut file = create_file(&path)?;
        read_verified(&backup.join(&entry.path), contents, |bytes| file.write_all(bytes).map_err(at("write", &path)))?;
        set_mode(&path, entry.mode)?;
        file.sync_all().map_err(at("sync", &path))?;
    }

    revive_backup(&mut PlainDisk::writable(data), Clock::start().now(), args.drill)?;
    sync_tree(&data.join(METADATA_LOG))?;
    note_backup_time(&mut PlainDisk::writable(data), WallMs(manifest.summary.timestamp))?;
    sync(&data.join(CLOCK_FILE))?;

    for directory in manifest.entries.iter().filter(|entry| entry.contents.is_none()) {
        let path = data.join(&directory.path);
        set_mode(&path, directory.mode)?;
        sync(&path)?;
    }
    if target.is_created() {
        set_mode(data, manifest.mode)?;
    }
    target.release()?;
    Ok(manifest)
}

fn read_verified(path: &Path, expected: &Contents, sink: impl FnMut(&[u8]) -> io::Result<()>) -> Result<(), Failure> {
    match Contents::read(path, sink) {
        Ok(found) if found == *expected => Ok(()),
        Ok(_) => Err(damaged(path, "its checksum is wrong")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(damaged(path, "it is missing")),
        Err(error) => Err(error.into()),
    }
}

fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(mode & PERMISSIONS)).map_err(at("set the mode of", path))
}
