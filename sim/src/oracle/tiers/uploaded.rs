//! What the pointers of one log have led to.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use highwater_core::encryption::{Decryptor, is_encrypted_batch};
use highwater_core::metadata::Topic;
use highwater_core::metadata::remote::{ObjectId, RemoteLog};
use highwater_core::remote::extent::Footer;
use highwater_core::remote::framing::Framed;
use highwater_core::remote::manifest::{Entry, Manifest};
use highwater_core::remote::names;
use highwater_wire::records::{BatchHeader, Batches};

use super::journal::{Batch, Journal, outcomes};
use crate::bucket::Bucket;
use crate::clock::SimTime;
use crate::oracle::replicas::Failure;

/// The objects and batches that one log's pointers have referred to.
#[derive(Debug, Default)]
pub struct UploadedLog {
    /// The newest pointer.
    pub pointer: Arc<RemoteLog>,
    /// The objects that it leads to.
    pub referenced: BTreeSet<String>,
    /// The objects that any pointer has led to.
    pub ever_referenced: BTreeSet<String>,
    /// Every uploaded batch, by its last offset. No election changes these.
    pub batches: BTreeMap<i64, Batch>,
    /// When its topic was deleted, or stopped being tiered.
    pub retired_at: Option<SimTime>,
    /// Transactional batches whose markers are not committed yet, and whether their footers list them as aborted.
    undecided: Vec<(BatchHeader, bool)>,
}

impl UploadedLog {
    /// The objects that a pointer leads to.
    ///
    /// # Errors
    /// One of them is missing.
    pub fn objects_of(pointer: &RemoteLog, bucket: &Bucket) -> Result<BTreeSet<String>, Failure> {
        let mut log = Self { pointer: Arc::new(pointer.clone()), ..Self::default() };
        for extent in log.extents(bucket)? {
            log.reference(extent.object, bucket)?;
        }
        Ok(log.referenced)
    }

    /// Checks the manifest of a new pointer, and its new extents. Returns the states to count.
    ///
    /// # Errors
    /// The first violated property.
    pub fn read_manifest(
        &mut self,
        topic: &Topic,
        bucket: &Bucket,
        journal: &Journal,
    ) -> Result<Vec<&'static str>, Failure> {
        let mut reached = Vec::new();
        self.referenced.clear();
        let extents = self.extents(bucket)?;
        if self.referenced.len() > 1 {
            reached.push("tier: manifest with pages");
        }

        let mut end = self.pointer.start;
        for extent in &extents {
            let (bytes, is_new) = self.reference(extent.object, bucket)?;
            if is_new {
                self.read_extent(extent, &bytes, topic, journal)?;
                reached.push("tier: extent committed");
            }
            if extent.span.base > end {
                return Err(("TiersAgree", format!("no extent has the offsets {end}..{}", extent.span.base)));
            }
            end = end.max(extent.span.end);
        }
        if end != self.pointer.end().0 {
            return Err(("TiersAgree", format!("its extents end at {end}: {:?}", self.pointer)));
        }

        for (header, is_dropped) in std::mem::take(&mut self.undecided) {
            if !journal.judge_outcome(&header, is_dropped)? {
                self.undecided.push((header, is_dropped));
            } else if is_dropped {
                reached.push("tier: aborted batch uploaded");
            }
        }
        Ok(reached)
    }

    /// Checks that retention allows the deletion of these offsets at `now_ms`.
    ///
    /// # Errors
    /// A batch is neither old enough nor followed by enough bytes.
    pub fn judge_retention(
        &self,
        deleted: Range<i64>,
        topic: &Topic,
        journal: &Journal,
        now_ms: i64,
        newest_ms: impl Fn(&BatchHeader) -> i64,
    ) -> Result<(), Failure> {
        let config = &topic.config;
        let is_expired = |header: &BatchHeader| {
            config.retention_ms.is_some_and(|limit| now_ms - newest_ms(header) > limit as i64)
                || config.retention_bytes.is_some_and(|limit| journal.bytes_from(header.next_offset()) >= limit)
        };

        // After an unclean election, an offset that was never uploaded may have had several batches.
        let uploaded = self.batches.range(deleted.clone()).map(|(_, batch)| batch);
        let local = journal.committed(self.pointer.manifest.total.end.clamp(deleted.start, deleted.end)..deleted.end);
        let local = local.filter(|_| !config.unclean_leader_election_enable);
        let Some((kept, _)) = uploaded.chain(local).find(|(header, _)| !is_expired(header)) else { return Ok(()) };

        let left = journal.bytes_from(kept.next_offset());
        let limits = (config.retention_ms, config.retention_bytes);
        let what = format!("the batch at {} was deleted with {deleted:?}, leaving {left} bytes", kept.base_offset);
        Err(("RetentionAsSet", format!("{what}, at {now_ms}: {kept:?}, {limits:?}")))
    }

    fn extents(&mut self, bucket: &Bucket) -> Result<Vec<Entry>, Failure> {
        self.pointer.manifest.root.map_or(Ok(Vec::new()), |root| self.extents_below(root, bucket))
    }

    fn extents_below(&mut self, object: ObjectId, bucket: &Bucket) -> Result<Vec<Entry>, Failure> {
        let (bytes, _) = self.reference(object, bucket)?;
        let mut extents = Vec::new();
        for entry in Manifest::from_bytes(&bytes).map_err(|error| unreadable(object, error))?.entries {
            if entry.is_page() {
                extents.extend(self.extents_below(entry.object, bucket)?);
            } else {
                extents.push(entry);
            }
        }
        Ok(extents)
    }

    /// Notes that the pointer leads to an object. Returns its bytes, and whether no earlier pointer did.
    fn reference(&mut self, object: ObjectId, bucket: &Bucket) -> Result<(Bytes, bool), Failure> {
        let name = names::object(self.pointer.id, object);
        let Some(bytes) = bucket.find(&name) else {
            return Err(("ReferencedExists", format!("its manifest names {name}, which is not in the bucket")));
        };
        self.referenced.insert(name.clone());
        Ok((bytes.clone(), self.ever_referenced.insert(name)))
    }

    fn read_extent(&mut self, extent: &Entry, bytes: &Bytes, topic: &Topic, journal: &Journal) -> Result<(), Failure> {
        let len = bytes.len().min(extent.span.bytes as usize);
        let footer = Footer::from_bytes(&bytes[len..]).map_err(|error| unreadable(extent.object, error))?;
        let batches = self.decode(extent.object, bytes.slice(..len), topic)?;

        let mut end = extent.span.base;
        for batch @ (header, _) in &batches {
            if header.base_offset != end || !journal.has_committed(batch) {
                return Err((
                    "TiersAgree",
                    format!("an extent has a batch that was not committed at {end}: {header:?}"),
                ));
            }
            if self.batches.insert(header.last_offset(), batch.clone()).is_some() {
                return Err(("TiersAgree", format!("two extents have the offset {}", header.last_offset())));
            }
            end = header.next_offset();
        }
        if end != extent.span.end {
            return Err(("TiersAgree", format!("the batches of an extent end at {end}: {extent:?}")));
        }

        let aborted = footer.aborted.iter().map(|aborted| (aborted.first, aborted.producer_id));
        self.undecided.extend(outcomes(&batches, aborted.collect()));
        Ok(())
    }

    fn decode(&self, object: ObjectId, stored: Bytes, topic: &Topic) -> Result<Vec<Batch>, Failure> {
        let index = self.pointer.id.partition().index;
        let mut decryptor = topic.keys.as_ref().map(|keys| Decryptor::new(keys.of_partition(index)));
        let mut batches = Vec::new();
        for batch in Batches(stored) {
            let (header, bytes) = batch.map_err(|error| unreadable(object, error))?;
            batches.push(match &mut decryptor {
                None => (header, bytes),
                Some(decryptor) if is_encrypted_batch(&header) => {
                    decryptor.decrypt(&bytes).map_err(|error| unreadable(object, error))?
                }
                Some(_) => return Err(("SealedAtRest", format!("an extent has plaintext at {}", header.base_offset))),
            });
        }
        Ok(batches)
    }
}

fn unreadable(object: ObjectId, error: impl std::fmt::Debug) -> Failure {
    ("ReferencedExists", format!("its manifest names an unreadable object: {object:?}, {error:?}"))
}
