//! The APIs of share groups.
//!
//! Sources: KIP-932, KIP-1206, KIP-1222, KIP-1226.
//! Deliberately absent: the APIs of Kafka's share coordinator. A group's own coordinator stores its state.

mod coordinated;
mod delivery;
mod lag;
mod led;
pub(super) mod letters;
mod parse;
mod progress;
mod sessions;

use highwater_security::acl::{Operation, Resource};
use highwater_wire::{AnyRequest, AnyResponse, ErrorCode, Uuid};

use self::coordinated::CoordinatedCall;
use self::delivery::DeliveryCall;
use self::lag::LagCall;
use self::led::LedCall;
pub(super) use self::sessions::ShareSessions;
use super::call::{Context, Outcome};
use super::gather::Gather;
use super::groups::coordinator_of;
use crate::group::{GroupCall, ShareCall, ShareReply};
use crate::ids::{PartitionId, PartitionIndex, ShardId, Ticket, TopicId};
use crate::message::{SessionReply, ShareResponse};
use crate::metadata::features;

/// The pattern of all requests that this module serves.
macro_rules! any_share_request {
    () => {
        AnyRequest::ShareFetch(_)
            | AnyRequest::ShareAcknowledge(_)
            | AnyRequest::ShareGroupHeartbeat(_)
            | AnyRequest::ShareGroupDescribe(_)
            | AnyRequest::DescribeShareGroupOffsets(_)
            | AnyRequest::AlterShareGroupOffsets(_)
            | AnyRequest::DeleteShareGroupOffsets(_)
            | AnyRequest::UpdateShareState(_)
            | AnyRequest::DescribeBacklog(_)
            | AnyRequest::ListShareProgress(_)
            | AnyRequest::RedriveRecords(_)
            | AnyRequest::StartSharePartitions(_)
    };
}
pub(super) use any_share_request;

/// A request in progress.
pub(super) enum ShareWork {
    Delivery(Box<DeliveryCall>),
    Coordinated(Box<CoordinatedCall>),
    Lag(Box<LagCall>),
    Led(LedCall),
    Progress(Gather<CoordinatorReply>),
}

/// A response that such a request has waited for.
#[derive(Debug)]
pub enum ShareInput {
    /// From a group's coordinator.
    Coordinator(CoordinatorReply),
    /// From the owner of some partitions.
    Partitions(ShareResponse),
    /// From another gateway.
    Session(SessionReply),
    /// From a broker; `None` if the request has failed.
    Broker(Option<Box<AnyResponse>>),
}

type CoordinatorReply = Result<ShareReply, ErrorCode>;

impl ShareWork {
    pub fn begin(context: &mut Context<'_>, request: AnyRequest) -> Self {
        match request {
            AnyRequest::ShareFetch(request) => Self::Delivery(DeliveryCall::begin(context, request).into()),
            AnyRequest::ShareAcknowledge(request) => {
                Self::Delivery(DeliveryCall::begin(context, parse::as_fetch(request)).into())
            }
            AnyRequest::DescribeShareGroupOffsets(request) => Self::Lag(LagCall::begin(context, request).into()),
            AnyRequest::DescribeBacklog(request) => Self::Led(LedCall::describe_backlog(context, &request)),
            AnyRequest::ListShareProgress(request) => Self::Progress(progress::begin(context, request)),
            AnyRequest::RedriveRecords(request) => Self::Led(LedCall::redrive(context, request)),
            AnyRequest::StartSharePartitions(request) => Self::Led(LedCall::start(context, &request)),
            request => Self::Coordinated(CoordinatedCall::begin(context, request).into()),
        }
    }

    pub fn handle(&mut self, context: &mut Context<'_>, ticket: Ticket, input: ShareInput) {
        match (self, input) {
            (Self::Delivery(call), ShareInput::Session(reply)) => call.handle_session(context, reply),
            (Self::Delivery(call), ShareInput::Partitions(response)) => {
                call.handle_partitions(context, ticket, response)
            }
            (Self::Coordinated(call), ShareInput::Coordinator(reply)) => call.handle_reply(context, ticket, reply),
            (Self::Coordinated(call), ShareInput::Broker(_)) => call.handle_start(context),
            (Self::Lag(call), ShareInput::Coordinator(reply)) => call.handle_positions(context, ticket, reply),
            (Self::Lag(call), ShareInput::Broker(response)) => call.handle_backlogs(ticket, response.as_deref()),
            (Self::Led(call), ShareInput::Partitions(response)) => call.place(ticket, response),
            (Self::Progress(replies), ShareInput::Coordinator(reply)) => replies.place(ticket, vec![reply]),
            (_, input) => unreachable!("not an answer to what was asked: {input:?}"),
        }
    }

    pub fn is_complete(&self) -> bool {
        match self {
            Self::Delivery(call) => call.is_complete(),
            Self::Coordinated(call) => call.is_complete(),
            Self::Lag(call) => call.is_complete(),
            Self::Led(call) => call.is_complete(),
            Self::Progress(replies) => replies.is_complete(),
        }
    }

    pub fn end(self, context: &mut Context<'_>) -> Outcome {
        match self {
            Self::Delivery(call) => call.end(context),
            Self::Coordinated(call) => call.end(context).into(),
            Self::Lag(call) => call.end().into(),
            Self::Led(call) => call.end().into(),
            Self::Progress(replies) => progress::end(replies).into(),
        }
    }

    /// Cancels the work on other shards for an abandoned request.
    pub fn cancel(&self, context: &mut Context<'_>) {
        if let Self::Delivery(call) = self {
            call.cancel(context);
        }
    }
}

/// Checks that share groups are enabled, and that the caller may do this to the group.
fn admit(context: &mut Context<'_>, operation: Operation, group: &str) -> Result<(), ErrorCode> {
    context.require(operation, Resource::group(group))?;
    if features::has_share_groups(context.image) { Ok(()) } else { Err(ErrorCode::UnsupportedVersion) }
}

/// Sends each call that has not failed yet to its group's coordinator.
fn ask_coordinators(
    context: &mut Context<'_>,
    operation: Operation,
    calls: Vec<Result<ShareCall, ErrorCode>>,
) -> Gather<CoordinatorReply> {
    let mut replies = Gather::new(calls.len());
    for (index, call) in calls.into_iter().enumerate() {
        let asked = call.and_then(|call| {
            let group = call.group().expect("only the survey of progress concerns all groups");
            admit(context, operation, group)?;
            let partition = coordinator_of(context, operation, group)?;
            Ok(context.ask_group(ShardId::owner_of(partition, context.shards), partition, GroupCall::Share(call)))
        });
        match asked {
            Ok(ticket) => replies.expect(ticket, vec![index]),
            Err(error) => replies.set(index, Err(error)),
        }
    }
    replies
}

fn partition_id(topic: Uuid, index: i32) -> PartitionId {
    PartitionId { topic: TopicId(topic.0), index: PartitionIndex(index) }
}

/// The code and the message of an error in a response.
fn error_fields(error: ErrorCode) -> (i16, Option<String>) {
    let message = match error {
        ErrorCode::None => return (error.code(), None),
        ErrorCode::UnsupportedVersion => "share groups need the feature share.version",
        ErrorCode::GroupIdNotFound => "there is no share group with this id; a consumer group may be using it",
        ErrorCode::InvalidRecordState => "the member has no lock on the record, or may not renew it",
        ErrorCode::PolicyViolation => {
            "the reset would drop pending dead letters; redrive them first, or delete the group's offsets"
        }
        error => error.description(),
    };
    (error.code(), Some(message.to_owned()))
}
