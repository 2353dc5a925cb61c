//! Silent disk corruption, and an operator who follows `docs/recovery.md` where the brokers do not repair it.
//!
//! Properties:
//! * **DamageIsNamed**: a broker that halts on corruption names the affected directory.
//! * **DamageIsFound**: if a reader got corrupt bytes, `highwater log verify` finds the log.

use std::time::Duration;

use highwater_core::controller::METADATA_LOG;
use highwater_core::disk::LogPath;
use highwater_core::event::IntegrityEvent;
use highwater_core::ids::{ConnectionId, Offset, PartitionId};
use highwater_core::log::inspect::{self, Found, SegmentReader};
use highwater_core::log::{RecoveryPoints, RecoveryPointsError};
use highwater_core::message::ShardMessage;
use highwater_core::metadata::METADATA_PARTITION;
use highwater_core::partition::directory;
use highwater_core::{Disk, Input};

use super::budget::Loss;
use super::{Event, Phase, Simulation};
use crate::disk::SimDisk;
use crate::faults::{Death, FaultClass, Rot};

/// The operator's longest reaction time.
const HEARD_WITHIN: Duration = Duration::from_secs(1);

/// With a scrub interval up to this, the operator leaves corrupt batches to the brokers.
const SCRUBBED_WITHIN: Duration = Duration::from_secs(5);

/// Where a batch's length begins, behind its offset, and where its leader epoch lies. No checksum covers those two.
const LENGTH_AT: u64 = 8;
const EPOCH: std::ops::Range<u64> = 12..16;

impl Simulation {
    /// Flips a bit on a broker's disk, if there is one that may be lost.
    pub(super) fn rot(&mut self, index: usize, rot: Rot) {
        let Some((path, at)) = self.draw_byte(index, rot) else { return };
        let bit = self.damage_rng.below(8) as u8;
        if !self.brokers[index].disk.flip(&path, at, bit) {
            return;
        }
        let now = self.queue.now();
        self.trace.log(now, "fault", || format!("bit {bit} of byte {at} of {path} flips on broker {}", index + 1));
        self.outcome.fault(FaultClass::Rot);
        if let Some(partition) = path.parent().and_then(|dir| directory::parse(dir.name())) {
            let is_scrubbed = self.is_scrubbed(index);
            self.oracle.bit_flipped(index, partition, is_scrubbed);
        }
        if rot != Rot::Derived {
            self.budget.note_loss(index, Loss::Damage);
        }
    }

    /// A byte that no loss of power takes, in a file that may be damaged.
    fn draw_byte(&mut self, index: usize, rot: Rot) -> Option<(LogPath, u64)> {
        let mut disk = self.brokers[index].disk.durable(self.damage_rng.clone());
        let points = RecoveryPoints::read(&mut disk).ok()?;
        let mut files = Vec::new();
        for (partition, dir) in logs(&disk) {
            let may_rot = match (rot, partition == METADATA_PARTITION) {
                (Rot::Derived, _) => true,
                (Rot::Metadata, true) => self.budget.may_lose_metadata(&self.brokers, &self.oracle),
                (Rot::Batches | Rot::Marks, false) => {
                    self.budget.may_lose_replica(index, partition, &self.brokers, &self.oracle)
                }
                (Rot::Metadata, false) | (Rot::Batches | Rot::Marks, true) => false,
            };
            let names = disk.list(&dir).ok().filter(|_| may_rot).into_iter().flatten().map(|entry| entry.name);
            let point = points.get(&partition).copied().unwrap_or_default();
            files.extend(names.filter(|name| rot.affects(name)).map(|name| (dir.join(&name), point)));
        }
        let (path, point) = files.get(self.damage_rng.index(files.len().max(1)))?.clone();
        let bytes = durable_bytes(&mut disk, &path, point);
        let at = *bytes.get(self.damage_rng.index(bytes.len().max(1)))?;
        Some((path, at))
    }

    /// The operator reads why a broker halted, and removes the directory that it names. Returns false if there is none.
    pub(super) fn heed(&mut self, index: usize, reason: &str) -> bool {
        let damaged = self.brokers[index].damaged_directories();
        let named = damaged.iter().find(|dir| reason.contains(dir.as_str())).cloned();
        self.oracle.require(named.is_some() || damaged.is_empty(), "DamageIsNamed", || {
            format!("broker {} has corruption in {damaged:?}, but reports: {reason}", index + 1)
        });
        named.inspect(|dir| self.move_away(index, dir)).is_some()
    }

    /// A broker reports something about corruption in one of its replicas.
    pub(super) fn note_integrity(&mut self, index: usize, what: &IntegrityEvent) {
        self.outcome.branch(match what {
            IntegrityEvent::Damaged { .. } => "corruption found by its broker",
            IntegrityEvent::Offline => "damaged replica offline",
            IntegrityEvent::Intact => "damaged replica intact again",
            IntegrityEvent::SnapshotUnusable { .. } => "producer snapshot unusable",
        });
        self.trace.log(self.queue.now(), format_args!("broker {}", index + 1), || format!("{what:?}"));
    }

    /// Corrupt batches of an encrypted topic are never sent: the driver fails to decrypt them, ends the connection, and
    /// reports that to the shard that owns the log.
    pub(super) fn meet_encrypted_damage(&mut self, id: ConnectionId, error: &std::io::Error) {
        let Some((broker, accepted)) = self.network.find(id).map(|found| (found.broker, found.accepted)) else {
            return;
        };
        self.reset(id);
        let Some((_, shard)) = accepted.filter(|(incarnation, _)| self.is_running(broker, *incarnation)) else {
            return;
        };
        let report = ShardMessage::of_read_failure(error, self.brokers[broker].shards);
        self.oracle.require(report.is_some(), "NoHalt", || format!("broker {} halts on a fetch: {error}", broker + 1));
        if let Some((owner, message)) = report {
            self.push_input(broker, owner, Input::Shard(shard, message));
        }
    }

    /// A reader got a batch with a bad checksum from a broker. Schedules a repair, unless a scrub comes soon.
    pub(super) fn complain(&mut self, index: usize) {
        self.outcome.branch("corruption found by a reader");
        if !self.is_scrubbed(index) && !std::mem::replace(&mut self.brokers[index].is_complained_of, true) {
            let heard = self.queue.now() + Duration::from_nanos(self.damage_rng.below(HEARD_WITHIN.as_nanos() as u64));
            self.queue.schedule(heard, Event::Repair { broker: index });
        }
    }

    fn is_scrubbed(&self, index: usize) -> bool {
        self.brokers[index].config.scrub(1).interval <= SCRUBBED_WITHIN
    }

    /// The operator stops a broker that served corrupt batches, verifies its logs, and removes the corrupt ones.
    pub(super) fn repair(&mut self, index: usize) {
        self.brokers[index].is_complained_of = false;
        let is_over = matches!(self.phase, Phase::Stopping | Phase::Over);
        // The broker may have discarded the log meanwhile.
        let is_there = |file: &LogPath| {
            Rot::Batches.affects(file.name()) && file.parent().is_some_and(|dir| !directory::is_deleted(dir.name()))
        };
        if is_over || !self.brokers[index].disk.rotten().iter().any(is_there) {
            return;
        }
        if self.brokers[index].process.is_some() {
            self.end_process(index, Death::Kill);
        }
        let mut disk = self.brokers[index].disk.durable(self.damage_rng.clone());
        let damaged: Vec<LogPath> = verify(&mut disk).unwrap_or_default();
        self.oracle.require(!damaged.is_empty(), "DamageIsFound", || {
            format!(
                "consumers got corrupt batches from broker {}, but verification finds nothing in {:?}",
                index + 1,
                disk.rotten()
            )
        });
        damaged.iter().for_each(|dir| self.move_away(index, dir));
    }
}

impl Rot {
    /// Whether it applies to files of this name.
    fn affects(self, name: &str) -> bool {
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

/// The logs in which `highwater log verify` finds damage.
fn verify(disk: &mut SimDisk) -> Result<Vec<LogPath>, RecoveryPointsError> {
    let points = RecoveryPoints::read(disk)?;
    let mut logs = logs(disk);
    logs.retain(|(partition, dir)| {
        let point = points.get(partition).copied().unwrap_or_default();
        let is_damaged = |found: inspect::Verified| found.findings.iter().any(|finding| !finding.torn);
        inspect::verify(disk, dir, point, None, |_| {}).map_or(true, is_damaged)
    });
    Ok(logs.into_iter().map(|(_, dir)| dir).collect())
}
