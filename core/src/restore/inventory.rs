//! The objects that a restore point needs, and the check that the bucket has them.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{RestoreError, Store, bucket};
use crate::metadata::remote::{LogId, ObjectId, RemoteLog};
use crate::remote::manifest::Manifest;
use crate::remote::names;
use crate::remote::point::{LogCopy, RestorePoint};
use crate::remote::store::StoreError;

/// The parts of manifests that are in memory at a time, besides the roots.
const BATCH_LEN: usize = 1024;

/// What a point's manifests lead to.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    /// The names of the manifests' parts, and of the extents that have undeleted records.
    pub names: BTreeSet<String>,
    pub roots: Vec<(LogId, ObjectId, Bytes)>,
    /// The errors of the objects that are missing or corrupt.
    pub damage: Vec<RestoreError>,
    generations: BTreeSet<u64>,
}

/// Checks by listings that the bucket has every object of a point.
///
/// # Errors
/// One is missing, a manifest is corrupt, or the store fails.
pub fn check_complete(store: &mut Store<'_>, point: &RestorePoint) -> Result<(), RestoreError> {
    Inventory::checked(store, point)?.require_intact()
}

/// Keeps a point from expiring.
///
/// # Errors
/// It is incomplete, as when its expiry has just begun, or the store fails.
pub fn hold(store: &mut Store<'_>, point: &RestorePoint) -> Result<(), RestoreError> {
    bucket::put(store, names::hold(point.id()), Bytes::new())?;
    check_complete(store, point)
}

impl Inventory {
    /// Reads the manifests of a point.
    pub fn read(store: &mut Store<'_>, point: &RestorePoint) -> Result<Self, RestoreError> {
        let mut inventory = Self::default();
        let pointers: Vec<_> = point.pointers().collect();
        let mut unread: Vec<_> =
            pointers.iter().filter_map(|pointer| Some((pointer, pointer.manifest.root?))).collect();
        while !unread.is_empty() {
            let batch = unread.split_off(unread.len().saturating_sub(BATCH_LEN));
            let names: Vec<_> = batch.iter().map(|(pointer, id)| names::object(pointer.id, *id)).collect();
            for ((pointer, id), object) in batch.into_iter().zip(bucket::get_all(store, &names)?) {
                match object.and_then(|object| inventory.add_manifest(pointer, id, object)) {
                    Ok(pages) => unread.extend(pages.into_iter().map(|page| (pointer, page))),
                    Err(error) => inventory.damage.push(error),
                }
            }
        }
        Ok(inventory)
    }

    /// As [`Self::read`], and counts objects that no listing shows as damage. A missing piece is an error.
    pub fn checked(store: &mut Store<'_>, point: &RestorePoint) -> Result<Self, RestoreError> {
        let own = point.logs.iter().flat_map(LogCopy::piece_names).chain([names::point(point.id())]).collect();
        if let Some(error) = missing(store, [names::points_prefix(point.generation)], own)?.pop() {
            return Err(error);
        }

        let mut inventory = Self::read(store, point)?;
        let prefixes = inventory.generations.iter().copied().map(names::logs_prefix);
        inventory.damage.extend(missing(store, prefixes, std::mem::take(&mut inventory.names))?);
        Ok(inventory)
    }

    pub fn require_intact(&mut self) -> Result<(), RestoreError> {
        let count = self.damage.len();
        self.damage.pop().map_or(Ok(()), |error| Err(RestoreError::Incomplete { count, example: Box::new(error) }))
    }

    /// Adds a root or a page, and returns the pages in it.
    fn add_manifest(
        &mut self,
        pointer: &RemoteLog,
        id: ObjectId,
        object: Bytes,
    ) -> Result<Vec<ObjectId>, RestoreError> {
        let manifest: Manifest = bucket::parse(&names::object(pointer.id, id), &object)?;
        if pointer.manifest.root == Some(id) {
            self.roots.push((pointer.id, id, object));
        }

        let entries = manifest.entries_from(pointer.start);
        for object in entries.iter().filter(|entry| !entry.is_page()).map(|entry| entry.object).chain([id]) {
            self.names.insert(names::object(pointer.id, object));
            self.generations.insert(object.generation);
        }
        Ok(entries.iter().filter(|entry| entry.is_page()).map(|entry| entry.object).collect())
    }
}

fn missing(
    store: &mut Store<'_>,
    prefixes: impl IntoIterator<Item = String>,
    mut wanted: BTreeSet<String>,
) -> Result<Vec<RestoreError>, RestoreError> {
    for prefix in prefixes {
        bucket::list(store, &prefix, |_, listed| {
            for name in listed {
                wanted.remove(&name);
            }
            Ok(())
        })?;
    }
    Ok(wanted.iter().map(|name| RestoreError::damaged(name, StoreError::NotFound)).collect())
}
