//! All that coordinators, share partitions, tiering and restore points may do with a shard's replicas.

use std::io;

use bytes::Bytes;
use highwater_wire::ErrorCode;

use super::leader::{AppendRejection, Leader, LeadershipCheck};
use super::replica::Replica;
use super::{Partitions, Readiness};
use crate::disk::Disk;
use crate::disk::reserve::DiskWithReserve;
use crate::disk::space::{Purpose, SpaceReport};
use crate::event::Event;
use crate::ids::{JobId, Offset, PartitionId};
use crate::leaps::Leaps;
use crate::log::{DeleteRecordsError, TimestampAnswer};
use crate::outbox::{Job, Outbox};
use crate::remote::cache::{Cache, Miss};
use crate::replicated::{AppendFailure, MachineLog, Refusal};
use crate::time::{Instant, Now};

/// A shard's replicas, as their users see them.
///
/// A [`Leader`] or a [`Replica`] is lent only for reading. Every change is a method here, so the invariants of
/// replication and durability are upheld within `partition`. No method calls a [hook](super::Hooks).
pub(crate) trait LocalReplicas {
    /// A partition's replica, leader or follower.
    fn replica(&self, id: PartitionId) -> Option<&Replica>;

    /// A partition's leader, if it is here.
    fn leader(&self, id: PartitionId) -> Option<&Leader>;

    /// The leader of a partition that must be led here.
    fn expect_leader(&self, id: PartitionId) -> &Leader {
        self.leader(id).expect("what depends on a leader ends with its leadership")
    }

    /// The leader for a client's request.
    ///
    /// # Errors
    /// The partition is not led here, or its leader is [unconfirmed](crate::unconfirmed).
    fn serving_leader(&self, id: PartitionId) -> Result<&Leader, ErrorCode>;

    /// Begins to check with a leader's followers that no other broker leads. [`Leader::is_confirmed`] has the result.
    fn begin_leadership_check(&mut self, id: PartitionId) -> LeadershipCheck;

    /// The disk from which logs are read.
    fn log_disk(&self) -> &dyn Disk;

    /// Whether a read that would wait for the device fails with a [`CacheMiss`](crate::disk::CacheMiss) from now on.
    fn set_nonblocking(&mut self, is_nonblocking: bool);

    /// What was read from tiered storage.
    fn cache(&self) -> &Cache;

    /// The same, for a read or a result of the store.
    fn cache_mut(&mut self) -> &mut Cache;

    /// Looks in both tiers of a leader for the first record whose timestamp is at least `timestamp`.
    fn find_timestamp(
        &mut self,
        now: Instant,
        id: PartitionId,
        timestamp: i64,
    ) -> io::Result<Result<TimestampAnswer, Miss>>;

    /// Counts bytes that were sent to a consumer, for the metrics.
    fn count_bytes_out(&mut self, id: PartitionId, bytes: u64);

    /// A leader's log, for a state machine's append. [`Self::begin_commit`] must follow if that succeeds.
    fn leader_log(&mut self, id: PartitionId) -> LeaderLog<'_>;

    /// Starts to replicate and sync the `bytes` that were appended. Returns whether the high watermark may have
    /// advanced already.
    #[must_use]
    fn begin_commit(&mut self, now: Now, id: PartitionId, bytes: u64, out: &mut Outbox) -> bool;

    /// Reports a full disk, and halts the broker after an I/O error.
    fn handle_append_failure(&mut self, id: PartitionId, failure: AppendFailure, out: &mut Outbox);

    /// The free disk space, if it is known.
    fn space(&self) -> Option<SpaceReport>;

    /// Whether a log is being truncated or removed, so that nothing may be evicted from it.
    fn is_shrinking(&self, id: PartitionId) -> bool;

    /// Moves the local start of a tiered replica over committed records.
    fn evict(&mut self, id: PartitionId, eviction: Eviction, out: &mut Outbox);

    /// Deletes an untiered leader's expired records below an offset, which no share group needs at present.
    fn expire_processed(&mut self, now: Now, id: PartitionId, end: Offset, out: &mut Outbox);

    /// Handles a failed read for a client, and returns the client's error. A scrub decides whether the log is damaged.
    fn handle_read_error(&mut self, id: PartitionId, error: io::Error, out: &mut Outbox) -> ErrorCode;

    /// Marks the replica as damaged if the error is corruption in its log. Any other error halts the broker.
    fn handle_log_error(&mut self, id: PartitionId, action: &'static str, error: io::Error, out: &mut Outbox);

    /// Takes a damaged replica offline, because a consumer needs what it cannot serve.
    fn take_offline(&mut self, id: PartitionId, out: &mut Outbox);

    /// Starts a background job, with an id that is unique in the shard.
    fn submit_job(&mut self, job: Job, out: &mut Outbox) -> JobId;

    /// The time with the wall clock on which the brokers agree.
    fn agreed_time(&mut self, now: Now) -> Now;

    /// Whether the agreed time may be used to delete records.
    fn is_time_known(&self, now: Instant) -> bool;

    /// The leaps of a single broker's clock, which do not count as the age of records.
    fn leaps(&self) -> &Leaps;

    /// Whether the shard's shutdown has begun.
    fn is_stopping(&self) -> bool;
}

/// The local records that a tiered replica gives up.
pub(crate) struct Eviction {
    /// The log's new start offset.
    pub(crate) start: Offset,
    /// Whether to close the active segment too.
    pub(crate) rolls: bool,
    /// The disk space that the small files for this may use.
    pub(crate) purpose: Purpose,
}

impl LocalReplicas for Partitions {
    fn replica(&self, id: PartitionId) -> Option<&Replica> {
        self.replicas.get(id)
    }

    fn leader(&self, id: PartitionId) -> Option<&Leader> {
        self.replicas.leaders.get(&id)
    }

    fn serving_leader(&self, id: PartitionId) -> Result<&Leader, ErrorCode> {
        self.replicas.leader(id)
    }

    fn begin_leadership_check(&mut self, id: PartitionId) -> LeadershipCheck {
        let leader = self.replicas.leaders.get_mut(&id).expect("only leaders check their leadership");
        self.requests.watches.mark_appended(&leader.replica.watchers);
        leader.leadership_checks.begin()
    }

    fn log_disk(&self) -> &dyn Disk {
        &self.replicas.disk
    }

    fn set_nonblocking(&mut self, is_nonblocking: bool) {
        self.replicas.disk.set_nonblocking(is_nonblocking);
    }

    fn cache(&self) -> &Cache {
        &self.replicas.cache
    }

    fn cache_mut(&mut self) -> &mut Cache {
        &mut self.replicas.cache
    }

    fn find_timestamp(
        &mut self,
        now: Instant,
        id: PartitionId,
        timestamp: i64,
    ) -> io::Result<Result<TimestampAnswer, Miss>> {
        let replica = &self.replicas.leaders[&id].replica;
        replica.find_timestamp(now, &self.replicas.disk, &mut self.replicas.cache, timestamp)
    }

    fn count_bytes_out(&mut self, id: PartitionId, bytes: u64) {
        self.traffic.entry(id).or_default().bytes_out += bytes;
    }

    fn leader_log(&mut self, id: PartitionId) -> LeaderLog<'_> {
        let leader = self.replicas.leaders.get_mut(&id).expect("only leaders append");
        LeaderLog { partition: id, leader, disk: &mut self.replicas.disk, appended: 0, rolled: None }
    }

    fn begin_commit(&mut self, now: Now, id: PartitionId, bytes: u64, out: &mut Outbox) -> bool {
        let (mut commit, replicas) = self.commit_path();
        commit.after_append(now, id, bytes, replicas, out)
    }

    fn handle_append_failure(&mut self, id: PartitionId, failure: AppendFailure, out: &mut Outbox) {
        match failure {
            AppendFailure::Refused(Refusal::DiskFull) => {
                self.replicas.report_shortage(id, &io::ErrorKind::StorageFull.into(), out);
            }
            AppendFailure::Refused(_) => {}
            AppendFailure::Io(error) => out.halt(self.replicas.halt_of_log("cannot append to", id, error)),
        }
    }

    fn space(&self) -> Option<SpaceReport> {
        self.replicas.disk.report()
    }

    fn is_shrinking(&self, id: PartitionId) -> bool {
        self.durability.truncations().contains(id)
    }

    fn evict(&mut self, id: PartitionId, eviction: Eviction, out: &mut Outbox) {
        self.replicas.syncs.mark_dirty(id);
        let (replica, disk) = self.replicas.on_disk(id).expect("only open logs are evicted from");
        if let Err(error) = disk.for_purpose(eviction.purpose, |disk| eviction.apply(replica, disk)) {
            self.replicas.handle_io_error(id, "cannot delete uploaded segments of", error, out);
        }
    }

    fn expire_processed(&mut self, now: Now, id: PartitionId, end: Offset, out: &mut Outbox) {
        let Some(leader) = self.replicas.leaders.get_mut(&id) else { return };
        leader.replica.processed_end = end;
        self.apply_retention(now, id, out);

        // By the next check, a reset or a redrive may need what is left.
        if let Some(leader) = self.replicas.leaders.get_mut(&id) {
            leader.replica.processed_end = Offset(0);
        }
    }

    fn handle_read_error(&mut self, id: PartitionId, error: io::Error, out: &mut Outbox) -> ErrorCode {
        self.replicas.handle_read_error(id, error, out)
    }

    fn handle_log_error(&mut self, id: PartitionId, action: &'static str, error: io::Error, out: &mut Outbox) {
        self.replicas.handle_log_error(id, action, error, out);
    }

    fn take_offline(&mut self, id: PartitionId, out: &mut Outbox) {
        self.replicas.take_offline(id, out);
    }

    fn submit_job(&mut self, job: Job, out: &mut Outbox) -> JobId {
        let id = self.jobs.issue();
        out.jobs.push((id, job));
        id
    }

    fn agreed_time(&mut self, now: Now) -> Now {
        self.cleaning.clocks_mut().agreed(now)
    }

    fn is_time_known(&self, now: Instant) -> bool {
        self.cleaning.is_time_known(now, self.image.as_deref())
    }

    fn leaps(&self) -> &Leaps {
        self.cleaning.leaps()
    }

    fn is_stopping(&self) -> bool {
        matches!(self.readiness, Readiness::Stopping { .. } | Readiness::Stopped)
    }
}

impl Eviction {
    fn apply(&self, replica: &mut Replica, disk: &mut dyn Disk) -> io::Result<()> {
        let end = replica.log.end_offset();
        match replica.log.delete_records_before(disk, self.start) {
            Ok(()) => {}
            Err(DeleteRecordsError::Io(error)) => return Err(error),
            Err(DeleteRecordsError::OutOfRange { .. }) => unreachable!("only committed records are evicted"),
        }
        if self.rolls {
            replica.log.close_segments_before(disk, end)?;
        }
        Ok(())
    }
}

/// A partition's log, while its state machine decides.
pub(crate) struct LeaderLog<'a> {
    partition: PartitionId,
    leader: &'a mut Leader,
    disk: &'a mut DiskWithReserve,
    /// Bytes that were appended.
    appended: u64,
    /// The first offset of the segment that was opened for them.
    rolled: Option<Offset>,
}

impl LeaderLog<'_> {
    /// Reports a new segment, and returns how many bytes were appended.
    pub(crate) fn finish(self, out: &mut Outbox) -> u64 {
        if let Some(base_offset) = self.rolled {
            out.events.push(Event::SegmentRolled { partition: self.partition, base_offset });
        }
        self.appended
    }
}

impl MachineLog for LeaderLog<'_> {
    fn end_offset(&self) -> Offset {
        self.leader.replica.log.end_offset()
    }

    fn append(&mut self, batch: &Bytes, now: Now) -> Result<Offset, AppendFailure> {
        match self.disk.for_purpose(Purpose::Coordination, |disk| self.leader.append_internal(disk, batch, now)) {
            Ok(appended) => {
                self.appended = batch.len() as u64;
                self.rolled = appended.rolled;
                Ok(appended.base_offset)
            }
            Err(AppendRejection::NotEnoughReplicas | AppendRejection::ReplicaFull(_)) => {
                Err(AppendFailure::Refused(Refusal::TooFewReplicas))
            }
            Err(AppendRejection::Log(error)) => Err(error.into()),
        }
    }
}
