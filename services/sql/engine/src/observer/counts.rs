//! What a query has counted since its start.

use std::collections::BTreeMap;

use highwater_streams_engine::{Deviations, DropReason};

use crate::explain::list;

/// The counts of a query's steps.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    /// By step: the rows that have left it, and its errors. The sink comes last.
    pub(crate) steps: Vec<[u64; 2]>,
    /// By operator of Streams, or by [`step_name`] for what SQL drops itself.
    pub(crate) dropped: BTreeMap<(String, DropReason), u64>,
    /// The committed counts of its tasks since the query was created. All others are since its start on this server.
    pub(crate) deviations: Deviations,
}

impl Counts {
    /// Adds those of another thread.
    pub fn add(&mut self, other: &Self) {
        self.steps.resize(self.steps.len().max(other.steps.len()), [0; 2]);
        for (own, more) in self.steps.iter_mut().flatten().zip(other.steps.iter().flatten()) {
            *own += more;
        }
        self.deviations.add(&other.deviations);
        for (cause, count) in &other.dropped {
            *self.dropped.entry(cause.clone()).or_default() += count;
        }
    }

    /// The rows that have reached the sink.
    pub fn written(&self) -> u64 {
        self.steps.last().map_or(0, |[rows, _]| *rows)
    }

    /// The errors of all steps.
    pub fn errors(&self) -> u64 {
        self.steps.iter().map(|[_, errors]| errors).sum()
    }

    /// The dropped records by the name of their reason, such as `null_key`. The usual reasons are there also with 0.
    pub fn dropped_by_reason(&self) -> BTreeMap<String, u64> {
        use DropReason::{Failed, Late, NullKey, NullValue, Rejected, Unreadable};

        let usual = [Late, NullKey, NullValue, Unreadable, Failed, Rejected];
        let mut totals = BTreeMap::from(usual.map(|reason| (reason_name(reason), 0)));
        for (reason, count) in self.deviations.dropped_by_reason() {
            totals.insert(reason_name(reason), count);
        }
        totals
    }

    /// A sentence for the dropped records, if there are any.
    pub(crate) fn dropped_warning(&self) -> Option<String> {
        let reasons = self.dropped_by_reason().into_iter().filter(|(_, count)| *count > 0);
        let reasons = list(reasons.map(|(reason, count)| format!("{} {count}", reason.replace('_', " "))));
        (!reasons.is_empty()).then(|| format!("dropped records: {reasons}. See KSQL_PROCESSING_LOG"))
    }
}

/// The name in metrics and JSON. Streams may gain reasons, so it comes from there.
pub(crate) fn reason_name(reason: DropReason) -> String {
    serde_json::json!(reason).as_str().expect("a reason has no fields").to_owned()
}

/// Stands for the operator where a step drops records itself.
pub(crate) fn step_name(step: usize) -> String {
    format!("step {step}")
}
