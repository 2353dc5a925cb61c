//! The idle partitions of one fetch session, and what their owners have yet to learn about them.
//!
//! Invariant: once the updates are sent, an owner watches each idle partition or has already reported its change.

use std::collections::BTreeMap;

use super::fetch_session::PartitionKey;
use crate::ids::{BrokerId, PartitionId, ShardId};
use crate::message::{IdleTarget, SessionUpdate};
use crate::time::{Instant, WallMs};

#[derive(Debug)]
pub(super) struct IdlePartitions {
    shards: u16,
    /// No owner's map is empty.
    by_owner: BTreeMap<ShardId, BTreeMap<PartitionId, PartitionKey>>,
    unsent: BTreeMap<ShardId, SessionUpdate>,
}

impl IdlePartitions {
    pub fn new(shards: u16) -> Self {
        Self { shards, by_owner: BTreeMap::new(), unsent: BTreeMap::new() }
    }

    pub fn len(&self) -> usize {
        self.by_owner.values().map(BTreeMap::len).sum()
    }

    pub fn owners(&self) -> impl Iterator<Item = ShardId> {
        self.by_owner.keys().copied()
    }

    pub fn ids(&self) -> Vec<PartitionId> {
        self.by_owner.values().flat_map(BTreeMap::keys).copied().collect()
    }

    pub fn insert(&mut self, key: PartitionKey, idle: IdleTarget) {
        let owner = ShardId::owner_of(idle.target.partition, self.shards);
        self.by_owner.entry(owner).or_default().insert(idle.target.partition, key);
        self.unsent.entry(owner).or_default().idle.push(idle);
    }

    /// Returns the partition's key in the session, if it was idle.
    pub fn remove(&mut self, id: PartitionId) -> Option<PartitionKey> {
        let owner = ShardId::owner_of(id, self.shards);
        let of_owner = self.by_owner.get_mut(&owner)?;
        let key = of_owner.remove(&id)?;
        if of_owner.is_empty() {
            self.by_owner.remove(&owner);
        }

        // An owner that has reported a change is told too: the report may be from an earlier idle period.
        self.unsent.entry(owner).or_default().resumed.push(id);
        Some(key)
    }

    /// Makes every owner learn of a follower's fetch.
    pub fn note_follower_fetch(&mut self, clock: Option<(BrokerId, WallMs)>) {
        for &owner in self.by_owner.keys() {
            self.unsent.entry(owner).or_default().clock = clock;
        }
    }

    pub fn take_updates(
        &mut self,
        session: i32,
        fetched_at: Instant,
    ) -> impl Iterator<Item = (ShardId, SessionUpdate)> {
        let unsent = std::mem::take(&mut self.unsent);
        unsent.into_iter().map(move |(owner, update)| (owner, SessionUpdate { session, fetched_at, ..update }))
    }
}
