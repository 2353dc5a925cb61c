//! What the last renewal of the lease has shown of the other clusters in the bucket.
//!
//! Their clocks are not trusted: a lease has expired when it was seen unchanged for its duration.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::describe_log_dirs::RemoteStatus;

use crate::metadata::remote::{Bucket, Role};
use crate::planted::{self, Bug};
use crate::remote::lease::{Lease, Leases};
use crate::time::{Instant, Now};

/// A lease that has expired so long ago by its own time needs no such observation.
const CLOCK_ERROR_MAX_MS: i64 = 24 * 3_600_000;

/// The duration that is assumed for a corrupt lease.
const ENDLESS_MS: u64 = u64::MAX;

/// The leases of all generations, including the own one.
#[derive(Default)]
pub(super) struct Neighbours {
    pub leases: Leases,
    /// The generations that may be running, and since when their leases are unchanged.
    running: BTreeMap<u64, Instant>,
    wall_ms: i64,
}

impl Neighbours {
    /// Takes the leases that were read between `began` and `now`.
    pub fn observe(&mut self, began: Instant, now: Now, leases: Leases) {
        for (&generation, lease) in &leases.0 {
            let is_recent = now.wall.0.saturating_sub(lease.expires_at().0) < CLOCK_ERROR_MAX_MS;
            if self.leases.0.get(&generation).map_or(is_recent, |before| before != lease) {
                self.running.insert(generation, now.mono);
            }
        }

        self.running.retain(|generation, unchanged_since| {
            let lease = leases.0.get(generation).filter(|lease| lease.role() != Role::Pruned);
            lease.is_some_and(|lease| began.since(*unchanged_since) < Duration::from_millis(lease.duration_ms))
        });
        self.leases = leases;
        self.wall_ms = now.wall.0;
    }

    /// What stands in for a corrupt lease: it prevents deletions, but not restore points.
    pub fn instead_of_corrupt(&self, generation: u64) -> Lease {
        let known = self.leases.0.get(&generation).cloned().unwrap_or_else(|| self.leases.newcomer(Role::Drill));
        Lease { duration_ms: ENDLESS_MS, ..known }
    }

    pub fn is_running(&self, generation: u64) -> bool {
        self.running.contains_key(&generation)
    }

    /// The generations that may read the objects of `own`: the later ones that run, and production in any case.
    pub fn readers(&self, own: u64) -> impl Iterator<Item = (u64, &Lease)> {
        let production = self.leases.production();
        let later = self.leases.0.range(own + 1..).map(|(generation, lease)| (*generation, lease));
        later.filter(move |(generation, _)| {
            Some(*generation) == production || self.is_running(*generation) && !planted::is(Bug::BucketDrillIgnored)
        })
    }

    pub fn add_status(&self, bucket: Bucket, status: &mut RemoteStatus) {
        let own = bucket.generation;
        let lease = self.leases.0.get(&own);
        let production = self.leases.production();
        status.production = production.unwrap_or(0).cast_signed();

        let production = production.map_or("unknown".to_owned(), |generation| format!("{generation:016x}"));
        let consequence = format!(
            "restores use the generation that is production ({production}), which may delete this cluster's old records \
             while it is stopped; if this cluster is to be production, run `highwater bucket promote {own:016x}`"
        );
        match lease.map_or(bucket.ownership.role(), Lease::role) {
            Role::Drill => status.warnings.push(format!("this cluster is a drill: {consequence}")),
            Role::Displaced | Role::Pruned => {
                status.problems.push(format!("this cluster is a stale copy, or was replaced: {consequence}"));
            }
            Role::Production if lease.is_some_and(|lease| lease.is_declared_drill) => {
                status.warnings.push("this cluster is production; remove remote.storage.drill on every node".into());
            }
            Role::Candidate | Role::Production => {}
        }

        let former = bucket.given_up;
        let is_unpruned = self.leases.0.get(&former).is_some_and(|lease| lease.role() != Role::Pruned);
        if is_unpruned && self.leases.production() == Some(own) {
            status.warnings.push(format!(
                "this cluster was copied, moved or recovered from generation {former:016x}, and has replaced it as \
                 production; if that cluster is gone, run `highwater bucket prune {former:016x}`, and otherwise \
                 `highwater bucket promote {former:016x}`"
            ));
        }

        for (generation, lease) in self.readers(own).filter(|(_, lease)| lease.expires_at().0 > self.wall_ms) {
            let point = lease.point.filter(|point| point.generation == own);
            let point = point.map(|point| format!(" and restore point {}", point.number)).unwrap_or_default();
            let end = match lease.duration_ms {
                ENDLESS_MS => "that cluster runs or is pruned, since its lease is corrupt".to_owned(),
                duration_ms => format!("{} s after that cluster has stopped", duration_ms / 1000),
            };
            status.warnings.push(format!(
                "generation {generation:016x} holds this cluster's records{point}: none leaves the bucket until {end}"
            ));
        }
    }
}
