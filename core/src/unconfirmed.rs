//! The partitions that this broker leads by its own metadata, but for which another broker may have been elected.
//!
//! A leader needs evidence that it still leads: its lease from the controller, or else recent fetches of every follower
//! that may be elected, none of which can then be its successor.
//! Without either it is *unconfirmed*: it rejects clients, the gateways name no leader, and the broker is not ready.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::ids::{PartitionId, ShardId};

/// The unconfirmed leaders of all shards, as each has last reported them.
#[derive(Debug, Default)]
pub struct UnconfirmedLeaders(BTreeMap<ShardId, Arc<BTreeSet<PartitionId>>>);

impl UnconfirmedLeaders {
    pub fn replace(&mut self, shard: ShardId, partitions: Arc<BTreeSet<PartitionId>>) {
        self.0.insert(shard, partitions);
        self.0.retain(|_, partitions| !partitions.is_empty());
    }

    pub fn contains(&self, id: PartitionId) -> bool {
        self.0.values().any(|partitions| partitions.contains(&id))
    }

    pub fn len(&self) -> usize {
        self.0.values().map(|partitions| partitions.len()).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
