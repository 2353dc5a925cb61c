//! The directory that a backup or a restore fills.
//!
//! Invariants:
//! * It was empty, so a failure removes only what the command has written.
//! * Its first durable file is the one for which a broker refuses a directory. That also excludes a second command.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use highwater_cli::error::CliError;
use highwater_core::controller::ABANDONED_FILE;

use super::Failure;
use super::files::{at, create_directory, create_file, sync};

/// The directory that an empty file system may have.
pub const LOST_AND_FOUND: &str = "lost+found";

/// A directory that returns to its previous state when this is dropped, unless it is kept.
pub struct Target {
    path: PathBuf,
    is_created: bool,
    is_filled: bool,
}

impl Target {
    /// Takes a new or empty directory outside `source`. A broker that is started on it exits with `refusal`.
    pub fn claim(path: &Path, source: &Path, refusal: &str) -> Result<Self, Failure> {
        require_outside(path, source)?;
        Self::claim_empty(path, refusal)
    }

    /// The same without a source.
    pub fn claim_empty(path: &Path, refusal: &str) -> Result<Self, Failure> {
        let mut target = Self { path: path.to_owned(), is_created: create_directory(path)?, is_filled: false };
        if !target.entries().map_err(at("list", path))?.is_empty() {
            return Err(Failure::failed(format!("{} is not empty; name a new or empty directory", path.display())));
        }

        target.mark(refusal)?;
        if target.is_created {
            sync(&path.join(".."))?;
        }
        Ok(target)
    }

    /// Takes a directory that an interrupted command has left, and removes all entries but the `kept` ones.
    pub fn resume(path: &Path, kept: &[&str], refusal: &str) -> io::Result<Self> {
        let mut target = Self { path: path.to_owned(), is_created: false, is_filled: false };
        target.remove_all_but(kept).map_err(at("clear", path))?;
        if !target.marker().exists() {
            target.mark(refusal)?;
        }
        target.is_filled = true;
        Ok(target)
    }

    /// Runs a step that refuses a marked directory, as a broker's preparations do. It must write no metadata or logs.
    pub fn while_unmarked<T>(&mut self, refusal: &str, step: impl FnOnce() -> T) -> io::Result<T> {
        fs::remove_file(self.marker()).map_err(at("remove", &self.marker()))?;
        let result = step();
        self.mark(refusal)?;
        Ok(result)
    }

    /// Whether the command has created the directory.
    pub fn is_created(&self) -> bool {
        self.is_created
    }

    /// Lets a broker use the directory, whose files and subdirectories are durable.
    pub fn release(self) -> io::Result<()> {
        sync(&self.path)?;
        fs::remove_file(self.marker()).map_err(at("remove", &self.marker()))?;
        sync(&self.path)?;
        self.keep();
        Ok(())
    }

    /// Leaves the directory as it is.
    pub fn keep(mut self) {
        self.is_created = false;
        self.is_filled = false;
    }

    fn mark(&mut self, refusal: &str) -> io::Result<()> {
        let marker = self.marker();
        let mut file = create_file(&marker)?;
        self.is_filled = true;
        file.write_all(refusal.as_bytes()).map_err(at("write", &marker))?;
        sync(&marker)?;
        sync(&self.path)
    }

    fn marker(&self) -> PathBuf {
        self.path.join(ABANDONED_FILE)
    }

    fn entries(&self) -> io::Result<Vec<PathBuf>> {
        let paths: io::Result<Vec<_>> = fs::read_dir(&self.path)?.map(|entry| Ok(entry?.path())).collect();
        Ok(paths?.into_iter().filter(|path| !path.ends_with(LOST_AND_FOUND)).collect())
    }

    fn remove_all_but(&self, kept: &[&str]) -> io::Result<()> {
        let is_kept = |path: &PathBuf| *path == self.marker() || kept.iter().any(|name| path.ends_with(name));
        for path in self.entries()?.into_iter().filter(|path| !is_kept(path)) {
            if path.is_dir() { fs::remove_dir_all(path)? } else { fs::remove_file(path)? }
        }
        Ok(())
    }

    fn undo(&self) -> io::Result<()> {
        if self.is_filled {
            self.remove_all_but(&[])?;
            sync(&self.path)?;
            fs::remove_file(self.marker())?;
        }
        if self.is_created { fs::remove_dir(&self.path) } else { Ok(()) }
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        if let Err(error) = self.undo() {
            eprintln!("highwater: cannot remove the incomplete {}: {error}", self.path.display());
        }
    }
}

fn require_outside(path: &Path, source: &Path) -> Result<(), Failure> {
    let source = source.canonicalize().map_err(at("resolve", source))?;
    let absolute = std::path::absolute(path).map_err(at("resolve", path))?;
    let existing = absolute.ancestors().find_map(|ancestor| ancestor.canonicalize().ok());
    if existing.is_some_and(|existing| existing.starts_with(&source)) {
        let message = format!("{} lies inside {}; name a directory elsewhere", path.display(), source.display());
        return Err(CliError::Usage(message).into());
    }
    Ok(())
}

/// Makes a file, or a directory with all that it holds, durable.
pub fn sync_tree(path: &Path) -> io::Result<()> {
    if path.ends_with(LOST_AND_FOUND) {
        return Ok(());
    }
    if path.is_dir() {
        for entry in fs::read_dir(path).map_err(at("list", path))? {
            sync_tree(&entry?.path())?;
        }
    }
    sync(path)
}
