//! What a query has counted since its start.

use std::collections::BTreeMap;

use highwater_streams_engine::{Deviations, DropReason};

use crate::explain::list;
use crate::partitioning::misplaced_message;

/// The counts of a query's steps.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    /// By step: the rows that have left it, and its errors. The sink comes last.
    pub(crate) steps: Vec<[u64; 2]>,
    /// By operator of Streams, or by [`step_name`] for what SQL drops itself.
    pub(crate) dropped: BTreeMap<(String, DropReason), u64>,
    /// By topic, the records whose partition does not fit their key.
    pub(crate) misplaced: BTreeMap<String, u64>,
    /// The committed counts of its tasks since the query was created. All others are since its start on this server.
    pub(crate) deviations: Deviations,
}

/// Why a record has another result than it should.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Alteration {
    FailedExpression,
    Overflow,
    FullCollection,
    MisplacedKey,
    Rounded,
    MissingField,
    LateUpdate,
    UnavailableValue,
}

impl Alteration {
    const ALL: [Self; 8] = [
        Self::FailedExpression,
        Self::Overflow,
        Self::FullCollection,
        Self::MisplacedKey,
        Self::Rounded,
        Self::MissingField,
        Self::LateUpdate,
        Self::UnavailableValue,
    ];

    /// The name in checkpoints, metrics and JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::FailedExpression => "failed_expression",
            Self::Overflow => "overflow",
            Self::FullCollection => "full_collection",
            Self::MisplacedKey => "misplaced_key",
            Self::Rounded => "rounded",
            Self::MissingField => "missing_field",
            Self::LateUpdate => Deviations::LATE_UPDATE,
            Self::UnavailableValue => "unavailable_value",
        }
    }

    fn explanation(self) -> &'static str {
        match self {
            Self::FailedExpression => "an expression has failed, and is NULL. KSQL_PROCESSING_LOG has the errors",
            Self::Overflow => {
                "a sum does not fit its type, and is NULL. Cast its argument to BIGINT or DECIMAL in a new query"
            }
            Self::Rounded => "a number has more digits than its column, and has lost them. Declare a wider type",
            Self::MissingField => "their schema lacks a column of the source, or has it under another field number",
            Self::LateUpdate => "updates of a table were out of order, and lookups may have missed them",
            Self::FullCollection => "COLLECT_LIST, COLLECT_SET or HISTOGRAM has 1,000 elements, and lacks their values",
            Self::UnavailableValue => {
                "a column has Debezium's placeholder for a large unchanged value. Give the table REPLICA IDENTITY FULL \
                 in PostgreSQL, and take a new snapshot"
            }
            Self::MisplacedKey => {
                "their keys were placed by another partitioner. KSQL_PROCESSING_LOG has the topic and the remedy"
            }
        }
    }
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
        for (topic, count) in &other.misplaced {
            *self.misplaced.entry(topic.clone()).or_default() += count;
        }
    }

    /// The rows that have reached the sink.
    pub fn written(&self) -> u64 {
        self.steps.last().map_or(0, |[rows, _]| *rows)
    }

    /// The errors of all steps, and the misplaced keys.
    pub fn errors(&self) -> u64 {
        self.steps.iter().map(|[_, errors]| errors).chain(self.misplaced.values()).sum()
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

    /// The altered records by the name of their reason, also with 0.
    pub fn altered_by_reason(&self) -> BTreeMap<String, u64> {
        let mut totals = BTreeMap::from(Alteration::ALL.map(|reason| (reason.name().to_owned(), 0)));
        totals.extend(self.deviations.altered.clone());
        totals
    }

    /// A sentence for the dropped records, if there are any.
    pub(crate) fn dropped_warning(&self) -> Option<String> {
        let reasons = self.dropped_by_reason().into_iter().filter(|(_, count)| *count > 0);
        let reasons = list(reasons.map(|(reason, count)| format!("{} {count}", reason.replace('_', " "))));
        (!reasons.is_empty()).then(|| format!("dropped records: {reasons}. See KSQL_PROCESSING_LOG"))
    }

    /// A sentence for each reason for which records are altered.
    pub(crate) fn altered_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.misplaced.iter().map(|(topic, count)| misplaced_message(topic, *count)));
        for reason in Alteration::ALL {
            let is_explained = reason == Alteration::MisplacedKey && !self.misplaced.is_empty();
            if let Some(count) = self.deviations.altered.get(reason.name()).filter(|_| !is_explained) {
                warnings.push(format!("{count} records have altered results: {}", reason.explanation()));
            }
        }
        warnings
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
