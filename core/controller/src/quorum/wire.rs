//! The encoding of Raft's messages and configuration, on the wire and on disk.
//!
//! Fields and tags are those of the library's protobuf schema. Its decoder is not used on input from peers, because its
//! recursion depth is unbounded; that of prost is not.
//!
//! A message ends with a checksum: TCP's checksum misses some corruption, and a flipped bit could change a vote or a
//! decision.

use bytes::Bytes;
use prost::{DecodeError, Message as _};
use raft::eraftpb::{self, MessageType};

use super::members::Member;

/// One message of a member to another.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Message {
    #[prost(int32, tag = "1")]
    pub kind: i32,
    #[prost(uint64, tag = "2")]
    pub to: u64,
    #[prost(uint64, tag = "3")]
    pub from: u64,
    #[prost(uint64, tag = "4")]
    pub term: u64,
    #[prost(uint64, tag = "5")]
    pub log_term: u64,
    #[prost(uint64, tag = "6")]
    pub index: u64,
    #[prost(message, repeated, tag = "7")]
    pub entries: Vec<Entry>,
    #[prost(uint64, tag = "8")]
    pub commit: u64,
    #[prost(message, optional, tag = "9")]
    pub snapshot: Option<Snapshot>,
    #[prost(bool, tag = "10")]
    pub reject: bool,
    #[prost(uint64, tag = "11")]
    pub reject_hint: u64,
    #[prost(bytes = "bytes", tag = "12")]
    pub context: Bytes,
    #[prost(uint64, tag = "13")]
    pub request_snapshot: u64,
    #[prost(uint64, tag = "15")]
    pub commit_term: u64,
}

/// One entry of the log.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Entry {
    #[prost(int32, tag = "1")]
    pub kind: i32,
    #[prost(uint64, tag = "2")]
    pub term: u64,
    #[prost(uint64, tag = "3")]
    pub index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub data: Bytes,
    #[prost(bytes = "bytes", tag = "6")]
    pub context: Bytes,
}

/// A snapshot; its data is [`SnapshotData`].
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Snapshot {
    #[prost(bytes = "bytes", tag = "1")]
    pub data: Bytes,
    #[prost(message, optional, tag = "2")]
    pub metadata: Option<SnapshotMetadata>,
}

/// A snapshot's position and configuration.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct SnapshotMetadata {
    #[prost(message, optional, tag = "1")]
    pub configuration: Option<Configuration>,
    #[prost(uint64, tag = "2")]
    pub index: u64,
    #[prost(uint64, tag = "3")]
    pub term: u64,
}

/// The part of a snapshot that is opaque to Raft.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct SnapshotData {
    #[prost(message, repeated, tag = "1")]
    pub members: Vec<Member>,
    #[prost(bytes = "bytes", tag = "2")]
    pub payload: Bytes,
}

/// The voters and learners.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Configuration {
    #[prost(uint64, repeated, tag = "1")]
    pub voters: Vec<u64>,
    #[prost(uint64, repeated, tag = "2")]
    pub learners: Vec<u64>,
    #[prost(uint64, repeated, tag = "3")]
    pub voters_outgoing: Vec<u64>,
    #[prost(uint64, repeated, tag = "4")]
    pub learners_next: Vec<u64>,
    #[prost(bool, tag = "5")]
    pub auto_leave: bool,
}

/// A change of the configuration; without changes, the end of a joint one.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Change {
    #[prost(int32, tag = "1")]
    pub transition: i32,
    #[prost(message, repeated, tag = "2")]
    pub changes: Vec<SingleChange>,
    /// [`ChangeContext`].
    #[prost(bytes = "bytes", tag = "3")]
    pub context: Bytes,
}

/// One member's part of a change.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct SingleChange {
    #[prost(int32, tag = "1")]
    pub kind: i32,
    #[prost(uint64, tag = "2")]
    pub raft_id: u64,
}

/// The details of the members that a change adds or updates.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ChangeContext {
    #[prost(message, repeated, tag = "1")]
    pub members: Vec<Member>,
}

/// Encodes a message of the library for the wire.
pub(super) fn encode(mut message: eraftpb::Message) -> Bytes {
    let snapshot = message.snapshot.take().map(|mut snapshot| {
        let metadata = snapshot.metadata.take().map(|mut metadata| SnapshotMetadata {
            configuration: metadata.conf_state.take().map(Configuration::from),
            index: metadata.index,
            term: metadata.term,
        });
        Snapshot { data: snapshot.data, metadata }
    });

    let message = Message {
        kind: message.msg_type as i32,
        to: message.to,
        from: message.from,
        term: message.term,
        log_term: message.log_term,
        index: message.index,
        entries: message.take_entries().into_iter().map(Entry::from).collect(),
        commit: message.commit,
        snapshot,
        reject: message.reject,
        reject_hint: message.reject_hint,
        context: message.context,
        request_snapshot: message.request_snapshot,
        commit_term: message.commit_term,
    };

    with_checksum(message.encode_to_vec())
}

/// Ends an encoded message with its checksum.
pub(super) fn with_checksum(mut bytes: Vec<u8>) -> Bytes {
    let checksum = crc32fast::hash(&bytes);
    bytes.extend_from_slice(&CHECKSUM_PREFIX);
    bytes.extend_from_slice(&checksum.to_le_bytes());
    bytes.into()
}

/// The start of field 16, which has four marker bytes and the checksum of all bytes before the field.
const CHECKSUM_PREFIX: [u8; 7] = [0x82, 0x01, 8, 7, b'H', b'W', b'r'];

impl Message {
    /// Decodes a message from a peer.
    ///
    /// # Errors
    /// The checksum is missing or wrong, or the bytes are malformed.
    pub fn read(bytes: Bytes) -> Result<Self, String> {
        const MISSING: &str = "it has no checksum";
        let (rest, checksum) = bytes.split_last_chunk::<4>().ok_or(MISSING)?;
        let checksummed = rest.strip_suffix(&CHECKSUM_PREFIX).ok_or(MISSING)?;
        if crc32fast::hash(checksummed) != u32::from_le_bytes(*checksum) {
            return Err("its checksum is wrong".to_owned());
        }
        Self::decode(bytes).map_err(|error| error.to_string())
    }

    /// The message for the library, whose type was checked.
    pub fn into_raft(self, kind: MessageType) -> eraftpb::Message {
        let mut message = eraftpb::Message::default();
        message.set_msg_type(kind);
        message.to = self.to;
        message.from = self.from;
        message.term = self.term;
        message.log_term = self.log_term;
        message.index = self.index;
        message.set_entries(self.entries.into_iter().map(Entry::into_raft).collect::<Vec<_>>().into());
        message.commit = self.commit;
        message.commit_term = self.commit_term;
        message.reject = self.reject;
        message.reject_hint = self.reject_hint;
        message.context = self.context;
        if let Some(snapshot) = self.snapshot {
            message.set_snapshot(snapshot.into_raft());
        }
        message
    }
}

impl Snapshot {
    pub fn into_raft(self) -> eraftpb::Snapshot {
        let mut snapshot = eraftpb::Snapshot { data: self.data, ..eraftpb::Snapshot::default() };
        if let Some(metadata) = self.metadata {
            snapshot.mut_metadata().index = metadata.index;
            snapshot.mut_metadata().term = metadata.term;
            let configuration = metadata.configuration.unwrap_or_default();
            snapshot.mut_metadata().set_conf_state(configuration.into());
        }
        snapshot
    }
}

impl From<eraftpb::Entry> for Entry {
    fn from(entry: eraftpb::Entry) -> Self {
        let kind = entry.entry_type as i32;
        Self { kind, term: entry.term, index: entry.index, data: entry.data, context: entry.context }
    }
}

impl Entry {
    /// Converts to the library's entry. `check` has already rejected unknown kinds.
    pub fn into_raft(self) -> eraftpb::Entry {
        let mut entry = eraftpb::Entry::default();
        entry.set_entry_type(match self.kind {
            1 => eraftpb::EntryType::EntryConfChange,
            2 => eraftpb::EntryType::EntryConfChangeV2,
            _ => eraftpb::EntryType::EntryNormal,
        });
        entry.term = self.term;
        entry.index = self.index;
        entry.data = self.data;
        entry.context = self.context;
        entry
    }
}

impl From<eraftpb::ConfState> for Configuration {
    fn from(state: eraftpb::ConfState) -> Self {
        let sorted = |mut ids: Vec<u64>| {
            // The library keeps them in a hash set.
            ids.sort_unstable();
            ids
        };
        Self {
            voters: sorted(state.voters),
            learners: sorted(state.learners),
            voters_outgoing: sorted(state.voters_outgoing),
            learners_next: sorted(state.learners_next),
            auto_leave: state.auto_leave,
        }
    }
}

impl From<Configuration> for eraftpb::ConfState {
    fn from(configuration: Configuration) -> Self {
        Self {
            voters: configuration.voters,
            learners: configuration.learners,
            voters_outgoing: configuration.voters_outgoing,
            learners_next: configuration.learners_next,
            auto_leave: configuration.auto_leave,
            ..Self::default()
        }
    }
}

impl Change {
    /// Decodes the library's change, and the members that it carries.
    pub fn read(data: Bytes) -> Result<(eraftpb::ConfChangeV2, Vec<Member>), DecodeError> {
        let read = Self::decode(data)?;
        let members = ChangeContext::decode(read.context)?.members;

        let mut change = eraftpb::ConfChangeV2::default();
        change.set_transition(match read.transition {
            1 => eraftpb::ConfChangeTransition::Implicit,
            2 => eraftpb::ConfChangeTransition::Explicit,
            _ => eraftpb::ConfChangeTransition::Auto,
        });

        let singles = read.changes.iter().map(|single| {
            let mut change =
                eraftpb::ConfChangeSingle { node_id: single.raft_id, ..eraftpb::ConfChangeSingle::default() };
            change.set_change_type(match single.kind {
                1 => eraftpb::ConfChangeType::RemoveNode,
                2 => eraftpb::ConfChangeType::AddLearnerNode,
                _ => eraftpb::ConfChangeType::AddNode,
            });
            change
        });
        change.set_changes(singles.collect::<Vec<_>>().into());
        Ok((change, members))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_with_a_flipped_bit_or_without_a_checksum_is_rejected() {
        let mut vote = eraftpb::Message::default();
        vote.set_msg_type(MessageType::MsgRequestVoteResponse);
        (vote.to, vote.from, vote.term, vote.context) = (1, 2, 7, b"context".as_slice().into());
        let bytes = encode(vote);
        let message = Message::read(bytes.clone()).unwrap();
        assert_eq!((message.term, message.from), (7, 2));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let read = Message::read(flipped.into());
            assert!(read.is_err(), "bit {bit}: {read:?}");
        }
        assert_eq!(Message::read(message.encode_to_vec().into()), Err("it has no checksum".to_owned()));
    }
}
