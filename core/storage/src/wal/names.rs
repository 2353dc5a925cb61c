//! The three files of a shard's WAL.
//!
//! | path | contents |
//! |---|---|
//! | `write-ahead/<shard>.<salt>` | the WAL writes |
//! | `recovery-points/write-ahead.<shard>.<salt>.<size>` | none: this *marker* records that the WAL is in use |
//! | `reserve/write-ahead.<shard>` | zeros: this *ballast* holds the disk space that a replay may need |
//!
//! The marker lies among the recovery points because it is the same kind of claim, that something was durable. An
//! operator who discards them discards it too.

use highwater_base::ids::ShardId;

use super::DIRECTORY;
use crate::disk::{LogPath, reserve};
use crate::log::RecoveryPoints;

/// Identifies a WAL file. The salt is secret, so neither it nor a path that contains it appears in a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WalName {
    pub shard: ShardId,
    pub salt: u64,
}

impl WalName {
    /// Parses the name of a WAL file.
    pub fn parse(name: &str) -> Option<Self> {
        let (shard, salt) = name.split_once('.')?;
        let parsed = Self { shard: ShardId(shard.parse().ok()?), salt: u64::from_str_radix(salt, 16).ok()? };
        (parsed.file().name() == name).then_some(parsed)
    }

    /// Parses the name of a marker. Also returns the size of the WAL.
    pub fn parse_marker(name: &str) -> Option<(Self, u64)> {
        let (wal, size) = without_prefix(name)?.rsplit_once('.')?;
        Some((Self::parse(wal)?, size.parse().ok()?))
    }

    pub fn file(self) -> LogPath {
        super::directory().join(&format!("{}.{:016x}", self.shard, self.salt))
    }

    pub fn marker(self, size: u64) -> LogPath {
        RecoveryPoints::directory().join(&format!("{DIRECTORY}.{}.{size}", self.file().name()))
    }

    pub fn ballast(self) -> LogPath {
        reserve::directory().join(&format!("{DIRECTORY}.{}", self.shard))
    }
}

/// Whether a file of the reserve is the ballast of a WAL.
pub(super) fn is_ballast(name: &str) -> bool {
    without_prefix(name).is_some()
}

fn without_prefix(name: &str) -> Option<&str> {
    name.strip_prefix(DIRECTORY)?.strip_prefix('.')
}
