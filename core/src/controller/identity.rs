//! The identity of a data directory.
//!
//! The file `highwater.meta` in its root holds the directory's format, cluster id, node id and random directory id. It
//! is written on first use, and becomes durable with the same sync as the first records of the metadata log. After a
//! power loss before that sync either one may be missing, and is recreated from the other.
//!
//! A directory of an older format gets the present one when its node starts, durably and before the data shards open their logs.

use std::collections::BTreeMap;
use std::io;

use highwater_wire::Uuid;

use super::quorum::Member;
use crate::config::BrokerConfig;
use crate::disk::{Disk, LogPath, OpenMode, read_file};
use crate::ids::{BrokerId, RaftId, ShardId};
use crate::log::RecoveryPoints;
use crate::metadata::record::Id;
use crate::outbox::Halt;

/// The format of the data directory. Each one adds to the one before, so an upgrade changes only the number: 2 has the
/// WAL, 3 the second layout of encrypted batches, and 4 recycled segments.
const FORMAT: u32 = 4;

/// The format to which version 0.1.6 returns at a clean shutdown. It cannot open format 4 without this entry, and must
/// be able to until the upgrade of its cluster is complete.
const CLEAN_FORMAT: u32 = 3;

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

    /// Writes the file in the present format, unless it has these contents. Durable after the next sync of the root.
    pub fn write(&self, disk: &mut dyn Disk) -> io::Result<()> {
        let Self { cluster_id, node_id, directory_id } = self;
        let directory_id = Uuid(*directory_id);
        let text = format!(
            "format={FORMAT}\nclean.format={CLEAN_FORMAT}\ncluster.id={cluster_id}\nnode.id={node_id}\n\
             directory.id={directory_id}\n"
        );

        // A restart must not need disk space for this.
        if read_file(disk, &path(), BYTES_MAX)?.is_some_and(|found| found == text.as_bytes()) {
            return Ok(());
        }
        disk.replace(&path(), text.as_bytes())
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
        if format > FORMAT {
            return Err(IdentityError::Newer(format));
        }

        let cluster_id = value("cluster.id", "cluster.id is missing")?.to_owned();
        let node_id = value("node.id", "node.id is missing")?.parse();
        let directory_id = value("directory.id", "directory.id is missing")?.parse::<Uuid>();
        Ok(Self {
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

/// Gives a stopped node's directory the present format. Durable after the next sync of the root.
///
/// # Errors
/// The directory belongs to no node, or cannot be read or written.
pub fn raise_format(disk: &mut dyn Disk) -> Result<(), Halt> {
    let identity = Identity::read(disk)?.ok_or_else(|| Halt::Refused(format!("there is no {META_FILE}")))?;
    let written = identity.write(disk);
    written.map_err(|error| Halt::Io { action: "cannot write", path: META_FILE.into(), error })
}

/// Gives a copy of a data directory the identity of the original.
///
/// # Errors
/// The original belongs to no node or cannot be read, or the copy cannot be written.
pub fn copy_identity(source: &mut dyn Disk, target: &mut dyn Disk) -> Result<(), Halt> {
    let identity = Identity::read(source)?.ok_or_else(|| Halt::Damaged(format!("there is no {META_FILE}")))?;
    let failed = |error| Halt::Io { action: "cannot write", path: "the identity of the copy".into(), error };
    RecoveryPoints::open(target, ShardId::CONTROLLER)?.note_directory(target, identity.directory_id).map_err(failed)?;
    identity.write(target).map_err(failed)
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
        Identity { cluster_id: "c".into(), node_id: BrokerId(3), directory_id: 77 }
    }

    #[test]
    fn the_upgrade_page_has_this_version_with_its_format_and_capability_level() {
        let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/versions.md")).unwrap();
        let row = format!("| {} | {FORMAT} | {} |", env!("CARGO_PKG_VERSION"), CapabilityLevel::OWN.0);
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
    fn every_format_is_read_and_raised_to_the_present_one() {
        let rest = "cluster.id=c\nnode.id=3\ndirectory.id=AAAAAAAAAAAAAAAAAAAATQ\n";
        for format in ["1", "2", "3", "4\nclean.format=2", "4\nclean.format=3"] {
            let mut disk = MemoryDisk::new();
            disk.put(&path(), format!("format={format}\n{rest}").into_bytes());
            assert_eq!(Identity::read(&mut disk).unwrap(), Some(identity()), "{format}");

            raise_format(&mut disk).unwrap();
            assert_eq!(disk.bytes(&path()).unwrap(), format!("format=4\nclean.format=3\n{rest}").as_bytes());
        }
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
