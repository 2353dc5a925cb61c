//! The metadata log of a running node, copied into memory.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::Clock;
use highwater_core::Disk;
use highwater_core::controller::quorum::{QuorumConfig, SNAPSHOT};
use highwater_core::controller::{METADATA_LOG, QuorumHost};
use highwater_core::disk::memory::MemoryDisk;
use highwater_core::disk::{LogPath, read_file};
use highwater_core::ids::{BrokerId, Incarnation, Offset, RaftId};
use highwater_core::log::RecoveryPoints;
use highwater_core::log::copy::{LogCopy, Transfer};
use highwater_core::metadata::{Image, METADATA_PARTITION};

use super::{Failure, SMALL_FILE_BYTES_MAX, copy_small_files};

/// How often the log is read again because a new snapshot may have shortened it.
const READS_MAX: usize = 10;

/// The metadata of a single node.
pub struct Metadata {
    /// The snapshot and the log. Term and vote are left out: the only voter takes its term from the log.
    pub files: MemoryDisk,
    /// The state at the end of the log.
    pub image: Arc<Image>,
    pub node: BrokerId,
    pub incarnation: Incarnation,
}

impl Metadata {
    /// Reads all metadata that was acknowledged before the call. Fails for a node of a cluster.
    pub fn read(source: &mut dyn Disk) -> Result<Self, Failure> {
        let (files, end) = read_files(source)?;

        // The only voter commits all that it has written. Opening its log appends to it, so that is done on a clone.
        let config = QuorumConfig { election_timeout: Duration::from_secs(1), seed: 0, fresh_id: RaftId(1) };
        let (host, _) =
            QuorumHost::open(&mut files.clone(), dir(), Arc::default(), &config, end, Clock::start().now())?;
        let image = Arc::clone(host.machine().image());

        if host.quorum().members().iter().count() > 1 || image.brokers().count() > 1 {
            return Err(Failure::failed(
                "this node belongs to a cluster of several nodes, and only a single node can be backed up; mirror the \
                 cluster, or stop all nodes and copy their data directories (docs/backup.md)",
            ));
        }
        // The node deletes a manifest soon after it has replaced it, so the pointers in a backup would lead nowhere.
        if let Some(topic) = image.topics().find(|topic| topic.config.tier.is_some()) {
            return Err(Failure::failed(format!(
                "topic {} is tiered, and a backup could not read its records in the bucket; tier the other topics \
                 too, and rely on restore points (docs/restore.md)",
                topic.name
            )));
        }
        let broker = image.brokers().next().ok_or_else(not_started)?;
        Ok(Self { files, node: broker.id, incarnation: broker.incarnation, image })
    }

    /// Writes the files into a backup.
    pub fn write(&mut self, target: &mut dyn Disk) -> io::Result<()> {
        copy_small_files(&mut self.files, target, &dir())
    }
}

/// Copies a snapshot with the log that continues it. Also returns the end of the log.
fn read_files(source: &mut dyn Disk) -> Result<(MemoryDisk, Offset), Failure> {
    let path = dir().join(SNAPSHOT);
    for _ in 0..READS_MAX {
        let snapshot = read_file(source, &path, SMALL_FILE_BYTES_MAX)?.ok_or_else(not_started)?;
        let recovery_point = RecoveryPoints::read(source)?.get(&METADATA_PARTITION).copied().unwrap_or_default();

        let mut files = MemoryDisk::new();
        let mut log = LogCopy::new(dir());
        log.advance(&mut Transfer { source, target: &mut files, observer: &mut |_| {} }, recovery_point)?;

        if read_file(source, &path, SMALL_FILE_BYTES_MAX)?.as_ref() == Some(&snapshot) {
            files.put(&path, snapshot);
            return Ok((files, log.end_offset()));
        }
    }
    Err(Failure::failed("the metadata changes faster than it can be copied; run the command again"))
}

fn dir() -> LogPath {
    LogPath::root().join(METADATA_LOG)
}

fn not_started() -> Failure {
    Failure::failed(format!("no broker is registered in {METADATA_LOG}; start the node, and run this command again"))
}
