//! The inputs of [`Partitions`], grouped by their source.
//!
//! The parts of a shard do not own each other. Each handler here calls the parts that its input concerns, in order, and
//! lends each of them what it needs. This file has the steps that several handlers share.

mod metadata;
mod replication;
mod requests;
mod restore_points;
mod rpcs;
mod share;
mod space;
mod storage;
mod tiering;
mod transactions;

use super::Partitions;
use super::cleaning::Compaction;
use super::commit::CommitPath;
use super::coordinators::{Host, HostedCoordinators};
use super::requests::{Reader, Watches};
use crate::ids::PartitionId;
use crate::outbox::Outbox;
use crate::time::Now;

impl Partitions {
    /// Advances a leader's high watermark, and releases everything that waited for it.
    fn advance_leader(&mut self, now: Now, id: PartitionId, out: &mut Outbox) {
        let (coordinators, mut host) = self.coordinators();
        host.commit.advance(now, id, host.replicas, out);
        coordinators.handle_commit(now, id, &mut host, out);
        self.requests.confirmations.release(id, &self.replicas, out);
        self.shares.note_progress(id);
    }

    /// Starts to commit `bytes` that a leader has appended.
    fn after_append(&mut self, now: Now, id: PartitionId, bytes: usize, out: &mut Outbox) {
        let (coordinators, mut host) = self.coordinators();
        if host.commit.after_append(now, id, bytes as u64, host.replicas, out) {
            coordinators.handle_commit(now, id, &mut host, out);
            self.shares.note_progress(id);
        }
    }

    fn apply_retention(&mut self, now: Now, id: PartitionId, out: &mut Outbox) {
        self.cleaning.apply_retention(now, id, self.image.as_deref(), &mut self.replicas, out);
    }

    pub(super) fn respond_to_changed_watches(&mut self, now: Now, out: &mut Outbox) {
        let (watches, mut reader) = self.watches();
        watches.respond_to_changed(now, &mut reader, out);
    }

    pub(super) fn respond_to_deletions(&mut self, now: Now, out: &mut Outbox) {
        self.requests.deletions.respond_to_finished(now.mono, self.image.as_deref(), &self.replicas, out);
    }

    /// The coordinators, and what they borrow.
    fn coordinators(&mut self) -> (&mut HostedCoordinators, Host<'_>) {
        let Self { coordinators, replicas, durability, requests, cleaning, jobs, .. } = self;
        let commit = CommitPath::new(durability.wal_mut(), &mut requests.watches, &mut requests.produces);
        (coordinators, Host { replicas, commit, clocks: cleaning.clocks_mut(), jobs })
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
