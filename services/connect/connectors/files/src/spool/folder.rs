//! Lists the files that are ready to be read.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use highwater_connect_api::{Config, Error, Problem, Result, WarningKind, Warnings};

use super::cleanup::{CLAIM_SUFFIX, with_suffix};
use super::progress::Version;
use super::settings::{Policy, Settings};
use crate::{explain, open_regular, read_at};

/// The most files of one listing. The others are left for the next.
const CANDIDATES_MAX: usize = 10_000;
/// The output of `export > file` stays empty until the program has its first result.
const EMPTY_AGE_MIN: Duration = Duration::from_secs(60);
/// Of the 255 bytes that a file name may have, the cleanup needs up to 14 for a suffix.
const NAME_BYTES_MAX: usize = 241;

/// A file as it was listed.
pub(super) struct Candidate {
    /// Its path below `input.path`, without [`CLAIM_SUFFIX`]. It is the key of the offset.
    pub name: String,
    pub path: PathBuf,
    pub version: Version,
}

type Comparison = fn(&Candidate, &Candidate) -> Ordering;

/// `files.sort.attributes`.
pub(super) struct Order(Vec<Comparison>);

impl Order {
    pub fn new(config: &Config) -> std::result::Result<Self, Problem> {
        let mut comparisons = Vec::<Comparison>::new();
        for attribute in config.list("files.sort.attributes").into_iter().chain(["NameAsc"]) {
            comparisons.push(match attribute {
                "NameAsc" => |left, right| left.name.cmp(&right.name),
                "NameDesc" => |left, right| right.name.cmp(&left.name),
                "LengthAsc" => |left, right| left.version.length.cmp(&right.version.length),
                "LengthDesc" => |left, right| right.version.length.cmp(&left.version.length),
                "LastModifiedAsc" => |left, right| left.version.modified_ns.cmp(&right.version.modified_ns),
                "LastModifiedDesc" => |left, right| right.version.modified_ns.cmp(&left.version.modified_ns),
                _ => {
                    let message = "must list Name, Length or LastModified, each followed by Asc or Desc";
                    return Err(Problem::new("files.sort.attributes", message));
                }
            });
        }
        Ok(Self(comparisons))
    }

    fn keep_first(&self, candidates: &mut Vec<Candidate>) {
        candidates.sort_by(|left, right| {
            self.0.iter().fold(Ordering::Equal, |order, compare| order.then_with(|| compare(left, right)))
        });
        candidates.truncate(CANDIDATES_MAX);
    }
}

/// One pass over the input folder.
pub(super) struct Listing<'a> {
    settings: &'a Settings,
    warnings: &'a Warnings,
    now: SystemTime,
    folders: Vec<PathBuf>,
    /// The names of the files that match the pattern and cannot be read.
    blocked: BTreeSet<String>,
}

impl<'a> Listing<'a> {
    pub fn new(settings: &'a Settings, warnings: &'a Warnings, now: SystemTime) -> Self {
        Self { settings, warnings, now, folders: vec![settings.input_folder.clone()], blocked: BTreeSet::new() }
    }

    /// The files that are ready and wanted, in order.
    pub fn run(mut self, is_wanted: impl Fn(&Candidate) -> bool) -> Result<Vec<Candidate>> {
        let mut candidates = Vec::new();
        while let Some(folder) = self.folders.pop() {
            let failure = |error: io::Error| explain(&error).about(format_args!("cannot list {}", folder.display()));
            let entries = unless_absent(fs::read_dir(&folder)).map_err(failure)?;
            if entries.is_none() && folder == self.settings.input_folder {
                return Err(Error::config(format_args!("the folder {} does not exist", folder.display()))
                    .with_remedy("Create it, or correct input.path."));
            }

            for entry in entries.into_iter().flatten() {
                let entry = entry.map_err(failure)?;
                let Some(metadata) = unless_absent(entry.metadata()).map_err(failure)? else { continue };
                if metadata.is_dir() {
                    self.maybe_descend(entry.path());
                } else {
                    candidates.extend(self.inspect(entry.path(), &metadata).filter(&is_wanted));
                }
                if candidates.len() == 2 * CANDIDATES_MAX {
                    self.settings.order.keep_first(&mut candidates);
                }
            }
        }

        self.settings.pattern.check()?;
        self.settings.order.keep_first(&mut candidates);
        candidates.retain(|candidate| {
            let is_waiting = self.waits_for_writer(candidate);
            if is_waiting {
                self.block(&candidate.name, "it is still open for writing.");
            }
            !is_waiting
        });
        self.warnings.retain(WarningKind::StalledInput, |name| self.blocked.contains(name));
        Ok(candidates)
    }

    /// A file that cannot be opened does not wait, so that reading it reports the cause.
    fn waits_for_writer(&self, Candidate { path, version, .. }: &Candidate) -> bool {
        let Ok(Some(file)) = open_regular(&self.settings.access, path, File::options().read(true)) else {
            return false;
        };

        // A file that stays in the folder is followed while it grows. A line break in UTF-16 has two bytes.
        let is_followed = || {
            let end = read_at(&file, version.length.saturating_sub(2), 2).unwrap_or_default();
            self.settings.policy == Policy::Keep && matches!(end[..], [.., b'\n'] | [b'\n', 0])
        };
        highwater_os::has_writer(&file) && !is_followed()
    }

    fn block(&mut self, name: &str, obstacle: &str) {
        self.warnings.raise(WarningKind::StalledInput, name, format_args!("{name} is not read: {obstacle}"));
        self.blocked.insert(name.to_owned());
    }

    fn maybe_descend(&mut self, folder: PathBuf) {
        let settings = self.settings;
        if settings.is_recursive && !settings.is_output(&folder) && settings.access.check_path(&folder).is_ok() {
            self.folders.push(folder);
        }
    }

    fn inspect(&mut self, path: PathBuf, metadata: &Metadata) -> Option<Candidate> {
        let relative = path.strip_prefix(&self.settings.input_folder).ok()?.to_string_lossy();
        let name = relative.strip_suffix(CLAIM_SUFFIX).unwrap_or(&relative).to_owned();
        let is_selected = self.settings.pattern.selects(name.rsplit('/').next()?);
        if !is_selected || name.ends_with(&self.settings.marker_suffix) {
            return None;
        }

        if let Some(obstacle) = self.obstacle(&path, metadata) {
            self.block(&name, &obstacle);
            return None;
        }

        // The offset of this name belongs to the claimed file until that is gone.
        let is_ready = is_old_enough(metadata, self.settings, self.now) && !with_suffix(&path, CLAIM_SUFFIX).exists();
        is_ready.then(|| Candidate { name, path, version: Version::of(metadata) })
    }

    fn obstacle(&self, path: &Path, metadata: &Metadata) -> Option<String> {
        let marker = with_suffix(path, &self.settings.marker_suffix);
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if !metadata.is_file() {
            Some("it is a link, a pipe or a device. Replace it by a regular file.".to_owned())
        } else if path.to_str().is_none() {
            Some("its name is not UTF-8. Rename it.".to_owned())
        } else if name.strip_suffix(CLAIM_SUFFIX).unwrap_or(&name).len() > NAME_BYTES_MAX {
            Some(format!("its name is longer than {NAME_BYTES_MAX} bytes. Rename it."))
        } else {
            marker.exists().then(|| format!("{} exists. Delete that once the file is complete.", marker.display()))
        }
    }
}

/// Whether a file has been unchanged for long enough. It goes by ctime, since programs that copy set an old mtime.
pub(super) fn is_old_enough(metadata: &Metadata, settings: &Settings, now: SystemTime) -> bool {
    let changed = Duration::new(metadata.ctime().try_into().unwrap_or(0), metadata.ctime_nsec() as u32);
    let age = now.duration_since(UNIX_EPOCH).unwrap_or_default().saturating_sub(changed);
    age >= settings.age_min && (metadata.len() > 0 || age >= EMPTY_AGE_MIN)
}

/// `None` if the operation has failed because its file does not exist.
pub(super) fn unless_absent<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        outcome => outcome.map(Some),
    }
}
