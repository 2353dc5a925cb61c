//! What a session needs from the process that it runs in.

use std::pin::Pin;
use std::task::{Context, Poll};

use highwater_base::ids::ConnectionId;
use highwater_base::time::{Instant, Now};
use highwater_client_machine::{Effect, PeerInput};

/// A future that stays on its thread.
pub type Task<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// Clocks, entropy and tasks, for one thread.
pub trait Runtime {
    /// Reads both clocks.
    fn now(&self) -> Now;

    /// A number that nobody can predict.
    fn random(&self) -> u64;

    /// Completes at an instant of the monotonic clock.
    fn sleep_until(&self, at: Instant) -> Task<'static, ()>;

    /// Runs a task in the background, on this thread.
    fn spawn(&self, task: Task<'static, ()>);
}

/// One client's connections. Dropping it closes them.
pub trait Transport {
    /// Performs an operation on a connection.
    fn perform(&mut self, effect: Effect);

    /// The next thing that has happened on a connection.
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<(ConnectionId, PeerInput)>;
}
