//! What an application requests of a [`Client`](super::Client).

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_base::ids::{CommandId, LeaderEpoch, Offset, PartitionIndex, TopicId};
use highwater_base::time::WallMs;
use highwater_wire::AnyRequest;

use super::boundary::{Position, TopicPartition};
use super::calls::Target;
use super::config::ProducerConfig;
#[cfg(doc)]
use super::event::Event;
use super::member::Assignor;
use super::packed::PackedRecords;
use super::share::ShareOperation;
use super::transaction::{GroupOffsets, TransactionStep};

/// What the application requests.
#[derive(Debug)]
pub enum Operation {
    /// Send any request; ends in [`Event::Answered`].
    Call {
        /// Returned in the event.
        id: CommandId,
        /// The broker to send it to.
        target: Target,
        /// The request.
        request: Box<AnyRequest>,
    },
    /// Create a producer that shares the client's connections and metadata.
    AddProducer {
        /// Chosen by the application, and never reused.
        producer: ProducerHandle,
        /// Its settings.
        config: ProducerConfig,
    },
    /// Drop a producer at once. Its pending work gets no events, and its open transaction stays open.
    RemoveProducer(ProducerHandle),
    /// Make a producer report where its records are, with [`Event::Appended`].
    ReportOffsets(ProducerHandle),
    /// Append records, in order within each partition; ends in one [`Event::Produced`].
    ///
    /// All are refused if the producer's buffer is too full for them, unless it is empty. Records that arrive during a
    /// step of a transaction are refused too, and a commit that has not begun then becomes an abort.
    Produce {
        /// The producer.
        producer: ProducerHandle,
        /// Returned in the event.
        id: CommandId,
        /// Any number of records.
        records: Vec<OutgoingRecord>,
    },
    /// Like [`Produce`](Self::Produce), and cheaper for small records that name their partitions.
    #[doc(hidden)]
    ProducePacked { producer: ProducerHandle, id: CommandId, records: PackedRecords },
    /// Append a record that needs an outcome of its own; ends in [`Event::RecordProduced`].
    ProduceRecord {
        /// The producer.
        producer: ProducerHandle,
        /// Returned in the event. No pending `Produce` may have it.
        id: CommandId,
        /// The record.
        record: OutgoingRecord,
    },
    /// Start, commit or abort; ends in [`Event::Transacted`]. A commit waits for the records before it.
    Transact {
        /// A producer with a transactional id.
        producer: ProducerHandle,
        /// The step.
        step: TransactionStep,
    },
    /// Like [`Transact`](Self::Transact) with a commit of offsets, each of which is stored with `metadata`.
    CommitTransaction {
        /// A producer with a transactional id.
        producer: ProducerHandle,
        /// The offsets.
        offsets: GroupOffsets,
        /// The metadata of the partitions that have any.
        metadata: BTreeMap<TopicPartition, String>,
    },
    /// Consume a partition from a position until `Unassign`. Assigning it again seeks to the new position.
    Assign {
        /// The partition.
        partition: TopicPartition,
        /// The start position.
        from: Position,
    },
    /// Stop consuming a partition.
    Unassign(TopicPartition),
    /// Report no records of these partitions until `Resume`. A pause outlasts a seek, but not an `Unassign`.
    Pause(Vec<TopicPartition>),
    /// Fetch these partitions again, from after the last record that was reported.
    Resume(Vec<TopicPartition>),
    /// Stop or resume sending fetches. Those in flight still deliver their records.
    SuspendFetching(bool),
    /// Send fetches until one delivers records, and then none before the next `AllowFetch`. The application can thus
    /// pause a partition whose buffer has become full before it is fetched again.
    AllowFetch,
    /// Let the brokers hold the next fetches for at most this long, if `fetch_wait_max` is longer.
    LimitFetchWait(Option<Duration>),
    /// Join a group with the application's own protocol and assignor. A client is in one group at a time.
    Join {
        /// The group.
        group: GroupConfig,
        /// The protocol type, which all members share.
        protocol_type: String,
        /// The name of the assignor.
        protocol_name: String,
        /// What the leader is told about this member.
        metadata: Bytes,
    },
    /// Reply to [`Event::RebalanceNeeded`], or start a rebalance. A rebalance in progress ends first, and if it
    /// succeeds, `RebalanceNeeded` asks for newer metadata.
    Rejoin {
        /// What the leader is told about this member.
        metadata: Bytes,
    },
    /// Reply to [`Event::Elected`]. Ignored if that generation is over.
    Sync {
        /// The generation of the event.
        generation: i32,
        /// Each member's id and assignment.
        assignments: Vec<(String, Bytes)>,
    },
    /// Join a consumer group with the [`assignors`](GroupConfig::assignors) of its configuration.
    Subscribe {
        /// The group.
        group: GroupConfig,
        /// The topics.
        topics: Topics,
    },
    /// Reply to [`Event::Revoking`]: the partitions may go to other members.
    Release,
    /// Commit offsets as a member; ends in [`Event::OffsetsCommitted`] within `call_timeout`.
    ///
    /// A subscriber commits only for partitions that it owns, and reports
    /// [`NotCommitted`](super::MemberError::NotCommitted) if there were others. A member that has no generation, as
    /// after [`Event::Lost`], commits nothing.
    CommitOffsets {
        /// Returned in the event.
        id: CommandId,
        /// The first unprocessed offset of each partition.
        offsets: BTreeMap<TopicPartition, Offset>,
    },
    /// Like [`CommitOffsets`](Self::CommitOffsets), but fails for a partition that does not exist. With an id for each
    /// topic, and a coordinator that has OffsetCommit v10, it also fails for a topic that was created again.
    CommitOffsetsById {
        /// Returned in the event.
        id: CommandId,
        /// The first unprocessed offset of each partition.
        offsets: BTreeMap<TopicPartition, Offset>,
        /// The ids of their topics, from [`position_topic_id`](super::Client::position_topic_id).
        topic_ids: BTreeMap<String, TopicId>,
    },
    /// Read the group's committed offsets, once no open transaction has any of them; ends in
    /// [`Event::OffsetsFetched`] within `call_timeout`.
    FetchOffsets {
        /// Returned in the event.
        id: CommandId,
        /// Any partitions.
        partitions: Vec<TopicPartition>,
    },
    /// Commit and fetch a group's offsets without joining it. Commits are rejected while the group has members.
    Attach(GroupConfig),
    /// End a `Join`, `Subscribe` or `Attach` in any phase, after the pending commits; ends in [`Event::Left`] within
    /// seconds.
    Leave,
    /// An operation of the share consumer. Its results are [`Event::Share`]s.
    Share(ShareOperation),
    /// Name the leader epoch that was stored with an offset, in the same call as its [`Assign`](Self::Assign) and after
    /// it. The offset is then validated if the cluster has been [restored](crate::restore) since.
    SetPositionEpoch(TopicPartition, LeaderEpoch),
}

/// The application's name for one of a client's producers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProducerHandle(pub u64);

/// A record to produce.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OutgoingRecord {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition. With `None` it is chosen by the key's hash, or at random if there is no key.
    pub partition: Option<PartitionIndex>,
    /// The record's timestamp; `None` means the current time.
    pub timestamp: Option<WallMs>,
    /// Its key.
    pub key: Option<Bytes>,
    /// Its value; `None` is a tombstone in a compacted topic.
    pub value: Option<Bytes>,
    /// Its headers, in order.
    pub headers: Vec<(String, Option<Bytes>)>,
}

/// A group, and the timeouts of a membership in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// `group.id`.
    pub group: String,
    /// The time without a heartbeat after which the coordinator removes the member (`session.timeout.ms`).
    pub session_timeout: Duration,
    /// The interval between heartbeats (`heartbeat.interval.ms`).
    pub heartbeat_interval: Duration,
    /// How long a rebalance waits for the members to rejoin (`rebalance.timeout.ms`).
    pub rebalance_timeout: Duration,
    /// Makes the member static (`group.instance.id`, KIP-345). It sends no LeaveGroup, so a successor with this id gets
    /// its assignment without a rebalance. A member that is replaced ends with `FENCED_INSTANCE_ID`.
    pub instance_id: Option<String>,
    /// The assignors that a subscriber offers, the preferred one first (`partition.assignment.strategy`).
    pub assignors: Vec<Assignor>,
    /// The member ends with `TimedOut` when its requests have failed for this long. With `None` it retries for ever.
    pub retry_timeout: Option<Duration>,
}

impl GroupConfig {
    /// The defaults of a Kafka Connect worker: a session of 10 s, heartbeats every 3 s, and 60 s for a rebalance.
    pub fn new(group: impl Into<String>) -> Self {
        Self {
            group: group.into(),
            session_timeout: Duration::from_secs(10),
            heartbeat_interval: Duration::from_secs(3),
            rebalance_timeout: Duration::from_secs(60),
            instance_id: None,
            assignors: vec![Assignor::CooperativeSticky],
            retry_timeout: None,
        }
    }

    /// The same timeouts with only the `range` assignor, which the consumers of all clients offer by default. Every
    /// rebalance then revokes all partitions, and each [`Event::Assigned`] has the whole assignment.
    pub fn eager(group: impl Into<String>, retry_timeout: Duration) -> Self {
        Self { assignors: vec![Assignor::Range], retry_timeout: Some(retry_timeout), ..Self::new(group) }
    }
}

/// The topics of a subscription. New topics and partitions are noticed within `metadata_age_max`.
#[derive(Clone)]
pub enum Topics {
    /// These. While this member leads its group, it looks for missing ones every second.
    Named(Vec<String>),
    /// All whose name passes this test, except internal topics.
    Matching(Arc<dyn Fn(&str) -> bool + Send + Sync>),
}

impl fmt::Debug for Topics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Named(names) => f.debug_tuple("Named").field(names).finish(),
            Self::Matching(_) => f.debug_tuple("Matching").finish_non_exhaustive(),
        }
    }
}
