//! A [`Disk`] of plain system calls.
//!
//! The broker's disk opens every file for writing, and remembers its length. This one can read a directory that a
//! broker is writing to, or a read-only mount. Its errors name the file.
//!
//! Deliberately absent: atomic replacement and pins that survive a truncation. A backup counts only once it is
//! complete, and has no concurrent readers.

use std::any::Any;
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_core::Disk;
use highwater_core::disk::{DirEntry, FileBytes, LogPath, OpenMode, Pin, Space};
use highwater_core::ids::FileId;

/// The mode of new files, which may hold credentials.
pub const PRIVATE_FILE: u32 = 0o600;

/// The mode of new directories.
pub const PRIVATE_DIRECTORY: u32 = 0o700;

/// A disk of plain system calls, which can read the directory of a running broker.
#[derive(Debug)]
pub struct PlainDisk {
    root: PathBuf,
    is_writable: bool,
    files: BTreeMap<FileId, Arc<PlainFile>>,
    opened: u64,
}

#[derive(Debug)]
struct PlainFile {
    file: File,
    path: PathBuf,
}

impl PlainDisk {
    /// A disk that must not be changed.
    pub fn read_only(root: &Path) -> Self {
        Self { root: root.to_owned(), is_writable: false, files: BTreeMap::new(), opened: 0 }
    }

    /// A disk whose new files only their owner can read.
    pub fn writable(root: &Path) -> Self {
        Self { is_writable: true, ..Self::read_only(root) }
    }

    fn path_to_change(&self, path: &LogPath) -> PathBuf {
        assert!(self.is_writable, "a backup does not change its source");
        self.root.join(path.as_str())
    }

    fn with_file<T>(&self, id: FileId, action: &str, call: impl FnOnce(&File) -> io::Result<T>) -> io::Result<T> {
        let PlainFile { file, path } = &*self.files[&id];
        call(file).map_err(at(action, path))
    }
}

impl Disk for PlainDisk {
    fn open(&mut self, path: &LogPath, mode: OpenMode) -> io::Result<FileId> {
        let path = self.root.join(path.as_str());
        let mut options = File::options();
        options.read(true).write(self.is_writable).create_new(mode == OpenMode::New).mode(PRIVATE_FILE);
        let file = options.open(&path).map_err(at("open", &path))?;

        self.opened += 1;
        self.files.insert(FileId(self.opened), Arc::new(PlainFile { file, path }));
        Ok(FileId(self.opened))
    }

    fn close(&mut self, file: FileId) {
        self.files.remove(&file);
    }

    fn len(&self, file: FileId) -> io::Result<u64> {
        self.with_file(file, "read", |file| Ok(file.metadata()?.len()))
    }

    fn append(&mut self, file: FileId, parts: &[&[u8]]) -> io::Result<u64> {
        let mut len = self.len(file)?;
        for part in parts {
            self.overwrite(file, len, part)?;
            len += part.len() as u64;
        }
        Ok(len)
    }

    fn overwrite(&mut self, file: FileId, pos: u64, bytes: &[u8]) -> io::Result<()> {
        self.with_file(file, "write", |file| file.write_all_at(bytes, pos))
    }

    fn read_at(&self, file: FileId, pos: u64, out: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while filled < out.len() {
            match self.with_file(file, "read", |file| file.read_at(&mut out[filled..], pos + filled as u64))? {
                0 => break,
                read => filled += read,
            }
        }
        Ok(filled)
    }

    fn truncate(&mut self, file: FileId, len: u64) -> io::Result<()> {
        // ext4 flushes a file that was truncated to 0 when it is closed, even a new one.
        if self.len(file)? == len {
            return Ok(());
        }
        self.with_file(file, "truncate", |file| file.set_len(len))
    }

    fn pin(&self, file: FileId) -> Pin {
        Arc::<PlainFile>::clone(&self.files[&file])
    }

    fn create_dir(&mut self, path: &LogPath) -> io::Result<()> {
        create_directory(&self.path_to_change(path)).map(drop)
    }

    fn list(&self, dir: &LogPath) -> io::Result<Vec<DirEntry>> {
        let path = self.root.join(dir.as_str());
        let mut entries = Vec::new();
        for entry in fs::read_dir(&path).map_err(at("list", &path))? {
            let entry = entry.map_err(at("list", &path))?;
            let Ok(name) = entry.file_name().into_string() else { continue };
            let is_file = entry.file_type().is_ok_and(|kind| kind.is_file());
            entries.push(DirEntry { name, is_dir: !is_file && entry.path().is_dir() });
        }
        entries.sort();
        Ok(entries)
    }

    fn rename(&mut self, from: &LogPath, to: &LogPath) -> io::Result<()> {
        let from = self.path_to_change(from);
        fs::rename(&from, self.path_to_change(to)).map_err(at("rename", &from))
    }

    fn remove(&mut self, path: &LogPath) -> io::Result<()> {
        let path = self.path_to_change(path);
        let removed = if path.is_dir() { fs::remove_dir(&path) } else { fs::remove_file(&path) };
        removed.map_err(at("remove", &path))
    }

    fn replace(&mut self, path: &LogPath, bytes: &[u8]) -> io::Result<()> {
        let path = self.path_to_change(path);
        let file = File::options().write(true).create(true).truncate(true).mode(PRIVATE_FILE).open(&path);
        file.and_then(|mut file| file.write_all(bytes)).map_err(at("write", &path))
    }

    fn space(&self) -> io::Result<Space> {
        crate::disk::space_of(&self.root)
    }
}

impl FileBytes for PlainFile {
    fn read_exact_at(&self, pos: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(out, pos).map_err(at("read", &self.path))
    }

    fn as_any(&self) -> &dyn Any {
        self
    }
}

/// Creates a private file, which must not exist.
pub fn create_file(path: &Path) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(PRIVATE_FILE).open(path).map_err(at("create", path))
}

/// Creates a private directory. Returns false if it exists.
pub fn create_directory(path: &Path) -> io::Result<bool> {
    match DirBuilder::new().mode(PRIVATE_DIRECTORY).create(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
        created => created.map(|()| true).map_err(at("create", path)),
    }
}

/// Makes a file or a directory durable.
pub fn sync(path: &Path) -> io::Result<()> {
    File::open(path).and_then(|file| file.sync_all()).map_err(at("sync", path))
}

/// Adds the action and the path to an error, and keeps its kind.
pub fn at(action: &str, path: &Path) -> impl FnOnce(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("cannot {action} {}: {error}", path.display()))
}
