//! Finds a partition's garbage, by comparing its objects with one version of its manifest.
//!
//! Every later manifest names only objects of that version, and objects that were written for a later version in the
//! same or a later leader epoch. The result therefore holds even if this broker has been deposed meanwhile.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::ids::{LeaderEpoch, Offset};
use crate::metadata::remote::{ObjectId, RemoteLog};
use crate::planted::{self, Bug};
use crate::remote::cache::{Cache, Miss};
use crate::remote::names;
use crate::remote::store::{NAMES_MAX, Operation};
use crate::time::Instant;

/// One search for the objects of a partition that its manifest does not refer to.
pub(super) struct Sweep {
    pub pointer: Arc<RemoteLog>,
    /// The offset of the image that had the pointer.
    pub image_offset: Offset,
    /// The last name of a full listing.
    listed: Option<String>,
    epoch: LeaderEpoch,
    /// The parts of the manifest that are yet to be read.
    unread: Vec<ObjectId>,
    /// The versions and nonces of the objects that it names.
    referenced: BTreeSet<(u64, u64)>,
}

impl Sweep {
    pub fn new(pointer: Arc<RemoteLog>, epoch: LeaderEpoch, image_offset: Offset) -> Self {
        let unread = Vec::from_iter(pointer.manifest.root);
        let referenced = unread.iter().map(|root| (root.version, root.nonce)).collect();
        Self { pointer, image_offset, listed: None, epoch, unread, referenced }
    }

    /// Reads the rest of the manifest.
    pub fn mark(&mut self, now: Instant, cache: &mut Cache) -> Result<(), Miss> {
        while let Some(&object) = self.unread.last() {
            let manifest = cache.manifest(now, self.pointer.id, object)?;
            self.unread.pop();
            for entry in &manifest.entries {
                self.referenced.insert((entry.object.version, entry.object.nonce));
                if entry.is_page() && !planted::is(Bug::TierReferencedDeleted) {
                    self.unread.push(entry.object);
                }
            }
        }
        Ok(())
    }

    pub fn next_listing(&self, generation: u64) -> Operation {
        Operation::List { prefix: names::log_prefix(generation, self.pointer.id), after: self.listed.clone() }
    }

    /// Takes the result of that listing.
    pub fn find_garbage(&mut self, generation: u64, listed: Vec<String>) -> Vec<ObjectId> {
        self.listed = listed.get(NAMES_MAX - 1).cloned();
        let objects = listed.into_iter().filter_map(|name| names::parse_object(generation, self.pointer.id, &name));
        objects.filter(|object| self.is_garbage(object)).collect()
    }

    /// Whether another listing must follow it.
    pub fn has_more(&self) -> bool {
        self.listed.is_some()
    }

    fn is_garbage(&self, object: &ObjectId) -> bool {
        assert!(self.unread.is_empty(), "the manifest is read before objects are listed");
        let is_decided = object.leader_epoch < self.epoch.0 || object.version <= self.pointer.manifest.version;
        is_decided && !self.referenced.contains(&(object.version, object.nonce))
    }
}
