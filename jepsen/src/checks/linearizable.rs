//! Linearizability: whether some order of the operations explains all their results, with each taking effect between
//! its invocation and its completion.
//!
//! It is checked for the offset of each group in each partition, and for each topic. An operation with an unknown
//! outcome may take effect at any time after its invocation, or never.

mod offsets;
mod search;
mod smallest;
mod topics;

use std::collections::BTreeSet;

use crate::history::{History, KeyId, OperationId};
use crate::report::{Anomaly, Finding, Findings};
use search::{Call, Model, Verdict, search};

/// The step budget of each operation, used before the shared budget.
const STEPS_EACH: u64 = 4;

/// Returns the searches that reached the step limit.
///
/// Where the offset of a group in a partition has regressed already, no order can explain it.
pub fn check(
    history: &History,
    regressed: &BTreeSet<(KeyId, KeyId)>,
    steps_max: u64,
    findings: &mut Findings<'_>,
) -> Vec<String> {
    let mut judge = Judge { history, steps_left: steps_max, gave_up: Vec::new() };
    offsets::check(&mut judge, regressed, findings);
    topics::check(&mut judge, findings);
    judge.gave_up
}

struct Judge<'a> {
    history: &'a History,
    steps_left: u64,
    gave_up: Vec<String>,
}

impl Judge<'_> {
    /// Checks the operations on one object, given in the order of their invocations. `calls` and the model number them
    /// alike.
    fn judge(
        &mut self,
        (anomaly, key, name): (Anomaly, KeyId, String),
        (operations, calls): (&[OperationId], &[Call]),
        model: &mut impl Model,
        findings: &mut Findings<'_>,
    ) {
        let free = calls.len() as u64 * STEPS_EACH;
        let mut steps = free + self.steps_left;
        let verdict = search(calls, model, &mut steps);
        self.steps_left = self.steps_left.min(steps);
        match verdict {
            Verdict::Ordered => {}
            Verdict::GaveUp => self.gave_up.push(format!("{} of {name}: {} operations", anomaly.name(), calls.len())),
            Verdict::Stuck(last) => findings.add(anomaly, Some(key), || {
                let witness = smallest::witness(calls, last, model);
                let operations = witness.into_iter().map(|call| operations[call]).collect();
                Finding::new(format!("no order of these operations on {name} explains their results"), operations)
            }),
        }
    }
}
