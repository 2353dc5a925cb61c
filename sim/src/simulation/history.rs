//! Runs the black-box checkers on the clients' history.

use highwater_jepsen::{Options, check};

use super::Simulation;
use crate::oracle::Violation;

/// The step limit of the search for a valid order, far above what a run's history needs.
const STEPS_MAX: u64 = 1_000_000;

impl Simulation {
    /// Judges the history, if clients have written one. An anomaly is a violation of its name.
    pub(super) fn judge_history(&mut self) {
        self.notes.allow(&self.oracle);
        let Some(history) = self.notes.take() else { return };
        let report = check(&history, Options { steps_max: STEPS_MAX });
        if !report.gave_up.is_empty() {
            self.oracle.count("history check undecided");
        }
        if let Some(worst) = report.anomalies.first() {
            let witness = worst.to_string().trim_end().to_owned();
            self.oracle.hear(Violation { property: worst.anomaly.name(), witness });
        }
        self.outcome.history = Some(history);
    }
}
