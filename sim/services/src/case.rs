//! One run of a service as data. Its file is a case file of the simulator, with the optional lines `service NAME` and
//! `plant NAME`.

use std::fmt;
use std::time::Duration;

use clap::ValueEnum;
use highwater_sim::case::{Case, ParseError};
use highwater_sim::options::{Kind, Variation};
use highwater_sim::report::Outcome;
use highwater_sim::shrink::{Progress, shrink_by};
use highwater_sim::tenant::{self, Tenant};
use highwater_sim::trace::EventLog;

use crate::connect::Workers;
use crate::failover::Failover;
use crate::planted::Bug;
use crate::registries::Registries;
use crate::{sql, streams};

/// How long faults are injected in a run of Connect, whose rebalances and restarts take seconds.
const CONNECT_CHAOS: Duration = Duration::from_secs(14);

/// A service that can be simulated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Service {
    /// A schema registry on every broker.
    #[default]
    Registry,
    /// Three Connect workers.
    Connect,
    /// Three instances of a Streams application.
    Streams,
    /// Three SQL servers.
    Sql,
    /// The same, with unions, self-joins, Top-N, `OVER` and windowed tables as inputs.
    SqlOperators,
}

/// A cluster with its faults, and a service on it.
#[derive(Clone, Debug, PartialEq)]
pub struct ServiceCase {
    /// The service.
    pub service: Service,
    /// The cluster and its faults. Its seed also determines how the service's users behave, and the workers' faults.
    pub cluster: Case,
    /// The bug that is planted in every registry or worker.
    pub plant: Option<Bug>,
}

impl ServiceCase {
    /// The case that a seed stands for.
    pub fn of_seed(service: Service, seed: u64, plant: Option<Bug>) -> Self {
        let cluster = match service {
            Service::Registry => registry_cluster(seed),
            Service::Connect => tenant::cluster_for_clients(seed, CONNECT_CHAOS),
            Service::Streams | Service::Sql | Service::SqlOperators => {
                tenant::cluster_for_clients(seed, highwater_streams_sim::CHAOS)
            }
        };
        Self { service, cluster, plant }
    }

    /// Parses a case file.
    ///
    /// # Errors
    /// A line that is malformed or impossible.
    pub fn parse(text: &str) -> Result<Self, ParseError> {
        let mut service = None;
        let mut plant = None;
        let mut rest = String::new();
        for (line, words) in (1..).zip(text.lines()) {
            let error = |cause| ParseError { line, cause };
            match words.split('#').next().unwrap_or_default().trim().split_once(' ') {
                Some(("service", name)) => set_once(&mut service, "service", name, "service").map_err(error)?,
                Some(("plant", name)) => set_once(&mut plant, "plant", name, "planted bug").map_err(error)?,
                _ => rest.push_str(words),
            }
            // Every line keeps its number.
            rest.push('\n');
        }
        Ok(Self { service: service.unwrap_or_default(), cluster: Case::parse(&rest)?, plant })
    }

    /// Runs the case to the end or to the first violation. A panic is a violation too.
    pub fn run(&self, event_log: Option<&EventLog>) -> Outcome {
        self.run_on(&self.cluster, u64::MAX, event_log)
    }

    /// Shrinks the case, and calls `progress` with each smaller case. Returns `None` if it passes.
    pub fn shrink(&self, mut progress: impl FnMut(&Progress<'_>, &Self)) -> Option<Self> {
        let run = |cluster: &Case, events_max| self.run_on(cluster, events_max, None);
        let report = |step: &Progress<'_>| progress(step, &Self { cluster: step.smallest.clone(), ..*self });
        shrink_by(&self.cluster, run, report).map(|cluster| Self { cluster, ..*self })
    }

    fn run_on(&self, cluster: &Case, events_max: u64, event_log: Option<&EventLog>) -> Outcome {
        let tenant = |rng_seed| -> Box<dyn Tenant> {
            match self.service {
                Service::Registry => Box::new(Registries::new(rng_seed, Failover::of_seed(cluster.seed), self.plant)),
                Service::Connect => Box::new(Workers::new(rng_seed, self.plant.and_then(Bug::of_worker))),
                Service::Sql | Service::SqlOperators => {
                    sql::tenant(self.service, cluster.seed, rng_seed, self.plant.and_then(Bug::of_sql))
                }
                Service::Streams => streams::tenant(cluster.seed, rng_seed, self.plant.and_then(Bug::of_streams)),
            }
        };
        cluster.run_with_tenant(tenant, events_max, event_log)
    }
}

impl fmt::Display for ServiceCase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.service != Service::default() {
            writeln!(f, "service {}", self.service)?;
        }
        if let Some(plant) = self.plant {
            writeln!(f, "plant {plant}")?;
        }
        self.cluster.fmt(f)
    }
}

/// As on the command line.
impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no service is hidden").get_name())
    }
}

fn set_once<T: ValueEnum>(slot: &mut Option<T>, key: &str, name: &str, kind: &str) -> Result<(), String> {
    let value = T::from_str(name.trim(), false).map_err(|_| format!("there is no {kind} `{}`", name.trim()))?;
    slot.replace(value).map_or(Ok(()), |_| Err(format!("`{key}` is given twice")))
}

fn registry_cluster(seed: u64) -> Case {
    let brokers = [3, 3, 5, 1][seed as usize % 4];
    let failover = Failover::of_seed(seed).filter(|_| brokers > 1);
    // The other kinds of run rely on their own schedules.
    let kind = failover.map(|_| Kind::Plain);
    let mut cluster = tenant::cluster_of(
        seed,
        Variation { brokers: Some(brokers), kind, direct_io: Some(false), ..Variation::default() },
    );
    if let Some(failover) = failover {
        failover.schedule(&mut cluster);
    }
    cluster
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violated(case: &ServiceCase) -> Option<&'static str> {
        case.run(None).violation.map(|violation| violation.property)
    }

    #[test]
    fn seeds_hold_and_repeat() {
        for seed in [0, 1, 2, 3, 14] {
            let case = ServiceCase::of_seed(Service::Registry, seed, None);
            let outcome = case.run(None);
            assert!(outcome.violation.is_none(), "{:?}; replay it with: sim-services replay {seed}", outcome.violation);
            assert!(seed != 1 || outcome.trace_hash == case.run(None).trace_hash, "seed {seed}");
        }
    }

    /// A change to the broker or the registry may change what a seed does. `sim-services run --plant NAME` then finds
    /// another, for this table and the one in `docs/contributing/registry.md`.
    #[test]
    fn each_planted_bug_violates_its_property() {
        for (bug, seed, property) in [
            (Bug::UnconditionalAppend, 1, "UniqueId"),
            (Bug::UnconfirmedEnd, 2, "ReadYourWrites"),
            (Bug::UnreplicatedAppend, 14, "UniqueId"),
        ] {
            let found = violated(&ServiceCase::of_seed(Service::Registry, seed, Some(bug)));
            assert_eq!(found, Some(property), "replay it with: sim-services replay {seed} --plant {bug}");
        }
    }

    /// `tests/run connect-sim` runs more.
    #[test]
    fn connect_seeds_hold_and_repeat() {
        for seed in [1, 2, 3] {
            let case = ServiceCase::of_seed(Service::Connect, seed, None);
            let outcome = case.run(None);
            let replay = format!("sim-services replay {seed} --service connect");
            assert!(outcome.violation.is_none(), "{:?}; replay it with: {replay}", outcome.violation);
            assert!(seed != 1 || outcome.trace_hash == case.run(None).trace_hash, "seed {seed}");
        }
    }

    /// `tests/run connect-sim` searches for the planted bugs in a build that has them.
    #[test]
    fn a_job_has_two_owners_only_in_a_build_with_planted_bugs() {
        let run = |seed| violated(&ServiceCase::of_seed(Service::Connect, seed, Some(Bug::AssignedBeforeRevoked)));
        assert_eq!((0..10).any(|seed| run(seed) == Some("OneOwner")), cfg!(planted));
    }

    /// `tests/run streams-sim` runs more, and searches for the planted bugs.
    #[test]
    fn streams_seeds_hold_and_repeat() {
        for seed in [1, 4, 5, 6, 7] {
            let case = ServiceCase::of_seed(Service::Streams, seed, None);
            let outcome = case.run(None);
            let replay = format!("sim-services replay {seed} --service streams");
            assert!(outcome.violation.is_none(), "{:?}; replay it with: {replay}", outcome.violation);
            assert!(seed != 1 || outcome.trace_hash == case.run(None).trace_hash, "seed {seed}");
        }
    }

    /// `tests/run sql-sim` runs more.
    #[test]
    fn a_seed_of_sql_operators_holds() {
        let violation = ServiceCase::of_seed(Service::SqlOperators, 1, None).run(None).violation;
        assert!(violation.is_none(), "{violation:?}; replay it with: sim-services replay 1 --service sql-operators");
    }

    /// Seed 7 is headless. `tests/run sql-sim` runs more, and searches for the planted bugs.
    #[test]
    fn sql_seeds_hold_and_repeat() {
        for seed in [1, 2, 7] {
            let case = ServiceCase::of_seed(Service::Sql, seed, None);
            let outcome = case.run(None);
            assert!(
                outcome.violation.is_none(),
                "{:?}; replay it with: sim-services replay {seed} --service sql",
                outcome.violation
            );
            assert!(seed != 1 || outcome.trace_hash == case.run(None).trace_hash, "seed {seed}");
        }
    }

    #[test]
    fn a_race_of_two_writers_shrinks_to_two_brokers_without_faults() {
        let case = ServiceCase::of_seed(Service::Registry, 0, Some(Bug::UnconditionalAppend));
        assert!(!case.cluster.schedule.is_empty());
        let smallest = ServiceCase::parse(&case.shrink(|_, _| {}).unwrap().to_string()).unwrap();
        assert_eq!((smallest.cluster.schedule.len(), smallest.cluster.variation.brokers), (0, Some(2)), "{smallest}");
        assert_eq!(violated(&smallest), violated(&case), "{smallest}");
        assert_eq!(violated(&ServiceCase { plant: None, ..smallest }), None);
    }

    #[test]
    fn the_file_of_every_seed_reads_back() {
        for seed in 0..200 {
            let text = ServiceCase::of_seed(Service::Registry, seed, Some(Bug::UnconfirmedEnd)).to_string();
            assert_eq!(ServiceCase::parse(&text).map(|case| case.to_string()).as_ref(), Ok(&text));
        }
    }

    #[test]
    fn a_broken_file_is_rejected_with_its_line() {
        for (text, expected) in [
            ("seed 1\nplant weeds # why", "line 2: there is no planted bug `weeds`"),
            ("plant unconfirmed-end\nplant unconfirmed-end\nseed 1", "line 2: `plant` is given twice"),
            ("plant unconfirmed-end\nseed -1", "line 2: `-1` is not a valid number"),
        ] {
            assert_eq!(ServiceCase::parse(text).unwrap_err().to_string(), expected);
        }
    }

    #[test]
    fn the_timeline_shows_requests_responses_and_the_violation() {
        let recorded = EventLog::recorded();
        let mut page = Vec::new();
        let outcome = ServiceCase::of_seed(Service::Registry, 1, Some(Bug::UnconditionalAppend)).run(Some(&recorded));
        recorded.write_html(&mut page, &outcome, String::new()).unwrap();
        let page = String::from_utf8(page).unwrap();
        for expected in ["service 3", "request 1: Register", "response 1: 200", "the same id for two schemas"] {
            assert!(page.contains(expected), "{expected}");
        }
    }
}
