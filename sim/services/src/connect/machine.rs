//! The worker on one broker's machine, and the faults that only it suffers.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use highwater_client_machine::{Address, Effect};
use highwater_connect_api::Pending;
use highwater_connect_worker::{Bug, Mode, PANICKED, Settings, State, Status, Worker};
use highwater_core::ids::ConnectionId;
use highwater_core::outbox::PeerInput;
use highwater_sim::clock::SimTime;
use highwater_sim::rng::{Concern, Stream};
use highwater_sim::tenant::Host;

use super::process::{MAIN_THREAD, Process};
use super::world::World;
use super::{Job, WORKERS, models};

/// The share of a worker's connections that stall together.
const STALLED_PER_MILLE: u32 = 250;

/// What all workers of a run have in common.
#[derive(Clone)]
pub(super) struct Setup {
    pub session_timeout: Duration,
    offset_partitions: i32,
    transaction_timeout_ms: u64,
    world: World,
    plant: Option<Bug>,
}

/// The Connect worker on one broker's machine, across its restarts.
pub(super) struct Machine {
    index: usize,
    setup: Setup,
    rng: Stream,
    running: Option<Running>,
    starts: u64,
    start_at: SimTime,
}

struct Running {
    /// Of the broker, whose connections it shares.
    incarnation: u64,
    process: Rc<Process>,
    worker: Worker,
    has_stopped: Rc<Cell<bool>>,
    due: Option<SimTime>,
    resume_at: Option<SimTime>,
    /// While it is cut off: until when, and what arrives afterwards. What it sends waits in its process.
    cut: Option<(SimTime, Vec<(ConnectionId, PeerInput)>)>,
    /// The connections that stall: until when, and what arrives afterwards.
    stalled: BTreeMap<ConnectionId, (SimTime, Vec<PeerInput>)>,
}

impl Setup {
    pub fn draw(rng: &mut Stream, world: World, plant: Option<Bug>) -> Self {
        Self {
            session_timeout: Duration::from_millis(rng.between(800, 2_000)),
            offset_partitions: rng.between(1, 3) as i32,
            transaction_timeout_ms: rng.between(2_000, 10_000),
            world,
            plant,
        }
    }

    fn settings(&self, index: usize) -> Settings {
        let mut settings = Settings::new(Mode::Distributed, "connect", &format!("worker-{}", index + 1));
        settings.session_timeout = self.session_timeout;
        settings.heartbeat_interval = self.session_timeout / 4;
        settings.shutdown_timeout = Duration::from_secs(1);
        settings.producer.insert("transaction.timeout.ms".to_owned(), self.transaction_timeout_ms.to_string());
        settings.offset_topic.partitions = self.offset_partitions;

        for topic in [&mut settings.config_topic, &mut settings.offset_topic, &mut settings.status_topic] {
            topic.replication_factor = WORKERS as i16;
            // Small segments let the brokers compact these topics within a run.
            let configs = [("min.insync.replicas", "2"), ("segment.ms", "2000"), ("min.cleanable.dirty.ratio", "0.01")];
            topic.configs.extend(configs.map(|(key, value)| (key.to_owned(), value.to_owned())));
        }
        settings
    }
}

impl Machine {
    pub fn new(index: usize, setup: Setup, seed: u64) -> Self {
        let rng = Stream::new(seed, Concern::Client, 0);
        Self { index, setup, rng, running: None, starts: 0, start_at: SimTime(0) }
    }

    pub fn worker(&self) -> Option<&Worker> {
        self.running.as_ref().map(|running| &running.worker)
    }

    /// Whether its worker runs, and has no fault of its own.
    pub fn is_healthy(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.resume_at.is_none() && running.cut.is_none())
    }

    pub fn jobs(&self) -> Vec<(Job, Status)> {
        let jobs = self.worker().into_iter().flat_map(Worker::own_jobs);
        jobs.map(|(connector, task, status)| ((connector, task), status)).collect()
    }

    /// Whether its worker reports a job as in `state`, on the worker that `own` is from.
    pub fn reports(&self, (connector, task): &Job, own: &Status, state: State) -> bool {
        let Some(reported) = self.worker().and_then(|worker| worker.status(connector).ok()) else { return false };
        let status = match task {
            Some(task) => reported.tasks.get(*task as usize),
            None => Some(&reported.connector),
        };
        status.is_some_and(|status| status.state == state && status.worker_id == own.worker_id)
    }

    /// Runs a request on its worker, if there is one. It ends with the process.
    pub fn submit(&mut self, request: impl FnOnce(Worker) -> Pending<'static, ()>) {
        if let Some(running) = &self.running {
            running.process.main_thread().spawn(request(running.worker.clone()));
        }
    }

    pub fn inject_fault(&mut self, host: &mut Host<'_>) {
        let until = host.now() + Duration::from_millis(self.rng.skewed(50, 5_000));
        let Some(running) = &mut self.running else { return };
        let threads: Vec<_> = running.process.threads().into_iter().collect();

        let what = match self.rng.below(9) {
            0 | 1 => {
                self.kill_until(until, host);
                "connect: a worker is killed"
            }
            2 => {
                self.stop_until(until);
                "connect: a worker is stopped"
            }
            3 | 4 => {
                running.pause(&threads, until);
                "connect: a worker is paused"
            }
            5 => {
                running.pause(&[*self.rng.pick(&threads)], until);
                "connect: a thread is paused"
            }
            // Its tasks go on as zombies: it neither sends heartbeats nor stops them.
            6 | 7 => {
                running.pause(&[MAIN_THREAD], until + 2 * self.setup.session_timeout);
                "connect: a main thread is paused"
            }
            _ => {
                running.cut.get_or_insert((until, Vec::new())).0 = until;
                "connect: a worker is cut off"
            }
        };

        host.count(what);
        host.log(self.index, || what.to_owned());
    }

    /// Whether its tasks go on while its main thread is paused.
    pub fn has_zombies(&self) -> bool {
        self.running.as_ref().is_some_and(|running| *running.process.paused.borrow() == [MAIN_THREAD].into())
    }

    /// Delays the responses on some connections, so that the worker reads one topic later than another.
    pub fn stall_connections(&mut self, host: &mut Host<'_>) {
        let until = host.now() + Duration::from_millis(self.rng.between(500, 3_000));
        let Some(running) = &mut self.running else { return };
        for id in running.process.connections().into_iter().filter(|_| self.rng.chance(STALLED_PER_MILLE)) {
            running.stalled.entry(id).or_insert((until, Vec::new()));
        }
        host.count("connect: connections stall");
        host.log(self.index, || "connect: connections stall".to_owned());
    }

    pub fn kill_until(&mut self, start_at: SimTime, host: &mut Host<'_>) {
        self.start_at = start_at;
        let Some(running) = self.running.take() else { return };

        // What it has closed while it was cut off is still open for the network.
        let closed = running.process.effects.take().into_iter().filter(|effect| matches!(effect, Effect::Close { .. }));
        let effects = closed.chain(running.process.kill().into_iter().map(|connection| Effect::Close { connection }));
        if host.incarnation(self.index) == Some(running.incarnation) {
            for effect in effects {
                host.perform(self.index, effect);
            }
        }
    }

    /// Shuts the worker down in order, and starts it again at `start_at` at the earliest.
    pub fn stop_until(&mut self, start_at: SimTime) {
        self.start_at = start_at;
        let Some(has_stopped) = self.running.as_ref().map(|running| Rc::clone(&running.has_stopped)) else { return };
        self.submit(|worker| {
            Box::pin(async move {
                worker.shut_down().await;
                has_stopped.set(true);
            })
        });
    }

    /// Ends its faults, and starts a worker if there is none.
    pub fn heal(&mut self) {
        self.start_at = SimTime(0);
        if let Some(running) = &mut self.running {
            if let Some(resume_at) = &mut running.resume_at {
                *resume_at = SimTime(0);
            }
            if let Some((until, _)) = &mut running.cut {
                *until = SimTime(0);
            }
            for (until, _) in running.stalled.values_mut() {
                *until = SimTime(0);
            }
        }
    }

    /// Ends the worker with its broker, and sets its clock.
    pub fn follow_clock(&mut self, host: &mut Host<'_>) {
        match &self.running {
            Some(running) if host.incarnation(self.index) == Some(running.incarnation) => {
                running.process.now.set(host.clock(self.index));
            }
            Some(_) => self.kill_until(self.start_at, host),
            None => {}
        }
    }

    pub fn receive(&mut self, id: ConnectionId, input: PeerInput) {
        match &mut self.running {
            Some(Running { cut: Some((_, late)), .. }) => late.push((id, input)),
            Some(running) => running.receive(id, input),
            None => {}
        }
    }

    /// Lets the worker do all that it can do now.
    pub fn run(&mut self, host: &mut Host<'_>) {
        if self.running.is_none() && self.start_at <= host.now() {
            self.start(host);
        }
        let Some(running) = &mut self.running else { return };

        running.end_faults(host.now());
        running.process.run();
        running.due = running.process.poll_timeout().map(|at| host.reaches(self.index, at));

        for line in running.process.lines.take() {
            host.require(!line.contains(PANICKED), "NoPanic", || line.clone());
            host.hash(line.as_bytes());
            host.log(self.index, || line.clone());
        }
        if running.cut.is_none() {
            for effect in running.process.effects.take() {
                host.perform(self.index, effect);
            }
        }
        if running.has_stopped.get() {
            self.kill_until(self.start_at, host);
        }
    }

    pub fn poll_timeout(&self) -> Option<SimTime> {
        let running = self.running.as_ref()?;
        let ends = running.cut.iter().map(|(until, _)| *until).chain(running.stalled.values().map(|(until, _)| *until));
        ends.chain(running.due).chain(running.resume_at).min()
    }

    fn start(&mut self, host: &mut Host<'_>) {
        let Some(incarnation) = host.incarnation(self.index) else { return };
        self.starts += 1;

        let bootstrap = (1..=host.brokers()).map(|number| Address { host: format!("broker-{number}"), port: 9092 });
        let rng = Stream::new(self.rng.bits(), Concern::Client, 0);
        let process =
            Process::new(host.clock(self.index), rng, self.setup.plant, bootstrap.collect(), self.starts << 32);

        let plugins = models::plugins(&self.setup.world);
        let worker = Worker::start(process.main_thread(), self.setup.settings(self.index), plugins);
        let worker = worker.expect("the simulator's clients have no keys to reject");

        self.running = Some(Running {
            incarnation,
            process,
            worker,
            has_stopped: Rc::default(),
            due: None,
            resume_at: None,
            cut: None,
            stalled: BTreeMap::new(),
        });
        host.log(self.index, || "a worker starts".to_owned());
    }
}

/// Futures hold their process, so a run that ends early would otherwise leak it.
impl Drop for Running {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.process.kill();
        }
    }
}

impl Running {
    fn pause(&mut self, threads: &[u64], until: SimTime) {
        self.process.paused.borrow_mut().extend(threads);
        self.resume_at = Some(until);
    }

    fn receive(&mut self, id: ConnectionId, input: PeerInput) {
        match self.stalled.get_mut(&id) {
            Some((_, late)) => late.push(input),
            None => self.process.receive(id, input),
        }
    }

    fn end_faults(&mut self, now: SimTime) {
        for (id, (_, late)) in self.stalled.extract_if(.., |_, (until, _)| *until <= now) {
            for input in late {
                self.process.receive(id, input);
            }
        }
        if self.resume_at.take_if(|at| *at <= now).is_some() {
            self.process.paused.take();
        }
        if let Some((_, late)) = self.cut.take_if(|(until, _)| *until <= now) {
            for (id, input) in late {
                self.receive(id, input);
            }
        }
    }
}
