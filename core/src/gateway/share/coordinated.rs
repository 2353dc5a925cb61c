//! The requests that only a share group's coordinator serves.
//!
//! A subscription or a reset may also wait for leaders, which choose the group's start offsets.

use std::collections::{BTreeMap, BTreeSet};

use highwater_security::acl::{Operation, Resource};
use highwater_wire::alter_share_group_offsets::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use highwater_wire::delete_share_group_offsets::DeleteShareGroupOffsetsResponseTopic;
use highwater_wire::share_group_describe::DescribedGroup;
use highwater_wire::update_share_state::StateResult;
use highwater_wire::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, AnyRequest, AnyResponse,
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse, ErrorCode, ShareGroupDescribeRequest,
    ShareGroupDescribeResponse, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, UpdateShareStateResponse,
    Uuid,
};

use super::{CoordinatorReply, admit, ask_coordinators, error_fields};
use crate::gateway::call::Context;
use crate::gateway::foreign_text::make_utf8;
use crate::gateway::gather::Gather;
use crate::gateway::topics::TopicRef;
use crate::group::{ShareCall, ShareReply, StartRequests};
use crate::ids::{Ticket, TopicId};

/// How often one heartbeat asks the leaders, which may change meanwhile.
const START_ATTEMPTS_MAX: u8 = 2;

/// A request in progress.
pub(in crate::gateway) struct CoordinatedCall {
    replies: Gather<CoordinatorReply>,
    asked: Asked,
    starts_awaited: usize,
    start_attempts: u8,
    /// The heartbeat to repeat once the leaders have responded.
    postponed: Option<ShareGroupHeartbeatRequest>,
}

/// What must be kept of the request.
enum Asked {
    Heartbeat,
    /// The number of its partitions.
    UpdateState(usize),
    Describe(ShareGroupDescribeRequest),
    /// The results, provided that the coordinator agrees.
    Alter(Vec<AlterShareGroupOffsetsResponseTopic>),
    Delete(Vec<(String, Result<TopicId, ErrorCode>)>),
}

impl CoordinatedCall {
    pub fn begin(context: &mut Context<'_>, request: AnyRequest) -> Self {
        let (operation, (asked, call)) = match request {
            AnyRequest::ShareGroupDescribe(request) => {
                let calls = request.group_ids.iter().map(|id| Ok(ShareCall::Describe(id.clone()))).collect();
                return Self::new(ask_coordinators(context, Operation::Describe, calls), Asked::Describe(request));
            }
            AnyRequest::ShareGroupHeartbeat(request) => {
                (Operation::Read, (Asked::Heartbeat, heartbeat(context, request)))
            }
            AnyRequest::UpdateShareState(request) => {
                (Operation::Read, (Asked::UpdateState(request.partitions.len()), Ok(ShareCall::UpdateState(request))))
            }
            AnyRequest::AlterShareGroupOffsets(request) => (Operation::Read, alter(context, request)),
            AnyRequest::DeleteShareGroupOffsets(request) => (Operation::Delete, delete(context, request)),
            request => unreachable!("{} is not for a share group's coordinator", request.key()),
        };

        Self::new(ask_coordinators(context, operation, vec![call]), asked)
    }

    pub fn handle_reply(&mut self, context: &mut Context<'_>, ticket: Ticket, mut reply: CoordinatorReply) {
        if let Ok(ShareReply::Reset(starts)) = &mut reply {
            self.ask_leaders(context, std::mem::take(starts));
        }
        if let Ok(ShareReply::Unstarted(heartbeat, starts)) = reply {
            if self.start_attempts < START_ATTEMPTS_MAX {
                self.postponed = Some(heartbeat);
                self.ask_leaders(context, starts);
            }
            // Clients retry after this error, and keep their coordinator.
            reply = Err(ErrorCode::CoordinatorLoadInProgress);
        }
        self.replies.place(ticket, vec![reply]);
    }

    /// Handles the end of a request to a leader. The coordinator knows best whether it has succeeded.
    pub fn handle_start(&mut self, context: &mut Context<'_>) {
        self.starts_awaited -= 1;
        if self.starts_awaited == 0
            && let Some(heartbeat) = self.postponed.take()
        {
            self.replies = ask_coordinators(context, Operation::Read, vec![Ok(ShareCall::Heartbeat(heartbeat))]);
        }
    }

    pub fn is_complete(&self) -> bool {
        self.replies.is_complete() && self.starts_awaited == 0
    }

    pub fn end(self, context: &mut Context<'_>) -> AnyResponse {
        let mut replies = self.replies.finish();
        if let Asked::Describe(request) = &self.asked {
            let describe = |(id, reply)| described(context, id, reply, request.include_authorized_operations);
            let groups = request.group_ids.iter().map(String::as_str).zip(replies).map(describe).collect();
            return ShareGroupDescribeResponse { groups, ..Default::default() }.into();
        }

        match (self.asked, replies.remove(0)) {
            (asked, Err(error)) => asked.error_response(error),
            (_, Ok(ShareReply::Heartbeat(response))) => response.into(),
            (_, Ok(ShareReply::UpdateState(response))) => response.into(),
            (Asked::Alter(responses), Ok(_)) => {
                AlterShareGroupOffsetsResponse { responses, ..Default::default() }.into()
            }
            (Asked::Delete(topics), Ok(ShareReply::DeleteTopics(removed))) => deleted(topics, &removed).into(),
            (_, reply) => unreachable!("not an answer to what was asked: {reply:?}"),
        }
    }

    fn new(replies: Gather<CoordinatorReply>, asked: Asked) -> Self {
        Self { replies, asked, starts_awaited: 0, start_attempts: 0, postponed: None }
    }

    fn ask_leaders(&mut self, context: &mut Context<'_>, starts: StartRequests) {
        self.start_attempts += 1;
        self.starts_awaited = starts.len();
        for (leader, request) in starts {
            context.ask_start(leader, request);
        }
    }
}

impl Asked {
    fn error_response(self, error: ErrorCode) -> AnyResponse {
        let (error_code, error_message) = error_fields(error);
        match self {
            Self::Heartbeat => ShareGroupHeartbeatResponse { error_code, error_message, ..Default::default() }.into(),
            Self::UpdateState(rows) => {
                UpdateShareStateResponse { partitions: vec![StateResult { error_code, ..Default::default() }; rows] }
                    .into()
            }
            Self::Alter(_) => AlterShareGroupOffsetsResponse { error_code, error_message, ..Default::default() }.into(),
            Self::Delete(_) => {
                DeleteShareGroupOffsetsResponse { error_code, error_message, ..Default::default() }.into()
            }
            Self::Describe(_) => unreachable!("each group has its own error"),
        }
    }
}

fn heartbeat(context: &mut Context<'_>, request: ShareGroupHeartbeatRequest) -> Result<ShareCall, ErrorCode> {
    admit(context, Operation::Read, &request.group_id)?;
    for topic in request.subscribed_topic_names.iter().flatten() {
        context.require(Operation::Describe, Resource::topic(topic))?;
    }
    Ok(ShareCall::Heartbeat(request))
}

fn alter(context: &mut Context<'_>, request: AlterShareGroupOffsetsRequest) -> (Asked, Result<ShareCall, ErrorCode>) {
    let mut offsets = BTreeMap::new();
    let mut responses = Vec::new();
    for topic in request.topics {
        let found = readable_topic(context, &topic.topic_name);
        let mut partitions = Vec::new();
        for row in topic.partitions {
            let partition_index = row.partition_index;
            let partition = found.and_then(|id| TopicRef::Id(id).partition(context.image, partition_index));
            offsets.extend(partition.map(|id| (id, row.start_offset)));
            let (error_code, error_message) = error_fields(partition.err().unwrap_or(ErrorCode::None));
            partitions.push(AlterShareGroupOffsetsResponsePartition { partition_index, error_code, error_message });
        }
        let topic_id = Uuid(found.unwrap_or_default().0);
        responses.push(AlterShareGroupOffsetsResponseTopic { topic_name: topic.topic_name, topic_id, partitions });
    }
    (Asked::Alter(responses), Ok(ShareCall::Reset(request.group_id, offsets)))
}

fn delete(context: &mut Context<'_>, request: DeleteShareGroupOffsetsRequest) -> (Asked, Result<ShareCall, ErrorCode>) {
    let names = request.topics.iter().map(|topic| &topic.topic_name);
    let topics: Vec<_> = names.map(|name| (name.clone(), readable_topic(context, name))).collect();
    let ids = topics.iter().filter_map(|(_, id)| id.ok()).collect();
    (Asked::Delete(topics), Ok(ShareCall::DeleteTopics(request.group_id, ids)))
}

fn deleted(
    topics: Vec<(String, Result<TopicId, ErrorCode>)>,
    removed: &BTreeSet<TopicId>,
) -> DeleteShareGroupOffsetsResponse {
    let row = |(topic_name, found): (String, Result<TopicId, ErrorCode>)| {
        let result = found.and_then(|id| removed.get(&id).copied().ok_or(ErrorCode::UnknownTopicOrPartition));
        let (error_code, error_message) = error_fields(result.err().unwrap_or(ErrorCode::None));
        DeleteShareGroupOffsetsResponseTopic {
            topic_name,
            topic_id: Uuid(result.unwrap_or_default().0),
            error_code,
            error_message,
        }
    };
    DeleteShareGroupOffsetsResponse { responses: topics.into_iter().map(row).collect(), ..Default::default() }
}

fn described(context: &mut Context<'_>, id: &str, reply: CoordinatorReply, with_operations: bool) -> DescribedGroup {
    let visible = reply.and_then(|reply| {
        let ShareReply::Describe(mut group) = reply else { unreachable!("not an answer to what was asked: {reply:?}") };
        for topic in group.members.iter().flat_map(|member| &member.assignment.topic_partitions) {
            context.require(Operation::Describe, Resource::topic(&topic.topic_name))?;
        }
        for member in &mut group.members {
            make_utf8([&mut member.member_id, &mut member.client_id]);
            make_utf8(&mut member.rack_id);
            make_utf8(&mut member.subscribed_topic_names);
        }
        if with_operations {
            group.authorized_operations = context.operations(Resource::group(id));
        }
        Ok(group)
    });
    visible.unwrap_or_else(|error| {
        let (error_code, error_message) = error_fields(error);
        DescribedGroup { group_id: id.to_owned(), error_code, error_message, ..Default::default() }
    })
}

fn readable_topic(context: &mut Context<'_>, name: &str) -> Result<TopicId, ErrorCode> {
    context.require(Operation::Read, Resource::topic(name))?;
    context.image.topic(name).map(|topic| topic.id).ok_or(ErrorCode::UnknownTopicOrPartition)
}
