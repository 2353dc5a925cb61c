//! The names of objects, below the store's URL.
//!
//! ```text
//! generations/GENERATION-FOUNDER                              a cluster's claim
//! generations/GENERATION.lease                                its lease
//! GENERATION/logs/TOPIC/PARTITION-SERIES/VERSION-EPOCH-NONCE  an extent, or a part of a manifest
//! GENERATION/points/cuts/NUMBER                               a restore point
//! GENERATION/points/cuts/NUMBER.held                          the operator's hold on it
//! GENERATION/points/data/NUMBER-TOPIC-PARTITION-OFFSET        a piece, which later points may use too
//! GENERATION/pruned                                           the operator's word that the cluster is gone
//! ```
//!
//! A cluster writes and deletes only within its own generation.

use highwater_base::ids::PartitionId;
use highwater_base::time::WallMs;
use highwater_metadata::remote::{LogId, ObjectId, PointId};

use crate::manifest::Entry;

/// A generation is the time of its claim, followed by so many random bits.
const RANDOM_BITS: u32 = 20;

/// The prefix of all claims and leases.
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

/// The name of a generation's lease.
pub fn lease(generation: u64) -> String {
    format!("{CLAIMS}{generation:016x}.lease")
}

/// The generation in a lease's name.
pub fn parse_lease(name: &str) -> Option<u64> {
    u64::from_str_radix(name.strip_prefix(CLAIMS)?.strip_suffix(".lease")?, 16).ok()
}

/// The prefix of a generation's logs and points.
pub fn generation_prefix(generation: u64) -> String {
    format!("{generation:016x}/")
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

/// A new generation above `newest`.
pub fn next_generation(newest: u64, now: WallMs, random: u64) -> u64 {
    let time = now.0.unsigned_abs().max((newest >> RANDOM_BITS) + 1);
    time << RANDOM_BITS | random >> (u64::BITS - RANDOM_BITS)
}

/// The prefix of all logs of a generation.
pub fn logs_prefix(generation: u64) -> String {
    format!("{generation:016x}/logs/")
}

/// The prefix of a generation's restore points and of their pieces, which are listed after them.
pub fn points_prefix(generation: u64) -> String {
    format!("{generation:016x}/points/")
}

/// The prefix of the restore points alone.
pub fn cuts_prefix(generation: u64) -> String {
    format!("{}cuts/", points_prefix(generation))
}

/// The name of a restore point.
pub fn point(id: PointId) -> String {
    format!("{}{:012}", cuts_prefix(id.generation), id.number)
}

/// The empty object that keeps a restore point from expiring.
pub fn hold(id: PointId) -> String {
    format!("{}.held", point(id))
}

/// The number in the name of a hold.
pub fn held_number(generation: u64, name: &str) -> Option<u64> {
    point_number(generation, name.strip_suffix(".held")?)
}

/// The name of a piece.
pub fn piece(id: PartitionId, piece: &Entry) -> String {
    let ObjectId { generation, version, .. } = piece.object;
    format!("{}data/{version:012}-{:032x}-{}-{}", points_prefix(generation), id.topic.0, id.index, piece.span.base)
}

/// The number in the name of a restore point or a piece.
pub fn point_number(generation: u64, name: &str) -> Option<u64> {
    match name.strip_prefix(&points_prefix(generation))?.split_once('/')? {
        ("cuts", number) => number.parse().ok(),
        ("data", piece) => piece.split_once('-')?.0.parse().ok(),
        _ => None,
    }
}

/// The empty object that `bucket prune` leaves in a generation.
pub fn pruned(generation: u64) -> String {
    format!("{generation:016x}/pruned")
}
