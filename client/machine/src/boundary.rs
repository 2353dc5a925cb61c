//! The inputs that a driver passes to a [`Client`](super::Client), and the effects that it performs.

use std::fmt;

use bytes::Bytes;
use highwater_base::Address;
use highwater_base::ids::{ConnectionId, Offset, PartitionIndex};
use highwater_base::limits::TOPIC_NAME_BYTES_MAX;
use highwater_base::time::WallMs;
use highwater_wire::ErrorCode;

use super::event::Event;
use super::operation::Operation;

/// An input to a client.
#[derive(Debug)]
pub enum Input {
    /// A connection attempt succeeded.
    Connected(ConnectionId),
    /// One whole response frame, without its length prefix (see [`FrameReader`](highwater_base::frame::FrameReader)).
    Frame(ConnectionId, Bytes),
    /// Part of a frame was sent or received, which restarts the connection's request timeout.
    Progress(ConnectionId),
    /// A connection was lost or could not be established, with the operating system's error. Its last input.
    Disconnected(ConnectionId, String),
    /// A request of the application.
    Operation(Operation),
    /// The deadline from `poll_timeout` has passed.
    Timeout,
}

/// What happens on a connection to a broker, which is named as in its [`Effect::Connect`].
#[derive(Debug)]
pub enum PeerInput {
    /// It is open.
    Connected,
    /// One whole response frame, without its length prefix.
    Frame(Bytes),
    /// Part of a frame has been sent or received.
    Progress,
    /// It is gone, or could not be made, with what the operating system said. Nothing follows.
    Disconnected(String),
}

impl PeerInput {
    /// The same as the input of a client.
    pub fn on(self, connection: ConnectionId) -> Input {
        match self {
            Self::Connected => Input::Connected(connection),
            Self::Frame(frame) => Input::Frame(connection, frame),
            Self::Progress => Input::Progress(connection),
            Self::Disconnected(reason) => Input::Disconnected(connection, reason),
        }
    }
}

/// One partition, by its topic's name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicPartition {
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub index: PartitionIndex,
}

impl TopicPartition {
    /// Partition `index` of `topic`.
    pub fn new(topic: impl Into<String>, index: PartitionIndex) -> Self {
        Self { topic: topic.into(), index }
    }

    /// Whether every request can encode the topic's name. The cluster may still reject the name.
    pub(super) fn has_valid_topic(&self) -> bool {
        is_topic_name(&self.topic)
    }
}

/// Whether requests can encode this topic name.
pub(super) fn is_topic_name(name: &str) -> bool {
    (1..=TOPIC_NAME_BYTES_MAX).contains(&name.len())
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// The position at which consuming starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// The log start offset.
    Earliest,
    /// The end of the log: only new records are consumed.
    Latest,
    /// A known offset.
    Offset(Offset),
    /// The first record with at least this timestamp, or the end of the log if all are older.
    Timestamp(WallMs),
}

/// The effects and events of a batch of inputs. The driver owns and reuses it.
#[derive(Debug, Default)]
pub struct Outbox {
    /// Operations on connections, to perform in this order.
    pub effects: Vec<Effect>,
    /// Events for the application, in causal order.
    pub events: Vec<Event>,
}

/// An operation on a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Connect, and report the result with [`Input::Connected`] or [`Input::Disconnected`].
    Connect {
        /// Identifies the attempt and the resulting connection. Never reused.
        connection: ConnectionId,
        /// The address to connect to.
        address: Address,
    },
    /// Send a whole request frame, length prefix included.
    Send {
        /// On which connection.
        connection: ConnectionId,
        /// The frame.
        frame: Bytes,
    },
    /// Close a connection or cancel an attempt. An [`Input::Disconnected`] for it is not needed, and is ignored.
    Close {
        /// The connection.
        connection: ConnectionId,
    },
}

/// The position of a produced record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Produced {
    /// The partition that was chosen.
    pub partition: PartitionIndex,
    /// Its offset. Unknown with `acks=0`, and for a duplicate whose offset the broker no longer remembers.
    pub offset: Option<Offset>,
    /// The broker's timestamp, where the topic has `message.timestamp.type=LogAppendTime`.
    pub log_append_time: Option<WallMs>,
}

/// Why a record was not acknowledged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}{}", if *.maybe_written { " (an earlier attempt may have been written)" } else { "" })]
pub struct ProduceError {
    /// The final error.
    pub reason: ProduceErrorReason,
    /// Whether the record may have been written despite the error (`info` rather than `fail` in a history).
    pub maybe_written: bool,
}

/// The reason why producing a record failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProduceErrorReason {
    /// The broker returned a non-retriable error.
    #[error("{code}{}{}", if .message.is_empty() { "" } else { ": " }, .message)]
    Refused {
        /// The error code.
        code: ErrorCode,
        /// The broker's error message, possibly empty.
        message: String,
    },
    /// `delivery_timeout` expired, the retries were exhausted, or the topic was recreated without the partition.
    #[error("not acknowledged in time; last error: {last}")]
    TimedOut {
        /// The last retriable error.
        last: String,
    },
    /// The producer's buffer (`buffer_bytes_max`) is full.
    #[error("the producer's buffer is full")]
    BufferFull,
    /// The topic has no such partition.
    #[error("partition {partition} does not exist; the topic has {count} partitions")]
    NoSuchPartition {
        /// The requested partition.
        partition: PartitionIndex,
        /// The topic's partition count.
        count: usize,
    },
    /// The broker and this client have no common version of a request.
    #[error("{0}")]
    Unsupported(String),
}

/// Why a partition cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConsumeError {
    /// The broker returned a non-retriable error.
    #[error("{0}")]
    Refused(ErrorCode),
    /// The offset is out of range, follows truncated records or belongs to a deleted topic of the same name, and the
    /// policy is [`OutOfRange::Fail`](super::OutOfRange::Fail).
    #[error("offset {0} is out of range")]
    OutOfRange(Offset),
    /// The fetched records are corrupt, or a restore of the cluster has lost records before the position: see
    /// [`Client::restored_end`](super::Client::restored_end).
    #[error("damaged records from offset {offset} on: {reason}")]
    Damaged {
        /// Where reading stopped.
        offset: Offset,
        /// What is wrong.
        reason: String,
    },
    /// The broker and this client have no common version of a request.
    #[error("{0}")]
    Unsupported(String),
}
