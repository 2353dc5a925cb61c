//! Carries a job's warnings from its thread to the log and the status.

use std::convert::Infallible;
use std::time::Duration;

use highwater_connect_api::{Warning, WarningKind, Warnings};

use super::{Job, change_status};
use crate::node::Node;
use crate::recipe::Secrets;
use crate::waiting::sleep;
use crate::{Level, StatusWarning};

const PUBLISH_INTERVAL: Duration = Duration::from_millis(500);
/// The least time between two lines that count skipped records.
const SUMMARY_INTERVAL: Duration = Duration::from_secs(10);
/// The longest subject in a status, which has to fit one record with all its warnings.
const SUBJECT_BYTES_MAX: usize = 256;
const MESSAGE_BYTES_MAX: usize = 1024;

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
        Self { node, job, secrets, skipped_logged: skipped(node, job) }
    }

    pub async fn keep_publishing(&mut self) -> Infallible {
        let host = &*self.node.host;
        loop {
            let summary_at = host.now().mono + SUMMARY_INTERVAL;
            while host.now().mono < summary_at {
                self.publish();
                sleep(host, PUBLISH_INTERVAL).await;
            }
            self.log_skipped();
        }
    }

    /// Ends the run. Only the warnings about what has happened stay: the next run raises what still holds.
    pub fn finish(mut self) {
        for kind in WarningKind::ALL.into_iter().filter(|kind| !is_lasting(*kind)) {
            self.warnings().retain(kind, |_| false);
        }
        self.publish();
        self.log_skipped();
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
        let bounded = |text: &str, bytes_max| {
            let mut text = self.secrets.redact(text).replace(char::is_control, " ");
            text.truncate(text.floor_char_boundary(bytes_max));
            text
        };
        StatusWarning {
            kind: warning.kind.name().to_owned(),
            subject: bounded(&warning.subject, SUBJECT_BYTES_MAX),
            message: bounded(&warning.message, MESSAGE_BYTES_MAX),
        }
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

/// Clears all warnings of a job that a user has restarted or reconfigured.
pub(super) fn dismiss(node: &Node, job: &Job) {
    for kind in WarningKind::ALL {
        node.read().owned[job].warnings.retain(kind, |_| false);
    }
    change_status(node, job, |status| status.warnings.clear());
}

fn skipped(node: &Node, job: &Job) -> u64 {
    node.read().owned[job].report.borrow().progress.skipped
}

/// Whether a warning of this kind reports a past event, and so outlasts the run that has raised it.
fn is_lasting(kind: WarningKind) -> bool {
    match kind {
        WarningKind::SnapshotNeeded | WarningKind::LostInput | WarningKind::SkippedRecord => true,
        WarningKind::UncapturedTable
        | WarningKind::OmittedColumn
        | WarningKind::StalledInput
        | WarningKind::WeakDelivery
        | WarningKind::MissingPermission
        | WarningKind::Other => false,
    }
}
