//! Reloads and renews the certificates of all listeners, and saves the roster. It has its own thread, because the files
//! may be on a slow disk.

use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use highwater_client::tls::Revocations as _;
use slog::{Logger, error};

use super::cluster::{Files, NodeVerifier};
use super::source::Source;

/// The polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The watch over certificates, before it has started.
#[derive(Debug)]
pub struct Watch {
    sources: Vec<Source>,
    roster: Option<SavedRoster>,
    log: Logger,
}

#[derive(Debug)]
struct SavedRoster {
    verifier: Arc<NodeVerifier>,
    files: Files,
    /// The version that the file has at least.
    saved: u64,
    has_failed: bool,
}

impl Watch {
    pub(super) fn new(log: Logger) -> Self {
        Self { sources: Vec::new(), roster: None, log }
    }

    pub(super) fn log(&self) -> &Logger {
        &self.log
    }

    pub(super) fn keep(&mut self, source: Source) {
        self.sources.push(source);
    }

    pub(super) fn keep_roster(&mut self, verifier: Arc<NodeVerifier>, files: Files) {
        self.roster = Some(SavedRoster { saved: verifier.version(), verifier, files, has_failed: false });
    }

    /// Watches for as long as the process lives.
    ///
    /// # Errors
    /// A thread cannot be spawned.
    pub fn start(mut self) -> io::Result<()> {
        if self.sources.is_empty() && self.roster.is_none() {
            return Ok(());
        }
        let watch = move || {
            loop {
                self.sources.iter_mut().for_each(Source::poll);
                self.roster.iter_mut().for_each(|roster| roster.maybe_save(&self.log));
                thread::sleep(POLL_INTERVAL);
            }
        };
        thread::Builder::new().name("certificates".to_owned()).spawn(watch).map(drop)
    }
}

impl SavedRoster {
    fn maybe_save(&mut self, log: &Logger) {
        let version = self.verifier.version();
        if version == self.saved {
            return;
        }
        let written = self.verifier.save(&self.files);
        match &written {
            Ok(()) => self.saved = version,
            Err(reason) if !self.has_failed => error!(log, "cannot save the roster; retrying"; "reason" => %reason),
            Err(_) => {}
        }
        self.has_failed = written.is_err();
    }
}
