//! One run: the faults, and in the end the comparison with a run without any.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use highwater_sim::clock::SimTime;
use highwater_sim::rng::{Concern, Stream};
use highwater_sim::tenant::{Host, Tenant, TenantEvent};
use highwater_streams_engine::{RawRecord, Settings, Stats};

use crate::CHAOS;
use crate::instance::Instance;
use crate::user::User;
use crate::workload::Workload;

const STREAM: u64 = 62_000;
const INSTANCES: usize = 3;
const REVIEW_INTERVAL: Duration = Duration::from_millis(100);
/// How long all instances must be idle. It outlasts a fetch, so each has seen what the others wrote.
const QUIET: Duration = Duration::from_millis(800);
/// The input is processed in about this many slices.
const SLICES: usize = 120;

/// Each key's values and timestamps.
type ByKey = BTreeMap<Option<Bytes>, Vec<(Option<Bytes>, i64)>>;

/// The topics of a run.
#[derive(Clone, Default)]
pub struct Scenario {
    /// Of each.
    pub partitions: i32,
    /// The keys of Streams that are not drawn.
    pub keys: BTreeMap<String, String>,
    /// By topic.
    pub inputs: BTreeMap<String, Vec<RawRecord>>,
    /// By topic.
    pub outputs: BTreeMap<String, Comparison>,
}

/// What must be equal for each key of an output.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Comparison {
    /// All values and timestamps, in order.
    Records,
    /// The last value.
    Table,
}

/// Three instances of a workload, as a tenant of the simulated brokers.
pub struct Run<W: Workload> {
    scenario: Scenario,
    workload: W,
    settings: Settings,
    instances: Vec<Instance<W>>,
    user: User,
    rng: Stream,
    phase: Phase,
    is_healed: bool,
    /// What the last review has found.
    last_obstacle: String,
    review_at: SimTime,
    fault_at: SimTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Writing,
    /// With the time since which all instances have been idle.
    Processing(Option<SimTime>),
    Reading,
    Stopping,
    Over,
}

impl<W: Workload> Run<W> {
    /// It draws the settings and the faults from the seed.
    pub fn new(scenario: Scenario, workload: W, seed: u64) -> Self {
        let mut rng = Stream::new(seed, Concern::Client, STREAM);
        let (keys, settings) = draw_settings(&scenario, &mut rng);
        let instance = |index| {
            let rng = Stream::new(seed, Concern::Client, STREAM + 1 + index as u64);
            Instance::new(index, keys.clone(), settings.clone(), rng)
        };
        let (instances, user) = ((0..INSTANCES).map(instance).collect(), User::new(rng.bits()));
        Self {
            scenario,
            workload,
            settings,
            instances,
            user,
            rng,
            phase: Phase::Writing,
            is_healed: false,
            last_obstacle: String::new(),
            review_at: SimTime(0),
            fault_at: SimTime::NEVER,
        }
    }

    fn review(&mut self, host: &mut Host<'_>) {
        let now = host.now();
        let awaited =
            self.workload.review(&mut self.instances.iter_mut().map(Instance::program).collect::<Vec<_>>(), host);
        self.last_obstacle = self.is_healed.then(|| awaited.or_else(|| self.obstacle())).flatten().unwrap_or_default();
        self.phase = match self.phase {
            Phase::Writing if self.user.has_written() => {
                // One that starts late is given tasks that are running.
                let late = now + Duration::from_millis(self.rng.skewed(1, 4_000));
                self.instances.iter_mut().zip([now, now, late]).for_each(|(instance, at)| instance.start_at = at);
                self.fault_at = now + Duration::from_millis(700);
                Phase::Processing(None)
            }
            Phase::Processing(_) if !self.is_healed || !self.last_obstacle.is_empty() => Phase::Processing(None),
            Phase::Processing(Some(since)) if since + QUIET <= now => {
                self.user.begin_reading(&self.scenario, now);
                Phase::Reading
            }
            Phase::Processing(since) => Phase::Processing(since.or(Some(now))),
            Phase::Reading if let Some(unread) = self.user.unread() => {
                self.last_obstacle = unread;
                Phase::Reading
            }
            Phase::Reading => {
                let difference = self.compare().err();
                host.require(difference.is_none(), "SameOutput", || difference.unwrap_or_default());
                self.instances.iter_mut().for_each(|instance| instance.stop(SimTime::NEVER));
                Phase::Stopping
            }
            Phase::Stopping if self.instances.iter().all(|instance| instance.stats().is_none()) => {
                self.user.leave(host);
                Phase::Over
            }
            phase @ (Phase::Writing | Phase::Stopping | Phase::Over) => phase,
        };
    }

    /// What keeps an application from being idle, with every task on one instance and the tasks evenly spread.
    fn obstacle(&self) -> Option<String> {
        let Some(all) = self.instances.iter().map(Instance::stats).collect::<Option<Vec<_>>>() else {
            return Some("an instance is not running".to_owned());
        };
        all.iter().flat_map(BTreeMap::keys).find_map(|application| {
            let stats: Option<Vec<_>> = all.iter().map(|it| it.get(application)).collect();
            (!stats.as_deref().is_some_and(is_settled)).then(|| format!("{application} {stats:?}"))
        })
    }

    fn compare(&self) -> Result<(), String> {
        let Scenario { partitions, inputs, outputs, .. } = &self.scenario;
        let read = self.user.read.iter().filter(|(partition, _)| inputs.contains_key(&partition.topic));
        let read = read.flat_map(|(at, records)| records.iter().map(|record| (at.topic.as_str(), at.index.0, record)));
        let written = self.workload.expected(read.collect(), &self.settings, *partitions);
        let written = written.map_err(|error| format!("the run without faults fails: {error}"))?;
        for (topic, comparison) in outputs {
            let found = self
                .user
                .read
                .iter()
                .filter(|(partition, _)| partition.topic == *topic)
                .flat_map(|(_, records)| records);
            let (found, expected) =
                (by_key(found, *comparison), by_key(written.get(topic.as_str()).into_iter().flatten(), *comparison));
            if let Some(key) = found.keys().chain(expected.keys()).find(|key| found.get(*key) != expected.get(*key)) {
                let [found, expected] = [&found, &expected].map(|it| it.get(key).map_or(&[][..], Vec::as_slice));
                let at = found.iter().zip(expected).take_while(|(one, other)| one == other).count();
                let (found, expected) = (found.get(at), expected.get(at));
                return Err(format!(
                    "record {at} of key {key:?} in {topic} is {found:?}, and without faults {expected:?}"
                ));
            }
        }
        Ok(())
    }
}

impl<W: Workload> Tenant for Run<W> {
    fn handle(&mut self, event: TenantEvent, host: &mut Host<'_>) {
        let now = host.now();
        match event {
            _ if self.phase == Phase::Over => return,
            TenantEvent::Image(..) => return,
            TenantEvent::Woken => {}
            TenantEvent::Connection(_, id, input) if self.user.owns(id) => self.user.receive(now, id, input),
            TenantEvent::Connection(broker, id, input) => {
                self.instances.get_mut(broker).into_iter().zip([input]).for_each(|(it, input)| it.receive(id, input))
            }
            TenantEvent::Healed => {
                self.is_healed = true;
                for instance in &mut self.instances {
                    instance.heal(now);
                    instance.start_at = if self.phase == Phase::Writing { SimTime::NEVER } else { now };
                }
            }
        }
        if !self.is_healed && self.fault_at <= now {
            self.fault_at = now + Duration::from_millis(self.rng.between(200, 2_000));
            self.instances[self.rng.index(INSTANCES)].inject_fault(host);
        }
        if self.review_at <= now {
            self.review_at = now + REVIEW_INTERVAL;
            self.review(host);
        }
        if self.phase != Phase::Over {
            self.user.run(&self.scenario, host);
            self.instances.iter_mut().for_each(|instance| instance.run(&mut self.workload, host));
        }
    }

    fn is_in_process(&self) -> bool {
        false
    }

    fn runs_per_check(&self) -> u32 {
        64
    }

    /// The timestamps of an application's records are not those of the simulated clocks. A segment must hold the record of its group,
    /// also while that has the members of killed instances.
    fn broker_configs(&self) -> &'static [(&'static str, &'static str)] {
        &[("log.retention.ms", "-1"), ("internal.log.segment.bytes", "16384")]
    }

    fn poll_timeout(&self) -> Option<SimTime> {
        let others = self.instances.iter().filter_map(Instance::poll_timeout).chain(self.user.poll_timeout());
        others.chain([self.review_at]).min().filter(|_| self.phase != Phase::Over)
    }

    fn waits_for(&self) -> Option<String> {
        (self.phase != Phase::Over).then(|| format!("Streams in phase {:?}: {}", self.phase, self.last_obstacle))
    }
}

fn is_settled(all: &[&Stats]) -> bool {
    let mut running: Vec<_> = all.iter().flat_map(|stats| &stats.running).collect();
    running.sort();
    let counts = || all.iter().map(|stats| stats.running.len());
    running.len() == all[0].tasks
        && running.windows(2).all(|it| it[0] != it[1])
        && counts().max() <= counts().min().map(|it| it + 1)
        && all.iter().all(|stats| stats.is_idle)
}

fn draw_settings(scenario: &Scenario, rng: &mut Stream) -> (BTreeMap<String, String>, Settings) {
    let session = rng.between(800, 2_000);
    let numbers = [
        ("session.timeout.ms", session),
        ("heartbeat.interval.ms", session / 4),
        ("commit.interval.ms", rng.between(50, 600)),
        ("transaction.timeout.ms", rng.between(2_000, 8_000)),
        ("state.flush.interval.ms", rng.skewed(200, 4_000)),
        ("state.cleanup.delay.ms", rng.skewed(500, 30_000)),
        ("num.standby.replicas", rng.below(2)),
        ("acceptable.recovery.lag", rng.skewed(1, 200)),
        ("timestamp.after.max.ms", i64::MAX.cast_unsigned()),
        ("replication.factor", 3),
        ("topic.min.insync.replicas", 2),
        // Small segments let the brokers compact the changelogs within a run.
        ("topic.segment.ms", 2_000),
        ("topic.internal.segment.bytes", rng.skewed(4_096, 20_000)),
    ];
    let texts =
        [("application.id", "app"), ("topic.min.cleanable.dirty.ratio", "0.01")].map(|(key, it)| (key, it.to_owned()));
    let drawn = numbers
        .into_iter()
        .map(|(key, number)| (key, number.to_string()))
        .chain(texts)
        .map(|(key, it)| (key.to_owned(), it));
    let keys = drawn.chain(scenario.keys.clone()).collect();
    let mut settings = Settings::parse(&keys).expect("the configuration is valid");
    let records: usize = scenario.inputs.values().map(Vec::len).sum();
    settings.slice = (records.div_ceil(SLICES).max(1), CHAOS * 2 / SLICES as u32);
    if rng.chance(300) && !scenario.keys.contains_key("state.memory.bytes") {
        // Below what the key allows, so that a few records fill it.
        settings.memory_bytes = rng.between(8_000, 60_000) as usize * records.div_ceil(1_000).max(1);
    }
    (keys, settings)
}

fn by_key<'a>(records: impl IntoIterator<Item = &'a RawRecord>, comparison: Comparison) -> ByKey {
    let mut by_key = ByKey::new();
    for RawRecord { key, value, timestamp, .. } in records {
        match comparison {
            Comparison::Records => by_key.entry(key.clone()).or_default().push((value.clone(), *timestamp)),
            Comparison::Table if value.is_none() => _ = by_key.remove(key),
            Comparison::Table => _ = by_key.insert(key.clone(), vec![(value.clone(), 0)]),
        }
    }
    // Records without a key are in any partition.
    by_key.get_mut(&None).into_iter().for_each(|records| records.sort());
    by_key
}
