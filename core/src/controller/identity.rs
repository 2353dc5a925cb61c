//! The identity of a data directory.
//!
//! The file `highwater.meta` in its root holds the directory's format, cluster id, node id and random directory id. It
//! is written on first use, and becomes durable with the same sync as the first records of the metadata log. After a
//! power loss before that sync either one may be missing, and is recreated from the other.
//!
//! Shard 0 writes the file before the data shards open their logs, and after they have stopped. In between, a data
//! shard may raise the format for recycling. All that do so write the same bytes.

use std::collections::BTreeMap;
use std::io;

use highwater_storage::directory::{self, PARTITIONS};
use highwater_wire::Uuid;

use super::quorum::Member;
use crate::config::BrokerConfig;
use crate::disk::{Disk, LogPath, OpenMode, read_file};
use crate::ids::{BrokerId, RaftId, ShardId};
use crate::log::{RecoveryPoints, has_recycled_segments};
use crate::metadata::record::Id;
use crate::outbox::Halt;

/// The oldest format that this version writes: format 1 plus `write-ahead/`, so an upgrade changes only the number. It
/// locks out older versions, which would open logs without replaying the WAL.
const FORMAT: u32 = 2;

/// The format of a node with master keys: format 2 plus the second layout of encrypted batches, which older versions
/// would take for corruption. Other nodes keep format 2, and with it the way back.
const FORMAT_ENCRYPTED: u32 = 3;

/// The format while logs may have recycled segments, whose stale records older versions would take for new ones. The
/// file then also names the format to which a clean shutdown returns.
const FORMAT_RECYCLING: u32 = 4;

/// The file's name. A directory without it is new.
pub const META_FILE: &str = "highwater.meta";

/// The file that says why the directory cannot be used any more.
pub const ABANDONED_FILE: &str = "given-up";

/// A file of Apache Kafka's data directories.
pub const KAFKA_FILE: &str = "meta.properties";

/// The maximum size of the file.
const BYTES_MAX: u64 = 4096;

/// The contents of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Identity {
    /// The format apart from recycling.
    pub format: u32,
    /// Whether the directory has [`FORMAT_RECYCLING`].
    pub is_recycling: bool,
    /// Empty until a node that has none configured learns it.
    pub cluster_id: String,
    pub node_id: BrokerId,
    pub directory_id: u128,
}

/// Why a directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum IdentityError {
    #[error("{META_FILE} is damaged: {0}; restore it, or move the data directory away to start with an empty one")]
    Damaged(&'static str),
    #[error("the data directory has format {0}, which is newer than this version of Highwater; use a newer one")]
    Newer(u32),
    #[error("the data directory belongs to Apache Kafka; give Highwater a directory of its own")]
    Kafka,
    #[error("the data directory belongs to node.id {found}, not {wanted}; use its node.id or another directory")]
    OtherNode { found: BrokerId, wanted: BrokerId },
    #[error("the data directory belongs to cluster {found}, not {wanted}; use its cluster.id or another directory")]
    OtherCluster { found: String, wanted: String },
    #[error("{0}")]
    Abandoned(String),
    #[error("cannot read {META_FILE}: {0}")]
    Io(#[from] io::Error),
}

impl Identity {
    /// The identity of a directory without the file.
    pub fn new(cluster_id: String, node_id: BrokerId, directory_id: u128) -> Self {
        Self { format: FORMAT, is_recycling: false, cluster_id, node_id, directory_id }
    }

    /// Reads the file; `None` where there is none.
    pub fn read(disk: &mut dyn Disk) -> Result<Option<Self>, IdentityError> {
        if let Some(reason) = read_file(disk, &LogPath::root().join(ABANDONED_FILE), BYTES_MAX)? {
            return Err(IdentityError::Abandoned(String::from_utf8_lossy(&reason).into_owned()));
        }
        match read_file(disk, &path(), BYTES_MAX)? {
            Some(bytes) => Self::parse(&bytes).map(Some),
            None if read_file(disk, &LogPath::root().join(KAFKA_FILE), u64::MAX)?.is_some() => {
                Err(IdentityError::Kafka)
            }
            None => Ok(None),
        }
    }

    /// Writes the file. Durable after the next sync of the root.
    pub fn write(&self, disk: &mut dyn Disk) -> io::Result<()> {
        let Self { format, is_recycling, cluster_id, node_id, directory_id } = self;
        let format =
            if *is_recycling { format!("{FORMAT_RECYCLING}\nclean.format={format}") } else { format.to_string() };
        let directory_id = Uuid(*directory_id);
        let text =
            format!("format={format}\ncluster.id={cluster_id}\nnode.id={node_id}\ndirectory.id={directory_id}\n");
        disk.replace(&path(), text.as_bytes())
    }

    /// The same identity, in a format that covers all that a node with this configuration writes.
    pub fn upgraded(self, config: &BrokerConfig) -> Self {
        let has_keys = config.encryption.master_keys.iter().next().is_some();
        Self { format: self.format.max(if has_keys { FORMAT_ENCRYPTED } else { FORMAT }), ..self }
    }

    /// This node as a member of the quorum.
    pub fn as_member(&self, config: &BrokerConfig, raft_id: RaftId) -> Member {
        let listener = config.internal_listener();
        Member {
            raft_id: raft_id.0,
            node_id: self.node_id.0,
            directory_id: Id::new(self.directory_id),
            host: listener.map(|listener| listener.advertised_host.clone()).unwrap_or_default(),
            port: listener.map_or(0, |listener| listener.advertised_port.into()),
            ..Member::default()
        }
    }

    /// Checks that the directory belongs to this node and cluster.
    pub fn check(&self, node_id: BrokerId, cluster_id: Option<&str>) -> Result<(), IdentityError> {
        if self.node_id != node_id {
            return Err(IdentityError::OtherNode { found: self.node_id, wanted: node_id });
        }
        match cluster_id {
            Some(wanted) if wanted != self.cluster_id && !self.cluster_id.is_empty() => {
                Err(IdentityError::OtherCluster { found: self.cluster_id.clone(), wanted: wanted.to_owned() })
            }
            _ => Ok(()),
        }
    }

    fn parse(bytes: &[u8]) -> Result<Self, IdentityError> {
        let text = std::str::from_utf8(bytes).map_err(|_| IdentityError::Damaged("it is not text"))?;
        let values: BTreeMap<&str, &str> = text.lines().filter_map(|line| line.split_once('=')).collect();
        let value = |key, missing| values.get(key).copied().ok_or(IdentityError::Damaged(missing));
        let format = value("format", "format is missing")?.parse();
        let format: u32 = format.map_err(|_| IdentityError::Damaged("format is not a number"))?;
        if format > FORMAT_RECYCLING {
            return Err(IdentityError::Newer(format));
        }

        let is_recycling = format == FORMAT_RECYCLING;
        let format = match is_recycling {
            true => value("clean.format", "clean.format is missing")?.parse().ok(),
            false => Some(format),
        };
        let format = format.filter(|format| *format < FORMAT_RECYCLING);
        let cluster_id = value("cluster.id", "cluster.id is missing")?.to_owned();
        let node_id = value("node.id", "node.id is missing")?.parse();
        let directory_id = value("directory.id", "directory.id is missing")?.parse::<Uuid>();
        Ok(Self {
            format: format.ok_or(IdentityError::Damaged("clean.format is not a known format"))?,
            is_recycling,
            cluster_id,
            node_id: BrokerId(node_id.map_err(|_| IdentityError::Damaged("node.id is not a number"))?),
            directory_id: directory_id.map_err(|_| IdentityError::Damaged("directory.id is not a valid id"))?.0,
        })
    }
}

/// Checks, without writing, that this version can use a data directory, and that it is new or belongs to `node`. A
/// driver calls this before it writes files of its own.
///
/// # Errors
/// The halt with which the controller's shard would refuse the directory.
pub fn check_directory(disk: &mut dyn Disk, node: Option<&BrokerConfig>) -> Result<(), Halt> {
    match Identity::read(disk)?.zip(node) {
        Some((identity, node)) => Ok(identity.check(node.node_id, node.cluster_id.as_deref())?),
        None => Ok(()),
    }
}

/// Gives a stopped node's directory the format of newly encrypted batches. Durable after the next sync of the root.
///
/// # Errors
/// The directory belongs to no node, or cannot be read or written.
pub fn raise_format_for_encryption(disk: &mut dyn Disk) -> Result<(), Halt> {
    let identity = Identity::read(disk)?.ok_or_else(|| Halt::Refused(format!("there is no {META_FILE}")))?;
    let written = Identity { format: FORMAT_ENCRYPTED, ..identity }.write(disk);
    written.map_err(|error| Halt::Io { action: "cannot write", path: META_FILE.into(), error })
}

/// Locks out the versions that do not know recycled segments. Durable after the next sync of the root.
pub(crate) fn raise_format_for_recycling(disk: &mut dyn Disk) -> io::Result<()> {
    // Written even if it is raised already: the shard or process that did so may not have synced it.
    match read_while_serving(disk)? {
        Some(identity) => Identity { is_recycling: true, ..identity }.write(disk),
        None => Ok(()),
    }
}

/// Admits those versions again, once all data shards have stopped. Durable after the next sync of the root.
pub(super) fn maybe_lower_format(disk: &mut dyn Disk) -> io::Result<()> {
    let Some(identity) = read_while_serving(disk)?.filter(|identity| identity.is_recycling) else { return Ok(()) };

    // A log that was not opened since a crash still has its stale records.
    let partitions = LogPath::root().join(PARTITIONS);
    for entry in disk.list(&partitions)? {
        let is_log = directory::parse(&entry.name).is_some() && !directory::is_deleted(&entry.name);
        if is_log && has_recycled_segments(disk, &partitions.join(&entry.name))? {
            return Ok(());
        }
    }
    Identity { is_recycling: false, ..identity }.write(disk)
}

/// `None` if the file is missing, or already keeps every version from using the directory.
fn read_while_serving(disk: &mut dyn Disk) -> io::Result<Option<Identity>> {
    Ok(read_file(disk, &path(), BYTES_MAX)?.and_then(|bytes| Identity::parse(&bytes).ok()))
}

/// Gives a copy of a data directory, which has no recycled segments, the identity of the original.
///
/// # Errors
/// The original belongs to no node or cannot be read, or the copy cannot be written.
pub fn copy_identity(source: &mut dyn Disk, target: &mut dyn Disk) -> Result<(), Halt> {
    let identity = Identity::read(source)?.ok_or_else(|| Halt::Damaged(format!("there is no {META_FILE}")))?;
    let failed = |error| Halt::Io { action: "cannot write", path: "the identity of the copy".into(), error };
    RecoveryPoints::open(target, ShardId::CONTROLLER)?.note_directory(target, identity.directory_id).map_err(failed)?;
    Identity { is_recycling: false, ..identity }.write(target).map_err(failed)
}

/// Prevents every later start from using the directory.
pub(super) fn abandon(disk: &mut dyn Disk, reason: &str) {
    // If the write fails, the next start detects the problem as this one did. The process exits without another sync.
    let Ok(file) = disk.open(&LogPath::root().join(ABANDONED_FILE), OpenMode::New) else { return };
    let _ = disk.append(file, &[reason.as_bytes()]);
    disk.close(file);
}

fn path() -> LogPath {
    LogPath::root().join(META_FILE)
}

#[cfg(test)]
mod tests {
    use highwater_metadata::features::CapabilityLevel;

    use super::*;
    use crate::disk::memory::MemoryDisk;

    fn identity() -> Identity {
        Identity::new("c".into(), BrokerId(3), 77)
    }

    #[test]
    fn the_upgrade_page_has_this_version_with_its_format_and_capability_level() {
        let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/versions.md")).unwrap();
        let row = format!("| {} | {FORMAT_RECYCLING} | {} |", env!("CARGO_PKG_VERSION"), CapabilityLevel::OWN.code());
        assert!(page.contains(&row), "a new format or level needs a new patch version, and the page lacks {row}");
    }

    #[test]
    fn an_identity_survives_its_file() {
        let mut disk = MemoryDisk::new();
        assert_eq!(Identity::read(&mut disk).unwrap(), None);
        identity().write(&mut disk).unwrap();
        assert_eq!(Identity::read(&mut disk).unwrap(), Some(identity()));
    }

    #[test]
    fn the_format_stays_raised_while_a_log_has_recycled_segments() {
        let mut disk = MemoryDisk::new();
        let partitions = LogPath::root().join(PARTITIONS);
        let log = directory::path_of("orders", crate::ids::PartitionId::default());
        disk.create_dir(&partitions).unwrap();
        disk.create_dir(&log).unwrap();
        disk.put(&log.join("log-end"), Vec::new());
        identity().write(&mut disk).unwrap();

        raise_format_for_recycling(&mut disk).unwrap();
        raise_format_for_encryption(&mut disk).unwrap();
        maybe_lower_format(&mut disk).unwrap();
        assert!(disk.bytes(&path()).unwrap().starts_with(b"format=4\nclean.format=3\n"));

        disk.remove(&log.join("log-end")).unwrap();
        maybe_lower_format(&mut disk).unwrap();
        assert!(disk.bytes(&path()).unwrap().starts_with(b"format=3\ncluster.id="));
    }

    #[test]
    fn a_directory_that_was_given_up_says_why() {
        let mut disk = MemoryDisk::new();
        identity().write(&mut disk).unwrap();
        abandon(&mut disk, "it is of no use");
        assert_eq!(Identity::read(&mut disk).unwrap_err().to_string(), "it is of no use");
    }

    #[test]
    fn a_directory_of_another_node_cluster_or_format_is_refused() {
        let check = |result: Result<(), IdentityError>, expected: &str| {
            assert_eq!(result.expect_err(expected).to_string(), expected);
        };
        check(
            identity().check(BrokerId(1), None),
            "the data directory belongs to node.id 3, not 1; use its node.id or another directory",
        );
        check(
            identity().check(BrokerId(3), Some("d")),
            "the data directory belongs to cluster c, not d; use its cluster.id or another directory",
        );
        check(
            Identity::parse(b"format=5\n").map(drop),
            "the data directory has format 5, which is newer than this version of Highwater; use a newer one",
        );
        check(
            Identity::parse(b"format=1\ncluster.id=c\nnode.id=x\ndirectory.id=AAAAAAAAAAAAAAAAAAAAAQ\n").map(drop),
            "highwater.meta is damaged: node.id is not a number; restore it, or move the data directory away to start \
             with an empty one",
        );
        let mut disk = MemoryDisk::new();
        disk.replace(&LogPath::root().join(KAFKA_FILE), b"version=1\n").unwrap();
        check(
            Identity::read(&mut disk).map(drop),
            "the data directory belongs to Apache Kafka; give Highwater a directory of its own",
        );
    }
}
