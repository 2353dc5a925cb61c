//! Collects the findings of the checks.

use std::collections::BTreeMap;

use super::{Anomaly, Example, Tally};
use crate::history::{History, KeyId, MessageId, OperationId};

/// One anomaly. It is built only if the report keeps it as an example.
pub(crate) struct Finding {
    what: String,
    operations: Vec<OperationId>,
    /// The records that matter in them.
    records: Vec<MessageId>,
    reasons: Vec<String>,
}

/// The findings of the checks: a count of all, and the first few of each kind.
pub(crate) struct Findings<'a> {
    history: &'a History,
    /// By kind and, for allowed anomalies, by reason.
    tallies: BTreeMap<(Anomaly, Option<Because<'a>>), Tally>,
}

/// Why an anomaly does not fail the check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Because<'a> {
    /// It is always legal.
    Legal,
    /// The history allows it, for this reason.
    Allowed(&'a str),
}

/// How many examples of each kind are kept.
const EXAMPLES_MAX: usize = 3;

impl<'a> Findings<'a> {
    pub fn new(history: &'a History) -> Self {
        Self { history, tallies: BTreeMap::new() }
    }

    /// Adds an anomaly, which fails the check unless the history allows it.
    pub fn add(&mut self, anomaly: Anomaly, key: Option<KeyId>, finding: impl FnOnce() -> Finding) {
        let because = self.history.allows(anomaly, key).map(Because::Allowed);
        self.count(anomaly, because, finding);
    }

    /// Adds an anomaly that is legal and only counted.
    pub fn add_legal(&mut self, anomaly: Anomaly, finding: impl FnOnce() -> Finding) {
        self.count(anomaly, Some(Because::Legal), finding);
    }

    fn count(&mut self, anomaly: Anomaly, because: Option<Because<'a>>, finding: impl FnOnce() -> Finding) {
        let tally = self.tallies.entry((anomaly, because)).or_insert_with(|| {
            let because = match because {
                Some(Because::Allowed(because)) => Some(because.to_owned()),
                Some(Because::Legal) | None => None,
            };
            Tally { anomaly, count: 0, because, examples: Vec::new() }
        });
        tally.count += 1;
        if tally.examples.len() < EXAMPLES_MAX {
            tally.examples.push(finding().into_example(self.history));
        }
    }

    /// Returns the disallowed anomalies and the allowed ones.
    pub fn into_tallies(self) -> (Vec<Tally>, Vec<Tally>) {
        let (wrong, allowed): (Vec<_>, Vec<_>) =
            self.tallies.into_iter().partition(|((_, because), _)| because.is_none());
        let tallies = |of: Vec<(_, Tally)>| of.into_iter().map(|(_, tally)| tally).collect();
        (tallies(wrong), tallies(allowed))
    }
}

impl Finding {
    pub fn new(what: String, operations: Vec<OperationId>) -> Self {
        Self { what, operations, records: Vec::new(), reasons: Vec::new() }
    }

    /// Says which records matter in the operations.
    pub fn about(mut self, records: impl IntoIterator<Item = MessageId>) -> Self {
        self.records.extend(records);
        self
    }

    /// Says why each operation comes before the next, and the last before the first.
    pub fn because(mut self, reasons: Vec<String>) -> Self {
        self.reasons = reasons;
        self
    }

    pub fn into_example(mut self, history: &History) -> Example {
        // The order of operations in a cycle has a meaning.
        if self.reasons.is_empty() {
            self.operations.sort_unstable();
            self.operations.dedup();
        }
        let operations = self.operations.iter().map(|id| history.describe(*id, &self.records)).collect();
        Example { what: self.what, operations, reasons: self.reasons }
    }
}
