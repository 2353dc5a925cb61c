//! What goes wrong in a live run, one thing after the other.

use std::collections::BTreeMap;
use std::io;
use std::thread;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use highwater_core::client::Target;
use highwater_jepsen::random::Random;
use highwater_wire::ErrorCode;
use highwater_wire::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use highwater_wire::describe_quorum::{DescribeQuorumRequest, PartitionRequest, TopicRequest};
use highwater_wire::metadata::MetadataRequest;
use rustix::process::Signal;

use crate::client::Client;
use crate::cluster::Cluster;
use crate::context::{PARTITIONS, QUEUE, World};
use crate::network::{Network, Side};

/// One kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Fault {
    /// A broker is killed.
    Kill,
    /// All brokers are killed at once.
    KillAll,
    /// A broker stands still.
    Pause,
    /// A broker is asked to stop.
    Restart,
    /// Other brokers cannot reach a broker, while clients can.
    Cut,
    /// Nobody can reach a broker.
    Isolate,
    /// What a broker sends to another one vanishes; the other direction works.
    OneWay,
    /// A broker's wall clock jumps by up to a day.
    Clock,
    /// A broker's disk has no byte left.
    FullDisk,
    /// Partitions leave a broker, and come back.
    Move,
    /// A broker loses its vote in the quorum, and gets it back.
    Vote,
    /// A broker's machine is lost with its disk, and an empty one takes its place.
    Replace,
}

/// How often something went wrong, and how many operations were acknowledged meanwhile.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tally {
    pub strikes: u64,
    /// From each strike to the next fault: this shows that the cluster has come back.
    pub acknowledged: u64,
    /// Those of them before the fault was mended; none, where all brokers were dead.
    pub meanwhile: u64,
}

/// How long a fault lasts, and how long nothing is wrong then, in milliseconds.
const LASTS_MS: (u64, u64) = (500, 5_000);
const CALM_MS: (u64, u64) = (500, 2_500);

const DAY_S: usize = 24 * 60 * 60;

/// How long an operator waits for the cluster to do what he asks for.
const TIMEOUT_MS: i32 = 5_000;

/// With so many brokers, two are left that have everything and agree when one is lost.
const REPLACED_FROM: usize = 3;

/// How long a cluster may take until each broker has what it should.
const WHOLE_WITHIN: Duration = Duration::from_secs(30);

/// See the [module](self).
pub struct Nemesis<'a> {
    cluster: &'a mut Cluster,
    operator: Client,
    random: Random,
    faults: Vec<Fault>,
    tallies: BTreeMap<Fault, Tally>,
}

impl Fault {
    /// Those that this cluster can be struck with.
    pub fn possible(cluster: &Cluster) -> Vec<Self> {
        let is_possible = |fault: &Self| match fault {
            Self::Cut | Self::Isolate | Self::OneWay | Self::FullDisk => {
                matches!(cluster.network(), Network::Namespaces { .. })
            }
            Self::Clock => cluster.bends_clocks(),
            Self::Replace => cluster.len() >= REPLACED_FROM,
            _ => true,
        };
        Self::value_variants().iter().copied().filter(is_possible).collect()
    }

    /// What is wrong with a broker that it strikes, if that one runs on. `other` is somebody whom it may not reach.
    fn describe(self, other: usize) -> Option<String> {
        let what = match self {
            // Whoever ends its process says so.
            Self::Kill | Self::KillAll | Self::Restart | Self::Replace => return None,
            Self::Pause => "stands still",
            Self::Cut => "cut off from the other brokers",
            Self::Isolate => "cut off from everybody",
            Self::OneWay => return Some(format!("does not reach broker {}", other + 1)),
            Self::Clock => "wall clock is wrong",
            Self::FullDisk => "disk is full",
            Self::Move => "its partitions are moved away",
            Self::Vote => "has no vote",
        };
        Some(what.to_owned())
    }

    /// What it is called on the command line.
    pub fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }
}

impl<'a> Nemesis<'a> {
    /// Somebody who strikes a cluster with these faults.
    pub fn new(cluster: &'a mut Cluster, world: &World, faults: Vec<Fault>) -> Self {
        let tallies = faults.iter().map(|fault| (*fault, Tally::default())).collect();
        Self { cluster, operator: world.client(0), random: Random::new(world.seed()), faults, tallies }
    }

    /// Strikes until then, or until it is over, each fault as often as the others. At the end nothing is broken.
    ///
    /// # Errors
    /// Something could not be mended, or a broker has ended by itself.
    pub fn rage(mut self, world: &World, until: Instant) -> io::Result<BTreeMap<Fault, Tally>> {
        let begin = Instant::now();
        let mut due = Vec::new();
        while Instant::now() < until && !world.is_over() {
            if due.is_empty() {
                due.clone_from(&self.faults);
            }
            let fault = due.swap_remove(self.random.below(due.len()));
            let broker = self.random.below(self.cluster.len());
            let other = (broker + 1 + self.random.below(self.cluster.len() - 1)) % self.cluster.len();
            let (lasts, before) = (self.draw(LASTS_MS), world.acknowledged());
            eprintln!(
                "{:6.1} s  {} at broker {} for {lasts:.1?}",
                begin.elapsed().as_secs_f64(),
                fault.name(),
                broker + 1
            );
            let struck_at = self.cluster.chronicle().now();
            if let Err(error) = self.strike(fault, (broker, other)) {
                eprintln!("          not done: {error}");
                continue;
            }
            let broken = fault.describe(other).map(|what| self.cluster.chronicle().broke(struck_at, broker, what));
            thread::sleep(lasts);
            let meanwhile = world.acknowledged() - before;
            self.mend(fault, (broker, other))?;
            broken.into_iter().for_each(|broken| self.cluster.chronicle().mended(broken));
            thread::sleep(self.draw(CALM_MS));
            let tally = self.tallies.entry(fault).or_default();
            tally.strikes += 1;
            tally.meanwhile += meanwhile;
            tally.acknowledged += world.acknowledged() - before;
            for broker in 0..self.cluster.len() {
                if let Some(status) = self.cluster.ended(broker)? {
                    self.cluster.reap(broker, "has ended by itself")?;
                    return Err(io::Error::other(format!("broker {} has ended by itself: {status}", broker + 1)));
                }
            }
        }
        Ok(self.tallies)
    }

    fn draw(&mut self, (from, to): (u64, u64)) -> Duration {
        Duration::from_millis(from + self.random.below((to - from) as usize) as u64)
    }

    fn strike(&mut self, fault: Fault, (broker, other): (usize, usize)) -> io::Result<()> {
        if fault == Fault::Replace {
            self.wait_until_whole()?;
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
            Fault::Move => self.place(|node| node != broker),
            Fault::Vote => cluster.administer(&["quorum", "remove", &(broker + 1).to_string()]),
            Fault::Replace => cluster.replace(broker),
        }
    }

    fn mend(&mut self, fault: Fault, (broker, other): (usize, usize)) -> io::Result<()> {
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
            Fault::Move => self.place(|_| true),
            Fault::Vote => cluster.administer(&["quorum", "add", &(broker + 1).to_string()]),
        }
    }

    /// Waits until no broker lacks anything: a disk that is lost before would be the second one.
    fn wait_until_whole(&mut self) -> io::Result<()> {
        let begin = Instant::now();
        while !self.is_whole() {
            if begin.elapsed() > WHOLE_WITHIN {
                return Err(io::Error::other("some broker has not caught up, or does not vote"));
            }
            thread::sleep(Duration::from_millis(100));
        }
        Ok(())
    }

    fn is_whole(&mut self) -> bool {
        let asked = MetadataRequest { topics: None, ..Default::default() };
        let Ok(metadata) = self.operator.call(Target::Any, asked) else { return false };
        let mut partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
        let partitions_asked = vec![PartitionRequest { partition_index: 0 }];
        let topic = TopicRequest { topic_name: "__cluster_metadata".to_owned(), partitions: partitions_asked };
        let Ok(quorum) = self.operator.call(Target::Any, DescribeQuorumRequest { topics: vec![topic] }) else {
            return false;
        };
        let voters =
            quorum.topics.iter().flat_map(|topic| &topic.partitions).map(|row| row.current_voters.len()).sum::<usize>();
        // Nobody expects a record back that one broker alone had.
        voters >= REPLACED_FROM
            && partitions.all(|row| row.replica_nodes.len() == 1 || row.isr_nodes.len() == row.replica_nodes.len())
    }

    /// Moves all partitions to these brokers.
    fn place(&mut self, is_wanted: impl Fn(usize) -> bool) -> io::Result<()> {
        let brokers: Vec<i32> =
            (0..self.cluster.len()).filter(|broker| is_wanted(*broker)).map(|at| at as i32 + 1).collect();
        let partition = |partition_index: i32| {
            let mut replicas = brokers.clone();
            replicas.rotate_left(partition_index as usize % brokers.len());
            ReassignablePartition { partition_index, replicas: Some(replicas) }
        };
        let topic = ReassignableTopic { name: QUEUE.to_owned(), partitions: (0..PARTITIONS).map(partition).collect() };
        let request =
            AlterPartitionReassignmentsRequest { timeout_ms: TIMEOUT_MS, topics: vec![topic], ..Default::default() };
        let response = self.operator.call(Target::Controller, request).map_err(io::Error::other)?;
        let refused = response.responses.iter().flat_map(|topic| &topic.partitions).map(|row| row.error_code);
        match refused.chain([response.error_code]).find(|code| *code != 0) {
            Some(code) => {
                Err(io::Error::other(ErrorCode::try_from(code).map_or("refused".into(), |code| code.to_string())))
            }
            None => Ok(()),
        }
    }
}
