//! A Kafka client with `async` methods. A background task drives it, so heartbeats go on while its owner waits for
//! something else.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use highwater_base::ids::{CommandId, Offset, TopicId};
use highwater_base::time::Instant;
use highwater_client_machine::{
    Acks, Client, ClientConfig, Command, Completion, Event, Input, Isolation, MemberError, Operation, OutgoingRecord,
    Output, ProduceError, ProduceErrorReason, ProducerConfig, ProducerHandle, Target, TopicPartition, TransactionStep,
    TransactionalConfig,
};
use highwater_connect_api::{Access, Error, Pending, Properties, Result};
use highwater_wire::metadata::{MetadataRequest, MetadataRequestTopic};
use highwater_wire::{AnyRequest, ErrorCode, RequestMessage};
use tokio::sync::oneshot;

use crate::admin::error_of;
use crate::{Host, Transport};

/// The client keys that differ from Kafka's defaults. Records are submitted in batches, so lingering would only add
/// latency.
const DEFAULT_KEYS: [(&str, &str); 5] = [
    ("linger.ms", "0"),
    ("batch.size", "262144"),
    ("retry.backoff.ms", "20"),
    ("fetch.max.bytes", "4194304"),
    ("request.timeout.ms", "15000"),
];
/// How soon a subscription by pattern notices a new topic.
const METADATA_AGE_MAX: Duration = Duration::from_secs(5);

/// See the [module](self). Clones share the client, which ends with the last of them.
#[derive(Clone)]
pub(crate) struct Session(Rc<RefCell<Inner>>);

struct Inner {
    host: Rc<dyn Host>,
    client: Client,
    producer_config: ProducerConfig,
    transport: Box<dyn Transport>,
    out: Output,
    timer: Option<(Instant, Pending<'static, ()>)>,
    next_id: u64,
    /// By the id of the command, or the handle of the producer, whose result they wait for.
    waiting: BTreeMap<u64, oneshot::Sender<Event>>,
    /// The events of the consumer and the member. Fetching is suspended while it holds records.
    events: VecDeque<Event>,
    is_suspended: bool,
    driver: Option<Waker>,
    reader: Option<Waker>,
    last_failure: Option<String>,
}

/// One producer of a session. Dropping it abandons its open transaction.
pub(crate) struct Producer {
    session: Session,
    handle: ProducerHandle,
}

impl Session {
    /// The keys below all that an operator or a connector sets.
    pub fn default_keys(client_id: &str, more: &[(&str, &str)]) -> Properties {
        let keys = DEFAULT_KEYS.iter().chain(more).copied().chain([("client.id", client_id)]);
        keys.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    pub fn open(host: &Rc<dyn Host>, keys: &Properties, overrides: &Properties, access: &Access) -> Result<Self> {
        let (config, transport) = host.client(keys, overrides, access)?;
        let config = with_guarantees(config, host.random());
        let inner = Rc::new(RefCell::new(Inner {
            host: Rc::clone(host),
            client: Client::new(&config),
            producer_config: config.producer,
            transport,
            out: Output::default(),
            timer: None,
            next_id: 0,
            waiting: BTreeMap::new(),
            events: VecDeque::new(),
            is_suspended: false,
            driver: None,
            reader: None,
            last_failure: None,
        }));
        let weak = Rc::downgrade(&inner);
        host.spawn(Box::pin(poll_fn(move |context| {
            weak.upgrade().map_or(Poll::Ready(()), |inner| inner.borrow_mut().drive(context))
        })));
        Ok(Self(inner))
    }

    pub fn operate(&self, operation: Operation) {
        self.0.borrow_mut().operate(operation);
    }

    /// The next event of the consumer or the member. Cancel-safe.
    pub async fn next(&self) -> Event {
        poll_fn(|context| {
            let event = self.take_if(|_| true);
            self.0.borrow_mut().reader = event.is_none().then(|| context.waker().clone());
            event.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// The next such event, if there is one already and it is wanted.
    pub fn take_if(&self, is_wanted: impl FnOnce(&Event) -> bool) -> Option<Event> {
        let mut inner = self.0.borrow_mut();
        let event = inner.events.pop_front_if(|event| is_wanted(event));
        if inner.events.is_empty() && std::mem::take(&mut inner.is_suspended) {
            inner.operate(Operation::SuspendFetching(false));
        }
        event
    }

    /// Why the last connection has failed, unless a broker has responded since.
    pub fn last_failure(&self) -> Option<String> {
        self.0.borrow().last_failure.clone()
    }

    /// The id of the topic that the position in an assigned partition belongs to, if it is known.
    pub fn position_topic_id(&self, partition: &TopicPartition) -> Option<TopicId> {
        self.0.borrow().client.position_topic_id(partition)
    }

    /// Sends a request once.
    pub async fn call<R: RequestMessage + Into<AnyRequest>>(&self, target: Target, request: R) -> Result<R::Response> {
        let call = |id| Operation::Command(Command::Call { id, target, request: Box::new(request.into()) });
        let Event::Completion(Completion::Answered { outcome, .. }) = self.request(call).await else {
            unreachable!("a call ends in its response")
        };
        let malformed = |error| Error::failed(format_args!("a broker's response is malformed: {error}"));
        outcome.map_err(Error::unavailable)?.decode::<R>().map_err(malformed)
    }

    /// Commits offsets as a member of the subscribed group. It fails for a topic that has another id by now.
    pub fn commit_offsets(
        &self,
        offsets: BTreeMap<TopicPartition, Offset>,
        topic_ids: BTreeMap<String, TopicId>,
    ) -> impl Future<Output = std::result::Result<(), MemberError>> + use<> {
        let committed = self.request(|id| Operation::CommitOffsetsById { id, offsets, topic_ids });
        async {
            let Event::OffsetsCommitted { outcome, .. } = committed.await else { unreachable!("a commit ends so") };
            outcome
        }
    }

    /// Adds an idempotent producer. With a transactional id and a transaction timeout, it must be started.
    pub fn producer(&self, transactional: Option<(String, Duration)>) -> Producer {
        let mut inner = self.0.borrow_mut();
        let transactional = transactional.map(|(id, timeout)| TransactionalConfig { id, timeout, bumps_epochs: true });
        let config = ProducerConfig { transactional, ..inner.producer_config.clone() };
        let handle = ProducerHandle(inner.next_id());
        inner.operate(Operation::AddProducer { producer: handle, config });
        Producer { session: self.clone(), handle }
    }

    /// Submits an operation at once, and returns a future of the event with its id.
    fn request<F: FnOnce(CommandId) -> Operation>(&self, operation: F) -> Pending<'static, Event> {
        let id = self.0.borrow_mut().next_id();
        self.submit(id, operation(CommandId(id)))
    }

    fn submit(&self, id: u64, operation: Operation) -> Pending<'static, Event> {
        let (sender, receiver) = oneshot::channel();
        let mut inner = self.0.borrow_mut();
        inner.waiting.retain(|_, sender| !sender.is_closed());
        inner.waiting.insert(id, sender);
        inner.operate(operation);
        let session = self.clone();
        Box::pin(async move {
            let event = receiver.await.expect("the session is alive, and one step is taken at a time");
            drop(session);
            event
        })
    }
}

impl Producer {
    /// Submits records at once. The future has the offset after the last record in each partition.
    pub fn produce(&self, records: Vec<OutgoingRecord>) -> Pending<'static, Result<BTreeMap<TopicPartition, Offset>>> {
        let produced = self.session.request(|id| Operation::Produce { producer: self.handle, id, records });
        Box::pin(async {
            let Event::Produced { outcome, .. } = produced.await else { unreachable!("records end in their result") };
            outcome.map_err(produce_error)
        })
    }

    /// Asks the brokers to create those of these topics that are missing, if they create topics automatically. The
    /// outcome shows in the result of the records.
    pub fn request_creation<'a>(&self, topics: impl IntoIterator<Item = &'a Arc<str>>) {
        let named = |name: &Arc<str>| MetadataRequestTopic { name: Some(name.to_string()), ..Default::default() };
        let topics = Some(topics.into_iter().map(named).collect());
        let request = MetadataRequest { topics, allow_auto_topic_creation: true, ..Default::default() };
        let id = CommandId(self.session.0.borrow_mut().next_id());
        let call = Command::Call { id, target: Target::Any, request: Box::new(request.into()) };
        self.session.operate(Operation::Command(call));
    }

    /// Takes a step. If the future is dropped early, the producer must be dropped too.
    pub async fn transact(&self, step: TransactionStep) -> Result<()> {
        let event = self.session.submit(self.handle.0, Operation::Transact { producer: self.handle, step }).await;
        let Event::Transacted { outcome, .. } = event else { unreachable!("a step ends in its result") };
        outcome.map_err(Error::unavailable)
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        // While a panic unwinds, the client may be in no state to take an operation.
        if !std::thread::panicking() {
            self.session.operate(Operation::RemoveProducer(self.handle));
        }
    }
}

impl Inner {
    fn next_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    fn operate(&mut self, operation: Operation) {
        self.client.operate(self.host.now(), [operation], &mut self.out);
        self.deliver();
        // The client's next timeout may have moved.
        self.driver.take().into_iter().for_each(Waker::wake);
    }

    fn drive(&mut self, context: &mut Context<'_>) -> Poll<()> {
        loop {
            let input = match self.transport.poll_next(context) {
                Poll::Ready((connection, input)) => input.on(connection),
                Poll::Pending if self.poll_timer(context).is_ready() => Input::Timeout,
                Poll::Pending => break,
            };
            if matches!(input, Input::Frame(..)) {
                self.last_failure = None;
            }
            // A response that arrives while an earlier one is still queued is the last until the queue is read.
            if !self.is_suspended && self.events.iter().any(has_records) {
                self.is_suspended = true;
                self.client.operate(self.host.now(), [Operation::SuspendFetching(true)], &mut self.out);
            }
            self.client.receive(self.host.now(), input, &mut self.out);
            self.deliver();
        }
        self.driver = Some(context.waker().clone());
        Poll::Pending
    }

    fn poll_timer(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(due) = self.client.poll_timeout() else { return Poll::Pending };
        // An earlier timer is kept: a needless timeout is cheaper than a new timer for every input.
        self.timer.take_if(|(at, _)| due < *at);
        let (_, timer) = self.timer.get_or_insert_with(|| (due, self.host.sleep_until(due)));
        std::task::ready!(timer.as_mut().poll(context));
        self.timer = None;
        Poll::Ready(())
    }

    fn deliver(&mut self) {
        self.out.effects.drain(..).for_each(|effect| self.transport.perform(effect));
        for event in self.out.events.drain(..) {
            let id = match &event {
                Event::Produced { id, .. }
                | Event::OffsetsCommitted { id, .. }
                | Event::Completion(Completion::Answered { id, .. }) => id.0,
                Event::Transacted { producer, .. } => producer.0,
                Event::Completion(Completion::Unreachable { address, reason, .. }) => {
                    self.last_failure = Some(format!("{address}: {reason}"));
                    continue;
                }
                _ => {
                    self.events.push_back(event);
                    self.reader.take().into_iter().for_each(Waker::wake);
                    continue;
                }
            };
            if let Some(sender) = self.waiting.remove(&id) {
                _ = sender.send(event);
            }
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.driver.take().into_iter().for_each(Waker::wake);
    }
}

fn has_records(event: &Event) -> bool {
    matches!(event, Event::Completion(Completion::Fetched { .. }))
}

/// Sets what the worker's guarantees depend on, whatever the keys say.
fn with_guarantees(mut config: ClientConfig, seed: u64) -> ClientConfig {
    config.seed = seed;
    config.metadata_age_max = config.metadata_age_max.min(METADATA_AGE_MAX);
    config.consumer.isolation = Isolation::ReadCommitted;
    let producer = &mut config.producer;
    (producer.acks, producer.idempotent, producer.transactional) = (Acks::All, true, None);
    config
}

fn produce_error(error: ProduceError) -> Error {
    match &error.reason {
        ProduceErrorReason::Refused { code: ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge, .. } => {
            Error::config(format_args!("cannot produce: {error}")).with_remedy("Raise the topic's max.message.bytes.")
        }
        ProduceErrorReason::Refused { code, message } => error_of(*code, Some(message)).about("cannot produce"),
        ProduceErrorReason::TimedOut { .. } | ProduceErrorReason::BufferFull => {
            Error::unavailable(format_args!("cannot produce: {error}"))
        }
        ProduceErrorReason::NoSuchPartition { .. } | ProduceErrorReason::Unsupported(_) => {
            Error::config(format_args!("cannot produce: {error}"))
        }
    }
}
