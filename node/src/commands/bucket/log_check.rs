//! Reads all objects of one log, and checks its manifests, footers and blocks.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use highwater_core::metadata::remote::{LogId, ObjectId};
use highwater_core::remote::framing::Framed;
use highwater_core::remote::manifest::{Entry, Manifest};
use highwater_core::remote::names;
use highwater_core::remote::store::{Operation, StoreError};
use highwater_core::restore::{self, RestoreError};
use highwater_object_store::Store;
use serde::Serialize;

use super::catalog::Log;

/// The extents that are in memory at a time.
const PARALLEL_READS: usize = 8;

/// The state of one log's check. A damaged object is a [`Problem`], and any other failure of the store an error.
pub(super) struct LogCheck<'a> {
    store: &'a Store,
    /// Gets the size of each extent that is intact.
    on_intact: &'a mut dyn FnMut(u64),
    /// The extents that a later run need not read again.
    intact: BTreeSet<String>,
    problems: Vec<Problem>,
}

/// An object that is missing or corrupt.
#[derive(Serialize)]
pub(super) struct Problem {
    pub object: String,
    pub reason: String,
    /// The first and the last offset that cannot be read; `None` for a root, on which all depend.
    pub offsets: Option<[i64; 2]>,
}

impl<'a> LogCheck<'a> {
    pub fn new(store: &'a Store, on_intact: &'a mut dyn FnMut(u64)) -> Self {
        Self { store, on_intact, intact: BTreeSet::new(), problems: Vec::new() }
    }

    /// Checks one version of the log.
    pub fn run(&mut self, log: &Log) -> Result<Vec<Problem>, RestoreError> {
        // A cluster replaces pieces and pages much sooner than extents, so they are read first.
        self.check_extents(log.pieces.clone(), &log.piece_key)?;
        let mut extents = Vec::new();
        let named = |entry: Entry| (names::object(log.id, entry.object), entry);
        for entry in self.read_root(log)?.entries {
            match entry.is_page() {
                true => extents.extend(self.read_page(log.id, &entry)?.entries.into_iter().map(named)),
                false => extents.push(named(entry)),
            }
        }

        self.check_extents(extents, &[])?;
        Ok(std::mem::take(&mut self.problems))
    }

    /// It is empty if it is damaged.
    fn read_root(&mut self, log: &Log) -> Result<Manifest, RestoreError> {
        let mut candidates = Vec::from_iter(log.root);
        for &object in &log.newest_upload {
            if self.is_manifest(names::object(log.id, object))? {
                candidates.push(object);
            }
        }
        if let Some(&object) = log.newest_upload.first().filter(|_| candidates.is_empty()) {
            let reason = "the root of the manifest that was uploaded with it is missing".to_owned();
            self.problems.push(Problem { object: names::object(log.id, object), reason, offsets: None });
        }

        let mut manifests = Vec::new();
        for object in candidates {
            let manifest = self.read_manifest(log.id, object);
            manifests.extend(self.unless_damaged(manifest, None)?);
        }

        // A page covers less than its root.
        let coverage = |manifest: &Manifest| manifest.span().map(|span| (Reverse(span.base), span.end));
        Ok(manifests.into_iter().max_by_key(coverage).unwrap_or_default())
    }

    /// It is empty if it is damaged.
    fn read_page(&mut self, log: LogId, entry: &Entry) -> Result<Manifest, RestoreError> {
        let mut page = self.read_manifest(log, entry.object);
        if page.as_ref().is_ok_and(|page| page.span() != Some(entry.span)) {
            let reason = "it lists other records than its root says".to_owned();
            page = Err(RestoreError::Damaged { name: names::object(log, entry.object), reason });
        }
        Ok(self.unless_damaged(page, Some(entry))?.unwrap_or_default())
    }

    fn check_extents(&mut self, mut extents: Vec<(String, Entry)>, key: &[u8]) -> Result<(), RestoreError> {
        extents.retain(|(name, _)| !self.intact.contains(name));
        for extents in extents.chunks(PARALLEL_READS) {
            let names: Vec<_> = extents.iter().map(|(name, _)| name.clone()).collect();
            for ((name, entry), object) in extents.iter().zip(restore::get_all(&mut self.store.clone(), &names)?) {
                let batches = object.and_then(|object| restore::batches_of(name, entry, key, object));
                if self.unless_damaged(batches, Some(entry))?.is_some() {
                    self.intact.insert(name.clone());
                    (self.on_intact)(entry.span.bytes);
                }
            }
        }
        Ok(())
    }

    fn read_manifest(&self, log: LogId, object: ObjectId) -> Result<Manifest, RestoreError> {
        restore::read_manifest(&mut self.store.clone(), &names::object(log, object))
    }

    /// An extent begins with an offset instead of a tag.
    fn is_manifest(&self, name: String) -> Result<bool, RestoreError> {
        match self.store.execute(Operation::Get { name: name.clone(), range: Some(0..Manifest::TAG.len() as u64) }) {
            Ok(response) => Ok(response.body == Manifest::TAG[..]),
            Err(StoreError::NotFound) => Ok(false),
            Err(error) => Err(RestoreError::Store { action: "read", name, error }),
        }
    }

    /// Records damage as a problem.
    fn unless_damaged<T>(
        &mut self,
        result: Result<T, RestoreError>,
        entry: Option<&Entry>,
    ) -> Result<Option<T>, RestoreError> {
        let Err(RestoreError::Damaged { name, reason }) = result else { return result.map(Some) };
        let offsets = entry.map(|entry| [entry.span.base, entry.span.end.saturating_sub(1)]);
        self.problems.push(Problem { object: name, reason, offsets });
        Ok(None)
    }
}
