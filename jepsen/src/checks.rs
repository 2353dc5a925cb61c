//! The checks of a history, one per file. `docs/contributing/histories.md` defines the anomalies.
//!
//! All checks but the linearizability searches are near-linear in the number of records. The searches take at most as
//! many steps as [`Options`] allow.

mod aborted_read;
mod commit_regression;
mod cycles;
mod double_ownership;
mod duplicate;
mod inconsistent_offsets;
mod internal_polls;
mod internal_sends;
mod linearizable;
mod logs;
mod lost_write;
mod phantom;
mod polls;
mod precommitted_read;
mod sends;
mod share;
mod stale;
mod unseen;

use crate::history::History;
use crate::report::{Findings, Report};
use logs::Logs;

/// Limits of the checks.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The total step limit of the linearizability searches over offset commits and topic metadata. Each step may take
    /// about 20 bytes.
    pub steps_max: u64,
}

impl Default for Options {
    fn default() -> Self {
        Self { steps_max: 10_000_000 }
    }
}

/// Runs all checks on a history.
pub fn check(history: &History, options: Options) -> Report {
    let logs = Logs::new(history);
    let mut findings = Findings::new(history);
    let checks = [
        inconsistent_offsets::check,
        duplicate::check,
        lost_write::check,
        aborted_read::check,
        precommitted_read::check,
        phantom::check,
        unseen::check,
        internal_polls::check,
        polls::check,
        internal_sends::check,
        sends::check,
        cycles::check,
        share::check,
    ];
    checks.into_iter().for_each(|check| check(&logs, &mut findings));
    let stale = stale::measure(&logs);
    drop(logs);
    let regressed = commit_regression::check(history, &mut findings);
    double_ownership::check(history, &mut findings);
    let gave_up = linearizable::check(history, &regressed, options.steps_max, &mut findings);

    let (anomalies, allowed) = findings.into_tallies();
    let valid = if !anomalies.is_empty() { Some(false) } else { gave_up.is_empty().then_some(true) };
    Report { valid, operations: history.len(), anomalies, allowed, stale, gave_up }
}
