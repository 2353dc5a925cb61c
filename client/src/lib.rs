//! A client of Highwater, or of any cluster that speaks Kafka's protocol, on Tokio.
//!
//! ```no_run
//! use highwater_client::{Config, Consumer, Error, Producer};
//!
//! # async fn greet() -> Result<(), Error> {
//! let config = Config::new("localhost:9092").set("group.id", "greeters");
//! let producer = Producer::new(&config).await?;
//! producer.send("greetings", &"en".to_owned(), &"hello".to_owned()).await?.await?;
//!
//! let mut consumer = Consumer::new(&config)?;
//! consumer.subscribe(&["greetings"])?;
//! let (language, text): (String, String) = consumer.recv().await?.decode("greetings")?;
//! consumer.close().await
//! # }
//! ```
//!
//! # Operations and events
//!
//! Below [`Producer`], [`Consumer`] and [`Admin`] is [`Session`], which is one client. Its owner submits
//! [`Operation`]s and takes events; while it waits, the session carries frames between the machine and the sockets. One
//! task for each connection, no locks.
//!
//! ```no_run
//! use highwater_client::Session;
//! use highwater_client_machine::{Address, ClientConfig, Event, Operation, Position, TopicPartition};
//! use highwater_base::ids::PartitionIndex;
//!
//! # async fn read() -> Result<(), highwater_client::SessionError> {
//! let broker = Address { host: "localhost".to_owned(), port: 9092 };
//! let mut session = Session::new(&ClientConfig::new(vec![broker]));
//! let partition = TopicPartition::new("orders", PartitionIndex(0));
//! session.operate([Operation::Assign { partition, from: Position::Earliest }]);
//! loop {
//!     if let Event::Fetched { records, .. } = session.next_event().await? {
//!         println!("{} records", records.len());
//!     }
//! }
//! # }
//! ```

mod clock;
mod connector;
mod halves;
pub mod keys;
mod read_ahead;
mod socket;
mod source_port;
#[cfg(not(madsim))]
mod typed;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use highwater_base::ids::{CommandId, ConnectionId, LeaderEpoch, Offset, TopicId};
use highwater_client_machine::Event as ClientEvent;
use highwater_client_machine::{
    Address, Answer, CallError, Client, ClientConfig, Effect, Input, Operation, Outbox, ProducerHandle, Target,
    TopicPartition, admin,
};
#[doc(inline)]
pub use highwater_tls as tls;

pub use highwater_client_machine::{AcknowledgedRange, Acknowledgement};
pub use highwater_serdes::{AsJson, Data, Json, Serde, SerdeError, Topic, Writable};
use highwater_wire::{AnyRequest, DecodeError, RequestMessage};
use tokio::sync::mpsc;
use tokio::time::sleep_until;

pub use self::clock::Clock;
pub use self::connector::{AddressPolicy, Connector, LinkError, Stream, TlsStream};
pub use self::socket::{Event, HUNG_UP, Link};
#[cfg(not(madsim))]
pub use self::typed::{
    Admin, Config, Consumer, ConsumerEvent, Delivery, Error, Message, NewTopic, Producer, ProducerRecord,
    RecordMetadata, SeekTo, ShareCommit, ShareConsumer, ShareMessage,
};

/// Capacity of the queue of connection events; when it is full, sockets are not read.
const EVENTS_MAX: usize = 16;

/// A client of a cluster.
///
/// # Examples
/// ```no_run
/// # use highwater_client::{Config, Session};
/// # use highwater_client_machine::{Event, Operation, OutgoingRecord, ProducerHandle};
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let (config, connector) = Config::new("localhost:9092").resolve()?;
/// let mut session = Session::with_connector(&config, connector);
///
/// let producer = ProducerHandle(0);
/// session.operate([Operation::AddProducer { producer, config: config.producer }]);
///
/// let id = session.next_id();
/// let record = OutgoingRecord { topic: "orders".into(), value: Some("tea".into()), ..OutgoingRecord::default() };
/// session.operate([Operation::ProduceRecord { producer, id, record }]);
///
/// let produced = loop {
///     if let Event::RecordProduced { outcome, .. } = session.next_event().await? {
///         break outcome?;
///     }
/// };
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Session {
    client: Client,
    connector: Connector,
    clock: Clock,
    out: Outbox,
    /// The events that the owner has yet to take.
    pending: VecDeque<ClientEvent>,
    links: BTreeMap<ConnectionId, Link>,
    events: mpsc::Receiver<(ConnectionId, Event)>,
    events_sender: mpsc::Sender<(ConnectionId, Event)>,
    next_command: u64,
    /// Bootstrap addresses that have failed, until one connection succeeds.
    failed_bootstrap: Option<BTreeMap<Address, String>>,
    /// Whether any broker has responded yet.
    has_response: bool,
    /// Whether a connection was rejected before the first response.
    is_refused: bool,
    bootstrap: Vec<Address>,
}

/// Why a session has no result.
#[derive(Debug, thiserror::Error)]
pub enum SessionError {
    /// No bootstrap address accepts connections.
    #[error("cannot connect to {0}")]
    NoBroker(String),
    /// A bootstrap address rejects this session's TLS and no other accepts connections, or authentication failed.
    #[error("cannot connect to {0}")]
    Refused(String),
    /// The call failed.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The response cannot be decoded.
    #[error("cannot decode the broker's response: {0}")]
    Answer(#[from] DecodeError),
}

impl Session {
    /// A session without TLS that connects when an operation needs a broker. Needs a Tokio runtime.
    pub fn new(config: &ClientConfig) -> Self {
        Self::with_connector(config, Connector::default())
    }

    /// Like [`new`](Self::new), with connections opened by `connector`.
    pub fn with_connector(config: &ClientConfig, connector: Connector) -> Self {
        let (events_sender, events) = mpsc::channel(EVENTS_MAX);
        Self {
            client: Client::new(config),
            connector,
            clock: Clock::start(),
            out: Outbox::default(),
            pending: VecDeque::new(),
            links: BTreeMap::new(),
            events,
            events_sender,
            next_command: 0,
            failed_bootstrap: Some(BTreeMap::new()),
            has_response: false,
            is_refused: false,
            bootstrap: config.bootstrap.clone(),
        }
    }

    /// An id that no other operation has.
    pub fn next_id(&mut self) -> CommandId {
        self.next_command += 1;
        CommandId(self.next_command)
    }

    /// Submits operations. Their results come from [`next_event`](Self::next_event).
    ///
    /// # Examples
    /// ```no_run
    /// # use highwater_client::Session;
    /// # use highwater_client_machine::{GroupConfig, Operation, Position, Topics};
    /// # async fn example(session: &mut Session) -> Result<(), Box<dyn std::error::Error>> {
    /// use highwater_client_machine::Event;
    ///
    /// let topics = Topics::Named(vec!["orders".to_owned()]);
    /// session.operate([Operation::Subscribe { group: GroupConfig::new("billing"), topics }]);
    /// loop {
    ///     match session.next_event().await? {
    ///         Event::Assigned { partitions } => {
    ///             for (partition, committed) in partitions {
    ///                 let from = committed.map_or(Position::Earliest, Position::Offset);
    ///                 session.operate([Operation::Assign { partition, from }]);
    ///             }
    ///         }
    ///         Event::Revoking { .. } => session.operate([Operation::Release]),
    ///         Event::Fetched { records, .. } => println!("{} records", records.len()),
    ///         _ => {}
    ///     }
    /// }
    /// # }
    /// ```
    pub fn operate(&mut self, operations: impl IntoIterator<Item = Operation>) {
        self.client.operate(self.clock.now(), operations, &mut self.out);
        self.deliver();
    }

    /// Bytes of a producer's records that are not acknowledged yet.
    pub fn buffered_bytes(&self, producer: ProducerHandle) -> usize {
        self.client.buffered_bytes(producer)
    }

    /// See [`Client::lag`]. Records in events that were not taken yet do not count.
    pub fn lag(&self, partition: &TopicPartition) -> Option<u64> {
        self.client.lag(partition)
    }

    /// See [`Client::position_topic_id`].
    pub fn position_topic_id(&self, partition: &TopicPartition) -> Option<TopicId> {
        self.client.position_topic_id(partition)
    }

    /// See [`Client::position_epoch`].
    pub fn position_epoch(&self, partition: &TopicPartition) -> Option<LeaderEpoch> {
        self.client.position_epoch(partition)
    }

    /// See [`Client::fetch_errors`].
    pub fn fetch_errors(&self) -> impl Iterator<Item = (&TopicPartition, highwater_wire::ErrorCode)> {
        self.client.fetch_errors()
    }

    /// See [`Client::restored_end`].
    pub fn restored_end(&self, partition: &TopicPartition) -> Option<Offset> {
        self.client.restored_end(partition)
    }

    /// The next event if there is one already.
    pub fn take_event(&mut self) -> Option<ClientEvent> {
        self.pending.pop_front()
    }

    /// Waits for the next event. Cancel-safe.
    ///
    /// # Errors
    /// Every bootstrap address has failed before any connection succeeded, or authentication failed.
    pub async fn next_event(&mut self) -> Result<ClientEvent, SessionError> {
        loop {
            if let Some(event) = self.try_next_event() {
                return event;
            }
            let timeout = self.client.poll_timeout().map(|at| self.clock.deadline(at));
            let input = tokio::select! {
                biased;
                event = self.events.recv() => {
                    let (connection, event) = event.expect("the session holds a sender itself");
                    self.input_of(connection, event)
                }
                () = sleep_until(timeout.unwrap_or_else(tokio::time::Instant::now)), if timeout.is_some() => Input::Timeout,
            };
            self.handle(input);
        }
    }

    /// Sends a request and waits for its response. Other events are kept.
    ///
    /// # Errors
    /// No response arrives, or it cannot be decoded.
    ///
    /// # Examples
    /// ```no_run
    /// # use highwater_client::Session;
    /// # use highwater_client_machine::Target;
    /// # async fn example(session: &mut Session) -> Result<(), Box<dyn std::error::Error>> {
    /// use highwater_client_machine::admin::topics;
    ///
    /// let metadata = session.call(Target::Any, topics::describe_all()).await?;
    /// for topic in &metadata.topics {
    ///     println!("{} has {} partitions", topics::name_of(topic), topic.partitions.len());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn call<R>(&mut self, target: Target, request: R) -> Result<R::Response, SessionError>
    where
        R: RequestMessage + Into<AnyRequest>,
    {
        if target == Target::Any && !self.has_response {
            self.find_serving_broker().await?;
        }
        Ok(self.exchange(target, request.into()).await?.decode::<R>()?)
    }

    /// Moves past the bootstrap servers that accept a connection but close it at a request, as a broker with a blocked
    /// disk does. It probes with a request of its own, since the caller's may not be safe to repeat.
    async fn find_serving_broker(&mut self) -> Result<(), SessionError> {
        // The last server has no alternative, so it needs no probe.
        for _ in 1..self.bootstrap.len() {
            match self.exchange(Target::Any, admin::cluster::metadata().into()).await {
                Ok(_) => break,
                Err(SessionError::Call(CallError::Unanswered(_))) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn exchange(&mut self, target: Target, request: AnyRequest) -> Result<Answer, SessionError> {
        let id = self.next_id();
        self.operate([Operation::Call { id, target, request: Box::new(request) }]);
        let mut others = VecDeque::new();
        let response = loop {
            match self.next_event().await {
                Ok(ClientEvent::Answered { id: answered, outcome }) if answered == id => {
                    break outcome.map_err(SessionError::from);
                }
                Err(error) => break Err(error),
                Ok(other) => others.push_back(other),
            }
        };
        if response.is_err() {
            // The error reports them. Kept, they would fail the next call too.
            others.retain(|event| !matches!(event, ClientEvent::Unreachable { .. }));
        }
        others.append(&mut self.pending);
        self.pending = others;
        response
    }

    /// What [`next_event`](Self::next_event) would return without waiting.
    fn try_next_event(&mut self) -> Option<Result<ClientEvent, SessionError>> {
        let event = self.pending.pop_front()?;
        Some(self.watch_bootstrap(&event).map(|()| event))
    }

    fn input_of(&mut self, connection: ConnectionId, event: Event) -> Input {
        match event {
            Event::Connected => {
                if !self.is_refused {
                    self.failed_bootstrap = None;
                }
                Input::Connected(connection)
            }
            Event::Frame(frame) => {
                (self.failed_bootstrap, self.has_response) = (None, true);
                Input::Frame(connection, frame)
            }
            Event::Progress => Input::Progress(connection),
            Event::Closed(reason) => {
                self.links.remove(&connection);
                Input::Disconnected(connection, reason)
            }
            Event::Refused(reason) => {
                // A TLS rejection can arrive after the connection appeared to be open.
                if !self.has_response {
                    self.failed_bootstrap.get_or_insert_default();
                    self.is_refused = true;
                }
                self.links.remove(&connection);
                Input::Disconnected(connection, reason)
            }
        }
    }

    fn handle(&mut self, input: Input) {
        self.client.handle(self.clock.now(), input, &mut self.out);
        self.deliver();
    }

    fn deliver(&mut self) {
        self.pending.extend(self.out.events.drain(..));
        let effects = std::mem::take(&mut self.out.effects);
        for effect in &effects {
            self.carry_out(effect);
        }
        self.out.effects = effects;
        self.out.effects.clear();
    }

    fn carry_out(&mut self, effect: &Effect) {
        match effect {
            Effect::Connect { connection, address } => {
                let link = Link::open(*connection, address.clone(), self.connector.clone(), self.events_sender.clone());
                self.links.insert(*connection, link);
            }
            Effect::Send { connection, frame } => self.send(*connection, frame.clone()),
            Effect::Close { connection } => {
                self.links.remove(connection);
            }
        }
    }

    /// A closed connection reports itself with an event, so the frame can be dropped.
    fn send(&self, connection: ConnectionId, frame: Bytes) {
        if let Some(link) = self.links.get(&connection) {
            link.send(frame);
        }
    }

    /// Fails once every bootstrap address has failed without any broker ever being reached: retrying would not help.
    fn watch_bootstrap(&mut self, event: &ClientEvent) -> Result<(), SessionError> {
        let ClientEvent::Unreachable { address, reason, is_fatal } = event else { return Ok(()) };
        if *is_fatal {
            return Err(SessionError::Refused(format!("{address}: {reason}")));
        }
        let Some(failed) = &mut self.failed_bootstrap else { return Ok(()) };
        failed.insert(address.clone(), reason.clone());
        if self.bootstrap.iter().any(|address| !failed.contains_key(address)) {
            return Ok(());
        }
        let tried: Vec<_> = failed.iter().map(|(address, reason)| format!("{address}: {reason}")).collect();
        let error = if self.is_refused { SessionError::Refused } else { SessionError::NoBroker };
        Err(error(tried.join("; ")))
    }
}
