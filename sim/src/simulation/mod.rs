//! The simulation of one seed: machines, a network, clients, and the event loop.
//!
//! A run starts with a safety phase, in which faults are injected. Then all faults are healed, and every pending
//! request must complete within a bound. Then every group must read to the end. Finally every acknowledged record is
//! read back, all brokers restart, and every record is read back again.
//!
//! [`Simulation`] passes each event, and each effect of a shard, to the part that handles it. All parts work on the
//! [`Environment`]. Those with state of their own are fields. The others, such as [`FaultInjector`], borrow the fields
//! that they need for one call. No part calls back into its event loop.

mod budget;
mod checks;
mod chores;
mod clients;
mod connections;
mod core_events;
mod damage;
mod disk_watch;
mod drain;
mod duplicates;
mod environment;
mod event;
mod faults;
mod limits;
mod losses;
mod narrow_links;
mod operator;
mod peers;
mod phases;
mod restore;
mod shards;
mod starts;
mod store;
mod supervisor;
mod syncs;
mod tenancy;
#[cfg(test)]
mod tests;
mod triggered_faults;
mod wal_damage;

use std::sync::Arc;

use highwater_client_machine::Effect;
use highwater_core::Input;
use highwater_core::ids::{ConnectionId, ShardId};
use highwater_core::message::ShardMessage;
use highwater_core::outbox::{Outbox, PeerInput};
use highwater_core::planted::{self, Bug};

use crate::client::ClientEvent;
use crate::clock::SimTime;
use crate::network::Dialler;
use crate::options::Options;
use crate::report::Outcome;
use crate::tenant::{Tenant, TenantEvent};
use crate::trace::EventLog;
use budget::FaultBudget;
use checks::crash_copies::CrashCopies;
use checks::history::judge_history;
use chores::Stage;
use clients::Clients;
use connections::{Connections, Response};
use core_events::CoreEvents;
use disk_watch::watch_disk;
use duplicates::Duplicates;
use environment::Environment;
use event::{Event, Inside, OnConnection};
use faults::FaultInjector;
use operator::Operator;
pub(crate) use peers::api_of;
use peers::{Peers, UnknownAddress, peer_input};
pub use phases::Phase;
use phases::Phases;
use restore::maybe_run_restored;
use shards::{ShardLoop, begin_job, calls_return, job_ends, send_to_shard};
use store::Store;
use supervisor::Supervisor;
use syncs::IoThreads;
use tenancy::{TENANT_SHARD, Tenancy};
use triggered_faults::TriggeredFaults;

/// One run: the event loop, which connects brokers, clients, faults and checks.
pub struct Simulation {
    env: Environment,
    shard_loop: ShardLoop,
    core_events: CoreEvents,
    connections: Connections,
    store: Store,
    chore: Stage,
    clients: Clients,
    tenancy: Option<Tenancy>,
    budget: FaultBudget,
    duplicates: Duplicates,
    triggers: TriggeredFaults,
    crash_copies: CrashCopies,
    /// How often the comparison of all replicas was repeated.
    compared_times: u64,
}

/// The number of events after which all replicas are compared again.
const COMPARED_EVERY: u64 = 50_000;

impl Simulation {
    /// The simulation of a seed, before its first event.
    pub fn new(seed: u64, options: Options, event_log: Option<EventLog>) -> Self {
        let env = Environment::new(seed, options.with_secured_brokers(), event_log);
        let mut simulation = Self {
            shard_loop: ShardLoop::default(),
            core_events: CoreEvents::default(),
            connections: Connections::new(&env),
            store: Store::new(seed),
            chore: Stage::Due,
            clients: Clients::new(seed, &env.options),
            tenancy: None,
            budget: FaultBudget::default(),
            duplicates: Duplicates::default(),
            triggers: TriggeredFaults::default(),
            crash_copies: CrashCopies::new(seed, &env.options),
            compared_times: 0,
            env,
        };

        simulation.schedule_beginning();
        simulation.env.trace.record(|recorder| recorder.begin(simulation.env.brokers.len(), simulation.clients.len()));
        simulation
    }

    /// Adds a tenant, before the first event.
    pub fn with_tenant(mut self, tenant: Option<Box<dyn Tenant>>) -> Self {
        let runs_per_check = tenant.as_ref().map_or(1, |tenant| tenant.runs_per_check());
        self.env.options.runs_per_check = self.env.options.runs_per_check.max(runs_per_check);
        self.tenancy = tenant.map(Tenancy::new);
        self
    }

    /// Runs to the end, to the first violation, or for `events_max` events.
    pub fn run(&mut self, events_max: u64) -> Outcome {
        while self.env.phase != Phase::Over && self.env.oracle.violation().is_none() {
            if self.env.trace.events() >= events_max {
                return self.env.finish();
            }
            let Some(event) = self.env.queue.pop() else { break };
            self.dispatch(event);
            if self.env.trace.events() / COMPARED_EVERY > self.compared_times {
                self.compared_times += 1;
                self.env.oracle.compare_again();
            }
        }

        if self.env.phase != Phase::Over {
            let phase = self.env.phase;
            self.env.oracle.require(false, "Liveness", || format!("no event is pending in phase {phase:?}"));
        }
        let is_canary = self.env.trace.hash().is_multiple_of(100) && planted::is(Bug::Canary);
        self.env.oracle.require(!is_canary, "Canary", || "one run in a hundred fails".to_owned());
        judge_history(&mut self.clients.notes, &mut self.env.oracle, &mut self.env.outcome);

        if self.env.oracle.tiers.origin.is_none() {
            self.env.oracle.judge_cuts();
            maybe_run_restored(&mut self.env, &mut self.store, events_max);
        }
        self.env.finish()
    }

    /// The outcome so far, which is all there is after a panic.
    pub fn take_outcome(&mut self) -> Outcome {
        self.env.take_outcome()
    }

    fn schedule_beginning(&mut self) {
        for broker in 0..self.env.brokers.len() {
            self.env.queue.schedule(SimTime(0), Event::Start { broker });
        }
        for client in 0..self.clients.len() {
            self.clients.set_alarm(client, SimTime(client as u64), &mut self.env.queue);
        }
        for (index, scheduled) in self.env.options.faults.iter().enumerate() {
            self.env.queue.schedule(scheduled.at, Event::Fault { index });
        }
        self.env.queue.schedule(self.env.options.heal_at, Event::Heal);
        if let Some((_, at, _)) = self.env.options.tiers.as_ref().and_then(|tiers| tiers.chore) {
            self.env.queue.schedule(at, Event::Chore);
        }
        if self.env.options.has_witness {
            self.env.queue.schedule(SimTime(0), Event::Look);
        }
    }

    fn dispatch(&mut self, event: Event) {
        let now = self.env.queue.now();
        match event {
            Event::Start { broker } => self.supervisor().start(broker),
            Event::Die { broker, incarnation, death } => {
                if self.env.is_running(broker, incarnation) {
                    self.supervisor().die_again(broker, death);
                }
            }
            Event::Inside { broker, incarnation, shard, what } => {
                if self.env.is_running(broker, incarnation) {
                    self.inside(broker, shard, what);
                }
            }
            Event::Connection { id, what } => self.on_connection(id, what),
            Event::Wake { client } => {
                if self.clients.take_alarm(client, now) {
                    self.env.trace.event(now, "wake", client as u64);
                    self.notify_client(client, ClientEvent::Woken);
                }
            }
            Event::WakeTenant => self.wake_tenant(),
            Event::Fault { index } => self.injector().begin_fault(index),
            Event::TriggeredFault { index, broker } => self.injector().inject_all(index, &[broker]),
            Event::FaultEnds { index, broker } => self.injector().end_fault(index, broker),
            Event::DiskWatch { broker, incarnation } => {
                if self.env.is_running(broker, incarnation) {
                    watch_disk(&mut self.env, &mut self.connections, broker);
                }
            }
            Event::PutBack { broker, copy } => self.injector().mistakes().put_back(broker, &copy),
            Event::Repair { broker } => {
                if self.operator().take_complaint(broker) {
                    self.supervisor().stop_for_maintenance(broker);
                    self.operator().repair(broker);
                }
            }
            Event::Echo(echo) => self.peers().echo(echo),
            Event::Repeat { broker, incarnation, echo } => {
                if self.env.is_running(broker, incarnation) && !echo.is_open_proposal(&self.env.oracle) {
                    self.peers().echo(echo);
                }
            }
            Event::Store(transfer) => self.store.apply(&mut self.env, &mut self.triggers, &transfer),
            Event::Chore => self.chore.advance(&mut self.env),
            Event::DrainCheck => self.phases().check_drain(),
            Event::Look => self.phases().look_at_health(),
            Event::Heal => self.heal(),
            Event::Deadline { phase } => self.phases().deadline(phase),
        }
    }

    fn heal(&mut self) {
        let now = self.env.queue.now();
        self.env.trace.event(now, "heal", 0);
        self.env.trace.log(now, "simulation", || "all faults are healed".to_owned());
        self.injector().heal_everything();
        self.phases().enter(Phase::Settle);
        self.notify_tenant(|| TenantEvent::Healed);
        for client in 0..self.clients.len() {
            self.notify_client(client, ClientEvent::Healed);
        }
    }

    fn inside(&mut self, broker: usize, shard: ShardId, what: Inside) {
        if let Inside::Message { message: ShardMessage::Image(image), .. } = &what {
            self.env.oracle.image_announced(broker, image);
            if shard == ShardId(1) {
                self.notify_tenant(|| TenantEvent::Image(broker, Arc::clone(image)));
            }
        }

        match what {
            Inside::Run => self.take_turn(broker, shard),
            Inside::Message { from, message } => self.env.push_input(broker, shard, Input::Shard(from, message)),
            Inside::CallsReturn => self.resume_shard(broker, shard),
            Inside::PortionWritten { bytes_left, then } => {
                self.io_threads().portion_written(broker, shard, bytes_left, *then)
            }
            Inside::SyncEnds => self.io_threads().sync_ends(broker, shard),
            Inside::TailSyncEnds(slot) => self.io_threads().tail_sync_ends(broker, shard, slot),
            Inside::WalWriteEnds { position } => self.io_threads().wal_write_ends(broker, shard, position),
            Inside::Stored(id, result) => self.env.push_input(broker, shard, Input::Stored(id, result)),
            Inside::JobEnds { job, work } => job_ends(&mut self.env, broker, shard, job, work),
        }
    }

    fn take_turn(&mut self, broker: usize, shard: ShardId) {
        // The blocked calls may return at this same instant.
        self.resume_shard(broker, shard);

        let Some(turn) = self.shard_loop.run(&mut self.env, &mut self.triggers, broker, shard) else { return };
        if let Some(outbox) = turn.outbox {
            self.deliver(broker, shard, outbox);
        }
        if turn.has_new_image || turn.has_replicas && self.env.phase == Phase::LastAudit {
            self.phases().maybe_advance();
        }
    }

    fn resume_shard(&mut self, broker: usize, shard: ShardId) {
        if let Some(outbox) = calls_return(&mut self.env, broker, shard) {
            self.deliver(broker, shard, outbox);
        }
    }

    /// Carries out a shard's effects, and returns the outbox to it.
    fn deliver(&mut self, index: usize, shard: ShardId, mut outbox: Box<Outbox>) {
        if !outbox.is_empty() {
            self.carry_out(index, shard, &mut outbox);
        }
        let halt = outbox.halt.take();
        self.shard_loop.return_outbox(&mut self.env, index, shard, outbox);
        if let Some(halt) = halt {
            self.supervisor().halted(index, shard, &halt);
        }
    }

    /// Carries out all effects but a halt.
    fn carry_out(&mut self, index: usize, shard: ShardId, outbox: &mut Outbox) {
        for event in outbox.events.drain(..) {
            self.core_events.handle(&mut self.env, &mut self.triggers, index, shard, &event);
        }
        for (to, message) in outbox.shards.drain(..) {
            send_to_shard(&mut self.env, index, shard, to, message);
        }
        for (connection, reply) in outbox.replies.drain(..) {
            self.connections.reply(&mut self.env, connection, reply);
        }
        for write in outbox.overwrites.drain(..) {
            self.io_threads().begin_wal_write(index, shard, &write);
        }
        for request in outbox.syncs.drain(..) {
            self.io_threads().submit_sync(index, shard, &request);
        }
        for (job, work) in outbox.jobs.drain(..) {
            begin_job(&mut self.env, index, shard, job, work.into());
        }
        for request in outbox.store.drain(..) {
            self.store.submit(&mut self.env, index, shard, request);
        }
        for effect in outbox.peers.drain(..) {
            self.peer_effect(index, shard, effect);
        }
        for (connection, flow) in outbox.flow.drain(..) {
            self.connections.flow(&mut self.env, connection, &flow);
        }
    }

    fn peer_effect(&mut self, broker: usize, shard: ShardId, effect: Effect) {
        if let Err(UnknownAddress { dialler, id }) = self.peers().perform(broker, shard, effect) {
            self.notify(dialler, ClientEvent::Closed(id));
        }
    }

    fn on_connection(&mut self, id: ConnectionId, what: OnConnection) {
        match what {
            OnConnection::Dialled => {
                let is_in_process = self.tenancy.as_ref().is_some_and(Tenancy::is_in_process);
                self.connections.dialled(&mut self.env, id, is_in_process);
            }
            OnConnection::Connected => self.notify_dialler(id, "connected", ClientEvent::Connected(id)),
            OnConnection::Bytes(bytes) => self.connections.bytes_arrive(&mut self.env, id, bytes),
            OnConnection::Progress => {
                if let Some(dialler) = self.connections.listening_dialler(id) {
                    self.notify_shard(dialler, PeerInput::Progress);
                }
            }
            OnConnection::Reply(reply) => {
                if let Some(Response { dialler, frame, is_damaged }) =
                    self.connections.reply_arrives(&mut self.env, id, &reply)
                {
                    self.env.oracle.set_answer_damaged(is_damaged);
                    self.notify(dialler, ClientEvent::Frame(id, frame));
                    self.env.oracle.set_answer_damaged(false);
                }
            }
            OnConnection::ClosedByClient => self.connections.closed_by_client(&mut self.env, id),
            OnConnection::ClosedByBroker => {
                self.env.trace.record(|recorder| recorder.hangs_up(self.env.queue.now(), id));
                self.notify_dialler(id, "closed", ClientEvent::Closed(id));
                // A connection that was reset during its setup may have been accepted since.
                self.connections.remove(&mut self.env, id);
            }
        }
    }

    fn notify_dialler(&mut self, id: ConnectionId, what: &str, event: ClientEvent) {
        self.env.trace.event(self.env.queue.now(), what, id.0);
        if let Some(dialler) = self.connections.listening_dialler(id) {
            self.notify(dialler, event);
        }
    }

    fn notify(&mut self, dialler: Dialler, event: ClientEvent) {
        match dialler {
            Dialler::Client(client) => self.notify_client(client, event),
            Dialler::Shard { .. } => self.notify_shard(dialler, peer_input(event)),
        }
    }

    /// Passes an input to the shard or the tenant that opened a connection, unless its process has ended.
    fn notify_shard(&mut self, dialler: Dialler, input: PeerInput) {
        let Dialler::Shard { broker, incarnation, shard, name } = dialler else { return };
        if !self.env.is_running(broker, incarnation) {
            return;
        }
        match shard {
            TENANT_SHARD => self.notify_tenant(|| TenantEvent::Connection(broker, name, input)),
            _ => self.env.push_input(broker, shard, Input::Peer(name, input)),
        }
    }

    /// Passes an event to a client, carries out its actions, and advances the phase if it is complete.
    fn notify_client(&mut self, client: usize, event: ClientEvent) {
        self.clients.pass_on(&mut self.env, &mut self.connections, client, event);
        self.phases().maybe_advance();
    }

    fn wake_tenant(&mut self) {
        let now = self.env.queue.now();
        if self.tenancy.as_mut().is_some_and(|tenancy| tenancy.take_alarm(now)) {
            self.env.trace.event(now, "tenant", 0);
            self.notify_tenant(|| TenantEvent::Woken);
            self.phases().maybe_advance();
        }
    }

    fn notify_tenant(&mut self, event: impl FnOnce() -> TenantEvent) {
        let Some(tenancy) = &mut self.tenancy else { return };
        for (broker, effect) in tenancy.handle(&mut self.env, event()) {
            self.peer_effect(broker, TENANT_SHARD, effect);
        }
    }

    fn supervisor(&mut self) -> Supervisor<'_> {
        Supervisor { env: &mut self.env, connections: &mut self.connections, budget: &mut self.budget }
    }

    fn injector(&mut self) -> FaultInjector<'_> {
        FaultInjector {
            env: &mut self.env,
            connections: &mut self.connections,
            store: &mut self.store,
            duplicates: &mut self.duplicates,
            triggers: &mut self.triggers,
            budget: &mut self.budget,
            client_count: self.clients.len(),
        }
    }

    fn operator(&mut self) -> Operator<'_> {
        Operator { env: &mut self.env, budget: &mut self.budget }
    }

    fn peers(&mut self) -> Peers<'_> {
        Peers {
            env: &mut self.env,
            connections: &mut self.connections,
            duplicates: &mut self.duplicates,
            triggers: &mut self.triggers,
        }
    }

    fn phases(&mut self) -> Phases<'_> {
        Phases {
            env: &mut self.env,
            connections: &mut self.connections,
            budget: &mut self.budget,
            clients: &mut self.clients,
            tenancy: self.tenancy.as_ref(),
            segment_deleted_at: self.core_events.segment_deleted_at(),
        }
    }

    fn io_threads(&mut self) -> IoThreads<'_> {
        IoThreads { env: &mut self.env, crash_copies: &mut self.crash_copies, triggers: &mut self.triggers }
    }
}
