//! The boundary between the engine and what drives it: a thread, or the simulator.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use highwater_base::ids::ConnectionId;
use highwater_base::time::{Instant, Now};
use highwater_client_machine::{Effect, PeerInput};

use crate::{Flush, Flushed, Membership, Result};

/// How long tasks take steps before the network is served again. A step that has begun is finished.
pub const SLICE_TIME: Duration = Duration::from_millis(10);

/// A [`Member`](crate::Member), or something that has several.
pub trait Machine {
    /// Handles an input. Only [`Input::Timeout`] runs the application's code, so other pending inputs should go first.
    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox);
    /// When [`Input::Timeout`] is due.
    fn poll_timeout(&self) -> Instant;
    /// Why it has ended, once it has.
    fn outcome(&self) -> Option<&Result<()>>;
    /// Sets the driver, before the first input. Without one, no time passes within an input.
    fn attach(&mut self, driver: Arc<dyn Driver>);
    /// The sessions that [`Heartbeats`](crate::Heartbeats) must keep alive if the next input blocks.
    fn memberships(&self) -> Vec<Membership>;
    /// Asserts its invariants.
    fn check(&self);
}

/// What a [`Machine`] needs from its driver while it handles an input.
pub trait Driver: Send + Sync {
    /// A monotonic clock, of which only differences within one input are used. It is read after every step, so it must
    /// be cheap. It may be coarse.
    fn elapsed(&self) -> Duration;

    /// Is called before a task takes steps, so that the driver can name the task that blocks it.
    fn enter_task(&self, _application: &str, _task: &dyn std::fmt::Display) {}

    /// What an asynchronous call wakes when it ends, to cause a timeout. Without it, the machine blocks for each result
    /// after [`call_latency`](Self::call_latency), so that a run does not depend on the speed of other threads.
    fn waker(&self) -> Option<Waker> {
        None
    }

    /// The simulated duration of the next asynchronous call.
    fn call_latency(&self) -> Duration {
        Duration::ZERO
    }
}

/// An input of a [`Machine`].
pub enum Input {
    /// Something has happened on a connection.
    Connection(ConnectionId, PeerInput),
    /// A [`Flush`] has ended.
    Flushed(Flushed),
    /// It is to commit, leave its group and end.
    Stop,
    /// The deadline from [`Machine::poll_timeout`] has passed, or the [waker](Driver::waker) was woken.
    Timeout,
}

/// What the driver must do.
#[derive(Default)]
pub struct Outbox {
    /// Operations on connections, in order.
    pub effects: Vec<Effect>,
    /// Work for another thread.
    pub flushes: Vec<Flush>,
    /// Lines for the log.
    pub lines: Vec<(Level, String)>,
}

/// The severity of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// All is well.
    Info,
    /// Something has failed, and the member goes on.
    Warn,
}

/// The driver of a machine that has none attached. Its clock stands still.
pub struct Untimed;

impl Driver for Untimed {
    fn elapsed(&self) -> Duration {
        Duration::ZERO
    }
}
