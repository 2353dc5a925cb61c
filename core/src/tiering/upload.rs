//! One change of a partition's manifest: expired extents are dropped at its front, and new ones added at its end.

use std::sync::Arc;

use bytes::Bytes;

use super::policy::Expiry;
use crate::ids::{LeaderEpoch, Offset};
use crate::log::Log;
use crate::metadata::remote::{ManifestRef, ObjectId, RemoteLog, Span};
use crate::remote::cache::{Cache, Miss};
use crate::remote::extent::Extent;
use crate::remote::framing::Framed;
use crate::remote::manifest::{Entry, Manifest};
use crate::time::Instant;

/// An upload in progress.
#[derive(Default)]
pub(super) struct Upload {
    pub number: u64,
    /// The pointer that it continues.
    pub before: Arc<RemoteLog>,
    pub root: Manifest,
    /// The end of the extents that it drops.
    pub expired_end: Offset,
    /// The objects that become garbage with its commit.
    pub dropped: Vec<ObjectId>,
    /// Whether it also drops extents whose names could not be read.
    pub needs_sweep: bool,
    has_unpacked_page: bool,
    /// The objects that are garbage without its commit.
    pub written: Vec<ObjectId>,
    /// How many of those are not stored yet.
    pub unstored: usize,
    /// The new manifest, once the extents are read.
    next: Option<ManifestRef>,
}

impl Upload {
    /// Begins with the current root, less what has expired. It unpacks at most one page for that.
    pub fn begin(
        now: Instant,
        number: u64,
        before: &Arc<RemoteLog>,
        mut expiry: Expiry,
        cache: &mut Cache,
    ) -> Result<Self, Miss> {
        let mut upload = Self { number, before: Arc::clone(before), ..Self::default() };
        let Some(root) = before.manifest.root else { return Ok(upload) };
        upload.root = upload.unpack(now, root, &before.manifest.total, cache)?;

        let mut expired = 0;
        while upload.root.entries.get(expired).is_some_and(|oldest| expiry.take(&oldest.span))
            && upload.make_extent_at(now, expired + 1, &mut expiry, cache)?
        {
            expired += 1;
        }
        for entry in upload.root.entries.drain(..expired) {
            upload.expired_end = Offset(entry.span.end);
            upload.dropped.push(entry.object);
        }
        Ok(upload)
    }

    /// Whether it changes the manifest even without new extents.
    pub fn drops_extents(&self) -> bool {
        self.expired_end > Offset(0) || self.needs_sweep
    }

    /// Completes the manifest with extents from `log`. Returns the objects to store, which get their ids from `new_id`.
    pub fn complete(
        &mut self,
        extents: Vec<Extent>,
        log: &Log,
        page_entries: usize,
        mut new_id: impl FnMut() -> ObjectId,
    ) -> Vec<(ObjectId, Vec<Bytes>)> {
        let mut next = self.before.manifest.clone();
        if let Some(added) = extents.iter().map(Extent::span).reduce(Span::followed_by) {
            add_epochs(&mut next, log, &added);
        }

        let mut objects = Vec::new();
        for extent in extents {
            let (entry, parts) = extent.into_object(new_id());
            self.root.entries.push(entry);
            objects.push((entry.object, parts));
        }
        let page_id = new_id();
        objects.extend(self.root.maybe_pack(page_entries, page_id).map(|page| (page_id, vec![page.to_bytes()])));

        let empty = Span { base: next.total.end, end: next.total.end, ..Span::default() };
        next.version += 1;
        next.total = self.root.span().unwrap_or(empty);
        next.oldest = self.root.entries.first().map_or(empty, |first| first.span);
        next.root = (!self.root.entries.is_empty()).then(new_id);
        objects.extend(next.root.map(|root| (root, vec![self.root.to_bytes()])));

        self.next = Some(next);
        self.written = objects.iter().map(|(id, _)| *id).collect();
        self.unstored = objects.len();
        objects
    }

    /// The manifest to commit, once all its objects are stored.
    pub fn proposal(&self) -> Option<&ManifestRef> {
        self.next.as_ref().filter(|_| self.unstored == 0)
    }

    /// Unpacks the entry at `index` if it is a page. Returns whether the root may then begin there.
    fn make_extent_at(
        &mut self,
        now: Instant,
        index: usize,
        expiry: &mut Expiry,
        cache: &mut Cache,
    ) -> Result<bool, Miss> {
        while let Some(page) = self.root.entries.get(index).copied().filter(Entry::is_page) {
            if std::mem::replace(&mut self.has_unpacked_page, true) {
                return Ok(false);
            }
            let extents = match self.unpack(now, page.object, &page.span, cache) {
                // Retention must wait for a lost page, but new extents need not.
                Err(Miss::Failed) => return Ok(false),
                unpacked => unpacked?,
            };

            // A lost page goes without its extents, so their bytes would count as those of newer records.
            if extents.entries.is_empty() {
                expiry.take(&page.span);
            }
            self.root.entries.splice(index..=index, extents.entries);
        }
        Ok(true)
    }

    /// Drops a root or a page, and returns its contents. It may be unreadable if all its records are deleted.
    fn unpack(&mut self, now: Instant, object: ObjectId, span: &Span, cache: &mut Cache) -> Result<Manifest, Miss> {
        let load = if self.before.manifest.root == Some(object) { Cache::manifest } else { Cache::page };
        let contents = match load(cache, now, self.before.id, object) {
            Err(Miss::Failed) if span.end <= self.before.start => {
                self.needs_sweep = true;
                Manifest::default()
            }
            manifest => Arc::unwrap_or_clone(manifest?),
        };
        self.dropped.push(object);
        Ok(contents)
    }
}

/// Extends a manifest's epochs over the records that are added.
fn add_epochs(manifest: &mut ManifestRef, log: &Log, added: &Span) {
    // Once all uploaded records are deleted, an uncleanly elected leader may continue with older epochs.
    if let Some(first) = log.epoch_at(Offset(added.base).max(log.start_offset())) {
        manifest.epochs.retain(|start| start.epoch <= first.0);
    }
    let last = manifest.epochs.last().map(|start| LeaderEpoch(start.epoch));
    for (epoch, start) in log.epochs_after(last).take_while(|(_, start)| start.0 < added.end) {
        manifest.push_epoch(epoch, start.max(Offset(manifest.total.end)));
    }
}
