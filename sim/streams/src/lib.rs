//! Runs a Streams application on three instances and three simulated Highwater brokers, with faults, inside `cargo test`.
//!
//! ```no_run
//! # use highwater_streams_engine::{Builder, Record};
//! use highwater_streams_sim::Simulation;
//!
//! # let topology = Builder::new().build()?;
//! Simulation::new(&topology)
//!     .input("lines", (0..300_i64).map(|n| Record::new((), format!("word{}", n % 7), n)))
//!     .expect_table("word-counts")
//!     .run(0..20)?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Instances are killed, stopped, suspended and cut off, lose power, and have their state damaged, deleted or refused. The
//! brokers crash, lose power and are partitioned. In the end the committed output must equal that of a run without faults. A
//! run is a function of its seed, so a function of the application that is not deterministic is found too.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod administrator;
mod busy;
mod comparison;
mod consumer;
mod disk;
mod instance;
mod link;
mod process;
mod producer;
mod run;
mod scenario;
mod watchdog;
mod workload;

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use highwater_serdes::{Data, Topic};
use highwater_sim::tenant::{self, Tenant};
use highwater_sim::trace::EventLog;
use highwater_streams_engine::{RawRecord, Record, Topology};

use self::internal::{Application, Comparison, InputRecord, Judge, Run, Scenario, without_faults};

/// For `sim-services`.
#[doc(hidden)]
pub mod internal {
    pub use crate::administrator::{Change, Intervention};
    pub use crate::busy::spend;
    pub use crate::comparison::Comparison;
    pub use crate::disk::Disk;
    pub use crate::run::Run;
    pub use crate::scenario::{Burst, InputRecord, Outcome, Scenario, Stop};
    pub use crate::workload::{Application, Judge, Start, Workload, Written, without_faults};
}

/// How long faults are injected, in simulated time.
#[doc(hidden)]
pub const CHAOS: Duration = Duration::from_secs(10);

/// An application with its input, and what its output is compared by.
///
/// # Examples
/// ```no_run
/// # use highwater_streams_engine::{Builder, Record};
/// # use highwater_streams_sim::Simulation;
/// let builder = Builder::new();
/// builder.stream::<i64, i64>("orders").group_by_key().count("counts").to("order-counts");
///
/// // Without a repartition, every update must be the same as without faults.
/// Simulation::new(&builder.build()?)
///     .partitions(2)
///     .set("num.standby.replicas", 1)
///     .input("orders", (0..300_i64).map(|n| Record::new(n % 5, 250_i64, n)))
///     .expect_records("order-counts")
///     .run(0..20)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
#[must_use]
pub struct Simulation {
    topology: Topology,
    scenario: Scenario,
}

/// A seed that violates a property.
///
/// # Examples
/// ```no_run
/// # use highwater_streams_engine::Builder;
/// # use highwater_streams_sim::Simulation;
/// # let simulation = Simulation::new(&Builder::new().build()?);
/// if let Err(failure) = simulation.run(0..20) {
///     eprintln!("{}: {}", failure.property, failure.witness);
///     simulation.replay(failure.seed)?;
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Failure {
    /// The seed.
    pub seed: u64,
    /// `SameOutput`, `NoFailure` if an instance has ended with an error, `Liveness`, or a property of the brokers.
    pub property: &'static str,
    /// The evidence.
    pub witness: String,
}

impl Simulation {
    /// A simulation whose topics have three partitions.
    pub fn new(topology: &Topology) -> Self {
        Self { topology: topology.clone(), scenario: Scenario { partitions: 3, ..Scenario::default() } }
    }

    /// Sets the number of partitions of the inputs and outputs.
    pub fn partitions(mut self, partitions: i32) -> Self {
        self.scenario.partitions = partitions.max(1);
        self
    }

    /// Sets a configuration key. Timeouts and budgets that are not set are drawn from the seed.
    pub fn set(mut self, key: &str, value: impl ToString) -> Self {
        self.scenario.keys.insert(key.to_owned(), value.to_string());
        self
    }

    /// Adds records to a topic. Every topic that the application reads needs a call, if only without records. All are
    /// written before it starts, and it is slowed down to work on them throughout the faults. A few hundred are enough.
    ///
    /// # Panics
    /// If a key or a value has no encoding.
    pub fn input<K: Data, V: Data>(
        mut self,
        topic: impl Into<Topic<K, V>>,
        records: impl IntoIterator<Item = Record<K, V>>,
    ) -> Self {
        let topic = topic.into();
        self.scenario.inputs.insert(topic.name().to_string());
        for Record { key, value, timestamp } in records {
            let mut key_bytes = Vec::new();
            let has_key = topic.encode_key(&key, &mut key_bytes).expect("the key has an encoding");
            let mut value_bytes = Vec::new();
            let has_value = topic.encode_value(&value, &mut value_bytes).expect("the value has an encoding");

            let record = RawRecord {
                timestamp,
                key: has_key.then(|| key_bytes.into()),
                value: has_value.then(|| value_bytes.into()),
                ..RawRecord::default()
            };
            self.scenario.backlog.push(InputRecord { topic: topic.name().to_string(), partition: 0, record });
        }
        self
    }

    /// Requires each key of an output to have the same values and timestamps, in the same order, as without faults. That
    /// cannot hold after a repartition, where the records of several tasks race. A run fails if the application
    /// writes no such topic.
    pub fn expect_records(mut self, topic: &str) -> Self {
        self.scenario.outputs.insert(topic.to_owned(), Comparison::Records);
        self
    }

    /// Requires each key of an output to have the same last value as without faults. A run fails if the application
    /// writes no such topic.
    pub fn expect_table(mut self, topic: &str) -> Self {
        self.scenario.outputs.insert(topic.to_owned(), Comparison::Table);
        self
    }

    /// Runs each seed.
    ///
    /// # Errors
    /// The first seed that fails.
    pub fn run(&self, mut seeds: Range<u64>) -> Result<(), Failure> {
        seeds.try_for_each(|seed| self.run_seed(seed, None))
    }

    /// Runs one seed, and prints every event.
    ///
    /// # Errors
    /// It fails.
    pub fn replay(&self, seed: u64) -> Result<(), Failure> {
        self.run_seed(seed, Some(&EventLog::printed()))
    }

    fn tenant(&self, seed: u64) -> Box<dyn Tenant> {
        let mut scenario = self.scenario.clone();
        scenario.place_backlog();

        let topology = self.topology.clone();
        let partitions = scenario.partitions;
        let judge: Judge = Box::new(move |inputs, settings| without_faults(&topology, partitions, inputs, settings));
        Box::new(Run::new(scenario, Application { topology: self.topology.clone(), bug: None, judge }, seed))
    }

    fn run_seed(&self, seed: u64, log: Option<&EventLog>) -> Result<(), Failure> {
        assert!(
            !self.scenario.outputs.is_empty(),
            "a simulation needs an output to compare: call expect_records or expect_table"
        );
        let outcome = tenant::cluster_for_clients(seed, CHAOS).run_with_tenant(|seed| self.tenant(seed), u64::MAX, log);
        outcome.violation.map_or(Ok(()), |it| Err(Failure { seed, property: it.property, witness: it.witness }))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, property, witness } = self;
        write!(f, "seed {seed} violates {property}: {witness}; see its events with `.replay({seed})`")
    }
}

/// It is what `unwrap` prints.
impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for Failure {}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicI64, Ordering};

    use highwater_streams_engine::Builder;

    use super::*;

    fn simulation(map: impl Fn(&i64, i64) -> i64 + Send + Sync + 'static) -> Simulation {
        let builder = Builder::new();
        builder.stream::<i64, i64>("in").map_values(map).group_by_key().reduce("sums", |a, b| a + b).to("out");
        Simulation::new(&builder.build().unwrap())
            .input("in", (0..100).map(|n| Record::new(n % 5, n, n)))
            .expect_records("out")
    }

    #[test]
    fn an_expectation_for_a_topic_that_is_not_written_fails() {
        let failure = simulation(|_, value| value).expect_table("sums").run(1..2).unwrap_err();
        assert_eq!(failure.witness, "the application writes no topic sums");
        let failure = simulation(|_, value| value).expect_records("otu").run(1..2).unwrap_err();
        assert_eq!(failure.witness, "the application writes no topic otu");
    }

    #[test]
    fn an_output_may_stay_empty() {
        let builder = Builder::new();
        builder.stream::<i64, i64>("in").filter(|_, _| false).to("out");
        let simulation = Simulation::new(&builder.build().unwrap()).input("in", [Record::new(1_i64, 1_i64, 0)]);
        simulation.expect_records("out").run(1..2).unwrap();
    }

    #[test]
    fn a_function_with_state_of_its_own_is_found() {
        simulation(|_, value| value * 2).run(1..2).unwrap();
        let calls = AtomicI64::new(0);
        let failure = simulation(move |_, _| calls.fetch_add(1, Ordering::Relaxed)).run(1..2).unwrap_err();
        assert_eq!((failure.seed, failure.property), (1, "SameOutput"), "{failure}");
    }
}
