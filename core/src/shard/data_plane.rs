//! A shard's partitions together with what is built on them: the order in which each input reaches them.
//!
//! | part | responsibility | uses |
//! |---|---|---|
//! | [`partition`](crate::partition) | leading, following and durability | |
//! | [`coordinators`](crate::coordinators) | the group and transaction coordinators | the replicas |
//! | [`share`](crate::share) | the locks, acknowledgements and dead letters of share groups | the replicas |
//! | [`tiering`](crate::tiering) | uploads, local retention, and the deletion of objects | the replicas |
//! | [`restore_points`](crate::restore_points) | consistent cuts | the replicas, coordinators and tiering |
//!
//! The last four are the [`Subsystems`]. They see the partitions only as [`LocalReplicas`], and the partitions see them
//! only as [`Hooks`](crate::partition::Hooks).
//!
//! Invariant: between inputs, no woken fetch is left to evaluate, except followers' fetches, which wait for the next
//! timeout.

mod coordinators;
mod input;
mod restore_points;
mod rpcs;
mod share;
mod subsystems;
mod tiering;

use std::sync::Arc;

use highwater_controller::ControllerResponse;

pub(crate) use self::input::DataInput;
use self::subsystems::Subsystems;
use crate::disk::Disk;
use crate::group::GroupCoordinator;
use crate::ids::{JobId, Ticket};
use crate::measure::{Gauge, Measures};
use crate::message::{PartitionRequest, PartitionResponse};
use crate::metadata::Image;
use crate::outbox::{Halt, JobOutput, Outbox};
use crate::partition::{Caller, LocalReplicas, Partitions, PartitionsConfig, Scope, respond};
use crate::restore_points::RestorePoints;
use crate::share::SharePartitions;
use crate::time::{Instant, Now, Reason};
use crate::timeouts::earliest;
use crate::txn::TxnCoordinator;

/// Everything in a data shard that works on its logs.
pub(crate) struct DataPlane {
    pub(crate) partitions: Partitions,
    subsystems: Subsystems,
}

impl DataPlane {
    /// No log is opened before the first image. All random values derive from `seed`.
    ///
    /// # Errors
    /// The recovery points cannot be read.
    pub(crate) fn open(config: PartitionsConfig, disk: Box<dyn Disk>, seed: [u8; 32], now: Now) -> Result<Self, Halt> {
        let partitions = Partitions::open(config.clone(), disk, seed, now)?;
        Ok(Self { partitions, subsystems: Subsystems::new(config, seed, now.mono) })
    }

    /// Handles an input, and then responds to the waiting fetches that it has woken.
    pub(crate) fn handle(&mut self, now: Now, input: DataInput, out: &mut Outbox) {
        let Self { partitions, subsystems } = self;
        match input {
            DataInput::Request(from, ticket, request) => self.handle_request(now, (from, ticket), request, out),
            DataInput::GroupRequest(origin, id, ask) => self.handle_group_request(now, origin, id, ask, out),
            DataInput::TxnRequest(origin, id, call) => {
                subsystems.coordinators.handle_txn_request(now, origin, id, call, partitions, out);
            }

            DataInput::Fetched(leader, number, Some(response)) => {
                partitions.handle_fetched(now, leader, number, response, out);
            }
            DataInput::Fetched(leader, number, None) => partitions.handle_fetch_failed(now, leader, number),
            DataInput::RpcResponse(purpose, response) => self.handle_rpc_response(now, purpose, response, out),
            DataInput::ControllerResponse(ticket, response) => self.handle_controller(now, ticket, response, out),

            DataInput::Synced(token, result) => partitions.handle_synced(now, token, result, subsystems, out),
            DataInput::WalWritten(position, result) => {
                partitions.handle_wal_written(now, position, result, subsystems, out);
            }
            DataInput::JobDone(job, output) => self.handle_job(now, job, output, out),
            DataInput::Stored(id, result) => self.handle_stored(now, id, result, out),

            DataInput::Image(image) => self.adopt(now, &image, out),
            DataInput::LeaseExpired(is_expired) => partitions.handle_lease(now, is_expired),
            DataInput::Clock(node, wall) => partitions.record_clock(now, node, wall),
            DataInput::Leaps(leaps) => partitions.set_leaps(leaps),
            DataInput::SpaceLevel(level) => partitions.handle_space_level(now, level, out),
            DataInput::ReadsBucket(shard, is_reading) => partitions.cache_mut().handle_announcement(shard, is_reading),

            DataInput::Timeout => self.handle_timeout(now, out),
            DataInput::Stop => self.handle_stop(now, out),
        }

        // Handlers only mark fetches as woken, so that a fetch is evaluated once however many of its partitions change.
        self.partitions.respond_to_changed_watches(now, out);
    }

    /// When [`DataInput::Timeout`] is due next. With unsynced data that is at once, or shortly if more data is expected.
    pub(crate) fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        let Self { partitions, subsystems } = self;
        if partitions.is_stopped() {
            return None;
        }
        earliest(&[
            partitions.poll_timeout(),
            subsystems.coordinators.poll_timeout().filter(|_| !partitions.is_stopping()),
            subsystems.shares.poll_timeout(),
            subsystems.share_progress.poll_timeout().filter(|_| !partitions.is_stopping()),
            subsystems.share_starts.poll_timeout().filter(|_| !partitions.is_stopping()),
            subsystems.tiering.poll_timeout(partitions.cache()).filter(|_| partitions.is_ready()),
            subsystems.restore_points.poll_timeout(),
        ])
    }

    /// The data plane's share of the shard's metrics.
    pub(crate) fn measures(&self, now: Instant) -> Measures {
        let Self { partitions, subsystems } = self;
        let (group_partitions, groups) = subsystems.coordinators.known_groups().unzip();
        let mut measures = Measures {
            shares: subsystems.shares.measures(partitions),
            tiers: subsystems.tiering.measures(now, partitions),
            restore_point_age: subsystems.restore_points.age(now),
            groups,
            group_partitions,
            ..partitions.measures()
        };

        let problems = self.remote_status(now).map_or(0, |status| status.problems.len());
        measures.gauges.extend([(Gauge::RemoteProblems, problems)]);
        measures
    }

    /// Asserts the invariants of all parts, but only of the replicas in `scope`.
    pub(crate) fn check_within(&self, scope: Scope) {
        let is_led = |id| self.partitions.leader(id).is_some();
        self.subsystems.coordinators.check(is_led);
        self.subsystems.shares.check(is_led);
        self.partitions.check_within(scope);
    }

    fn handle_request(&mut self, now: Now, caller: Caller, request: PartitionRequest, out: &mut Outbox) {
        match request {
            PartitionRequest::Share(request) => self.handle_share_request(now, caller, *request, out),
            PartitionRequest::RestorePoint(step) => self.handle_point_step(now, caller, &step, out),
            PartitionRequest::DescribeLogDirs => respond(caller, self.describe_log_dirs(now.mono), out),
            PartitionRequest::DeleteRecords { .. } => {
                self.partitions.handle_request(now, caller, request, &mut self.subsystems, out);
                self.advance_tiering(now, out);
            }
            request => self.partitions.handle_request(now, caller, request, &mut self.subsystems, out),
        }
    }

    fn describe_log_dirs(&self, now: Instant) -> PartitionResponse {
        PartitionResponse::LogDirs {
            sizes: self.partitions.log_sizes(),
            remote: self.remote_status(now).map(Box::new),
            space: self.partitions.space(),
            blocked_letters: self.subsystems.shares.blocked_letters(),
        }
    }

    fn handle_controller(&mut self, now: Now, ticket: Ticket, response: ControllerResponse, out: &mut Outbox) {
        match response {
            ControllerResponse::AlterPartition(response) => {
                self.partitions.handle_isr_response(now, ticket, &response, &mut self.subsystems, out);
            }
            ControllerResponse::AlterRemoteStorage(_) => {
                self.subsystems.tiering.handle_controller(ticket);
                self.advance_tiering(now, out);
            }
            _ => unreachable!("the data plane sends the controller no other request"),
        }
    }

    fn handle_job(&mut self, now: Now, job: JobId, output: JobOutput, out: &mut Outbox) {
        let Self { partitions, subsystems } = self;
        match output {
            JobOutput::TransactionsLoaded(loaded) => {
                subsystems.coordinators.handle_loaded::<TxnCoordinator>(now, job, loaded, partitions, out);
            }
            JobOutput::GroupsLoaded(loaded) => {
                subsystems.coordinators.handle_loaded::<GroupCoordinator>(now, job, loaded, partitions, out);
            }
            JobOutput::Share(output) => {
                subsystems.with_shares(now, partitions, out, |shares, host| shares.handle_job(host, job, output));
            }
            JobOutput::Tier(output) => {
                subsystems.with_tiering(now, partitions, out, |tiering, host| tiering.handle_job(host, *output));
                self.advance_tiering(now, out);
            }
            JobOutput::PieceRead(read) => {
                self.with_restore_points(now, out, |points, host| points.handle_job(host, job, *read));
            }
            JobOutput::FoundTimestamp(_)
            | JobOutput::Prefetched
            | JobOutput::ScannedForRollback(_)
            | JobOutput::Compacted(_)
            | JobOutput::Scrubbed(_) => partitions.handle_job(now, job, output, out),
            JobOutput::CredentialsChecked(_) => unreachable!("authentication jobs belong to the gateway"),
        }
    }

    fn adopt(&mut self, now: Now, image: &Arc<Image>, out: &mut Outbox) {
        if let Err(halt) = self.partitions.adopt(now, image, &mut self.subsystems, out) {
            return out.halt(halt);
        }

        self.subsystems.tiering.follow_generation(&self.subsystems.config, image, out);
        self.with_restore_points(now, out, |points, host| points.adopt(host));
        self.advance_tiering(now, out);
        self.partitions.respond_to_deletions(now, out);
    }

    /// Runs everything that is due.
    fn handle_timeout(&mut self, now: Now, out: &mut Outbox) {
        let is_due = |timeout: Option<(Instant, Reason)>| timeout.is_some_and(|(due, _)| due <= now.mono);
        self.partitions.handle_timeout(now, &mut self.subsystems, out);

        self.run_coordinators(now, out);
        if is_due(self.subsystems.shares.poll_timeout()) {
            self.subsystems.with_shares(now, &mut self.partitions, out, SharePartitions::handle_timeout);
        }
        if is_due(self.subsystems.share_progress.poll_timeout()) && !self.partitions.is_stopping() {
            self.subsystems.share_progress.handle_timeout(now, self.subsystems.image.as_deref(), &mut self.partitions);
        }
        if is_due(self.subsystems.share_starts.poll_timeout()) && !self.partitions.is_stopping() {
            let Subsystems { share_starts, image, coordinators, .. } = &mut self.subsystems;
            share_starts.handle_timeout(now.mono, image.as_deref(), coordinators);
        }

        self.partitions.compact_and_scrub(now, out);
        if is_due(self.subsystems.tiering.poll_timeout(self.partitions.cache())) {
            self.advance_tiering(now, out);
        }
        if is_due(self.subsystems.restore_points.poll_timeout()) {
            self.with_restore_points(now, out, RestorePoints::handle_timeout);
        }

        // Syncs and followers' fetches come last, so that they cover what the steps above have appended.
        self.partitions.sync_and_replicate(now, out);
    }

    /// Fsyncs all logs and their recovery points, then halts with [`Halt::Stopped`].
    fn handle_stop(&mut self, now: Now, out: &mut Outbox) {
        let Self { partitions, subsystems } = self;
        partitions.begin_stop(now, subsystems, out);

        if !subsystems.shares.is_empty() {
            subsystems.with_shares(now, partitions, out, SharePartitions::stop);
        }
        subsystems.coordinators.stop(out);
        self.with_restore_points(now, out, |points, _| points.stop());

        self.partitions.maybe_finish_stop(now, out);
    }
}
