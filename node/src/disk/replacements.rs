//! Atomic replacement of small files, with the fsync and rename deferred.
//!
//! New contents must be durable before they replace the old ones, or a power loss could leave neither. A shard does not
//! wait for that: it continues with the new contents, which are in the scratch directory. The next sync of the file's
//! directory fsyncs them and renames them into place. After a crash before that, the next process finds the old
//! contents.
//!
//! Invariants:
//! * A scratch file is renamed into place only once its bytes are durable.
//! * A pending replacement is newer than the file of the same name in the directory.
//! * When a sync ends, every file has the contents that it had when the sync was requested, or newer ones.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use highwater_core::disk::{DirEntry, LogPath, SyncPostponed};

use super::descriptor::with_descriptor;
use super::parallel_sync::ParallelSync;
use super::{absolute, discard, rebased, storage_full_or, writeback};

/// The replaced files of one disk, shared by the shard that replaces them and the thread that syncs.
#[derive(Clone, Debug, Default)]
pub(super) struct Replacements(Arc<Mutex<Waiting>>);

/// Pending replacements, by target path.
#[derive(Debug, Default)]
pub(super) struct Waiting(BTreeMap<LogPath, Replacement>);

#[derive(Debug)]
struct Replacement {
    newest: Contents,
    /// Older contents that are being fsynced: the requester of that sync relies on them.
    syncing: Option<Contents>,
}

#[derive(Clone, Debug)]
struct Contents {
    /// The scratch file's path, which is never reused.
    scratch: PathBuf,
    /// None where descriptors are scarce.
    file: Option<Arc<File>>,
    is_syncing: bool,
}

impl Replacements {
    /// Locks the pending replacements. Nothing is renamed while the guard is held.
    pub fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Fsyncs the replacements that belong in one of `directories`, and renames them into place.
    ///
    /// # Errors
    /// An I/O error.
    pub fn commit(&self, root: &Path, directories: &BTreeSet<LogPath>, threads: &mut ParallelSync) -> io::Result<()> {
        let belongs = |path: &LogPath| path.parent().is_some_and(|parent| directories.contains(&parent));
        let concerned = self.lock().choose(belongs);
        for file in concerned.iter().filter_map(|contents| contents.file.as_deref()) {
            let _waits = threads.waiter.wait();
            writeback::begin_all(file)?;
        }
        let synced = sync(concerned, |all| threads.sync(all, Contents::sync))?;
        let _waits = threads.waiter.wait();
        self.lock().place(root, &synced).map_err(SyncPostponed::if_full)
    }
}

impl Waiting {
    /// The scratch file with a path's pending contents.
    pub fn contents_of(&self, path: &LogPath) -> Option<&Path> {
        self.0.get(path).map(|replacement| &*replacement.newest.scratch)
    }

    /// Registers the file at `scratch`, which may still be open, as the new contents of `path`.
    pub fn insert(&mut self, path: &LogPath, scratch: PathBuf, file: Option<File>) {
        let newest = Contents { scratch, file: file.map(Arc::new), is_syncing: false };
        let syncing = match self.0.remove(path) {
            Some(Replacement { newest: earlier, syncing }) if earlier.is_syncing => {
                syncing.iter().for_each(Contents::discard);
                Some(earlier)
            }
            Some(Replacement { newest: earlier, syncing }) => {
                earlier.discard();
                syncing
            }
            None => None,
        };
        self.0.insert(path.clone(), Replacement { newest, syncing });
    }

    /// Drops the pending replacement of a file that was removed or overwritten. Returns whether there was one.
    pub fn forget(&mut self, path: &LogPath) -> bool {
        let forgotten = self.0.remove(path);
        let Some(Replacement { newest, syncing }) = forgotten else { return false };
        syncing.iter().chain([&newest]).for_each(Contents::discard);
        true
    }

    /// The pending entries of a directory.
    pub fn entries(&self, directory: &LogPath) -> impl Iterator<Item = DirEntry> {
        let inside = self.0.keys().filter(|path| path.parent().as_ref() == Some(directory));
        inside.map(|path| DirEntry { name: path.name().to_owned(), is_dir: false })
    }

    /// Updates the paths below a directory that was renamed from `from` to `to`.
    pub fn note_rename(&mut self, from: &LogPath, to: &LogPath) {
        let moved: Vec<_> = self.0.keys().filter_map(|path| Some((path.clone(), rebased(path, from, to)?))).collect();
        for (before, after) in moved {
            let replacement = self.0.remove(&before).expect("its name was found in here");
            self.0.insert(after, replacement);
        }
    }

    /// Fsyncs and renames the replacements that match `is_meant` now, blocking the caller.
    ///
    /// # Errors
    /// An I/O error.
    pub fn commit_now(&mut self, root: &Path, is_meant: impl Fn(&LogPath) -> bool) -> io::Result<()> {
        let synced = sync(self.choose(is_meant), one_by_one)?;
        self.place(root, &synced)
    }

    /// The newest contents of some files, which are about to be synced.
    fn choose(&mut self, is_chosen: impl Fn(&LogPath) -> bool) -> Vec<Contents> {
        let chosen =
            self.0.iter_mut().filter(|(path, _)| is_chosen(path)).map(|(_, replacement)| &mut replacement.newest);
        let begin = |contents: &mut Contents| {
            contents.is_syncing = true;
            contents.clone()
        };
        chosen.map(begin).collect()
    }

    /// Renames durable contents to their current target paths. Those whose rename fails stay pending.
    fn place(&mut self, root: &Path, synced: &BTreeSet<PathBuf>) -> io::Result<()> {
        let mut result = Ok(());
        self.0.retain(|path, replacement| {
            replacement.place(root, path, synced).unwrap_or_else(|error| {
                result = Err(storage_full_or(error));
                true
            })
        });
        result
    }
}

impl Replacement {
    /// Renames its newest synced contents into place. Returns whether newer ones are still pending.
    fn place(&mut self, root: &Path, path: &LogPath, synced: &BTreeSet<PathBuf>) -> io::Result<bool> {
        if synced.contains(&self.newest.scratch) {
            fs::rename(&self.newest.scratch, absolute(root, path))?;
            self.syncing.iter().for_each(Contents::discard);
            return Ok(false);
        }
        if let Some(older) = self.syncing.as_ref().filter(|older| synced.contains(&older.scratch)) {
            fs::rename(&older.scratch, absolute(root, path))?;
            self.syncing = None;
        }
        Ok(true)
    }
}

impl Contents {
    fn sync(&self) -> io::Result<()> {
        match &self.file {
            Some(file) => file.sync_data(),
            None => match with_descriptor(|| File::options().write(true).open(&self.scratch)) {
                // Newer contents have taken their place meanwhile.
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                opened => opened?.sync_data(),
            },
        }
    }

    /// Deletes the scratch file.
    fn discard(&self) {
        discard(&self.scratch);
    }
}

/// Fsyncs contents together, and returns their scratch paths.
fn sync(
    contents: Vec<Contents>,
    sync_each: impl FnOnce(&[Contents]) -> io::Result<()>,
) -> io::Result<BTreeSet<PathBuf>> {
    sync_each(&contents)?;
    Ok(contents.into_iter().map(|contents| contents.scratch).collect())
}

/// A shard starts no threads for this.
fn one_by_one(all: &[Contents]) -> io::Result<()> {
    all.iter().filter_map(|contents| contents.file.as_deref()).try_for_each(writeback::begin_all)?;
    all.iter().try_for_each(Contents::sync)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The log's start moved again while a sync was under way that was to make the first move durable: files went that
    /// only the first one had given up, and after a crash the log claimed to start before them.
    #[test]
    fn what_is_replaced_again_while_it_is_synced_is_durable_all_the_same() {
        let root = tempfile::tempdir().unwrap();
        let (replacements, path) = (Replacements::default(), LogPath::root().join("start"));
        let replace = |number: u8| {
            let scratch = root.path().join(format!("scratch-{number}"));
            fs::write(&scratch, [number]).unwrap();
            let file = File::options().write(true).open(&scratch).unwrap();
            replacements.lock().insert(&path, scratch, Some(file));
        };
        let found = || fs::read(root.path().join("start")).ok();
        replace(1);
        let threads = &mut ParallelSync::new(3);
        let under_way = sync(replacements.lock().choose(|_| true), one_by_one).unwrap();
        replace(2);
        replace(3);
        replacements.lock().place(root.path(), &under_way).unwrap();
        assert_eq!(found(), Some(vec![1]));
        replacements.commit(root.path(), &BTreeSet::from([LogPath::root()]), threads).unwrap();
        assert_eq!(found(), Some(vec![3]));
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1, "nothing is left behind");
    }
}
