//! Runs the black-box checkers on the clients' history.

use highwater_jepsen::{Options, check};

use crate::notes::Notes;
use crate::oracle::{Oracle, Violation};
use crate::report::Outcome;

/// The step limit of the search for a valid order, far above what a run's history needs.
const STEPS_MAX: u64 = 1_000_000;

/// Judges the history, if clients have written one. An anomaly is a violation of its name.
pub fn judge_history(notes: &mut Notes, oracle: &mut Oracle, outcome: &mut Outcome) {
    notes.allow(oracle);
    let Some(history) = notes.take() else { return };
    let report = check(&history, Options { steps_max: STEPS_MAX });
    if !report.gave_up.is_empty() {
        oracle.count("history check undecided");
    }
    if let Some(worst) = report.anomalies.first() {
        let witness = worst.to_string().trim_end().to_owned();
        oracle.hear(Violation { property: worst.anomaly.name(), witness });
    }
    outcome.history = Some(history);
}
