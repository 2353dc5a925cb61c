//! Recovery from the permanent loss of a quorum: one surviving member becomes the only voter, and the other nodes
//! rejoin. Also the metadata logs of nodes that are restored from a backup or a bucket.

use std::sync::Arc;
use std::time::Duration;

use super::METADATA_LOG;
use super::QuorumHost;
use super::identity::Identity;
use super::quorum::{Member, QuorumConfig};
use crate::config::BrokerConfig;
use crate::disk::{Disk, LogPath};
use crate::ids::{BrokerId, Offset, RaftId, ShardId};
use crate::log::{Dirty, RecoveryPoints};
use crate::metadata::record::{ProducerIdsRecord, Record};
use crate::metadata::remote::{Bucket, RESTORE_EPOCH_STEP, RESTORE_PRODUCER_ID_STEP, Role};
use crate::metadata::restore::{PRODUCER_IDS_PER_SECOND, Restore};
use crate::metadata::{Image, METADATA_PARTITION};
use crate::outbox::Halt;
use crate::time::Now;

/// The result of [`recover_quorum`].
#[derive(Debug)]
pub struct RecoveredQuorum {
    /// The node.
    pub node: BrokerId,
    /// Its cluster.
    pub cluster_id: String,
    /// The other members, which were removed from the quorum.
    pub lost: Vec<Member>,
    /// How many of the last entries may never have been committed. They are in effect now.
    pub uncertain_entries: u64,
    /// The files to sync before the directory is used again.
    pub unsynced: Option<Dirty>,
}

/// Makes the node with this data directory the only voter of its quorum. Decisions that it had not received are lost:
/// topics, configuration and ISR changes, along with what brokers did based on them.
///
/// # Errors
/// The directory is damaged, belongs to no member of a quorum, or cannot be written.
pub fn recover_quorum(disk: &mut dyn Disk, now: Now) -> Result<RecoveredQuorum, Halt> {
    let no_member = || Halt::Refused("the data directory does not belong to a quorum member".into());
    let identity = Identity::read(disk)?.ok_or_else(no_member)?;
    let mut host = open_host(disk, RaftId(1), now)?;
    if !host.quorum().is_member() {
        return Err(no_member());
    }
    let (lost, uncertain_entries) = host.force_single_voter(disk, now, |image| without_generation(image, false))?;
    let unsynced = host.dirty(disk);
    Ok(RecoveredQuorum { node: identity.node_id, cluster_id: identity.cluster_id, lost, uncertain_entries, unsynced })
}

/// Resets the recovery point of a node's metadata log. Once the returned files are synced, the log's directory can be
/// removed, and the node joins a quorum as a new member.
///
/// # Errors
/// The directory is damaged, belongs to no node, or cannot be written.
pub fn reset_quorum(disk: &mut dyn Disk) -> Result<Dirty, Halt> {
    Identity::read(disk)?.ok_or_else(|| Halt::Refused("the data directory has not been used by any node".into()))?;
    let mut points = RecoveryPoints::open(disk, ShardId::CONTROLLER)?;
    let failed = |error| Halt::Io { action: "cannot append to", path: "recovery-points".into(), error };
    points.record(disk, &[(METADATA_PARTITION, Offset(0))]).map_err(failed)?;
    let mut dirty = Dirty { files: Vec::new(), directories: Vec::new(), upto: Offset(0) };
    points.add_dirty(disk, &mut dirty.files, &mut dirty.directories);
    Ok(dirty)
}

/// Prepares a single node that was restored from a backup, whose metadata log must then be synced. It uses no offset,
/// schema id, leader epoch or producer id of the lost node, or of an earlier [`Restore`].
///
/// # Errors
/// The metadata log is damaged, or cannot be written.
pub fn revive_backup(disk: &mut dyn Disk, now: Now, is_drill: bool) -> Result<(), Halt> {
    // A backup's recovery points are the ends of its logs.
    let ends = RecoveryPoints::read(disk)?;
    let to_records = |image: &Image| {
        let restore = Restore::of(image, &ends, now.wall);
        let seconds = restore.clock - image.last_restore().clock;

        let mut records = without_generation(image, is_drill);
        records.retain(|record| !matches!(record, Record::Restore(_)));
        for record in &mut records {
            if let Record::Partition(partition) = record {
                partition.leader_epoch += RESTORE_EPOCH_STEP + seconds;
            }
        }

        let skipped_ids = RESTORE_PRODUCER_ID_STEP + i64::from(seconds) * PRODUCER_IDS_PER_SECOND;
        let next_producer_id = image.next_producer_id() + skipped_ids;
        records.push(Record::ProducerIds(ProducerIdsRecord { broker_id: -1, next_producer_id }));
        records.push(Record::Restore(restore));
        records
    };
    open_host(disk, RaftId(1), now)?.force_single_voter(disk, now, to_records).map(drop)
}

/// Lost entries may have had newer pointers and restore points, so the cluster must claim a new generation.
fn without_generation(image: &Image, is_drill: bool) -> Vec<Record> {
    let before = image.bucket();
    let was_drill = matches!(before.ownership.role(), Role::Drill | Role::Displaced);
    let bucket = before.without_generation(if is_drill || was_drill { Role::Drill } else { Role::Candidate });

    let mut records = image.to_records();
    records.retain(|record| !matches!(record, Record::Bucket(_)));
    records.extend((bucket != Bucket::default()).then_some(Record::Bucket(bucket)));
    records
}

/// Writes the identity and the metadata log of the founder of `image`, as the only voter.
pub(crate) fn create_first_node(disk: &mut dyn Disk, image: &Image, directory_id: u128, now: Now) -> Result<(), Halt> {
    let config = image.broker_config();
    let raft_id = image.founder().expect("a new cluster has a founder");
    let identity = Identity { cluster_id: image.cluster_id().to_owned(), node_id: config.node_id, directory_id };
    let member = identity.as_member(config, raft_id);
    open_host(disk, raft_id, now)?.bootstrap_with(disk, now, member, &image.to_records())?;

    let failed = |error| Halt::Io { action: "cannot write", path: "the identity of the node".into(), error };
    RecoveryPoints::open(disk, ShardId::CONTROLLER)?.note_directory(disk, directory_id).map_err(failed)?;
    identity.write(disk).map_err(failed)
}

/// Opens the metadata log of a stopped node. `fresh_id` is its Raft id if it has none.
fn open_host(disk: &mut dyn Disk, fresh_id: RaftId, now: Now) -> Result<QuorumHost, Halt> {
    let points = RecoveryPoints::read(disk)?;
    let point = points.get(&METADATA_PARTITION).copied().unwrap_or(Offset(0));
    let config = QuorumConfig { election_timeout: Duration::from_secs(1), seed: 0, fresh_id };
    let dir = LogPath::root().join(METADATA_LOG);
    let (host, _) = QuorumHost::open(disk, dir, Arc::new(BrokerConfig::default()), &config, point, now)?;
    Ok(host)
}
