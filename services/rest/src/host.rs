//! What the proxy needs from the process that it runs in.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use highwater_base::Address;
use highwater_base::ids::ConnectionId;
use highwater_base::time::{Instant, Now};
use highwater_client_machine::{Effect, PeerInput};
use highwater_http::{Request, Response};
use highwater_metadata::Image;

/// A future that runs on the proxy's thread.
pub type Task<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// Clocks, tasks and connections. All of it is used from one thread.
pub trait Host {
    /// Reads both clocks.
    fn now(&self) -> Now;

    /// A number that nobody can predict.
    fn random(&self) -> u64;

    /// The broker's newest metadata. It is not filtered by any caller's ACLs.
    fn image(&self) -> Arc<Image>;

    /// Completes at an instant of the monotonic clock.
    fn sleep_until(&self, at: Instant) -> Task<'static, ()>;

    /// Runs a task in the background.
    fn spawn(&self, task: Task<'static, ()>);

    /// Runs a job on another thread. If it panics, the process continues.
    fn offload(&self, job: Box<dyn FnOnce() + Send>);

    /// The address at which a [`Transport`] reaches this broker.
    fn own_address(&self) -> Address;

    /// The connections for a new client.
    fn transport(&self) -> Box<dyn Transport>;

    /// Sends a request to this broker's schema registry.
    fn registry(&self, request: Request) -> Task<'static, Response>;
}

/// One client's connections, which authenticate as a node of the cluster. Dropping it closes them.
pub trait Transport {
    /// Performs an operation on a connection.
    fn perform(&mut self, effect: Effect);

    /// The next thing that has happened on a connection.
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<(ConnectionId, PeerInput)>;
}
