//! ListOffsets, OffsetForLeaderEpoch and DeleteRecords: one query per partition, with the results in request order.

use std::time::Duration;

use highwater_security::acl::{Operation, Resource};
use highwater_wire::delete_records::{
    DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsRequest, DeleteRecordsResponse,
    DeleteRecordsTopicResult,
};
use highwater_wire::list_offsets::{
    CONFIRMED_LATEST, ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopicResponse,
};
use highwater_wire::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult,
};
use highwater_wire::{AnyResponse, ErrorCode, Isolation};

use super::call::Context;
use super::gather::{Gather, by_owner};
use super::repeated::merged;
use super::topics::TopicRef;
use crate::ids::{LeaderEpoch, Offset, PartitionId, Ticket};
use crate::limits;
use crate::message::{EpochEndTarget, ListOffsetsTarget, ListedOffset, PartitionRequest, PartitionResponse};
use crate::metadata::lag::{RECORDS_END, gap_bound_rank};

/// Partitions as a request names them, with one outcome for each.
struct Asked<T> {
    named: Vec<(String, Vec<i32>)>,
    gather: Gather<Result<T, ErrorCode>>,
}

/// A request of this module in progress.
pub(super) struct OffsetsCall(Kind);

enum Kind {
    List(Asked<ListedOffset>),
    EpochEnds(Asked<Option<(LeaderEpoch, Offset)>>),
    Delete(Asked<Offset>),
}

/// The first version of ListOffsets that answers each special timestamp: max (KIP-734), local (KIP-405), tiered
/// (KIP-1005), pending upload (KIP-1023), and Highwater's own.
const SPECIAL_TIMESTAMPS: [(i64, i16); 5] = [(-3, 7), (-4, 8), (-5, 9), (-6, 11), (RECORDS_END, 1)];

/// The lowest of the timestamps that every version knows; the latest is the other one below 0.
const EARLIEST_TIMESTAMP: i64 = -2;

/// The first version of ListOffsets that tells leader epochs (KIP-320).
const LEADER_EPOCH_VERSION: i16 = 4;

/// The first version of ListOffsets that knows OFFSET_NOT_AVAILABLE (KIP-207).
const OFFSET_NOT_AVAILABLE_VERSION: i16 = 5;

impl OffsetsCall {
    /// Asks for offsets by timestamp.
    pub(super) fn list(context: &mut Context<'_>, request: ListOffsetsRequest) -> Self {
        let version = context.version;
        let index_of = |partition: &ListOffsetsPartition| partition.partition_index;
        let isolation = Isolation::from_code(request.isolation_level);

        let mut wanted = request.topics.iter().flat_map(|topic| &topic.partitions);
        let is_confirmed = matches!((wanted.next(), wanted.next()), (Some(it), None) if it.timestamp == CONFIRMED_LATEST)
            && context.caller.is_node();

        let topics = request.topics.into_iter().map(|topic| (topic.name, topic.partitions));
        let (topics, twice) = merged(topics, index_of);
        let asked = Asked::begin(
            context,
            topics.into_iter(),
            index_of,
            |context, name, partition| {
                context.require(Operation::Describe, Resource::topic(name))?;
                match is_confirmed || is_known_timestamp(partition.timestamp, version) {
                    _ if twice.contains(&(name.to_owned(), partition.partition_index)) => {
                        Err(ErrorCode::InvalidRequest)
                    }
                    true => Ok(()),
                    false => Err(ErrorCode::UnsupportedVersion),
                }
            },
            |_, partition, wanted| {
                let current_leader_epoch = parse_leader_epoch(wanted.current_leader_epoch);
                Ok(ListOffsetsTarget { partition, timestamp: wanted.timestamp, current_leader_epoch, isolation })
            },
            |targets| match is_confirmed {
                true => PartitionRequest::ConfirmLatest(targets[0]),
                false => PartitionRequest::ListOffsets { targets },
            },
        );
        Self(Kind::List(asked))
    }

    /// Asks where leader epochs end.
    pub(super) fn epoch_ends(context: &mut Context<'_>, request: OffsetForLeaderEpochRequest) -> Self {
        let topics = request.topics.into_iter().map(|topic| (topic.topic, topic.partitions));
        let target =
            |_: &Context<'_>, partition, wanted: highwater_wire::offset_for_leader_epoch::OffsetForLeaderPartition| {
                let leader_epoch = LeaderEpoch(wanted.leader_epoch);
                Ok(EpochEndTarget {
                    partition,
                    leader_epoch,
                    current_leader_epoch: parse_leader_epoch(wanted.current_leader_epoch),
                })
            };

        let asked = Asked::begin(
            context,
            topics,
            |partition| partition.partition,
            |context, name, _| match context.may(Operation::ClusterAction, Resource::CLUSTER) {
                true => Ok(()),
                false => context.require(Operation::Describe, Resource::topic(name)),
            },
            target,
            |targets| PartitionRequest::EpochEnds { targets },
        );
        Self(Kind::EpochEnds(asked))
    }

    /// Asks for the deletion of records.
    pub(super) fn delete(context: &mut Context<'_>, request: DeleteRecordsRequest) -> Self {
        let index_of = |partition: &DeleteRecordsPartition| partition.partition_index;
        let wait = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
        let deadline = context.now.mono + wait.min(limits::REPLICATION_WAIT_MAX);
        let topics = request.topics.into_iter().map(|topic| (topic.name, topic.partitions));
        let (topics, _) = merged(topics, index_of);

        let target = |context: &Context<'_>, partition: PartitionId, wanted: DeleteRecordsPartition| {
            let topic = context.image.topic_by_id(partition.topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
            if topic.is_internal() {
                return Err(ErrorCode::InvalidTopicException);
            }
            // A topic with an empty cleanup policy allows DeleteRecords, which is the only way to shorten it.
            let policy = topic.config.cleanup_policy;
            if policy.compact && !policy.delete {
                return Err(ErrorCode::PolicyViolation);
            }
            match wanted.offset {
                -1 => Ok((partition, None)),
                offset => Ok((partition, Some(Offset(offset)))),
            }
        };

        let asked = Asked::begin(
            context,
            topics.into_iter(),
            index_of,
            |context, name, _| context.require(Operation::Delete, Resource::topic(name)),
            target,
            |targets| PartitionRequest::DeleteRecords { deadline, targets },
        );
        Self(Kind::Delete(asked))
    }

    /// Takes the outcomes of one shard.
    pub(super) fn place(&mut self, ticket: Ticket, response: PartitionResponse) {
        match (&mut self.0, response) {
            (Kind::List(asked), PartitionResponse::OffsetsListed(outcomes)) => asked.gather.place(ticket, outcomes),
            (Kind::EpochEnds(asked), PartitionResponse::EpochEnds(outcomes)) => asked.gather.place(ticket, outcomes),
            (Kind::Delete(asked), PartitionResponse::RecordsDeleted(outcomes)) => asked.gather.place(ticket, outcomes),
            (_, response) => unreachable!("not an answer to what was asked: {response:?}"),
        }
    }

    /// Whether every shard has responded.
    pub(super) fn is_complete(&self) -> bool {
        match &self.0 {
            Kind::List(asked) => asked.gather.is_complete(),
            Kind::EpochEnds(asked) => asked.gather.is_complete(),
            Kind::Delete(asked) => asked.gather.is_complete(),
        }
    }

    /// The response to a complete request.
    pub(super) fn end(self, version: i16) -> AnyResponse {
        match self.0 {
            Kind::List(asked) => {
                let topics = asked
                    .finish(|index, outcome| listed_row(index, outcome, version))
                    .map(|(name, partitions)| ListOffsetsTopicResponse { name, partitions });
                ListOffsetsResponse { topics: topics.collect(), ..Default::default() }.into()
            }
            Kind::EpochEnds(asked) => {
                let topics =
                    asked.finish(epoch_row).map(|(topic, partitions)| OffsetForLeaderTopicResult { topic, partitions });
                OffsetForLeaderEpochResponse { topics: topics.collect(), ..Default::default() }.into()
            }
            Kind::Delete(asked) => {
                let topics =
                    asked.finish(deleted_row).map(|(name, partitions)| DeleteRecordsTopicResult { name, partitions });
                DeleteRecordsResponse { topics: topics.collect(), ..Default::default() }.into()
            }
        }
    }
}

impl<T> Asked<T> {
    /// Sends each partition's query to its owner, unless `check` rejects it before the partition is looked up.
    fn begin<P, Q>(
        context: &mut Context<'_>,
        topics: impl Iterator<Item = (String, Vec<P>)>,
        index_of: impl Fn(&P) -> i32,
        check: impl Fn(&mut Context<'_>, &str, &P) -> Result<(), ErrorCode>,
        target: impl Fn(&Context<'_>, PartitionId, P) -> Result<Q, ErrorCode>,
        request: impl Fn(Vec<Q>) -> PartitionRequest,
    ) -> Self {
        let mut named = Vec::new();
        let mut targets = Vec::new();
        let mut refused = Vec::new();
        let mut row = 0;
        for (name, partitions) in topics {
            let reference = TopicRef::Name(name.clone());
            let mut indexes = Vec::with_capacity(partitions.len());
            for wanted in partitions {
                let index = index_of(&wanted);
                let found = check(context, &name, &wanted).and_then(|()| reference.partition(context.image, index));
                match found.and_then(|partition| Ok((partition, target(context, partition, wanted)?))) {
                    Ok((partition, target)) => targets.push((row, partition, target)),
                    Err(code) => refused.push((row, code)),
                }
                indexes.push(index);
                row += 1;
            }
            named.push((name, indexes));
        }

        let mut gather = Gather::new(row);
        for (row, code) in refused {
            gather.set(row, Err(code));
        }

        for (shard, (rows, targets)) in by_owner(targets, context.shards) {
            let ticket = context.ask(shard, request(targets));
            gather.expect(ticket, rows);
        }
        Self { named, gather }
    }

    /// The outcomes as rows, by topic.
    fn finish<R>(self, row: impl Fn(i32, Result<T, ErrorCode>) -> R) -> impl Iterator<Item = (String, Vec<R>)> {
        let mut outcomes = self.gather.finish().into_iter();
        self.named.into_iter().map(move |(name, indexes)| {
            let rows = indexes.into_iter().map(|index| row(index, outcomes.next().expect("one outcome for each")));
            (name, rows.collect())
        })
    }
}

/// Whether a timestamp means something in a version.
fn is_known_timestamp(timestamp: i64, version: i16) -> bool {
    if gap_bound_rank(timestamp).is_some() {
        return true;
    }
    let since = SPECIAL_TIMESTAMPS.iter().find(|(special, _)| *special == timestamp).map(|(_, since)| *since);
    since.map_or(timestamp >= EARLIEST_TIMESTAMP, |since| version >= since)
}

/// Parses `current_leader_epoch`, in which −1 means unknown. As in Kafka, a lower value counts as a stale epoch here,
/// although not in a fetch.
fn parse_leader_epoch(value: i32) -> Option<LeaderEpoch> {
    (value != -1).then_some(LeaderEpoch(value))
}

fn listed_row(
    partition_index: i32,
    outcome: Result<ListedOffset, ErrorCode>,
    version: i16,
) -> ListOffsetsPartitionResponse {
    let code = match outcome {
        Ok(_) => ErrorCode::None,
        Err(ErrorCode::OffsetNotAvailable) if version < OFFSET_NOT_AVAILABLE_VERSION => ErrorCode::LeaderNotAvailable,
        Err(code) => code,
    };

    let listed = outcome.unwrap_or(ListedOffset::NONE);
    let leader_epoch = listed.leader_epoch.filter(|_| version >= LEADER_EPOCH_VERSION);
    ListOffsetsPartitionResponse {
        partition_index,
        error_code: code.code(),
        timestamp: listed.timestamp,
        offset: listed.offset,
        leader_epoch: leader_epoch.map_or(-1, |epoch| epoch.0),
    }
}

fn epoch_row(partition: i32, outcome: Result<Option<(LeaderEpoch, Offset)>, ErrorCode>) -> EpochEndOffset {
    let code = outcome.err().unwrap_or(ErrorCode::None);
    let (leader_epoch, end_offset) = outcome.ok().flatten().map_or((-1, -1), |(epoch, offset)| (epoch.0, offset.0));
    EpochEndOffset { error_code: code.code(), partition, leader_epoch, end_offset }
}

fn deleted_row(partition_index: i32, outcome: Result<Offset, ErrorCode>) -> DeleteRecordsPartitionResult {
    let code = outcome.err().unwrap_or(ErrorCode::None);
    let low_watermark = outcome.map_or(-1, |offset| offset.0);
    DeleteRecordsPartitionResult { partition_index, low_watermark, error_code: code.code() }
}
