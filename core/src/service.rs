//! The boundary of a service: a machine that answers what comes over HTTP, and keeps its state in topics.
//!
//! A driver runs a [`Service`] as it runs a [`Machine`](crate::outbox::Machine), and a [`Client`](crate::client::Client) beside it, which
//! carries out the service's commands. Neither has a socket or a clock, so both run under the simulator.
//!
//! Deliberately absent: HTTP itself. The driver turns paths and bodies into requests, and responses back.

use crate::client::{Command, Completion};
use crate::ids::Ticket;
use crate::time::{Instant, Now, Reason};

/// See the [module](self).
pub trait Service {
    /// What it can be asked, with the principal that asks.
    type Request;
    /// What it answers, refusals included.
    type Response;

    /// Takes one input and adds its effects to `out`. Every request gets one response, in bounded time.
    fn handle(&mut self, now: Now, input: ServiceInput<Self::Request>, out: &mut ServiceOutbox<Self::Response>);

    /// When [`ServiceInput::Timeout`] is due next, and for what; `None` if only another input can bring work.
    fn poll_timeout(&self) -> Option<(Instant, Reason)>;
}

/// Everything that can happen to a service.
#[derive(Debug)]
pub enum ServiceInput<Request> {
    /// A request, under a ticket that the driver uses once.
    Request(Ticket, Request),
    /// What has come of a command.
    Completion(Completion),
    /// The time of `poll_timeout` has come.
    Timeout,
}

/// The effects of a batch of inputs.
#[derive(Debug)]
pub struct ServiceOutbox<Response> {
    /// Responses, with the tickets of their requests.
    pub responses: Vec<(Ticket, Response)>,
    /// What the service's client is to write, read or ask, in order.
    pub commands: Vec<Command>,
}
