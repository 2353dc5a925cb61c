//! Silent disk corruption.

use std::time::Duration;

use highwater_core::Disk;
use highwater_core::controller::METADATA_LOG;
use highwater_core::disk::LogPath;
use highwater_core::ids::{Offset, PartitionId};
use highwater_core::log::RecoveryPoints;
use highwater_core::log::inspect::{Found, SegmentReader};
use highwater_core::metadata::METADATA_PARTITION;
use highwater_core::partition::directory;

use super::Environment;
use super::budget::{FaultBudget, Loss};
use crate::disk::SimDisk;
use crate::faults::{FaultClass, Rot};

/// With a scrub interval up to this, the operator leaves corrupt batches to the brokers.
const SCRUBBED_WITHIN: Duration = Duration::from_secs(5);

/// Where a batch's length begins, behind its offset, and where its leader epoch lies. No checksum covers those two.
const LENGTH_AT: u64 = 8;
const EPOCH: std::ops::Range<u64> = 12..16;

/// Flips a bit on a broker's disk, if there is one that may be lost.
pub(super) fn flip_bit(env: &mut Environment, budget: &mut FaultBudget, index: usize, rot: Rot) {
    let Some((path, at)) = draw_byte(env, budget, index, rot) else { return };
    let bit = env.damage_rng.below(8) as u8;
    if !env.brokers[index].disk.flip(&path, at, bit) {
        return;
    }
    let now = env.queue.now();
    env.trace.log(now, "fault", || format!("bit {bit} of byte {at} of {path} flips on broker {}", index + 1));
    env.outcome.fault(FaultClass::Rot);
    if let Some(partition) = path.parent().and_then(|dir| directory::parse(dir.name())) {
        let is_scrubbed = is_scrubbed(env, index);
        env.oracle.bit_flipped(index, partition, is_scrubbed);
    }
    if rot != Rot::Derived {
        budget.note_loss(index, Loss::Damage);
    }
}

/// A byte that no loss of power takes, in a file that may be damaged.
fn draw_byte(env: &mut Environment, budget: &mut FaultBudget, index: usize, rot: Rot) -> Option<(LogPath, u64)> {
    let mut disk = env.brokers[index].disk.durable(env.damage_rng.clone());
    let points = RecoveryPoints::read(&mut disk).ok()?;
    let mut files = Vec::new();
    for (partition, dir) in logs(&disk) {
        let may_rot = match (rot, partition == METADATA_PARTITION) {
            (Rot::Derived, _) => true,
            (Rot::Metadata, true) => budget.may_lose_metadata(&env.brokers, &env.oracle),
            (Rot::Batches | Rot::Marks, false) => budget.may_lose_replica(index, partition, &env.brokers, &env.oracle),
            (Rot::Metadata, false) | (Rot::Batches | Rot::Marks, true) => false,
        };
        let names = disk.list(&dir).ok().filter(|_| may_rot).into_iter().flatten().map(|entry| entry.name);
        let point = points.get(&partition).copied().unwrap_or_default();
        files.extend(names.filter(|name| rot.affects(name)).map(|name| (dir.join(&name), point)));
    }
    let (path, point) = files.get(env.damage_rng.index(files.len().max(1)))?.clone();
    let bytes = durable_bytes(&mut disk, &path, point);
    let at = *bytes.get(env.damage_rng.index(bytes.len().max(1)))?;
    Some((path, at))
}

pub(super) fn is_scrubbed(env: &Environment, index: usize) -> bool {
    env.brokers[index].config.scrub(1).interval <= SCRUBBED_WITHIN
}

impl Rot {
    /// Whether it applies to files of this name.
    pub(super) fn affects(self, name: &str) -> bool {
        let is_derived = name.ends_with(".index") || name.ends_with(".snapshot") || name == "leader-epoch-checkpoint";
        match self {
            Self::Batches => name.ends_with(".log"),
            Self::Derived => is_derived,
            Self::Marks => !is_derived && !name.ends_with(".log"),
            Self::Metadata => !is_derived,
        }
    }
}

/// The logs on a disk, the metadata's among them.
pub(super) fn logs(disk: &SimDisk) -> Vec<(PartitionId, LogPath)> {
    let partitions = LogPath::root().join(directory::PARTITIONS);
    let entries = disk.list(&partitions).unwrap_or_default().into_iter();
    let entries = entries.filter(|entry| !directory::is_deleted(&entry.name));
    let found = entries.filter_map(|entry| Some((directory::parse(&entry.name)?, partitions.join(&entry.name))));
    [(METADATA_PARTITION, LogPath::root().join(METADATA_LOG))].into_iter().chain(found).collect()
}

/// The positions in a file whose corruption must be detected. In a segment, those are the batches below the recovery
/// point.
fn durable_bytes(disk: &mut SimDisk, path: &LogPath, point: Offset) -> Vec<u64> {
    let Ok(mut segment) = SegmentReader::open(disk, path, None) else {
        let file = highwater_core::disk::read_file(disk, path, u64::MAX).ok().flatten();
        return (0..file.map_or(0, |bytes| bytes.len() as u64)).collect();
    };
    let mut bytes = Vec::new();
    while let Ok(Found::Batch(batch)) = segment.next(disk)
        && batch.header.next_offset() <= point.0
    {
        let inside = (LENGTH_AT..batch.bytes.len() as u64).filter(|at| !EPOCH.contains(at));
        bytes.extend(inside.map(|at| batch.position + at));
    }
    bytes
}
