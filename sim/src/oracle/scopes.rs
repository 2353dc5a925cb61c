//! Decides which replicas of a shard are checked after its turn.
//!
//! The check of an unchanged replica finds nothing new, as long as the oracle's own record of it is unchanged too.
//! Whatever resets such a record calls [`Scopes::widen_all`].

use highwater_core::ids::ShardId;
use highwater_core::partition::Scope;

/// For each broker, a bit for each shard of which only the changed replicas need a check.
#[derive(Debug, Default)]
pub struct Scopes(Vec<u64>);

impl Scopes {
    /// The scope of a shard's check now. Its next one covers only changes, unless that is widened.
    pub fn take(&mut self, broker: usize, shard: ShardId) -> Scope {
        if self.0.len() <= broker {
            self.0.resize(broker + 1, 0);
        }
        let bit = 1 << shard.0;
        let scope = if self.0[broker] & bit == 0 { Scope::All } else { Scope::Changed };
        self.0[broker] |= bit;
        scope
    }

    /// Makes the next check of every shard cover all of its replicas.
    pub fn widen_all(&mut self) {
        self.0.clear();
    }
}

#[cfg(test)]
impl super::Oracle {
    /// Makes the next check of every shard cover all of its replicas.
    pub fn widen_scopes(&mut self) {
        self.replicas.scopes.widen_all();
    }

    /// Whether two oracles have the same record of every replica.
    pub fn has_seen_the_same(&self, other: &Self) -> bool {
        self.replicas.has_seen_the_same(&other.replicas) && self.ledger.logs.has_seen_the_same(&other.ledger.logs)
    }
}
