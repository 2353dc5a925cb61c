//! Offset lookups by timestamp and by leader epoch.
//!
//! Sources: KIP-79 and KIP-734 (ListOffsets), KIP-207 (after an election), KIP-405 and KIP-1005 (local and tiered
//! offsets), KIP-101 (epochs).
//! Deliberately absent: tiered storage; its special timestamps find no offset.

use std::collections::BTreeMap;
use std::io;

use highwater_wire::{ErrorCode, Isolation};

use super::{Caller, respond};
use crate::disk::Disk;
use crate::ids::{JobId, LeaderEpoch, Offset};
use crate::log::{TimestampAndOffset, TimestampAnswer, TimestampSearch};
use crate::message::{EpochEndTarget, ListOffsetsTarget, ListedOffset, PartitionResponse};
use crate::metadata::lag::RECORDS_END;
use crate::outbox::{Job, Outbox};
use crate::partition::JobIds;
use crate::partition::leader::Leader;
use crate::partition::replicas::Replicas;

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
    let log = &leader.replica.log;
    // A client that knows no epoch sends -1.
    let known = Some(target.leader_epoch).filter(|epoch| epoch.0 != -1);
    let end = known.and_then(|epoch| log.end_offset_for_epoch(epoch));
    // An epoch begins with a whole batch, but clients see only the part from the log start offset on.
    Ok(end.map(|(epoch, end)| (epoch, end.max(log.start_offset()))))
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
}

impl Leader {
    /// Looks up one partition of a ListOffsets request, or returns the search that is needed.
    ///
    /// # Errors
    /// An I/O error.
    fn list_offset(&self, disk: &dyn Disk, target: &ListOffsetsTarget) -> io::Result<Lookup> {
        if let Err(code) = self.replica.check_epoch(target.current_leader_epoch) {
            return Ok(Lookup::Done(Err(code)));
        }
        let found = match target.timestamp {
            special::LATEST => return Ok(Lookup::Done(self.latest_offset(target))),
            RECORDS_END => return self.records_end(disk).map(Lookup::Done),
            special::EARLIEST | special::EARLIEST_LOCAL => {
                let start = self.replica.log.start_offset();
                return Ok(Lookup::Done(Ok(listed(start, self.replica.log.epoch_at(start)))));
            }
            special::LATEST_TIERED | special::EARLIEST_PENDING_UPLOAD => {
                return Ok(Lookup::Done(Ok(ListedOffset::NONE)));
            }
            special::MAX_TIMESTAMP => self.replica.log.max_timestamp(disk)?,
            timestamp if timestamp < 0 => return Ok(Lookup::Done(Err(ErrorCode::UnsupportedVersion))),
            timestamp => self.replica.log.find_timestamp(disk, timestamp)?,
        };
        Ok(match found {
            TimestampAnswer::Search(search) => Lookup::Search(search),
            TimestampAnswer::NotFound => Lookup::Done(self.visible(None, target.isolation)),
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
        let end = self.replica.log.records_end(disk, self.high_watermark())?;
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

/// The ListOffsets requests of a shard that wait for jobs.
#[derive(Default)]
pub(in crate::partition) struct Searches {
    pending: BTreeMap<u64, Pending>,
    jobs: BTreeMap<JobId, (u64, usize, ListOffsetsTarget)>,
    next_request: u64,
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
        caller: Caller,
        targets: &[ListOffsetsTarget],
        replicas: &mut Replicas,
        jobs: &mut JobIds,
        out: &mut Outbox,
    ) {
        let mut lookups = Vec::with_capacity(targets.len());
        for target in targets {
            let lookup = match replicas.leader(target.partition) {
                Ok(leader) => leader.list_offset(&replicas.disk, target),
                Err(code) => Ok(Lookup::Done(Err(code))),
            };
            lookups.push(
                lookup.unwrap_or_else(|error| {
                    Lookup::Done(Err(replicas.handle_read_error(target.partition, error, out)))
                }),
            );
        }
        self.begin(jobs, caller, targets, lookups, out);
    }

    /// Responds if all lookups are complete, and otherwise submits the searches as jobs.
    fn begin(
        &mut self,
        jobs: &mut JobIds,
        caller: Caller,
        targets: &[ListOffsetsTarget],
        lookups: Vec<Lookup>,
        out: &mut Outbox,
    ) {
        let request = self.next_request;
        self.next_request += 1;
        let mut pending = Pending { caller, listed: Vec::with_capacity(lookups.len()), missing: 0 };
        for (index, lookup) in lookups.into_iter().enumerate() {
            let listed = match lookup {
                Lookup::Done(listed) => Some(listed),
                Lookup::Search(search) => {
                    let job = jobs.issue();
                    self.jobs.insert(job, (request, index, targets[index]));
                    out.jobs.push((job, Job::FindTimestamp(search)));
                    pending.missing += 1;
                    None
                }
            };
            pending.listed.push(listed);
        }
        self.pending.insert(request, pending);
        self.maybe_respond(request, out);
    }

    /// Handles the result of a timestamp search.
    pub(in crate::partition) fn handle_found(
        &mut self,
        job: JobId,
        found: io::Result<Option<TimestampAndOffset>>,
        replicas: &mut Replicas,
        out: &mut Outbox,
    ) {
        let ListOffsetsTarget { partition: id, isolation, .. } = self.jobs.get(&job).expect("a job ends once").2;
        let listed = match (found, replicas.leaders.get(&id)) {
            (Ok(found), Some(leader)) => leader.visible(found, isolation),
            (Ok(_), None) => Err(ErrorCode::NotLeaderOrFollower),
            (Err(error), _) => Err(replicas.handle_read_error(id, error, out)),
        };
        let (request, index, _) = self.jobs.remove(&job).expect("a job ends once");
        let pending = self.pending.get_mut(&request).expect("a request is pending while a job of it runs");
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
