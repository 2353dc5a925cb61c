//! A client that is driven by whoever awaits it.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker, ready};

use highwater_base::ids::{CommandId, ConnectionId, Offset};
use highwater_client_machine::{Client, Effect, Event, Input, Operation, Position, Target, TopicPartition};
use highwater_wire::{AnyRequest, ApiKey, RequestMessage};

use crate::driver::{Driver, RequestError};
use crate::runtime::{Runtime, Transport};

/// A client with a single owner. Nothing happens while it is not polled.
pub struct Session {
    driver: Driver,
    events: VecDeque<Event>,
    /// Whether the client may send fetches.
    is_fetching: bool,
    /// The correlation id of the fetch in flight on each connection.
    fetches: BTreeMap<ConnectionId, [u8; 4]>,
    /// The records and calls whose event has not been taken.
    outstanding: usize,
}

impl Session {
    /// A session that connects with its first operation.
    pub fn new(runtime: Rc<dyn Runtime>, client: Client, transport: Box<dyn Transport>) -> Self {
        Self {
            driver: Driver::new(runtime, client, transport),
            events: VecDeque::new(),
            is_fetching: true,
            fetches: BTreeMap::new(),
            outstanding: 0,
        }
    }

    /// The client, for its positions and metadata.
    pub fn client(&self) -> &Client {
        self.driver.client()
    }

    /// An id that no other operation of this session has. They ascend by one.
    pub fn next_id(&mut self) -> CommandId {
        self.driver.next_id()
    }

    /// Passes operations to the client.
    pub fn submit(&mut self, operations: impl IntoIterator<Item = Operation>) {
        let count = |operation: &Operation| self.outstanding += usize::from(is_record_or_call(operation));
        self.driver.operate(operations.into_iter().inspect(count));
        self.deliver();
    }

    /// Fetches a partition again from an earlier offset, unless it has failed or been revoked.
    pub fn rewind(&mut self, rewound: &TopicPartition, offset: Offset) {
        self.events.retain(|event| !matches!(event, Event::ReachedEnd { partition, .. } if partition == rewound));
        if self.client().position(rewound).is_some() {
            self.submit([Operation::Assign { partition: rewound.clone(), from: Position::Offset(offset) }]);
        }
    }

    /// Like [`poll_next`](Self::poll_next), but sends fetches only if `may_fetch`, and once every event is taken.
    pub fn poll_consuming(&mut self, context: &mut Context<'_>, may_fetch: bool) -> Poll<Event> {
        while self.events.is_empty() {
            if self.is_fetching != may_fetch {
                self.set_fetching(may_fetch);
                continue;
            }

            let input = ready!(self.driver.poll_input(context));
            // The client would follow a response with the next fetch, for which there may be no memory.
            if matches!(input, Input::Frame(..)) {
                self.set_fetching(false);
            }
            self.handle(input);
        }
        Poll::Ready(self.take_event(0))
    }

    /// Drives the client until it has an event.
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Event> {
        while self.events.is_empty() {
            ready!(self.poll_input(context));
        }
        Poll::Ready(self.take_event(0))
    }

    /// The next event. Cancel-safe.
    pub async fn next(&mut self) -> Event {
        poll_fn(|context| self.poll_next(context)).await
    }

    /// Sends a request and waits for its response. The events of other operations are kept.
    ///
    /// # Errors
    /// There is no response, or it is malformed.
    pub async fn call<R>(&mut self, target: Target, request: R) -> Result<R::Response, RequestError>
    where
        R: RequestMessage + Into<AnyRequest>,
    {
        let id = self.next_id();
        self.submit([Operation::Call { id, target, request: Box::new(request.into()) }]);

        let is_response = |event: &Event| {
            let Event::Answered { id: answered, .. } = event else { return false };
            *answered == id
        };
        let position = loop {
            match self.events.iter().position(is_response) {
                Some(position) => break position,
                None => poll_fn(|context| self.poll_input(context)).await,
            }
        };

        let Event::Answered { outcome, .. } = self.take_event(position) else { unreachable!("it matched") };
        Ok(outcome?.decode::<R>()?)
    }

    /// Stops or resumes fetching. Fetches in flight still deliver their records.
    pub fn set_fetching(&mut self, is_fetching: bool) {
        if self.is_fetching != is_fetching {
            self.is_fetching = is_fetching;
            self.driver.operate([Operation::SuspendFetching(!is_fetching)]);
            self.deliver();
        }
    }

    /// Whether a fetch has been sent whose response has not been handled.
    pub fn has_fetch_in_flight(&self) -> bool {
        !self.fetches.is_empty()
    }

    /// Whether every record and call has ended.
    pub fn is_settled(&self) -> bool {
        self.outstanding == 0
    }

    /// Takes note of connections that were closed while nobody polled, so that no request is lost on them.
    pub(crate) fn catch_up(&mut self) {
        while self.poll_input(&mut Context::from_waker(Waker::noop())).is_ready() {}
        self.events.clear();
    }

    fn take_event(&mut self, position: usize) -> Event {
        let event = self.events.remove(position).expect("there is one");
        self.outstanding -= usize::from(matches!(
            event,
            Event::RecordProduced { .. } | Event::Produced { .. } | Event::Answered { .. }
        ));
        event
    }

    /// Handles one input.
    fn poll_input(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.driver.poll_input(context).map(|input| self.handle(input))
    }

    fn handle(&mut self, input: Input) {
        match &input {
            // A response begins with its correlation id.
            Input::Frame(connection, frame) if self.fetches.get(connection) != frame.first_chunk() => {}
            Input::Frame(connection, _) | Input::Disconnected(connection, _) => _ = self.fetches.remove(connection),
            Input::Connected(_) | Input::Progress(_) | Input::Operation(_) | Input::Timeout => {}
        }

        self.driver.receive(input);
        self.deliver();
    }

    fn deliver(&mut self) {
        for effect in self.driver.pending_effects() {
            match effect {
                Effect::Send { connection, frame } => self.fetches.extend(fetch_id(frame).map(|id| (*connection, id))),
                Effect::Close { connection } => _ = self.fetches.remove(connection),
                Effect::Connect { .. } => {}
            }
        }

        for event in self.driver.flush() {
            // An unreachable broker is not reported: the client retries, and names the cause when it gives up.
            if !matches!(event, Event::Unreachable { .. }) {
                self.events.push_back(event);
            }
        }
    }
}

fn is_record_or_call(operation: &Operation) -> bool {
    matches!(
        operation,
        Operation::ProduceRecord { .. }
            | Operation::Produce { .. }
            | Operation::ProducePacked { .. }
            | Operation::Call { .. }
    )
}

/// The correlation id of a request frame, if it is a fetch. It follows the length, the API key and the version.
fn fetch_id(frame: &[u8]) -> Option<[u8; 4]> {
    let is_fetch = frame.get(4..6)? == (ApiKey::Fetch as i16).to_be_bytes();
    frame.get(8..)?.first_chunk().copied().filter(|_| is_fetch)
}
