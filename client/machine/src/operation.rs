//! The operations that a driver passes to [`Client::operate`](super::Client::operate), and the events that follow.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_base::ids::{CommandId, LeaderEpoch, Offset, PartitionIndex, TopicId};
use highwater_base::time::WallMs;

use super::boundary::{Command, Completion, Effect, Outbox, ProduceError, TopicPartition};
use super::config::ProducerConfig;
use super::member::{Assignor, MemberError};
use super::packed::PackedRecords;
use super::partitioner::Partitioner;
use super::share::{ShareEvent, ShareOperation};
use super::transaction::{GroupOffsets, TransactionError, TransactionStep};

/// What the application requests.
#[derive(Debug)]
#[non_exhaustive]
pub enum Operation {
    /// Any command. Its results are [`Event::Completion`]s.
    Command(Command),
    /// Choose the partitioner of [`Command::Produce`]. Topics that have had a record keep theirs.
    SetPartitioner(Partitioner),
    /// Create a producer that shares the client's connections and metadata.
    AddProducer {
        /// Chosen by the application, and never reused.
        producer: ProducerHandle,
        /// Its settings.
        config: ProducerConfig,
    },
    /// Drop a producer at once. Its pending work gets no events, and its open transaction stays open.
    RemoveProducer(ProducerHandle),
    /// Make an added producer report where its records are, with [`Event::Appended`].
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
    /// Report no records of these partitions until `Resume`. A pause outlasts a seek, but not an `Unassign`.
    Pause(Vec<TopicPartition>),
    /// Fetch these partitions again, from after the last record that was reported.
    Resume(Vec<TopicPartition>),
    /// Stop or resume sending fetches. Those in flight still deliver their records.
    SuspendFetching(bool),
    /// Send fetches until one delivers records, and then none before the next `AllowFetch`. The application can thus
    /// pause a partition whose buffer has become full before it is fetched again.
    #[doc(hidden)]
    AllowFetch,
    /// Let the brokers hold the next fetches for at most this long, if `fetch_wait_max` is longer.
    #[doc(hidden)]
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
    /// A subscriber commits only for partitions that it owns, and reports [`MemberError::NotCommitted`] if there were
    /// others. A member that has no generation, as after [`Event::Lost`], commits nothing.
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
    /// Name the leader epoch that was stored with an offset, in the same call as its [`Command::Assign`] and after it.
    /// The offset is then validated if the cluster has been [restored](crate::restore) since.
    SetPositionEpoch(TopicPartition, LeaderEpoch),
}

/// The result of an operation, or a change in the client's group.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Event {
    /// The result of a command, or an event of a consumed partition.
    Completion(Completion),
    /// After an [`Operation::ReportOffsets`]: consecutive records of a `Produce` are acknowledged. These events come in
    /// any order before [`Event::Produced`], and are missing for records whose offsets the broker did not report.
    Appended {
        /// The operation's id.
        id: CommandId,
        /// The records' partition.
        partition: TopicPartition,
        /// Their offsets.
        offsets: Range<Offset>,
    },
    /// Every record of an [`Operation::Produce`] is acknowledged or has failed.
    Produced {
        /// The operation's id.
        id: CommandId,
        /// The offset after the last record in each partition where the broker reported it; or the first error, with
        /// `maybe_written` if any of the records may be in the log.
        outcome: Result<BTreeMap<TopicPartition, Offset>, ProduceError>,
    },
    /// The result of an [`Operation::Transact`].
    Transacted {
        /// The producer.
        producer: ProducerHandle,
        /// The result.
        outcome: Result<(), TransactionError>,
    },
    /// After a `Join`: the member must [`Rejoin`](Operation::Rejoin). Heartbeats go on until it does.
    RebalanceNeeded,
    /// After a `Join`: this member leads the generation, and must [`Sync`](Operation::Sync).
    Elected {
        /// The generation.
        generation: i32,
        /// Each member's id and metadata.
        members: Vec<(String, Bytes)>,
    },
    /// After a `Join`: a rebalance has finished.
    Synced {
        /// The generation.
        generation: i32,
        /// Whether this member leads it.
        is_leader: bool,
        /// What the leader has assigned to this member.
        assignment: Bytes,
    },
    /// All that the member owned may have other owners. A subscriber's partitions are unassigned.
    ///
    /// The coordinator has expelled it, or has confirmed no request that was sent within the last session timeout. A
    /// JoinGroup or SyncGroup may wait for the rebalance timeout. The client joins again as a new member.
    ///
    /// A subscriber also reports it if its group changes to an eager assignor, which moves its partitions at once.
    Lost {
        /// For the log.
        reason: String,
    },
    /// After a `Subscribe`: a rebalance has finished. Nothing is fetched before [`Command::Assign`].
    Assigned {
        /// The newly owned partitions, possibly none, with the group's committed offsets.
        partitions: Vec<(TopicPartition, Option<Offset>)>,
    },
    /// After a `Subscribe`: partitions are unassigned, and stay owned until [`Operation::Release`].
    Revoking {
        /// No later event has their records.
        partitions: Vec<TopicPartition>,
    },
    /// The result of an [`Operation::CommitOffsets`].
    OffsetsCommitted {
        /// The operation's id.
        id: CommandId,
        /// The result.
        outcome: Result<(), MemberError>,
    },
    /// The result of an [`Operation::FetchOffsets`].
    OffsetsFetched {
        /// The operation's id.
        id: CommandId,
        /// The offsets of the partitions that have one.
        outcome: Result<BTreeMap<TopicPartition, Offset>, MemberError>,
    },
    /// The client is no longer in its group: after [`Operation::Leave`], or because of a permanent error.
    Left(Result<(), MemberError>),
    /// The result of an [`Operation::Share`].
    Share(ShareEvent),
}

/// The effects and events of a batch of inputs. The driver owns and reuses it.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Output {
    /// Operations on connections, to perform in this order.
    pub effects: Vec<Effect>,
    /// Events for the application, in causal order.
    pub events: Vec<Event>,
}

/// The application's name for one of a client's producers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProducerHandle(pub u64);

/// A record of an [`Operation::Produce`].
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
#[non_exhaustive]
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
        }
    }
}

/// The topics of a subscription. New topics and partitions are noticed within `metadata_age_max`.
#[derive(Clone)]
#[non_exhaustive]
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

/// Merges events with the completions of an [`Outbox`], in the order in which both arise.
#[derive(Debug, Default)]
pub(super) struct Events(Vec<Event>);

impl Events {
    pub fn push(&mut self, event: Event, out: &mut Outbox) {
        self.0.extend(out.completions.drain(..).map(Event::Completion));
        self.0.push(event);
    }

    pub fn drain_into(&mut self, events: &mut Vec<Event>, out: &mut Outbox) {
        events.append(&mut self.0);
        events.extend(out.completions.drain(..).map(Event::Completion));
    }
}
