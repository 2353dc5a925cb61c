//! The committed contents of one partition, which its replicas are checked against.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use highwater_core::ids::{BrokerId, LeaderEpoch, Offset};
use highwater_core::metadata::Partition;
use highwater_core::partition::ReplicaView;
use highwater_wire::records::{BatchHeader, Batches, Codecs};
use xxhash_rust::xxh3::xxh3_64;

use super::appends::Appends;
use super::committed_view::Outcomes;
use super::compacted::Compacted;
use super::{Brokers, Failure, Retention, Seen};
use crate::disk::{SimDisk, as_written};

/// The committed contents of one partition.
#[derive(Debug, Default)]
pub struct Committed {
    /// Each batch, by its first offset.
    batches: BTreeMap<i64, Batch>,
    /// Replaces `batches` for a compacted log, since each replica compacts on its own.
    compacted: Option<Compacted>,
    transactions: Outcomes,
    /// When its leaders have appended.
    pub appends: Appends,
    /// The highest log start offset of any leader. Earlier records are gone for good.
    pub start: Offset,
    /// The highest offset of any `DeleteRecords` request.
    pub delete_asked: Offset,
    /// The highest end of a pointer into tiered storage. A replica need not keep earlier records.
    pub uploaded_end: Offset,
    /// Whether the newest image has dropped its pointer.
    pub is_pointer_retired: bool,
    /// The highest high watermark.
    pub end: Offset,
    /// The newest epoch in which that grew.
    epoch: LeaderEpoch,
    /// Ranges that a leader deleted before the oracle saw them.
    unseen: Vec<Range<Offset>>,
    /// The first epoch of this history. Records committed earlier may legitimately be lost.
    since: LeaderEpoch,
    /// The number of legitimate losses. Each starts a history that no replica has been compared with.
    pub era: u32,
    /// Brokers that have lost their page cache, with their broker epochs. The controller may count them as complete
    /// until they register again.
    pub lossy: BTreeMap<BrokerId, i64>,
    /// The brokers whose last WAL write was ever damaged. They may be in the ELR without being complete, as long as
    /// they are marked as unverified.
    pub shortened: BTreeSet<usize>,
}

/// What is remembered of a batch.
#[derive(Clone, Copy, Debug)]
struct Batch {
    hash: u64,
    bytes: u64,
    /// The earliest time from which its age may count.
    newest_ms: i64,
}

impl Committed {
    /// Starts a new history: records committed in earlier epochs may be lost.
    pub fn forget_before(&mut self, since: LeaderEpoch) {
        let compacted = self.compacted.as_ref().map(|_| Compacted::default());
        let Self { start, delete_asked, uploaded_end, era, .. } = *self;
        *self = Self { compacted, since, era: era + 1, start, delete_asked, uploaded_end, ..Self::default() };
    }

    /// Whether a history that began with an epoch is known already.
    pub fn has_begun_with(&self, epoch: LeaderEpoch) -> bool {
        self.since >= epoch
    }

    /// Whether a replica must match this history: not while it follows a leader of an earlier one, nor before its
    /// divergence has been resolved.
    pub fn binds(&self, broker: usize, view: &ReplicaView<'_>, row: Option<&Partition>) -> bool {
        let is_member = row.is_some_and(|row| Brokers::of(&row.isr).contains(broker));
        self.since == LeaderEpoch(0) || view.state.leader_epoch >= self.since && (view.leads || is_member)
    }

    /// Checks a replica that has changed.
    ///
    /// # Errors
    /// The first violated property.
    pub fn look(
        &mut self,
        latest_ms: impl FnOnce() -> i64,
        view: &ReplicaView<'_>,
        before: &Seen,
        seen: &mut Seen,
        (disk, codecs): (&SimDisk, &mut Codecs),
    ) -> Result<(), Failure> {
        self.check_start(latest_ms, view, before, seen)?;
        if view.log.config().compact && self.compacted.is_none() {
            // The log has become compacted, so the comparison of bytes ends.
            if !self.batches.is_empty() {
                self.forget_before(self.since);
            }
            self.compacted = Some(Compacted::default());
        }
        // What a compaction has left of transactions is read before the next one can remove it.
        let has_shrunk = view.log.config().compact && seen.bytes < before.bytes && !self.transactions.is_empty();
        if seen.era != self.era || has_shrunk || seen.log_end < seen.compared {
            (seen.era, seen.compared) = (self.era, Offset(0));
        }
        if view.leads {
            if seen.pointer_start.is_none() {
                self.start = self.start.max(seen.log_start);
            }
            if self.end < seen.log_start {
                self.unseen.push(self.end..seen.log_start);
            }
        }
        let same = (before.incarnation, before.leads, before.epoch) == (seen.incarnation, seen.leads, seen.epoch);
        // A follower that was down for longer than the tombstone retention refetches a compacted log from its start.
        let refetches = self.compacted.is_some() && seen.log_end == seen.log_start;
        let is_replaced = before.is_damaged && seen.log_end == seen.log_start;
        let begins_anew =
            !view.leads && (before.high_watermark <= self.start.max(self.uploaded_end) || refetches || is_replaced);
        if same && seen.high_watermark < before.high_watermark && !begins_anew {
            let witness = format!("the high watermark fell from {} to {}", before.high_watermark, seen.high_watermark);
            return Err(("WatermarkGrows", witness));
        }
        if view.leads && seen.epoch > self.epoch && seen.log_end < self.end {
            let witness = format!(
                "it leads in epoch {} with log end offset {}, but records are committed up to {}",
                seen.epoch, seen.log_end, self.end
            );
            return Err(("LeaderCompleteness", witness));
        }
        let from = seen.compared.max(seen.log_start);
        let upto = if view.leads { seen.high_watermark } else { seen.high_watermark.min(self.end) };
        if from >= upto {
            return Ok(());
        }
        let bytes = read(view, from, upto, disk).map_err(|error| ("LogMatching", error))?;
        match self.compacted.is_some() {
            true => self.compare_records(codecs, bytes, (from, upto), seen)?,
            false => self.compare_batches(bytes, (from, upto))?,
        }
        if self.end < upto {
            (self.end, self.epoch) = (upto, seen.epoch);
        }
        seen.compared = upto;
        self.check_transactions(view, from, seen, disk)
    }

    /// Checks what a `read_committed` consumer would get from a replica that was just compared from `from` on.
    fn check_transactions(
        &self,
        view: &ReplicaView<'_>,
        from: Offset,
        seen: &mut Seen,
        disk: &SimDisk,
    ) -> Result<(), Failure> {
        // After a legitimate loss, the markers of the earlier history are unknown.
        if self.transactions.is_empty() || self.era > 0 {
            return Ok(());
        }
        self.transactions.judge_open(view)?;
        let from = seen.stable_compared.clamp(seen.log_start, from);
        let upto = view.log.last_stable_offset(view.high_watermark).min(seen.compared);
        seen.stable_compared = upto;
        if from >= upto {
            return Ok(());
        }
        let bytes = read(view, from, upto, disk).map_err(|error| ("LogMatching", error))?;
        self.transactions.judge_view(view, bytes, (from, upto), self.end)
    }

    /// Checks that an advance of the log start offset is explained by retention as of `latest_ms`, by `DeleteRecords`,
    /// or by the leader's start.
    fn check_start(
        &self,
        latest_ms: impl FnOnce() -> i64,
        view: &ReplicaView<'_>,
        before: &Seen,
        seen: &Seen,
    ) -> Result<(), Failure> {
        let (from, to) = (before.log_start, seen.log_start);
        // A compacted segment may be older and smaller than what was committed there. `DeleteRecords` removes records
        // of any age, and retention may then remove old ones after them.
        let from = from.max(self.start).max(self.delete_asked).max(self.uploaded_end);
        // One commit may both move a pointer and drop it. Only a broker that learns of them apart has that pointer.
        let from = seen.pointer_start.filter(|_| self.is_pointer_retired).map_or(from, |start| from.max(start));
        if self.compacted.is_some() || before.incarnation == 0 || to <= from {
            return Ok(());
        }
        let latest_ms = latest_ms();
        let mut kept = seen.bytes;
        if to > self.end {
            // Batches that were committed and deleted in one turn were never recorded, but they counted for the size.
            let recorded = self.batches.range(before.log_start.0..).map(|(_, batch)| batch.bytes + view.log.overhead());
            kept += before.bytes.saturating_sub(recorded.sum());
        }
        for (base, batch) in self.batches.range(from.0..to.0).rev() {
            let may_go = |rule: &Retention| rule.takes(latest_ms, batch.newest_ms, kept);
            if ![before.retention, seen.retention].iter().any(may_go) {
                let what = format!("the batch at {base} was deleted with {from}..{to}, leaving {kept} bytes");
                let property = if seen.pointer_start.is_some() { "UploadedBeforeEvicted" } else { "RetentionAsSet" };
                return Err((property, format!("{what}, at {latest_ms}: {batch:?}, {:?}", seen.retention)));
            }
            kept += batch.bytes + view.log.overhead();
        }
        Ok(())
    }

    fn compare_batches(&mut self, bytes: Bytes, (from, upto): (Offset, Offset)) -> Result<(), Failure> {
        let mut reached = None;
        for batch in Batches(bytes) {
            let (header, bytes) = batch.map_err(|error| ("LogMatching", error.to_string()))?;
            let (base, next) = (Offset(header.base_offset), Offset(header.next_offset()));
            if reached.is_some_and(|reached| reached != base) {
                return Err(("LogMatching", format!("{base} follows {reached:?}")));
            }
            reached = Some(next);
            self.compare(&header, &bytes)?;
            self.transactions.note(&header, &bytes);
        }
        match reached.is_none_or(|reached| reached < upto) {
            false => Ok(()),
            true => Err(("LogMatching", format!("{from}..{upto} is committed, but its batches end at {reached:?}"))),
        }
    }

    fn compare_records(
        &mut self,
        codecs: &mut Codecs,
        bytes: Bytes,
        (from, upto): (Offset, Offset),
        seen: &Seen,
    ) -> Result<(), Failure> {
        let (end, unseen) = (self.end, &self.unseen);
        // The new leader may have compacted away records that other replicas still have.
        let may_lack = self.era > 0;
        let is_news = |offset| may_lack || offset >= end || unseen.iter().any(|range| range.contains(&offset));
        let compacted = self.compacted.as_mut().expect("the caller has checked it");
        let mut present = Vec::new();
        for batch in Batches(bytes) {
            let (header, bytes) = batch.map_err(|error| ("LogMatching", error.to_string()))?;
            self.transactions.note(&header, &bytes);
            present.extend_from_slice(&compacted.compare(codecs, (Offset(header.base_offset), &bytes), is_news)?);
            self.batches.entry(header.base_offset).or_insert_with(|| Batch::of(&header, &bytes, &self.appends));
        }
        // A follower of an incomplete leader may have been compacted against that leader's log.
        let is_whole = from == seen.log_start && self.era == 0;
        // A follower that catches up fetches a log that was compacted against records it has not received yet.
        let compacted_by = seen.log_end.max(self.end);
        if is_whole {
            compacted.judge((from, upto), compacted_by, &present, |offset| self.transactions.is_void(offset))
        } else {
            Ok(())
        }
    }

    /// Checks a replica against its role in the newest image.
    ///
    /// # Errors
    /// It lacks committed records, or as leader waits for too few replicas.
    pub fn judge(&self, broker: usize, seen: &Seen, row: &Partition) -> Result<(), Failure> {
        let (isr, elr) = (Brokers::of(&row.isr), Brokers::of(&row.elr));
        let is_known_to_lack = Brokers::of(self.lossy.keys()).contains(broker)
            || self.shortened.contains(&broker) && Brokers::of(&row.unverified).contains(broker);
        if isr.and(elr).contains(broker) && seen.log_end < self.end && !is_known_to_lack {
            let property = if isr.contains(broker) { "StrongIsr" } else { "LeaderCandidateCompleteness" };
            return Err((
                property,
                format!(
                    "its log ends at offset {}, but records are committed up to {}: {row:?}",
                    seen.log_end, self.end
                ),
            ));
        }
        let leads = seen.leads && seen.epoch == row.leader_epoch && row.isr.len() >= row.isr_min;
        match leads && !seen.maximal_isr.has_all_of(isr.and(elr)) {
            false => Ok(()),
            true => Err((
                "ReplicationQuorumSuperset",
                format!("its high watermark waits only for {:?}: {row:?}", seen.maximal_isr),
            )),
        }
    }

    /// Compares a batch with the one that was there, or remembers it.
    fn compare(&mut self, header: &BatchHeader, bytes: &Bytes) -> Result<(), Failure> {
        let batch = Batch::of(header, bytes, &self.appends);
        let base = Offset(header.base_offset);
        let next = header.next_offset();
        let is_inside = base < self.end && self.batches.first_key_value().is_some_and(|(first, _)| *first <= base.0);
        let was_seen = !self.unseen.iter().any(|range| range.contains(&base));
        let entry = self.batches.entry(base.0);
        if is_inside && was_seen && matches!(entry, Entry::Vacant(_)) {
            return Err((
                "LogMatching",
                format!("the batch {base}..{next} is misaligned: no committed batch starts at {base}"),
            ));
        }
        let known = *entry.or_insert(batch);
        match known.hash == batch.hash {
            true => Ok(()),
            false => Err(("LogMatching", format!("the batch {base}..{next} differs from the committed one"))),
        }
    }
}

impl Batch {
    fn of(header: &BatchHeader, bytes: &Bytes, appends: &Appends) -> Self {
        Self { hash: xxh3_64(bytes), bytes: bytes.len() as u64, newest_ms: appends.newest_ms(header) }
    }
}

/// A replica's whole batches between two offsets, as written and regardless of disk faults.
fn read(view: &ReplicaView<'_>, from: Offset, upto: Offset, disk: &SimDisk) -> Result<Bytes, String> {
    let read = disk.undisturbed(|disk| view.log.read(disk, from, upto, u64::MAX, true));
    let slices = read.map_err(|error| error.to_string())?.slices;
    if let [slice] = &slices[..] {
        return as_written(slice).read().map_err(|error| error.to_string());
    }
    let parts: Result<Vec<_>, _> = slices.iter().map(|slice| as_written(slice).read()).collect();
    Ok(parts.map_err(|error| error.to_string())?.concat().into())
}
