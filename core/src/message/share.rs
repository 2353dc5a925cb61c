//! What a gateway asks the owner of some partitions on behalf of a share group.

use bytes::Bytes;
use highwater_wire::describe_backlog::Backlog;
use highwater_wire::share_fetch::{AcknowledgementBatch, AcquiredRecords};
use highwater_wire::{ErrorCode, RedriveRecordsRequest, RedriveRecordsResponse};

use super::PartitionRequest;
use crate::group::{GroupId, MemberId};
use crate::ids::{Offset, PartitionId, ShardId};
use crate::time::Instant;

/// A member of a share group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareMember {
    /// Its group.
    pub group: GroupId,
    /// Its id.
    pub id: MemberId,
}

/// A share session: the shard that has it, and its number there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareSessionId(pub ShardId, pub u64);

/// A request of a share group.
#[derive(Debug)]
pub enum ShareRequest {
    /// Acquire records.
    Fetch(ShareFetch),
    /// Stop the wait of the fetch with the same ticket, if it still waits. Only that fetch is answered.
    StopWaiting,
    /// Undo acquisitions that the member will not learn of. Not answered.
    GiveBack(ShareMember, PartitionId, Vec<AcquiredRecords>),
    /// Apply acknowledgements that are well-formed, and respond once they are durable.
    Acknowledge(ShareAcknowledgements),
    /// Release the member's locks: at its request, or because the given session has lost its connection and the member
    /// has not fetched in another since. Not answered.
    Release(ShareMember, Option<ShareSessionId>),
    /// Make finished or dead records of this partition available again.
    Redrive(PartitionId, RedriveRecordsRequest),
    /// Choose where the group starts in these partitions, and respond once that is durable.
    Start(GroupId, Vec<PartitionId>),
    /// Describe the records from these offsets on.
    DescribeBacklog(Vec<(PartitionId, Offset)>),
}

/// The acknowledgements of one request.
#[derive(Debug)]
pub struct ShareAcknowledgements {
    /// Who has the locks.
    pub member: ShareMember,
    /// Whether the request closes the session. What it releases has then not failed.
    pub is_closing: bool,
    /// The acknowledgements for each partition.
    pub partitions: Vec<(PartitionId, Vec<AcknowledgementBatch>)>,
}

/// A request for records.
#[derive(Clone, Debug)]
pub struct ShareFetch {
    /// Who gets the locks.
    pub member: ShareMember,
    /// Its session.
    pub session: ShareSessionId,
    /// The partitions, in the order in which they are tried.
    pub partitions: Vec<PartitionId>,
    /// The limits of the response.
    pub budget: ShareBudget,
    /// The bytes that must be available before the deadline.
    pub bytes_min: u64,
    /// How long to wait for records; `None` takes only what is in memory.
    pub deadline: Option<Instant>,
}

/// What a fetch may still acquire.
#[derive(Clone, Copy, Debug)]
pub struct ShareBudget {
    /// The number of records.
    pub records: i64,
    /// Whether the client prefers that exact number to whole batches (KIP-1206).
    pub is_strict: bool,
    /// Their size, which the first batch may exceed.
    pub bytes: i64,
    /// Whether the fetch has acquired anything.
    pub is_used: bool,
}

/// The records that a fetch has acquired in one partition.
#[derive(Debug, Default)]
pub struct Acquired {
    /// Their offsets, ascending.
    pub ranges: Vec<AcquiredRecords>,
    /// The batches that contain them.
    pub batches: Vec<Bytes>,
    /// Whether they have failed so often that no other records may be delivered with them.
    pub is_suspect: bool,
    /// Whether the fetch takes nothing after them.
    pub is_last: bool,
}

/// The response to the [`ShareRequest`] of the same name.
#[derive(Debug)]
pub enum ShareResponse {
    /// Only the partitions that have records or an error.
    Fetch(Vec<(PartitionId, Result<Acquired, ErrorCode>)>),
    /// The result for each partition.
    Acknowledge(Vec<(PartitionId, ErrorCode)>),
    /// The result for each partition, in order.
    Start(Vec<ErrorCode>),
    /// What has been redriven.
    Redrive(Result<RedriveRecordsResponse, ErrorCode>),
    /// The result for each partition, in order.
    DescribeBacklog(Vec<Backlog>),
}

impl ShareRequest {
    /// The response that fails the whole request; `None` if it is not answered.
    pub fn error_response(self, error: ErrorCode) -> Option<ShareResponse> {
        Some(match self {
            Self::Fetch(fetch) => {
                ShareResponse::Fetch(fetch.partitions.into_iter().map(|id| (id, Err(error))).collect())
            }
            Self::Acknowledge(request) => {
                ShareResponse::Acknowledge(request.partitions.into_iter().map(|(id, _)| (id, error)).collect())
            }
            Self::Redrive(..) => ShareResponse::Redrive(Err(error)),
            Self::Start(_, partitions) => ShareResponse::Start(vec![error; partitions.len()]),
            Self::DescribeBacklog(rows) => {
                ShareResponse::DescribeBacklog(vec![
                    Backlog { error_code: error.code(), ..Default::default() };
                    rows.len()
                ])
            }
            Self::StopWaiting | Self::GiveBack(..) | Self::Release(..) => return None,
        })
    }
}

impl From<ShareRequest> for PartitionRequest {
    fn from(request: ShareRequest) -> Self {
        Self::Share(Box::new(request))
    }
}

impl ShareBudget {
    /// Whether nothing more may be acquired.
    pub fn is_spent(&self) -> bool {
        self.records <= 0 || self.is_used && self.bytes <= 0
    }

    /// Whether these records, which were acquired with another budget, fit into this one.
    pub fn admits(&self, acquired: &Acquired) -> bool {
        !acquired.is_suspect && acquired.records() <= self.records && acquired.bytes() <= self.bytes
    }

    /// Deducts records that were acquired with a copy of this budget.
    pub fn spend_on(&mut self, acquired: &Acquired) {
        self.spend(if acquired.is_last { self.records } else { acquired.records() }, acquired.bytes());
    }

    /// Deducts records and their bytes.
    pub fn spend(&mut self, records: i64, bytes: i64) {
        self.records -= records;
        self.bytes -= bytes;
        self.is_used = true;
    }
}

impl Acquired {
    /// The number of records.
    pub fn records(&self) -> i64 {
        self.ranges.iter().map(|range| range.last_offset - range.first_offset + 1).sum()
    }

    /// The size of the batches.
    pub fn bytes(&self) -> i64 {
        self.batches.iter().map(|batch| batch.len() as i64).sum()
    }
}
