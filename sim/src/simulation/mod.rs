//! The simulation of one seed: machines, a network, clients, and the event loop.
//!
//! A run starts with a safety phase, in which faults are injected. Then all faults are healed, and every pending
//! request must complete within a bound. Then every group must read to the end. Finally every acknowledged record is
//! read back, all brokers restart, and every record is read back again.

mod access;
mod availability;
mod brokers;
mod budget;
mod chores;
mod connections;
mod crash_copies;
mod damage;
mod disk_watch;
mod drain;
mod duplicates;
mod encryption;
mod faults;
mod growth;
mod history;
mod leaks;
mod leftovers;
mod limits;
mod losses;
mod membership;
mod narrow_links;
mod peers;
mod phases;
mod restore;
mod shutdown;
mod store;
mod syncs;
mod tenancy;
#[cfg(test)]
mod tests;
mod triggered_faults;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_core::disk::TailSlot;
use highwater_core::ids::{ConnectionId, JobId, Offset, ShardId, TopicId};
use highwater_core::message::ShardMessage;
use highwater_core::outbox::{Job, Outbox, Reply};
use highwater_core::planted::{self, Bug};
use highwater_core::remote::store::{StoreId, StoreResult};
use highwater_wire::ApiKey;

use crate::broker::Broker;
use crate::client::{
    Absent, Action, Admin, Client, ClientEvent, ConnectionFlood, Consumer, Context, Garbage, LibraryMember, Member,
    Producer, Witness, Zombie, secured, sharing, tiering, transactional,
};
use crate::clock::SimTime;
use crate::faults::Death;
use crate::network::Network;
use crate::notes::Notes;
use crate::options::Options;
use crate::oracle::{Oracle, Violation};
use crate::queue::EventQueue;
use crate::report::Outcome;
use crate::rng::{Concern, Stream};
use crate::tenant::TenantEvent;
use crate::trace::{EventLog, Trace};
use budget::Loss;
use duplicates::Echo;
use losses::SavedCopy;
pub(crate) use peers::api_of;
pub use phases::Phase;

/// The whole state of one run.
pub struct Simulation {
    seed: u64,
    options: Options,
    queue: EventQueue<Event>,
    brokers: Vec<Broker>,
    /// An empty outbox, which stands in for a shard's own while that is delivered.
    spare_outbox: Option<Box<Outbox>>,
    network: Network,
    store: store::Store,
    chore: chores::Stage,
    clients: Vec<Box<dyn Client>>,
    /// When each client wakes next.
    alarms: Vec<SimTime>,
    /// The buffer for a client's actions.
    actions: Vec<Action>,
    tenancy: Option<tenancy::Tenancy>,
    connections_made: u64,
    oracle: Oracle,
    notes: Notes,
    trace: Trace,
    process_rng: Stream,
    fault_rng: Stream,
    damage_rng: Stream,
    crash_rng: Stream,
    /// Brokers that have lost data and not recovered it yet.
    recovering: BTreeMap<usize, Loss>,
    /// Where in the metadata log encrypted topics were deleted.
    retired_keys: BTreeMap<TopicId, Offset>,
    /// Each broker's last request to a controller, by API and incarnation.
    last_requests: BTreeMap<(usize, ApiKey, u64), Bytes>,
    /// How many of a thousand requests among brokers arrive once more.
    repeats_per_mille: u32,
    triggered_faults: triggered_faults::TriggeredFaults,
    /// No new fault is injected before this time.
    quiet_until: SimTime,
    /// When the newest controller was elected.
    controller_since: SimTime,
    /// When a broker last deleted a segment.
    segment_deleted_at: SimTime,
    phase: Phase,
    /// How often the comparison of all replicas was repeated.
    compared_times: u64,
    outcome: Outcome,
}

/// The number of events after which all replicas are compared again.
const COMPARED_EVERY: u64 = 50_000;

/// The simulation's own stream for corruption, after those of the schedule.
const DAMAGE_STREAM: u64 = u16::MAX as u64;

/// An event of the simulation.
#[derive(Debug)]
enum Event {
    /// A process starts, if none runs.
    Start { broker: usize },
    /// A process dies, if it is still the same.
    Die { broker: usize, incarnation: u64, death: Death },
    /// An event inside a process, unless the process has ended.
    Inside { broker: usize, incarnation: u64, shard: ShardId, what: Inside },
    /// An event on a connection.
    Connection { id: ConnectionId, what: OnConnection },
    /// A client wakes.
    Wake { client: usize },
    /// The tenant wakes.
    WakeTenant,
    /// A fault of the schedule begins.
    Fault { index: usize },
    /// A triggered fault is injected.
    TriggeredFault { index: usize, broker: usize },
    /// A fault ends.
    FaultEnds { index: usize, broker: usize },
    /// The disk watchdog of a process runs, unless the process has ended.
    DiskWatch { broker: usize, incarnation: u64 },
    /// An operator restores an old copy.
    PutBack { broker: usize, copy: SavedCopy },
    /// An operator repairs a broker that served corrupt batches.
    Repair { broker: usize },
    /// A request of a broker's earlier incarnation is sent again.
    Echo(Echo),
    /// A request is duplicated, but only while its sender runs, since it shows the sender to be alive.
    Repeat { broker: usize, incarnation: u64, echo: Echo },
    /// A request reaches the object store.
    Store(Box<store::Transfer>),
    /// The chore on the bucket goes on. In a second cluster: the first one is to run again.
    Chore,
    /// Tiered storage may have come to rest.
    DrainCheck,
    /// The availability check runs.
    Look,
    /// Everything is healed.
    Heal,
    /// The phase must be over by now.
    Deadline { phase: Phase },
}

/// An event inside a process.
#[derive(Debug)]
enum Inside {
    /// The shard runs.
    Run,
    /// A message of another shard arrives.
    Message { from: ShardId, message: ShardMessage },
    /// The shard's blocking disk calls return.
    CallsReturn,
    /// The disk has written a portion of a sync or a WAL write.
    PortionWritten { bytes_left: u64, then: Box<Self> },
    /// The first sync of the lane ends.
    SyncEnds,
    /// A tail sync ends.
    TailSyncEnds(TailSlot),
    /// A WAL write completes.
    WalWriteEnds { position: u64 },
    /// A request to the object store completes.
    Stored(StoreId, Box<StoreResult>),
    /// A job ends.
    JobEnds { job: JobId, work: Box<Job> },
}

/// An event on a connection.
#[derive(Debug)]
enum OnConnection {
    /// The connection attempt reaches the broker.
    Dialled,
    /// The client sees the connection open.
    Connected,
    /// Bytes arrive at the broker.
    Bytes(Bytes),
    /// Part of a response arrives at the client.
    Progress,
    /// A response arrives at the client.
    Reply(Reply),
    /// The client's close reaches the broker.
    ClosedByClient,
    /// The broker's close reaches the client.
    ClosedByBroker,
}

impl Simulation {
    /// The simulation of a seed, before its first event.
    pub fn new(seed: u64, options: Options, event_log: Option<EventLog>) -> Self {
        let options = options.with_secured_brokers();
        let brokers: Vec<Broker> =
            options.brokers.iter().enumerate().map(|(index, drawn)| Broker::new(seed, index, drawn)).collect();
        let frame_bytes_max = brokers[0].config.socket_request_max_bytes;
        let mut simulation = Self {
            seed,
            queue: EventQueue::new(),
            network: Network::new(&options, frame_bytes_max, Stream::new(seed, Concern::Network, 0)),
            store: store::Store::new(seed),
            chore: chores::Stage::Due,
            clients: clients(seed, &options),
            alarms: Vec::new(),
            actions: Vec::new(),
            spare_outbox: None,
            tenancy: None,
            connections_made: 0,
            oracle: Oracle::new(seed, &options),
            notes: Notes::new(options.judge.reads_history()),
            trace: Trace::new(event_log),
            process_rng: Stream::new(seed, Concern::Process, 0),
            fault_rng: Stream::new(seed, Concern::Faults, 1),
            // The first streams are those of the schedule.
            damage_rng: Stream::new(seed, Concern::Damage, DAMAGE_STREAM),
            crash_rng: Stream::new(seed, Concern::Stress, 3),
            recovering: BTreeMap::new(),
            retired_keys: BTreeMap::new(),
            last_requests: BTreeMap::new(),
            repeats_per_mille: 0,
            triggered_faults: triggered_faults::TriggeredFaults::default(),
            quiet_until: SimTime::default(),
            controller_since: SimTime::default(),
            segment_deleted_at: SimTime::default(),
            phase: Phase::Chaos,
            compared_times: 0,
            outcome: Outcome::new(seed),
            brokers,
            options,
        };
        simulation.schedule_beginning();
        simulation.trace.record(|recorder| recorder.begin(simulation.brokers.len(), simulation.clients.len()));
        simulation
    }

    /// Runs to the end, to the first violation, or for `events_max` events.
    pub fn run(&mut self, events_max: u64) -> Outcome {
        while self.phase != Phase::Over && self.oracle.violation().is_none() {
            if self.trace.events() >= events_max {
                return self.finish();
            }
            let Some(event) = self.queue.pop() else { break };
            self.dispatch(event);
            if self.trace.events() / COMPARED_EVERY > self.compared_times {
                self.compared_times += 1;
                self.oracle.compare_again();
            }
        }
        if self.phase != Phase::Over {
            let phase = self.phase;
            self.oracle.require(false, "Liveness", || format!("no event is pending in phase {phase:?}"));
        }
        let is_canary = self.trace.hash().is_multiple_of(100) && planted::is(Bug::Canary);
        self.oracle.require(!is_canary, "Canary", || "one run in a hundred fails".to_owned());
        self.judge_history();
        if self.oracle.tiers.origin.is_none() {
            self.oracle.judge_cuts();
            self.maybe_run_restored(events_max);
        }
        self.finish()
    }

    fn schedule_beginning(&mut self) {
        for broker in 0..self.brokers.len() {
            self.queue.schedule(SimTime(0), Event::Start { broker });
        }
        for client in 0..self.clients.len() {
            self.set_alarm(client, SimTime(client as u64));
        }
        for (index, scheduled) in self.options.faults.iter().enumerate() {
            self.queue.schedule(scheduled.at, Event::Fault { index });
        }
        self.queue.schedule(self.options.heal_at, Event::Heal);
        if let Some((_, at, _)) = self.options.tiers.as_ref().and_then(|tiers| tiers.chore) {
            self.queue.schedule(at, Event::Chore);
        }
        if self.options.has_witness {
            self.queue.schedule(SimTime(0), Event::Look);
        }
    }

    fn dispatch(&mut self, event: Event) {
        let now = self.queue.now();
        match event {
            Event::Start { broker } => self.start(broker),
            Event::Die { broker, incarnation, death } => {
                if self.is_running(broker, incarnation) {
                    let is_allowed = death != Death::Wipe || self.may_wipe(&[broker]);
                    self.die(broker, if is_allowed { death } else { Death::Kill });
                }
            }
            Event::Inside { broker, incarnation, shard, what } => {
                if self.is_running(broker, incarnation) {
                    if let Inside::Message { message: ShardMessage::Image(image), .. } = &what {
                        self.oracle.image_announced(broker, image);
                        if shard == ShardId(1) {
                            self.notify_tenant(|| TenantEvent::Image(broker, Arc::clone(image)));
                        }
                    }
                    self.inside(broker, shard, what);
                }
            }
            Event::Connection { id, what } => self.on_connection(id, what),
            Event::Wake { client } => {
                // A client has one alarm: an earlier one has replaced it if it is set to another time.
                if self.alarms[client] == now {
                    self.alarms[client] = SimTime::NEVER;
                    self.trace.event(now, "wake", client as u64);
                    self.notify_client(client, ClientEvent::Woken);
                }
            }
            Event::WakeTenant => self.wake_tenant(),
            Event::Fault { index } => self.begin_fault(index),
            Event::TriggeredFault { index, broker } => self.inject_all(index, &[broker]),
            Event::FaultEnds { index, broker } => self.end_fault(index, broker),
            Event::DiskWatch { broker, incarnation } => {
                if self.is_running(broker, incarnation) {
                    self.watch_disk(broker);
                }
            }
            Event::PutBack { broker, copy } => self.put_back(broker, &copy),
            Event::Repair { broker } => self.repair(broker),
            Event::Echo(echo) => self.echo(echo),
            Event::Repeat { broker, incarnation, echo } => {
                if self.is_running(broker, incarnation) && !self.is_open_proposal(&echo) {
                    self.echo(echo);
                }
            }
            Event::Store(transfer) => self.reach_store(&transfer),
            Event::Chore => self.advance_chore(),
            Event::DrainCheck => self.check_drain(),
            Event::Look => self.look_at_health(),
            Event::Heal => self.heal(),
            Event::Deadline { phase } => self.deadline(phase),
        }
    }

    /// Whether the process that an event is about still runs.
    fn is_running(&self, broker: usize, incarnation: u64) -> bool {
        self.brokers[broker].process.is_some() && self.brokers[broker].incarnation == incarnation
    }

    /// Passes an event to a client, carries out its actions, and advances the phase if it is complete.
    fn notify_client(&mut self, client: usize, event: ClientEvent) {
        self.pass_on(client, event);
        self.maybe_advance();
    }

    fn pass_on(&mut self, client: usize, event: ClientEvent) {
        let mut actions = std::mem::take(&mut self.actions);
        let context = &mut Context {
            now: self.queue.now(),
            oracle: &mut self.oracle,
            notes: &mut self.notes,
            trace: &mut self.trace,
            connections_made: &mut self.connections_made,
            actions: &mut actions,
        };
        self.clients[client].handle(event, context);
        for action in actions.drain(..) {
            self.act(client, action);
        }
        self.actions = actions;
    }

    fn act(&mut self, client: usize, action: Action) {
        match action {
            Action::Dial(id, broker, entrance) => self.dial_as_client(client, id, broker, entrance),
            Action::Send(id, bytes) => self.send(id, bytes),
            Action::Close(id) => self.close_by_client(id, Duration::ZERO),
            Action::Abandon(id, after) => self.close_by_client(id, after),
            Action::Wake(at) => self.set_alarm(client, at),
        }
    }

    /// Lets a client wake at a time, or earlier if it was to wake earlier.
    fn set_alarm(&mut self, client: usize, at: SimTime) {
        if self.alarms.len() <= client {
            self.alarms.resize(client + 1, SimTime::NEVER);
        }
        if at < self.alarms[client] {
            self.alarms[client] = at;
            self.queue.schedule(at, Event::Wake { client });
        }
    }

    fn finish(&mut self) -> Outcome {
        for broker in &self.brokers {
            let (errors, refusals) = broker.disk.faults_fired();
            self.outcome.disk_errors += errors;
            self.outcome.disk_refusals += refusals;
            (0..broker.disk.recycled()).for_each(|_| self.outcome.branch("segment file recycled"));
            for _ in 0..broker.disk.descriptors_denied() {
                self.outcome.branch("limit reached: descriptors");
            }
            self.trace.number(broker.disk.digest());
        }
        self.outcome.branches.append(&mut self.oracle.take_counts());
        self.outcome.violation = self.oracle.take_violation();
        self.take_outcome()
    }

    /// The outcome so far, which is all there is after a panic.
    pub fn take_outcome(&mut self) -> Outcome {
        self.outcome.acked_records = self.oracle.acked_records();
        self.outcome.events = self.trace.events();
        self.outcome.simulated = self.queue.now().since(SimTime(0));
        self.outcome.trace_hash = self.trace.hash();
        std::mem::replace(&mut self.outcome, Outcome::new(self.seed))
    }

    fn violate(&mut self, violation: Violation) {
        self.oracle.violate(violation);
    }
}

/// All clients, by number.
fn clients(seed: u64, options: &Options) -> Vec<Box<dyn Client>> {
    let brokers = options.brokers.len();
    let mut clients: Vec<Box<dyn Client>> = vec![Box::new(Admin::new(0, seed, options))];
    for drawn in &options.producers {
        clients.push(Box::new(Producer::new(clients.len(), seed, brokers, drawn.clone())));
    }
    for drawn in &options.consumers {
        clients.push(Box::new(Consumer::new(clients.len(), seed, brokers, drawn.clone())));
    }
    if let Some(think) = options.garbage_think {
        clients.push(Box::new(Garbage::new(clients.len(), seed, brokers, think)));
    }
    for (group, drawn) in options.groups.iter().enumerate() {
        for member in 0..drawn.members.len() {
            clients.push(Box::new(Member::new(clients.len(), seed, brokers, (group, member), drawn)));
        }
    }
    if options.has_witness {
        clients.push(Box::new(Witness::new(options.producers.len())));
    }
    if let Some(library) = &options.library {
        let members = library.members.iter().map(|number| LibraryMember::new(*number, seed, brokers, library));
        clients.extend(members.map(|member| Box::new(member) as Box<dyn Client>));
    }
    if options.has_zombie {
        clients.push(Box::new(Zombie::new(clients.len(), seed, options.producers.len())));
    }
    clients.extend(options.transactions.iter().flat_map(|options| transactional(seed, brokers, options)));
    clients.extend(secured(seed, options));
    if let Some(flood) = ConnectionFlood::of(seed, options) {
        clients.push(Box::new(flood));
    }
    clients.extend(sharing(seed, options));
    clients.extend(tiering(seed, options));
    options.left_out.iter().for_each(|number| clients[*number] = Box::new(Absent));
    clients
}
