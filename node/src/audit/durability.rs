//! The wait of a change for the sync of its audit record.

use std::time::Duration;

use slog::{Logger, warn};
use tokio::sync::watch;
use tokio::time::timeout;

/// How long a change waits for its record. It may be the change that repairs the disk.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// How far the stored audit records are durable. Its clones share that state.
#[derive(Clone, Debug)]
pub struct Durability {
    progress: watch::Sender<Progress>,
    log: Logger,
}

#[derive(Debug, Default)]
struct Progress {
    /// The records with lower ids have been written.
    written_end: u64,
    /// The records with lower ids are durable.
    synced_end: u64,
    /// Whether the last sync has failed, so that nothing is gained by waiting.
    has_failed: bool,
    /// Whether a warning was logged since the last sync.
    has_warned: bool,
    unsynced_changes: u64,
}

impl Durability {
    /// The state before any record is written. Without a file it stays so, and nothing waits.
    pub fn new(log: Logger) -> Self {
        Self { progress: watch::Sender::new(Progress::default()), log }
    }

    /// Waits until the records that are stored by now are durable. If the disk fails or hangs, it gives up, and counts
    /// a change.
    pub async fn wait(&self) {
        let mut changes = self.progress.subscribe();
        let end = changes.borrow().written_end;
        let ended = changes.wait_for(|progress| progress.synced_end >= end || progress.has_failed);
        let is_durable = matches!(timeout(WAIT_MAX, ended).await, Ok(Ok(progress)) if progress.synced_end >= end);
        if is_durable {
            return;
        }

        let mut has_warned = false;
        self.progress.send_modify(|progress| {
            progress.unsynced_changes += 1;
            has_warned = std::mem::replace(&mut progress.has_warned, true);
        });
        if !has_warned {
            warn!(
                self.log,
                "changes take effect before their audit records are durable, since the disk fails or hangs"
            );
        }
    }

    /// How many changes have gone on without a durable record.
    pub fn unsynced_changes(&self) -> u64 {
        self.progress.borrow().unsynced_changes
    }

    pub(super) fn note_written(&self, end: u64) {
        self.progress.send_modify(|progress| progress.written_end = end);
    }

    pub(super) fn note_synced(&self, end: u64) {
        self.progress.send_modify(|progress| {
            progress.synced_end = end;
            progress.has_failed = false;
            progress.has_warned = false;
        });
    }

    pub(super) fn note_failed(&self) {
        self.progress.send_modify(|progress| progress.has_failed = true);
    }
}
