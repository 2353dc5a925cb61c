//! The simulation of one seed: machines, a network, clients, and the event loop.
//!
//! A run starts with a safety phase, in which faults are injected. Then all faults are healed, and every pending
//! request must complete within a bound. Then every group must read to the end. Finally every acknowledged record is
//! read back, all brokers restart, and every record is read back again.

mod access;
mod brokers;
mod budget;
mod checks;
mod chores;
mod clients;
mod connections;
mod damage;
mod disk_watch;
mod drain;
mod duplicates;
mod faults;
mod limits;
mod losses;
mod narrow_links;
mod peers;
mod phases;
mod restore;
mod store;
mod syncs;
mod tenancy;
#[cfg(test)]
mod tests;
mod triggered_faults;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_core::disk::TailSlot;
use highwater_core::ids::{ConnectionId, JobId, ShardId};
use highwater_core::message::ShardMessage;
use highwater_core::outbox::{Job, Outbox, Reply};
use highwater_core::planted::{self, Bug};
use highwater_core::remote::store::{StoreId, StoreResult};

use crate::broker::Broker;
use crate::client::{Action, ClientEvent, Context};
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
use budget::FaultBudget;
use checks::crash_copies::CrashCopies;
use checks::encryption::RetiredKeys;
use checks::history::judge_history;
use checks::shutdown::ShutdownCheck;
use clients::Clients;
use duplicates::{Duplicates, Echo};
use losses::SavedCopy;
pub(crate) use peers::api_of;
pub use phases::Phase;

/// One run: the event loop, and the driver that connects brokers, clients, faults and checks.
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
    clients: Clients,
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
    budget: FaultBudget,
    duplicates: Duplicates,
    triggered_faults: triggered_faults::TriggeredFaults,
    crash_copies: CrashCopies,
    retired_keys: RetiredKeys,
    shutdowns: ShutdownCheck,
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
            clients: Clients::new(seed, &options),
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
            budget: FaultBudget::default(),
            duplicates: Duplicates::default(),
            triggered_faults: triggered_faults::TriggeredFaults::default(),
            crash_copies: CrashCopies::new(seed, &options),
            retired_keys: RetiredKeys::default(),
            shutdowns: ShutdownCheck::default(),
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
        judge_history(&mut self.notes, &mut self.oracle, &mut self.outcome);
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
            self.clients.set_alarm(client, SimTime(client as u64), &mut self.queue);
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
                    let is_allowed =
                        death != Death::Wipe || self.budget.may_wipe(&[broker], &self.brokers, &self.oracle);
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
                if self.clients.take_alarm(client, now) {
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
                if self.is_running(broker, incarnation) && !echo.is_open_proposal(&self.oracle) {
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
        self.clients.handle(client, event, context);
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
            Action::Wake(at) => self.clients.set_alarm(client, at, &mut self.queue),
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
