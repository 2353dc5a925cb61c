//! A registry in every broker's process, driven as the node drives it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_client_machine::{Address, Effect};
use highwater_core::config::SCHEMAS_TOPIC;
use highwater_core::ids::{ConnectionId, LeaderEpoch, PartitionIndex};
use highwater_core::metadata::Image;
use highwater_core::outbox::PeerInput;
use highwater_registry::{Event, Input, Job, Outbox, Registry};
use highwater_sim::clock::SimTime;
use highwater_sim::rng::{Concern, Stream};
use highwater_sim::tenant::{Host, Tenant, TenantEvent};

use crate::callers::{Callers, Serving};
use crate::failover::Failover;
use crate::planted::{Bug, Saboteur};

/// The random stream of the registries' seeds, after those of the broker's clients.
const STREAM: u64 = 60_000;
/// The longest job, in microseconds.
const JOB_US_MAX: u64 = 200_000;

/// The schema registries of all simulated brokers.
pub struct Registries {
    /// By broker.
    running: Vec<Option<Running>>,
    callers: Callers,
    plant: Option<Bug>,
    rng: Stream,
    /// The newest leader epoch of `_schemas` that any broker knows.
    newest_epoch: Option<LeaderEpoch>,
    is_over: bool,
}

struct Running {
    incarnation: u64,
    registry: Registry,
    saboteur: Option<Saboteur>,
    connections: BTreeSet<ConnectionId>,
    due: Option<SimTime>,
    /// The job in progress, and when it ends.
    job: Option<(SimTime, Job)>,
    /// The epoch in which its broker leads `_schemas`, according to its own image.
    leads_in: Option<LeaderEpoch>,
}

impl Registries {
    pub fn new(seed: u64, failover: Option<Failover>, plant: Option<Bug>) -> Self {
        let callers = Callers::new(seed, failover);
        let rng = Stream::new(seed, Concern::Client, STREAM);
        Self { running: Vec::new(), callers, plant, rng, newest_epoch: None, is_over: false }
    }

    fn handle_image(&mut self, broker: usize, image: Arc<Image>, host: &mut Host<'_>) {
        let partition = image.topic(SCHEMAS_TOPIC).and_then(|topic| topic.partition(PartitionIndex(0)));
        let epoch = partition.map(|partition| partition.leader_epoch);
        let leads = partition.is_some_and(|partition| partition.leader == Some(image.broker_config().node_id));
        self.newest_epoch = self.newest_epoch.max(epoch);

        match self.running[broker] {
            None => self.start(broker, image, host),
            Some(_) => self.give(broker, Input::Image(image), host),
        }
        if let Some(running) = &mut self.running[broker] {
            running.leads_in = epoch.filter(|_| leads);
        }
    }

    fn start(&mut self, broker: usize, image: Arc<Image>, host: &mut Host<'_>) {
        let config = image.broker_config();
        let listener = config.internal_listener().unwrap_or(&config.listeners[0]);
        let own_address = Address { host: listener.advertised_host.clone(), port: listener.advertised_port };
        self.running[broker] = host.incarnation(broker).map(|incarnation| Running {
            incarnation,
            registry: Registry::new(image, own_address, self.rng.bits()),
            saboteur: self.plant.map(Saboteur::new),
            connections: BTreeSet::new(),
            due: None,
            job: None,
            leads_in: None,
        });
        self.give(broker, Input::Timeout, host);
    }

    /// Passes an input to a broker's registry, and performs its outputs.
    fn give(&mut self, broker: usize, input: Input, host: &mut Host<'_>) {
        let Some(running) = &mut self.running[broker] else { return };
        let mut out = Outbox::default();
        running.registry.handle(host.clock(broker), input, &mut out);
        running.due = running.registry.poll_timeout().map(|at| host.reaches(broker, at));

        // The check visits every schema, so it would take most of the time after every input.
        if self.rng.chance(50) {
            running.registry.check();
        }

        if let Some(job) = out.job {
            assert!(running.job.is_none(), "one job runs at a time");
            running.job = Some((host.now() + Duration::from_micros(self.rng.skewed(100, JOB_US_MAX)), job));
        }
        for effect in out.effects {
            host.perform(broker, running.pass_on(effect));
        }
        for event in out.events {
            host.log(broker, || format!("{event:?}"));
            host.require(matches!(event, Event::Loaded { .. } | Event::Audit(_)), "TopicIntact", || {
                format!("{event:?}")
            });
        }
        for (id, response) in out.responses {
            self.callers.handle_response(id, &response, host);
        }
    }

    fn maybe_finish_job(&mut self, broker: usize, host: &mut Host<'_>) {
        let Some(running) = &mut self.running[broker] else { return };
        let Some((_, job)) = running.job.take_if(|(at, _)| *at <= host.now()) else { return };
        host.count("registry: a slow call is decided by a job");
        let request = job.request();
        let outcome = job.run();
        if self.callers.maybe_leave(request, host) {
            self.give(broker, Input::Cancel(request), host);
        }
        self.give(broker, Input::JobDone(outcome), host);
    }

    fn wake(&mut self, host: &mut Host<'_>) {
        for broker in 0..self.running.len() {
            self.maybe_finish_job(broker, host);
            if self.running[broker].as_ref().is_some_and(|running| running.due.is_some_and(|at| at <= host.now())) {
                self.give(broker, Input::Timeout, host);
            }
        }

        self.send_due_requests(host);
        if self.callers.is_done() {
            self.stop(host);
        }
    }

    fn send_due_requests(&mut self, host: &mut Host<'_>) {
        let serves = |(broker, running): (usize, &Option<Running>)| {
            Some(Serving { broker, believes_it_leads: running.as_ref()?.leads_in.is_some() })
        };
        let serving: Vec<_> = self.running.iter().enumerate().filter_map(serves).collect();

        for (broker, id, request) in self.callers.take_due(&serving, host) {
            let leads_in = self.running[broker].as_ref().and_then(|running| running.leads_in);
            if leads_in.is_some() && leads_in < self.newest_epoch {
                host.count("registry: a request reaches a deposed leader");
            }
            self.give(broker, Input::Request(id, Box::new(request)), host);
        }
    }

    fn stop(&mut self, host: &mut Host<'_>) {
        for (broker, running) in self.running.iter_mut().enumerate() {
            let connections = running.take().into_iter().flat_map(|running| running.connections);
            for connection in connections {
                host.perform(broker, Effect::Close { connection });
            }
        }
        self.is_over = true;
    }
}

impl Running {
    /// Records a new connection, and lets a planted bug change a request.
    fn pass_on(&mut self, effect: Effect) -> Effect {
        match (effect, &mut self.saboteur) {
            (Effect::Send { connection, frame }, Some(saboteur)) => {
                Effect::Send { connection, frame: saboteur.request(frame) }
            }
            (effect @ Effect::Connect { connection, .. }, _) => {
                self.connections.insert(connection);
                effect
            }
            (effect, _) => effect,
        }
    }

    /// Lets a planted bug change a response.
    fn input_of(&mut self, input: PeerInput) -> PeerInput {
        match (input, &mut self.saboteur) {
            (PeerInput::Frame(frame), Some(saboteur)) => PeerInput::Frame(saboteur.response(frame)),
            (input, _) => input,
        }
    }
}

impl Tenant for Registries {
    fn handle(&mut self, event: TenantEvent, host: &mut Host<'_>) {
        if self.is_over {
            return;
        }

        // A registry ends with the process of its broker.
        self.running.resize_with(host.brokers(), || None);
        for (broker, running) in self.running.iter_mut().enumerate() {
            if running.take_if(|running| Some(running.incarnation) != host.incarnation(broker)).is_some() {
                self.callers.handle_crash(broker, host);
            }
        }

        match event {
            TenantEvent::Image(broker, image) => self.handle_image(broker, image, host),
            TenantEvent::Connection(broker, id, input) => {
                if let Some(input) = self.running[broker].as_mut().map(|running| running.input_of(input)) {
                    self.give(broker, Input::Connection(id, input), host);
                }
            }
            TenantEvent::Healed => self.callers.handle_heal(host),
            TenantEvent::Woken => self.wake(host),
        }
    }

    fn poll_timeout(&self) -> Option<SimTime> {
        let registries = self.running.iter().flatten().filter_map(|running| running.due);
        let jobs = self.running.iter().flatten().filter_map(|running| running.job.as_ref()).map(|(at, _)| *at);
        registries.chain(jobs).chain(self.callers.poll_timeout()).min().filter(|_| !self.is_over)
    }

    fn waits_for(&self) -> Option<String> {
        (!self.is_over).then(|| self.callers.describe())
    }
}
