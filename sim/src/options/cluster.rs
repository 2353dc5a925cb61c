//! The options of runs with several brokers.

use super::{BrokerOptions, Options, TopicOptions};
use crate::clock::SimTime;
use crate::faults::{Death, Degradation, Fault, ScheduledFault};
use crate::rng::{Concern, Stream};
use crate::topology::node_address;

/// Runs per mille with several brokers.
const SEVERAL_PER_MILLE: u32 = 500;

/// The cluster sizes, with the usual ones repeated.
const SIZES: [usize; 8] = [2, 3, 3, 3, 4, 5, 5, 7];

/// The cluster's id, which brokers that join must know.
const CLUSTER_ID: &str = "simulatedClusterOfSeed";

/// From this cluster size on, the number of voters varies.
const VOTERS_DIFFER_FROM: usize = 5;

/// From this cluster size on, dead voters may be replaced.
const VOTERS_REPLACED_FROM: usize = 4;

/// Replicas of one partition at most.
const REPLICAS_MAX: usize = 3;

impl Options {
    /// Gives some runs several brokers, which differ in shards, clocks and racks. `--brokers` does so for all runs.
    pub(super) fn with_several_brokers(self, wanted: Option<usize>, rng: &mut Stream) -> Self {
        let are_several = rng.chance(SEVERAL_PER_MILLE);
        let count = if are_several { *rng.pick(&SIZES) } else { 1 };
        match wanted.unwrap_or(count) {
            1 => self,
            count => self.with_brokers(count, rng),
        }
    }

    /// Sets the number of brokers.
    pub(super) fn with_brokers(mut self, count: usize, rng: &mut Stream) -> Self {
        let first = self.brokers.swap_remove(0);
        let common = common_configs(count, rng);
        let racks = rng.between(1, 3);
        self.brokers = (0..count)
            .map(|index| {
                let drawn = if index == 0 { first.clone() } else { first.beside(rng) };
                drawn.among(index, count, &common, rng.below(racks))
            })
            .collect();
        for topic in &mut self.topics {
            let replicas = rng.between(1, count.min(REPLICAS_MAX) as u64);
            topic.replicate(replicas as i16, rng.between(1, replicas.min(2)) as i16);
        }
        if count >= VOTERS_DIFFER_FROM {
            let voters = *rng.pick(&["1", "3", "3", "5"]);
            let wish = ("controller.quorum.voter.count", voters.to_owned());
            self.brokers.iter_mut().for_each(|broker| broker.configs.push(wish.clone()));
        }
        if count >= VOTERS_REPLACED_FROM && rng.chance(500) {
            let silence = ("controller.quorum.voter.silence.max.ms", rng.skewed(1_000, 10_000).to_string());
            self.brokers.iter_mut().for_each(|broker| broker.configs.push(silence.clone()));
        }
        self
    }

    /// Enables unclean leader election where all replicas may lose committed records, since there would be no leader
    /// otherwise.
    pub(super) fn with_unclean_elections(mut self) -> Self {
        let loses_page_cache = self.last_death == Death::PowerLoss
            || self.faults.iter().any(|scheduled| match scheduled.fault {
                Fault::Death { death, .. } => matches!(death, Death::PowerLoss | Death::Wipe),
                Fault::Degraded(Degradation::SyncErrors, ..) => true,
                _ => false,
            });
        if self.brokers.len() > 1 && loses_page_cache {
            let allowed = ("unclean.leader.election.enable", "true".to_owned());
            for topic in self.topics.iter_mut().filter(|topic| topic.page_cache && !topic.configs.contains(&allowed)) {
                topic.configs.push(allowed.clone());
            }
        }
        self
    }

    /// A run with a given cluster size and fault schedule, in which every committed record is on two brokers' disks.
    /// The first topic has `partitions`, if given.
    pub fn scripted(
        seed: u64,
        brokers: usize,
        partitions: Option<i32>,
        schedule: &[ScheduledFault],
        heal_at: SimTime,
    ) -> Self {
        let rng = &mut Stream::new(seed, Concern::Cluster, 1);
        let mut options = Self::of_one_broker(seed);
        for topic in &mut options.topics {
            topic.page_cache = false;
            topic.configs.retain(|(key, _)| *key != "flush");
        }
        options.topics[0].partitions = partitions.unwrap_or(options.topics[0].partitions);
        options = options.with_brokers(brokers, rng);
        let replicas = brokers.min(REPLICAS_MAX) as i16;
        options.topics.iter_mut().for_each(|topic| topic.replicate(replicas, replicas.min(2)));
        Self { faults: schedule.to_vec(), heal_at, ..options }
    }
}

impl TopicOptions {
    pub(super) fn replicate(&mut self, replicas: i16, insync_min: i16) {
        const KEY: &str = "min.insync.replicas";
        (self.replicas, self.insync_min) = (replicas, insync_min);
        self.configs.retain(|(key, _)| *key != KEY);
        self.configs.push((KEY, insync_min.to_string()));
    }
}

/// The failure detection settings, which all brokers share.
fn common_configs(count: usize, rng: &mut Stream) -> Vec<(&'static str, String)> {
    let session = rng.between(500, 3000);
    let replicas = rng.between(1, count.min(REPLICAS_MAX) as u64);
    vec![
        ("cluster.id", CLUSTER_ID.to_owned()),
        ("broker.session.timeout.ms", session.to_string()),
        ("broker.heartbeat.interval.ms", rng.between(50, session / 4).to_string()),
        ("replica.lag.time.max.ms", rng.skewed(200, 5000).to_string()),
        ("replica.fetch.wait.max.ms", rng.skewed(10, 500).to_string()),
        ("default.replication.factor", replicas.to_string()),
        ("offsets.topic.replication.factor", count.min(REPLICAS_MAX).to_string()),
    ]
}

impl BrokerOptions {
    /// Another machine of the same configuration.
    fn beside(&self, rng: &mut Stream) -> Self {
        Self { configs: self.configs.clone(), ..Self::machine(rng) }
    }

    /// The settings with which it finds the other brokers.
    fn among(mut self, index: usize, count: usize, common: &[(&'static str, String)], rack: u64) -> Self {
        let number = index + 1;
        let listeners = format!("PLAINTEXT://broker-{number}:9092,INTERNAL://{}", node_address(number));
        self.configs.extend_from_slice(common);
        self.configs.push(("advertised.listeners", listeners.clone()));
        self.configs.push(("listeners", listeners));
        self.configs.push(("broker.rack", format!("rack-{rack}")));
        let others = (1..=count).filter(|other| *other != number).map(node_address);
        self.bootstrap_servers = others.collect::<Vec<_>>().join(",");
        self
    }
}
