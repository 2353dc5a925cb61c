//! The offsets of one partition that a consumer reads.

use highwater_base::ids::{CommandId, Offset, TopicId};
use highwater_client_machine::Position;

use crate::typed::aborts::AbortCount;

#[derive(Debug, Default)]
pub(super) struct Partition {
    /// Whether the group has assigned it, rather than the application.
    pub is_owned: bool,
    pub feed: Feed,
    pub validity: Validity,
    /// The topic that the offsets belong to, once a fetch has succeeded.
    pub topic_id: Option<TopicId>,
    /// Where the session was last asked to read.
    pub start: Option<Position>,
    /// Where the application goes on; `None` while that is looked up.
    pub position: Option<Offset>,
    /// Whether the application has chosen a position, which a commit then waits for.
    pub is_sought: bool,
    /// The offset to commit, until the group is known to have it.
    pub stored: Option<Offset>,
    /// An offset that the application has stored while `topic_id` was unknown, with the topic of its record.
    pub unverified: Option<(TopicId, Offset)>,
    /// The last commit that has `stored`.
    pub commit: Option<CommandId>,
    pub uncommitted: Option<Uncommitted>,
}

/// Whether the session delivers the partition's records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Feed {
    /// It does not, until a seek.
    #[default]
    Stopped,
    /// The session has yet to get the new position, so its records are of the old one.
    Seeking,
    Reading,
    /// The partition was not found, and is tried again at the next tick.
    Retrying,
    /// The position depends on the group's committed offset, which this operation fetches.
    LookingUp(CommandId, Lookup),
    /// It is owned only until the application has seen its revocation.
    Revoked,
}

/// Why a committed offset is fetched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lookup {
    /// To start there.
    Start,
    /// To learn whether a transaction has committed the records from `first` to `end`.
    Transaction { first: Offset, end: Option<Offset> },
}

/// Whether the offsets have a meaning in the present topic of this name. Only then are they committed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Validity {
    #[default]
    Valid,
    /// A broker does not know the partition: it lags, or the topic was deleted.
    Missing,
    /// The position is reset when the application has taken the records that were fetched before.
    OutOfRange,
}

/// The records that the application has got since its last commit.
#[derive(Clone, Copy, Debug)]
pub(super) struct Uncommitted {
    pub first: Offset,
    /// When it got the first of them, or last chose the position itself.
    pub since: AbortCount,
}

impl Partition {
    pub fn store(&mut self, offset: Option<Offset>) {
        self.stored = offset;
        self.unverified = None;
        self.commit = None;
    }

    pub fn move_to(&mut self, position: Offset, stores_offsets: bool) {
        self.position = Some(position);
        if stores_offsets {
            self.store(Some(position));
        }
    }

    /// Whether the session is looking up the position.
    pub fn awaits_position(&self) -> bool {
        self.position.is_none() && matches!(self.feed, Feed::Seeking | Feed::Reading)
    }

    /// Moves past a record that the application gets.
    pub fn advance(&mut self, record: Offset, stores_offsets: bool) {
        self.uncommitted.get_or_insert_with(|| Uncommitted { first: record, since: AbortCount::now() });
        self.move_to(record.advanced(1), stores_offsets);
    }

    /// Forgets what belongs to a position that was out of range, since the topic may be a new one.
    pub fn forget_topic(&mut self) {
        self.validity = Validity::Valid;
        self.topic_id = None;
        self.uncommitted = None;
    }

    /// Notes a commit of the application's own offset. The group then lacks the position, and has passed an older mark.
    pub fn note_chosen(&mut self, offset: Offset, stores_offsets: bool) {
        if stores_offsets {
            self.store(self.position);
        } else if self.stored.is_some_and(|marked| marked < offset) {
            self.store(Some(offset));
        }
    }

    pub fn note_committed(&mut self, offset: Offset) {
        if self.position == Some(offset) {
            self.uncommitted = None;
        }
        if let Some(uncommitted) = &mut self.uncommitted {
            uncommitted.first = offset;
        }
    }
}
