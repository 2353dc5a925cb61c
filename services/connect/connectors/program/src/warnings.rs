//! The warnings that a program attaches to its responses.

use std::collections::BTreeMap;

use highwater_connect_api::{WarningKind, Warnings};
use serde::Deserialize;

/// The most warnings in one response.
pub(crate) const WARNINGS_MAX: usize = 256;
/// The kinds that say that a copy is wrong already.
const LASTING_KINDS: [WarningKind; 3] =
    [WarningKind::LostInput, WarningKind::SkippedRecord, WarningKind::SnapshotNeeded];

/// Turns the changes in a program's list of warnings into those of its task.
pub(crate) struct ProgramWarnings {
    warnings: Warnings,
    /// The messages of the last list. The worker's own warnings are not the program's to clear.
    raised: BTreeMap<(WarningKind, String), String>,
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
        Self { warnings, raised: BTreeMap::new() }
    }

    /// Raises these warnings, and ends the program's others, except those about a loss.
    pub fn replace(&mut self, reported: &[ReportedWarning]) {
        let entry = |warning: &ReportedWarning| ((warning.kind(), warning.subject.clone()), warning.message.clone());
        let current: BTreeMap<_, _> = reported.iter().map(entry).collect();

        for (kind, subject) in self.raised.keys().filter(|key| !current.contains_key(key)) {
            if *kind == WarningKind::SnapshotNeeded {
                self.warnings.resolve(*kind, subject);
            } else if !LASTING_KINDS.contains(kind) {
                self.warnings.clear(*kind, subject);
            }
        }

        for (key @ (kind, subject), message) in &current {
            // A program repeats its list, which must not undo an acknowledgement.
            let is_repeated = self.raised.get(key) == Some(message);
            if !LASTING_KINDS.contains(kind) {
                self.warnings.raise(*kind, subject, message);
            } else if !is_repeated {
                self.warnings.raise_lasting(*kind, subject, message);
            }
        }
        self.raised = current;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_outlasts_its_list_and_a_repeated_list_undoes_no_acknowledgement() {
        let loss = |message: &str| {
            [ReportedWarning { kind: "lost_input".into(), subject: "a".into(), message: message.into() }]
        };
        let warnings = Warnings::default();
        let mut program = ProgramWarnings::new(warnings.clone());
        program.replace(&loss("row 1"));
        warnings.note_stored(&warnings.unstored(), None);

        program.replace(&loss("row 1"));
        assert!(warnings.unstored().is_empty());

        program.replace(&loss("row 2"));
        program.replace(&[]);
        assert_eq!(warnings.active()[0].message, "row 2");
    }
}
