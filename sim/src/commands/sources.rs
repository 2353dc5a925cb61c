//! Access to the project's own source files.

use std::path::{Path, PathBuf};

/// Resolves a path relative to the `sim` directory.
pub fn in_project(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

/// Collects what `find` returns for every file under a directory.
pub fn quoted_in(folder: &Path, find: impl Fn(&str) -> Vec<String> + Copy) -> Vec<String> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    entries
        .flat_map(|path| match path.is_dir() {
            true => quoted_in(&path, find),
            false => std::fs::read_to_string(&path).map(|source| find(&source)).unwrap_or_default(),
        })
        .collect()
}
