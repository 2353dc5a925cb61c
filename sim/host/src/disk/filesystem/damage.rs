//! Changes made from outside the process: bit flips, and directories that an operator removes.

use std::collections::{BTreeMap, BTreeSet};

use highwater_storage::disk::LogPath;

use super::{DirectoryImage, FileImage, FileSystem, Inode, InodeId, ROOT, room, surviving, used};
use crate::rng::Stream;

impl FileSystem {
    /// The file system as it is at least when power is lost now.
    pub(in crate::disk) fn durable(&self, rng: Stream) -> Self {
        let inodes = surviving(&self.inodes, &BTreeSet::new(), |file| file.durable());
        let (used, inodes_made, seq) = (used(&inodes), self.inodes_made, self.seq);
        Self { inodes, used, inodes_made, seq, ..Self::new(rng) }
    }

    pub(in crate::disk) fn has(&self, path: &LogPath) -> bool {
        self.find(path).is_some()
    }

    /// Flips a bit of a file, if the file is there and reaches as far.
    pub(in crate::disk) fn flip(&mut self, path: &LogPath, at: u64, bit: u8) -> bool {
        let inode = self.find(path).and_then(|inode| self.inodes.get_mut(&inode));
        let Some(Inode::File(file)) = inode else { return false };
        let is_there = at < file.len();
        if is_there {
            file.flip(at, bit);
            self.note(b"flip", path.as_str().as_bytes());
        }
        is_there
    }

    /// The files with a name in which bits have flipped.
    pub(in crate::disk) fn rotten(&self) -> Vec<LogPath> {
        let is_rotten = |inode: &Inode| matches!(inode, Inode::File(file) if !file.flipped().is_empty());
        self.walk().into_iter().filter(|(_, inode)| is_rotten(&self.inodes[inode])).map(|(path, _)| path).collect()
    }

    /// Takes a directory away with all that is in it, for good.
    pub(in crate::disk) fn take_away(&mut self, directory: &LogPath) {
        let found = self.walk().into_iter().filter(|(path, _)| path == directory || is_inside(path, directory));
        found.collect::<Vec<_>>().iter().for_each(|(_, inode)| self.unlink(*inode));
        self.note(b"take away", directory.as_str().as_bytes());
        let parent = self.parent(directory).expect("a removed directory exists");
        self.link(parent, directory, None);
        self.make_durable(parent, self.seq);
    }

    /// A directory's contents by path, recursively: bytes for files, nothing for directories.
    pub(in crate::disk) fn contents(&self, directory: &LogPath) -> Vec<(LogPath, Option<Vec<u8>>)> {
        let bytes = |inode: InodeId| match &self.inodes[&inode] {
            Inode::File(file) => Some(file.durable()),
            Inode::Directory(_) => None,
        };
        let found = self.walk().into_iter().filter(|(path, _)| is_inside(path, directory));
        found.map(|(path, inode)| (path, bytes(inode))).collect()
    }

    /// Durably replaces a directory's contents.
    pub(in crate::disk) fn put_back(&mut self, directory: &LogPath, contents: Vec<(LogPath, Option<Vec<u8>>)>) {
        let there = self.find(directory).map(|inode| self.inodes[&inode].names()).unwrap_or_default();
        there.iter().for_each(|name| self.take_away(&directory.join(name)));
        for (path, bytes) in contents {
            let parent = self.parent(&path).expect("directories come before what is in them");
            self.used += bytes.as_ref().map_or(0, |bytes| room(bytes.len() as u64));
            let inode = self.make(|inode| match bytes {
                Some(bytes) => Inode::File(FileImage::new(inode, bytes)),
                None => Inode::Directory(DirectoryImage::default()),
            });
            self.link(parent, &path, Some(inode));
            self.make_durable(parent, self.seq);
        }
        self.note(b"put back", directory.as_str().as_bytes());
    }

    /// All paths, with directories before their contents.
    pub(super) fn walk(&self) -> BTreeMap<LogPath, InodeId> {
        let mut found = BTreeMap::new();
        let mut pending = vec![(LogPath::root(), ROOT)];
        while let Some((path, inode)) = pending.pop() {
            if let Inode::Directory(directory) = &self.inodes[&inode] {
                pending.extend(directory.names().iter().map(|(name, inode)| (path.join(name), *inode)));
            }
            found.insert(path, inode);
        }
        found
    }
}

fn is_inside(path: &LogPath, directory: &LogPath) -> bool {
    let is_below = |rest: &str| directory.as_str().is_empty() || rest.starts_with('/');
    path != directory && path.as_str().strip_prefix(directory.as_str()).is_some_and(is_below)
}

impl Inode {
    /// The names in it.
    fn names(&self) -> Vec<String> {
        match self {
            Self::Directory(directory) => directory.names().keys().cloned().collect(),
            Self::File(_) => Vec::new(),
        }
    }
}
