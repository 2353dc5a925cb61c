//! The inputs of [`Partitions`], grouped by their source.
//!
//! The parts of a shard do not own each other. Each handler here calls the parts that its input concerns, in order, and
//! lends each of them what it needs. This file has the entry point, and the steps that several handlers share.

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

use super::cleaning::Compaction;
use super::commit::CommitPath;
use super::coordinators::{Host, HostedCoordinators};
use super::requests::{Reader, Watches};
use super::{Partitions, PartitionsInput};
use crate::ids::PartitionId;
use crate::outbox::Outbox;
use crate::time::Now;

impl Partitions {
    /// Handles an input, and then responds to the waiting fetches that it has woken.
    pub fn handle(&mut self, now: Now, input: PartitionsInput, out: &mut Outbox) {
        match input {
            PartitionsInput::Request(from, ticket, request) => self.handle_request(now, from, ticket, request, out),
            PartitionsInput::GroupRequest(origin, id, ask) => self.handle_group_request(now, origin, id, ask, out),
            PartitionsInput::TxnRequest(origin, id, call) => self.handle_txn_request(now, origin, id, call, out),

            PartitionsInput::Fetched(leader, number, Some(response)) => {
                self.handle_fetched(now, leader, number, response, out);
            }
            PartitionsInput::Fetched(leader, number, None) => self.handle_fetch_failed(now, leader, number),
            PartitionsInput::RpcResponse(purpose, response) => self.handle_rpc_response(now, purpose, response, out),
            PartitionsInput::ControllerResponse(ticket, response) => self.handle_controller(now, ticket, response, out),

            PartitionsInput::Synced(token, result) => self.handle_synced(now, token, result, out),
            PartitionsInput::WalWritten(position, result) => self.handle_wal_written(now, position, result, out),
            PartitionsInput::JobDone(job, output) => self.handle_job(now, job, output, out),
            PartitionsInput::Stored(id, result) => self.handle_stored(now, id, result, out),

            PartitionsInput::Image(image) => self.adopt(now, &image, out),
            PartitionsInput::LeaseExpired(is_expired) => self.handle_lease(now, is_expired),
            PartitionsInput::SpaceLevel(level) => self.handle_space_level(now, level, out),
            PartitionsInput::ReadsBucket(shard, is_reading) => self.handle_bucket_reader(shard, is_reading),

            PartitionsInput::Timeout => self.handle_timeout(now, out),
            PartitionsInput::Stop => self.handle_stop(now, out),
        }

        // Handlers only mark fetches as woken, so that a fetch is evaluated once however many of its partitions change.
        self.respond_to_changed_watches(now, out);
    }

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

    fn respond_to_changed_watches(&mut self, now: Now, out: &mut Outbox) {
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
