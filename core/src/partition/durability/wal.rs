//! Which appends go through the shard's write-ahead log ([`crate::wal`]), and how WAL space is reclaimed.
//!
//! WAL writes and fsyncs run independently, so an acknowledgement never waits for a checkpoint or for another log's new
//! segment. An append that cannot use the WAL is fsynced in its segment (see `tails`): a large append, unless
//! `policy` or `trial` decides otherwise, the first append to a segment, or one that finds the WAL full.
//!
//! When the WAL is half full, and once in every checkpoint interval, the shard flushes the logs that have data in it:
//! 1. Their segments are fsynced.
//! 2. The next fsync covers their recovery points, so that corruption of data that has left the WAL is not mistaken for
//!    a torn tail.
//! 3. The next WAL write records that the writes before step 1 are obsolete.
//!
//! A WAL write completes only after the device has written everything submitted before it, so segments are flushed in
//! small portions: each fsync of step 1 covers a few logs, and a log with much data in the WAL is fsynced on its own.

mod policy;
mod retirement;
mod trial;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use policy::PolicyChooser;
use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::Rng as _;
use retirement::Retirement;
use trial::{Append, WalTrial};

use super::SyncQueue;
use super::overlap::RecentLatencies;
use crate::disk::is_resource_exhausted;
use crate::disk::reserve::DiskWithReserve;
use crate::disk::space::Purpose;
use crate::event::Event;
use crate::ids::{PartitionId, ShardId, SyncToken};
use crate::limits::{
    FLUSH_FILE_COST_BYTES, FLUSH_LOG_BYTES, FLUSH_PORTION_BYTES, SYNC_AT_ONCE_BYTES, WAL_TAIL_BYTES_MAX,
    WAL_WRITE_BYTES_MAX,
};
use crate::log::{Tail, WritePolicy};
use crate::measure::Histogram;
use crate::outbox::{Outbox, SyncRequest};
use crate::partition::replica::Counting;
use crate::partition::replicas::Replicas;
use crate::partition::{PartitionsConfig, halt_of};
use crate::planted::{self, Bug};
use crate::time::{Instant, Reason};
use crate::wal::{DIRECTORY, Place, PreallocatingWal, WRITES_IN_FLIGHT_MAX, WalFile};

/// The duration of a WAL write from which the next ones overlap.
const OVERLAP_LATENCY_MIN: Duration = Duration::from_micros(500);

/// How full the WAL is when a flush begins. Large appends would fill the other half before the flush ends.
const FLUSH_FROM_PERCENT: u64 = 50;
const BULK_FLUSH_FROM_PERCENT: u64 = 20;

/// The longest tail under [`WritePolicy::Wal`]. A log that switches to the WAL brings all that it appended
/// during its last sync.
const BULK_TAIL_BYTES_MAX: u64 = 3 * 1024 * 1024;

/// Under [`WritePolicy::Wal`], a flush's portions are multiplied by the latency of a WAL write in these steps, within
/// the bounds below. Otherwise round trips would take longer than the transfers.
const BULK_FLUSH_STEP: Duration = Duration::from_micros(250);
const BULK_FLUSH_FACTOR_MIN: u64 = 4;
const BULK_FLUSH_FACTOR_MAX: u64 = 32;

/// The pieces that one step of the preallocation adds. The shard writes them to the page cache itself.
const FILL_PIECES_MAX: u64 = 32;

/// A step is this many times as large on a slow device, where each takes a dozen round trips.
const SLOW_FILL_FACTOR: u64 = 4;

/// A shard's WAL, and the appends that wait for it.
#[derive(Default)]
pub(in crate::partition) struct Wal {
    /// Whether appends may use the WAL: from the end of recovery until shutdown begins.
    is_enabled: bool,
    /// `None` if the WAL is configured off.
    template: Option<Template>,
    /// The file while it is being preallocated. `None` afterwards, and if the WAL is configured off.
    unfilled: Option<PreallocatingWal>,
    /// How many appends since the last fsync would have used the WAL, had the file been ready.
    missed_appends: u64,
    /// Whether the last step of the preallocation lacked space, so that the next gets no fsync of its own.
    is_fill_stalled: bool,
    chooser: PolicyChooser,
    /// `None` if the chooser decides alone.
    trial: Option<WalTrial>,
    file: Option<WalFile>,
    /// The logs that wait for the next WAL write.
    appended: BTreeSet<PartitionId>,
    /// Bytes that each log has put in the WAL since it was last scheduled for a flush.
    unflushed_bytes: BTreeMap<PartitionId, u64>,
    flushing: Option<FlushStep>,
    retirement: Option<Retirement>,
    /// When the last WAL write was submitted.
    submitted_at: Instant,
    /// When the writes in flight were submitted, by their positions.
    in_flight: BTreeMap<u64, Instant>,
    recent_latencies: RecentLatencies,
    latencies: Histogram,
}

/// What each new WAL file of the shard is made from.
struct Template {
    shard: ShardId,
    size: u64,
    salts: ChaCha12Rng,
}

/// The remaining work of a flush.
pub(super) struct Flush {
    /// The WAL space before this position is freed at the end.
    place: Place,
    /// The logs for which no fsync has been requested yet.
    unsynced: Vec<PartitionId>,
}

/// A flush that waits for an fsync.
struct FlushStep {
    rest: Flush,
    /// The logs that the fsync covers. Empty if it only covers the last recovery points.
    synced: Vec<PartitionId>,
    awaited: SyncToken,
}

impl Wal {
    pub(super) fn new(config: &PartitionsConfig, salts: ChaCha12Rng) -> Self {
        let size = config.write_ahead_bytes;
        let mut wal = Self {
            template: (size > 0).then_some(Template { shard: config.shard, size, salts }),
            chooser: PolicyChooser::new(config.write_ahead_bulk_bytes_per_s.div_ceil(config.shards.into())),
            trial: (size > 0 && config.write_ahead_is_adaptive).then(WalTrial::default),
            ..Self::default()
        };
        wal.plan_next_file();
        wal
    }

    fn plan_next_file(&mut self) {
        let plan =
            |Template { shard, size, salts }: &mut Template| PreallocatingWal::new(*shard, salts.next_u64(), *size);
        self.unfilled = self.template.as_mut().map(plan);
    }

    /// Allows or forbids new appends to use the WAL.
    pub(in crate::partition) fn set_enabled(&mut self, is_enabled: bool) {
        self.is_enabled = is_enabled;
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// The durations of WAL writes.
    pub(in crate::partition) fn latencies(&self) -> &Histogram {
        &self.latencies
    }

    /// Whether a log has data in the WAL. Such a log must not be truncated.
    pub(super) fn holds(&self, id: PartitionId) -> bool {
        self.file.as_ref().is_some_and(|file| file.holds(id))
    }

    /// Makes the next WAL write release a log that is fully fsynced or removed.
    pub(super) fn release(&mut self, id: PartitionId) {
        if let Some(file) = &mut self.file {
            file.release(id);
        }
    }

    /// Whether the release of a log is requested, but not durable yet.
    pub(super) fn awaits_release(&self, id: PartitionId) -> bool {
        self.file.as_ref().is_some_and(|file| file.is_releasing(id))
    }

    /// When the next WAL write is due. It groups the appends that arrive until then.
    pub(super) fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        let file = self.file.as_ref().filter(|_| self.retirement.is_none())?;
        if !file.is_writing() {
            return (!self.appended.is_empty() || file.has_metadata_to_write()).then_some((Instant(0), "WAL write"));
        }

        let spacing = self.recent_latencies.spacing(WRITES_IN_FLIGHT_MAX, OVERLAP_LATENCY_MIN)?;
        (file.may_write() && !self.appended.is_empty()).then(|| (self.submitted_at + spacing, "WAL write"))
    }

    /// Whether no WAL write is due or in flight.
    pub(in crate::partition) fn is_idle(&self) -> bool {
        self.poll_timeout().is_none() && !self.file.as_ref().is_some_and(WalFile::is_writing)
    }

    pub(in crate::partition) fn check(&self, is_ready: bool) {
        assert_eq!(self.is_enabled, is_ready, "the WAL takes appends exactly while the shard is ready");
        if let Some(file) = &self.file {
            file.check();
        }
    }

    /// Schedules the WAL write or the sync that makes a leader's append of `bytes` durable. Appends take this path
    /// even if the WAL is configured off.
    pub(in crate::partition) fn schedule_produced(
        &mut self,
        now: Instant,
        id: PartitionId,
        bytes: u64,
        replicas: &mut Replicas,
    ) {
        if self.maybe_append(now, id, bytes, replicas) {
            return;
        }

        // A large direct append fills its blocks well enough, so its sync does not linger for more.
        if bytes >= SYNC_AT_ONCE_BYTES && replicas.leaders[&id].replica.log.depends_on_sync() {
            replicas.syncs.tails.mark_awaited(id);
        } else {
            replicas.syncs.tails.mark_appended(id, bytes);
        }
    }

    /// Schedules the WAL write or the sync that makes a follower's append of `bytes` durable. The sync never lingers.
    pub(in crate::partition) fn schedule_fetched(
        &mut self,
        now: Instant,
        id: PartitionId,
        bytes: u64,
        replicas: &mut Replicas,
    ) {
        if !self.maybe_append(now, id, bytes, replicas) {
            replicas.syncs.tails.mark_awaited(id);
        }
    }

    /// Notes the duration of a sync.
    pub(super) fn note_sync(&mut self, latency: Duration) {
        self.chooser.note_sync(latency);
    }

    /// Notes the duration of a tail sync, which also counts for the trial.
    pub(super) fn note_tail_sync(&mut self, now: Instant, latency: Duration) {
        self.note_sync(latency);
        if let Some(trial) = &mut self.trial {
            trial.note_tail_sync(now, latency);
        }
    }

    /// Notes which appends a sync or a WAL write has made durable.
    pub(in crate::partition) fn note_progress(&mut self, now: Instant, replicas: &Replicas) {
        let Some(trial) = &mut self.trial else { return };
        trial.note_progress(now, |id, end| {
            replicas.get(id).is_some_and(|replica| replica.log.synced_offset() < end && end <= replica.log.end_offset())
        });
    }

    fn policy(&self) -> WritePolicy {
        if self.trial.as_ref().is_some_and(WalTrial::prefers_wal) { WritePolicy::Wal } else { self.chooser.policy() }
    }

    /// Adds a log's new data to the next WAL write. Returns false if a sync must make it durable instead.
    fn maybe_append(&mut self, now: Instant, id: PartitionId, bytes: u64, replicas: &mut Replicas) -> bool {
        self.chooser.note_append(now, bytes);
        let takes_bulk = self.policy() == WritePolicy::Wal;
        let is_usable = self.is_enabled && self.file.is_some() && self.retirement.is_none();
        let log = &mut replicas.get_mut(id).expect("it has just appended").log;
        log.set_write_policy(if takes_bulk && !is_usable { WritePolicy::PerLog } else { self.policy() });

        let tail_max = if takes_bulk { BULK_TAIL_BYTES_MAX } else { WAL_TAIL_BYTES_MAX };
        let fits = log.tail_len().is_some_and(|len| len <= tail_max);
        let uses_wal = fits && is_usable;

        // A trial begins only when its WAL exists.
        if let Some(trial) = self.trial.as_mut().filter(|_| is_usable || !takes_bulk) {
            trial.note_append(
                now,
                &Append {
                    partition: id,
                    end: log.end_offset(),
                    bytes,
                    uses_wal,
                    is_recycling: log.is_recycling(),
                    is_above_rate: self.chooser.policy() == WritePolicy::Segments,
                },
            );
        }

        if uses_wal {
            self.appended.insert(id);
            return true;
        }

        // The WAL file is preallocated on demand, one step with each full sync.
        if (fits || takes_bulk) && self.is_enabled && self.unfilled.is_some() {
            self.missed_appends += 1;
            if !self.is_fill_stalled {
                replicas.syncs.await_next();
            }
        }
        false
    }

    /// Scales a byte limit of a flush, which is higher while large appends use the WAL.
    fn scaled(&self, bytes: u64) -> u64 {
        if self.policy() != WritePolicy::Wal {
            return bytes;
        }
        let steps = self.recent_latencies.round_trip().as_nanos() / BULK_FLUSH_STEP.as_nanos();
        bytes * (steps as u64).clamp(BULK_FLUSH_FACTOR_MIN, BULK_FLUSH_FACTOR_MAX)
    }

    /// Handles a disk error of an append. A segment stays open until it is fsynced, so a flush frees file descriptors
    /// when the process has run out of them.
    pub(in crate::partition) fn handle_failed_append(
        &mut self,
        id: PartitionId,
        error: io::Error,
        replicas: &mut Replicas,
        out: &mut Outbox,
    ) {
        if error.kind() == io::ErrorKind::QuotaExceeded {
            // A failed roll may have written the index, which holds a descriptor too.
            replicas.syncs.mark_dirty(id);
            // Logs with `flush=page-cache` would keep theirs until the next checkpoint.
            let cached = replicas.iter().filter(|(_, replica)| replica.counting() == Counting::Written);
            for id in cached.map(|(id, _)| id).collect::<Vec<_>>() {
                replicas.syncs.mark_dirty(id);
            }
            self.maybe_begin_flush(&mut replicas.syncs);
        }
        replicas.handle_io_error(id, "cannot append to", error, out);
    }

    /// Submits a WAL write if one is due. Appends that do not fit are left to the next fsync.
    pub(super) fn maybe_submit_write(&mut self, now: Instant, replicas: &mut Replicas, out: &mut Outbox) {
        let is_due = self.poll_timeout().is_some_and(|(due, _)| due <= now) && out.halt.is_none();
        let Some(file) = self.file.as_mut().filter(|_| is_due) else { return };

        let mut tails = Vec::new();
        for id in std::mem::take(&mut self.appended) {
            match replicas.get_mut(id).and_then(|replica| replica.log.tail()) {
                Some(tail) => tails.extend((tail.len > 0).then_some((id, tail))),
                None => replicas.syncs.tails.mark_awaited(id),
            }
        }

        match file.begin_write(&replicas.disk, &mut tails) {
            Ok(Some(write)) => {
                for (id, tail) in file.newest_tails() {
                    replicas.get_mut(*id).expect("it has a tail").log.mark_submitted_to_wal(tail);
                }
                self.submitted_at = now;
                self.in_flight.insert(write.position, now);

                // This write is near its size limit, so the WAL probably has space for the other tails in the next one.
                if write.bytes.len() as u64 + BULK_TAIL_BYTES_MAX > WAL_WRITE_BYTES_MAX {
                    self.appended.extend(tails.drain(..).map(|(id, _)| id));
                }
                out.overwrites.push(write);
            }
            Ok(None) => {}
            Err(error) if is_resource_exhausted(&error) => {}
            Err(error) => return out.halt(halt_of("cannot read the appended data for", DIRECTORY, error)),
        }

        // The tails that are left are not in the write, so they need a sync of their segments.
        for (id, _) in tails {
            replicas.syncs.tails.mark_awaited(id);
        }

        // In a small WAL, the write that ends a flush would otherwise begin the next one.
        let used_percent = if file.has_needed_bytes() { file.used_percent() } else { 0 };
        let limit = if self.policy() == WritePolicy::Wal { BULK_FLUSH_FROM_PERCENT } else { FLUSH_FROM_PERCENT };
        if used_percent >= limit {
            self.maybe_begin_flush(&mut replicas.syncs);
        }
    }

    /// Completes the WAL write at `position`. Each returned tail must be passed to [`Self::mark_written`].
    pub(in crate::partition) fn complete_write(&mut self, now: Instant, position: u64) -> Vec<(PartitionId, Tail)> {
        let latency = now - self.in_flight.remove(&position).expect("a WAL write ends after it began");
        self.latencies.note(latency);
        self.recent_latencies.note(latency);
        self.file.as_mut().expect("a WAL write needs a WAL file").end_write(position)
    }

    /// Records that a log's tail is durable in the WAL.
    pub(in crate::partition) fn mark_written(&mut self, id: PartitionId, tail: &Tail, replicas: &mut Replicas) {
        let Some(replica) = replicas.get_mut(id) else { return };
        replica.log.mark_durable_in_wal(tail);

        // A log with much data in the WAL is fsynced on its own, to keep the portions of the next flush small.
        let unflushed_max = self.scaled(FLUSH_LOG_BYTES);
        let unflushed = self.unflushed_bytes.entry(id).or_default();
        *unflushed += u64::from(tail.len);
        if *unflushed >= unflushed_max {
            self.unflushed_bytes.remove(&id);
            replicas.syncs.mark_dirty(id);
        }
    }

    /// Starts a flush if the WAL holds any data. Until a write is marked as obsolete, damage to it counts as data loss.
    pub(super) fn flush_periodically(&mut self, syncs: &mut SyncQueue) {
        if self.file.as_ref().is_some_and(WalFile::has_needed_bytes) && !planted::is(Bug::FlushedWalWritesNeeded) {
            self.maybe_begin_flush(syncs);
        }
    }

    /// Starts to flush the logs that have data in the WAL, unless a flush is running.
    fn maybe_begin_flush(&mut self, syncs: &mut SyncQueue) {
        let Some(file) = self.file.as_ref().filter(|_| self.flushing.is_none() && self.retirement.is_none()) else {
            return;
        };
        let unsynced = file.held().filter(|_| !planted::is(Bug::RingFreedBeforeSync)).collect();
        self.unflushed_bytes.retain(|id, _| file.holds(*id));
        self.continue_flush(Flush { place: file.head(), unsynced }, syncs);
    }

    /// Makes the next fsync cover another portion of the logs, and the recovery points of the previous portion.
    pub(super) fn continue_flush(&mut self, mut rest: Flush, syncs: &mut SyncQueue) {
        let mut synced = Vec::new();
        let mut bytes = 0;
        while let Some(id) = rest.unsynced.pop_if(|_| bytes < self.scaled(FLUSH_PORTION_BYTES)) {
            bytes += FLUSH_FILE_COST_BYTES + self.unflushed_bytes.remove(&id).unwrap_or(0);
            syncs.mark_dirty(id);
            synced.push(id);
        }
        self.flushing = Some(FlushStep { rest, synced, awaited: syncs.await_next() });
    }

    /// Preallocates another piece of the WAL file as part of `sync`, if an append wanted the WAL.
    pub(super) fn maybe_preallocate(&mut self, sync: &mut SyncRequest, disk: &mut DiskWithReserve, out: &mut Outbox) {
        let appends = std::mem::take(&mut self.missed_appends);
        let factor = if self.policy() == WritePolicy::Wal { SLOW_FILL_FACTOR } else { 1 };
        let Some(unfilled) = self.unfilled.as_mut().filter(|_| appends > 0) else { return };
        let pieces = (1 + appends).min(FILL_PIECES_MAX) * factor;

        let files_before = sync.files.len();
        match disk.for_purpose(Purpose::Optional, |disk| unfilled.fill(disk, pieces, sync)) {
            Err(error) if !is_resource_exhausted(&error) => out.halt(halt_of("cannot write to", DIRECTORY, error)),
            Ok(()) | Err(_) => {}
        }
        self.is_fill_stalled = sync.files.len() == files_before && !unfilled.is_whole();
    }

    /// Handles a completed fsync. If it flushed a portion of the logs, returns them and the rest of the flush: the
    /// caller records their recovery points, and then calls [`Self::continue_flush`].
    pub(super) fn handle_synced(
        &mut self,
        token: SyncToken,
        replicas: &mut Replicas,
        out: &mut Outbox,
    ) -> Option<(Vec<PartitionId>, Flush)> {
        if let Some(filled) = self.unfilled.take_if(|unfilled| unfilled.is_whole()) {
            self.file = Some(filled.into_wal(&mut replicas.disk));
            out.events.push(Event::WalReady);
        }
        self.continue_retirement(token, replicas, out);

        let FlushStep { rest, synced, .. } = self.flushing.take_if(|step| step.awaited == token)?;
        if synced.is_empty() {
            if let Some(file) = &mut self.file {
                file.free_before(rest.place);
            }
            self.maybe_remove_marker(replicas, out);
            return None;
        }
        Some((synced, rest))
    }

    /// Deletes the WAL, whose data must all be fsynced in the segments. Returns false if the call must be repeated
    /// after the next fsync, or if the broker halts.
    pub(in crate::partition) fn remove(&mut self, replicas: &mut Replicas, out: &mut Outbox) -> bool {
        self.try_remove(replicas).unwrap_or_else(|error| {
            out.halt(halt_of("cannot remove from", DIRECTORY, error));
            false
        })
    }

    fn try_remove(&mut self, replicas: &mut Replicas) -> io::Result<bool> {
        if let Some(file) = &mut self.file
            && let Some(directory) = file.remove_marker(&mut replicas.disk)?
        {
            replicas.syncs.mark_directory(directory);
            return Ok(false);
        }
        let Self { unfilled, file, .. } = std::mem::take(self);
        unfilled.map_or(Ok(()), |unfilled| unfilled.remove(&mut replicas.disk))?;
        file.map_or(Ok(()), |file| file.remove(&mut replicas.disk))?;
        Ok(true)
    }
}
