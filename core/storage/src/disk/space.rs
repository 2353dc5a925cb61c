//! How much free disk space each kind of write must leave.
//!
//! A broker stops taking records at a *threshold* of free space. The space below it goes to the writes that keep the
//! cluster readable and that free space, in the order of [`Purpose`].
//!
//! Inodes have a threshold too. They are converted to bytes by the ratio of the two, and the scarcer resource counts.
//!
//! Invariant: no purpose can use up the space of a more urgent one.

use std::io;

use highwater_base::limits::{FREE_SPACE_BYTES_MAX, FREE_SPACE_PERCENT};

use super::{Disk, Space};

/// The most free inodes at which a broker stops taking records.
const FREE_INODES_MAX: u64 = 2048;

/// A broker's settings for disk space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpaceConfig {
    /// `log.disk.min.free.bytes`; `None` scales with the file system.
    pub free_bytes_min: Option<u64>,
    /// `log.disk.reserve.bytes`, for each shard.
    pub reserve_bytes: u64,
}

/// How short of disk space a broker is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum SpaceLevel {
    /// Not at all.
    #[default]
    Ample,
    /// It releases all space that holds no live records.
    Low,
    /// It also rejects records.
    Full,
}

/// What a write is for, the least urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The WAL, which only lowers latency.
    Optional,
    /// New records and topics.
    Records,
    /// Routine checkpoints, and replicating records that cannot be committed without this broker.
    Maintenance,
    /// Offset commits, the state of groups and transactions, markers, and compaction.
    Coordination,
    /// Retention and DeleteRecords. They may use most of the reserve.
    Cleanup,
    /// Startup, the metadata log, truncating and removing logs, and completing a sync. They may use all of the reserve.
    Essential,
}

/// The state of a broker's disk, for metrics and tools.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpaceReport {
    /// The file system.
    pub space: Space,
    /// The free bytes below which records are rejected.
    pub threshold: u64,
    /// See [`Disk::allocated_bytes`].
    pub allocated: Option<u64>,
    /// The broker's level.
    pub level: SpaceLevel,
}

/// A shard's view of the free space. It asks the file system only when a bound may have been reached.
#[derive(Debug)]
pub(super) struct SpaceGauge {
    config: SpaceConfig,
    /// How many shards write to the file system.
    writers: u64,
    /// `None` if the file system does not say. Then only `ENOSPC` limits writes.
    measured: Option<Space>,
    /// What this shard has written since then.
    written_bytes: u64,
    /// The level of the whole broker.
    pub level: SpaceLevel,
}

impl SpaceConfig {
    fn threshold(&self, space: Space) -> u64 {
        self.free_bytes_min.unwrap_or((space.total / 100 * FREE_SPACE_PERCENT).min(FREE_SPACE_BYTES_MAX))
    }
}

impl Space {
    /// The bytes that one inode stands for; 0 if they do not count.
    fn inode_bytes(self, threshold: u64) -> u64 {
        let inode_threshold = |total: u64| (total / 100 * FREE_SPACE_PERCENT).clamp(1, FREE_INODES_MAX);
        self.inodes.map_or(0, |inodes| threshold.div_ceil(inode_threshold(inodes.total)))
    }

    /// The usable bytes, or the equivalent of the usable inodes if that is less.
    fn scarcer(self, threshold: u64) -> u64 {
        let inodes = self.inodes.filter(|_| threshold > 0);
        inodes.map_or(u64::MAX, |inodes| inodes.usable.saturating_mul(self.inode_bytes(threshold))).min(self.usable)
    }
}

impl SpaceReport {
    /// Whether inodes run out before bytes do.
    pub fn is_bound_by_inodes(&self) -> bool {
        self.space.scarcer(self.threshold) < self.space.usable
    }
}

impl SpaceLevel {
    /// The free bytes below which a broker enters this level.
    fn entry(self, threshold: u64) -> u64 {
        match self {
            Self::Ample => u64::MAX,
            Self::Low => threshold.saturating_mul(2),
            Self::Full => threshold,
        }
    }

    /// The free bytes at which a broker leaves this level: half as many again, so that it does not flap.
    pub fn exit(self, threshold: u64) -> u64 {
        let entry = self.entry(threshold);
        entry.saturating_add(entry / 2)
    }

    fn next(self, free: u64, threshold: u64) -> Self {
        let bound = |level: Self| if self >= level { level.exit(threshold) } else { level.entry(threshold) };
        [Self::Full, Self::Low].into_iter().find(|level| free < bound(*level)).unwrap_or(Self::Ample)
    }
}

impl Purpose {
    /// The free bytes below which such a write is rejected.
    fn floor(self, threshold: u64) -> u64 {
        match self {
            Self::Optional => SpaceLevel::Low.exit(threshold),
            Self::Records => threshold,
            Self::Maintenance => threshold / 2,
            Self::Coordination => threshold / 4,
            Self::Cleanup | Self::Essential => 0,
        }
    }

    fn is_allowed_at(self, level: SpaceLevel) -> bool {
        match self {
            Self::Optional => level == SpaceLevel::Ample,
            Self::Records => level != SpaceLevel::Full,
            Self::Maintenance | Self::Coordination | Self::Cleanup | Self::Essential => true,
        }
    }
}

impl SpaceGauge {
    pub fn new(config: SpaceConfig, writers: u16) -> Self {
        Self { config, writers: writers.into(), measured: None, written_bytes: 0, level: SpaceLevel::Ample }
    }

    /// Asks the file system.
    pub fn measure(&mut self, disk: &dyn Disk) -> Option<Space> {
        let found = disk.space().ok().filter(|space| space.total > 0);
        self.measured = found.map(|space| Space { usable: space.scarcer(self.config.threshold(space)), ..space });
        self.written_bytes = 0;
        found
    }

    /// Accounts for the inode of a new file or directory.
    pub fn note_new_file(&mut self) {
        let bytes = self.measured.map_or(0, |space| space.inode_bytes(self.config.threshold(space)));
        self.written_bytes = self.written_bytes.saturating_add(bytes);
    }

    /// The level that follows from the last measurement.
    pub fn measured_level(&self) -> SpaceLevel {
        self.measured.map_or(self.level, |space| self.level.next(space.usable, self.config.threshold(space)))
    }

    pub fn report(&self, disk: &dyn Disk) -> Option<SpaceReport> {
        let space = disk.space().ok().or(self.measured)?;
        let threshold = self.config.threshold(space);
        Some(SpaceReport { space, threshold, allocated: disk.allocated_bytes(), level: self.level })
    }

    /// Accounts for a write of `bytes`, or rejects it with [`io::ErrorKind::StorageFull`].
    pub fn admit(&mut self, disk: &dyn Disk, purpose: Purpose, bytes: u64) -> io::Result<()> {
        if self.may_reach_bound(purpose, bytes) {
            self.measure(disk);
        }

        // The last write may cross its floor, so that the level changes, but must stay clear of the next one.
        let fits = self.measured.is_none_or(|space| {
            let floor = purpose.floor(self.config.threshold(space));
            space.usable >= floor && space.usable.saturating_sub(bytes) >= floor - floor / 3
        });
        if !fits || !purpose.is_allowed_at(self.level) {
            return Err(io::ErrorKind::StorageFull.into());
        }

        self.written_bytes += bytes;
        Ok(())
    }

    /// Whether the purpose's floor or the next level is reached, if all shards have written as much as this one.
    fn may_reach_bound(&self, purpose: Purpose, bytes: u64) -> bool {
        let Some(space) = self.measured else { return false };
        let threshold = self.config.threshold(space);
        let next_level = if self.level == SpaceLevel::Ample { SpaceLevel::Low } else { SpaceLevel::Full };
        let bound = purpose.floor(threshold).max(next_level.entry(threshold));
        space.usable.saturating_sub(self.written_bytes.saturating_add(bytes).saturating_mul(self.writers)) < bound
    }
}

#[cfg(test)]
mod tests {
    use super::SpaceLevel::{Ample, Full, Low};
    use super::*;
    use crate::disk::Inodes;
    use crate::disk::memory::MemoryDisk;

    #[test]
    fn the_threshold_scales_with_the_disk_up_to_a_cap() {
        let config = SpaceConfig { free_bytes_min: None, reserve_bytes: 0 };
        let threshold = |total| config.threshold(Space { total, usable: 0, inodes: None });
        assert_eq!([100 << 20, 1 << 40].map(threshold), [5 << 20, 1 << 30]);
    }

    #[test]
    fn few_inodes_count_as_little_space() {
        let level = |usable| {
            let space = Space { total: 1 << 40, usable: 1 << 39, inodes: Some(Inodes { total: 1000, usable }) };
            Ample.next(space.scarcer(1 << 30), 1 << 30)
        };
        assert_eq!([100, 99, 50, 49].map(level), [Ample, Low, Low, Full]);
    }

    #[test]
    fn a_level_is_left_with_more_free_space_than_it_was_entered() {
        let steps =
            [(200, Ample), (199, Low), (100, Low), (99, Full), (149, Full), (150, Low), (299, Low), (300, Ample)];
        let mut level = Ample;
        for (free, expected) in steps {
            level = level.next(free, 100);
            assert_eq!(level, expected, "with {free} bytes free");
        }
    }

    #[test]
    fn each_purpose_leaves_space_for_the_more_urgent_ones() {
        let mut gauge = SpaceGauge::new(SpaceConfig { free_bytes_min: Some(1000), reserve_bytes: 0 }, 1);
        let mut disk = MemoryDisk::new();
        let mut free = 10_000;
        disk.set_capacity(free);
        gauge.measure(&disk);

        let left = [Purpose::Optional, Purpose::Records, Purpose::Maintenance, Purpose::Coordination].map(|purpose| {
            assert!(gauge.admit(&disk, purpose, free).is_err(), "one large write must not take it all");
            while gauge.admit(&disk, purpose, 10).is_ok() {
                free -= 10;
                disk.set_capacity(free);
            }
            free
        });
        assert_eq!(left, [2990, 990, 490, 240]);
    }
}
