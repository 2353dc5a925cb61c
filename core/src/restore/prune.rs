//! Deletes the objects of a cluster that no longer exists, except those that later generations still use.
//!
//! A cluster never begins to use another generation's objects after its start, so its oldest point names all that it
//! and its other points will ever need. Claims stay, since restores count them.

use std::collections::BTreeSet;

use super::inventory::Inventory;
use super::{Generations, RestoreError, Store, bucket};
use crate::config::BrokerConfig;
use crate::metadata::remote::{PointId, Role};
use crate::planted::{self, Bug};
use crate::remote::lease::Lease;
use crate::remote::names;

/// The plan to prune one generation.
#[derive(Debug)]
pub struct Prune {
    generation: u64,
    generations: Generations,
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
    pub fn plan(store: &mut Store<'_>, config: &BrokerConfig, generation: u64) -> Result<Self, RestoreError> {
        let generations = Generations::read(store)?;
        let mut others = generations.claimed.clone();
        if !others.remove(&generation) {
            let known: Vec<_> = others.iter().map(|other| format!("{other:016x}")).collect();
            return Err(refusal(generation, &format!("the bucket has only [{}]", known.join(", "))));
        }

        let mut prune = Self { generation, generations, needed: BTreeSet::new(), has_successor: false };
        let mut has_survivor = false;
        for other in others {
            let points = bucket::point_numbers(store, other)?;
            has_survivor |= !points.is_empty();
            if other > generation {
                prune.keep_needs(store, config, other, points)?;
            }
        }
        if !has_survivor {
            return Err(refusal(generation, "no other generation has a restore point"));
        }

        if !planted::is(Bug::BucketProductionPruned) {
            prune.check_unused(store, config)?;
        }
        Ok(prune)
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
            // This fails if the cluster has renewed its lease after all, and makes it a stale copy if it starts later.
            let lease = self.generations.leases.0.get(&self.generation).cloned().unwrap_or_default();
            let pruned = Lease { role: Role::Pruned.into(), sequence: u64::MAX, ..lease };
            self.generations.replace(store, self.generation, &pruned)?;
            bucket::put(store, names::pruned(self.generation), Default::default())?;
        }

        // The points go first, so that an interruption leaves none that lacks its records.
        let mut counts = Pruned::default();
        for prefix in [names::points_prefix(self.generation), names::logs_prefix(self.generation)] {
            bucket::list(store, &prefix, |store, names| {
                let (kept, unused): (Vec<_>, Vec<_>) = names.into_iter().partition(|name| self.needed.contains(name));
                counts.kept += kept.len();
                counts.unused += unused.len();
                if deletes {
                    bucket::delete(store, unused)?;
                }
                progress(counts);
                Ok(())
            })?;
        }
        Ok(counts)
    }

    fn check_unused(&self, store: &mut Store<'_>, config: &BrokerConfig) -> Result<(), RestoreError> {
        let Self { generation, ref generations, .. } = *self;
        let refuse = |reason: &str| Err(refusal(generation, reason));
        let is_unstarted = |lease: &Lease| lease.role() == Role::Candidate && lease.sequence == 0;
        if generations.leases.production() == Some(generation) && !is_unstarted(&generations.leases.0[&generation]) {
            return refuse("it is production; if another one should be, run `highwater bucket promote` for that");
        }
        if let Some(number) =
            (&bucket::held_numbers(store, generation)? & &bucket::point_numbers(store, generation)?).first()
        {
            return refuse(&format!(
                "one of its points is held; end that with `highwater bucket release {number} --generation {generation:016x}`"
            ));
        }

        if generations.is_running(store, generation)? {
            return refuse("its cluster is running");
        }
        for (other, lease) in generations.leases.0.iter().filter(|(other, _)| !generations.claimed.contains(other)) {
            if store.now() < lease.expires_at() && generations.is_running(store, *other)? {
                return refuse("a restore is in progress");
            }
        }

        // Without a lease, only its points show that it runs.
        if !generations.leases.0.contains_key(&generation)
            && let Some(number) = bucket::point_numbers(store, generation)?.pop_last()
        {
            let header = bucket::read_header(store, PointId { generation, number }, &config.encryption.master_keys)?;
            if store.now().0 - header.taken_ms < config.remote().delete_delay.as_millis() as i64 {
                return refuse(
                    "it has a restore point within remote.storage.delete.delay.ms, so its cluster may be running",
                );
            }
        }
        Ok(())
    }

    /// Keeps what the later generation `other` and its `points` need.
    fn keep_needs(
        &mut self,
        store: &mut Store<'_>,
        config: &BrokerConfig,
        other: u64,
        points: BTreeSet<u64>,
    ) -> Result<(), RestoreError> {
        if is_pruned(store, other)? {
            return Ok(());
        }
        let held = bucket::held_numbers(store, other)?;
        let mut obstacle = "it has none; turn its points on".to_owned();
        let mut unreadable = BTreeSet::new();

        // A point may expire meanwhile, or be under a master key that is gone. That matters only if it is kept.
        for number in points {
            match self.keep_point(store, config, PointId { generation: other, number }) {
                Ok(keeps_points) if unreadable.iter().any(|number| keeps_points || held.contains(number)) => {
                    let reason = format!("a kept point of generation {other:016x} may need it ({obstacle})");
                    return Err(refusal(self.generation, &reason));
                }
                Ok(_) => {
                    self.has_successor = true;
                    return Ok(());
                }
                Err(error @ RestoreError::Store { .. }) => return Err(error),
                Err(error) => obstacle = error.to_string(),
            }
            unreadable.insert(number);
        }

        let reason = format!(
            "generation {other:016x} may need it, and no restore point shows what ({obstacle}); if that one is gone \
             too, prune it first"
        );
        Err(refusal(self.generation, &reason))
    }

    /// Keeps what one point needs, and returns whether its cluster keeps hourly or daily points.
    fn keep_point(&mut self, store: &mut Store<'_>, config: &BrokerConfig, id: PointId) -> Result<bool, RestoreError> {
        let point = bucket::read_point(store, id, &config.encryption.master_keys)?;
        let mut inventory = Inventory::read(store, &point)?;
        let prefix = names::logs_prefix(self.generation);
        self.needed.extend(inventory.names.extract_if(.., |name| name.starts_with(&prefix)));

        inventory.require_intact()?;
        Ok(bucket::image_of(&point, config.clone().into())?.remote_config().keeps_points())
    }
}

/// Whether the operator has declared that a generation's cluster is gone.
///
/// # Errors
/// The store fails.
pub fn is_pruned(store: &mut Store<'_>, generation: u64) -> Result<bool, RestoreError> {
    Ok(bucket::get_all(store, &[names::pruned(generation)])?.remove(0).is_ok())
}

fn refusal(generation: u64, reason: &str) -> RestoreError {
    RestoreError::Refused(format!("cannot prune generation {generation:016x}: {reason}"))
}
