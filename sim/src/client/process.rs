//! Highwater's own client in a simulated process.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use highwater_client_machine::{
    Address, Client as Library, ClientConfig, ConsumerConfig, Effect, Event, Input, Isolation, Outbox, ProducerHandle,
};
use highwater_core::Now;
use highwater_core::ids::ConnectionId;
use highwater_core::time::{Instant, WallMs};

use super::{Action, ClientEvent, Context};
use crate::clock::SimTime;
use crate::rng::Stream;

/// The only producer of a process that writes.
pub const PRODUCER: ProducerHandle = ProducerHandle(0);

/// A simulated process that runs Highwater's own client.
#[derive(Debug)]
pub struct Process {
    library: Library,
    /// The simulation's ids for the library's connections, and their brokers.
    connections: BTreeMap<ConnectionId, (ConnectionId, usize)>,
}

impl Process {
    /// The configuration that these clients share.
    pub fn config(name: &str, brokers: usize, rng: &mut Stream) -> ClientConfig {
        let address = |broker| Address { host: format!("broker-{}", broker + 1), port: 9092 };
        ClientConfig {
            client_id: name.to_owned(),
            connect_timeout: Duration::from_secs(1),
            request_timeout: Duration::from_secs(4),
            call_timeout: Duration::from_secs(20),
            metadata_age_max: Duration::from_secs(2),
            create_topics: false,
            // The transactional clients cover `read_committed`.
            consumer: ConsumerConfig { isolation: Isolation::ReadUncommitted, ..ConsumerConfig::default() },
            seed: rng.below(u64::MAX),
            ..ClientConfig::new((0..brokers).map(address).collect())
        }
    }

    pub fn start(config: &ClientConfig) -> Self {
        Self { library: Library::new(config), connections: BTreeMap::new() }
    }

    pub fn end(self, context: &mut Context<'_>) {
        context.actions.extend(self.connections.into_values().map(|(id, _)| Action::Close(id)));
    }

    /// Translates a connection event for the library; `None` if the connection is not this process's.
    pub fn input_of(&mut self, event: ClientEvent) -> Option<Input> {
        let own = |id| self.connections.iter().find(|(_, (known, _))| *known == id).map(|(own, _)| *own);
        match event {
            ClientEvent::Connected(id) => Some(Input::Connected(own(id)?)),
            ClientEvent::Frame(id, frame) => Some(Input::Frame(own(id)?, frame)),
            ClientEvent::Closed(id) => {
                let own = own(id)?;
                self.connections.remove(&own);
                Some(Input::Disconnected(own, "closed by the other end".to_owned()))
            }
            ClientEvent::Woken | ClientEvent::Healed | ClientEvent::Quiet => None,
        }
    }

    /// Passes an input to the library and carries out its effects. A request that `diverts` takes is not sent, and its
    /// connection breaks.
    pub fn give(
        &mut self,
        input: Input,
        mut diverts: impl FnMut(usize, &Bytes) -> bool,
        context: &mut Context<'_>,
    ) -> Vec<Event> {
        let now = Now { mono: Instant(context.now.0), wall: WallMs(context.now.wall_ms()) };
        let (mut inputs, mut out) = (vec![input], Outbox::default());
        while let Some(input) = inputs.pop() {
            self.library.handle(now, input, &mut out);
            self.library.check();
            inputs.extend(out.effects.drain(..).filter_map(|effect| self.carry_out(effect, &mut diverts, context)));
        }
        context.actions.extend(self.library.poll_timeout().map(|at| Action::Wake(SimTime(at.0))));
        out.events
    }

    fn carry_out(
        &mut self,
        effect: Effect,
        diverts: &mut impl FnMut(usize, &Bytes) -> bool,
        context: &mut Context<'_>,
    ) -> Option<Input> {
        match effect {
            Effect::Connect { connection, address } => {
                // Where there is only one broker, it has no number.
                let number = address.host.strip_prefix("broker-").map_or(Ok(1), str::parse::<usize>);
                let broker = number.expect("brokers are addressed by their numbers") - 1;
                self.connections.insert(connection, (context.dial(broker), broker));
            }
            Effect::Send { connection, frame } => {
                let (id, broker) = *self.connections.get(&connection)?;
                if diverts(broker, &frame) {
                    self.carry_out(Effect::Close { connection }, diverts, context);
                    return Some(Input::Disconnected(connection, "reset by a proxy".to_owned()));
                }
                context.actions.push(Action::Send(id, frame));
            }
            Effect::Close { connection } => {
                context.actions.push(Action::Close(self.connections.remove(&connection)?.0))
            }
        }
        None
    }
}
