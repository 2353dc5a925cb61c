//! Injects the faults of a live run, one at a time.

use std::collections::BTreeMap;
use std::io;
use std::thread;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use highwater_base::ids::PartitionIndex;
use highwater_client_machine::{Target, TopicPartition, admin};
use highwater_jepsen::random::Random;
use highwater_wire::ErrorCode;
use rustix::process::Signal;

use crate::client::Client;
use crate::cluster::Cluster;
use crate::context::{PARTITIONS, QUEUE, RunContext};
use crate::network::{Network, Side};

/// One kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Fault {
    /// A broker is killed with SIGKILL.
    Kill,
    /// All brokers are killed at once.
    KillAll,
    /// A broker is paused with SIGSTOP.
    Pause,
    /// A broker is shut down with SIGTERM and restarted.
    Restart,
    /// A network partition separates a broker from the other brokers; clients still reach it.
    Cut,
    /// A network partition separates a broker from brokers and clients.
    Isolate,
    /// Packets from one broker to another are dropped; the other direction works.
    OneWay,
    /// A broker's wall clock jumps by up to a day.
    Clock,
    /// A broker's disk is full.
    FullDisk,
    /// Partitions are reassigned away from a broker, and back.
    Move,
    /// A broker is removed from the voters of the metadata quorum, and added again.
    Vote,
    /// A broker loses its disk and restarts empty.
    Replace,
}

/// How often a fault was injected, and how many operations were acknowledged around it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tally {
    pub injections: u64,
    /// From each injection to the next fault: shows that the cluster has recovered.
    pub acknowledged: u64,
    /// The part of `acknowledged` before the fault was healed; zero if all brokers were down.
    pub meanwhile: u64,
}

/// The ranges of a fault's duration and of the pause after it, in milliseconds.
const LASTS_MS: (u64, u64) = (500, 5_000);
const CALM_MS: (u64, u64) = (500, 2_500);

const DAY_S: usize = 24 * 60 * 60;

/// The timeout of a reassignment request.
const TIMEOUT_MS: i32 = 5_000;

/// With this many brokers, a quorum with all the data survives the loss of one.
const REPLACE_BROKERS_MIN: usize = 3;

/// How long the cluster may take to become fully replicated.
const REPLICATED_TIMEOUT: Duration = Duration::from_secs(30);

/// The fault injector of a live run.
pub struct Nemesis<'a> {
    cluster: &'a mut Cluster,
    admin: Client,
    random: Random,
    faults: Vec<Fault>,
    tallies: BTreeMap<Fault, Tally>,
}

impl Fault {
    /// The faults that can be injected into this cluster.
    pub fn possible(cluster: &Cluster) -> Vec<Self> {
        let is_possible = |fault: &Self| match fault {
            Self::Cut | Self::Isolate | Self::OneWay | Self::FullDisk => {
                matches!(cluster.network(), Network::Namespaces { .. })
            }
            Self::Clock => cluster.can_skew_clocks(),
            Self::Replace => cluster.len() >= REPLACE_BROKERS_MIN,
            _ => true,
        };
        Self::value_variants().iter().copied().filter(is_possible).collect()
    }

    /// The timeline's label for a fault that leaves the broker running. `other` is the peer of a one-way partition.
    fn describe(self, other: usize) -> Option<String> {
        let what = match self {
            // The cluster records the end of a process itself.
            Self::Kill | Self::KillAll | Self::Restart | Self::Replace => return None,
            Self::Pause => "is paused",
            Self::Cut => "partitioned from the other brokers",
            Self::Isolate => "partitioned from brokers and clients",
            Self::OneWay => return Some(format!("cannot reach broker {}", other + 1)),
            Self::Clock => "wall clock is wrong",
            Self::FullDisk => "disk is full",
            Self::Move => "its partitions are reassigned",
            Self::Vote => "is not a voter",
        };
        Some(what.to_owned())
    }

    /// The fault's name on the command line.
    pub fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }
}

impl<'a> Nemesis<'a> {
    /// Creates a nemesis that injects these faults into a cluster.
    pub fn new(cluster: &'a mut Cluster, context: &RunContext, faults: Vec<Fault>) -> Self {
        let tallies = faults.iter().map(|fault| (*fault, Tally::default())).collect();
        Self { cluster, admin: context.client(0), random: Random::new(context.seed()), faults, tallies }
    }

    /// Injects faults, each equally often, until the deadline or the end of the run. All are healed on success.
    ///
    /// # Errors
    /// A fault could not be healed, or a broker exited unexpectedly.
    pub fn run(mut self, context: &RunContext, until: Instant) -> io::Result<BTreeMap<Fault, Tally>> {
        let begin = Instant::now();
        let mut due = Vec::new();
        while Instant::now() < until && !context.is_over() {
            if due.is_empty() {
                due.clone_from(&self.faults);
            }
            let fault = due.swap_remove(self.random.below(due.len()));
            let broker = self.random.below(self.cluster.len());
            let other = (broker + 1 + self.random.below(self.cluster.len() - 1)) % self.cluster.len();
            let (lasts, before) = (self.draw(LASTS_MS), context.acknowledged());
            eprintln!(
                "{:6.1} s  {} at broker {} for {lasts:.1?}",
                begin.elapsed().as_secs_f64(),
                fault.name(),
                broker + 1
            );
            let injected_at = self.cluster.recorder().now();
            if let Err(error) = self.inject(fault, (broker, other)) {
                eprintln!("          not injected: {error}");
                continue;
            }
            let broken =
                fault.describe(other).map(|what| self.cluster.recorder().fault_injected(injected_at, broker, what));
            thread::sleep(lasts);
            let meanwhile = context.acknowledged() - before;
            self.heal(fault, (broker, other))?;
            broken.into_iter().for_each(|broken| self.cluster.recorder().fault_healed(broken));
            thread::sleep(self.draw(CALM_MS));
            let tally = self.tallies.entry(fault).or_default();
            tally.injections += 1;
            tally.meanwhile += meanwhile;
            tally.acknowledged += context.acknowledged() - before;
            for broker in 0..self.cluster.len() {
                if let Some(status) = self.cluster.ended(broker)? {
                    self.cluster.reap(broker, "exited unexpectedly")?;
                    return Err(io::Error::other(format!("broker {} exited unexpectedly: {status}", broker + 1)));
                }
            }
        }
        Ok(self.tallies)
    }

    fn draw(&mut self, (from, to): (u64, u64)) -> Duration {
        Duration::from_millis(from + self.random.below((to - from) as usize) as u64)
    }

    fn inject(&mut self, fault: Fault, (broker, other): (usize, usize)) -> io::Result<()> {
        if fault == Fault::Replace {
            self.wait_until_fully_replicated()?;
        }
        let (all, cluster) = (0..self.cluster.len(), &mut *self.cluster);
        match fault {
            Fault::Kill => cluster.kill(broker),
            Fault::KillAll => { all }.try_for_each(|broker| cluster.kill(broker)),
            Fault::Pause => cluster.signal(broker, Signal::STOP),
            Fault::Restart => cluster.stop(broker),
            Fault::Cut => cluster.network().set_link(broker, Side::Inside, false),
            Fault::Isolate => {
                cluster.network().set_link(broker, Side::Inside, false)?;
                cluster.network().set_link(broker, Side::Outside, false)
            }
            Fault::OneWay => cluster.network().set_route(broker, other, false),
            Fault::Clock => {
                let off_by = self.random.below(2 * DAY_S) as i64 - DAY_S as i64;
                cluster.set_clock(broker, off_by)
            }
            Fault::FullDisk => cluster.fill_disk(broker),
            Fault::Move => self.reassign(|node| node != broker),
            Fault::Vote => cluster.administer(&["quorum", "remove", &(broker + 1).to_string()]),
            Fault::Replace => cluster.replace(broker),
        }
    }

    fn heal(&mut self, fault: Fault, (broker, other): (usize, usize)) -> io::Result<()> {
        let (all, cluster) = (0..self.cluster.len(), &mut *self.cluster);
        match fault {
            Fault::Kill | Fault::Restart | Fault::Replace => cluster.launch(broker),
            Fault::KillAll => { all }.try_for_each(|broker| cluster.launch(broker)),
            Fault::Pause => cluster.signal(broker, Signal::CONT),
            Fault::Cut => cluster.network().set_link(broker, Side::Inside, true),
            Fault::Isolate => {
                cluster.network().set_link(broker, Side::Inside, true)?;
                cluster.network().set_link(broker, Side::Outside, true)
            }
            Fault::OneWay => cluster.network().set_route(broker, other, true),
            Fault::Clock => cluster.set_clock(broker, 0),
            Fault::FullDisk => cluster.empty_disk(broker),
            Fault::Move => self.reassign(|_| true),
            Fault::Vote => cluster.administer(&["quorum", "add", &(broker + 1).to_string()]),
        }
    }

    /// Waits until the cluster is fully replicated: losing a disk any earlier would be a double fault.
    fn wait_until_fully_replicated(&mut self) -> io::Result<()> {
        let begin = Instant::now();
        while !self.is_fully_replicated() {
            if begin.elapsed() > REPLICATED_TIMEOUT {
                return Err(io::Error::other("a broker has not caught up, or is not a voter"));
            }
            thread::sleep(Duration::from_millis(100));
        }
        Ok(())
    }

    fn is_fully_replicated(&mut self) -> bool {
        let request = admin::topics::list();
        let Ok(metadata) = self.admin.call(Target::Any, request) else { return false };
        let mut partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);

        let Ok(quorum) = self.admin.call(Target::Any, admin::cluster::describe_quorum()) else {
            return false;
        };
        let voters =
            quorum.topics.iter().flat_map(|topic| &topic.partitions).map(|row| row.current_voters.len()).sum::<usize>();
        // A partition with a single replica is not expected to survive the loss of its disk.
        voters >= REPLACE_BROKERS_MIN
            && partitions.all(|row| row.replica_nodes.len() == 1 || row.isr_nodes.len() == row.replica_nodes.len())
    }

    /// Reassigns all partitions to the wanted brokers.
    fn reassign(&mut self, is_wanted: impl Fn(usize) -> bool) -> io::Result<()> {
        let brokers: Vec<i32> =
            (0..self.cluster.len()).filter(|broker| is_wanted(*broker)).map(|at| at as i32 + 1).collect();
        let partitions: Vec<_> =
            (0..PARTITIONS).map(|index| TopicPartition::new(QUEUE, PartitionIndex(index))).collect();
        let targets = partitions.iter().map(|partition| {
            let mut replicas = brokers.clone();
            replicas.rotate_left(partition.index.0 as usize % brokers.len());
            (partition, Some(replicas))
        });

        let request = admin::partitions::reassign(targets, TIMEOUT_MS);
        let response = self.admin.call(Target::Controller, request).map_err(io::Error::other)?;
        let codes = response.responses.iter().flat_map(|topic| &topic.partitions).map(|row| row.error_code);
        match codes.chain([response.error_code]).find(|code| *code != 0) {
            Some(code) => {
                Err(io::Error::other(ErrorCode::try_from(code).map_or("rejected".into(), |code| code.to_string())))
            }
            None => Ok(()),
        }
    }
}
