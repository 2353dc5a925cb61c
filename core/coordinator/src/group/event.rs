//! Group events, for logs and metrics.

use super::{GroupId, MemberId};

/// An event of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupEvent {
    /// A group is new, or its state, generation or member count has changed. After loading its log, a coordinator
    /// reports this once for every group that has or had members.
    Changed {
        /// The group.
        group: GroupId,
        /// Its new status.
        standing: Standing,
    },
    /// A rebalance begins.
    Rebalancing {
        /// The group.
        group: GroupId,
        /// Its generation or epoch so far.
        generation: i32,
        /// The reason.
        reason: Box<str>,
    },
    /// A member has left or was removed.
    MemberRemoved {
        /// The group.
        group: GroupId,
        /// The member.
        member: MemberId,
        /// The reason.
        reason: Box<str>,
    },
    /// A group's committed offset, from which its lag is computed. Reported at each commit, and again by each sweep for
    /// expired offsets.
    Committed {
        /// The group.
        group: GroupId,
        /// The topic.
        topic: Box<str>,
        /// The partition.
        partition: i32,
        /// The next offset to read.
        offset: i64,
    },
    /// A group and its offsets are gone.
    Removed {
        /// The group.
        group: GroupId,
    },
}

/// A summary of a group's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    /// Its protocol: `classic`, `consumer` or `share`.
    pub protocol: &'static str,
    /// Its state, as Kafka names it.
    pub state: &'static str,
    /// Its generation or epoch.
    pub generation: i32,
    /// How many members it has.
    pub members: usize,
}

/// The reason in [`GroupEvent::MemberRemoved`] for a member that sent no heartbeat in time.
pub const SESSION_EXPIRED: &str = "session timeout expired";
