//! Connects a client to its transport and its timer.

use std::rc::Rc;
use std::task::{Context, Poll, ready};

use highwater_base::ids::CommandId;
use highwater_base::time::Instant;
use highwater_client_machine::{CallError, Client, Effect, Event, Input, Operation, Outbox};
use highwater_wire::DecodeError;

use crate::runtime::{Runtime, Task, Transport};

/// Why a request has no usable response.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    /// The request was not sent, or no response has arrived.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The response cannot be decoded.
    #[error("a broker's response is malformed: {0}")]
    Malformed(#[from] DecodeError),
}

/// A client with its input and output. The output accumulates until [`flush`](Self::flush).
pub(crate) struct Driver {
    runtime: Rc<dyn Runtime>,
    client: Client,
    transport: Box<dyn Transport>,
    out: Outbox,
    timer: Option<(Instant, Task<'static, ()>)>,
    last_id: u64,
}

impl Driver {
    pub fn new(runtime: Rc<dyn Runtime>, client: Client, transport: Box<dyn Transport>) -> Self {
        Self { runtime, client, transport, out: Outbox::default(), timer: None, last_id: 0 }
    }

    pub fn client(&self) -> &Client {
        &self.client
    }

    pub fn next_id(&mut self) -> CommandId {
        self.last_id += 1;
        CommandId(self.last_id)
    }

    pub fn operate(&mut self, operations: impl IntoIterator<Item = Operation>) {
        self.client.operate(self.runtime.now(), operations, &mut self.out);
    }

    /// The next input from a connection or the timer, which must be passed to [`receive`](Self::receive).
    pub fn poll_input(&mut self, context: &mut Context<'_>) -> Poll<Input> {
        match self.transport.poll_next(context) {
            Poll::Ready((connection, input)) => Poll::Ready(input.on(connection)),
            Poll::Pending => self.poll_timer(context).map(|()| Input::Timeout),
        }
    }

    pub fn receive(&mut self, input: Input) {
        self.client.handle(self.runtime.now(), input, &mut self.out);
    }

    /// The effects that the next [`flush`](Self::flush) performs.
    pub fn pending_effects(&self) -> &[Effect] {
        &self.out.effects
    }

    /// Performs the client's effects, and returns its events.
    pub fn flush(&mut self) -> impl Iterator<Item = Event> {
        for effect in self.out.effects.drain(..) {
            self.transport.perform(effect);
        }
        self.out.events.drain(..)
    }

    fn poll_timer(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(due) = self.client.poll_timeout() else { return Poll::Pending };

        // An earlier timer is kept: a needless timeout is cheaper than a new timer for every input.
        self.timer.take_if(|(at, _)| due < *at);
        let (_, timer) = self.timer.get_or_insert_with(|| (due, self.runtime.sleep_until(due)));

        ready!(timer.as_mut().poll(context));
        self.timer = None;
        Poll::Ready(())
    }
}
