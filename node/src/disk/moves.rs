//! Renames a directory where the file system cannot: overlayfs refuses that for a directory of a lower layer, such as
//! one that is part of a container image.
//!
//! The entries are moved one by one, under a durable *intent* in the scratch directory. A start completes the moves
//! that a crash interrupted before anything reads the data directory, so the rename is still atomic for the core.
//!
//! Invariants:
//! * No entry is moved before the intent is durable.
//! * The intent is durably removed before the old name can be used again.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use highwater_core::disk::LogPath;

use super::descriptor::with_descriptor;
use super::syncer::sync_directory;
use super::{SCRATCH_DIRECTORY, absolute, storage_full_or};

/// The extension of an intent. It holds the old and the new path, each on a line.
const INTENT: &str = "move";

/// Renames a file or a directory. `unique` names the intent, if one is needed.
pub(super) fn rename(root: &Path, from: &LogPath, to: &LogPath, unique: impl FnOnce() -> u64) -> io::Result<()> {
    match fs::rename(absolute(root, from), absolute(root, to)) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices && absolute(root, from).is_dir() => {
            let intent = root.join(SCRATCH_DIRECTORY).join(format!("{}.{INTENT}", unique()));
            begin(root, &intent, from, to).and_then(|()| complete(root, &intent)).map_err(storage_full_or)
        }
        renamed => renamed,
    }
}

/// Completes the moves that an earlier process began.
pub(crate) fn complete_all(root: &Path) -> io::Result<()> {
    let paths = fs::read_dir(root.join(SCRATCH_DIRECTORY))?.map(|entry| Ok(entry?.path()));
    let paths: Vec<_> = paths.collect::<io::Result<_>>()?;
    let mut intents = paths.iter().filter(|path| path.extension().is_some_and(|extension| extension == INTENT));
    intents.try_for_each(|intent| complete(root, intent))
}

fn begin(root: &Path, intent: &Path, from: &LogPath, to: &LogPath) -> io::Result<()> {
    if with_descriptor(|| fs::read_dir(absolute(root, to))).is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(io::ErrorKind::DirectoryNotEmpty.into());
    }
    let unfinished = intent.with_extension("");
    let mut file = with_descriptor(|| File::create(&unfinished))?;
    file.write_all(format!("{from}\n{to}\n").as_bytes())?;
    file.sync_all()?;
    fs::rename(unfinished, intent)?;
    sync_directory(&root.join(SCRATCH_DIRECTORY))?;
    sync_directory(root)
}

fn complete(root: &Path, intent: &Path) -> io::Result<()> {
    let text = with_descriptor(|| fs::read_to_string(intent))?;
    let paths: Option<Vec<_>> = text.lines().map(|line| Some(absolute(root, &LogPath::parse(line)?))).collect();
    let Some([from, to]) = paths.as_deref() else {
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("{} is damaged", intent.display())));
    };
    if from.exists() {
        move_entries(from, to)?;
    }
    [from, to].into_iter().filter_map(|path| path.parent()).try_for_each(sync_directory)?;
    fs::remove_file(intent)?;
    sync_directory(&root.join(SCRATCH_DIRECTORY))
}

fn move_entries(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in with_descriptor(|| fs::read_dir(from))?.collect::<io::Result<Vec<_>>>()? {
        let target = to.join(entry.file_name());
        match entry.file_type()?.is_dir() {
            true => move_entries(&entry.path(), &target)?,
            false => fs::rename(entry.path(), target)?,
        }
    }
    sync_directory(to)?;
    fs::remove_dir(from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data_dir::DataDir;

    #[test]
    fn a_start_completes_a_move_wherever_it_was_interrupted() {
        for steps in 0..=4 {
            let directory = tempfile::tempdir().unwrap();
            let (root, old, new) = (directory.path(), directory.path().join("old"), directory.path().join("new"));
            drop(DataDir::open(root).unwrap());
            fs::create_dir(&old).unwrap();
            ["a", "b"].into_iter().for_each(|name| fs::write(old.join(name), name).unwrap());
            let intent = root.join(SCRATCH_DIRECTORY).join("1.move");
            begin(root, &intent, &LogPath::root().join("old"), &LogPath::root().join("new")).unwrap();
            let move_file = |name| fs::rename(old.join(name), new.join(name));
            let all: [&dyn Fn() -> io::Result<()>; 4] =
                [&|| fs::create_dir(&new), &|| move_file("a"), &|| move_file("b"), &|| fs::remove_dir(&old)];
            all[..steps].iter().for_each(|step| step().unwrap());
            drop(DataDir::open(root).unwrap());
            assert_eq!(["a", "b"].map(|name| fs::read_to_string(new.join(name)).unwrap()), ["a", "b"], "{steps}");
            assert!(!old.exists() && !intent.exists(), "{steps}");
        }
    }
}
