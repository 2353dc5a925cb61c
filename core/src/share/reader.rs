//! The jobs that read logs for queues, and the limit on the memory of their chunks.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::ops::Range;

use highwater_wire::{ErrorCode, Isolation};

use super::{Host, Hosted, QueueId, SharePartitions};
use crate::config::OffsetReset;
use crate::disk::CacheMiss;
use crate::ids::{JobId, Offset};
use crate::job::{CHUNK_BYTES, ChunkRead, Job, ShareJob, ShareJobOutput};
use crate::limits::CACHE_MISSES_MAX;
use crate::log::{ReadError, TimestampAnswer};
use crate::planted::{self, Bug};
use crate::remote::cache::{Miss, Source};

/// The jobs of one shard at a time.
const JOBS_MAX: usize = 4;

/// The chunks of one shard. The chunk that was read last may exceed this.
const CACHED_BYTES_MAX: usize = 32 << 20;

/// Reads get smaller as more queues share that memory, down to this size.
const CHUNK_BYTES_MIN: usize = 16 << 10;

/// The jobs and chunks of a shard.
#[derive(Default)]
pub(super) struct Reads {
    running: BTreeMap<JobId, QueueId>,
    /// The queues that wait for a free job, in order and as a set.
    line: VecDeque<QueueId>,
    in_line: BTreeSet<QueueId>,
    cached: BTreeMap<QueueId, usize>,
    cached_by_size: BTreeSet<(usize, QueueId)>,
    cached_bytes: usize,
}

impl SharePartitions {
    pub fn handle_job(&mut self, host: &mut Host<'_>, job: JobId, output: io::Result<ShareJobOutput>) {
        let id = self.reads.running.remove(&job).expect("a job ends once");
        // Queues that are already waiting go first, or a busy queue would keep its job.
        while self.reads.running.len() < JOBS_MAX
            && let Some(next) = self.reads.line.pop_front()
        {
            if self.reads.in_line.remove(&next) {
                self.advance(host, next);
            }
        }

        let Some(hosted) = self.queues.get_mut(&id).filter(|hosted| hosted.job == Some(job)) else { return };
        hosted.job = None;
        hosted.used_at = host.now.mono;
        match output {
            Ok(ShareJobOutput::Read(chunk)) => {
                hosted.has_demand = false;
                hosted.queue.add_chunk(chunk);
            }
            Ok(ShareJobOutput::Prefetched) => {}
            Ok(ShareJobOutput::Start(offset)) => hosted.queue.restart_at(offset.0),
            Err(error) => {
                let code = host.replicas.handle_read_error(id.0, error, host.out);
                self.fail_reads(host, id, code);
            }
        }
        // At once, so that the chunk is used before another can displace it.
        self.advance(host, id);
    }

    /// Starts the job that a queue needs next, if any.
    pub(super) fn maybe_read(&mut self, host: &mut Host<'_>, id: QueueId) {
        let hosted = self.queues.get_mut(&id).expect("it is advancing");
        if hosted.job.is_some() || hosted.state_id == 0 {
            return;
        }
        let wanted = hosted.wanted_offsets(host, id);
        if wanted.is_none() && !hosted.needs_start() {
            hosted.has_demand = false;
            return;
        }
        if self.reads.running.len() >= JOBS_MAX {
            self.reads.line.extend(self.reads.in_line.insert(id).then_some(id));
            return;
        }

        let planned = match wanted {
            Some(offsets) => match host.replicas.expect_leader(id.0).replica.remote_source(Offset(offsets.start)) {
                Some(source) => hosted.plan_tiered_read(host, id, &source, offsets.start, self.reads.chunk_bytes()),
                None => hosted.plan_read(host, id, offsets, self.reads.chunk_bytes()).map(Some),
            },
            None => hosted.plan_start(host, id),
        };
        match planned {
            Ok(None) => {}
            Ok(Some(work)) => {
                let job = host.replicas.submit_job(Job::Share(Box::new(work)), host.out);
                hosted.job = Some(job);
                self.reads.running.insert(job, id);
            }
            Err(code) => self.fail_reads(host, id, code),
        }
    }

    /// Counts a queue's chunks, and evicts from the largest holders while the shard has too many.
    pub(super) fn limit_chunks(&mut self, id: QueueId) {
        let bytes_before = self.reads.cached_bytes;
        self.reads.set_cached(id, self.queues[&id].queue.chunks.bytes());
        while self.reads.cached_bytes > CACHED_BYTES_MAX.max(bytes_before) {
            let mut largest = self.reads.cached_by_size.iter().rev().map(|(_, holder)| *holder);
            let Some(holder) = largest.find(|holder| *holder != id || self.queues[&id].queue.chunks.len() > 1) else {
                break;
            };
            let chunks = &mut self.hosted(holder).queue.chunks;
            chunks.truncate(chunks.len().saturating_sub(1));
            let bytes = chunks.bytes();
            self.reads.set_cached(holder, bytes);
        }
    }

    /// Fails what waits for a read. Locks stay, and the next fetch tries again.
    fn fail_reads(&mut self, host: &mut Host<'_>, id: QueueId, code: ErrorCode) {
        let hosted = self.hosted(id);
        hosted.has_demand = false;
        hosted.letters.postpone(host.now.mono);
        for number in hosted.waiting.clone() {
            self.fail_fetch(host, number, id.0, Some(code));
        }
        for (number, row) in std::mem::take(&mut self.hosted(id).starts) {
            self.complete_row(host, number, row, code);
        }
    }
}

impl Hosted {
    fn is_fetched(&self) -> bool {
        self.has_demand || !self.waiting.is_empty()
    }

    fn needs_start(&self) -> bool {
        !self.queue.is_started() && (self.is_fetched() || !self.starts.is_empty())
    }

    /// The visible offsets that a dead letter or a fetch needs next.
    fn wanted_offsets(&self, host: &Host<'_>, id: QueueId) -> Option<Range<i64>> {
        let replica = &host.replicas.expect_leader(id.0).replica;
        let visible = replica.start_offset().0..replica.visible_end(self.queue.config.isolation).0;
        let for_letter = self.letters.missing_record.map(|offset| self.queue.tracked_from(offset));
        let for_fetch = self.queue.next_read().filter(|_| self.is_fetched());
        for_letter.into_iter().chain(for_fetch).find(|offsets| visible.contains(&offsets.start))
    }

    fn plan_read(
        &mut self,
        host: &mut Host<'_>,
        id: QueueId,
        offsets: Range<i64>,
        chunk_bytes: usize,
    ) -> Result<ShareJob, ErrorCode> {
        let replica = &host.replicas.expect_leader(id.0).replica;
        let from = Offset(offsets.start);
        let visible_end = replica.visible_end(self.queue.config.isolation);
        let Some(end) = replica.intact_end(from, visible_end).ok().filter(|_| !replica.is_offline()) else {
            host.replicas.take_offline(id.0, host.out);
            return Err(ErrorCode::KafkaStorageError);
        };
        let wanted_bytes =
            if offsets.end < end.0 { replica.log.bytes_between(from, Offset(offsets.end)) } else { u64::MAX };

        host.replicas.set_nonblocking(self.cache_misses < CACHE_MISSES_MAX);
        let located = self.locate(host, id, from..end, wanted_bytes.min(chunk_bytes as u64));
        host.replicas.set_nonblocking(false);

        let misses = std::mem::take(&mut self.cache_misses);
        match located.map_err(io::Error::downcast::<CacheMiss>) {
            Ok(read) => Ok(ShareJob::Read(read)),
            Err(Ok(CacheMiss(slice))) => {
                self.cache_misses = misses + 1;
                Ok(ShareJob::Prefetch(*slice))
            }
            Err(Err(error)) => Err(host.replicas.handle_read_error(id.0, error, host.out)),
        }
    }

    /// `None` while the records are being downloaded.
    fn plan_tiered_read(
        &self,
        host: &mut Host<'_>,
        id: QueueId,
        source: &Source,
        from: i64,
        chunk_bytes: usize,
    ) -> Result<Option<ShareJob>, ErrorCode> {
        let isolation = self.queue.config.isolation;
        let end = host.replicas.expect_leader(id.0).replica.visible_end(isolation).0;
        let read = match host.replicas.cache_mut().read(host.now.mono, source, from..end, chunk_bytes as u64, true) {
            Ok(read) if !read.slices.is_empty() => read,
            Ok(_) | Err(Miss::Pending) => return Ok(None),
            Err(Miss::Failed) => return Err(ErrorCode::KafkaStorageError),
        };
        Ok(Some(ShareJob::Read(ChunkRead {
            offsets: from..read.end,
            slices: read.slices,
            aborted: if isolation == Isolation::ReadCommitted { read.aborted } else { Vec::new() },
            needs_index: self.queue.needs_index(),
        })))
    }

    fn locate(&self, host: &Host<'_>, id: QueueId, within: Range<Offset>, bytes_max: u64) -> io::Result<ChunkRead> {
        let log = &host.replicas.expect_leader(id.0).replica.log;
        let disk = host.replicas.log_disk();
        let read = match log.read(disk, within.start.max(log.start_offset()), within.end, bytes_max, true) {
            Ok(read) => read,
            Err(ReadError::OutOfRange { .. }) => unreachable!("only visible offsets are read"),
            Err(ReadError::Io(error)) => return Err(error),
        };

        let end = if read.slices.is_empty() { within.end } else { log.end_of(disk, &read)?.min(within.end) };
        let mut aborted = Vec::new();
        if self.queue.config.isolation == Isolation::ReadCommitted && !planted::is(Bug::ShareAbortedDelivered) {
            aborted.extend(log.aborted_between(within.start, end));
        }
        Ok(ChunkRead {
            offsets: within.start.0..end.0,
            slices: read.slices,
            aborted,
            needs_index: self.queue.needs_index(),
        })
    }

    /// Applies `share.auto.offset.reset`, or returns the job that is needed for it.
    fn plan_start(&mut self, host: &mut Host<'_>, id: QueueId) -> Result<Option<ShareJob>, ErrorCode> {
        let end = self.latest_start(host, id);
        let start = match self.queue.config.offset_reset {
            OffsetReset::Earliest => host.replicas.expect_leader(id.0).replica.start_offset(),
            OffsetReset::Latest => end,
            OffsetReset::ByDuration(age_ms) => {
                let timestamp = host.now.wall.0.saturating_sub(age_ms).max(0);
                match host.replicas.find_timestamp(host.now.mono, id.0, timestamp) {
                    Ok(Ok(TimestampAnswer::Search(search))) => return Ok(Some(ShareJob::FindStart(search, end))),
                    Ok(Ok(TimestampAnswer::NotFound)) => end,
                    Ok(Err(Miss::Pending)) => return Ok(None),
                    Ok(Err(Miss::Failed)) => return Err(ErrorCode::KafkaStorageError),
                    Err(error) => return Err(host.replicas.handle_read_error(id.0, error, host.out)),
                }
            }
        };

        self.queue.restart_at(start.min(end).0);
        Ok(None)
    }

    /// The highest offset at which the group may start.
    fn latest_start(&self, host: &Host<'_>, id: QueueId) -> Offset {
        let leader = host.replicas.expect_leader(id.0);
        let visible_end = leader.replica.visible_end(self.queue.config.isolation);
        let has_open_transaction = visible_end < leader.replica.high_watermark;

        // A new leader's high watermark may lag for long, and a subscription must not wait for that.
        let end = if has_open_transaction { visible_end } else { visible_end.max(leader.epoch_start()) };
        let owed = self.owed_after.and_then(|epoch| leader.replica.end_offset_for_epoch(epoch));
        owed.map_or(end, |(_, first_owed)| first_owed.min(end))
    }
}

impl Reads {
    pub fn forget(&mut self, id: QueueId) {
        self.in_line.remove(&id);
        self.set_cached(id, 0);
    }

    /// The size of the next read, which leaves space for two chunks of each active queue.
    fn chunk_bytes(&self) -> usize {
        let active = self.cached.len() + self.in_line.len() + 1;
        (CACHED_BYTES_MAX / 2 / active).clamp(CHUNK_BYTES_MIN, CHUNK_BYTES)
    }

    fn set_cached(&mut self, id: QueueId, bytes: usize) {
        if let Some(before) = self.cached.remove(&id) {
            self.cached_by_size.remove(&(before, id));
            self.cached_bytes -= before;
        }
        if bytes > 0 {
            self.cached.insert(id, bytes);
            self.cached_by_size.insert((bytes, id));
            self.cached_bytes += bytes;
        }
    }
}
