//! Highwater's own requests to the leaders of share partitions: RedriveRecords, DescribeBacklog and
//! StartSharePartitions.

use highwater_security::acl::Operation;
use highwater_wire::describe_backlog::Backlog;
use highwater_wire::redrive_records::OFFSETS_MAX;
use highwater_wire::{
    AnyResponse, DescribeBacklogRequest, DescribeBacklogResponse, ErrorCode, RedriveRecordsRequest,
    RedriveRecordsResponse, StartSharePartitionsRequest, StartSharePartitionsResponse,
};

use super::{admit, partition_id};
use crate::gateway::call::Context;
use crate::gateway::gather::{Gather, by_owner};
use crate::gateway::topics::TopicRef;
use crate::ids::{Offset, ShardId, Ticket, TopicId};
use crate::message::{ShareRequest, ShareResponse};

/// A request in progress.
pub(in crate::gateway) enum LedCall {
    Redrive(Option<Result<RedriveRecordsResponse, ErrorCode>>),
    Backlog(Gather<Backlog>),
    Start(Gather<ErrorCode>),
}

impl LedCall {
    /// A redrive needs the same permissions as a reset of the group's offsets.
    pub fn redrive(context: &mut Context<'_>, request: RedriveRecordsRequest) -> Self {
        let topic = TopicRef::Id(TopicId(request.topic_id.0));
        let partition = admit(context, Operation::Read, &request.group_id)
            .and_then(|()| topic.partition_to(Operation::Read, context, request.partition_index));
        Self::Redrive(match partition {
            Err(error) => Some(Err(error)),
            Ok(_) if request.group_id.is_empty() || request.offsets.len() > OFFSETS_MAX => {
                Some(Err(ErrorCode::InvalidRequest))
            }
            Ok(id) => {
                let redrive = ShareRequest::Redrive(id, request);
                context.ask(ShardId::owner_of(id, context.shards), redrive.into());
                None
            }
        })
    }

    pub fn describe_backlog(context: &mut Context<'_>, request: &DescribeBacklogRequest) -> Self {
        let starts = request.partitions.iter().enumerate().map(|(index, row)| {
            let id = partition_id(row.topic_id, row.partition_index);
            (index, id, (id, Offset(row.start_offset)))
        });
        let mut backlogs = Gather::new(request.partitions.len());
        for (shard, (indexes, starts)) in by_owner(starts, context.shards) {
            backlogs.expect(context.ask(shard, ShareRequest::DescribeBacklog(starts).into()), indexes);
        }
        Self::Backlog(backlogs)
    }

    pub fn start(context: &mut Context<'_>, request: &StartSharePartitionsRequest) -> Self {
        let partitions = request.partitions.iter().enumerate().map(|(index, row)| {
            let id = partition_id(row.topic_id, row.partition_index);
            (index, id, id)
        });
        let mut results = Gather::new(request.partitions.len());
        for (shard, (indexes, partitions)) in by_owner(partitions, context.shards) {
            let start = ShareRequest::Start(request.group_id.as_str().into(), partitions);
            results.expect(context.ask(shard, start.into()), indexes);
        }
        Self::Start(results)
    }

    pub fn place(&mut self, ticket: Ticket, response: ShareResponse) {
        match (self, response) {
            (Self::Redrive(result), ShareResponse::Redrive(response)) => *result = Some(response),
            (Self::Backlog(backlogs), ShareResponse::DescribeBacklog(rows)) => backlogs.place(ticket, rows),
            (Self::Start(results), ShareResponse::Start(rows)) => results.place(ticket, rows),
            (_, response) => unreachable!("not an answer to what was asked: {response:?}"),
        }
    }

    pub fn is_complete(&self) -> bool {
        match self {
            Self::Redrive(result) => result.is_some(),
            Self::Backlog(backlogs) => backlogs.is_complete(),
            Self::Start(results) => results.is_complete(),
        }
    }

    pub fn end(self) -> AnyResponse {
        match self {
            Self::Redrive(None) => unreachable!("only complete requests end"),
            Self::Redrive(Some(Err(error))) => {
                RedriveRecordsResponse { error_code: error.code(), ..Default::default() }.into()
            }
            Self::Redrive(Some(Ok(response))) => response.into(),
            Self::Backlog(backlogs) => DescribeBacklogResponse { partitions: backlogs.finish() }.into(),
            Self::Start(results) => {
                let error = results.finish().into_iter().find(|result| *result != ErrorCode::None);
                StartSharePartitionsResponse { error_code: error.unwrap_or(ErrorCode::None).code() }.into()
            }
        }
    }
}
