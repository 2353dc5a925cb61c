//! The one mutable object of a generation: it says that its cluster runs, and whether that is production.
//!
//! Brokers and commands derive production from the same [`Leases`], so they agree on it. A restored cluster begins as a
//! *candidate*: it outranks its predecessor, but only as long as that does not renew its own lease.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::time::WallMs;
use highwater_metadata::config::RemoteConfig;
use highwater_metadata::record::Id;
use highwater_metadata::remote::{PointId, Role};

use crate::framing::Framed;

/// The bounds of the time between two renewals.
const INTERVAL_MIN: Duration = Duration::from_millis(250);
const INTERVAL_MAX: Duration = Duration::from_secs(30);

/// A lease lasts for the delete delay, and at least so long.
const DURATION_MIN: Duration = Duration::from_secs(3);

/// A generation's lease.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Lease {
    /// The number of its last renewal, as in [`Ownership`](highwater_metadata::remote::Ownership).
    #[prost(uint64, tag = "1")]
    pub sequence: u64,
    /// That renewal's random bits.
    #[prost(fixed64, tag = "2")]
    pub token: u64,
    /// Its time on the writer's clock, in milliseconds since 1970.
    #[prost(int64, tag = "3")]
    pub renewed_ms: i64,
    /// The time until the next one, in milliseconds.
    #[prost(uint64, tag = "4")]
    pub interval_ms: u64,
    /// The time without one after which the cluster counts as stopped, in milliseconds.
    #[prost(uint64, tag = "5")]
    pub duration_ms: u64,
    /// The cluster's role, such as production or drill.
    #[prost(enumeration = "Role", tag = "6")]
    pub role: i32,
    /// Orders the generations that have been production. The newest has the highest rank.
    #[prost(uint64, tag = "7")]
    pub rank: u64,
    /// The generations that a candidate replaces, with their last renewals.
    #[prost(btree_map = "fixed64, uint64", tag = "8")]
    pub predecessors: BTreeMap<u64, u64>,
    /// The point from which the cluster was restored.
    #[prost(message, optional, tag = "9")]
    pub point: Option<PointId>,
    /// Whether its writer had `remote.storage.drill`.
    #[prost(bool, tag = "10")]
    pub is_declared_drill: bool,
    /// The data directory of its writer.
    #[prost(message, optional, tag = "11")]
    pub directory: Option<DataDirectory>,
}

/// Distinguishes a data directory from copies of its files. A snapshot of its volume has the same values.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct DataDirectory {
    /// The id in its files.
    #[prost(message, required, tag = "1")]
    pub id: Id,
    /// Its birth time in the file system, in nanoseconds since 1970.
    #[prost(uint64, tag = "2")]
    pub created_ns: u64,
}

/// The leases in a bucket, by generation. A cluster of version 0.1.5 has none.
#[derive(Clone, Debug, Default)]
pub struct Leases(pub BTreeMap<u64, Lease>);

impl Lease {
    /// The time between two renewals: two fit between two points, and before any deletion.
    pub fn interval(config: &RemoteConfig) -> Duration {
        let shortest = config.delete_delay.min(config.restore_point_interval.unwrap_or(Duration::MAX));
        (shortest / 2).clamp(INTERVAL_MIN, INTERVAL_MAX)
    }

    /// The same lease, valid from `now` on.
    #[must_use]
    pub fn extended(self, now: WallMs, config: &RemoteConfig) -> Self {
        let interval_ms = Self::interval(config).as_millis() as u64;
        let duration_ms = config.delete_delay.max(DURATION_MIN).as_millis() as u64;
        Self { renewed_ms: now.0, interval_ms, duration_ms, is_declared_drill: config.is_drill, ..self }
    }

    /// Whether it was written from another copy of this data directory.
    pub fn is_from_copy_of(&self, own: DataDirectory) -> bool {
        self.directory.is_some_and(|writer| writer.id == own.id && writer != own)
    }

    /// When it expires, on its writer's clock.
    pub fn expires_at(&self) -> WallMs {
        WallMs(self.renewed_ms.saturating_add_unsigned(self.duration_ms))
    }
}

impl Framed for Lease {
    const TAG: [u8; 4] = *b"HWls";
}

impl Leases {
    /// The generation that is production.
    pub fn production(&self) -> Option<u64> {
        self.succession().first().copied()
    }

    /// Production, and then the generations that were production before it.
    pub fn succession(&self) -> Vec<u64> {
        let mut generations: Vec<_> = self.0.keys().copied().filter(|generation| self.competes(*generation)).collect();
        generations.sort_by_key(|generation| self.0[generation].rank);
        generations.reverse();
        generations
    }

    /// Whether a generation is or was production, as far as its own cluster knows.
    pub fn competes(&self, generation: u64) -> bool {
        let has_continued = |(predecessor, sequence): (&u64, &u64)| {
            self.0.get(predecessor).is_some_and(|lease| lease.sequence > *sequence && lease.role() != Role::Pruned)
        };
        self.0.get(&generation).is_some_and(|lease| match lease.role() {
            Role::Production => true,
            Role::Candidate => !lease.predecessors.iter().any(has_continued),
            Role::Drill | Role::Displaced | Role::Pruned => false,
        })
    }

    /// A rank above all others.
    pub fn next_rank(&self) -> u64 {
        self.0.values().map(|lease| lease.rank).max().unwrap_or(0).saturating_add(1)
    }

    /// The lease of a generation that has none. One that wants to be production becomes a candidate.
    pub fn newcomer(&self, role: Role) -> Lease {
        if !matches!(role, Role::Candidate | Role::Production) {
            return Lease { role: role.into(), ..Lease::default() };
        }

        let mut predecessors = BTreeMap::new();
        for generation in self.succession() {
            let lease = &self.0[&generation];
            predecessors.insert(generation, lease.sequence);
            if lease.role() == Role::Production {
                break;
            }
        }
        Lease { role: Role::Candidate.into(), rank: self.next_rank(), predecessors, ..Lease::default() }
    }

    /// The role with which a cluster renews its lease, which must be among these.
    pub fn next_role(&self, own: u64, is_running: impl Fn(u64) -> bool) -> Role {
        let lease = &self.0[&own];
        let is_production = self.production() == Some(own);
        match lease.role() {
            Role::Candidate if !is_production => Role::Drill,
            Role::Candidate if !lease.predecessors.keys().copied().any(is_running) => Role::Production,
            Role::Production if !is_production => Role::Displaced,
            role @ (Role::Candidate | Role::Production | Role::Drill | Role::Displaced | Role::Pruned) => role,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Generation 1 was production, and 2 and 3 were restored in turn.
    fn restored_twice() -> Leases {
        let mut leases = Leases([(1, Lease { role: Role::Production.into(), ..Lease::default() })].into());
        for generation in [2, 3] {
            leases.0.insert(generation, leases.newcomer(Role::Candidate));
        }
        leases
    }

    #[test]
    fn a_candidate_is_production_unless_a_predecessor_renews_its_lease() {
        for renewing in 1..=3 {
            let mut leases = restored_twice();
            leases.0.get_mut(&renewing).unwrap().sequence += 1;
            assert_eq!(leases.production(), Some(renewing));
            assert_eq!(leases.next_role(3, |_| true), if renewing == 3 { Role::Candidate } else { Role::Drill });
        }
    }

    #[test]
    fn a_cluster_that_returns_after_its_lease_has_expired_is_displaced() {
        let mut leases = restored_twice();
        let role = leases.next_role(3, |_| false);
        leases.0.get_mut(&3).unwrap().set_role(role);

        leases.0.get_mut(&1).unwrap().sequence += 1;
        assert_eq!((leases.production(), leases.next_role(1, |_| true)), (Some(3), Role::Displaced));
    }
}
