//! The inputs of [`Partitions`], grouped by their source.
//!
//! The parts do not own each other. Each handler here calls the parts that its input concerns, in order, and lends each
//! of them what it needs. This file has the steps that several handlers share.

mod metadata;
mod replication;
mod requests;
mod space;
mod storage;
mod tiered;
mod transactions;

use std::sync::Arc;

use super::cleaning::Compaction;
use super::commit::CommitPath;
use super::replicas::Replicas;
use super::requests::{Reader, Watches};
use super::{Hooks, LocalReplicas, Partitions};
use crate::ids::PartitionId;
use crate::leaps::Leaps;
use crate::outbox::Outbox;
use crate::time::Now;

impl Partitions {
    /// Advances a leader's high watermark, and releases everything that waited for it.
    fn advance_leader(&mut self, now: Now, id: PartitionId, hooks: &mut dyn Hooks, out: &mut Outbox) {
        let (mut commit, replicas) = self.commit_path();
        commit.advance(now, id, replicas, out);
        hooks.handle_commit(now, id, self, out);
        self.requests.confirmations.release(id, &self.replicas, out);
    }

    /// Starts to commit `bytes` that a leader has appended.
    fn after_append(&mut self, now: Now, id: PartitionId, bytes: usize, hooks: &mut dyn Hooks, out: &mut Outbox) {
        if self.begin_commit(now, id, bytes as u64, out) {
            hooks.handle_commit(now, id, self, out);
        }
    }

    /// Has retention ignore these leaps of the clock.
    pub(crate) fn set_leaps(&mut self, leaps: Arc<Leaps>) {
        self.cleaning.set_leaps(leaps);
    }

    /// Deletes the segments that a log no longer needs.
    pub(crate) fn apply_retention(&mut self, now: Now, id: PartitionId, out: &mut Outbox) {
        self.cleaning.apply_retention(now, id, self.image.as_deref(), &mut self.replicas, out);
    }

    /// Evaluates the fetches that were marked as woken. Must follow every input.
    pub(crate) fn respond_to_changed_watches(&mut self, now: Now, out: &mut Outbox) {
        let (watches, mut reader) = self.watches();
        watches.respond_to_changed(now, &mut reader, out);
    }

    /// Responds to the DeleteRecords requests that are complete.
    pub(crate) fn respond_to_deletions(&mut self, now: Now, out: &mut Outbox) {
        self.requests.deletions.respond_to_finished(now.mono, self.image.as_deref(), &self.replicas, out);
    }

    /// The path from an append to its commit, and the replicas that it works on.
    pub(super) fn commit_path(&mut self) -> (CommitPath<'_>, &mut Replicas) {
        let Self { replicas, durability, requests, .. } = self;
        (CommitPath::new(durability.wal_mut(), &mut requests.watches, &mut requests.produces), replicas)
    }

    /// The waiting fetches, and the reader that serves them.
    fn watches(&mut self) -> (&mut Watches, Reader<'_>) {
        let Self { requests, image, replicas, replication, traffic, jobs, .. } = self;
        (
            &mut requests.watches,
            Reader::new(
                image.as_deref(),
                replicas,
                replication.throttles_mut(),
                traffic,
                &mut requests.cold_reads,
                jobs,
            ),
        )
    }

    pub(super) fn compaction(&mut self) -> Compaction<'_> {
        self.cleaning.compaction(&mut self.replicas, self.durability.truncations(), &mut self.jobs)
    }
}
