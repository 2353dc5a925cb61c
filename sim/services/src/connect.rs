//! Three Connect workers on the simulated brokers' machines, with faults of their own.
//!
//! A worker shares its machine's network faults and ends with its broker. It is also killed, stopped, paused as a whole
//! or in one thread, cut off, and its connections stall, while an operator reconfigures its connectors. The properties:
//! * `NothingLost`, `NothingRepeated`: every record of the source reaches the exactly-once sink once and in order, and
//!   the other sink or its dead-letter topic at least once.
//! * `OneOwner`: a job has two owners only while one of them cannot know that it has been expelled.
//! * `NoLostUpdate`: changes of a configuration on different workers are serializable.
//! * `Sticky`: a worker that leaves or joins restarts no task that stays where it is.
//! * `Liveness`: after the heal all jobs run, evenly spread, and new records arrive.

mod machine;
mod models;
mod operator;
mod process;
mod world;

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_connect_worker::{Bug, State};
use highwater_sim::clock::SimTime;
use highwater_sim::rng::{Concern, Stream};
use highwater_sim::tenant::{Host, Tenant, TenantEvent};

use self::machine::{Machine, Setup};
use self::operator::Operator;
use self::world::World;

/// The random streams of the faults and of the models.
const STREAM: u64 = 61_000;
const WORKERS: usize = 3;
/// How often connections stall together with another fault.
const STALL_PER_MILLE: u32 = 400;
/// How often owners are compared, and the phase is reviewed.
const REVIEW_INTERVAL: Duration = Duration::from_millis(100);
/// How much longer than a session two healthy workers may both own a job.
const OVERLAP_SLACK: Duration = Duration::from_millis(1500);
/// The brokers' invariants are checked this rarely, as in their own long runs. The workers' are checked at every step.
const RUNS_PER_CHECK: u32 = 32;

/// A connector's name, and the number if the job is a task.
type Job = (String, Option<u32>);

/// A simulated Connect cluster of three workers.
pub struct Workers {
    machines: Vec<Machine>,
    world: World,
    operator: Operator,
    rng: Stream,
    phase: Phase,
    review_at: SimTime,
    fault_at: SimTime,
    request_at: SimTime,
    overlap_max: Duration,
    /// Since when each job has had two healthy owners.
    overlaps: BTreeMap<Job, SimTime>,
    /// The owner of each job, and how often a task has been started, when the rolling restart began.
    settled: BTreeMap<Job, (usize, u64)>,
    /// What the phase waits for.
    obstacle: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Chaos,
    /// The operator restores the connectors, and everything must arrive.
    Settling,
    /// The last worker has been stopped in order.
    Shrunk,
    /// It has been started again, and the source has got more records.
    Grown,
    Over,
}

impl Workers {
    pub fn new(seed: u64, plant: Option<Bug>) -> Self {
        let mut rng = Stream::new(seed, Concern::Client, STREAM);
        let world = World::new(Stream::new(seed, Concern::Client, STREAM + 1));
        let setup = Setup::draw(&mut rng, world.clone(), plant);
        Self {
            machines: (0..WORKERS).map(|index| Machine::new(index, setup.clone(), rng.bits())).collect(),
            operator: Operator::new(rng.bits()),
            overlap_max: setup.session_timeout + OVERLAP_SLACK,
            world,
            rng,
            phase: Phase::Chaos,
            review_at: SimTime(0),
            fault_at: SimTime(0) + Duration::from_secs(2),
            request_at: SimTime(0),
            overlaps: BTreeMap::new(),
            settled: BTreeMap::new(),
            obstacle: String::new(),
        }
    }

    fn wake(&mut self, host: &mut Host<'_>) {
        let now = host.now();
        if self.phase == Phase::Chaos && self.fault_at <= now {
            self.fault_at = now + Duration::from_millis(self.rng.skewed(200, 4_000));
            self.inject_faults(host);
        }
        if self.phase == Phase::Chaos && self.request_at <= now {
            self.request_at = now + Duration::from_millis(self.rng.skewed(20, 2_000));
            self.operator.request_something(&mut self.machines, &self.world, host);
        }
        if self.review_at <= now {
            self.review_at = now + REVIEW_INTERVAL;
            self.check_owners(host);
            self.review_phase(host);
        }
    }

    /// Some faults matter only if the source's tasks start during them, so the operator often changes it then.
    fn inject_faults(&mut self, host: &mut Host<'_>) {
        let index = self.rng.index(WORKERS);
        self.machines[index].inject_fault(host);

        let stalls = self.rng.chance(STALL_PER_MILLE);
        if stalls {
            self.machines[self.rng.index(WORKERS)].stall_connections(host);
        }
        if stalls || self.machines[index].has_zombies() {
            self.operator.reconfigure_source(&mut self.machines[(index + 1) % WORKERS]);
        }
    }

    /// Checks `OneOwner`. During the rolling restart, no overlap is tolerated.
    fn check_owners(&mut self, host: &mut Host<'_>) {
        let mut owners = BTreeMap::<Job, usize>::new();
        for machine in self.machines.iter().filter(|machine| machine.is_healthy()) {
            for (job, _) in machine.jobs() {
                *owners.entry(job).or_default() += 1;
            }
        }
        owners.retain(|_, count| *count > 1);
        self.overlaps.retain(|job, _| owners.contains_key(job));

        let is_calm = matches!(self.phase, Phase::Shrunk | Phase::Grown);
        for job in owners.into_keys() {
            let began = *self.overlaps.entry(job.clone()).or_insert(host.now());
            let lasted = host.now().since(began);
            let holds = !is_calm && lasted <= self.overlap_max;
            host.require(holds, "OneOwner", || format!("{job:?} has had two owners for {lasted:?}"));
        }
    }

    /// Ends a phase after the heal once all jobs run and all records have arrived.
    fn review_phase(&mut self, host: &mut Host<'_>) {
        if self.phase == Phase::Chaos {
            return self.operator.maybe_create(&mut self.machines);
        }

        let obstacle = self.operator.restore(&mut self.machines, host).or_else(|| self.unsettled());
        if let Some(obstacle) = obstacle.or_else(|| self.world.lacks()) {
            self.obstacle = obstacle;
            return;
        }

        self.check_stickiness(host);
        self.enter_next_phase(host);
    }

    fn enter_next_phase(&mut self, host: &mut Host<'_>) {
        let last = self.machines.last_mut().expect("there are workers");
        self.phase = match self.phase {
            Phase::Settling => {
                last.stop_until(SimTime::NEVER);
                Phase::Shrunk
            }
            Phase::Shrunk => {
                last.heal();
                self.world.add_records();
                Phase::Grown
            }
            Phase::Chaos | Phase::Grown | Phase::Over => {
                for machine in &mut self.machines {
                    machine.kill_until(SimTime::NEVER, host);
                }
                Phase::Over
            }
        };
        host.log(0, || format!("the workers enter phase {:?}", self.phase));
    }

    /// Describes what keeps the group from running every job once, evenly spread, with a status that says so.
    fn unsettled(&self) -> Option<String> {
        let members = if self.phase == Phase::Shrunk { WORKERS - 1 } else { WORKERS };
        if self.machines.iter().filter(|machine| machine.worker().is_some()).count() != members {
            return Some(format!("there are not {members} workers"));
        }

        let machines = &self.machines[..members];
        let owned: Vec<_> = machines.iter().map(Machine::jobs).collect();
        let mut jobs: Vec<_> = owned.iter().flatten().map(|(job, _)| job.clone()).collect();
        jobs.sort();
        if jobs != self.operator.expected_jobs() {
            return Some(format!("the jobs are {jobs:?}"));
        }

        let tasks = || owned.iter().map(|jobs| jobs.iter().filter(|((_, task), _)| task.is_some()).count());
        if tasks().max() > tasks().min().map(|least| least + 1) {
            return Some(format!("the workers have {:?} tasks", tasks().collect::<Vec<_>>()));
        }

        let is_wrong = |(job, status): &&(Job, _)| {
            let wanted = if job.0 == operator::COUNTER { State::Stopped } else { State::Running };
            machines.iter().any(|machine| !machine.reports(job, status, wanted))
        };
        owned.iter().flatten().find(is_wrong).map(|job| format!("not all workers report this as running: {job:?}"))
    }

    /// Checks `Sticky` against the end of the previous phase.
    fn check_stickiness(&mut self, host: &mut Host<'_>) {
        let mut current = BTreeMap::new();
        for (owner, machine) in self.machines.iter().enumerate() {
            for ((connector, task), status) in machine.jobs() {
                let starts = task.map_or(0, |task| self.world.starts(&connector, task));
                // A restart after a failure is not the rebalance's.
                current.insert((connector, task), (owner, starts.saturating_sub(status.failures.into())));
            }
        }

        for (job, (owner, starts)) in &current {
            let before = self.settled.get(job).filter(|(earlier, _)| earlier == owner);
            let holds = before.is_none_or(|(_, earlier)| starts <= earlier);
            host.require(holds, "Sticky", || format!("{job:?} was restarted on the same worker"));
        }
        self.settled = current;
    }
}

impl Tenant for Workers {
    fn handle(&mut self, event: TenantEvent, host: &mut Host<'_>) {
        if self.phase == Phase::Over {
            return;
        }

        self.world.advance(host.now());
        for machine in &mut self.machines {
            machine.follow_clock(host);
        }

        match event {
            TenantEvent::Image(..) => {}
            TenantEvent::Connection(broker, id, input) => {
                if let Some(machine) = self.machines.get_mut(broker) {
                    machine.receive(id, input);
                }
            }
            TenantEvent::Healed => {
                self.phase = Phase::Settling;
                self.world.heal();
                for machine in &mut self.machines {
                    machine.heal();
                }
            }
            TenantEvent::Woken => self.wake(host),
        }

        for machine in &mut self.machines {
            machine.run(host);
        }
        self.world.report(host);
        if matches!(self.phase, Phase::Shrunk | Phase::Grown) {
            self.check_owners(host);
        }
    }

    fn is_in_process(&self) -> bool {
        false
    }

    fn runs_per_check(&self) -> u32 {
        RUNS_PER_CHECK
    }

    /// A worker whose clock is weeks late writes records that the default retention deletes at once, as it should.
    fn broker_configs(&self) -> &'static [(&'static str, &'static str)] {
        &[("log.retention.ms", "-1")]
    }

    fn poll_timeout(&self) -> Option<SimTime> {
        let own = [self.fault_at, self.request_at].into_iter().filter(|_| self.phase == Phase::Chaos);
        let others = self.machines.iter().filter_map(Machine::poll_timeout).chain(self.world.poll_timeout());
        own.chain(others).chain([self.review_at]).min().filter(|_| self.phase != Phase::Over)
    }

    fn waits_for(&self) -> Option<String> {
        (self.phase != Phase::Over).then(|| format!("Connect in phase {:?}: {}", self.phase, self.obstacle))
    }
}
