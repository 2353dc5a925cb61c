//! The clusters that have used a bucket, as the offline commands see them, and the operator's changes of their roles.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use highwater_security::encryption::MasterKeys;

use super::{RestoreError, Store, bucket, is_pruned};
use crate::metadata::remote::{PointId, Role};
use crate::remote::framing::Framed as _;
use crate::remote::lease::{Lease, Leases};
use crate::remote::names;
use crate::remote::point::RestorePoint;
use crate::remote::store::{Operation, StoreError};

/// A running cluster renews its lease within so many intervals, also across a change of its coordinator.
const WATCHED_INTERVALS: u32 = 3;

/// What that change and the requests may take besides.
const WATCH_MARGIN: Duration = Duration::from_secs(2);

/// How often a promotion is tried, since the cluster's own renewal can get in between.
const PROMOTION_ATTEMPTS_MAX: usize = 8;

/// The claims and leases in a bucket.
#[derive(Debug, Default)]
pub struct Generations {
    /// All that were ever claimed.
    pub claimed: BTreeSet<u64>,
    /// The leases, including those of unfinished restores.
    pub leases: Leases,
    objects: BTreeMap<u64, Bytes>,
}

impl Generations {
    /// Reads them. A corrupt lease counts as none.
    ///
    /// # Errors
    /// The store fails.
    pub fn read(store: &mut Store<'_>) -> Result<Self, RestoreError> {
        let mut found = Self::default();
        let mut leased = Vec::new();
        bucket::list(store, names::CLAIMS, |_, listed| {
            found.claimed.extend(listed.iter().filter_map(|name| Some(names::parse_claim(name)?.0)));
            leased.extend(listed.iter().filter_map(|name| names::parse_lease(name)));
            Ok(())
        })?;

        let names: Vec<_> = leased.iter().copied().map(names::lease).collect();
        for (generation, object) in leased.into_iter().zip(bucket::get_all(store, &names)?) {
            // A restore that fails deletes its lease.
            let Ok(object) = object else { continue };
            found.objects.insert(generation, object.clone());
            let Ok(lease) = Lease::from_bytes(&object) else { continue };
            // A cluster that has renewed its lease had a claim, even if that is lost.
            found.claimed.extend((lease.sequence > 0).then_some(generation));
            found.leases.0.insert(generation, lease);
        }
        Ok(found)
    }

    /// Production, and then its predecessors. Among generations without leases, the newer one comes first.
    pub fn succession(&self) -> Vec<u64> {
        let unleased = self.claimed.iter().rev().copied().filter(|generation| !self.leases.0.contains_key(generation));
        self.leases.succession().into_iter().chain(unleased).collect()
    }

    /// The first of those that has a restore point.
    ///
    /// # Errors
    /// None has one, or the store fails.
    pub fn to_restore(&self, store: &mut Store<'_>) -> Result<u64, RestoreError> {
        if let Some(generation) = first_with_points(store, self.succession())? {
            return Ok(generation);
        }
        match first_with_points(store, self.claimed.iter().copied())? {
            Some(drill) => Err(ambiguity(&format!("only drills have restore points, such as generation {drill:016x}"))),
            None => Err(RestoreError::NoPoint),
        }
    }

    /// The first of those that has a restore point, or tiered records and a confirmed role. A restore alone leaves
    /// manifests too.
    ///
    /// # Errors
    /// The store fails.
    pub fn in_use(&self, store: &mut Store<'_>) -> Result<Option<u64>, RestoreError> {
        for generation in self.succession() {
            let prefix = names::logs_prefix(generation);
            let listing = store.execute(Operation::List { prefix: prefix.clone(), after: None });
            let has_records = !listing.map_err(bucket::failed("list", &prefix))?.names.is_empty();
            let is_confirmed = self.leases.0.get(&generation).is_some_and(|lease| lease.role() == Role::Production);
            if has_records && is_confirmed || !bucket::point_numbers(store, generation)?.is_empty() {
                return Ok(Some(generation));
            }
        }
        Ok(None)
    }

    /// Whether a generation's cluster renews its lease. This waits for the next renewal, also of an expired lease,
    /// since a cluster serves before its first one.
    ///
    /// # Errors
    /// The store fails.
    pub fn is_running(&self, store: &mut Store<'_>, generation: u64) -> Result<bool, RestoreError> {
        let Some(lease) = self.leases.0.get(&generation).filter(|lease| lease.role() != Role::Pruned) else {
            return Ok(false);
        };
        for _ in 0..WATCHED_INTERVALS {
            store.sleep(Duration::from_millis(lease.interval_ms) + WATCH_MARGIN / WATCHED_INTERVALS);
            if Self::read(store)?.leases.0.get(&generation) != Some(lease) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Makes a generation production. Its cluster and the others learn that with their next renewals.
    ///
    /// # Errors
    /// It is unknown or pruned, or the store fails.
    pub fn promote(store: &mut Store<'_>, generation: u64) -> Result<(), RestoreError> {
        let mut promote = || {
            let all = Self::read(store)?;
            let lease = all.leases.0.get(&generation).cloned().unwrap_or_default();
            if !all.claimed.contains(&generation) || lease.role() == Role::Pruned || is_pruned(store, generation)? {
                return Err(RestoreError::Refused(format!("generation {generation:016x} is unknown or pruned")));
            }
            all.replace(
                store,
                generation,
                &Lease { role: Role::Production.into(), rank: all.leases.next_rank(), ..lease },
            )
        };

        for _ in 1..PROMOTION_ATTEMPTS_MAX {
            match promote() {
                Err(RestoreError::Store { error: StoreError::Conflict, .. }) => {}
                outcome => return outcome,
            }
        }
        promote()
    }

    /// Replaces a lease, unless it has changed since it was read.
    pub(super) fn replace(&self, store: &mut Store<'_>, generation: u64, lease: &Lease) -> Result<(), RestoreError> {
        let name = names::lease(generation);
        let expected = self.objects.get(&generation).cloned();
        let swap = Operation::Swap { name: name.clone(), expected, body: lease.to_bytes() };
        store.execute(swap).map(drop).map_err(bucket::failed("write", &name))
    }

    /// Fails if another cluster may be the one that is in use, instead of the one that took this point.
    pub(super) fn check_unambiguous(
        &self,
        store: &mut Store<'_>,
        masters: &MasterKeys,
        point: &RestorePoint,
    ) -> Result<(), RestoreError> {
        let chosen = point.generation;
        if let Some(other) = self.in_use(store)?.filter(|other| *other != chosen) {
            return Err(ambiguity(&format!(
                "generation {other:016x} has replaced {chosen:016x}, but has no restore point"
            )));
        }

        for &generation in self.claimed.range(chosen + 1..).filter(|later| !self.leases.0.contains_key(later)) {
            if let Some(number) = bucket::point_numbers(store, generation)?.pop_last()
                && bucket::read_header(store, PointId { generation, number }, masters)?.taken_ms > point.taken_ms
            {
                return Err(ambiguity(&format!("generation {generation:016x} has a newer point, but no lease")));
            }
        }

        if let Some(own) = self.leases.0.get(&chosen) {
            let has_outlived = |lease: &Lease| match lease.role() {
                Role::Displaced => lease.renewed_ms > own.renewed_ms,
                Role::Candidate | Role::Production | Role::Drill | Role::Pruned => {
                    lease.renewed_ms > own.expires_at().0
                }
            };
            let survivors = self.leases.0.iter().filter(|(_, lease)| has_outlived(lease));
            if let Some(other) = first_with_points(store, survivors.map(|(generation, _)| *generation))? {
                return Err(ambiguity(&format!(
                    "generation {chosen:016x} is production, but {other:016x} has run since"
                )));
            }
        }

        // Without a lease, only its points show that the original of a drill has continued.
        if let Some(origin) = point.origin.filter(|origin| !self.leases.0.contains_key(&origin.generation))
            && bucket::point_numbers(store, origin.generation)?.last() > Some(&origin.number)
        {
            return Err(ambiguity(&format!(
                "generation {chosen:016x} was restored from generation {:016x}, which has taken restore points since",
                origin.generation
            )));
        }
        Ok(())
    }
}

fn first_with_points(
    store: &mut Store<'_>,
    generations: impl IntoIterator<Item = u64>,
) -> Result<Option<u64>, RestoreError> {
    for generation in generations {
        if !bucket::point_numbers(store, generation)?.is_empty() {
            return Ok(Some(generation));
        }
    }
    Ok(None)
}

fn ambiguity(reason: &str) -> RestoreError {
    RestoreError::Refused(format!("{reason}; choose one with --generation, from `highwater bucket list`"))
}
