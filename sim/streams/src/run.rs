//! One run: the faults, and in the end the comparison with the expected output.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_client_machine::PeerInput;
use highwater_core::ids::ConnectionId;
use highwater_sim::clock::SimTime;
use highwater_sim::rng::{Concern, Stream};
use highwater_sim::tenant::{Host, Tenant, TenantEvent};
use highwater_streams_engine::{Deviations, Settings, Stats};

use crate::administrator::Administrator;
use crate::consumer::Consumer;
use crate::instance::Instance;
use crate::producer::Producer;
use crate::scenario::{Outcome, Scenario, Stop};
use crate::workload::Workload;

const STREAM: u64 = 62_000;
const INSTANCES: usize = 3;
const REVIEW_INTERVAL: Duration = Duration::from_millis(100);
/// How long all instances must be idle. It outlasts a fetch, so each has seen what the others wrote.
const QUIET: Duration = Duration::from_millis(800);
/// How long a wrong output may stay so while all instances are idle. Meanwhile partitions become idle, which closes
/// windows, and instances notice what the administrator has done.
const PATIENCE: Duration = Duration::from_secs(15);

/// Three instances of a workload, as a tenant of the simulated brokers.
pub struct Run<W: Workload> {
    scenario: Scenario,
    workload: W,
    settings: Settings,
    instances: Vec<Instance<W>>,
    administrator: Administrator,
    producer: Producer,
    consumer: Consumer,
    rng: Stream,
    phase: Phase,
    is_healed: bool,
    /// Whether an application has ended with the scenario's `stop`.
    has_stopped: bool,
    /// What has kept the run from its end at the last review.
    obstacle: String,
    /// When a review has last found work to be done.
    busy_at: SimTime,
    review_at: SimTime,
    fault_at: SimTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The topics are created, and the backlog is written.
    Preparing,
    Processing,
    Reading,
    Stopping,
    Over,
}

impl<W: Workload> Run<W> {
    /// It draws the settings and the faults from the seed.
    pub fn new(mut scenario: Scenario, workload: W, seed: u64) -> Self {
        let stream = |number: usize| Stream::new(seed, Concern::Client, STREAM + number as u64);
        let mut rng = stream(0);
        let (keys, settings) = scenario.draw_settings(&mut rng);
        scenario.keys.clone_from(&keys);
        let instance = |index| Instance::new(index, keys.clone(), settings.clone(), stream(1 + index));

        // Amid faults an application seldom catches up, so some input waits until it has.
        let mut producer = Producer::new(&scenario);
        if scenario.intervention.is_none() && stream(2 + INSTANCES).chance(500) {
            producer.reserve = scenario.live.len() / 3;
        }
        if scenario.reserve > 0 {
            producer.reserve = scenario.reserve;
        }

        Self {
            instances: (0..INSTANCES).map(instance).collect(),
            administrator: Administrator::new(&scenario, stream(1 + INSTANCES)),
            producer,
            consumer: Consumer::new(),
            scenario,
            workload,
            settings,
            rng,
            phase: Phase::Preparing,
            is_healed: false,
            has_stopped: false,
            obstacle: String::new(),
            busy_at: SimTime(0),
            review_at: SimTime(0),
            fault_at: SimTime::NEVER,
        }
    }

    fn handle_connection(&mut self, now: SimTime, broker: usize, id: ConnectionId, input: PeerInput) {
        let links = [&mut self.producer.link, &mut self.consumer.link, self.administrator.link()];
        match links.into_iter().find(|link| link.owns(id)) {
            Some(link) => link.receive(now, id, input),
            None => self.instances[broker].receive(id, input),
        }
    }

    fn review(&mut self, host: &mut Host<'_>) {
        let mut programs: Vec<_> = self.instances.iter_mut().map(Instance::program).collect();
        self.workload.want_queries(self.administrator.wants_queries);
        let awaited = self.workload.review(&mut programs, host);
        self.administrator.are_statements_done = awaited.is_none();
        self.administrator.applications = self.workload.applications(&self.settings);

        if !self.is_healed {
            self.busy_at = host.now();
        } else if let Some(obstacle) = self.administrator.waits_for().or(awaited).or_else(|| self.pending_work()) {
            self.obstacle = obstacle;
            self.busy_at = host.now();
        }
        self.advance(host);
    }

    /// Enters the next phase if this one is complete.
    fn advance(&mut self, host: &mut Host<'_>) {
        let is_quiet = self.busy_at + QUIET <= host.now();
        match self.phase {
            Phase::Preparing if self.administrator.wants_instances => {
                host.log(0, || format!("the scenario starts: {} {:?}", self.scenario.description, self.scenario.keys));
                // One that starts late is given tasks that are running.
                self.instances[INSTANCES - 1].start_at = host.now() + Duration::from_millis(self.rng.skewed(1, 4_000));
                self.fault_at = host.now() + Duration::from_millis(700);
                self.phase = Phase::Processing;
            }
            Phase::Processing | Phase::Reading if self.has_stopped && self.is_healed => {
                host.count("streams: an application stops at its input, as it must");
                self.phase = Phase::Stopping;
            }
            Phase::Processing if is_quiet && self.producer.reserve > 0 => {
                let key = self.producer.acknowledged.last().and_then(|input| input.record.key.as_deref());
                self.instances[self.rng.index(INSTANCES)].inject_lone_fault(key, host);
                self.producer.reserve = 0;
                self.busy_at = host.now();
            }
            Phase::Processing if is_quiet => {
                self.consumer.start(&self.scenario, host);
                self.phase = Phase::Reading;
            }
            Phase::Reading if self.administrator.waits_for().is_some() => {
                self.consumer.stop(host);
                self.phase = Phase::Processing;
            }
            Phase::Reading if is_quiet => self.judge(host),
            Phase::Stopping if self.instances.iter().all(Instance::is_stopped) => {
                if let Some(unread) = self.judge_stop(host) {
                    self.obstacle = unread;
                    return;
                }
                self.consumer.stop(host);
                self.producer.link.reset(host);
                self.administrator.link().reset(host);
                self.phase = Phase::Over;
            }
            Phase::Preparing | Phase::Processing | Phase::Reading | Phase::Stopping | Phase::Over => {}
        }
    }

    /// What keeps an application from being idle, with every task on one instance and the tasks evenly spread.
    fn pending_work(&self) -> Option<String> {
        if !self.producer.is_idle() {
            return Some("the input is not written".to_owned());
        }
        let Some(all) = self.instances.iter().map(Instance::stats).collect::<Option<Vec<_>>>() else {
            return Some("an instance is not running".to_owned());
        };
        all.iter().flat_map(BTreeMap::keys).find_map(|application| {
            let stats: Option<Vec<_>> = all.iter().map(|instance| instance.get(application)).collect();
            (!stats.as_deref().is_some_and(is_settled)).then(|| format!("{application} {stats:?}"))
        })
    }

    fn judge(&mut self, host: &mut Host<'_>) {
        for (topic, partitions) in self.administrator.dead_letter_topics() {
            self.consumer.add_topic(&topic, partitions, host);
        }

        if let Some(unread) = self.consumer.unread() {
            self.obstacle = unread;
        } else if let Err(difference) = self.compare() {
            host.require(host.now() < self.busy_at + PATIENCE, "SameOutput", || difference.clone());
            self.obstacle = difference;
        } else {
            if !self.administrator.dead_letter_topics().is_empty() {
                host.count("streams: a run has dead letters");
            }
            self.phase = Phase::Stopping;
        }
    }

    /// Checks what was committed before the scenario's stop, if it has one. Returns what must be read first.
    fn judge_stop(&mut self, host: &mut Host<'_>) -> Option<String> {
        let stop = self.scenario.stop?;
        self.consumer.start(&self.scenario, host);
        if let Some(unread) = self.consumer.unread() {
            return Some(unread);
        }

        for topic in self.scenario.outputs.keys() {
            let found: Vec<_> = self.consumer.records(topic).into_iter().map(|output| output.record).collect();
            if let Err(problem) = (stop.check)(&found) {
                host.require(false, "SameOutput", || format!("in {topic}, {problem}"));
            }
        }
        None
    }

    fn compare(&self) -> Result<(), String> {
        if let Some(Stop { fault, .. }) = self.scenario.stop {
            return Err(format!("no application has stopped with {fault:?}"));
        }

        let mut inputs = self.administrator.departed.clone();
        for topic in &self.scenario.inputs {
            inputs.extend(self.consumer.records(topic));
        }
        let mut letters = Vec::new();
        for (topic, _) in self.administrator.dead_letter_topics() {
            letters.extend(self.consumer.records(&topic));
        }
        let written = self.workload.expected(&inputs, &letters, &self.settings)?;
        let letters: Vec<_> = letters.into_iter().map(|letter| letter.record).collect();

        for (topic, comparison) in &self.scenario.outputs {
            let expected = written.get(topic).ok_or_else(|| format!("the application writes no topic {topic}"))?;
            let found: Vec<_> = self.consumer.records(topic).into_iter().map(|output| output.record).collect();
            let mut outcome = Outcome { found, expected: expected.clone() };
            if let Some(check) = self.scenario.letter_checks.get(topic) {
                check(&inputs, &letters, &mut outcome)?;
            }
            if let Some(difference) = comparison.difference(&outcome.found, &outcome.expected) {
                return Err(format!("in {topic}, {difference}"));
            }
        }

        let mut counts = BTreeMap::<_, Deviations>::new();
        for (application, stats) in self.instances.iter().filter_map(Instance::stats).flatten() {
            counts.entry(application).or_default().add(&stats.deviations);
        }
        self.scenario.count_check.as_ref().map_or(Ok(()), |check| check(&inputs, &counts))
    }

    fn run_clients(&mut self, host: &mut Host<'_>) {
        let are_stopped = self.instances.iter().all(Instance::is_stopped);
        if self.phase != Phase::Stopping {
            self.administrator.run(&mut self.producer, are_stopped, host);
        }
        self.producer.run(host);
        self.consumer.run(host);

        let is_wanted = self.administrator.wants_instances && matches!(self.phase, Phase::Processing | Phase::Reading);
        let loses_state = std::mem::take(&mut self.administrator.wants_state_deleted);
        for instance in &mut self.instances {
            if loses_state {
                instance.delete_state();
            }
            for (application, error) in instance.run(is_wanted, &mut self.workload, host) {
                if self.scenario.stop.is_some_and(|stop| error.fault() == Some(stop.fault)) {
                    self.has_stopped = true;
                } else {
                    self.administrator.handle_error(&application, &error, host);
                }
            }
        }
    }
}

impl<W: Workload> Tenant for Run<W> {
    fn handle(&mut self, event: TenantEvent, host: &mut Host<'_>) {
        let now = host.now();
        match event {
            _ if self.phase == Phase::Over => return,
            TenantEvent::Image(broker, image) => return self.administrator.handle_image(broker, image),
            TenantEvent::Woken => {}
            TenantEvent::Connection(broker, id, input) => self.handle_connection(now, broker, id, input),
            TenantEvent::Healed => {
                self.is_healed = true;
                for instance in &mut self.instances {
                    instance.heal(now);
                    // Among other faults, a zombie seldom lives until it has a successor.
                    if self.rng.chance(300) {
                        instance.set_last_trap(host);
                    }
                }
            }
        }

        self.producer.is_hurried |= self.is_healed;
        if !self.is_healed && self.fault_at <= now {
            self.fault_at = now + Duration::from_millis(self.rng.between(200, 1_750));
            self.instances[self.rng.index(INSTANCES)].inject_fault(host);
        }
        if self.review_at <= now {
            self.review_at = now + REVIEW_INTERVAL;
            self.review(host);
        }
        if self.phase != Phase::Over {
            self.run_clients(host);
        }
    }

    fn is_in_process(&self) -> bool {
        false
    }

    fn runs_per_check(&self) -> u32 {
        64
    }

    fn broker_configs(&self) -> &'static [(&'static str, &'static str)] {
        &[
            // The timestamps of an application's records are not those of the simulated clocks.
            ("log.retention.ms", "-1"),
            // A segment must hold the record of a group, also while that has the members of killed instances,
            // and the offsets of all tasks.
            ("internal.log.segment.bytes", "49152"),
            // The brokers' own seeds poll as often as every millisecond, which a client cannot observe.
            ("log.cleaner.backoff.ms", "500"),
            ("log.retention.check.interval.ms", "1000"),
            ("replica.fetch.wait.max.ms", "500"),
        ]
    }

    fn poll_timeout(&self) -> Option<SimTime> {
        let clients =
            [self.producer.poll_timeout(), self.consumer.link.poll_timeout(), self.administrator.poll_timeout()];
        let timeouts = self.instances.iter().map(Instance::poll_timeout).chain(clients).flatten();
        (self.phase != Phase::Over).then(|| timeouts.fold(self.review_at, SimTime::min))
    }

    fn waits_for(&self) -> Option<String> {
        (self.phase != Phase::Over).then(|| format!("Streams in phase {:?}: {}", self.phase, self.obstacle))
    }
}

fn is_settled(all: &[&Stats]) -> bool {
    let mut running: Vec<_> = all.iter().flat_map(|stats| &stats.running).collect();
    running.sort();
    let runs_each_once = running.len() == all[0].tasks && running.windows(2).all(|pair| pair[0] != pair[1]);

    let counts = || all.iter().map(|stats| stats.running.len());
    let is_even = counts().max() <= counts().min().map(|least| least + 1);
    runs_each_once && is_even && all.iter().all(|stats| stats.is_idle)
}
