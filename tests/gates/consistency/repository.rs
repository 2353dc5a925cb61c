//! Finds the source files of the repository. It does not ask git, so the tests also run in an unpacked archive.

use std::path::{Path, PathBuf};

pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// The absolute paths of the source files whose names end with `suffix`, sorted.
pub(crate) fn files_ending_with(suffix: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    let mut folders = vec![root().to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).unwrap() {
            let entry = entry.unwrap();
            if entry.file_type().unwrap().is_dir() && holds_sources(&entry.path()) {
                folders.push(entry.path());
            } else if entry.file_name().to_string_lossy().ends_with(suffix) {
                files.push(entry.path());
            }
        }
    }

    files.sort();
    files
}

fn holds_sources(folder: &Path) -> bool {
    let name = folder.file_name().unwrap().to_string_lossy();
    let is_generated = name == "target" || name == "node_modules" || folder.join("CACHEDIR.TAG").exists();
    let is_data_directory = name.starts_with("highwater-");
    !(name.starts_with('.') || is_generated || is_data_directory)
}
