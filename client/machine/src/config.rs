//! Client configuration. Names and defaults follow Kafka's clients where the meaning is the same.

use std::net::IpAddr;
use std::time::Duration;

use highwater_security::sasl::Login;
use highwater_wire::Isolation;
use highwater_wire::records::Compression;

use super::{Address, Partitioner};

/// A [`new_partition_wait`](ProducerConfig::new_partition_wait) for a service that writes to the partitions which it
/// has just created. Other brokers may learn of them later than the controller responds.
pub const NEW_PARTITION_WAIT: Duration = Duration::from_secs(10);

/// A client's whole configuration.
///
/// # Examples
/// ```
/// # use std::time::Duration;
/// # use highwater_client_machine::{Acks, Address, ClientConfig};
/// let mut config = ClientConfig::new(vec![Address { host: "localhost".to_owned(), port: 9092 }]);
/// config.producer.linger = Duration::from_millis(20);
/// assert_eq!(config.producer.acks, Acks::All);
/// ```
#[derive(Clone, Debug)]
pub struct ClientConfig {
    /// Bootstrap servers, tried in turn. At least one.
    pub bootstrap: Vec<Address>,
    /// The client's name in the brokers' logs (`client.id`).
    pub client_id: String,
    /// SASL credentials. Nonces are derived from `seed`, which must be random if this is set.
    pub login: Option<Login>,
    /// For a service's client, the addresses of its caller. Highwater's brokers apply the ACLs that deny one of them.
    pub forwarded_for: Vec<IpAddr>,
    /// The timeout of a connection attempt (`socket.connection.setup.timeout.ms`).
    pub connect_timeout: Duration,
    /// The time without a response after which a connection is closed (`request.timeout.ms`).
    pub request_timeout: Duration,
    /// The timeout of a [`Call`](super::Operation::Call), including the wait for a connection.
    pub call_timeout: Duration,
    /// The backoff after a first failure; it doubles up to `retry_backoff_max` (`retry.backoff.ms`).
    pub retry_backoff: Duration,
    /// The maximum backoff (`retry.backoff.max.ms`).
    pub retry_backoff_max: Duration,
    /// The age at which metadata is refreshed (`metadata.max.age.ms`).
    pub metadata_age_max: Duration,
    /// Whether producing to a missing topic may create it.
    pub create_topics: bool,
    /// The settings that the application passes to [`AddProducer`](super::Operation::AddProducer).
    pub producer: ProducerConfig,
    /// Consumer settings.
    pub consumer: ConsumerConfig,
    /// The random seed for jitter and for the partitions of records without a key.
    pub seed: u64,
}

impl ClientConfig {
    /// Kafka's defaults, with these bootstrap servers.
    pub fn new(bootstrap: Vec<Address>) -> Self {
        assert!(!bootstrap.is_empty(), "a client must know somebody to ask");
        Self {
            bootstrap,
            client_id: "highwater".to_owned(),
            login: None,
            forwarded_for: Vec::new(),
            connect_timeout: Duration::from_secs(10),
            request_timeout: Duration::from_secs(30),
            call_timeout: Duration::from_secs(60),
            retry_backoff: Duration::from_millis(100),
            retry_backoff_max: Duration::from_secs(1),
            metadata_age_max: Duration::from_secs(300),
            create_topics: true,
            producer: ProducerConfig::default(),
            consumer: ConsumerConfig::default(),
            seed: 0,
        }
    }
}

/// When a record is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// When it is sent: the broker sends no response.
    None,
    /// When the leader has it.
    Leader,
    /// When every in-sync replica has it.
    All,
}

impl Acks {
    /// The value on the wire.
    pub fn code(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Leader => 1,
            Self::All => -1,
        }
    }
}

/// Producer settings.
#[derive(Clone, Debug)]
pub struct ProducerConfig {
    /// When a record is acknowledged (`acks`).
    pub acks: Acks,
    /// Whether the broker deduplicates retries (`enable.idempotence`). Requires [`Acks::All`].
    pub idempotent: bool,
    /// Chooses the partition of a record that names none.
    pub partitioner: Partitioner,
    /// How long a record waits for the partition that it names to appear in the metadata, before it fails.
    pub new_partition_wait: Duration,
    /// How long a batch waits for more records (`linger.ms`).
    pub linger: Duration,
    /// A batch that has reached this many bytes, before compression, is sent at once (`batch.size`).
    pub batch_bytes: usize,
    /// The maximum bytes of unacknowledged records (`buffer.memory`).
    pub buffer_bytes_max: usize,
    /// The largest request, unless one record alone is larger (`max.request.size`).
    pub request_bytes_max: usize,
    /// How batches are compressed (`compression.type`).
    pub compression: Compression,
    /// The maximum number of retries of a batch (`retries`).
    pub retries_max: u32,
    /// The time after which an unacknowledged record fails, once no attempt is in flight (`delivery.timeout.ms`).
    pub delivery_timeout: Duration,
    /// How long the broker may wait for its replicas (`request.timeout.ms` in the request itself).
    pub ack_timeout: Duration,
    /// If set, every record is part of a transaction. Requires idempotence.
    pub transactional: Option<TransactionalConfig>,
    /// Whether to request a latency breakdown of each produce request. Highwater brokers provide it.
    pub wants_parts: bool,
}

/// The settings of a transactional producer.
#[derive(Clone, Debug)]
pub struct TransactionalConfig {
    /// Starting a producer with this id fences all earlier producers with it (`transactional.id`).
    pub id: String,
    /// How long a transaction may be open (`transaction.timeout.ms`).
    pub timeout: Duration,
    /// Whether to bump the epoch with each transaction, if the cluster supports that (KIP-890).
    pub bumps_epochs: bool,
}

impl Default for ProducerConfig {
    fn default() -> Self {
        Self {
            acks: Acks::All,
            idempotent: true,
            partitioner: Partitioner::default(),
            new_partition_wait: Duration::ZERO,
            linger: Duration::from_millis(5),
            batch_bytes: 64 * 1024,
            buffer_bytes_max: 32 * 1024 * 1024,
            request_bytes_max: 1024 * 1024,
            compression: Compression::None,
            retries_max: u32::MAX,
            delivery_timeout: Duration::from_secs(120),
            ack_timeout: Duration::from_secs(30),
            transactional: None,
            wants_parts: false,
        }
    }
}

/// The policy for an offset that is out of range (`auto.offset.reset`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutOfRange {
    /// Reset to the log start offset.
    Earliest,
    /// Reset to the end of the log.
    Latest,
    /// Stop consuming the partition and report an error.
    Fail,
}

/// Consumer settings.
#[derive(Clone, Debug)]
pub struct ConsumerConfig {
    /// Which records are visible (`isolation.level`). By default only committed ones are, as in librdkafka.
    pub isolation: Isolation,
    /// The policy for an offset that is out of range (`auto.offset.reset`).
    pub out_of_range: OutOfRange,
    /// Whether to use incremental fetch sessions (KIP-227).
    pub fetch_sessions: bool,
    /// How long a broker may wait for `fetch_bytes_min` (`fetch.max.wait.ms`).
    pub fetch_wait_max: Duration,
    /// The bytes at which the broker responds without waiting (`fetch.min.bytes`).
    pub fetch_bytes_min: i32,
    /// The maximum bytes of one response, unless its first batch is larger (`fetch.max.bytes`).
    pub fetch_bytes_max: i32,
    /// The maximum bytes per partition in one response (`max.partition.fetch.bytes`).
    pub partition_bytes_max: i32,
}

impl Default for ConsumerConfig {
    fn default() -> Self {
        Self {
            isolation: Isolation::ReadCommitted,
            out_of_range: OutOfRange::Earliest,
            fetch_sessions: true,
            fetch_wait_max: Duration::from_millis(500),
            fetch_bytes_min: 1,
            fetch_bytes_max: 50 * 1024 * 1024,
            partition_bytes_max: 1024 * 1024,
        }
    }
}
