//! Selects records for a reader.

use std::collections::BTreeSet;

use highwater_security::Principal;

use crate::{Interface, Outcome, Record};

/// By how much the clock of a record's program may be ahead of that of the topic's leader.
const CLOCK_SKEW_MS_MAX: i64 = 300_000;

/// The conditions that a record must meet. One that is absent or empty matches every record.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// The earliest time, in milliseconds since the epoch.
    pub since_ms: Option<i64>,
    /// The time before which it happened.
    pub until_ms: Option<i64>,
    /// A user's name, with or without `User:`.
    pub principal: Option<String>,
    /// A resource's name, or a prefix that is followed by `*`.
    pub resource: Option<String>,
    /// Any of these outcomes.
    pub outcomes: Vec<Outcome>,
    /// Any of these interfaces.
    pub interfaces: Vec<Interface>,
}

impl Filter {
    /// Whether a record meets all conditions.
    pub fn matches(&self, record: &Record) -> bool {
        let is_user = |name: &str| record.principal == name || record.principal == Principal::user(name).to_string();
        let is_resource = |name: &str| match name.strip_suffix('*') {
            Some(prefix) => record.resource.starts_with(prefix),
            None => record.resource == name,
        };

        self.since_ms.is_none_or(|since_ms| record.time_ms >= since_ms)
            && self.until_ms.is_none_or(|until_ms| record.time_ms < until_ms)
            && self.principal.as_deref().is_none_or(is_user)
            && self.resource.as_deref().is_none_or(is_resource)
            && (self.outcomes.is_empty() || self.outcomes.contains(&record.outcome))
            && (self.interfaces.is_empty() || self.interfaces.contains(&record.interface))
    }

    /// The timestamp in the topic from which matches can occur.
    pub fn appended_since_ms(&self) -> Option<i64> {
        self.since_ms.map(|since_ms| since_ms.saturating_sub(CLOCK_SKEW_MS_MAX).max(0))
    }

    /// The partitions of the audit topic that can hold a match.
    pub fn partitions(&self) -> BTreeSet<i32> {
        let outcomes = if self.outcomes.is_empty() { &Outcome::ALL[..] } else { &self.outcomes };
        outcomes.iter().map(|outcome| outcome.partition()).collect()
    }
}
