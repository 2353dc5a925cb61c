//! Membership of a classic group.
//!
//! A `group` talks to its coordinator through a `link`. Its owner is the application after an
//! [`Operation::Join`](crate::Operation::Join), and a `subscriber` after a [`Subscribe`](crate::Operation::Subscribe).
//!
//! Sources: KIP-62 (rebalance timeout), KIP-394 (a member id before the first join), KIP-429 (cooperative rebalances),
//! KIP-345 (static members).
//! Deliberately absent: the protocol of KIP-848.

mod assigning;
mod assignor;
mod commits;
mod group;
mod link;
mod membership;
mod offset_fetches;
mod requests;
mod sticky;
mod subscriber;
mod subscription;

use highwater_wire::ErrorCode;

pub use self::assignor::Assignor;
pub(super) use self::membership::{Context, Member};

/// The reason why a client left its group involuntarily, or without its last commit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MemberError {
    /// The coordinator returned a non-retriable error.
    #[error("{0}")]
    Refused(ErrorCode),
    /// No coordinator was reachable in time.
    #[error("the group coordinator cannot be reached; last error: {0}")]
    TimedOut(String),
    /// The client left, but its last commit failed, so other members will process those records again.
    #[error("the group rebalanced before the last offsets were committed; other members will read those records again")]
    NotCommitted,
    /// A request cannot be encoded, or the coordinator or another member sent an invalid message.
    #[error("{0}")]
    Malformed(String),
}
