//! The outcome of one run, and the summary of many.

use std::collections::BTreeMap;
use std::fmt::{Display, Write};
use std::fs::File;
use std::io::{self, BufWriter};
use std::path::Path;
use std::time::Duration;

use highwater_jepsen::History;

use crate::digest::Digest;
use crate::faults::{FaultClass, StoreFault};
use crate::options::Variation;
use crate::oracle::Violation;

/// The command that runs a subcommand on a seed with its flags, or on a case file, in a build like this one.
pub fn command(verb: &str, subject: impl Display) -> String {
    let folder = if cfg!(planted) { "sim/planted/" } else { "" };
    format!("{folder}{}", ordinary_command(verb, subject))
}

/// The same for a build without planted bugs.
pub fn ordinary_command(verb: &str, subject: impl Display) -> String {
    command_of("sim", verb, subject)
}

/// The command that runs a binary of the workspace. It keeps the profile of this program, so that nothing is rebuilt.
pub fn command_of(binary: &str, verb: &str, subject: impl Display) -> String {
    let is_dev = std::env::current_exe().is_ok_and(|program| program.iter().any(|part| part == "debug"));
    let profile = if is_dev { "" } else { " --release" };
    format!("cargo run{profile} --bin {binary} -- {verb} {subject}")
}

/// The commands that replay and shrink a failure.
pub fn how_to_replay(subject: impl Display) -> String {
    format!("replay it with: {}\n{}", command("replay", &subject), how_to_shrink(subject))
}

/// The command that shrinks a failure.
pub fn how_to_shrink(subject: impl Display) -> String {
    format!("shrink it with: {}", command("shrink", subject))
}

/// A number with its noun: `1 fault`, `2 classes`.
pub fn count(number: usize, what: &str) -> String {
    let ending = match number {
        1 => "",
        _ if what.ends_with('s') => "es",
        _ => "s",
    };
    format!("{number} {what}{ending}")
}

/// The outcome of one run.
#[derive(Debug)]
pub struct Outcome {
    /// Its seed.
    pub seed: u64,
    /// The first violation, if any.
    pub violation: Option<Violation>,
    /// Records that were acknowledged.
    pub acked_records: u64,
    /// The number of events.
    pub events: u64,
    /// The simulated duration.
    pub simulated: Duration,
    /// The hash of all events.
    pub trace_hash: u64,
    /// The number of injected faults of each class.
    pub faults: BTreeMap<FaultClass, u64>,
    /// How often each rare state was reached.
    pub branches: BTreeMap<&'static str, u64>,
    /// Injected I/O errors.
    pub disk_errors: u64,
    /// Injected `ENOSPC` errors.
    pub disk_refusals: u64,
    /// The clients' history, if it was recorded.
    pub history: Option<History>,
}

impl Outcome {
    /// The outcome of a run that has not begun.
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            violation: None,
            acked_records: 0,
            events: 0,
            simulated: Duration::ZERO,
            trace_hash: 0,
            faults: BTreeMap::new(),
            branches: BTreeMap::new(),
            disk_errors: 0,
            disk_refusals: 0,
            history: None,
        }
    }

    /// Asserts, in a test, that no property was violated.
    ///
    /// # Panics
    /// On a violation, with the command that replays it.
    pub fn assert_holds(&self, variation: &Variation) {
        if let Some(Violation { property, witness }) = &self.violation {
            let seed = self.seed;
            panic!("seed {seed} violates {property}: {witness}\n{}", how_to_replay(format_args!("{seed}{variation}")));
        }
    }

    /// Writes the clients' history for `jepsen check`.
    ///
    /// # Errors
    /// The file cannot be written, or the history was lost in a panic.
    pub fn write_history(&self, file: &Path) -> io::Result<()> {
        let history = self.history.as_ref().ok_or_else(|| io::Error::other("it was lost when the run panicked"))?;
        highwater_jepsen::format::write(history, BufWriter::new(File::create(file)?))
    }

    /// Counts an injected fault.
    pub fn fault(&mut self, class: FaultClass) {
        *self.faults.entry(class).or_default() += 1;
    }

    /// Counts a rare state.
    pub fn branch(&mut self, name: &'static str) {
        *self.branches.entry(name).or_default() += 1;
    }
}

/// The outcomes of many runs, in the order of their seeds.
#[derive(Debug, Default)]
pub struct Summary {
    /// How many runs there were.
    pub seeds: u64,
    /// The seeds of those that failed.
    pub failed: Vec<u64>,
    events: u64,
    simulated: Duration,
    acked_records: Vec<u64>,
    faults_injected: Vec<u64>,
    faults: BTreeMap<FaultClass, u64>,
    branches: BTreeMap<&'static str, u64>,
    disk_errors: u64,
    disk_refusals: u64,
    trace: Digest,
}

/// Counts acknowledged batches.
pub const PRODUCED: &str = "batch acknowledged";

/// Counts responses that returned records of a partition.
pub const FETCHED: &str = "records fetched";

/// The number of seeds by which every common fault class must have been injected.
const SEEDS_FOR_FAULTS: u64 = 500;

/// Seeds after which everything in [`EXPECTED`] must have happened.
const SEEDS_FOR_BRANCHES: u64 = 1000;

/// The states that a large range of seeds must reach, or the faults and workloads have stopped being effective.
const EXPECTED: &[&str] = &[
    "ISR below its minimum",
    "ISR changed",
    "access denied",
    "access granted",
    "authentication failed",
    "quota exceeded",
    "triggered fault injected",
    "transaction completed by another coordinator",
    "leader changed",
    "broker unregistered",
    "classic group rebalances",
    "commit acknowledged",
    "commit outcome unknown",
    "commit rejected",
    "connection closed by the broker",
    "consumer group rebalances",
    "controller elected",
    "data key added",
    "disk full detected",
    "disk space available again",
    "eligible leader elected",
    "group coordinator loaded",
    "group is empty",
    "group is stable",
    "halted on a fault",
    "limit reached: bytes in progress",
    "limit reached: connections",
    "limit reached: descriptors",
    "limit reached: disk rate",
    "limit reached: disk space",
    "sync postponed for lack of space",
    "WAL write overtook another",
    "tail sync overtook a full sync",
    "tail syncs overlapped",
    "WAL removed for lack of space",
    "limit reached: requests of a connection",
    "overload without faults completed",
    "copy of a log crashed",
    "recycling started",
    "recycling stopped",
    "recycling log recovered",
    "log truncated lazily",
    "log compacted",
    "offsets topic compacted",
    "machine lost silently",
    "master key changed",
    "member revoked partitions",
    "member fenced",
    "member removed",
    "member waits for its instance id",
    "metadata snapshot installed",
    "mixed group rebalances",
    "reassignment cancelled",
    "partition reassigned",
    "partition without a leader",
    "partitions added to a topic in use",
    "records restored from the WAL",
    "regular expression subscribed",
    "replica started over",
    "replica truncated",
    "replication throttled",
    "retired keys erased",
    "segment deleted",
    "segment file recycled",
    "segment rolled",
    "zombie rejected",
    "topic deleted for recreation",
    "topic in use configured",
    "torn tail truncated",
    "share: acknowledgement confirmed",
    "share: acknowledgement outcome unknown",
    "share: acknowledgement refused",
    "share: dead letter written",
    "share: group reset",
    "share: malformed acknowledgement refused",
    "share: record redriven",
    "tier: cluster restored",
    "tier: part of an extent read",
    "unclean leader elected",
    "voter added by an operator",
    "voter removed by an operator",
];

/// The states that as many seeds must reach with `--only-tiered`, besides each fault of the store.
const EXPECTED_OF_TIERS: [&str; 9] = [
    "tier: aborted batch uploaded",
    "tier: cluster restored",
    "tier: extents expired",
    "tier: log retired",
    "tier: manifest with pages",
    "tier: objects deleted",
    "tier: part of an extent read",
    "tier: timestamp looked up",
    "tier: transaction aborted by a restore",
];

impl Summary {
    /// The fault classes and rare states that this many runs should have reached but did not. Rare states are expected
    /// only without overrides, or with `--only-tiered` alone.
    pub fn unreached(&self, variation: &Variation) -> Vec<String> {
        let is_missing = |class: &&FaultClass| variation.expects(**class) && !self.faults.contains_key(*class);
        let faults = FaultClass::ALL.iter().filter(|_| self.seeds >= SEEDS_FOR_FAULTS).filter(is_missing);
        let expected = expected_states(variation);
        let branches = expected.iter().filter(|_| self.seeds >= SEEDS_FOR_BRANCHES);
        let branches = branches.filter(|name| !self.branches.contains_key(*name)).map(|name| (*name).to_owned());
        faults.map(FaultClass::to_string).chain(branches).collect()
    }

    /// Adds the outcome of the next seed.
    pub fn add(&mut self, outcome: &Outcome) {
        self.seeds += 1;
        if outcome.violation.is_some() {
            self.failed.push(outcome.seed);
        }
        self.events += outcome.events;
        self.simulated += outcome.simulated;
        self.acked_records.push(outcome.acked_records);
        self.faults_injected.push(outcome.faults.values().sum());
        for (class, count) in &outcome.faults {
            *self.faults.entry(*class).or_default() += count;
        }
        for (branch, count) in &outcome.branches {
            *self.branches.entry(branch).or_default() += count;
        }
        self.disk_errors += outcome.disk_errors;
        self.disk_refusals += outcome.disk_refusals;
        self.trace.number(outcome.seed);
        self.trace.number(outcome.trace_hash);
    }

    /// The hash over all runs.
    pub fn trace_hash(&self) -> u64 {
        self.trace.value()
    }

    /// The total simulated time.
    pub fn simulated(&self) -> Duration {
        self.simulated
    }

    /// The speed of the runs, as text.
    pub fn speed(&self, wall: Duration) -> String {
        let (simulated, wall) = (self.simulated.as_secs_f64(), wall.as_secs_f64());
        let count = |branch| self.branches.get(branch).copied().unwrap_or(0);
        let operations = (count(PRODUCED) + count(FETCHED)) as f64;
        let (seeds, faults, failed) = (self.seeds, self.faults_injected.iter().sum::<u64>(), self.failed.len());
        format!(
            "{seeds} runs, {faults} faults, {failed} failed: {simulated:.0} simulated seconds in {wall:.0} s, \
             {:.0} times real time\n{:.1} client operations and {:.2} faults per simulated second; \
             {:.0} events/s, {:.1} seeds/s\n",
            simulated / wall,
            operations / simulated,
            faults as f64 / simulated,
            self.events as f64 / wall,
            seeds as f64 / wall,
        )
    }

    /// The coverage of the runs, as text.
    pub fn describe(&self) -> String {
        let mut text = format!("{:<22} {:>8} {:>8} {:>8} {:>8}\n", "per seed", "min", "median", "p90", "max");
        let rows = [("acknowledged records", &self.acked_records), ("faults", &self.faults_injected)];
        for (name, values) in rows {
            let [min, median, p90, max] = quantiles(values);
            let _ = writeln!(text, "{name:<22} {min:>8} {median:>8} {p90:>8} {max:>8}");
        }
        let _ = writeln!(text, "faults injected:");
        for class in FaultClass::ALL {
            let _ = writeln!(text, "  {:<28} {:>8}", class.to_string(), self.faults.get(&class).unwrap_or(&0));
        }
        let _ = writeln!(text, "  {:<28} {:>8}", "I/O errors returned", self.disk_errors);
        let _ = writeln!(text, "  {:<28} {:>8}", "ENOSPC errors returned", self.disk_refusals);
        let _ = writeln!(text, "events in brokers and groups:");
        for (branch, count) in &self.branches {
            let _ = writeln!(text, "  {branch:<28} {count:>8}");
        }
        text
    }

    /// The last line of stdout: one JSON object.
    pub fn json(&self, wall: Duration) -> String {
        format!(
            r#"{{"seeds":{},"failed":{},"events":{},"simulated_s":{:.1},"wall_s":{:.1},"trace_hash":"{:016x}"}}"#,
            self.seeds,
            self.failed.len(),
            self.events,
            self.simulated.as_secs_f64(),
            wall.as_secs_f64(),
            self.trace_hash(),
        )
    }
}

fn expected_states(variation: &Variation) -> Vec<&'static str> {
    if *variation == Variation::default() {
        EXPECTED.to_vec()
    } else if *variation == (Variation { only_tiered: true, ..Variation::default() }) {
        EXPECTED_OF_TIERS.into_iter().chain(StoreFault::ALL.map(StoreFault::describe)).collect()
    } else {
        Vec::new()
    }
}

/// The minimum, median, 90th percentile and maximum.
fn quantiles(values: &[u64]) -> [u64; 4] {
    let mut sorted = values.to_vec();
    sorted.sort_unstable();
    let Some(last) = sorted.len().checked_sub(1) else { return [0; 4] };
    [sorted[0], sorted[last / 2], sorted[last * 9 / 10], sorted[last]]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_many_seeds_never_met_is_named() {
        let mut outcome = Outcome::new(1);
        outcome.fault(FaultClass::Kill);
        outcome.branch("log compacted");
        let (mut summary, drawn) = (Summary::default(), Variation::default());
        (1..SEEDS_FOR_FAULTS).for_each(|_| summary.add(&outcome));
        assert_eq!(summary.unreached(&drawn), Vec::<String>::new(), "fewer seeds need not meet everything");
        summary.add(&outcome);
        let classes = FaultClass::ALL.iter().filter(|class| !class.is_rare()).count();
        assert_eq!(summary.unreached(&drawn).len(), classes - 1);
        (SEEDS_FOR_FAULTS..SEEDS_FOR_BRANCHES).for_each(|_| summary.add(&outcome));
        let unreached = summary.unreached(&drawn);
        assert_eq!(unreached.len(), classes + EXPECTED.len() - 2);
        assert!(unreached.contains(&"PowerLoss".to_owned()) && !unreached.contains(&"log compacted".to_owned()));
        let alone = Variation { brokers: Some(1), without: vec![FaultClass::PowerLoss], ..drawn };
        assert_eq!(summary.unreached(&alone).len(), classes - 5, "faults that cannot be injected are not reported");
    }

    #[test]
    fn quantiles_are_values_that_occur() {
        assert_eq!(quantiles(&[]), [0; 4]);
        assert_eq!(quantiles(&[7]), [7; 4]);
        assert_eq!(quantiles(&[5, 1, 4, 2, 3, 6, 7, 8, 9, 10, 11]), [1, 6, 10, 11]);
    }
}
