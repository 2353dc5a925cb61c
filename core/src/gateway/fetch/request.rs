//! What a Fetch request asks for: its reader, and the changes to its session.

use std::collections::BTreeMap;

use highwater_security::acl::Operation;
use highwater_wire::Isolation;
use highwater_wire::fetch::{FetchRequest, ReplicaState};

use super::Row;
use crate::gateway::call::Context;
use crate::gateway::fetch_session::{PartitionKey, SessionRequest, Wanted};
use crate::gateway::topics::TopicRef;
use crate::ids::{BrokerId, LeaderEpoch, Offset, PartitionId};
use crate::message::{FetchTarget, FetchingReplica};
use crate::time::WallMs;

/// The first version that names topics by id (KIP-516).
const TOPIC_ID_VERSION: i16 = 13;

/// The first version whose consumers know of followers (KIP-392).
const FOLLOWER_VERSION: i16 = 11;

/// Who fetches.
pub(super) struct Fetcher {
    pub isolation: Isolation,
    pub replica: Option<ReplicaState>,
    /// The rack of a consumer that may be directed to a follower.
    rack: Option<String>,
}

impl Fetcher {
    pub fn of(context: &Context<'_>, request: &FetchRequest) -> Self {
        let replica = replica_of(request);
        let knows_racks = context.config.replica_selector_is_rack_aware && replica.is_none();
        let rack = Some(request.rack_id.clone()).filter(|rack| knows_racks && !rack.is_empty());
        Self { isolation: Isolation::from_code(request.isolation_level), replica, rack }
    }

    /// Resolves and authorizes a partition.
    pub fn row(&self, context: &mut Context<'_>, key: PartitionKey, wanted: Wanted) -> Row {
        let target = key.0.partition_to(Operation::Read, context, key.1).map(|partition| FetchTarget {
            partition,
            offset: wanted.offset,
            bytes_max: wanted.bytes_max,
            at_least_one: false,
            current_leader_epoch: epoch(wanted.current_leader_epoch),
            last_fetched_epoch: epoch(wanted.last_fetched_epoch),
            replica: self.replica.as_ref().map(|state| FetchingReplica {
                broker: BrokerId(state.replica_id),
                broker_epoch: state.replica_epoch,
                wall: wall_of(state),
                log_start_offset: wanted.log_start_offset,
                high_watermark: wanted.high_watermark,
                damaged_in: epoch(wanted.damaged_in_epoch),
                synced_offset: wanted.synced_offset,
            }),
            leader_only: context.version < FOLLOWER_VERSION,
            nearby: self.rack.as_deref().and_then(|rack| nearby(context, partition, rack)),
            isolation: self.isolation,
        });
        Row { key, target }
    }
}

/// The replica that a request comes from.
fn replica_of(request: &FetchRequest) -> Option<ReplicaState> {
    let state = &request.replica_state;
    let replica_id = if state.replica_id >= 0 { state.replica_id } else { request.replica_id };
    (replica_id >= 0).then_some(ReplicaState { replica_id, ..*state })
}

/// A member of the ISR in the reader's rack, where the leader is in another.
fn nearby(context: &Context<'_>, partition: PartitionId, rack: &str) -> Option<BrokerId> {
    let partition = context.image.partition(partition)?;
    let is_there = |id: &BrokerId| context.image.broker(*id).is_some_and(|broker| broker.rack.as_deref() == Some(rack));
    let member = partition.isr.iter().copied().find(is_there)?;
    (!partition.leader.as_ref().is_some_and(is_there)).then_some(member)
}

fn wall_of(replica: &ReplicaState) -> Option<WallMs> {
    (replica.wall_ms >= 0).then_some(WallMs(replica.wall_ms))
}

/// Parses an epoch field, in which any negative value means unknown.
fn epoch(value: i32) -> Option<LeaderEpoch> {
    (value >= 0).then_some(LeaderEpoch(value))
}

/// The request's changes to its fetch session. Of a partition that it names twice, the last entry counts.
pub(super) fn session_request(context: &Context<'_>, request: FetchRequest) -> SessionRequest {
    let by_topic_id = context.version >= TOPIC_ID_VERSION;
    let replica = replica_of(&request);

    let mut places = BTreeMap::new();
    let mut wanted: Vec<(PartitionKey, Wanted)> = Vec::new();
    for topic in request.topics {
        let reference = TopicRef::new(by_topic_id, topic.topic, topic.topic_id);
        for partition in topic.partitions {
            let key = (reference.clone(), partition.partition);
            let want = Wanted {
                offset: Offset(partition.fetch_offset),
                bytes_max: u64::try_from(partition.partition_max_bytes).unwrap_or(0),
                current_leader_epoch: partition.current_leader_epoch,
                last_fetched_epoch: partition.last_fetched_epoch,
                log_start_offset: Offset(partition.log_start_offset),
                high_watermark: Offset(partition.high_watermark),
                damaged_in_epoch: partition.damaged_in_epoch,
                synced_offset: Some(Offset(partition.synced_offset)).filter(|offset| offset.0 >= 0),
            };

            match places.get(&key) {
                Some(&place) => wanted[place] = (key, want),
                None => {
                    places.insert(key.clone(), wanted.len());
                    wanted.push((key, want));
                }
            }
        }
    }

    let forgotten = request.forgotten_topics_data.into_iter().flat_map(|topic| {
        let reference = TopicRef::new(by_topic_id, topic.topic, topic.topic_id);
        topic.partitions.into_iter().map(move |partition| (reference.clone(), partition))
    });

    SessionRequest {
        is_follower: replica.is_some(),
        clock: replica.and_then(|replica| Some((BrokerId(replica.replica_id), wall_of(&replica)?))),
        call: context.call,
        id: request.session_id,
        epoch: request.session_epoch,
        by_topic_id,
        forgotten: forgotten.collect(),
        wanted,
    }
}
