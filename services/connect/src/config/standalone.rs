//! What a standalone worker keeps outside the brokers.
//!
//! Java's standalone offsets belong to a file, and ours to a topic that is named after the worker's id. So that they
//! follow the file as they did, from one container to the next, the id is recorded beside it.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use highwater_connect_api::{Config, Problem, SourceOffsets};
use highwater_text::{Comments, text_file};

use super::java_offsets;

const FILE_KEY: &str = "offset.storage.file.filename";
const ID_KEY: &str = "connect.standalone.id";
/// The longest id. It is a part of a topic's name.
const ID_BYTES_MAX: usize = 200;
/// The largest file of offsets.
const OFFSETS_BYTES_MAX: u64 = 256 << 20;

/// The name of this machine.
pub(crate) fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

pub(super) fn offsets_file(keys: &Config) -> Option<&Path> {
    keys.optional(FILE_KEY).filter(|path| !path.is_empty()).map(Path::new)
}

pub(super) fn id_file(offsets_file: &Path) -> PathBuf {
    offsets_file.with_added_extension("id")
}

/// The worker's id: from its key, else as it was recorded, else the host's name.
pub(super) fn id(keys: &Config) -> Result<String, Problem> {
    let default = default_id();
    let id = match (keys.optional(ID_KEY), offsets_file(keys).map(id_file)) {
        (Some(id), _) => id.to_owned(),
        (None, None) => default,
        (None, Some(file)) => recorded(&file, default).map_err(|error| {
            let why = format!("cannot use {}: {error}; correct that, or set {ID_KEY}", file.display());
            Problem::new(FILE_KEY, why)
        })?,
    };

    if id.is_empty() || id.len() > ID_BYTES_MAX || !id.chars().all(is_legal) {
        let why = format!("must have 1 to {ID_BYTES_MAX} letters, digits, `.`, `_` or `-`");
        return Err(Problem::new(ID_KEY, why));
    }
    Ok(id)
}

/// Whether a worker with these keys and this id would have other offsets under another host name.
pub(super) fn is_named_after_host(keys: &Config, id: &str) -> bool {
    let is_unset = |key| keys.optional(key).is_none_or(str::is_empty);
    is_unset(ID_KEY) && is_unset("offset.storage.topic") && id == default_id()
}

fn default_id() -> String {
    host_name().replace(|letter| !is_legal(letter), "-")
}

fn is_legal(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || "._-".contains(letter)
}

/// The id in `file`. If there is none, `default` is written there and returned.
fn recorded(file: &Path, default: String) -> Result<String, text_file::TextError> {
    let found = if file.try_exists()? {
        text_file::read(file, 2 * ID_BYTES_MAX as u64, Comments::None)?
    } else {
        String::new()
    };
    if !found.trim().is_empty() {
        return Ok(found.trim().to_owned());
    }

    let mut created = std::fs::File::create(file)?;
    created.write_all(format!("{default}\n").as_bytes())?;
    created.sync_all()?;
    Ok(default)
}

/// By connector, the offsets that Java has left.
pub(super) fn inherited_offsets(keys: &Config) -> Result<BTreeMap<String, SourceOffsets>, Problem> {
    let Some(file) = offsets_file(keys) else { return Ok(BTreeMap::new()) };
    let unusable = |why: &dyn std::fmt::Display| Problem::new(FILE_KEY, format_args!("{}: {why}", file.display()));

    match read_bounded(file) {
        Ok(bytes) => java_offsets::parse(&bytes)
            .ok_or_else(|| unusable(&"it is not a complete file of Java's offsets; to start without them, remove it")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeMap::new()),
        Err(error) => Err(unusable(&error)),
    }
}

fn read_bounded(file: &Path) -> io::Result<Vec<u8>> {
    if file.metadata()?.len() > OFFSETS_BYTES_MAX {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    std::fs::read(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_stays_with_the_file_when_the_host_changes() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("offsets.id");
        assert_eq!(["one", "two"].map(|host| recorded(&file, host.to_owned()).unwrap()), ["one", "one"]);
    }
}
