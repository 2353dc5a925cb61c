//! The group coordinator: membership, assignments and committed offsets.
//!
//! [`GroupCoordinator`] is a decide/apply state machine over one partition of `__consumer_offsets`, in Kafka's record
//! format. The log holds the durable state: offsets, and the last complete state of each group. A failover may lose the
//! soft state: joins in progress, deadlines and waiting requests. A waiting request keeps its
//! [`Origin`](highwater_metadata::replicated::Origin) in the soft state, and a later decision responds to it.
//!
//! Invariants, asserted by [`GroupCoordinator::check`]:
//! * Every classic group has a record in the log, and equals that record unless it is rebalancing.
//! * A group uses one protocol.
//! * Every member has a session deadline, unless it has a waiting request.
//! * Applying the records of all decisions to a new coordinator gives the same durable state.
//!
//! Sources: KIP-62, KIP-211 (offset expiry), KIP-345, KIP-394, KIP-496, KIP-848, and the behaviour of Kafka 4.3.
//! Deliberately absent: streams groups.

mod absence;
mod classic;
mod consumer;
mod dispatch;
mod draft;
mod event;
mod groups;
mod known;
mod machine;
mod offsets;
mod request;
mod share;
#[cfg(test)]
mod tests;
mod timers;

use std::sync::Arc;
use std::time::Duration;

pub use event::{GroupEvent, SESSION_EXPIRED, Standing};
use highwater_wire::{Uuid, text};
pub use known::KnownGroups;
pub use machine::GroupCoordinator;
pub use request::{Client, CommitKind, GroupCall, GroupClientRequest, GroupRequest, GroupResponse};
pub use share::{SHARE_PROTOCOL, ShareCall, SharePosition, ShareReply, StartRequests};

/// A group's name.
pub type GroupId = Arc<str>;

/// A member's id: unique for as long as the coordinator remembers it.
pub type MemberId = Arc<str>;

/// The maximum length of the client id or instance id within a member id, which must fit a wire string.
const MEMBER_NAME_BYTES_MAX: usize = 1024;

/// A new id for a member of this name. It is UTF-8, because the group's leader reads it too.
fn member_id(name: &str, entropy: u128) -> MemberId {
    let name = text::to_lossy(name);
    let end = name.floor_char_boundary(MEMBER_NAME_BYTES_MAX);
    let id = Uuid(entropy).0;
    let part = |shift: u32, digits: u32| id >> shift & ((1 << (4 * digits)) - 1);
    let uuid =
        format!("{:08x}-{:04x}-{:04x}-{:04x}-{:012x}", part(96, 8), part(80, 4), part(64, 4), part(48, 4), part(0, 12));
    format!("{}-{uuid}", &name[..end]).into()
}

/// Converts a timeout from a request. A negative one becomes zero.
fn millis(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}
