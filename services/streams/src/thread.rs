//! Drives a [`Machine`] on a thread of its own, with Tokio's sockets and the system's clocks.

use highwater_base::time::Instant;
use highwater_client::{Clock, Connector};
use highwater_streams_engine::{Input, Level, Machine, Outbox};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinSet, yield_now};

use crate::links::Links;
use crate::watchdog::Watchdog;
use crate::{Error, ErrorKind, Result};

/// The requests of other threads that wait for the machine.
pub const REQUESTS_MAX: usize = 256;
/// The most inputs that go before a timeout, so that busy connections cannot starve the tasks.
const OVERTAKING_INPUTS_MAX: usize = 256;

/// What another thread wants done with the machine.
pub type Request<M> = Box<dyn FnOnce(&mut M) + Send>;

/// The ends of a machine's channels.
pub struct Thread<M> {
    /// For its connections.
    pub connector: Connector,
    /// Requests from other threads. The machine gets a timeout after them.
    pub requests: mpsc::Receiver<Request<M>>,
    /// True stops it.
    pub stop: watch::Receiver<bool>,
    /// Acts for it while it is blocked.
    pub watchdog: Watchdog,
}

impl<M: Machine> Thread<M> {
    /// Returns when the machine has ended. `observe` is called after each input, with the lines for the log.
    ///
    /// # Errors
    /// The machine has ended with an error, or a flush has panicked.
    pub async fn run(mut self, mut machine: M, mut observe: impl FnMut(&mut M, Vec<(Level, String)>)) -> Result<()> {
        let activity = self.watchdog.activity();
        let clock = activity.clock;
        machine.attach(activity.clone());

        let mut links = Links::new(self.connector);
        let mut flushes = JoinSet::new();
        let mut out = Outbox::default();
        let mut input = Input::Timeout;
        let mut is_stopping = false;
        let mut needs_timeout = false;
        let mut overtaking = 0;

        loop {
            if matches!(input, Input::Timeout) {
                activity.watch(machine.memberships(), |now| machine.handle(now, input, &mut out));
                needs_timeout = false;
                overtaking = 0;
            } else {
                machine.handle(clock.now(), input, &mut out);
                overtaking += 1;
            }

            observe(&mut machine, std::mem::take(&mut out.lines));
            links.perform(&mut out.effects);
            for flush in out.flushes.drain(..) {
                flushes.spawn_blocking(|| flush.run());
            }
            if let Some(outcome) = machine.outcome() {
                return outcome.clone();
            }

            // Only a timeout runs the application's code, so all other inputs go first.
            input = loop {
                let is_overdue = overtaking >= OVERTAKING_INPUTS_MAX;
                let due = if needs_timeout || is_overdue { Instant(0) } else { machine.poll_timeout() };
                tokio::select! {
                    biased;
                    _ = self.stop.wait_for(|stop| *stop), if !is_stopping => {
                        is_stopping = true;
                        break Input::Stop;
                    }
                    Some(flushed) = flushes.join_next() => {
                        break Input::Flushed(flushed.map_err(|error| Error::new(ErrorKind::State, error))?);
                    }
                    input = links.next(), if !is_overdue => break input,
                    Some(request) = self.requests.recv(), if !is_overdue || !needs_timeout => {
                        request(&mut machine);
                        needs_timeout = true;
                        overtaking += 1;
                    }
                    () = activity.woken(), if !needs_timeout => needs_timeout = true,
                    () = wait_until(&clock, due) => break Input::Timeout,
                }
            };
        }
    }
}

async fn wait_until(clock: &Clock, due: Instant) {
    if due > clock.mono() {
        return tokio::time::sleep_until(clock.deadline(due)).await;
    }

    // The sockets' tasks share this thread. They write during the first pause, at whose end the runtime polls the
    // sockets, and read during the second. A timer would round up to the next millisecond.
    yield_now().await;
    yield_now().await;
}
