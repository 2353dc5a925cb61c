//! Follows a path from file to file.
//!
//! The *bookmark* is the source offset: a byte position, with the file's inode and a checksum of the bytes before it. A
//! *sibling* is a file in the same folder whose name starts alike, such as `app.log.1`. The *successor* is the file to
//! read after the current one.
//!
//! Invariants:
//! * One file is read at a time, and the offset names it by inode and content. The offset alone says what comes next.
//! * A file is left only at its end, after a later file has content and it has been unchanged for [`ROTATION_GRACE`].
//! * A file that was truncated is continued in its copy, if there is one.
//!
//! Deliberately absent: compressed files, and rotation into another folder while the task is down.

use std::fmt::Display;
use std::fs::{File, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use highwater_connect_api::{
    Access, Data, Error, Lag, Record, Result, SourceBatch, SourceOffset, WarningKind, Warnings,
};
use highwater_connect_net::allowed_path;

use super::Settings;
use super::reader::{Bookmark, Parsed, Read, Reader, Unterminated};
use super::rotated::{self, Naming};
use crate::open_regular;

/// How long a rotated file must be unchanged: its writers reopen the path one after another.
const ROTATION_GRACE: Duration = Duration::from_secs(1);
/// How long a file may end in an incomplete record without a warning.
const STALL_GRACE: Duration = Duration::from_secs(5);

/// The blocking part of the source task.
pub(super) struct Follower {
    settings: Settings,
    access: Arc<Access>,
    /// The offset that was last returned.
    bookmark: Bookmark,
    reader: Option<Reader>,
    warnings: Warnings,
}

impl Follower {
    pub(super) fn new(settings: Settings, access: Arc<Access>, bookmark: Bookmark, warnings: Warnings) -> Self {
        Self { settings, access, bookmark, reader: None, warnings }
    }

    /// Returns what can be read now. Without `has_more`, there is nothing until a file changes or time passes.
    pub(super) fn poll(&mut self, now: SystemTime) -> Result<SourceBatch> {
        let parsed = self.step(now).map_err(|error| error.about(&self.settings.file))?;
        let has_more = parsed.is_some();
        let stall = if has_more { None } else { self.find_stall(now)? };
        match stall {
            Some(cause) => self.warn(WarningKind::StalledInput, cause),
            None => self.warnings.clear(WarningKind::StalledInput, &self.settings.file),
        }

        let Parsed { values, unreadable } = parsed.unwrap_or_default();
        let record = |value| Record::new(Arc::clone(&self.settings.topic), Data::NULL, value);
        let records = values.into_iter().map(record).collect();
        let mut batch = SourceBatch { records, unreadable, has_more, ..SourceBatch::default() };

        let Some(reader) = &self.reader else { return Ok(batch) };
        let bookmark = reader.bookmark();
        let unread_bytes = reader.metadata()?.len().saturating_sub(bookmark.position);
        batch.lag = Lag { bytes: Some(unread_bytes), ..Lag::default() };

        if self.bookmark != bookmark {
            self.bookmark = bookmark;
            let offset = Some(bookmark.to_offset());
            batch.offsets.push(SourceOffset { partition: self.settings.partition(), offset });
            // The next read may fail, and these records are to be committed before it does.
            batch.has_more = batch.records.len() == self.settings.batch_size || batch.records.is_empty();
        }
        Ok(batch)
    }

    /// The next records, or `None` if there was nothing to do.
    fn step(&mut self, now: SystemTime) -> Result<Option<Parsed>> {
        let Some(mut reader) = self.reader.take() else {
            self.reader = self.find_bookmark()?;
            return Ok(self.reader.as_ref().map(|_| Parsed::default()));
        };

        // The successor is chosen first: what the file gets until then is still read.
        let metadata = reader.metadata()?;
        let unchanged = unchanged_for(&metadata, now);
        let successor = if unchanged >= ROTATION_GRACE { self.find_successor(&reader, &metadata)? } else { None };
        let unterminated = match &successor {
            // The successor is an edited version of this file, and has its last record too.
            Some(next) if next.bookmark().position > 0 => Unterminated::Wait,
            Some(_) => Unterminated::Take,
            None if self.settings.unterminated_wait.is_some_and(|wait| unchanged >= wait) => Unterminated::TakeIfValid,
            None => Unterminated::Wait,
        };

        match (reader.read(&self.settings, unterminated)?, successor) {
            (Read::Advanced(parsed), _) => {
                self.reader = Some(reader);
                Ok(Some(parsed))
            }
            (Read::End, None) => {
                self.reader = Some(reader);
                Ok(None)
            }
            (Read::End, Some(successor)) => {
                if unterminated == Unterminated::Take {
                    self.report_left_behind(&metadata)?;
                }
                self.reader = Some(successor);
                Ok(Some(Parsed::default()))
            }
            // Without a reader, the next step searches for the bookmark.
            (Read::Overwritten, _) => Ok(Some(Parsed::default())),
        }
    }

    /// Why nothing can be read, unless the file is merely read to its end.
    fn find_stall(&self, now: SystemTime) -> Result<Option<String>> {
        let absence = (!self.path()?.exists()).then(|| "the file does not exist on this worker".to_owned());
        let Some(reader) = &self.reader else { return Ok(absence) };
        let metadata = reader.metadata()?;
        if unchanged_for(&metadata, now) < STALL_GRACE {
            return Ok(None);
        }

        let position = self.bookmark.position;
        if metadata.len() <= position {
            return Ok(absence);
        }
        Ok(Some(format!(
            "the record at byte {position} is incomplete. End it with a line break; in CSV, close its quotes. \
             If it is not UTF-8, set encoding."
        )))
    }

    /// Fails if a compressed file precedes the successor of the rotated file `own`, and warns of its own unread end.
    fn report_left_behind(&self, own: &Metadata) -> Result<()> {
        if let Some(path) = rotated::compressed_after(&self.path()?, own)? {
            return Err(compressed(&path, "was compressed before it was read", "remove it from the folder"));
        }

        let unread = own.len().saturating_sub(self.bookmark.position);
        if unread > 0 {
            self.warn(WarningKind::LostInput, format_args!("the last {unread} bytes of a rotated file are no record"));
        }
        Ok(())
    }

    fn warn(&self, kind: WarningKind, cause: impl Display) {
        let file = &self.settings.file;
        self.warnings.raise(kind, file, format_args!("{file}: {cause}"));
    }

    /// Opens the file that the bookmark is in, or else the path at its start.
    fn find_bookmark(&self) -> Result<Option<Reader>> {
        let path = self.path()?;
        if let Some(fingerprint) = self.bookmark.fingerprint {
            let at_path = self.resume(&path, self.bookmark)?;
            if at_path.as_ref().is_some_and(|reader| reader.bookmark() == self.bookmark) {
                return Ok(at_path);
            }

            let Some(mut siblings) = rotated::siblings(&path)? else { return Ok(None) };
            // A file with another inode is a copy only if its name says so, and if there is content to compare.
            let is_renamed = |inode| inode == fingerprint.inode;
            let may_be_copy = at_path.is_none() && self.bookmark.position > 0;
            siblings.retain(|sibling| is_renamed(sibling.inode) || (may_be_copy && sibling.naming != Naming::Other));

            // The renamed file is tried first, and then the copies, starting with the newest.
            siblings.sort_by_cached_key(|sibling| {
                let modified = sibling.path.metadata().and_then(|metadata| metadata.modified()).ok();
                (is_renamed(sibling.inode), modified)
            });
            for sibling in siblings.iter().rev() {
                if let Some(reader) = self.resume(&sibling.path, self.bookmark)? {
                    return Ok(Some(reader));
                }
            }
        }

        // Any file continues an empty one, so that is no evidence of the same content.
        let was_empty = self.bookmark.position == 0 && self.bookmark.fingerprint.is_some();
        if !was_empty && let Some(reader) = self.resume(&path, self.bookmark)? {
            return Ok(Some(reader));
        }

        let reader = self.resume(&path, Bookmark::default())?;
        if reader.is_some() {
            if let Some(archive) = rotated::newest_compressed(&path)? {
                let problem = "may have unread lines, since no other file continues at the offset";
                return Err(compressed(&archive, problem, "reset the connector's offsets"));
            }

            let cause = format!(
                "the file was replaced, and is read from its start. No rotated file continues at byte {}, so whatever \
                 followed there is not read.",
                self.bookmark.position
            );
            self.warn(WarningKind::LostInput, cause);
        }
        Ok(reader)
    }

    /// Opens the file that follows the reader's, if the path no longer names that one.
    fn find_successor(&self, reader: &Reader, own: &Metadata) -> Result<Option<Reader>> {
        let path = self.path()?;
        let at_path = self.resume(&path, Bookmark::default())?;
        let live = at_path.as_ref().map(Reader::metadata).transpose()?;
        if live.as_ref().is_some_and(|live| live.ino() == own.ino()) {
            return Ok(None);
        }

        let Some(siblings) = rotated::siblings(&path)? else { return Ok(None) };
        let renamed = siblings.iter().find(|sibling| sibling.inode == own.ino());
        let naming = renamed.map(|sibling| sibling.naming).filter(|&naming| naming != Naming::Other);

        // An editor saves by replacing the file with one that starts with the same content.
        if naming.is_none()
            && let Some(edited) = self.resume(&path, reader.bookmark())?
        {
            return Ok(Some(edited));
        }

        // After several rotations, other rotated files precede the one at the path.
        let naming = naming.unwrap_or(Naming::Suffix);
        let own_age = rotated::age(renamed.map_or(&path, |sibling| &sibling.path), own);
        let mut later = Vec::new();
        for sibling in siblings.iter().filter(|sibling| sibling.naming == naming && sibling.inode != own.ino()) {
            let Some(metadata) = sibling.path.metadata().ok().filter(|metadata| metadata.ino() == sibling.inode) else {
                // A rotation is under way, so the listing is outdated.
                return Ok(None);
            };
            let age = rotated::age(&sibling.path, &metadata);
            if age > own_age {
                later.push((age, sibling));
            }
        }

        let Some((_, next)) = later.into_iter().min_by(|(left_age, _), (right_age, _)| left_age.cmp(right_age)) else {
            let has_content = live.is_some_and(|live| live.len() > 0);
            return Ok(at_path.filter(|_| has_content));
        };
        let Some(opened) = self.resume(&next.path, Bookmark::default())? else { return Ok(None) };
        let is_listed_file = opened.bookmark().fingerprint.is_some_and(|fingerprint| fingerprint.inode == next.inode);
        Ok(is_listed_file.then_some(opened))
    }

    /// The path is resolved anew each time, since a symbolic link may be what is rotated.
    fn path(&self) -> Result<PathBuf> {
        allowed_path(&self.access, &self.settings.file)
    }

    fn resume(&self, path: &Path, bookmark: Bookmark) -> Result<Option<Reader>> {
        let file = open_regular(&self.access, path, File::options().read(true))?;
        file.map_or(Ok(None), |file| Reader::resume(file, bookmark))
    }
}

/// The time between `now` and the last write, which may lie in the future after a copy from another machine.
fn unchanged_for(metadata: &Metadata, now: SystemTime) -> Duration {
    let Ok(modified) = metadata.modified() else { return Duration::MAX };
    now.duration_since(modified).unwrap_or_else(|negative| negative.duration())
}

/// The error for a rotated file that cannot be read. `skipping` says how to go on without it.
fn compressed(path: &Path, problem: &str, skipping: &str) -> Error {
    Error::config(format_args!("{} {problem}", path.display())).with_remedy(format_args!(
        "Decompress it, and set delaycompress in logrotate. To go on without its lines, {skipping}."
    ))
}
