//! The results of the checks, as text and as JSON.

mod anomaly;
mod findings;

use std::fmt;

use serde::Serialize;

use crate::history::OperationSummary;
pub use anomaly::Anomaly;
pub(crate) use findings::{Finding, Findings};

/// The verdict on a history.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// Whether the history has no disallowed anomaly. `None` if none was found but a search reached its step limit.
    pub valid: Option<bool>,
    /// How many operations there were.
    pub operations: usize,
    /// The anomalies that fail the check.
    pub anomalies: Vec<Tally>,
    /// The anomalies that are legal, or allowed in this history, and only counted.
    pub allowed: Vec<Tally>,
    /// How far polls were behind.
    pub stale: Stale,
    /// The searches that reached the step limit without a result.
    pub gave_up: Vec<String>,
}

/// All anomalies of one kind.
#[derive(Clone, Debug, Serialize)]
pub struct Tally {
    /// The kind.
    #[serde(serialize_with = "name_of")]
    pub anomaly: Anomaly,
    /// How many there are.
    pub count: usize,
    /// The reason that the history gives for allowing them, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub because: Option<String>,
    /// The first of them.
    pub examples: Vec<Example>,
}

/// One anomaly, and the operations that prove it.
#[derive(Clone, Debug, Serialize)]
pub struct Example {
    /// What is wrong, in a sentence.
    pub what: String,
    /// The fewest operations that show it.
    pub operations: Vec<OperationSummary>,
    /// For a cycle, why each operation comes before the next.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub reasons: Vec<String>,
}

/// Polls that missed records which were known to some client before the poll began. Legal, if it does not last.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Stale {
    /// How many times a client fell behind in a partition.
    pub count: usize,
    /// For how long the worst of them lacked a record that was known, in nanoseconds, if the history has times.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub worst_ns: Option<i64>,
    /// How many events later than the record the worst poll began.
    pub worst_events: u32,
    /// The worst of them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub worst: Option<Example>,
}

fn name_of<S: serde::Serializer>(anomaly: &Anomaly, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(anomaly.name())
}

impl Report {
    /// How many anomalies of a kind there are, and how many of them are allowed.
    pub fn count(&self, anomaly: Anomaly) -> (usize, usize) {
        let count =
            |tallies: &[Tally]| tallies.iter().filter(|tally| tally.anomaly == anomaly).map(|tally| tally.count).sum();
        (count(&self.anomalies), count(&self.allowed))
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = match self.valid {
            Some(true) => "valid",
            Some(false) => "NOT VALID",
            None => "unknown",
        };
        writeln!(out, "{verdict}: {} operations", self.operations)?;
        self.anomalies.iter().try_for_each(|tally| write!(out, "\n{tally}"))?;
        for what in &self.gave_up {
            writeln!(out, "\nUndecided (step limit reached): {what}")?;
        }
        if !self.allowed.is_empty() {
            writeln!(out, "\nAllowed, only counted:")?;
        }
        for tally in &self.allowed {
            let because = tally.because.as_ref().map(|because| format!(" ({because})")).unwrap_or_default();
            writeln!(out, "  {} {}{because}", tally.count, tally.anomaly.name())?;
        }
        self.stale.fmt(out)
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{} {}: {}", self.count, self.anomaly.name(), self.anomaly.meaning())?;
        self.examples.iter().try_for_each(|example| example.fmt(out))
    }
}

impl fmt::Display for Example {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "  {}", self.what)?;
        for (at, operation) in self.operations.iter().enumerate() {
            writeln!(out, "    {operation}")?;
            if let Some(reason) = self.reasons.get(at) {
                writeln!(out, "      {reason}")?;
            }
        }
        Ok(())
    }
}

impl fmt::Display for Stale {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(worst) = &self.worst else { return Ok(()) };
        let lag = match self.worst_ns {
            Some(lag) => format!("{:.3} s", lag as f64 / 1e9),
            None => format!("{} events", self.worst_events),
        };
        write!(out, "\nLate reads: {}, at worst by {lag}:\n{worst}", self.count)
    }
}
