//! Carries a job's warnings from its thread to the log, the status and the store.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use highwater_connect_api::{Result, Warning, WarningChanges, WarningKind, Warnings};

use super::{Job, Revocation, change_status};
use crate::node::Node;
use crate::recipe::Secrets;
use crate::store::{self, Entry, Store, StoredWarning, WarningKey};
use crate::waiting::{sleep, timeout};
use crate::{Level, StatusWarning};

const PUBLISH_INTERVAL: Duration = Duration::from_millis(500);
/// How long the end of a run waits for its lasting warnings to be stored.
const FINISH_TIMEOUT: Duration = Duration::from_secs(2);
/// The least time between two lines that count skipped records.
const SUMMARY_INTERVAL: Duration = Duration::from_secs(10);
/// The longest subject in a status, which has to fit one record with all its warnings.
const SUBJECT_BYTES_MAX: usize = 256;
const MESSAGE_BYTES_MAX: usize = 1024;
/// The subject of the warning about a failure to store the lasting ones.
const STORE_SUBJECT: &str = "lasting warnings";

/// Publishes the warnings of one run of a job.
pub(super) struct Publisher<'a> {
    node: &'a Node,
    job: &'a Job,
    secrets: Secrets,
    /// The count of skipped records at the last summary.
    skipped_logged: u64,
}

impl<'a> Publisher<'a> {
    pub fn new(node: &'a Node, job: &'a Job, secrets: Secrets) -> Self {
        let publisher = Self { node, job, secrets, skipped_logged: skipped(node, job) };
        publisher.note_stored(&WarningChanges::new());
        publisher
    }

    pub async fn keep_publishing(&mut self) -> Infallible {
        let host = &*self.node.host;
        loop {
            let summary_at = host.now().mono + SUMMARY_INTERVAL;
            while host.now().mono < summary_at {
                // A write takes minutes while the brokers are unreachable, and the status has to stay current.
                let mut store = pin!(self.store());
                while timeout(host, PUBLISH_INTERVAL, &mut store).await.is_none() {
                    self.publish();
                }
                self.publish();
                sleep(host, PUBLISH_INTERVAL).await;
            }
            self.log_skipped();
        }
    }

    /// Ends the run. The next one raises what still holds, but may not find out again that a snapshot is needed.
    pub async fn finish(mut self) {
        // A job that may have another owner ends at once. It has committed nothing past an unstored warning.
        tokio::select! {
            biased;
            () = self.node.until(|shared| shared.owned[self.job].revocation == Some(Revocation::Lost)) => {}
            _ = timeout(&*self.node.host, FINISH_TIMEOUT, self.store()) => {}
        }

        for kind in WarningKind::ALL.into_iter().filter(|kind| *kind != WarningKind::SnapshotNeeded) {
            self.warnings().retain(kind, |_| false);
        }
        self.publish();
        self.log_skipped();
    }

    /// Stores the changes of lasting warnings. After a failure they stay in the status, and the next call retries.
    async fn store(&self) {
        let mut changes = self.warnings().unstored();
        match self.write(&changes).await {
            Ok(()) => self.warnings().clear(WarningKind::Other, STORE_SUBJECT),
            Err(error) => {
                let message = format!("a lasting warning cannot be stored, and commits may wait for it: {error}");
                self.warnings().raise(WarningKind::Other, STORE_SUBJECT, message);
                changes.clear();
            }
        }
        self.note_stored(&changes);
    }

    async fn write(&self, changes: &WarningChanges) -> Result<()> {
        let mut entries = Vec::new();
        for ((kind, subject), message) in changes {
            let key = WarningKey {
                connector: self.job.connector.clone(),
                kind: kind.name().to_owned(),
                subject: self.sanitized(subject, SUBJECT_BYTES_MAX),
            };
            let message = message.as_ref().map(|message| self.sanitized(message, MESSAGE_BYTES_MAX));
            let warning = message.map(|message| StoredWarning { task: self.job.task, message });

            // An equal warning is written again, since this worker may not have read its acknowledgement yet.
            if warning.is_some() || self.node.read().stores.may_have_warning(&key) {
                entries.push(Entry::warning(&key, warning.as_ref()));
            }
        }
        store::append_warnings(self.node, entries).await
    }

    fn note_stored(&self, changes: &WarningChanges) {
        let stores = &self.node.read().stores;
        let stored = stores.warnings.of(&self.job.connector);
        let stored = stored.filter_map(|(key, _)| Some((WarningKind::named(&key.kind)?, key.subject.clone())));
        // The store has a subject in its sanitized form, which the task would not recognize.
        let raised = changes.iter().filter(|(_, message)| message.is_some()).map(|(key, _)| key.clone());

        // A sink keeps running if the offsets topic is deleted.
        let has_store = stores.loss(Store::Offsets).is_none();
        self.warnings().note_stored(changes, has_store.then(|| stored.chain(raised).collect()));
    }

    fn publish(&self) {
        let warnings = self.warnings();
        for line in warnings.take_unlogged() {
            self.log(&self.secrets.redact(&line));
        }

        let shown: Vec<_> = warnings.active().iter().map(|warning| self.shown(warning)).collect();
        if self.node.read().owned[self.job].status.warnings != shown {
            change_status(self.node, self.job, |status| status.warnings = shown);
        }
    }

    fn shown(&self, warning: &Warning) -> StatusWarning {
        StatusWarning {
            kind: warning.kind.name().to_owned(),
            subject: self.sanitized(&warning.subject, SUBJECT_BYTES_MAX),
            message: self.sanitized(&warning.message, MESSAGE_BYTES_MAX),
            is_lasting: false,
        }
    }

    fn sanitized(&self, text: &str, bytes_max: usize) -> String {
        let mut text = self.secrets.redact(text).replace(char::is_control, " ");
        text.truncate(text.floor_char_boundary(bytes_max));
        text
    }

    fn log_skipped(&mut self) {
        let total = skipped(self.node, self.job);
        if total > self.skipped_logged {
            self.log(&format!("errors.tolerance has skipped {} records, {total} in all", total - self.skipped_logged));
        }
        self.skipped_logged = total;
    }

    fn log(&self, line: &str) {
        self.node.log(Level::Warn, Some(&self.job.connector), format_args!("{}: {line}", self.job));
    }

    fn warnings(&self) -> Warnings {
        self.node.read().owned[self.job].warnings.clone()
    }
}

/// Clears the ordinary warnings of a job that a user has restarted or reconfigured.
pub(super) fn dismiss(node: &Node, job: &Job) {
    for kind in WarningKind::ALL {
        node.read().owned[job].warnings.retain(kind, |_| false);
    }
    change_status(node, job, |status| status.warnings.clear());
}

fn skipped(node: &Node, job: &Job) -> u64 {
    node.read().owned[job].report.borrow().progress.skipped
}
