//! Takes a file out of the input folder.
//!
//! A writer can replace a file between any check and its removal. So the file is first *claimed*: renamed to a name
//! that no writer uses, and checked there. A claimed file that stays behind is listed under its original name.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Seek};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use highwater_calendar::{DAY_MS, iso};
use highwater_connect_api::Result;
use highwater_connect_net::allowed_path;

use super::folder::unless_absent;
use super::input::Input;
use super::progress::Version;
use super::settings::{Policy, Settings};
use crate::explain;

pub(super) const CLAIM_SUFFIX: &str = ".hw-cleanup";

/// Applies the cleanup policy to a file whose records are committed. Returns whether it has removed the file.
pub(super) fn clean_up(input: &Input, settings: &Settings) -> Result<bool> {
    let date = || iso::print_date(input.progress.version.modified_ms() / DAY_MS);
    let folder = match &settings.policy {
        _ if input.failure.is_some() => Some(settings.error_folder.clone()),
        Policy::Keep => return Ok(false),
        // The file is the only copy of the skipped records.
        _ if input.progress.skipped > 0 => Some(settings.error_folder.clone()),
        Policy::Move(finished) => Some(finished.clone()),
        Policy::MoveByDate(finished) => Some(finished.join(date())),
        Policy::Delete => None,
    };

    let target =
        folder.map(|folder| allowed_path(&settings.access, unused_path(&folder, input, settings))).transpose()?;
    let action = target.as_ref().map_or("delete it".to_owned(), |target| format!("move it to {}", target.display()));
    let claimed = with_suffix(&settings.input_folder.join(&input.name), CLAIM_SUFFIX);
    remove(input, &allowed_path(&settings.access, claimed)?, target.as_deref())
        .map_err(|error| explain(&error).about(format_args!("{}: cannot {action}", input.path.display())))
}

/// Copies an open file to `error.path` if it has been deleted, and returns the copy's path.
pub(super) fn maybe_restore(input: &Input, settings: &Settings) -> Result<Option<PathBuf>> {
    // On NFS, a deleted file keeps a link while it is open.
    if settings.policy != Policy::Delete && input.metadata()?.nlink() > 0 {
        return Ok(None);
    }

    let target = allowed_path(&settings.access, unused_path(&settings.error_folder, input, settings))?;
    fs::create_dir_all(target.parent().unwrap_or(&settings.error_folder)).map_err(|error| explain(&error))?;
    copy_file(&input.file, &target).map_err(|error| explain(&error))?;
    Ok(Some(target))
}

pub(super) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut path = path.as_os_str().to_owned();
    path.push(suffix);
    path.into()
}

/// The file's path in `folder`. If that is taken, the modification time is appended.
fn unused_path(folder: &Path, input: &Input, settings: &Settings) -> PathBuf {
    let name = Path::new(&input.name);
    let plain =
        folder.join(if settings.keeps_subfolders { name.as_os_str() } else { name.file_name().unwrap_or_default() });

    let mut path = plain.clone();
    let mut number = input.progress.version.modified_ms();
    while path.symlink_metadata().is_ok() {
        path = with_suffix(&plain, &format!(".{number}"));
        number += 1;
    }
    path
}

fn remove(input: &Input, claimed: &Path, target: Option<&Path>) -> io::Result<bool> {
    let is_at = |path: &Path| -> io::Result<bool> {
        let metadata = unless_absent(path.symlink_metadata())?;
        Ok(metadata.is_some_and(|metadata| Version::of(&metadata) == input.progress.version))
    };
    if let Some(folder) = target.and_then(Path::parent) {
        fs::create_dir_all(folder)?;
    }

    if !is_at(&input.path)? || highwater_os::has_writer(&input.file) {
        return Ok(false);
    }
    fs::rename(&input.path, claimed)?;
    if !is_at(claimed)? {
        return Ok(false);
    }

    match target {
        Some(target) => move_file(&input.file, claimed, target)?,
        None => fs::remove_file(claimed)?,
    }
    // The offset is deleted next, so the file must not return after a power failure.
    sync_parent(claimed)?;
    Ok(true)
}

fn move_file(file: &File, from: &Path, to: &Path) -> io::Result<()> {
    match fs::rename(from, to) {
        Err(error) if error.kind() == ErrorKind::CrossesDevices => {}
        outcome => return outcome.and_then(|()| sync_parent(to)),
    }

    copy_file(file, to)?;
    fs::remove_file(from)
}

fn copy_file(mut file: &File, to: &Path) -> io::Result<()> {
    file.rewind()?;
    let mut copy = File::options().write(true).create_new(true).mode(file.metadata()?.mode() & 0o777).open(to)?;
    if let Err(error) = io::copy(&mut file, &mut copy).and_then(|_| copy.sync_all()) {
        fs::remove_file(to)?;
        return Err(error);
    }
    sync_parent(to)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    match File::open(path.parent().unwrap_or(path))?.sync_all() {
        // Some network file systems cannot sync a folder.
        Err(error) if error.kind() == ErrorKind::InvalidInput => Ok(()),
        outcome => outcome,
    }
}
