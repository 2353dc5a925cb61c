//! Long-polling fetches: probes that stay registered, and are evaluated again when one of their partitions changes.
//!
//! Invariant: a watch is registered with every partition among its targets that has a replica here.

use std::collections::{BTreeMap, BTreeSet};

use super::idle::IdleReaders;
use super::{Caller, Reader};
use crate::message::{FetchBudget, FetchTarget};
use crate::outbox::Outbox;
use crate::partition::replica::Watchers;
use crate::partition::replicas::Replicas;
use crate::time::{Instant, Now, Reason};

/// A watch is identified by its caller.
pub(in crate::partition) type WatchId = Caller;

/// What a probe asks for.
pub(in crate::partition) struct Watch {
    /// The fetch position in each partition.
    pub(in crate::partition) targets: Vec<FetchTarget>,
    /// How much data warrants a response with records, if this shard can decide that alone.
    pub(in crate::partition) budget: Option<FetchBudget>,
}

/// The watches of a shard.
#[derive(Default)]
pub(in crate::partition) struct Watches {
    watches: BTreeMap<WatchId, Watch>,
    changed: BTreeSet<WatchId>,
    /// Followers' watches that are woken by the next timeout. That is due at once, and so follows the inputs that are
    /// ready: a burst of appends shares one response and the follower's sync, as it shares the leader's.
    deferred: BTreeSet<WatchId>,
    pub(in crate::partition) idle: IdleReaders,
}

impl Watches {
    /// Responds to a probe. If it `stays` and got no records, it is registered as a watch.
    pub(in crate::partition) fn handle_probe(
        &mut self,
        now: Now,
        id: WatchId,
        watch: Watch,
        stays: bool,
        reader: &mut Reader<'_>,
        out: &mut Outbox,
    ) {
        if reader.respond_to_probe(now, id, &watch, out) || !stays {
            return;
        }
        register(id, &watch.targets, reader.replicas);
        self.insert(id, watch);
    }

    pub(in crate::partition) fn contains(&self, id: WatchId) -> bool {
        self.watches.contains_key(&id)
    }

    /// Adds targets to a registered watch, and wakes it.
    pub(in crate::partition) fn extend(&mut self, id: WatchId, targets: Vec<FetchTarget>, replicas: &mut Replicas) {
        let is_follower = targets.iter().any(|target| target.replica.is_some());
        let woken = if is_follower { &mut self.deferred } else { &mut self.changed };
        woken.insert(id);

        register(id, &targets, replicas);
        self.watches.get_mut(&id).expect("checked by the caller").targets.extend(targets);
    }

    /// Removes a watch, if it is registered.
    pub(in crate::partition) fn unwatch(&mut self, id: WatchId, replicas: &mut Replicas) {
        if let Some(Watch { targets, .. }) = self.remove(id) {
            unregister(id, &targets, replicas);
        }
    }

    /// Wakes all watchers of a partition: it has more visible records, has another leader, or is gone.
    pub(in crate::partition) fn mark_changed(&mut self, watchers: &Watchers) {
        self.changed.extend(&watchers.consumers);
        self.deferred.extend(&watchers.replicas);
    }

    /// Wakes only the followers among the watchers of a partition.
    pub(in crate::partition) fn mark_appended(&mut self, watchers: &Watchers) {
        self.deferred.extend(&watchers.replicas);
    }

    pub(super) fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        (!self.deferred.is_empty()).then_some((Instant(0), "waiting follower"))
    }

    /// Wakes the followers' watches.
    pub(in crate::partition) fn handle_timeout(&mut self) {
        self.changed.append(&mut self.deferred);
    }

    /// Evaluates the woken watches again, and responds to each.
    pub(in crate::partition) fn respond_to_changed(&mut self, now: Now, reader: &mut Reader<'_>, out: &mut Outbox) {
        // This runs several times for each input, and iterating over an empty set is not free.
        if self.changed.is_empty() {
            return;
        }

        for id in std::mem::take(&mut self.changed) {
            let watch = self.remove(id).expect("a removed watch is not among the changed");
            match reader.respond_to_probe(now, id, &watch, out) {
                true => unregister(id, &watch.targets, reader.replicas),
                false => self.insert(id, watch),
            }
        }
    }

    /// Asserts that the last input has left no woken watch behind.
    pub(in crate::partition) fn check(&self) {
        assert!(self.changed.is_empty(), "a woken fetch is evaluated before the next input, which may never come");
    }

    fn insert(&mut self, id: WatchId, watch: Watch) {
        let replaced = self.watches.insert(id, watch);
        assert!(replaced.is_none(), "a ticket is used once");
    }

    fn remove(&mut self, id: WatchId) -> Option<Watch> {
        self.changed.remove(&id);
        self.deferred.remove(&id);
        self.watches.remove(&id)
    }
}

fn register(id: WatchId, targets: &[FetchTarget], replicas: &mut Replicas) {
    for target in targets {
        if let Some(replica) = replicas.get_mut(target.partition) {
            replica.watchers.insert(id, target);
        }
    }
}

fn unregister(id: WatchId, targets: &[FetchTarget], replicas: &mut Replicas) {
    for target in targets {
        if let Some(replica) = replicas.get_mut(target.partition) {
            replica.watchers.remove(id);
        }
    }
}

impl Watchers {
    fn insert(&mut self, watch: WatchId, target: &FetchTarget) {
        let readers = if target.replica.is_some() { &mut self.replicas } else { &mut self.consumers };
        readers.insert(watch);
    }
}
