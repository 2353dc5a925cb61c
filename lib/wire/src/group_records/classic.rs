//! Classic groups.

use bytes::Bytes;

use crate::{Message, Part};

/// Names a classic group.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0)]
pub struct GroupMetadataKey {
    /// The group's id.
    pub group: String,
}

/// A generation of a classic group.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=4, flexible = 4..)]
pub struct GroupMetadataValue {
    /// The protocol type, `consumer` for consumers; empty if no member has joined yet.
    pub protocol_type: String,
    /// The group's generation.
    pub generation: i32,
    /// The selected assignment protocol, null if there is none.
    pub protocol: Option<String>,
    /// The leader's member id, null if there is none.
    pub leader: Option<String>,
    /// When the group entered its state, in milliseconds; -1 if unknown.
    #[field(versions = 2.., default = -1, ignorable)]
    pub current_state_timestamp: i64,
    /// The members.
    pub members: Vec<MemberMetadata>,
}

/// A member.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct MemberMetadata {
    /// The member's id.
    pub member_id: String,
    /// The name of a static member, null for one that is not static.
    #[field(versions = 3.., ignorable)]
    pub group_instance_id: Option<String>,
    /// The member's client id.
    pub client_id: String,
    /// The member's address.
    pub client_host: String,
    /// The member's rebalance timeout, in milliseconds; -1 means the session timeout.
    #[field(versions = 1.., default = -1, ignorable)]
    pub rebalance_timeout: i32,
    /// Its session timeout, in milliseconds.
    pub session_timeout: i32,
    /// Its metadata for the selected protocol.
    pub subscription: Bytes,
    /// Its assignment, in the group's own format.
    pub assignment: Bytes,
}
