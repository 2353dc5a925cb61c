//! What a run has found, and how that is told.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io;
use std::time::Duration;

use highwater_wire::{ApiKey, ErrorCode};

use crate::compare::Difference;
use crate::coverage::Coverage;
use crate::step::Step;

/// What a run has found.
#[derive(Debug, Default)]
pub struct Findings {
    /// How many sequences were played.
    pub sequences: u64,
    /// How many requests were sent to both brokers.
    pub requests: usize,
    /// How many differences a line explains.
    pub explained: usize,
    /// How many none does.
    pub unexplained: usize,
    /// What was asked, and what Kafka answered.
    pub coverage: Coverage,
    /// The kinds of unexplained differences: the API, and what differs where.
    pub seen: BTreeMap<(ApiKey, Difference), Occurrences>,
}

/// How often one kind of difference has occurred, and where first.
#[derive(Debug)]
pub struct Occurrences {
    count: usize,
    first: String,
}

impl Findings {
    /// Takes note of an unexplained difference, and tells how many of its kind there are by now.
    pub fn add_unexplained(&mut self, step: &Step, difference: &Difference, how: &str) -> usize {
        self.unexplained += 1;
        let first = format!("{how}, step {}, {}", step.number, difference.path);
        let seen = self.seen.entry((step.api(), pattern(difference))).or_insert(Occurrences { count: 0, first });
        seen.count += 1;
        seen.count
    }

    /// Prints everything.
    ///
    /// # Errors
    /// What `out` fails with.
    pub fn report(&self, out: &mut impl io::Write, took: Duration) -> io::Result<()> {
        writeln!(out, "\ncoverage, as version:answers in which Kafka gave the code\n{}", self.coverage)?;
        for ((api, Difference { path, kafka, highwater }), Occurrences { count, first }) in &self.seen {
            // CI shows only the end of a log, so this repeats where to look.
            writeln!(out, "unexplained, {count} times: {api} | {path} | {kafka} | {highwater}\n  first at {first}")?;
        }
        let combinations = self.coverage.combinations();
        writeln!(
            out,
            "{} sequences in {:.0} s, {combinations} combinations of API, version and error code ({} error codes exist)",
            self.sequences,
            took.as_secs_f64(),
            ErrorCode::ALL.len()
        )?;
        writeln!(
            out,
            "{} requests, {} differences, {} explained, {} unexplained",
            self.requests,
            self.explained + self.unexplained,
            self.explained,
            self.unexplained
        )
    }
}

/// The most characters of a request that are printed.
const REQUEST_CHARS_MAX: usize = 3000;

/// An unexplained difference with the steps that lead to it.
pub fn failure(difference: &Difference, steps: &[Step], how: &str) -> String {
    let Some(last) = steps.last() else { return String::new() };
    let Difference { path, kafka, highwater } = difference;
    let mut text =
        format!("\nUNEXPLAINED {} {} | {path} | {kafka} | {highwater}\n  {how}:\n", last.api(), last.version);
    for step in steps {
        let request: String = format!("{:?}", step.request).chars().take(REQUEST_CHARS_MAX).collect();
        writeln!(text, "  {:>4} version {} {:?} {request}", step.number, step.version, step.damage)
            .expect("a string takes all");
    }
    text
}

/// A difference without the names of what it is about: those of topics, partitions and the like.
pub fn pattern(difference: &Difference) -> Difference {
    let mut path = String::new();
    let mut rest = difference.path.as_str();
    while let Some((front, tail)) = rest.split_once('[') {
        let (key, after) = tail.split_once(']').unwrap_or((tail, ""));
        let is_kept = ["configs", "synonyms", "api_keys", "features"].iter().any(|list| front.ends_with(list));
        let key = match key.split_once(':') {
            _ if is_kept => key.to_owned(),
            Some((kind, _)) => format!("{kind}:*"),
            None => "*".to_owned(),
        };
        path.extend([front, "[", &key, "]"]);
        rest = after;
    }
    path.push_str(rest);
    Difference { path, ..difference.clone() }
}
