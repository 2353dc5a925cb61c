//! The I/O threads: a shard's full syncs and each of its tail syncs and WAL writes complete independently.

use std::io;

use highwater_core::Input;
use highwater_core::disk::{SyncPostponed, TailSlot};
use highwater_core::ids::{ShardId, SyncToken};
use highwater_core::outbox::{Overwrite, SyncRequest};

use super::{Event, Inside, Simulation};
use crate::faults::Trigger;

/// The token of a WAL write on the timeline, which no sync uses.
fn wal_token(position: u64) -> SyncToken {
    SyncToken(u64::MAX / 2 + position)
}

impl Simulation {
    /// Puts a sync at the end of its shard's lane, or begins a tail sync.
    pub(super) fn submit_sync(&mut self, index: usize, shard: ShardId, request: &SyncRequest) {
        let broker = &mut self.brokers[index];
        self.trace.event(self.queue.now(), "sync", request.token.0);
        let Some(process) = &mut broker.process else { return };
        self.trace.record(|recorder| recorder.sync_begins(self.queue.now(), index, (shard, request.token)));
        let hosted = process.shard(shard);
        if let Some(slot) = TailSlot::of(request.token) {
            let scope = hosted.postponed_tails.remove(&slot).unwrap_or_else(|| broker.disk.submit(&request.files, &[]));
            let bytes = broker.disk.bytes_to_write(&scope);
            assert!(hosted.tail_syncs.insert(slot, scope).is_none(), "a slot has one tail sync at a time");
            if hosted.tail_syncs.len() > 1 {
                self.outcome.branch("tail syncs overlapped");
            }
            self.transfer(index, shard, bytes, Inside::TailSyncEnds(slot));
        } else if hosted.submit(&broker.disk, request) {
            self.begin_sync(index, shard);
        }
        self.maybe_trigger_in_recovery(index);
    }

    /// The first sync of a lane ends, unless the disk hangs.
    pub(super) fn sync_ends(&mut self, index: usize, shard: ShardId) {
        if self.maybe_hang(index, shard, Inside::SyncEnds) {
            return;
        }
        let broker = &mut self.brokers[index];
        self.crash_copies.judge(self.queue.now(), index, shard, broker, &mut self.oracle, &mut self.outcome);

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
    pub(super) fn tail_sync_ends(&mut self, index: usize, shard: ShardId, slot: TailSlot) {
        if self.maybe_hang(index, shard, Inside::TailSyncEnds(slot)) {
            return;
        }
        let broker = &mut self.brokers[index];
        self.crash_copies.judge(self.queue.now(), index, shard, broker, &mut self.oracle, &mut self.outcome);

        let Some(process) = &mut broker.process else { return };
        process.note_disk_progress();
        let hosted = process.shard(shard);
        if !hosted.lane.is_empty() {
            self.outcome.branch("tail sync overtook a full sync");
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
            self.outcome.branch("sync postponed for lack of space");
        }
        let is_ok = result.is_ok();
        self.trace.event(self.queue.now(), if is_ok { "synced" } else { "sync failed" }, token.0);
        self.trace.record(|recorder| recorder.sync_ends(self.queue.now(), index, (shard, token), is_ok));
        self.push_input(index, shard, Input::Synced { token, result });
    }

    /// A shard writes ahead.
    pub(super) fn begin_wal_write(&mut self, index: usize, shard: ShardId, write: &Overwrite) {
        let position = write.position;
        let broker = &mut self.brokers[index];
        self.trace.event(self.queue.now(), "round", write.position);
        let Some(process) = &mut broker.process else { return };
        self.trace.record(|recorder| recorder.sync_begins(self.queue.now(), index, (shard, wal_token(position))));
        let before = process.shard(shard).wal_writes.insert(position, broker.disk.begin_overwrite(write));
        assert!(before.is_none(), "WAL writes in flight share no block");
        broker.wal_writes.begin(shard, write, self.queue.now());
        self.transfer(index, shard, write.bytes.len() as u64, Inside::WalWriteEnds { position });
        self.maybe_trigger_fault(Trigger::WritesWal, index);
    }

    /// A WAL write completes, unless the disk hangs.
    pub(super) fn wal_write_ends(&mut self, index: usize, shard: ShardId, position: u64) {
        if self.maybe_hang(index, shard, Inside::WalWriteEnds { position }) {
            return;
        }
        let broker = &mut self.brokers[index];
        let Some(process) = &mut broker.process else { return };
        process.note_disk_progress();
        let scope = process.shard(shard).wal_writes.remove(&position).expect("a WAL write that ends has begun");
        let reserved = broker.disk.reserve_for_overwrite();
        if reserved.is_err() {
            self.outcome.branch("WAL write failed for lack of space");
        }
        let result = reserved.and_then(|()| broker.disk.complete(&scope));
        let is_ok = result.is_ok();
        if is_ok && !broker.wal_writes.complete(shard, position) {
            self.outcome.branch("WAL write overtook another");
        }
        self.trace.event(self.queue.now(), if is_ok { "written ahead" } else { "round failed" }, shard.0.into());
        self.trace.record(|recorder| recorder.sync_ends(self.queue.now(), index, (shard, wal_token(position)), is_ok));
        self.push_input(index, shard, Input::WalWritten(position, result));
    }

    /// Puts `what` off for as long as the disk hangs; false if it does not.
    fn maybe_hang(&mut self, index: usize, shard: ShardId, what: Inside) -> bool {
        let broker = &self.brokers[index];
        let Some(until) = broker.pace.hangs_until(self.queue.now()) else { return false };
        self.queue.schedule(until, Event::Inside { broker: index, incarnation: broker.incarnation, shard, what });
        true
    }

    /// Begins the first sync of a lane.
    fn begin_sync(&mut self, index: usize, shard: ShardId) {
        let broker = &mut self.brokers[index];
        let Some(process) = &mut broker.process else { return };
        let (_, scope) = process.shard(shard).lane.front().expect("a sync that begins was submitted");
        let bytes = broker.disk.bytes_to_write(scope);
        self.transfer(index, shard, bytes, Inside::SyncEnds);
    }

    /// Writes bytes at the disk's rate, which all threads share. `then` follows after the latency of a sync.
    fn transfer(&mut self, index: usize, shard: ShardId, mut bytes: u64, then: Inside) {
        let now = self.queue.now();
        let broker = &mut self.brokers[index];
        let Some(rate) = broker.limits.disk_bytes_per_s.filter(|_| bytes > 0) else {
            return self.wait_for_medium(index, shard, then);
        };
        if broker.pace.is_busy(now) {
            self.outcome.branch("limit reached: disk rate");
        }
        let at = broker.pace.write_portion(&mut bytes, rate, now);
        let what = Inside::PortionWritten { bytes_left: bytes, then: Box::new(then) };
        self.queue.schedule(at, Event::Inside { broker: index, incarnation: broker.incarnation, shard, what });
    }

    /// Continues a transfer. On a hung disk it shows no progress, and its end is put off.
    pub(super) fn portion_written(&mut self, index: usize, shard: ShardId, bytes_left: u64, then: Inside) {
        let broker = &mut self.brokers[index];
        if let Some(process) = &mut broker.process
            && broker.pace.hangs_until(self.queue.now()).is_none()
        {
            process.note_disk_progress();
        }
        self.transfer(index, shard, bytes_left, then);
    }

    fn wait_for_medium(&mut self, index: usize, shard: ShardId, what: Inside) {
        let broker = &self.brokers[index];
        let at = self.queue.now() + self.options.sync.pick(&mut self.process_rng) * broker.sync_slowness;
        self.queue.schedule(at, Event::Inside { broker: index, incarnation: broker.incarnation, shard, what });
    }
}
