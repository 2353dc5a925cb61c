//! Drives a [`Machine`] on a thread of its own, with Tokio's sockets and the system's clocks.

use std::collections::BTreeMap;

use highwater_base::ids::ConnectionId;
use highwater_client::{Clock, Connector, Event, Link};
use highwater_client_machine::{Effect, PeerInput};
use highwater_streams_engine::{Input, Level, Machine, Outbox};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::{Error, ErrorKind, Result};

/// The events of the connections that wait for the machine. When there are more, its sockets are not read.
const EVENTS_MAX: usize = 16;
/// The requests of other threads that wait for it.
pub const REQUESTS_MAX: usize = 256;

/// What another thread wants done with the machine.
pub type Request<M> = Box<dyn FnOnce(&mut M) + Send>;

/// The ends of a machine's channels.
pub struct Thread<M> {
    /// For its connections.
    pub connector: Connector,
    /// The machine gets a timeout after them.
    pub requests: mpsc::Receiver<Request<M>>,
    /// True stops it.
    pub stop: watch::Receiver<bool>,
}

impl<M: Machine> Thread<M> {
    /// Returns when the machine has ended. `observe` is called after each input, with the lines for the log.
    ///
    /// # Errors
    /// That of the machine.
    pub async fn run(mut self, mut machine: M, mut observe: impl FnMut(&mut M, Vec<(Level, String)>)) -> Result<()> {
        let (clock, mut out, mut links, mut flushes) =
            (Clock::start(), Outbox::default(), BTreeMap::new(), JoinSet::new());
        let (sender, mut events) = mpsc::channel(EVENTS_MAX);
        let (mut input, mut is_stopping) = (Input::Timeout, false);
        loop {
            machine.handle(clock.now(), input, &mut out);
            observe(&mut machine, std::mem::take(&mut out.lines));
            out.effects.drain(..).for_each(|effect| self.perform(effect, &mut links, &sender));
            out.flushes.drain(..).for_each(|flush| _ = flushes.spawn_blocking(|| flush.run()));
            if let Some(outcome) = machine.outcome() {
                return outcome.clone();
            }
            let due = machine.poll_timeout();
            let timeout = async {
                // The sockets' tasks share this thread, and a timer would round up to the next millisecond.
                if due <= clock.mono() {
                    tokio::task::yield_now().await
                } else {
                    tokio::time::sleep_until(clock.deadline(due)).await
                }
            };
            input = tokio::select! {
                Some((id, event)) = events.recv() => Input::Connection(id, peer_input(id, event, &mut links)),
                Some(flushed) = flushes.join_next() => {
                    Input::Flushed(flushed.map_err(|error| Error::new(ErrorKind::State, error))?)
                }
                Some(request) = self.requests.recv() => {
                    let waiting = std::iter::from_fn(|| self.requests.try_recv().ok()).take(REQUESTS_MAX);
                    [request].into_iter().chain(waiting).for_each(|request| request(&mut machine));
                    Input::Timeout
                }
                _ = self.stop.wait_for(|stop| *stop), if !is_stopping => {
                    is_stopping = true;
                    Input::Stop
                }
                () = timeout => Input::Timeout,
            };
        }
    }

    fn perform(
        &self,
        effect: Effect,
        links: &mut BTreeMap<ConnectionId, Link>,
        events: &mpsc::Sender<(ConnectionId, Event)>,
    ) {
        match effect {
            Effect::Connect { connection, address } => {
                links.insert(connection, Link::open(connection, address, self.connector.clone(), events.clone()));
            }
            // A closed connection reports itself with an event, so its frames can be dropped.
            Effect::Send { connection, frame } => _ = links.get(&connection).map(|link| link.send(frame)),
            Effect::Close { connection } => _ = links.remove(&connection),
        }
    }
}

fn peer_input(id: ConnectionId, event: Event, links: &mut BTreeMap<ConnectionId, Link>) -> PeerInput {
    match event {
        Event::Connected => PeerInput::Connected,
        Event::Frame(frame) => PeerInput::Frame(frame),
        Event::Progress => PeerInput::Progress,
        Event::Closed(reason) | Event::Refused(reason) => {
            links.remove(&id);
            PeerInput::Disconnected(reason)
        }
    }
}
