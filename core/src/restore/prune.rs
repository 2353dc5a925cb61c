//! Deletes the objects of a cluster that no longer exists, except those that later generations still use.
//!
//! A cluster never begins to use another generation's objects after its start, so its newest point names all that it
//! will ever need. Claims stay, since restores count them.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{RestoreError, Store, bucket};
use crate::config::BrokerConfig;
use crate::metadata::Topic;
use crate::metadata::remote::{LogId, ObjectId, PointId};
use crate::remote::names;
use crate::remote::point::RestorePoint;
use crate::remote::store::{Operation, StoreError};
use crate::time::WallMs;

/// The plan to prune one generation.
#[derive(Debug)]
pub struct Prune {
    generation: u64,
    needed: BTreeSet<String>,
    has_successor: bool,
}

/// Numbers of objects in the generation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pruned {
    /// Those that nothing needs.
    pub unused: usize,
    /// Those that a later generation uses.
    pub kept: usize,
}

impl Prune {
    /// Finds out what the other generations need.
    ///
    /// # Errors
    /// The generation may be in use or has the only points, or what another one needs cannot be read.
    pub fn plan(
        store: &mut Store<'_>,
        config: &Arc<BrokerConfig>,
        generation: u64,
        now: WallMs,
    ) -> Result<Self, RestoreError> {
        let mut others = bucket::generations(store)?;
        if !others.remove(&generation) {
            let known: Vec<_> = others.iter().map(|other| format!("{other:016x}")).collect();
            return Err(refusal(generation, &format!("the bucket has only [{}]", known.join(", "))));
        }
        let delay_ms = config.remote().delete_delay.as_millis() as i64;
        if newest_point(store, config, generation)?.is_some_and(|point| now.0 - point.taken_ms < delay_ms) {
            let reason = "it has a restore point within remote.storage.delete.delay.ms, so its cluster may be running";
            return Err(refusal(generation, reason));
        }

        let mut prune = Self { generation, needed: BTreeSet::new(), has_successor: false };
        let mut has_survivor = false;
        for other in others {
            if other < generation {
                has_survivor |= !bucket::point_numbers(store, other)?.is_empty();
            } else if let Some(point) = newest_point(store, config, other)? {
                prune.keep_point(store, config, &point)?;
                prune.has_successor = true;
                has_survivor = true;
            } else if !is_pruned(store, other)? {
                let reason = format!(
                    "generation {other:016x} may need it, and has no restore point that shows what; turn its points on"
                );
                return Err(refusal(generation, &reason));
            }
        }
        if has_survivor { Ok(prune) } else { Err(refusal(generation, "no other generation has a restore point")) }
    }

    /// Whether a later generation continues the cluster. If not, this one may be the cluster that is in use.
    pub fn has_successor(&self) -> bool {
        self.has_successor
    }

    /// Counts the generation's objects, and deletes the unused ones if `deletes`.
    ///
    /// # Errors
    /// The store fails. The prune can be repeated.
    pub fn run(
        &self,
        store: &mut Store<'_>,
        deletes: bool,
        progress: &mut dyn FnMut(Pruned),
    ) -> Result<Pruned, RestoreError> {
        if deletes {
            bucket::put(store, names::pruned(self.generation), Default::default())?;
        }

        // The points go first, so that an interruption leaves none that lacks its records.
        let mut counts = Pruned::default();
        for prefix in [names::points_prefix(self.generation), names::logs_prefix(self.generation)] {
            bucket::list(store, &prefix, |store, names| {
                let (kept, unused): (Vec<_>, Vec<_>) = names.into_iter().partition(|name| self.needed.contains(name));
                counts.kept += kept.len();
                counts.unused += unused.len();
                if deletes && !unused.is_empty() {
                    store(Operation::Delete(unused)).map_err(bucket::failed("delete from", &prefix))?;
                }
                progress(counts);
                Ok(())
            })?;
        }
        Ok(counts)
    }

    fn keep_point(
        &mut self,
        store: &mut Store<'_>,
        config: &Arc<BrokerConfig>,
        point: &RestorePoint,
    ) -> Result<(), RestoreError> {
        let image = bucket::image_of(point, Arc::clone(config))?;
        for pointer in image.topics().flat_map(Topic::partition_ids).filter_map(|id| image.remote_log(id)) {
            let Some(root) = pointer.manifest.root else { continue };
            for page in self.keep_manifest(store, pointer.id, root)? {
                self.keep_manifest(store, pointer.id, page)?;
            }
        }
        Ok(())
    }

    /// Keeps a root or a page with its entries, and returns the pages among them.
    fn keep_manifest(
        &mut self,
        store: &mut Store<'_>,
        log: LogId,
        id: ObjectId,
    ) -> Result<Vec<ObjectId>, RestoreError> {
        let entries = bucket::read_manifest(store, &names::object(log, id))?.entries;
        for object in entries.iter().map(|entry| entry.object).chain([id]) {
            if object.generation == self.generation {
                self.needed.insert(names::object(log, object));
            }
        }
        Ok(entries.iter().filter(|entry| entry.is_page()).map(|entry| entry.object).collect())
    }
}

fn newest_point(
    store: &mut Store<'_>,
    config: &BrokerConfig,
    generation: u64,
) -> Result<Option<RestorePoint>, RestoreError> {
    let Some(number) = bucket::point_numbers(store, generation)?.pop_last() else { return Ok(None) };
    bucket::read_point(store, PointId { generation, number }, &config.encryption.master_keys).map(Some)
}

/// Whether the operator has declared that a generation's cluster is gone.
///
/// # Errors
/// The store fails.
pub fn is_pruned(store: &mut Store<'_>, generation: u64) -> Result<bool, RestoreError> {
    let name = names::pruned(generation);
    match store(Operation::Get { name: name.clone(), range: None }) {
        Err(StoreError::NotFound) => Ok(false),
        result => result.map(|_| true).map_err(bucket::failed("read", &name)),
    }
}

fn refusal(generation: u64, reason: &str) -> RestoreError {
    RestoreError::Refused(format!("cannot prune generation {generation:016x}: {reason}"))
}
