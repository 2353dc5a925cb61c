//! Takes each file through its steps: listed, read, committed, removed, and watched for late writes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;
use std::time::{Duration, SystemTime};

use highwater_connect_api::{
    Error, Result, SourceBatch, SourceOffset, SourceOffsets, SourcePartition, WarningKind, Warnings,
};

use super::cleanup::{clean_up, maybe_restore};
use super::folder::{Candidate, Listing, is_old_enough};
use super::header::LastHeader;
use super::input::Input;
use super::progress::{Progress, Version};
use super::settings::{Policy, Settings};

/// The most files that wait for a commit, and the most that are watched. Each takes a file descriptor.
const OPEN_FILES_MAX: usize = 64;
/// How long a removed file stays open, in case a writer that cannot be seen has only paused.
const WATCH_TIME: Duration = Duration::from_secs(600);

/// The state of a task. Its methods block.
pub(super) struct Spooler {
    settings: Settings,
    warnings: Warnings,
    /// The latest offset of each name.
    offsets: BTreeMap<String, Progress>,
    /// The names that have an offset of Java's connector.
    foreign_offsets: BTreeSet<String>,
    /// The changes to `offsets` that the next batch carries.
    changes: Vec<SourceOffset>,
    queue: VecDeque<Candidate>,
    current: Option<Input>,
    /// The name of the file that the last batch came from, unless that is removed already.
    last_read: Option<String>,
    /// The files that are cleaned up after the next commit.
    finished: Vec<Input>,
    /// Removed files, each with the time at which it is closed.
    watched: VecDeque<(Input, SystemTime)>,
    /// The error that fails the task once the records before it are committed.
    halt: Option<Error>,
    last_header: Option<LastHeader>,
    awaits_commit: bool,
    is_trial: bool,
}

impl Spooler {
    pub fn new(settings: Settings, stored: &SourceOffsets, warnings: Warnings, is_trial: bool) -> Self {
        let mut offsets = BTreeMap::new();
        let mut foreign_offsets = BTreeSet::new();
        for (partition, offset) in stored {
            let Some(serde_json::Value::String(name)) = partition.fields().remove("fileName") else { continue };
            if let Some(progress) = Progress::parse(offset) {
                offsets.insert(name, progress);
            } else {
                foreign_offsets.insert(name);
            }
        }

        Self {
            settings,
            warnings,
            offsets,
            foreign_offsets,
            changes: Vec::new(),
            queue: VecDeque::new(),
            current: None,
            last_read: None,
            finished: Vec::new(),
            watched: VecDeque::new(),
            halt: None,
            last_header: stored.get(&LastHeader::partition()).and_then(LastHeader::parse),
            awaits_commit: false,
            is_trial,
        }
    }

    pub fn poll(&mut self, now: SystemTime) -> Result<SourceBatch> {
        let mut batch = match self.next_input(now) {
            Ok(Some(input)) => SourceBatch { has_more: true, ..self.read(input, now)? },
            Ok(None) => SourceBatch::default(),
            // Failing now would abort the earlier records, and again after every restart.
            Err(error) if self.awaits_commit && !self.is_trial => {
                self.halt = Some(error);
                SourceBatch::default()
            }
            Err(error) => return Err(error),
        };

        let queued: u64 = self.queue.iter().map(|candidate| candidate.version.length).sum();
        let unread = self.current.as_ref().map_or(0, |input| input.progress.version.length - input.progress.position);
        batch.lag.bytes = Some(queued + unread);
        batch.offsets = mem::take(&mut self.changes);
        self.awaits_commit |= !batch.offsets.is_empty() || !batch.records.is_empty();
        Ok(batch)
    }

    /// Notes that the worker has skipped records of the last batch, so that their file goes to `error.path`.
    pub fn handle_skipped(&mut self, count: u64) -> Vec<SourceOffset> {
        let Some(name) = self.last_read.take() else { return Vec::new() };
        let mut progress = self.offsets[&name];
        progress.skipped += count;

        for input in self.current.iter_mut().chain(&mut self.finished).filter(|input| input.name == name) {
            input.progress = progress;
        }
        self.store(&name, Some(progress));
        mem::take(&mut self.changes)
    }

    /// Cleans up, now that all batches are committed.
    pub fn confirm(&mut self, now: SystemTime) -> Result<()> {
        self.awaits_commit = false;
        for mut input in mem::take(&mut self.finished) {
            if !clean_up(&input, &self.settings)? {
                continue;
            }

            // A failed file keeps its offset, so that it continues there when it is corrected and moved back.
            if input.failure.is_none() {
                self.store(&input.name, None);
                input.is_removed = true;
                self.watch(input, now);
            }
        }
        Ok(())
    }

    fn next_input(&mut self, now: SystemTime) -> Result<Option<Input>> {
        if let Some(error) = self.halt.take() {
            return Err(error);
        }
        if self.current.is_some() || self.finished.len() >= OPEN_FILES_MAX {
            return Ok(self.current.take());
        }
        if let Some(input) = self.next_late_write(now)? {
            return Ok(Some(input));
        }

        // Finished files are still in the folder, and their offsets must not be replaced before their cleanup.
        if self.queue.is_empty() && self.finished.is_empty() {
            let listing = Listing::new(&self.settings, &self.warnings, now);
            self.queue = listing.run(|candidate| !self.is_kept(candidate))?.into();
        }
        while let Some(candidate) = self.queue.pop_front() {
            if let Some(mut input) = Input::open(candidate, &self.settings)? {
                self.resume(&mut input)?;
                return Ok(Some(input));
            }
        }
        Ok(None)
    }

    /// Whether a file has been read, and stays in the folder.
    fn is_kept(&self, candidate: &Candidate) -> bool {
        let is_read = |stored: &Progress| stored.is_complete() && stored.version == candidate.version;
        self.settings.policy == Policy::Keep && self.offsets.get(&candidate.name).is_some_and(is_read)
    }

    fn resume(&mut self, input: &mut Input) -> Result<()> {
        let name = input.name.clone();
        let version = input.progress.version;
        self.watched.retain(|(removed, _)| !removed.progress.version.is_same_file(version));
        if self.foreign_offsets.remove(&name) {
            let message = format!("{name} is read from its start, since Java's offset may be that of an earlier file");
            self.warnings.raise_lasting(WarningKind::Other, &format!("offset of {name}"), message);
        }
        let Some(&stored) = self.offsets.get(&name) else { return Ok(()) };

        // A crash after a cleanup leaves an offset behind. A new file is a new delivery, even with the same content.
        if stored.is_complete() && !stored.version.is_same_file(version) && self.settings.policy != Policy::Keep {
            return Ok(());
        }
        // Without records there is nothing to repeat, and the keys that locate the header may have been corrected.
        if stored.records == 0 {
            return Ok(());
        }

        if input.resume(stored, version)? {
            // If it is back from `error.path`, it is now read to its end or reported again.
            self.warnings.resolve(WarningKind::Other, &name);
        } else if !stored.is_complete() {
            let message =
                format!("{name} was replaced after {} of its records, and is read from its start", stored.records);
            self.warnings.raise(WarningKind::LostInput, &name, message);
        }
        Ok(())
    }

    fn read(&mut self, mut input: Input, now: SystemTime) -> Result<SourceBatch> {
        let has_skipped = input.progress.skipped > 0;
        let batch = input.read(&self.settings, self.last_header.as_ref());
        let batch = batch.map_err(|error| error.about(input.path.display()))?;
        self.last_read = (batch.is_some() && !input.is_removed).then(|| input.name.clone());
        if self.last_read.is_some() {
            self.store(&input.name, Some(input.progress));
        } else if let Some(skipped) = batch.as_ref().and_then(|batch| batch.unreadable.first())
            && !has_skipped
        {
            self.handle_late_failure(&input, skipped);
        }
        if batch.is_some() {
            self.store_header(&input);
        }

        match &input.failure {
            Some(failure) if input.is_removed => self.handle_late_failure(&input, failure),
            Some(failure) if self.settings.halts_on_error => self.halt = Some(failure.clone()),
            None if batch.is_some() && !input.progress.is_complete() => self.current = Some(input),
            None if input.is_removed => self.watch(input, now),
            // It is listed again when its writer is done.
            None if batch.is_none() => {}
            None => self.finished.push(input),
            Some(failure) => {
                // The commit stores the warning, and only then is the file moved.
                let message =
                    format!("moved to error.path, and continues if it is corrected and moved back: {failure}");
                self.warnings.raise_lasting(WarningKind::Other, &input.name, message);
                self.finished.push(input);
            }
        }
        Ok(batch.unwrap_or_default())
    }

    /// The open file may be the only copy of what was written after its cleanup.
    fn handle_late_failure(&self, input: &Input, failure: &Error) {
        let message = match maybe_restore(input, &self.settings) {
            Ok(None) => failure.to_string(),
            Ok(Some(copy)) => format!("copied to {}: {failure}", copy.display()),
            Err(error) => format!("the deleted file cannot be copied to error.path ({error}): {failure}"),
        };
        self.warnings.raise(WarningKind::LostInput, &input.name, message);
    }

    fn store_header(&mut self, input: &Input) {
        let Some(columns) = input.generated_columns() else { return };
        let header = LastHeader { file: input.name.clone(), columns: columns.to_vec() };
        if self.last_header.as_ref() != Some(&header) {
            self.changes.push(header.to_offset());
            self.last_header = Some(header);
        }
    }

    fn watch(&mut self, input: Input, now: SystemTime) {
        if self.watched.len() == OPEN_FILES_MAX {
            self.watched.pop_front();
        }
        self.watched.push_back((input, now + WATCH_TIME));
    }

    /// A removed file to which its writer has appended.
    fn next_late_write(&mut self, now: SystemTime) -> Result<Option<Input>> {
        for _ in 0..self.watched.len() {
            let Some((mut input, deadline)) = self.watched.pop_front() else { break };
            // On NFS, the handle of a file that another machine has deleted is stale.
            let Ok(metadata) = input.metadata() else { continue };

            let has_grown = metadata.len() > input.progress.position;
            if has_grown && input.late_length != metadata.len() {
                input.late_length = metadata.len();
                let message = format!(
                    "{} has grown after its cleanup. Unless you have edited it, check that the topic has its last \
                     records, and raise file.minimum.age.ms.",
                    input.name
                );
                self.warnings.raise_lasting(WarningKind::WeakDelivery, &input.name, message);
            }
            if has_grown && is_old_enough(&metadata, &self.settings, now) {
                if input.resume(input.progress, Version::of(&metadata))? {
                    return Ok(Some(input));
                }
            } else if has_grown || now < deadline {
                self.watched.push_back((input, deadline));
            }
        }
        Ok(None)
    }

    fn store(&mut self, name: &str, progress: Option<Progress>) {
        match progress {
            Some(progress) => self.offsets.insert(name.to_owned(), progress),
            None => self.offsets.remove(name),
        };
        let partition = SourcePartition::new([("fileName", name)]);
        self.changes.push(SourceOffset { partition, offset: progress.map(Progress::to_offset) });
    }
}
