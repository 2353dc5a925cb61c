//! The worker's Kafka clients: their defaults, their producers, and their errors as Connect classifies them.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::{LeaderEpoch, Offset, PartitionIndex, TopicId};
use highwater_client_machine::admin::topics;
use highwater_client_machine::{
    Acks, Client, ClientConfig, Event, Isolation, MemberError, NEW_PARTITION_WAIT, Operation, OutgoingRecord,
    ProduceError, ProduceErrorReason, ProducerConfig, ProducerHandle, Target, TopicPartition, TransactionStep,
    TransactionalConfig,
};
use highwater_client_session::{RequestError, SharedSession};
use highwater_connect_api::{Access, Error, Pending, Properties, Result, restore};
use highwater_wire::{AnyRequest, ErrorCode, RequestMessage};

use crate::Host;
use crate::admin::error_of;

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

/// A [`SharedSession`] with the configuration of its producers. Clones share the client.
#[derive(Clone)]
pub(crate) struct Session {
    shared: SharedSession,
    producer_config: Rc<ProducerConfig>,
}

/// One producer of a session. Dropping it abandons its open transaction.
pub(crate) struct Producer {
    session: Session,
    handle: ProducerHandle,
}

impl Session {
    /// The default client keys. Those that an operator or a connector sets take precedence.
    pub fn default_keys(client_id: &str, more: &[(&str, &str)]) -> Properties {
        let keys = DEFAULT_KEYS.iter().chain(more).copied().chain([("client.id", client_id)]);
        keys.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    pub fn open(
        host: &Rc<dyn Host>,
        keys: &Properties,
        overrides: &Properties,
        access: &Access,
        isolation: Isolation,
    ) -> Result<Self> {
        let (config, transport) = host.client(keys, overrides, access)?;
        let config = with_guarantees(config, isolation, host.random());
        let shared = SharedSession::spawn(host.clone(), Client::new(&config), transport);
        Ok(Self { shared, producer_config: Rc::new(config.producer) })
    }

    /// The id of the topic that the position in an assigned partition belongs to, if it is known.
    pub fn position_topic_id(&self, partition: &TopicPartition) -> Option<TopicId> {
        self.client().position_topic_id(partition)
    }

    /// Fails if the client's metadata shows a restore of the cluster after an epoch of this partition.
    pub fn check_epoch(&self, partition: &TopicPartition, earlier: LeaderEpoch) -> Result<()> {
        let current = self.client().leader_epoch(&partition.topic, partition.index);
        if current.is_some_and(|current| restore::is_between(earlier, current)) {
            return Err(Error::unavailable(format_args!("the cluster was restored while {partition} was in use")));
        }
        Ok(())
    }

    /// Sends a request once.
    pub async fn call<R: RequestMessage + Into<AnyRequest>>(&self, target: Target, request: R) -> Result<R::Response> {
        self.shared.call(target, request).await.map_err(|error| match error {
            RequestError::Call(_) => Error::unavailable(error),
            RequestError::Malformed(_) => Error::failed(error),
        })
    }

    /// Commits offsets as a member of the subscribed group. It fails for a topic that has another id by now.
    pub fn commit_offsets(
        &self,
        offsets: BTreeMap<TopicPartition, Offset>,
        topic_ids: BTreeMap<String, TopicId>,
    ) -> impl Future<Output = std::result::Result<(), MemberError>> + use<> {
        let id = self.next_id();
        let committed = self.submit(id.0, Operation::CommitOffsetsById { id, offsets, topic_ids });
        async {
            let Event::OffsetsCommitted { outcome, .. } = committed.await else { unreachable!("a commit ends so") };
            outcome
        }
    }

    /// Adds an idempotent producer. With a transactional id and a transaction timeout, it must be started.
    pub fn producer(&self, transactional: Option<(String, Duration)>) -> Producer {
        let transactional = transactional.map(|(id, timeout)| TransactionalConfig { id, timeout, bumps_epochs: true });
        let config = ProducerConfig { transactional, ..ProducerConfig::clone(&self.producer_config) };

        let handle = ProducerHandle(self.next_id().0);
        self.operate(Operation::AddProducer { producer: handle, config });
        Producer { session: self.clone(), handle }
    }
}

impl Deref for Session {
    type Target = SharedSession;

    fn deref(&self) -> &SharedSession {
        &self.shared
    }
}

impl Producer {
    /// Submits records at once. The future has the offset after the last record in each partition.
    pub fn produce(&self, records: Vec<OutgoingRecord>) -> Pending<'static, Result<BTreeMap<TopicPartition, Offset>>> {
        let id = self.session.next_id();
        let produced = self.session.submit(id.0, Operation::Produce { producer: self.handle, id, records });
        Box::pin(async {
            let Event::Produced { outcome, .. } = produced.await else { unreachable!("records end in their result") };
            outcome.map_err(produce_error)
        })
    }

    /// Asks the brokers to create those of these topics that are missing, if they create topics automatically. The
    /// outcome shows in the result of the records.
    pub fn request_creation<'a>(&self, names: impl IntoIterator<Item = &'a Arc<str>>) {
        let request = topics::describe_or_create(names);
        let id = self.session.next_id();
        let call = Operation::Call { id, target: Target::Any, request: Box::new(request.into()) };
        self.session.operate(call);
    }

    /// The id of a topic in the client's latest metadata.
    pub fn topic_id(&self, topic: &str) -> Option<TopicId> {
        self.session.client().topic_id(topic)
    }

    /// A topic's number of partitions in the client's latest metadata.
    pub fn partition_count(&self, topic: &str) -> Option<usize> {
        self.session.client().partition_count(topic)
    }

    /// The leader epoch of a topic's first partition in the client's latest metadata.
    pub fn leader_epoch(&self, topic: &str) -> Option<LeaderEpoch> {
        self.session.client().leader_epoch(topic, PartitionIndex(0))
    }

    /// Starts the producer, or ends its transaction. If the future is dropped early, the producer must be dropped too.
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

/// Sets what the worker's guarantees depend on, whatever the keys say.
fn with_guarantees(mut config: ClientConfig, isolation: Isolation, seed: u64) -> ClientConfig {
    config.seed = seed;
    config.metadata_age_max = config.metadata_age_max.min(METADATA_AGE_MAX);
    config.consumer.isolation = isolation;
    config.producer.acks = Acks::All;
    config.producer.idempotent = true;
    config.producer.transactional = None;
    config.producer.new_partition_wait = NEW_PARTITION_WAIT;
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
