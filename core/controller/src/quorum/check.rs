//! Validation of a peer's message before Raft sees it.
//!
//! The library trusts its peers. It panics on a heartbeat that commits beyond the log, on a gap before entries, on an
//! acknowledgement of entries that were never sent, on an invalid configuration, and on a term that has no successor.
//! It can safely process every message that passes these checks.

use highwater_base::ids::RaftId;
use highwater_base::limits::QUORUM_TERM_JUMP_MAX;
use raft::eraftpb::MessageType;
use raft::{RawNode, StateRole};

use super::files::{Position, SavedSnapshot};
use super::store::Store;
use super::wire::{Change, Entry, Message};

/// Why a peer's message is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    /// The bytes cannot be decoded.
    #[error("malformed message: {0}")]
    Malformed(String),
    /// Messages of this type are never sent over the network.
    #[error("messages of type {0} are not sent between members")]
    Kind(i32),
    /// The sender or the recipient is wrong.
    #[error("wrong sender or recipient: from {from} to {to}")]
    Address {
        /// The sender named in the message.
        from: u64,
        /// The recipient named in the message.
        to: u64,
    },
    /// The term is out of range.
    #[error("term {0} is out of range")]
    Term(u64),
    /// A heartbeat commits entries that this member lacks. A leader sends no commit index above what the member has
    /// acknowledged, so the member has lost entries.
    #[error("the commit index is beyond the end of the log")]
    CommitBeyondLog,
    /// It contradicts the log or itself.
    #[error("{0}")]
    Impossible(&'static str),
    /// Its snapshot cannot be used.
    #[error("invalid snapshot: {0}")]
    Snapshot(String),
}

/// Validates a message from `from`, and returns its type. `is_usable` validates the payload of a snapshot.
pub(super) fn check(
    node: &RawNode<Store>,
    from: RaftId,
    message: &Message,
    is_usable: impl FnOnce(u64, &[u8]) -> Result<(), String>,
) -> Result<MessageType, MessageError> {
    let own = node.raft.id;
    if message.from != from.0 || message.to != own || from.0 == own || from.0 == 0 {
        return Err(MessageError::Address { from: message.from, to: message.to });
    }

    // Term 0 marks a local message. Later terms must still fit a leader epoch.
    let newest = node.raft.term.saturating_add(QUORUM_TERM_JUMP_MAX).min(i32::MAX as u64 - 1);
    if message.term == 0 || message.term > newest {
        return Err(MessageError::Term(message.term));
    }

    let kind = kind_of(message.kind)?;
    match kind {
        MessageType::MsgAppend => check_append(node, message)?,
        MessageType::MsgHeartbeat if message.commit > last(node) => return Err(MessageError::CommitBeyondLog),
        MessageType::MsgSnapshot => check_snapshot(message, is_usable)?,
        MessageType::MsgAppendResponse => check_append_response(node, message)?,
        MessageType::MsgTimeoutNow => check_timeout_now(node, message)?,
        MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => {
            require(node.store().snapshot().is_some(), "a node without a log cannot vote")?;
        }
        _ => {}
    }
    Ok(kind)
}

/// The types that members send to each other. Proposals and reads are not forwarded: a follower rejects them.
fn kind_of(kind: i32) -> Result<MessageType, MessageError> {
    Ok(match kind {
        3 => MessageType::MsgAppend,
        4 => MessageType::MsgAppendResponse,
        5 => MessageType::MsgRequestVote,
        6 => MessageType::MsgRequestVoteResponse,
        7 => MessageType::MsgSnapshot,
        8 => MessageType::MsgHeartbeat,
        9 => MessageType::MsgHeartbeatResponse,
        14 => MessageType::MsgTimeoutNow,
        17 => MessageType::MsgRequestPreVote,
        18 => MessageType::MsgRequestPreVoteResponse,
        other => return Err(MessageError::Kind(other)),
    })
}

fn check_append(node: &RawNode<Store>, message: &Message) -> Result<(), MessageError> {
    let mut before = Position { index: message.index, term: message.log_term };
    require(before.index > 0 && before.term > 0, "the previous index and term must not be 0")?;
    for entry in &message.entries {
        require(before.index.checked_add(1) == Some(entry.index), "the entries are not contiguous")?;
        require(entry.term >= before.term.max(1) && entry.term <= message.term, "the entries' terms are out of order")?;
        require(i64::try_from(entry.index).is_ok_and(|index| index < i64::MAX - 1), "an index is out of range")?;
        check_entry(entry)?;
        // A committed entry must never be replaced.
        let committed = node.raft.raft_log.committed;
        let own = node.store().term_of(entry.index).filter(|_| entry.index <= committed && message.index >= committed);
        require(own.is_none_or(|term| term == entry.term), "an entry contradicts a committed one")?;
        before = Position { index: entry.index, term: entry.term };
    }
    Ok(())
}

fn check_entry(entry: &Entry) -> Result<(), MessageError> {
    require(matches!(entry.kind, 0 | 2), "an entry is of an unknown kind")?;
    if entry.kind == 2 {
        Change::read(entry.data.clone()).map_err(|error| MessageError::Malformed(error.to_string()))?;
    }
    Ok(())
}

fn check_append_response(node: &RawNode<Store>, message: &Message) -> Result<(), MessageError> {
    if node.raft.state != StateRole::Leader || message.term != node.raft.term {
        return Ok(());
    }
    let last = last(node);
    require(
        message.index <= last && message.reject_hint <= last,
        "the acknowledged index is beyond the end of the log",
    )?;
    require(message.request_snapshot == 0, "snapshot requests are not supported")
}

fn check_snapshot(
    message: &Message,
    is_usable: impl FnOnce(u64, &[u8]) -> Result<(), String>,
) -> Result<(), MessageError> {
    let snapshot = message.snapshot.clone().ok_or(MessageError::Impossible("the snapshot is missing"))?;
    let snapshot = SavedSnapshot::from_wire(snapshot).map_err(MessageError::Impossible)?;
    require(snapshot.position.term <= message.term, "the snapshot's term is later than the message's")?;
    require(i64::try_from(snapshot.position.index).is_ok_and(|at| at < i64::MAX - 1), "an index is out of range")?;
    is_usable(snapshot.position.index, &snapshot.payload).map_err(MessageError::Snapshot)
}

fn check_timeout_now(node: &RawNode<Store>, message: &Message) -> Result<(), MessageError> {
    require(node.raft.prs().get(message.from).is_some(), "the sender is not a member")?;
    require(node.raft.raft_log.persisted == last(node), "cannot take over leadership before the log is durable")
}

fn last(node: &RawNode<Store>) -> u64 {
    node.raft.raft_log.last_index()
}

fn require(holds: bool, what: &'static str) -> Result<(), MessageError> {
    if holds { Ok(()) } else { Err(MessageError::Impossible(what)) }
}
