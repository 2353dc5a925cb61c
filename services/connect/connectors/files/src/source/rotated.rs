//! The files that rotation leaves next to a followed file.

use std::cmp::Reverse;
use std::fs::{DirEntry, Metadata};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use highwater_connect_api::{Error, Result};

use crate::explain;

/// The most files with a name like the followed one.
const SIBLINGS_MAX: usize = 100_000;
const COMPRESSED_EXTENSIONS: [&str; 6] = ["bz2", "gz", "lz4", "xz", "zip", "zst"];

/// A regular file in the same folder, whose name starts like that of the followed file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Sibling {
    pub(super) path: PathBuf,
    pub(super) inode: u64,
    pub(super) naming: Naming,
}

/// How a sibling's name is made from `app.log`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Naming {
    /// `app.log.1` or `app.log-20260131`.
    Suffix,
    /// `app.1.log` or `app-2026-01-31.log`.
    Infix,
    /// `app.log.old`, or a file that has nothing to do with it.
    Other,
}

/// Orders files by their last write, the oldest first. Clocks are coarse, so on a tie `app.log.2` precedes `app.log.1`.
pub(super) fn age(path: &Path, metadata: &Metadata) -> impl Ord + use<> {
    let number = path.extension().and_then(|extension| extension.to_str()?.parse::<u16>().ok());
    (metadata.mtime(), metadata.mtime_nsec(), Reverse(number), path.to_owned())
}

/// Lists the siblings of an absolute path. Returns `None` during a rotation, when a listing can miss a file.
pub(super) fn siblings(followed: &Path) -> Result<Option<Vec<Sibling>>> {
    let first = list(followed)?;
    Ok((first == list(followed)?).then_some(first))
}

/// The newest compressed file that was rotated after the file `own`.
pub(super) fn compressed_after(followed: &Path, own: &Metadata) -> Result<Option<PathBuf>> {
    let later = compressed(followed)?.into_iter().filter(|(modified, _)| *modified >= own.modified().ok());

    // If `own` was deleted, the oldest of them is taken for its compressed copy.
    let copies = usize::from(own.nlink() == 0);
    Ok(later.skip(copies).last().map(|(_, path)| path))
}

pub(super) fn newest_compressed(followed: &Path) -> Result<Option<PathBuf>> {
    Ok(compressed(followed)?.pop().map(|(_, path)| path))
}

/// The compressed rotations with the times of their last writes, the oldest first.
fn compressed(followed: &Path) -> Result<Vec<(Option<SystemTime>, PathBuf)>> {
    let mut found = Vec::new();
    for Sibling { path, .. } in list(followed)? {
        if is_compressed_rotation(followed, &path) {
            found.push((path.metadata().and_then(|metadata| metadata.modified()).ok(), path));
        }
    }
    found.sort();
    Ok(found)
}

fn is_compressed_rotation(followed: &Path, path: &Path) -> bool {
    let Some((stem, extension)) = path.file_name().and_then(|name| name.to_str()?.rsplit_once('.')) else {
        return false;
    };
    COMPRESSED_EXTENSIONS.contains(&extension) && matches!(naming(followed, stem), Some(Naming::Suffix | Naming::Infix))
}

fn list(followed: &Path) -> Result<Vec<Sibling>> {
    let entries = match followed.parent().unwrap_or(followed).read_dir() {
        Ok(entries) => entries,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(explain(&error).about("cannot list its folder")),
    };
    let sibling = |entry: DirEntry| {
        let naming = naming(followed, entry.file_name().to_str()?)?;
        let metadata = entry.metadata().ok().filter(Metadata::is_file)?;
        Some(Sibling { path: entry.path(), inode: metadata.ino(), naming })
    };
    let mut siblings: Vec<_> = entries.flatten().filter_map(sibling).take(SIBLINGS_MAX + 1).collect();
    if siblings.len() > SIBLINGS_MAX {
        return Err(Error::config(format_args!("its folder has more than {SIBLINGS_MAX} files with a similar name"))
            .with_remedy("Move old files to another folder."));
    }
    siblings.sort_by(|left, right| left.path.cmp(&right.path));
    Ok(siblings)
}

/// How `name` derives from the followed file's name. `None` if it is that name, or does not start with its stem.
fn naming(followed: &Path, name: &str) -> Option<Naming> {
    let own = followed.file_name()?.to_str()?;
    let stem = followed.file_stem()?.to_str()?;
    let rest = name.strip_prefix(stem).filter(|_| name != own)?;
    let is_stamp = |text: &str| {
        text.starts_with(['.', '-', '_'])
            && text.ends_with(|last: char| last.is_ascii_digit())
            && text.chars().all(|character| character.is_ascii_digit() || ".-_:T".contains(character))
    };
    let extension = &own[stem.len()..];
    Some(if rest.strip_prefix(extension).is_some_and(is_stamp) {
        Naming::Suffix
    } else if rest.strip_suffix(extension).is_some_and(is_stamp) {
        Naming::Infix
    } else {
        Naming::Other
    })
}
