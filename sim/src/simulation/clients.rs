//! The clients of a run, and when each of them wakes.

use super::Event;
use crate::client::{
    Absent, Admin, Client, ClientEvent, ConnectionFlood, Consumer, Context, Garbage, LibraryMember, Member, Producer,
    Witness, Zombie, secured, sharing, tiering, transactional,
};
use crate::clock::SimTime;
use crate::options::Options;
use crate::queue::EventQueue;

/// All clients, by number.
pub(super) struct Clients {
    all: Vec<Box<dyn Client>>,
    /// When each client wakes next.
    alarms: Vec<SimTime>,
}

impl Clients {
    pub fn new(seed: u64, options: &Options) -> Self {
        Self { all: initial_clients(seed, options), alarms: Vec::new() }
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

    pub fn handle(&mut self, client: usize, event: ClientEvent, context: &mut Context<'_>) {
        self.all[client].handle(event, context);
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
