//! How a history keeps what happened: rows of numbers, and ranges of tables where a row is not long enough.

use super::{KeyId, MessageId, OperationId, Outcome, ProcessId, Topic, Verb};

/// One operation.
#[derive(Clone, Debug)]
pub struct Operation {
    pub(crate) process: ProcessId,
    pub(crate) detail: Detail,
    pub(crate) outcome: Outcome,
    /// The line of its invocation.
    pub(crate) invoked: u32,
    /// The line of its completion, or [`NEVER`].
    pub(crate) completed: u32,
    pub(super) invoked_at: i64,
    pub(super) completed_at: i64,
}

/// The line of an event that has not come.
pub(crate) const NEVER: u32 = u32::MAX;

/// What an operation was about: ranges of the history's tables.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Detail {
    Messages { sends: Span, reads: Span, polls: bool, is_final: bool },
    Assign { keys: Span, from_beginning: bool },
    Subscribe { keys: Span },
    Crash,
    Commit(Span),
    FetchOffsets(Span),
    Own(u32),
    Topic(u32),
    Share(u32),
}

/// A range of a table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Span {
    pub(super) start: u32,
    pub(super) end: u32,
}

impl Span {
    pub(crate) fn range(self) -> std::ops::Range<usize> {
        self.start as usize..self.end as usize
    }

    pub(crate) fn is_empty(self) -> bool {
        self.start == self.end
    }
}

/// A record that an operation has sent or read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    pub(super) offset: i64,
    pub(crate) message: MessageId,
    pub(crate) operation: OperationId,
}

impl Entry {
    /// The record's offset, if the client received one.
    pub(crate) fn offset(&self) -> Option<i64> {
        (self.offset >= 0).then_some(self.offset)
    }
}

pub(super) const UNKNOWN_OFFSET: i64 = -1;

/// An offset that a group has committed in a partition, or fetched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GroupOffset {
    pub(crate) group: KeyId,
    pub(crate) key: KeyId,
    pub(crate) offset: Option<i64>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Owned {
    pub(crate) group: KeyId,
    pub(crate) member: KeyId,
    pub(crate) epoch: i64,
    /// What the member owned at the invocation, and at the completion.
    pub(crate) request: Span,
    pub(crate) response: Span,
}

#[derive(Clone, Debug)]
pub(crate) struct TopicOperation {
    pub(crate) topic: KeyId,
    pub(crate) verb: Verb,
    pub(crate) request: Topic<'static>,
    pub(crate) response: Option<Topic<'static>>,
}

impl Operation {
    /// How it ended.
    pub fn outcome(&self) -> Outcome {
        self.outcome
    }

    /// The line after which it has certainly happened, or [`NEVER`].
    pub(crate) fn ended(&self) -> u32 {
        if self.outcome == Outcome::Ok { self.completed } else { NEVER }
    }

    /// When it was invoked, in nanoseconds, if the history has times.
    pub(crate) fn invoked_at(&self) -> i64 {
        self.invoked_at
    }

    pub(crate) fn completed_at(&self) -> i64 {
        self.completed_at
    }
}
