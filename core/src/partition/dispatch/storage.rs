//! Completions of fsyncs, WAL writes and background jobs.

use std::io;

use crate::controller::page_cache;
use crate::disk::{SyncPostponed, TailSlot};
use crate::event::Event;
use crate::ids::{JobId, PartitionId, SyncToken};
use crate::log::Log;
use crate::outbox::{JobOutput, Outbox};
use crate::partition::durability::Removal;
use crate::partition::{Hooks, Partitions, Readiness, cannot_reserve, halt_of};
use crate::time::Now;
use crate::wal;

impl Partitions {
    /// Handles the completion of an fsync.
    pub(crate) fn handle_synced(
        &mut self,
        now: Now,
        token: SyncToken,
        result: io::Result<()>,
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) {
        if SyncPostponed::matches(&result) {
            if let Err(error) = self.replicas.disk.postpone_sync(now.mono, token) {
                out.halt(cannot_reserve(error));
            }
            return;
        }

        self.replication.fetchers_mut().note_synced();
        if let Err(error) = result {
            return self.halt_on_write_failure("cannot sync", "the data directory", error, out);
        }
        if let Some(slot) = TailSlot::of(token) {
            return self.handle_tails_synced(now, slot, hooks, out);
        }

        // The leader's own synced offset limits the high watermark, so a sync can commit records.
        let done = self.durability.complete_sync(now.mono, token, &mut self.replicas);
        for (id, offset) in done.reached {
            self.durability.mark_synced(id, offset, &mut self.replicas);
            if self.replicas.leaders.contains_key(&id) {
                self.advance_leader(now, id, hooks, out);
            }
        }
        self.durability.wal_mut().note_progress(now.mono, &self.replicas);

        self.durability.handle_synced(token, &mut self.replicas, out);
        self.apply_truncations(now, hooks, out);
        self.open_next_portion(now, hooks, out);

        for caller in done.waiters {
            self.requests.deletions.mark_synced(caller);
        }
        self.respond_to_deletions(now, out);

        let is_ready = self.readiness == Readiness::Ready;
        self.compaction().handle_synced(now, is_ready, out);
        self.maybe_become_ready(out);
        self.maybe_finish_stop(now, out);
    }

    fn handle_tails_synced(&mut self, now: Now, slot: TailSlot, hooks: &mut dyn Hooks, out: &mut Outbox) {
        for id in self.durability.complete_tail_sync(now.mono, slot, &mut self.replicas) {
            if self.replicas.leaders.contains_key(&id) {
                self.advance_leader(now, id, hooks, out);
            }
        }

        self.open_next_portion(now, hooks, out);
        self.respond_to_deletions(now, out);
        self.maybe_become_ready(out);
        self.maybe_finish_stop(now, out);
    }

    /// Handles the completion of the WAL write at `position`.
    pub(crate) fn handle_wal_written(
        &mut self,
        now: Now,
        position: u64,
        result: io::Result<()>,
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) {
        match result {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                return self.durability.wal_mut().abandon_write(position, &mut self.replicas, out);
            }
            Err(error) => return self.halt_on_write_failure("cannot write to", wal::DIRECTORY, error, out),
        }

        for (id, tail) in self.durability.wal_mut().complete_write(now.mono, position) {
            self.durability.wal_mut().mark_written(id, &tail, &mut self.replicas);
            if self.replicas.leaders.contains_key(&id) {
                self.advance_leader(now, id, hooks, out);
            }
        }
        self.durability.wal_mut().note_progress(now.mono, &self.replicas);
        self.durability.wal_mut().maybe_remove_marker(&mut self.replicas, out);
        self.replication.fetchers_mut().note_synced();

        // A truncation may have waited for this write to release its log from the WAL.
        self.apply_truncations(now, hooks, out);
        self.respond_to_deletions(now, out);
        self.maybe_finish_stop(now, out);
    }

    /// Handles the result of a background job.
    pub(crate) fn handle_job(&mut self, now: Now, job: JobId, output: JobOutput, out: &mut Outbox) {
        match output {
            JobOutput::FoundTimestamp(found) => {
                self.requests.searches.handle_found(now.mono, job, found, &mut self.replicas, &mut self.jobs, out)
            }
            JobOutput::Prefetched => self.watches().1.handle_prefetched(now, job, out),
            JobOutput::ScannedForRollback(point) => {
                if let Some(id) = self.durability.truncations_mut().handle_scanned(job, point, &mut self.replicas) {
                    self.replication.fetchers_mut().resume(id);
                }
            }
            JobOutput::Compacted(done) => self.compaction().handle_step(now, job, done, out),
            JobOutput::Scrubbed(done) => {
                self.scrubber.handle_step(
                    now.mono,
                    (job, done),
                    &mut self.replicas,
                    self.durability.truncations(),
                    out,
                );
            }
            JobOutput::TransactionsLoaded(_)
            | JobOutput::GroupsLoaded(_)
            | JobOutput::Share(_)
            | JobOutput::Tier(_)
            | JobOutput::PieceRead(_)
            | JobOutput::CredentialsChecked(_) => unreachable!("the partitions start no such job"),
        }
    }

    /// After a failed write or fsync, the page cache may differ from the disk, so the next start must not trust it.
    fn halt_on_write_failure(&mut self, action: &'static str, path: &str, error: io::Error, out: &mut Outbox) {
        page_cache::distrust(&mut self.replicas.disk);
        out.halt(halt_of(action, path, error));
    }

    /// Closes a log and begins its removal.
    pub(super) fn remove_log(&mut self, id: PartitionId, log: Log, out: &mut Outbox) {
        self.cleaning.stop_compaction_of(id, &mut self.replicas, out);
        self.scrubber.forget(id, &mut self.replicas);
        let path = log.dir().clone();
        log.close(&mut self.replicas.disk);
        self.durability.truncations_mut().retire_directory(id, &path, &mut self.replicas, out);
    }

    /// Opens the next portion of the logs that a starting shard has deferred, once the previous one is synced.
    fn open_next_portion(&mut self, now: Now, hooks: &mut dyn Hooks, out: &mut Outbox) {
        let is_due = self.readiness == Readiness::Recovered && self.replicas.syncs.is_idle();
        if !is_due || !self.durability.portions_mut().begin_next() {
            return;
        }
        while let Some(id) = self.durability.portions_mut().take_next() {
            if let Some(assignment) = self.replicas.unopened.remove(&id) {
                self.open_partition(now, id, assignment, hooks, out);
            }
        }
    }

    /// Carries out the truncations and removals whose preparation is durable.
    fn apply_truncations(&mut self, now: Now, hooks: &mut dyn Hooks, out: &mut Outbox) {
        let prepared = self.durability.take_prepared(&self.replicas);
        for (id, truncation) in prepared.truncations {
            if truncation.apply(id, &mut self.replicas, out) {
                let replica = self.replicas.get_mut(id).expect("it was just truncated");
                self.requests.watches.mark_changed(&replica.watchers);
                self.replication.fetchers_mut().resume(id);
            } else {
                self.replication.fetchers_mut().back_off(now.mono, id);
            }
        }

        for (id, removal) in prepared.removals {
            self.finish_removal(now, id, removal, hooks, out);
        }
    }

    fn finish_removal(&mut self, now: Now, id: PartitionId, removal: Removal, hooks: &mut dyn Hooks, out: &mut Outbox) {
        if !self.durability.finish_removal(id, &removal, &mut self.replicas, out) {
            return;
        }

        let Some((assignment, start)) = removal.into_replacement() else { return };
        let topic = assignment.state.topic.to_string();
        self.open_partition_at(now, id, assignment, &start.clone().unwrap_or_default(), hooks, out);
        if let Some(start) = start {
            out.events.push(Event::ReplicaStartedOver { partition: id, topic, at: start.offset });
        }
    }
}
