//! The broker events that a fault can wait for. Each opens a window of a few milliseconds, which a fault at a random
//! time hardly ever hits.

use std::fmt;

use highwater_core::controller::quorum::{QuorumEvent, Role};
use highwater_core::event::Event;

use crate::disk::LogStep;

/// A broker event that triggers a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trigger {
    /// It begins to lead a partition.
    Leads,
    /// It begins to follow a leader.
    Follows,
    /// It has truncated a log.
    Truncates,
    /// It proposes a new member for an ISR.
    Proposes,
    /// It is that member.
    IsProposed,
    /// It has given up a log.
    DropsLog,
    /// It has opened a segment.
    Rolls,
    /// It is elected controller.
    Controls,
    /// It waits for the sync that precedes a truncation.
    PreparesCut,
    /// As a coordinator, it has appended the decision to commit or abort, which is not replicated yet.
    DecidesTransaction,
    /// As a coordinator, it sends transaction markers to another broker.
    SendsMarkers,
    /// Those markers are on their way to it.
    ReceivesMarkers,
    /// As a leader, it has appended a transaction marker, which is not replicated yet.
    AppendsMarker,
    /// As a coordinator, it has appended that a transaction has all its markers, which is not replicated yet.
    CompletesTransaction,
    /// It has begun a WAL write.
    WritesWal,
    /// It has requested a sync during its start.
    Recovers,
    /// As a follower, it has deleted old records.
    MovesLogStart,
    /// As a follower, it has deleted all records of a log in which a transaction is open.
    EmptiesLog,
    /// It has stored an object, which no committed pointer leads to yet.
    Uploads,
    /// It sends another broker a step of a restore point.
    TakesRestorePoint,
    /// One of its logs has taken a step that is not synced yet.
    Log(LogStep),
}

impl Trigger {
    /// All of them.
    pub const ALL: [Self; 26] = [
        Self::Leads,
        Self::Follows,
        Self::Truncates,
        Self::Proposes,
        Self::IsProposed,
        Self::DropsLog,
        Self::Rolls,
        Self::Controls,
        Self::PreparesCut,
        Self::DecidesTransaction,
        Self::SendsMarkers,
        Self::ReceivesMarkers,
        Self::AppendsMarker,
        Self::CompletesTransaction,
        Self::WritesWal,
        Self::Recovers,
        Self::MovesLogStart,
        Self::EmptiesLog,
        Self::Uploads,
        Self::TakesRestorePoint,
        Self::Log(LogStep::CreatesEndFile),
        Self::Log(LogStep::ReusesSpare),
        Self::Log(LogStep::TrimsOldContents),
        Self::Log(LogStep::RemovesEndFile),
        Self::Log(LogStep::FindsEndFile),
        Self::Log(LogStep::TruncatesLazily),
    ];

    /// The moment that an event of the core reports, if any.
    pub fn of(event: &Event) -> Option<Self> {
        match event {
            Event::BecameLeader { .. } => Some(Self::Leads),
            Event::BecameFollower { leader: Some(_), .. } => Some(Self::Follows),
            Event::ReplicaTruncated { .. } => Some(Self::Truncates),
            Event::ReplicaLeft { .. } | Event::ReplicaStartedOver { .. } => Some(Self::DropsLog),
            Event::SegmentRolled { .. } => Some(Self::Rolls),
            Event::Quorum(QuorumEvent::Standing(standing)) if standing.role == Role::Leader => Some(Self::Controls),
            _ => None,
        }
    }
}

/// As in a case file.
impl fmt::Display for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Self::Log(step) = self { write!(f, "{step:?}") } else { write!(f, "{self:?}") }
    }
}
