//! The warnings that a program attaches to its responses.

use std::collections::BTreeSet;

use highwater_connect_api::{WarningKind, Warnings};
use serde::Deserialize;

/// The most warnings in one response.
pub(crate) const WARNINGS_MAX: usize = 256;

/// Keeps the warnings of a task equal to the last list from its program.
pub(crate) struct ProgramWarnings {
    warnings: Warnings,
    /// The kinds and subjects of that list. The worker's own warnings are not the program's to clear.
    raised: BTreeSet<(WarningKind, String)>,
}

/// A warning in a response.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ReportedWarning {
    #[serde(default)]
    kind: String,
    subject: String,
    message: String,
}

impl ProgramWarnings {
    pub fn new(warnings: Warnings) -> Self {
        Self { warnings, raised: BTreeSet::new() }
    }

    /// Raises these warnings, and clears the program's others.
    pub fn replace(&mut self, reported: &[ReportedWarning]) {
        let current = reported.iter().map(|warning| (warning.kind(), warning.subject.clone())).collect();
        for (kind, subject) in self.raised.difference(&current) {
            self.warnings.clear(*kind, subject);
        }
        self.raised = current;

        for warning in reported {
            self.warnings.raise(warning.kind(), &warning.subject, &warning.message);
        }
    }

    /// Counts records that the program has dropped on purpose.
    pub fn skip(&self, count: u64) {
        self.warnings.skip(count, "those that the program's configuration leaves out");
    }
}

impl ReportedWarning {
    /// The same warning, with its texts passed through `redact`.
    pub fn redacted(self, redact: impl Fn(&str) -> String) -> Self {
        Self { subject: redact(&self.subject), message: redact(&self.message), ..self }
    }

    /// A program may know kinds that this worker does not.
    fn kind(&self) -> WarningKind {
        WarningKind::named(&self.kind).unwrap_or(WarningKind::Other)
    }
}
