//! The clients of a run, and when each of them wakes.

use std::time::Duration;

use super::connections::Connections;
use super::{Environment, Event};
use crate::client::{
    Absent, Action, Admin, Client, ClientEvent, ConnectionFlood, Consumer, Context, Garbage, LibraryMember, Member,
    Producer, RestoreAuditor, Witness, Zombie, secured, sharing, tiering, transactional,
};
use crate::clock::SimTime;
use crate::notes::Notes;
use crate::options::Options;
use crate::queue::EventQueue;

/// All clients, by number.
pub(super) struct Clients {
    all: Vec<Box<dyn Client>>,
    /// When each client wakes next.
    alarms: Vec<SimTime>,
    /// The buffer for a client's actions.
    actions: Vec<Action>,
    /// The history of their operations.
    pub notes: Notes,
}

impl Clients {
    pub fn new(seed: u64, options: &Options) -> Self {
        Self {
            all: initial_clients(seed, options),
            alarms: Vec::new(),
            actions: Vec::new(),
            notes: Notes::new(options.judge.reads_history()),
        }
    }

    pub fn len(&self) -> usize {
        self.all.len()
    }

    /// Adds a client with the next number. It does nothing until its alarm is set.
    pub fn push(&mut self, client: Box<dyn Client>) {
        self.all.push(client);
    }

    pub fn extend(&mut self, clients: impl IntoIterator<Item = Box<dyn Client>>) {
        self.all.extend(clients);
    }

    /// Adds a client that reads everything back, if this cluster is restored.
    pub fn maybe_audit_restore(&mut self, env: &mut Environment) {
        if let Some(origin) = &env.oracle.tiers.origin {
            self.push(Box::new(RestoreAuditor::new(origin.logs.keys().copied().collect())));
            self.set_alarm(self.len() - 1, env.queue.now(), &mut env.queue);
        }
    }

    /// Passes an event to a client, and carries out its actions.
    pub fn pass_on(&mut self, env: &mut Environment, connections: &mut Connections, client: usize, event: ClientEvent) {
        let mut actions = std::mem::take(&mut self.actions);
        let context = &mut Context {
            now: env.queue.now(),
            oracle: &mut env.oracle,
            notes: &mut self.notes,
            trace: &mut env.trace,
            connections_made: &mut connections.made,
            actions: &mut actions,
        };
        self.all[client].handle(event, context);

        for action in actions.drain(..) {
            self.act(env, connections, client, action);
        }
        self.actions = actions;
    }

    fn act(&mut self, env: &mut Environment, connections: &mut Connections, client: usize, action: Action) {
        match action {
            Action::Dial(id, broker, entrance) => connections.dial_as_client(env, client, id, broker, entrance),
            Action::Send(id, bytes) => connections.send(env, id, bytes),
            Action::Close(id) => connections.close_by_client(env, id, Duration::ZERO),
            Action::Abandon(id, after) => connections.close_by_client(env, id, after),
            Action::Wake(at) => self.set_alarm(client, at, &mut env.queue),
        }
    }

    pub fn are_done(&self) -> bool {
        self.all.iter().all(|client| client.is_done())
    }

    /// A description of each client that is not done.
    pub fn describe_unfinished(&self) -> Vec<String> {
        self.all.iter().filter(|client| !client.is_done()).map(|client| client.describe()).collect()
    }

    /// Lets a client wake at a time, or earlier if it was to wake earlier.
    pub fn set_alarm(&mut self, client: usize, at: SimTime, queue: &mut EventQueue<Event>) {
        if self.alarms.len() <= client {
            self.alarms.resize(client + 1, SimTime::NEVER);
        }
        if at < self.alarms[client] {
            self.alarms[client] = at;
            queue.schedule(at, Event::Wake { client });
        }
    }

    /// Returns whether a client's alarm is set to `now`, and if so clears it. Otherwise an earlier one has replaced it.
    pub fn take_alarm(&mut self, client: usize, now: SimTime) -> bool {
        let is_due = self.alarms[client] == now;
        if is_due {
            self.alarms[client] = SimTime::NEVER;
        }
        is_due
    }
}

/// The clients that a run begins with, by number.
fn initial_clients(seed: u64, options: &Options) -> Vec<Box<dyn Client>> {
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
    for number in &options.left_out {
        clients[*number] = Box::new(Absent);
    }
    clients
}
