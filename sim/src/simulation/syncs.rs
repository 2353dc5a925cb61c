//! The I/O threads: a shard's full syncs and each of its tail syncs and WAL writes complete independently.

use std::io;

use highwater_core::Input;
use highwater_core::disk::{SyncPostponed, TailSlot};
use highwater_core::ids::{ShardId, SyncToken};
use highwater_core::outbox::{Overwrite, SyncRequest};

use super::checks::crash_copies::CrashCopies;
use super::triggered_faults::TriggeredFaults;
use super::{Environment, Event, Inside};
use crate::faults::Trigger;

/// The token of a WAL write on the timeline, which no sync uses.
fn wal_token(position: u64) -> SyncToken {
    SyncToken(u64::MAX / 2 + position)
}

/// Performs syncs and WAL writes. Those in flight are kept with their shard, and so end with its process.
pub(super) struct IoThreads<'a> {
    pub env: &'a mut Environment,
    pub crash_copies: &'a mut CrashCopies,
    pub triggers: &'a mut TriggeredFaults,
}

impl IoThreads<'_> {
    /// Puts a sync at the end of its shard's lane, or begins a tail sync.
    pub fn submit_sync(&mut self, index: usize, shard: ShardId, request: &SyncRequest) {
        let broker = &mut self.env.brokers[index];
        self.env.trace.event(self.env.queue.now(), "sync", request.token.0);
        let Some(process) = &mut broker.process else { return };
        self.env.trace.record(|recorder| recorder.sync_begins(self.env.queue.now(), index, (shard, request.token)));
        let hosted = process.shard(shard);
        if let Some(slot) = TailSlot::of(request.token) {
            let scope = hosted.postponed_tails.remove(&slot).unwrap_or_else(|| broker.disk.submit(&request.files, &[]));
            let bytes = broker.disk.bytes_to_write(&scope);
            assert!(hosted.tail_syncs.insert(slot, scope).is_none(), "a slot has one tail sync at a time");
            if hosted.tail_syncs.len() > 1 {
                self.env.outcome.branch("tail syncs overlapped");
            }
            self.transfer(index, shard, bytes, Inside::TailSyncEnds(slot));
        } else if hosted.submit(&broker.disk, request) {
            self.begin_sync(index, shard);
        }
        self.triggers.maybe_trigger_in_recovery(self.env, index);
    }

    /// The first sync of a lane ends, unless the disk hangs.
    pub fn sync_ends(&mut self, index: usize, shard: ShardId) {
        if self.maybe_hang(index, shard, Inside::SyncEnds) {
            return;
        }
        let broker = &mut self.env.brokers[index];
        let now = self.env.queue.now();
        self.crash_copies.judge(now, index, shard, broker, &mut self.env.oracle, &mut self.env.outcome);

        let Some(process) = &mut broker.process else { return };
        process.note_disk_progress();
        let lane = &mut process.shard(shard).lane;
        let (token, scope) = lane.pop_front().expect("a sync that ends has begun");
        let next = !lane.is_empty();
        let result = broker.disk.reserve_for_sync(&scope).and_then(|()| broker.disk.complete(&scope));
        if SyncPostponed::matches(&result) {
            process.shard(shard).postponed = Some(scope);
        }
        self.report_sync(index, shard, token, result);
        if next {
            self.begin_sync(index, shard);
        }
    }

    /// A tail sync ends, unless the disk hangs.
    pub fn tail_sync_ends(&mut self, index: usize, shard: ShardId, slot: TailSlot) {
        if self.maybe_hang(index, shard, Inside::TailSyncEnds(slot)) {
            return;
        }
        let broker = &mut self.env.brokers[index];
        let now = self.env.queue.now();
        self.crash_copies.judge(now, index, shard, broker, &mut self.env.oracle, &mut self.env.outcome);

        let Some(process) = &mut broker.process else { return };
        process.note_disk_progress();
        let hosted = process.shard(shard);
        if !hosted.lane.is_empty() {
            self.env.outcome.branch("tail sync overtook a full sync");
        }

        let scope = hosted.tail_syncs.remove(&slot).expect("a sync that ends has begun");
        let result = broker.disk.reserve_for_sync(&scope).and_then(|()| broker.disk.complete(&scope));
        if SyncPostponed::matches(&result) {
            hosted.postponed_tails.insert(slot, scope);
        }
        self.report_sync(index, shard, slot.token(), result);
    }

    fn report_sync(&mut self, index: usize, shard: ShardId, token: SyncToken, result: io::Result<()>) {
        if SyncPostponed::matches(&result) {
            self.env.outcome.branch("sync postponed for lack of space");
        }
        let is_ok = result.is_ok();
        self.env.trace.event(self.env.queue.now(), if is_ok { "synced" } else { "sync failed" }, token.0);
        self.env.trace.record(|recorder| recorder.sync_ends(self.env.queue.now(), index, (shard, token), is_ok));
        self.env.push_input(index, shard, Input::Synced { token, result });
    }

    /// A shard writes ahead.
    pub fn begin_wal_write(&mut self, index: usize, shard: ShardId, write: &Overwrite) {
        let position = write.position;
        let broker = &mut self.env.brokers[index];
        self.env.trace.event(self.env.queue.now(), "round", write.position);
        let Some(process) = &mut broker.process else { return };
        self.env
            .trace
            .record(|recorder| recorder.sync_begins(self.env.queue.now(), index, (shard, wal_token(position))));
        let before = process.shard(shard).wal_writes.insert(position, broker.disk.begin_overwrite(write));
        assert!(before.is_none(), "WAL writes in flight share no block");
        broker.wal_writes.begin(shard, write, self.env.queue.now());
        self.transfer(index, shard, write.bytes.len() as u64, Inside::WalWriteEnds { position });
        self.triggers.maybe_trigger_fault(self.env, Trigger::WritesWal, index);
    }

    /// A WAL write completes, unless the disk hangs.
    pub fn wal_write_ends(&mut self, index: usize, shard: ShardId, position: u64) {
        if self.maybe_hang(index, shard, Inside::WalWriteEnds { position }) {
            return;
        }
        let broker = &mut self.env.brokers[index];
        let Some(process) = &mut broker.process else { return };
        process.note_disk_progress();
        let scope = process.shard(shard).wal_writes.remove(&position).expect("a WAL write that ends has begun");
        let reserved = broker.disk.reserve_for_overwrite();
        if reserved.is_err() {
            self.env.outcome.branch("WAL write failed for lack of space");
        }
        let result = reserved.and_then(|()| broker.disk.complete(&scope));
        let is_ok = result.is_ok();
        if is_ok && !broker.wal_writes.complete(shard, position) {
            self.env.outcome.branch("WAL write overtook another");
        }
        self.env.trace.event(
            self.env.queue.now(),
            if is_ok { "written ahead" } else { "round failed" },
            shard.0.into(),
        );
        self.env
            .trace
            .record(|recorder| recorder.sync_ends(self.env.queue.now(), index, (shard, wal_token(position)), is_ok));
        self.env.push_input(index, shard, Input::WalWritten(position, result));
    }

    /// Puts `what` off for as long as the disk hangs; false if it does not.
    fn maybe_hang(&mut self, index: usize, shard: ShardId, what: Inside) -> bool {
        let broker = &self.env.brokers[index];
        let Some(until) = broker.pace.hangs_until(self.env.queue.now()) else { return false };
        self.env.queue.schedule(until, Event::Inside { broker: index, incarnation: broker.incarnation, shard, what });
        true
    }

    /// Begins the first sync of a lane.
    fn begin_sync(&mut self, index: usize, shard: ShardId) {
        let broker = &mut self.env.brokers[index];
        let Some(process) = &mut broker.process else { return };
        let (_, scope) = process.shard(shard).lane.front().expect("a sync that begins was submitted");
        let bytes = broker.disk.bytes_to_write(scope);
        self.transfer(index, shard, bytes, Inside::SyncEnds);
    }

    /// Writes bytes at the disk's rate, which all threads share. `then` follows after the latency of a sync.
    fn transfer(&mut self, index: usize, shard: ShardId, mut bytes: u64, then: Inside) {
        let now = self.env.queue.now();
        let broker = &mut self.env.brokers[index];
        let Some(rate) = broker.limits.disk_bytes_per_s.filter(|_| bytes > 0) else {
            return self.wait_for_medium(index, shard, then);
        };
        if broker.pace.is_busy(now) {
            self.env.outcome.branch("limit reached: disk rate");
        }
        let at = broker.pace.write_portion(&mut bytes, rate, now);
        let what = Inside::PortionWritten { bytes_left: bytes, then: Box::new(then) };
        self.env.queue.schedule(at, Event::Inside { broker: index, incarnation: broker.incarnation, shard, what });
    }

    /// Continues a transfer. On a hung disk it shows no progress, and its end is put off.
    pub fn portion_written(&mut self, index: usize, shard: ShardId, bytes_left: u64, then: Inside) {
        let broker = &mut self.env.brokers[index];
        if let Some(process) = &mut broker.process
            && broker.pace.hangs_until(self.env.queue.now()).is_none()
        {
            process.note_disk_progress();
        }
        self.transfer(index, shard, bytes_left, then);
    }

    fn wait_for_medium(&mut self, index: usize, shard: ShardId, what: Inside) {
        let broker = &self.env.brokers[index];
        let at = self.env.queue.now() + self.env.options.sync.pick(&mut self.env.process_rng) * broker.sync_slowness;
        self.env.queue.schedule(at, Event::Inside { broker: index, incarnation: broker.incarnation, shard, what });
    }
}
