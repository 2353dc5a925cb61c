//! One run: the faults, and in the end the comparison with a run without any.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use highwater_sim::clock::SimTime;
use highwater_sim::rng::{Concern, Stream};
use highwater_sim::tenant::{Host, Tenant, TenantEvent};
use highwater_streams_engine::{Bug, RawRecord, Settings, TestDriver};

use crate::instance::Instance;
use crate::user::User;
use crate::{CHAOS, Comparison, Simulation};

const STREAM: u64 = 62_000;
const INSTANCES: usize = 3;
const REVIEW_INTERVAL: Duration = Duration::from_millis(100);
/// How long all instances must be idle. It outlasts a fetch, so each has seen what the others wrote.
const QUIET: Duration = Duration::from_millis(800);
/// The input is processed in about this many slices.
const SLICES: usize = 120;

/// Each key's values and timestamps.
type ByKey = BTreeMap<Option<Bytes>, Vec<(Option<Bytes>, i64)>>;

pub(crate) struct Run {
    simulation: Simulation,
    /// Without a planted bug.
    settings: Settings,
    instances: Vec<Instance>,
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

impl Run {
    pub fn new(simulation: Simulation, seed: u64, bug: Option<Bug>) -> Self {
        let mut rng = Stream::new(seed, Concern::Client, STREAM);
        let settings = draw_settings(&simulation, &mut rng);
        let instance = |index| {
            let rng = Stream::new(seed, Concern::Client, STREAM + 1 + index as u64);
            Instance::new(index, &simulation.topology, Settings { bug, ..settings.clone() }, rng)
        };
        let (instances, user) = ((0..INSTANCES).map(instance).collect(), User::new(rng.bits()));
        Self {
            simulation,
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
        self.last_obstacle = self.is_healed.then(|| self.obstacle()).flatten().unwrap_or_default();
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
                self.user.begin_reading(&self.simulation, now);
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

    /// What keeps the application from being idle, with every task on one instance and the tasks evenly spread.
    fn obstacle(&self) -> Option<String> {
        let Some(all) = self.instances.iter().map(Instance::stats).collect::<Option<Vec<_>>>() else {
            return Some("an instance is not running".to_owned());
        };
        let mut running: Vec<_> = all.iter().flat_map(|stats| &stats.running).collect();
        running.sort();
        let (tasks, counts) = (all[0].tasks, || all.iter().map(|stats| stats.running.len()));
        let is_spread = running.len() == tasks
            && running.windows(2).all(|it| it[0] != it[1])
            && counts().max() <= counts().min().map(|it| it + 1);
        (!is_spread || !all.iter().all(|stats| stats.is_idle)).then(|| format!("{all:?}"))
    }

    fn compare(&self) -> Result<(), String> {
        let Simulation { topology, partitions, inputs, outputs, .. } = &self.simulation;
        let failed = |error| format!("the run without faults fails: {error}");
        let mut driver =
            TestDriver::with_partitions(topology, self.settings.clone(), |_| *partitions).map_err(failed)?;
        for (partition, records) in self.user.read.iter().filter(|(partition, _)| inputs.contains_key(&partition.topic))
        {
            records
                .iter()
                .try_for_each(|it| driver.append(&partition.topic, Some(partition.index.0), it.clone()).map(drop))
                .map_err(failed)?;
        }
        driver.run().map_err(failed)?;
        let written = driver.read_all();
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

impl Tenant for Run {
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
            self.user.run(&self.simulation, host);
            self.instances.iter_mut().for_each(|instance| instance.run(host));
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

fn draw_settings(simulation: &Simulation, rng: &mut Stream) -> Settings {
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
    let mut settings =
        Settings::parse(&drawn.chain(simulation.keys.clone()).collect()).expect("the configuration is valid");
    let records: usize = simulation.inputs.values().map(Vec::len).sum();
    settings.slice = (records.div_ceil(SLICES).max(1), CHAOS * 2 / SLICES as u32);
    if rng.chance(300) && !simulation.keys.contains_key("state.memory.bytes") {
        // Below what the key allows, so that a few records fill it.
        settings.memory_bytes = rng.between(8_000, 60_000) as usize * records.div_ceil(1_000).max(1);
    }
    settings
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
