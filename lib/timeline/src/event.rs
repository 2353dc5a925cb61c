//! What a timeline consists of.

/// A lane of a [`Timeline`](super::Timeline).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LaneId(pub(super) usize);

/// One row of the page: a broker, a client, or the whole cluster.
#[derive(Clone, Debug)]
pub struct Lane {
    /// The lane's label.
    pub name: String,
    /// What the lane belongs to.
    pub of: Who,
}

/// Whose lane it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Who {
    /// The whole cluster.
    World,
    /// A broker.
    Broker,
    /// A client.
    Client,
}

/// Something that happened.
#[derive(Clone, Debug)]
pub struct Event {
    /// When, in nanoseconds since the run began.
    pub at: u64,
    /// When it was over; `None` if it was not yet.
    pub until: Option<u64>,
    /// The lane that it belongs to.
    pub lane: LaneId,
    /// Its kind.
    pub kind: Kind,
    /// A short sentence without its subject, which is the lane: `loses power`.
    pub text: String,
    /// The partitions that it is about; none if it concerns all.
    pub subjects: Vec<String>,
    /// The lane that a message goes to.
    pub other: Option<LaneId>,
    /// The outcome of an operation.
    pub result: Option<Outcome>,
}

/// What an event is, which decides how it is drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A phase of the whole run.
    Phase,
    /// An injected fault: of the network, a disk or a clock.
    Fault,
    /// A broker is down.
    Down,
    /// A broker is the active controller.
    Controller,
    /// A broker leads a partition.
    Leads,
    /// A broker follows the leader of a partition.
    Follows,
    /// The ISR of a partition changes.
    IsrChange,
    /// A log is truncated to where it matches its leader's.
    Truncation,
    /// A high watermark or the end of a log has moved.
    Watermark,
    /// An fsync.
    Sync,
    /// A request or a response.
    Message,
    /// A client operation.
    Operation,
    /// Anything else that is worth knowing.
    Note,
}

/// The outcome of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It was done.
    Ok = 1,
    /// It certainly was not.
    Failed = 2,
    /// It may have been.
    Unclear = 3,
}

/// A property that does not hold.
#[derive(Clone, Debug)]
pub struct Violation {
    /// When that was noticed.
    pub at: u64,
    /// What is wrong, in a few words: `Idempotence is violated`, or the name of an anomaly.
    pub property: String,
    /// What the property guarantees, for a reader who does not know it.
    pub meaning: String,
    /// What shows that it does not hold.
    pub witness: String,
    /// Further details, for a reader who knows the code.
    pub details: String,
    /// Whom it concerns.
    pub lanes: Vec<LaneId>,
    /// The partitions that it concerns.
    pub subjects: Vec<String>,
}

impl Lane {
    pub(super) fn class(&self) -> &'static str {
        match self.of {
            Who::World => "world",
            Who::Broker => "broker",
            Who::Client => "client",
        }
    }
}

impl Event {
    /// Something that happens to a lane at one moment.
    pub fn moment(at: u64, lane: LaneId, kind: Kind, text: impl Into<String>) -> Self {
        Self { until: Some(at), ..Self::lasting_from(at, lane, kind, text) }
    }

    /// Something that begins and lasts.
    pub fn lasting_from(at: u64, lane: LaneId, kind: Kind, text: impl Into<String>) -> Self {
        Self { at, until: None, lane, kind, text: text.into(), subjects: Vec::new(), other: None, result: None }
    }

    /// The same, about these partitions.
    #[must_use]
    pub fn about(self, subjects: impl IntoIterator<Item = String>) -> Self {
        Self { subjects: subjects.into_iter().collect(), ..self }
    }

    pub(super) fn lasting(&self, ends_at: u64) -> u64 {
        self.until.unwrap_or(ends_at).saturating_sub(self.at)
    }
}

impl Kind {
    /// All of them, in their order.
    pub(super) const ALL: [Self; 13] = [
        Self::Phase,
        Self::Fault,
        Self::Down,
        Self::Controller,
        Self::Leads,
        Self::Follows,
        Self::IsrChange,
        Self::Truncation,
        Self::Watermark,
        Self::Sync,
        Self::Message,
        Self::Operation,
        Self::Note,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Phase => "phase",
            Self::Fault => "fault",
            Self::Down => "down",
            Self::Controller => "controller",
            Self::Leads => "leads",
            Self::Follows => "follows",
            Self::IsrChange => "isr",
            Self::Truncation => "truncation",
            Self::Watermark => "watermark",
            Self::Sync => "sync",
            Self::Message => "message",
            Self::Operation => "operation",
            Self::Note => "note",
        }
    }
}
