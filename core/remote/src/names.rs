//! The names of objects, below the store's URL.
//!
//! ```text
//! generations/GENERATION-FOUNDER                              a cluster's claim
//! GENERATION/logs/TOPIC/PARTITION-SERIES/VERSION-EPOCH-NONCE  an extent, or a part of a manifest
//! ```
//!
//! A cluster writes and deletes only within its own generation.

use highwater_metadata::remote::{LogId, ObjectId};

/// The prefix of all claims.
pub const CLAIMS: &str = "generations/";

/// The claim of a generation by the cluster whose first node has the Raft id `founder`.
pub fn claim(generation: u64, founder: u64) -> String {
    format!("{CLAIMS}{generation:016x}-{founder:016x}")
}

/// The generation and the founder in a claim's name.
pub fn parse_claim(name: &str) -> Option<(u64, u64)> {
    let (generation, founder) = name.strip_prefix(CLAIMS)?.split_once('-')?;
    Some((u64::from_str_radix(generation, 16).ok()?, u64::from_str_radix(founder, 16).ok()?))
}

/// The prefix of the objects that a generation has written for a log.
pub fn log_prefix(generation: u64, log: LogId) -> String {
    format!("{generation:016x}/logs/{:032x}/{}-{}/", log.topic_id.bits(), log.index, log.series)
}

/// The name of one of a log's objects.
pub fn object(log: LogId, id: ObjectId) -> String {
    format!("{}{:012}-{}-{:016x}", log_prefix(id.generation, log), id.version, id.leader_epoch, id.nonce)
}

/// The inverse of [`object`]. `None` for a name that Highwater has not written for this log.
pub fn parse_object(generation: u64, log: LogId, name: &str) -> Option<ObjectId> {
    let mut fields = name.rsplit('/').next()?.split('-');
    let id = ObjectId {
        generation,
        version: fields.next()?.parse().ok()?,
        leader_epoch: fields.next()?.parse().ok()?,
        nonce: u64::from_str_radix(fields.next()?, 16).ok()?,
    };
    (object(log, id) == name).then_some(id)
}
