//! Redrive: makes the records that a share group's dead letters name available to that group again.
//!
//! The position in the dead-letter topic is stored as the start offsets of another share group, `GROUP.redrive`. Unlike
//! committed offsets, those do not expire. A group without such a topic needs no position: a redrive consumes the letters
//! that the brokers keep for it.
//!
//! Invariants:
//! * The stored position never passes a letter whose record has no outcome.
//! * A letter whose record is gone has an outcome only if its copy was produced, or the caller has given it up.
//! * Letters are sent in their order, so the position also describes a run that has failed or was stopped.
//! * A run ends at the offsets that it found at its start, even if its records fail again meanwhile.
//! * Memory does not grow with the number of letters.
//!
//! Source: KIP-1191 (headers). Deliberately absent: a lock against concurrent runs.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod cluster;
mod kept;
mod letters;
mod log;
mod run;

use std::time::Duration;

use highwater_base::time::WallMs;
use highwater_client_machine::{CallError, Target, TopicPartition};
use highwater_client_session::Timer;
use highwater_wire::{AnyRequest, ErrorCode, RequestMessage};
use serde::Serialize;

pub use self::letters::Scan;
pub use self::run::run;

/// The group configuration key that names the dead-letter topic.
pub const TOPIC_KEY: &str = "errors.deadletterqueue.topic.name";

/// What to redrive, and how.
#[derive(Clone, Copy, Debug)]
pub struct Options<'a> {
    /// The share group.
    pub group: &'a str,
    /// Only counts. Unfinished records then count as redriven, since only a redrive reveals them.
    pub is_dry_run: bool,
    /// Ignores the stored position.
    pub from_beginning: bool,
    /// If set, the copy of a deleted record is produced to its topic again, with this timestamp.
    pub copies_at: Option<WallMs>,
    /// Passes over the letters of deleted records that cannot be delivered, instead of failing.
    pub skips_deleted: bool,
    /// How long requests are retried without progress.
    pub timeout: Duration,
}

/// The group's letters so far, by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Report {
    /// The record, or its copy, is available again.
    pub redriven: u64,
    /// The group has not finished the record, so nothing has changed.
    pub unfinished: u64,
    /// The record, or its topic, has been deleted.
    pub deleted: u64,
    /// An earlier letter of this run names the same record.
    pub duplicates: u64,
    /// The letter is malformed, or names a partition in which the group has no offset.
    pub invalid: u64,
}

/// The connections and the clock of a run.
pub trait Driver: Timer {
    /// Sends a request and waits for its response.
    fn call<R>(&mut self, target: Target, request: R) -> impl Future<Output = Result<R::Response, Cause>>
    where
        R: RequestMessage + Into<AnyRequest>;

    /// Passes a partition's records to a scan until it is complete: from its position, or from the log start offset if
    /// that is higher, and with `read_uncommitted`.
    fn read(&mut self, partition: &TopicPartition, scan: &mut Scan<'_>) -> impl Future<Output = Result<(), Cause>>;

    /// Shows the progress between requests. Returns whether the run shall continue.
    fn report(&mut self, report: &Report) -> impl Future<Output = bool>;
}

/// Why a run has ended early.
#[derive(Debug, thiserror::Error)]
#[error("cannot {action}: {cause}")]
pub struct RedriveError {
    /// The step that has failed, beginning with a verb.
    pub action: String,
    /// The reason.
    pub cause: Cause,
}

/// Why a step has failed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    /// A broker has returned an error code.
    #[error("{0}")]
    Rejected(ErrorCode),
    /// A request has no response.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The leader takes no more records for now.
    #[error(
        "the group has share.partition.max.unfinished.records there, or the record waits for another dead letter; let \
         its consumers catch up, and redrive again"
    )]
    Busy,
    /// The record is gone, and the run may not produce its copy.
    #[error(
        "its record has been deleted. `highwater group redrive` with --from-copies produces the letter's copy to the \
         topic again, for all its readers, and with --skip-deleted gives the letter up"
    )]
    Deleted,
    /// The group has letters that are not in its dead-letter topic.
    #[error(
        "{0} more are not in the dead-letter topic yet. The brokers write them at the group's next fetch, so start a \
         consumer, and redrive again; `highwater cluster health` says if the topic is unusable"
    )]
    Unwritten(i64),
    /// A partition of the dead-letter topic begins after the position.
    #[error(
        "the letters below offset {1} of {0} were deleted before a redrive had read them, and some may have been this \
         group's. `highwater group redrive` with --from-beginning redrives those that are left"
    )]
    LettersDeleted(TopicPartition, i64),
    /// The record is gone, and its copy cannot take its place.
    #[error("its record has been deleted, and {0}. The letter stays unread, unless --skip-deleted gives it up")]
    NoCopy(&'static str),
    /// The copy would go to a topic in which the group has no offset.
    #[error("the group has not read the new topic {0} yet; start a consumer, and redrive again")]
    UnreadTopic(String),
    /// The driver has asked to stop.
    #[error("the redrive was interrupted")]
    Stopped,
    /// Anything else. It is not retried.
    #[error("{0}")]
    Other(String),
}

impl Cause {
    fn is_retriable(&self) -> bool {
        match self {
            // The leader has just learned of a reset.
            Self::Rejected(ErrorCode::InvalidRecordState) => true,
            Self::Rejected(code) => code.retriable(),
            Self::Call(error) => matches!(error, CallError::NotSent(_) | CallError::Unanswered(_)),
            Self::Busy | Self::Unwritten(_) => true,
            Self::Deleted
            | Self::LettersDeleted(..)
            | Self::NoCopy(_)
            | Self::UnreadTopic(_)
            | Self::Stopped
            | Self::Other(_) => false,
        }
    }

    fn during(self, action: String) -> RedriveError {
        RedriveError { action, cause: self }
    }
}

#[cfg(test)]
mod tests;
