//! An index of open files by path.
//!
//! Every checkpoint replaces a file. Scanning all open files each time would be quadratic in the number of partitions.

use std::collections::BTreeSet;

use highwater_core::disk::LogPath;

use super::{Inode, rebased};

/// The paths of a disk's open files, in order.
#[derive(Debug, Default)]
pub(super) struct Names(BTreeSet<(LogPath, Inode)>);

impl Names {
    /// A file is no longer at `from`, or now at `to`, or both.
    pub(super) fn note(&mut self, inode: Inode, from: Option<LogPath>, to: Option<LogPath>) {
        if let Some(from) = from {
            self.0.remove(&(from, inode));
        }
        self.0.extend(to.map(|to| (to, inode)));
    }

    /// The files that are at `path` or below it.
    pub(super) fn within(&self, path: &LogPath) -> Vec<(LogPath, Inode)> {
        let from_there = self.0.range((path.clone(), Inode::default())..);
        let alike = from_there.take_while(|(name, _)| name.as_str().starts_with(path.as_str()));
        alike.filter(|(name, _)| rebased(name, path, path).is_some()).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(text: &str) -> LogPath {
        text.split('/').fold(LogPath::root(), |path, name| path.join(name))
    }

    #[test]
    fn a_directory_has_its_own_files_and_none_of_a_name_that_begins_alike() {
        let mut names = Names::default();
        let inode = |number| Inode { device: 1, number };
        for (number, name) in (0..).zip(["a/log", "b.deleted/log", "b/index", "b/log", "bb/log", "c"]) {
            names.note(inode(number), None, Some(path(name)));
        }
        names.note(inode(2), Some(path("b/index")), Some(path("c/index")));
        let within = |name| names.within(&path(name)).into_iter().map(|(_, inode)| inode.number).collect::<Vec<_>>();
        assert_eq!([within("b"), within("b/log"), within("c"), within("d")], [vec![3], vec![3], vec![5, 2], vec![]]);
    }
}
