//! ListShareProgress: how far the share groups of this broker's coordinators have got in each partition.

use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::list_share_progress::ShareProgress;
use highwater_wire::{ErrorCode, ListShareProgressRequest, ListShareProgressResponse, Uuid};

use super::CoordinatorReply;
use crate::gateway::call::Context;
use crate::gateway::gather::Gather;
use crate::group::{GroupCall, ShareCall, ShareReply};
use crate::ids::{PartitionId, ShardId};
use crate::metadata::OFFSETS_TOPIC;

/// Asks each of the request's coordinators once.
pub(super) fn begin(context: &mut Context<'_>, request: ListShareProgressRequest) -> Gather<CoordinatorReply> {
    let indexes: BTreeSet<i32> = request.coordinators.into_iter().collect();
    let mut replies = Gather::new(indexes.len());
    for (row, index) in indexes.into_iter().enumerate() {
        let coordinator = context.image.partition_named((OFFSETS_TOPIC, index)).map(|(id, _)| id);
        match coordinator.filter(|id| context.leader_of(*id) == Some(context.config.node_id)) {
            Some(id) => {
                let shard = ShardId::owner_of(id, context.shards);
                replies.expect(context.ask_group(shard, id, GroupCall::Share(ShareCall::Progress)), vec![row]);
            }
            None => replies.set(row, Err(ErrorCode::NotCoordinator)),
        }
    }
    replies
}

/// The lowest offsets of all replies, or the first error.
pub(super) fn end(replies: Gather<CoordinatorReply>) -> ListShareProgressResponse {
    let mut ends = BTreeMap::new();
    for reply in replies.finish() {
        let progress = match reply {
            Ok(ShareReply::Progress(progress)) => progress,
            Ok(reply) => unreachable!("not an answer to what was asked: {reply:?}"),
            Err(error) => return ListShareProgressResponse { error_code: error.code(), ..Default::default() },
        };
        for (partition, end) in progress {
            let lowest = ends.entry(partition).or_insert(end);
            *lowest = end.min(*lowest);
        }
    }

    let row = |(partition, processed_end): (PartitionId, i64)| ShareProgress {
        topic_id: Uuid(partition.topic.0),
        partition_index: partition.index.0,
        processed_end,
    };
    ListShareProgressResponse { partitions: ends.into_iter().map(row).collect(), ..Default::default() }
}
