//! A Kafka client that acts as one caller, driven by whoever awaits it.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use highwater_base::ids::{CommandId, ConnectionId, Offset};
use highwater_base::time::Instant;
use highwater_client_machine::{
    Client, ClientConfig, Command, Completion, Effect, Input, Outbox, Position, Target, TopicPartition,
};
use highwater_http::Caller;
use highwater_security::Principal;
use highwater_wire::{ActAsRequest, AnyRequest, ApiKey, RequestMessage, Uuid};

use crate::failure::Failure;
use crate::host::{Host, Task, Transport};

/// How long one request to a broker may take, with the wait for a connection.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a record is retried.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// The bytes of one fetch response, unless its first batch is larger.
pub(crate) const FETCH_BYTES_MAX: i32 = 1 << 20;

/// A client that acts as one caller. Nothing happens while it is not polled.
pub struct Session {
    host: Rc<dyn Host>,
    client: Client,
    transport: Box<dyn Transport>,
    out: Outbox,
    completions: VecDeque<Completion>,
    timer: Option<(Instant, Task<'static, ()>)>,
    next_command: u64,
    /// Whether the client may send fetches.
    is_fetching: bool,
    /// The correlation id of the fetch in flight on each connection.
    fetches: BTreeMap<ConnectionId, [u8; 4]>,
    /// The records and calls whose completion has not been taken.
    outstanding: usize,
    /// The id and the partition count of each topic that the client has produced to.
    pub(crate) produced_to: BTreeMap<String, (Uuid, usize)>,
}

impl Session {
    /// The configuration that a session needs, with the proxy's defaults.
    pub fn config(host: &dyn Host) -> ClientConfig {
        let mut config = ClientConfig::new(vec![host.own_address()]);
        config.client_id = "rest-proxy".to_owned();
        config.login.clone_from(&host.image().broker_config().access.node_login);
        config.seed = host.random();
        config.create_topics = false;
        config.call_timeout = CALL_TIMEOUT;
        config.retry_backoff = Duration::from_millis(20);
        // Records that arrive together are submitted together, so waiting would only add latency.
        config.producer.linger = Duration::ZERO;
        config.producer.delivery_timeout = DELIVERY_TIMEOUT;
        config.consumer.fetch_bytes_max = FETCH_BYTES_MAX;
        config
    }

    /// It connects with its first command.
    pub(crate) fn new(host: Rc<dyn Host>, caller: &Caller, config: &ClientConfig) -> Self {
        let user = ActAsRequest {
            user: caller.principal.name().expect("no node calls over HTTP").to_string(),
            is_administrator: matches!(caller.principal, Principal::Administrator(_)),
            host: caller.address.to_string(),
        };
        let mut client = Client::acting_as(config, user);
        client.deliver_whole_batches();
        Self {
            client,
            is_fetching: true,
            fetches: BTreeMap::new(),
            transport: host.transport(),
            host,
            out: Outbox::default(),
            completions: VecDeque::new(),
            timer: None,
            next_command: 0,
            outstanding: 0,
            produced_to: BTreeMap::new(),
        }
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// An id that no other command of this session has. They ascend by one.
    pub(crate) fn next_id(&mut self) -> CommandId {
        self.next_command += 1;
        CommandId(self.next_command)
    }

    /// Passes commands to the client.
    pub fn submit(&mut self, commands: impl IntoIterator<Item = Command>) {
        let count = |command: &Command| {
            self.outstanding += usize::from(matches!(command, Command::Produce { .. } | Command::Call { .. }));
        };
        self.client.handle_commands(self.host.now(), commands.into_iter().inspect(count), &mut self.out);
        self.deliver();
    }

    /// Fetches a partition again from an earlier offset, unless it has failed or been revoked.
    pub(crate) fn rewind(&mut self, rewound: &TopicPartition, offset: Offset) {
        self.completions.retain(
            |completion| !matches!(completion, Completion::ReachedEnd { partition, .. } if partition == rewound),
        );
        if self.client.position(rewound).is_some() {
            self.submit([Command::Assign { partition: rewound.clone(), from: Position::Offset(offset) }]);
        }
    }

    /// Like [`poll_next`](Self::poll_next), but sends fetches only if `may_fetch`, and once every completion is taken.
    pub(crate) fn poll_consuming(&mut self, context: &mut Context<'_>, may_fetch: bool) -> Poll<Completion> {
        while self.completions.is_empty() {
            if self.is_fetching != may_fetch {
                self.set_fetching(may_fetch);
                continue;
            }
            let input = std::task::ready!(self.poll_arrival(context));
            // The client would follow a response with the next fetch, for which there may be no memory.
            if matches!(input, Input::Frame(..)) {
                self.set_fetching(false);
            }
            self.handle(input);
        }
        Poll::Ready(self.take_completion(0))
    }

    /// Drives the client until it has a completion.
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Completion> {
        while self.completions.is_empty() {
            std::task::ready!(self.poll_input(context));
        }
        Poll::Ready(self.take_completion(0))
    }

    /// The next completion. Cancel-safe.
    pub(crate) async fn next(&mut self) -> Completion {
        poll_fn(|context| self.poll_next(context)).await
    }

    /// Sends a request and waits for its response. The completions of other commands are kept.
    pub async fn call<R>(&mut self, target: Target, request: R) -> Result<R::Response, Failure>
    where
        R: RequestMessage + Into<AnyRequest>,
    {
        let id = self.next_id();
        self.submit([Command::Call { id, target, request: Box::new(request.into()) }]);
        let is_response = |it: &Completion| matches!(it, Completion::Answered { id: answered, .. } if *answered == id);
        let position = loop {
            match self.completions.iter().position(is_response) {
                Some(position) => break position,
                None => poll_fn(|context| self.poll_input(context)).await,
            }
        };
        let Completion::Answered { outcome, .. } = self.take_completion(position) else { unreachable!("it matched") };
        outcome?
            .decode::<R>()
            .map_err(|error| Failure::new(500, format_args!("A broker's response is malformed: {error}")))
    }

    pub(crate) fn has_fetch_in_flight(&self) -> bool {
        !self.fetches.is_empty()
    }

    /// Whether every record and call has ended.
    pub(crate) fn is_settled(&self) -> bool {
        self.outstanding == 0
    }

    /// Takes note of connections that were closed while nobody polled, so that no request is lost on them.
    pub(crate) fn catch_up(&mut self) {
        while self.poll_input(&mut Context::from_waker(Waker::noop())).is_ready() {}
        self.completions.clear();
    }

    fn take_completion(&mut self, position: usize) -> Completion {
        let completion = self.completions.remove(position).expect("there is one");
        self.outstanding -=
            usize::from(matches!(completion, Completion::Produced { .. } | Completion::Answered { .. }));
        completion
    }

    /// Handles one input.
    fn poll_input(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.poll_arrival(context).map(|input| self.handle(input))
    }

    fn poll_arrival(&mut self, context: &mut Context<'_>) -> Poll<Input> {
        match self.transport.poll_next(context) {
            Poll::Ready((connection, input)) => Poll::Ready(input.on(connection)),
            Poll::Pending => self.poll_timer(context).map(|()| Input::Timeout),
        }
    }

    fn handle(&mut self, input: Input) {
        match &input {
            Input::Frame(connection, frame) if self.fetches.get(connection) != frame.first_chunk() => {}
            Input::Frame(connection, _) | Input::Disconnected(connection, _) => _ = self.fetches.remove(connection),
            Input::Connected(_) | Input::Progress(_) | Input::Command(_) | Input::Timeout => {}
        }
        self.client.handle(self.host.now(), input, &mut self.out);
        self.deliver();
    }

    /// See [`Client::pause_fetching`].
    pub(crate) fn set_fetching(&mut self, is_fetching: bool) {
        if std::mem::replace(&mut self.is_fetching, is_fetching) != is_fetching {
            self.client.pause_fetching(self.host.now(), !is_fetching, &mut self.out);
            self.deliver();
        }
    }

    fn poll_timer(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(due) = self.client.poll_timeout() else { return Poll::Pending };
        self.timer.take_if(|(at, _)| *at != due);
        let (_, timer) = self.timer.get_or_insert_with(|| (due, self.host.sleep_until(due)));
        std::task::ready!(timer.as_mut().poll(context));
        self.timer = None;
        Poll::Ready(())
    }

    fn deliver(&mut self) {
        for effect in self.out.effects.drain(..) {
            match &effect {
                Effect::Send { connection, frame } => self.fetches.extend(fetch_id(frame).map(|id| (*connection, id))),
                Effect::Close { connection } => _ = self.fetches.remove(connection),
                Effect::Connect { .. } => {}
            }
            self.transport.perform(effect);
        }
        // The client retries by itself, and names the cause when it gives up.
        self.completions
            .extend(self.out.completions.drain(..).filter(|it| !matches!(it, Completion::Unreachable { .. })));
    }
}

/// The correlation id of a request frame, if it is a fetch. It follows the length, the API key and the version.
fn fetch_id(frame: &[u8]) -> Option<[u8; 4]> {
    let is_fetch = frame.get(4..6)? == (ApiKey::Fetch as i16).to_be_bytes();
    frame.get(8..)?.first_chunk().copied().filter(|_| is_fetch)
}
