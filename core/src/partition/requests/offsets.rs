//! Offset lookups by timestamp and by leader epoch.
//!
//! Sources: KIP-79 and KIP-734 (ListOffsets), KIP-207 (after an election), KIP-405 and KIP-1005 (local and tiered
//! offsets), KIP-101 (epochs).

mod largest;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::ControlFlow;
use std::time::Duration;

use highwater_wire::{ErrorCode, Isolation};

use self::largest::Largest;
use super::{Caller, respond};
use crate::disk::Disk;
use crate::ids::{JobId, LeaderEpoch, Offset, PartitionId};
use crate::log::{TimestampAndOffset, TimestampAnswer, TimestampSearch};
use crate::message::{EpochEndTarget, ListOffsetsTarget, ListedOffset, PartitionResponse};
use crate::metadata::lag::{RECORDS_END, gap_bound_rank};
use crate::outbox::{Job, Outbox};
use crate::partition::JobIds;
use crate::partition::leader::Leader;
use crate::partition::replicas::Replicas;
use crate::remote::cache::{Cache, Miss};
use crate::time::Instant;

/// How long a lookup waits for tiered storage. Later responses on its connection wait behind it.
const REMOTE_WAIT_MAX: Duration = Duration::from_secs(10);

/// Serves one partition of an OffsetForLeaderEpoch request.
///
/// # Errors
/// The partition is not led here in the epoch that the client expects.
pub(in crate::partition) fn epoch_end(
    target: &EpochEndTarget,
    replicas: &Replicas,
) -> Result<Option<(LeaderEpoch, Offset)>, ErrorCode> {
    let leader = replicas.leader(target.partition)?;
    leader.replica.check_epoch(target.current_leader_epoch)?;
    // A client that knows no epoch sends -1.
    let known = Some(target.leader_epoch).filter(|epoch| epoch.0 != -1);
    let end = known.and_then(|epoch| leader.replica.end_offset_for_epoch(epoch));
    // An epoch begins with a whole batch, but clients see only the part from the log start offset on.
    Ok(end.map(|(epoch, end)| (epoch, end.max(leader.replica.start_offset()))))
}

/// Special timestamps of ListOffsets.
mod special {
    pub(super) const LATEST: i64 = -1;
    pub(super) const EARLIEST: i64 = -2;
    pub(super) const MAX_TIMESTAMP: i64 = -3;
    pub(super) const EARLIEST_LOCAL: i64 = -4;
    pub(super) const LATEST_TIERED: i64 = -5;
    pub(super) const EARLIEST_PENDING_UPLOAD: i64 = -6;
}

type Listed = Result<ListedOffset, ErrorCode>;

/// The immediate result of a lookup.
enum Lookup {
    /// The lookup is complete.
    Done(Listed),
    /// A segment has to be read.
    Search(TimestampSearch),
    /// No record is new enough.
    NotFound,
    /// It must be repeated when more has been read from tiered storage.
    Loading,
}

impl Leader {
    /// Looks up one partition of a ListOffsets request, or returns the search that is needed.
    ///
    /// # Errors
    /// An I/O error.
    fn list_offset(
        &self,
        now: Instant,
        disk: &dyn Disk,
        cache: &mut Cache,
        Row { target, largest, .. }: &mut Row,
    ) -> io::Result<Lookup> {
        if let Err(code) = self.replica.check_epoch(target.current_leader_epoch) {
            return Ok(Lookup::Done(Err(code)));
        }

        let at = |offset: Option<Offset>| {
            let found = offset.map(|offset| listed(offset, self.replica.epoch_at(offset)));
            Ok(Lookup::Done(Ok(found.unwrap_or(ListedOffset::NONE))))
        };
        if let Some(rank) = gap_bound_rank(target.timestamp) {
            return at(self.state().gaps.bound(rank));
        }

        let uploaded = self.replica.pointer().filter(|pointer| pointer.manifest.total.end > 0);
        let timestamp = match target.timestamp {
            special::LATEST => return Ok(Lookup::Done(self.latest_offset(target))),
            RECORDS_END => return self.records_end(disk).map(Lookup::Done),
            special::EARLIEST => return at(Some(self.replica.start_offset())),
            special::EARLIEST_LOCAL => return at(Some(self.replica.log.start_offset())),
            special::LATEST_TIERED => return at(uploaded.map(|pointer| Offset(pointer.manifest.total.end - 1))),
            special::EARLIEST_PENDING_UPLOAD => {
                let next = self.replica.pointer().map(|pointer| pointer.end());
                return at(next.filter(|next| *next < self.replica.log.end_offset()));
            }
            special::MAX_TIMESTAMP => {
                largest.get_or_insert_with(|| Largest::new(self.replica.largest_timestamp())).probe()
            }
            timestamp if timestamp < 0 => return Ok(Lookup::Done(Err(ErrorCode::UnsupportedVersion))),
            timestamp => timestamp,
        };

        Ok(match self.replica.find_timestamp(now, disk, cache, timestamp)? {
            Ok(TimestampAnswer::Search(search)) => Lookup::Search(search),
            Ok(TimestampAnswer::NotFound) => Lookup::NotFound,
            Err(Miss::Pending) => Lookup::Loading,
            Err(Miss::Failed) => Lookup::Done(Err(ErrorCode::KafkaStorageError)),
        })
    }

    /// The end of what the client may read, once that covers what earlier leaders may have exposed.
    pub(super) fn latest_offset(&self, target: &ListOffsetsTarget) -> Listed {
        self.replica.check_epoch(target.current_leader_epoch)?;
        if !self.is_caught_up() {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        Ok(listed(self.replica.visible_end(target.isolation), Some(self.state().leader_epoch)))
    }

    fn records_end(&self, disk: &dyn Disk) -> io::Result<Listed> {
        if !self.is_caught_up() {
            return Ok(Err(ErrorCode::OffsetNotAvailable));
        }
        let end = self.replica.records_end(disk)?;
        Ok(Ok(ListedOffset { timestamp: RECORDS_END, ..listed(end, None) }))
    }

    /// The result for a record that was found. Records at or above the high watermark are hidden. Until the high
    /// watermark covers what earlier leaders may have exposed, the absence of a record cannot be reported.
    fn visible(&self, found: Option<TimestampAndOffset>, isolation: Isolation) -> Listed {
        match found {
            Some(found) if found.offset < self.replica.visible_end(isolation) => Ok(ListedOffset {
                timestamp: found.timestamp,
                offset: found.offset.0,
                leader_epoch: Some(found.leader_epoch),
            }),
            Some(_) | None if self.is_caught_up() => Ok(ListedOffset::NONE),
            Some(_) | None => Err(ErrorCode::OffsetNotAvailable),
        }
    }
}

/// An end of the log.
fn listed(offset: Offset, leader_epoch: Option<LeaderEpoch>) -> ListedOffset {
    ListedOffset { timestamp: -1, offset: offset.0, leader_epoch }
}

/// The ListOffsets requests of a shard that wait for jobs or for tiered storage.
#[derive(Default)]
pub(in crate::partition) struct Searches {
    pending: BTreeMap<u64, Pending>,
    jobs: BTreeMap<JobId, Row>,
    loading: Vec<Row>,
    next_request: u64,
}

/// One partition of a request.
#[derive(Clone, Copy)]
struct Row {
    request: u64,
    index: usize,
    target: ListOffsetsTarget,
    deadline: Instant,
    /// The progress of a search for the largest timestamp.
    largest: Option<Largest>,
}

struct Pending {
    caller: Caller,
    listed: Vec<Option<Listed>>,
    missing: usize,
}

impl Searches {
    /// Handles a ListOffsets request.
    pub(in crate::partition) fn handle_request(
        &mut self,
        now: Instant,
        caller: Caller,
        targets: &[ListOffsetsTarget],
        replicas: &mut Replicas,
        jobs: &mut JobIds,
        out: &mut Outbox,
    ) {
        let request = self.next_request;
        self.next_request += 1;
        self.pending.insert(request, Pending { caller, listed: vec![None; targets.len()], missing: targets.len() });
        self.maybe_respond(request, out);
        for (index, &target) in targets.iter().enumerate() {
            let row = Row { request, index, target, deadline: now + REMOTE_WAIT_MAX, largest: None };
            self.look_up(now, row, replicas, jobs, out);
        }
    }

    /// Repeats the lookups that wait for tiered storage, if their partition is `woken` or their time is up.
    pub(in crate::partition) fn resume(
        &mut self,
        now: Instant,
        woken: &BTreeSet<PartitionId>,
        replicas: &mut Replicas,
        jobs: &mut JobIds,
        out: &mut Outbox,
    ) {
        let is_due = |row: &mut Row| woken.contains(&row.target.partition) || row.deadline <= now;
        for row in self.loading.extract_if(.., is_due).collect::<Vec<_>>() {
            self.look_up(now, row, replicas, jobs, out);
        }
    }

    fn look_up(&mut self, now: Instant, mut row: Row, replicas: &mut Replicas, jobs: &mut JobIds, out: &mut Outbox) {
        let id = row.target.partition;
        let lookup = match replicas.leaders.get(&id) {
            Some(leader) => leader.list_offset(now, &replicas.disk, &mut replicas.cache, &mut row),
            None => Ok(Lookup::Done(Err(replicas.error_for_absent(id)))),
        };
        match lookup.unwrap_or_else(|error| Lookup::Done(Err(replicas.handle_read_error(id, error, out)))) {
            Lookup::Done(listed) => self.complete(row, listed, out),
            Lookup::Search(search) => {
                let job = jobs.issue();
                self.jobs.insert(job, row);
                out.jobs.push((job, Job::FindTimestamp(search)));
            }
            Lookup::NotFound => self.advance(now, row, None, replicas, jobs, out),
            Lookup::Loading if now < row.deadline => self.loading.push(row),
            Lookup::Loading => self.complete(row, Err(ErrorCode::KafkaStorageError), out),
        }
    }

    /// Handles the result of a timestamp search.
    pub(in crate::partition) fn handle_found(
        &mut self,
        now: Instant,
        job: JobId,
        found: io::Result<Option<TimestampAndOffset>>,
        replicas: &mut Replicas,
        jobs: &mut JobIds,
        out: &mut Outbox,
    ) {
        let row = self.jobs.remove(&job).expect("a job ends once");
        match found {
            Ok(found) => self.advance(now, row, found, replicas, jobs, out),
            Err(error) => {
                let code = replicas.handle_read_error(row.target.partition, error, out);
                self.complete(row, Err(code), out);
            }
        }
    }

    /// Completes a row with the result of its lookup by timestamp, or begins its next lookup.
    fn advance(
        &mut self,
        now: Instant,
        mut row: Row,
        mut found: Option<TimestampAndOffset>,
        replicas: &mut Replicas,
        jobs: &mut JobIds,
        out: &mut Outbox,
    ) {
        if let Some(largest) = &mut row.largest {
            let ControlFlow::Break(newest) = largest.narrow(found) else {
                return self.look_up(now, row, replicas, jobs, out);
            };
            found = newest;
        }

        let leader = replicas.leaders.get(&row.target.partition).ok_or(ErrorCode::NotLeaderOrFollower);
        self.complete(row, leader.and_then(|leader| leader.visible(found, row.target.isolation)), out);
    }

    fn complete(&mut self, Row { request, index, .. }: Row, listed: Listed, out: &mut Outbox) {
        let pending = self.pending.get_mut(&request).expect("a request is pending until all its rows are complete");
        pending.listed[index] = Some(listed);
        pending.missing -= 1;
        self.maybe_respond(request, out);
    }

    fn maybe_respond(&mut self, request: u64, out: &mut Outbox) {
        if self.pending[&request].missing > 0 {
            return;
        }
        let pending = self.pending.remove(&request).expect("checked above");
        let listed = pending.listed.into_iter().map(|listed| listed.expect("none is missing")).collect();
        respond(pending.caller, PartitionResponse::OffsetsListed(listed), out);
    }
}
