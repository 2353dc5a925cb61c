//! Creates the first node of a new cluster from a restore point, offline.
//!
//! The functions here block on the store, and do not retry. The node gets the only replica of every partition, and the
//! controller adds the others as brokers join.
//!
//! Invariants:
//! * A restore writes only its claim and its own generation, and deletes nothing.
//! * No leader epoch or producer id is used again: neither the lost cluster's, nor an earlier restore's.
//! * A topic keeps its id only together with its records. Whatever refers to an uncovered topic sees it as deleted.

mod bucket;
mod groups;
mod log;
mod metadata;
mod prune;

use std::io;
use std::sync::Arc;

use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng as _};

pub use self::bucket::{Selection, Store, find_point, generations, image_of, list, read_manifest, read_piece};
use self::log::LogWriter;
use self::metadata::Rebuild;
pub use self::metadata::uncovered_topics;
pub use self::prune::{Prune, Pruned, is_pruned};
use crate::config::BrokerConfig;
use crate::controller::{create_first_node, draw_id};
use crate::disk::{Disk, LogPath};
use crate::ids::{RaftId, ShardId};
use crate::log::RecoveryPoints;
use crate::metadata::Image;
use crate::metadata::remote::{Bucket, PointId};
use crate::outbox::Halt;
use crate::partition::directory::PARTITIONS;
use crate::remote::names;
use crate::remote::point::{LogCopy, RestorePoint};
use crate::remote::store::StoreError;
use crate::time::Now;

/// The node that a restore creates.
pub struct Founder {
    /// The configuration with which it will start.
    pub config: Arc<BrokerConfig>,
    /// The source of all random values.
    pub seed: [u8; 32],
    /// The time of the restore.
    pub now: Now,
}

/// The result of a restore.
#[derive(Debug)]
pub struct Restored {
    /// The new cluster's generation.
    pub generation: u64,
    /// The topics that are empty now.
    pub uncovered: Vec<String>,
    /// The number of transactions that were open at the cut.
    pub aborted_transactions: usize,
}

/// Why a restore or a prune fails.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// There is nothing to restore.
    #[error("the bucket has no such restore point; check remote.storage.url")]
    NoPoint,
    /// A request has failed.
    #[error("cannot {action} {name} in the bucket: {error}")]
    Store {
        /// What was tried.
        action: &'static str,
        /// The object or prefix.
        name: String,
        /// The store's error.
        error: StoreError,
    },
    /// An object is corrupt, or of a newer version.
    #[error("cannot use {name} in the bucket: {reason}")]
    Damaged {
        /// The object.
        name: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The operator must change something first.
    #[error("{0}")]
    Refused(String),
    /// The data directory cannot be written.
    #[error("cannot write the data directory: {0}")]
    Disk(#[from] io::Error),
}

/// Fills an empty data directory, and claims a new generation. The caller must then sync all files, and must not let a
/// node start before. `progress` gets the downloaded bytes and their total.
///
/// # Errors
/// The node cannot serve this cluster, an object is missing or corrupt, or the store or the disk fails.
pub fn restore(
    disk: &mut dyn Disk,
    store: &mut Store<'_>,
    point: &RestorePoint,
    founder: &Founder,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Restored, RestoreError> {
    let old = check_node(point, &founder.config)?;
    let generations = bucket::generations(store)?;
    let newest =
        bucket::point_numbers(store, point.generation)?.last().map_or(point.number, |last| point.number.max(*last));

    let mut random = ChaCha12Rng::from_seed(founder.seed);
    let raft_id = RaftId(random.next_u64().max(1));
    let highest = generations.last().map_or(point.generation, |last| point.generation.max(*last));
    let generation = names::next_generation(highest, founder.now.wall, random.next_u64());
    let origin = Some(PointId { generation: point.generation, number: newest });
    let state = Bucket { generation, origin, ..Bucket::default() };
    let image = Rebuild::new(&old, point, generations.len(), &mut random).run(raft_id, state)?;

    // The roots are small, and the first to be deleted if the old cluster still runs.
    let roots = bucket::read_roots(store, point, generation)?;
    let uncovered = uncovered_topics(point, &old);
    let mut writer = LogWriter::new(&image, &uncovered, founder.now, &mut random);
    write_logs(disk, store, point, &mut writer, progress)?;
    let aborted_transactions = writer.aborted_transactions();
    create_first_node(disk, &image, draw_id(&mut random), founder.now)?;

    bucket::put(store, names::claim(generation, raft_id.0), image.cluster_id().to_owned().into())?;
    for (name, root) in roots {
        bucket::put(store, name, root)?;
    }
    Ok(Restored { generation, uncovered, aborted_transactions })
}

/// Checks that a node with this configuration can be restored from a point, and returns the point's metadata.
///
/// # Errors
/// It lacks a role, a master key or authorization, or the point is of a newer version.
pub fn check_node(point: &RestorePoint, config: &Arc<BrokerConfig>) -> Result<Image, RestoreError> {
    let refuse = |reason: &str| Err(RestoreError::Refused(reason.to_owned()));
    if !config.is_broker || !config.is_controller {
        return refuse("the first node of a restored cluster needs process.roles=broker,controller");
    }
    if point.cluster.has_authorizer && config.access.policy.is_none() && !config.access.allows_downgrade {
        return refuse(
            "the cluster enforced ACLs, and this configuration does not; pass the flags that its nodes had, such as \
             --secure, or --set unsafe.allow.security.downgrade=true",
        );
    }

    let image = bucket::image_of(point, Arc::clone(config))?;
    for topic in image.topics() {
        if let Some(key) = topic.keys.as_ref().and_then(|keys| keys.missing_master_key()) {
            let name = &topic.name;
            return refuse(&format!("topic {name} needs the master key {key}; add it to encryption.master.keys"));
        }
    }
    Ok(image)
}

fn write_logs(
    disk: &mut dyn Disk,
    store: &mut Store<'_>,
    point: &RestorePoint,
    writer: &mut LogWriter<'_>,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<(), RestoreError> {
    let total = point.logs.iter().map(LogCopy::piece_bytes).sum();
    let mut done = 0;
    let mut count = |bytes| {
        done += bytes;
        progress(done, total);
    };

    disk.create_dir(&LogPath::root().join(PARTITIONS))?;
    let mut ends = Vec::new();
    for copy in &point.logs {
        ends.push((copy.partition(), writer.write(disk, store, copy, &mut count)?));
    }
    // With recovery points, a log that is lost before the first start is not mistaken for an empty one.
    Ok(RecoveryPoints::open(disk, ShardId(1)).map_err(Halt::from)?.record(disk, &ends)?)
}

impl RestoreError {
    fn damaged(name: &str, reason: impl ToString) -> Self {
        Self::Damaged { name: name.to_owned(), reason: reason.to_string() }
    }

    fn disk(reason: impl ToString) -> Self {
        Self::Disk(io::Error::other(reason.to_string()))
    }
}

impl From<Halt> for RestoreError {
    fn from(halt: Halt) -> Self {
        Self::disk(halt)
    }
}
