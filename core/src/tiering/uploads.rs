//! The tiered partitions that a shard leads, and their uploads, which share its memory in the order of their arrival.
//!
//! Invariants:
//! * A partition has at most one upload.
//! * An upload whose objects are all stored may be committed at any time. It is proposed until the image shows another
//!   manifest or leader epoch, and only a sweep may decide that its objects are garbage.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use rand_chacha::rand_core::Rng as _;

use super::policy::{self, Expiry, Pressure};
use super::upload::Upload;
use super::{Backoff, Host, Tiering};
use crate::disk::is_resource_exhausted;
use crate::event::{Event, TieringEvent, TieringTask};
use crate::ids::{LeaderEpoch, Offset, PartitionId};
use crate::job::{ExtentsJob, ExtentsRead, TierJob, UploadId};
use crate::measure::TierMeasures;
use crate::metadata::remote::{LogChange, LogId, ObjectId, RemoteLog};
use crate::partition::{LocalReplicas, Replica};
use crate::planted::{self, Bug};
use crate::remote::cache::Miss;
use crate::remote::extent::Extent;
use crate::remote::names;
use crate::remote::pacer::Pacer;
use crate::remote::store::{Operation, StoreClient, StoreId, StoreResult, StoreUser};
use crate::time::Instant;

/// The memory of a shard's uploads, in extents of full size.
const EXTENTS_MAX: u64 = 8;

/// No upload begins while a shard has so many objects to store.
const REQUESTS_MAX: usize = 64;

/// The pointers in one request to the controller.
const PROPOSALS_MAX: usize = 1000;

/// The uploads of the tiered partitions that a shard leads.
pub(super) struct Uploads {
    pub store: StoreClient<Put>,
    pub pacer: Pacer,
    led: BTreeMap<PartitionId, Led>,
    /// The partitions to review before the next tick.
    due: BTreeSet<PartitionId>,
    /// The partitions that wait for memory.
    line: VecDeque<PartitionId>,
    /// The memory of the jobs and requests in progress.
    bytes: u64,
    /// Their limit, in extents. Failures halve it, since on a slow link parallel requests would all time out.
    extents_max: u64,
    last_number: u64,
}

/// The purpose of a request.
pub(super) struct Put {
    upload: UploadId,
    log: LogId,
    object: ObjectId,
    bytes: u64,
}

/// A partition during one leader epoch.
#[derive(Default)]
struct Led {
    epoch: LeaderEpoch,
    pointer: Option<Arc<RemoteLog>>,
    /// The log start offset to propose.
    start: Offset,
    upload: Option<Upload>,
    is_in_line: bool,
    /// The records below this offset were waiting for their upload at this time.
    waiting: Option<(Offset, Instant)>,
    backoff: Backoff,
    /// The size of the objects that may have been stored in vain since the last commit.
    failed_bytes: u64,
}

impl Uploads {
    pub fn new(timeout: Duration) -> Self {
        Self {
            store: StoreClient::new(StoreUser::Uploads, timeout),
            pacer: Pacer::default(),
            led: BTreeMap::new(),
            due: BTreeSet::new(),
            line: VecDeque::new(),
            bytes: 0,
            extents_max: EXTENTS_MAX,
            last_number: 0,
        }
    }

    pub fn mark_due(&mut self, id: PartitionId) {
        self.due.insert(id);
    }

    pub fn take_due(&mut self) -> BTreeSet<PartitionId> {
        std::mem::take(&mut self.due)
    }

    /// The changes that are not committed yet.
    pub fn proposals(&self) -> Vec<LogChange> {
        self.led.iter().filter_map(|(id, led)| led.proposal(*id)).take(PROPOSALS_MAX).collect()
    }

    pub fn measures(&self, now: Instant, replicas: &dyn LocalReplicas) -> Vec<TierMeasures> {
        let measure = |(&partition, led): (&PartitionId, &Led)| {
            let replica = replicas.replica(partition)?;
            let pointer = led.pointer.as_ref()?;
            Some(TierMeasures {
                partition,
                remote_bytes: pointer.manifest.total.bytes,
                upload_lag_bytes: led
                    .waiting
                    .map_or(0, |_| replica.log.bytes_between(pointer.end(), replica.high_watermark)),
                upload_lag: led.waited(now),
            })
        };
        self.led.iter().filter_map(measure).collect()
    }

    /// An upload, unless it has been abandoned.
    fn upload(&mut self, (id, number): UploadId) -> Option<&mut Upload> {
        self.led.get_mut(&id)?.upload.as_mut().filter(|upload| upload.number == number)
    }

    fn led(&mut self, id: PartitionId) -> &mut Led {
        self.led.get_mut(&id).expect("the partition is tiered and led here")
    }
}

/// Following the metadata.
impl Tiering {
    /// Begins or ends the leadership of a partition, and completes its upload, as the image says.
    pub(super) fn follow_image(&mut self, host: &mut Host<'_>, id: PartitionId) {
        let replica =
            host.replicas.leader(id).map(|leader| &leader.replica).filter(|replica| replica.state.tier.is_some());
        if self.uploads.led.get(&id).is_some_and(|led| replica.is_none_or(|replica| !led.continues_in(replica))) {
            self.abandon_upload(host, id);
            self.uploads.led.remove(&id);
            self.uploads.line.retain(|waiting| *waiting != id);
            self.problems.forget(TieringTask::Upload, Some(id));
        }
        let Some(replica) = replica else { return };

        let pointer = replica.pointer().cloned();
        if let Entry::Vacant(entry) = self.uploads.led.entry(id) {
            entry.insert(Led { epoch: replica.state.leader_epoch, start: replica.start_offset(), ..Led::default() });
            self.is_proposal_due |= pointer.is_none();
            if pointer.is_some() && !planted::is(Bug::TierOrphansKept) {
                self.collector.schedule_sweep(host, id);
            }
        }

        let led = self.uploads.led(id);
        led.pointer.clone_from(&pointer);
        if let Some(pointer) = pointer
            && let Some(upload) =
                led.upload.take_if(|upload| upload.before.manifest.version != pointer.manifest.version)
        {
            self.finish_upload(host, upload, &pointer);
        }
    }

    pub(super) fn raise_start(&mut self, id: PartitionId, start: Offset) {
        let led = self.uploads.led(id);
        if start > led.start {
            led.start = start;
            self.is_proposal_due = true;
        }
    }

    fn finish_upload(&mut self, host: &mut Host<'_>, upload: Upload, pointer: &RemoteLog) {
        let id = pointer.id.partition();
        let is_committed = upload.proposal() == Some(&pointer.manifest);
        let led = self.uploads.led(id);
        led.backoff = Backoff::default();
        if std::mem::take(&mut led.failed_bytes) > 0 || upload.needs_sweep || !is_committed {
            self.collector.schedule_sweep(host, id);
        }
        if !is_committed {
            return;
        }

        self.uploads.extents_max = EXTENTS_MAX.min(self.uploads.extents_max + 1);
        self.problems.clear(host, TieringTask::Upload, Some(id));
        self.collector.add(host, pointer.id, &upload.dropped, host.image.offset());
        if let Some(root) = pointer.manifest.root {
            host.replicas.cache_mut().replace_root(host.now.mono, upload.before.manifest.root, root, upload.root);
        }
    }

    fn abandon_upload(&mut self, host: &Host<'_>, id: PartitionId) {
        if let Some(upload) = self.uploads.led(id).upload.take().filter(|upload| upload.proposal().is_none()) {
            self.collector.add(host, upload.before.id, &upload.written, Offset(0));
        }
    }
}

/// The steps of an upload.
impl Tiering {
    /// Applies retention to local records, and queues the partition if it needs an upload.
    pub(super) fn review_leader(&mut self, host: &mut Host<'_>, id: PartitionId) {
        let Some(led) = self.uploads.led.get_mut(&id) else { return };
        let replica = &host.replicas.expect_leader(id).replica;
        let Some((tier, pointer)) = replica.state.tier.as_ref().zip(replica.pointer()) else { return };

        let eligible = policy::eligible(host.now.wall, replica, &tier.config, self.pressure);
        let waiting = led.waiting.filter(|(end, _)| eligible.start < *end).unwrap_or((eligible.end, host.now.mono));
        led.waiting = (!eligible.is_empty()).then_some(waiting);
        let is_blocked = led.is_overdue(host) && replica.last_stable_offset() <= eligible.start;
        let blocking = replica.log.oldest_transaction().filter(|_| is_blocked);

        if !led.is_in_line && led.needs_upload(host, replica, self.pressure) {
            led.is_in_line = true;
            self.uploads.line.push_back(id);
        }
        if !pointer.has_records() {
            let limit = policy::retention(host, &tier.config);
            let end = replica.expirable_end(Some(host.image), host.replicas.leaps(), host.now.wall);
            self.raise_start(id, replica.log.aged_end(limit, host.now.wall, end));
        }
        if let Some((producer, first)) = blocking {
            let reason = format!("the transaction of producer {producer} is open since offset {first}");
            self.problems.raise(host, TieringTask::Upload, Some(id), &reason);
        }
    }

    /// Moves the log start offset over the expired records below `end`, which no share group needs at present. A later
    /// upload drops their extents: by then, a reset or a redrive may need the records that are left.
    ///
    /// # Errors
    /// The manifest is not in memory.
    pub fn expire_processed(&mut self, host: &mut Host<'_>, id: PartitionId, end: Offset) -> Result<(), Miss> {
        self.follow_image(host, id);
        let Some(led) = self.uploads.led.get(&id) else { return Ok(()) };
        let replica = &host.replicas.expect_leader(id).replica;
        let Some((tier, pointer)) = replica.state.tier.as_ref().zip(replica.pointer()) else { return Ok(()) };

        if !pointer.has_records() {
            let limit = policy::retention(host, &tier.config);
            self.raise_start(id, replica.log.aged_end(limit, host.now.wall, end.min(replica.high_watermark)));
            return Ok(());
        }

        let expiry = Expiry::new(host, replica, &tier.config, pointer, led.failed_bytes).with_processed_end(end);
        if expiry.clone().take(&pointer.manifest.oldest) {
            let pointer = Arc::clone(pointer);
            let trial = Upload::begin(host.now.mono, 0, &pointer, expiry, host.replicas.cache_mut())?;
            self.raise_start(id, trial.expired_end);
        }
        Ok(())
    }

    /// Begins uploads as far as the memory and the quota allow.
    pub(super) fn begin_uploads(&mut self, host: &mut Host<'_>) {
        while self.free_extents(host) > 0
            && self.uploads.store.in_progress() < REQUESTS_MAX
            && self.uploads.pacer.free_at() <= host.now.mono + super::TICK
            && let Some(id) = self.uploads.line.pop_front()
        {
            self.uploads.led(id).is_in_line = false;
            if self.begin_upload(host, id) == Err(Miss::Failed) {
                self.uploads.led(id).backoff.note_failure(host.now.mono);
            }
        }
    }

    pub(super) fn handle_extents(&mut self, host: &mut Host<'_>, read: ExtentsRead) {
        self.uploads.bytes -= read.reserved_bytes;
        let Some(upload) = self.uploads.upload(read.upload) else { return };
        upload.root.producers = read.producers;
        let (id, _) = read.upload;
        match read.extents {
            // The stable offsets end within their first batch, after DeleteRecords.
            Ok(extents) if extents.is_empty() => self.postpone_upload(host, id),
            // The cluster has given up its generation meanwhile.
            Ok(_) if !self.is_claim_verified() => self.postpone_upload(host, id),
            Ok(extents) => self.store_objects(host, id, extents),
            Err(error) => self.handle_log_error(host, id, error),
        }
    }

    pub fn handle_upload_result(&mut self, host: &mut Host<'_>, id: StoreId, result: StoreResult) {
        let Some((put, result)) = self.uploads.store.complete(host.now.mono, id, result) else { return };
        self.uploads.bytes -= put.bytes;
        if result.is_err() {
            self.uploads.extents_max = self.uploads.extents_max.div_ceil(2);
        }
        let Some(upload) = self.uploads.upload(put.upload) else {
            return self.collector.add(host, put.log, &[put.object], Offset(0));
        };

        match result {
            Err(error) if !planted::is(Bug::TierFailedPutCommitted) => {
                let (id, _) = put.upload;
                self.uploads.led(id).failed_bytes += put.bytes;
                self.postpone_upload(host, id);
                self.problems.raise(host, TieringTask::Upload, Some(id), &error.to_string());
            }
            Ok(_) | Err(_) => {
                upload.unstored -= 1;
                self.is_proposal_due |= upload.unstored == 0;
            }
        }
    }

    fn begin_upload(&mut self, host: &mut Host<'_>, id: PartitionId) -> Result<(), Miss> {
        let led = &self.uploads.led[&id];
        let replica = &host.replicas.expect_leader(id).replica;
        let tier = replica.state.tier.as_ref().filter(|_| led.needs_upload(host, replica, self.pressure));
        let Some((tier, pointer)) = tier.zip(replica.pointer()) else { return Ok(()) };

        let offsets = policy::due(host, replica, &tier.config, self.pressure, led.waited(host.now.mono));
        let expiry = Expiry::new(host, replica, &tier.config, pointer, led.failed_bytes);
        let pointer = Arc::clone(pointer);
        self.uploads.last_number += 1;
        let number = self.uploads.last_number;
        let upload = Upload::begin(host.now.mono, number, &pointer, expiry, host.replicas.cache_mut())?;
        if offsets.is_none() && !upload.drops_extents() {
            return Err(Miss::Failed);
        }
        if let Some(offsets) = offsets.as_ref().filter(|offsets| pointer.has_records() && offsets.start > pointer.end())
        {
            let topic = host.replicas.expect_leader(id).state().topic.to_string();
            let gap = TieringEvent::Gap { topic, index: id.index, offsets: pointer.end()..offsets.start };
            host.out.events.push(Event::Tiering(gap));
        }

        self.raise_start(id, upload.expired_end);
        self.uploads.led(id).upload = Some(upload);
        match offsets {
            Some(offsets) => self.read_extents(host, (id, number), offsets),
            None => self.store_objects(host, id, Vec::new()),
        }
        Ok(())
    }

    fn read_extents(&mut self, host: &mut Host<'_>, upload: UploadId, offsets: Range<Offset>) {
        let (id, _) = upload;
        let log = &host.replicas.expect_leader(id).replica.log;
        let extent_bytes = host.config.remote.extent_bytes;
        let bytes = log.bytes_between(offsets.start, offsets.end);
        let count =
            (bytes.min(host.image.remote_config().copy_bytes_per_s) / extent_bytes).clamp(1, self.free_extents(host));
        self.uploads.pacer.record(host.now.mono, bytes.min(count * extent_bytes));

        match log.export(host.replicas.log_disk(), offsets, count * extent_bytes) {
            Ok(source) => {
                let producers = self.uploads.upload(upload).expect("it has just begun").root.producers.clone();
                let job = ExtentsJob { upload, source, count, extent_bytes, now: host.now.wall, producers };
                self.uploads.bytes += job.reserved_bytes();
                host.submit(TierJob::Extents(job));
            }
            Err(error) => self.handle_log_error(host, id, error),
        }
    }

    fn store_objects(&mut self, host: &mut Host<'_>, id: PartitionId, extents: Vec<Extent>) {
        let replica = &host.replicas.expect_leader(id).replica;
        let upload = self.uploads.led(id).upload.as_mut().expect("it is in progress");
        let number = upload.number;
        let log = upload.before.id;
        let version = upload.before.manifest.version + 1;
        let new_id = || ObjectId {
            generation: host.image.bucket().generation,
            version,
            leader_epoch: replica.state.leader_epoch.0,
            nonce: self.random.next_u64(),
        };

        let objects = upload.complete(extents, &replica.log, host.config.remote.page_entries, new_id);
        self.is_proposal_due |= objects.is_empty();
        for (object, parts) in objects {
            let bytes = parts.iter().map(|part| part.len() as u64).sum();
            self.uploads.bytes += bytes;
            let put = Put { upload: (id, number), log, object, bytes };
            self.uploads.store.submit(host.now.mono, put, Operation::Put { name: names::object(log, object), parts });
        }
    }

    fn handle_log_error(&mut self, host: &mut Host<'_>, id: PartitionId, error: io::Error) {
        self.postpone_upload(host, id);
        self.problems.raise(host, TieringTask::Upload, Some(id), &error.to_string());
        if error.kind() != io::ErrorKind::Unsupported && !is_resource_exhausted(&error) {
            host.replicas.handle_read_error(id, error, host.out);
        }
    }

    fn postpone_upload(&mut self, host: &Host<'_>, id: PartitionId) {
        self.abandon_upload(host, id);
        self.uploads.led(id).backoff.note_failure(host.now.mono);
    }

    fn free_extents(&self, host: &Host<'_>) -> u64 {
        self.uploads.extents_max.saturating_sub(self.uploads.bytes.div_ceil(host.config.remote.extent_bytes))
    }
}

impl Led {
    /// Whether a replica still leads the same log in the same epoch.
    fn continues_in(&self, replica: &Replica) -> bool {
        let is_same = |known: &Arc<RemoteLog>| replica.pointer().is_some_and(|pointer| pointer.id == known.id);
        self.epoch == replica.state.leader_epoch && self.pointer.as_ref().is_none_or(is_same)
    }

    fn waited(&self, now: Instant) -> Duration {
        self.waiting.map_or(Duration::ZERO, |(_, since)| now.since(since))
    }

    fn is_overdue(&self, host: &Host<'_>) -> bool {
        self.waited(host.now.mono) >= host.config.remote.upload_interval
    }

    fn needs_upload(&self, host: &Host<'_>, replica: &Replica, pressure: Pressure) -> bool {
        let is_free = self.upload.is_none() && self.backoff.is_over(host.now.mono);
        let Some((tier, pointer)) = replica.state.tier.as_ref().zip(replica.pointer()).filter(|_| is_free) else {
            return false;
        };
        let mut expiry = Expiry::new(host, replica, &tier.config, pointer, self.failed_bytes);
        pointer.manifest.root.is_some() && expiry.take(&pointer.manifest.oldest)
            || policy::due(host, replica, &tier.config, pressure, self.waited(host.now.mono)).is_some()
    }

    fn proposal(&self, id: PartitionId) -> Option<LogChange> {
        let manifest = self.upload.as_ref().and_then(Upload::proposal);
        let is_committed =
            manifest.is_none() && self.pointer.as_ref().is_some_and(|pointer| pointer.start >= self.start.0);
        (!is_committed).then(|| LogChange {
            id: self.pointer.as_ref().map_or(LogId::new(id, 0), |pointer| pointer.id),
            leader_epoch: self.epoch.0,
            start: self.start.0,
            manifest: manifest.cloned(),
        })
    }
}
