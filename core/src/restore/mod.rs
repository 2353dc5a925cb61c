//! Creates the first node of a new cluster from a restore point, offline.
//!
//! The functions here block on the store, and do not retry. The node gets the only replica of every partition, and the
//! controller adds the others as brokers join.
//!
//! Invariants:
//! * A restore writes only its lease, its claim and its own generation.
//! * Its lease is stored before the point is checked. A running original therefore deletes nothing of a complete point.
//! * No record offset, schema id, leader epoch or producer id is used again: neither the lost cluster's, nor an earlier restore's.
//! * A topic keeps its id only together with its records. Whatever refers to an uncovered topic sees it as deleted.

mod bucket;
mod download;
mod generations;
mod groups;
mod inventory;
mod leased;
mod log;
mod metadata;
mod plan;
mod prune;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use highwater_storage::directory::{self, PARTITIONS};
use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng as _};

pub use self::bucket::{
    Selection, Store, batches_of, find_point, get_all, held_numbers, image_of, list, point_numbers, read_header,
    read_manifest,
};
use self::download::Downloads;
pub use self::generations::Generations;
use self::inventory::Inventory;
pub use self::inventory::{check_complete, hold};
use self::leased::LeasedStore;
use self::log::LogWriter;
use self::metadata::Rebuild;
pub use self::plan::Plan;
pub use self::prune::{Prune, Pruned, is_pruned};
use crate::config::BrokerConfig;
use crate::controller::{create_first_node, draw_id};
use crate::disk::{Disk, LogPath};
use crate::ids::{Offset, RaftId, ShardId};
use crate::log::RecoveryPoints;
use crate::metadata::remote::{Bucket, ObjectId, PointId, Role};
use crate::outbox::Halt;
use crate::remote::names;
use crate::remote::point::{LogCopy, OpenPointError, RestorePoint};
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
    /// The operator's choices.
    pub options: RestoreOptions,
}

/// The choices for a restore.
#[derive(Clone, Copy, Debug, Default)]
pub struct RestoreOptions {
    /// Whether the cluster is a drill even if production has stopped.
    pub is_drill: bool,
    /// Whether tiered records may be missing from the bucket.
    pub allows_missing: bool,
    /// Whether the covered topics lose their retention time.
    pub keeps_expired: bool,
}

/// What a restore has done so far. With it, another restore of the same point can continue. `()` remembers nothing.
pub trait Progress {
    /// A log that an earlier restore has left complete and durable.
    fn written(&self, _directory: &LogPath) -> Option<WrittenLog> {
        None
    }

    /// Counts the bytes of pieces.
    fn note_bytes(&mut self, _bytes: u64) {}

    /// Notes a log that is complete, but not synced.
    ///
    /// # Errors
    /// That cannot be recorded.
    fn note_log(&mut self, _directory: &LogPath, _log: &WrittenLog) -> io::Result<()> {
        Ok(())
    }
}

impl Progress for () {}

/// A log in the new data directory.
#[derive(Clone, Debug)]
pub struct WrittenLog {
    /// Its end offset.
    pub end: Offset,
    /// The producers whose transactions were open at its cut.
    pub aborted_producers: Vec<i64>,
}

/// The result of a restore.
#[derive(Debug)]
pub struct Restored {
    /// The new cluster's generation.
    pub generation: u64,
    /// The number of objects that [`RestoreOptions::allows_missing`] has excused.
    pub missing_objects: usize,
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
    /// Tiered records of a point cannot be read.
    #[error("the restore point is incomplete; {example} (missing or corrupt objects in all: {count})")]
    Incomplete {
        /// How many objects are missing or corrupt.
        count: usize,
        /// The error of one.
        example: Box<Self>,
    },
    /// A point needs a master key that is not configured.
    #[error("cannot read {name}: {error}")]
    Locked {
        /// The object.
        name: String,
        /// Which key it needs.
        error: OpenPointError,
    },
    /// The operator must change something first.
    #[error("{0}")]
    Refused(String),
    /// The data directory cannot be written.
    #[error("cannot write the data directory: {0}")]
    Disk(#[from] io::Error),
}

/// Fills an empty data directory, and claims a new generation. The caller must then sync all files, and must not let a
/// node start before.
///
/// # Errors
/// The node cannot serve this cluster, an object is missing or corrupt, or the store or the disk fails.
pub fn restore(
    disk: &mut dyn Disk,
    store: &mut Store<'_>,
    point: &RestorePoint,
    founder: &Founder,
    progress: &mut dyn Progress,
) -> Result<Restored, RestoreError> {
    let plan = Plan::new(point, founder)?;
    let generations = Generations::read(store)?;
    let mut random = ChaCha12Rng::from_seed(founder.seed);
    let raft_id = RaftId(random.next_u64().max(1));
    let mut state = new_bucket(store, &generations, point, founder, random.next_u64())?;
    state.had_clear_secrets = point.has_clear_secrets(&plan.image);
    let generation = state.generation;
    let image = Rebuild::new(&plan, generations.claimed.len(), founder.now.wall, &mut random).run(raft_id, state)?;

    let store = &mut LeasedStore::new(store, founder.config.remote(), generation, point.id());
    store.set_lease(generations.leases.newcomer(Role::Drill))?;
    let inventory = take_inventory(store, point, generation, founder.options)?;

    let mut writer = LogWriter::new(&image, &plan, founder.now, &mut random);
    let aborted_transactions = write_logs(disk, store, &plan, &mut writer, progress)?;
    create_first_node(disk, &image, draw_id(&mut random), founder.now)?;

    // A running original replaces its roots soon, so the new cluster gets copies.
    let roots =
        inventory.roots.into_iter().map(|(log, id, root)| (names::object(log, ObjectId { generation, ..id }), root));
    bucket::put(store, names::claim(generation, raft_id.0), image.cluster_id().to_owned().into())?;
    bucket::put_all(store, &roots.collect::<Vec<_>>())?;

    // An original that was still running at the start may have been stopped since.
    let lease = Generations::read(store)?.leases.newcomer(state.ownership.role());
    store.set_lease(lease)?;
    Ok(Restored { generation, missing_objects: inventory.damage.len(), aborted_transactions })
}

fn new_bucket(
    store: &mut Store<'_>,
    generations: &Generations,
    point: &RestorePoint,
    founder: &Founder,
    random: u64,
) -> Result<Bucket, RestoreError> {
    let highest =
        generations.claimed.iter().chain(generations.leases.0.keys()).copied().fold(point.generation, u64::max);
    let newest = bucket::point_numbers(store, point.generation)?.into_iter().fold(point.number, u64::max);
    let role = if founder.options.is_drill || founder.config.remote().is_drill { Role::Drill } else { Role::Candidate };
    Ok(Bucket {
        generation: names::next_generation(highest, founder.now.wall, random),
        origin: Some(PointId { generation: point.generation, number: newest }),
        ..Bucket::default().without_generation(role)
    })
}

/// Gives up the lease of `generation` if the point is of no use.
fn take_inventory(
    store: &mut Store<'_>,
    point: &RestorePoint,
    generation: u64,
    options: RestoreOptions,
) -> Result<Inventory, RestoreError> {
    let inventory = Inventory::checked(store, point).and_then(|mut inventory| {
        if options.allows_missing { Ok(inventory) } else { inventory.require_intact().map(|()| inventory) }
    });
    if let Err(RestoreError::Damaged { .. } | RestoreError::Incomplete { .. }) = inventory {
        bucket::delete(store, vec![names::lease(generation)])?;
    }
    inventory
}

/// Returns the number of transactions that were open.
fn write_logs(
    disk: &mut dyn Disk,
    store: &mut Store<'_>,
    plan: &Plan,
    writer: &mut LogWriter<'_>,
    progress: &mut dyn Progress,
) -> Result<usize, RestoreError> {
    let directory = |copy: &LogCopy| {
        let topic = plan.image.topic_by_id(copy.topic_id.into()).expect("a point's metadata has its logs");
        directory::path_of(&topic.name, copy.partition())
    };
    let mut written = Vec::new();
    let mut unwritten = Vec::new();
    for copy in &plan.point.logs {
        if let Some(log) = progress.written(&directory(copy)) {
            progress.note_bytes(copy.piece_bytes());
            written.push((copy.partition(), log));
        } else {
            unwritten.push(copy);
        }
    }

    disk.create_dir(&LogPath::root().join(PARTITIONS))?;
    let mut downloads = Downloads::new(store, &unwritten);
    for copy in unwritten {
        let log = writer.write(disk, &mut downloads, copy, progress)?;
        progress.note_log(&directory(copy), &log)?;
        written.push((copy.partition(), log));
    }

    // With recovery points, a log that is lost before the first start is not mistaken for an empty one.
    let ends: Vec<_> = written.iter().map(|(id, log)| (*id, log.end)).collect();
    RecoveryPoints::open(disk, ShardId(1)).map_err(Halt::from)?.record(disk, &ends)?;
    Ok(written.iter().flat_map(|(_, log)| &log.aborted_producers).collect::<BTreeSet<_>>().len())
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
