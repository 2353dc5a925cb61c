//! Reads and commits the offsets of consumer groups.

use std::collections::BTreeMap;

use highwater_base::ids::{BrokerId, PartitionIndex};
use highwater_client::SessionError;
use highwater_client_machine::{CallError, Target, admin};
use highwater_connect_api::{AclOperation, Error, Need, Result, TopicPartition};
use highwater_wire::ErrorCode;
use highwater_wire::list_groups::{ListGroupsResponse, ListedGroup};
use highwater_wire::offset_fetch::OffsetFetchResponse;

use crate::cluster::{Cluster, Listing, check};
use crate::topics::no_result;

/// A group's offset and metadata in each partition.
pub(crate) type GroupOffsets = BTreeMap<TopicPartition, (i64, String)>;

impl Cluster {
    /// The groups that may have committed offsets, with their coordinators. A share group has none.
    ///
    /// Those whose coordinator is not available are left out, so that they do not hold up the checkpoints of others.
    pub async fn groups(&mut self) -> Result<BTreeMap<String, BrokerId>> {
        let lists = self.retry(async |cluster| cluster.ask_each_broker().await).await?;
        let groups = with_coordinators(lists).filter(|(group, _)| group.protocol_type != admin::share_groups::PROTOCOL);
        Ok(groups.map(|(group, broker)| (group.group_id, broker)).collect())
    }

    /// All groups of all kinds, with their coordinators.
    pub async fn list_groups(&mut self) -> Result<Vec<(ListedGroup, BrokerId)>> {
        let attempt = async |cluster: &mut Self| {
            let lists = cluster.ask_each_broker().await?;
            admin::coordinators::check_coverage(lists.iter().map(|(_, list)| &list.coverage))
                .map_err(|incomplete| Error::unavailable(format!("cannot list groups: {incomplete}")))?;
            Ok(with_coordinators(lists).collect())
        };
        self.retry(attempt).await
    }

    /// A group's offsets in the topics of the listing. `hint` is the broker that was its coordinator a moment ago.
    pub async fn offsets(&mut self, group: &str, hint: Option<BrokerId>, listing: &Listing) -> Result<GroupOffsets> {
        self.permit.require(Need::group(AclOperation::Describe, group)).await?;

        if let Some(broker) = hint
            && let Ok(offsets) = self.offsets_at(broker, group, listing).await
        {
            return Ok(offsets);
        }

        let attempt = async |cluster: &mut Self| {
            let coordinator = cluster.coordinator(group).await?;
            cluster.offsets_at(coordinator, group, listing).await
        };
        self.retry(attempt).await
    }

    /// Commits offsets for a group that has no members. Returns false if it has some: the coordinator decides that
    /// together with the commit, so a running consumer's offsets are never overwritten. It is also false for a share
    /// group.
    pub async fn commit(&mut self, group: &str, offsets: &GroupOffsets, listing: &Listing) -> Result<bool> {
        self.permit.require(Need::group(AclOperation::Read, group)).await?;
        for partition in offsets.keys() {
            self.permit.require(Need::topic(AclOperation::Read, &partition.topic)).await?;
        }

        let rows = offsets.iter().map(|(partition, (offset, metadata))| {
            (partition, admin::group_offsets::offset(partition.index.0, *offset, Some(metadata.clone())))
        });
        let topics = admin::by_topic(rows).into_iter().filter_map(|(name, rows)| {
            let id = listing.topics.get(&name)?.id;
            Some((name, id, rows))
        });
        let request = admin::group_offsets::commit(group, topics);

        let attempt = async |cluster: &mut Self| {
            let coordinator = Target::Broker(cluster.coordinator(group).await?);
            let response = cluster.call(coordinator, request.clone()).await?;
            let Some(code) = admin::group_offsets::commit_errors(&response).next() else { return Ok(true) };
            match code {
                ErrorCode::UnknownMemberId
                | ErrorCode::IllegalGeneration
                | ErrorCode::RebalanceInProgress
                | ErrorCode::GroupIdNotFound => Ok(false),
                _ => check(code.code(), None).map(|()| true),
            }
        };
        self.retry(attempt).await
    }

    async fn ask_each_broker(&mut self) -> Result<Vec<(BrokerId, ListGroupsResponse)>> {
        let mut lists = Vec::new();
        for broker in self.list_once().await?.brokers {
            let list = self.call(Target::Broker(broker), admin::groups::list()).await?;
            check(list.error_code, None)?;
            lists.push((broker, list));
        }
        Ok(lists)
    }

    async fn offsets_at(&mut self, broker: BrokerId, group: &str, listing: &Listing) -> Result<GroupOffsets> {
        let request = admin::group_offsets::fetch_all(group);
        let response = match self.session.call(Target::Broker(broker), request).await {
            // Before Kafka 3.0, a request names a single group.
            Err(SessionError::Call(CallError::Encode(_))) => {
                let request = admin::group_offsets::fetch_all_unbatched(group);
                self.call(Target::Broker(broker), request).await?
            }
            outcome => outcome.map_err(|error| self.side().session_error(error))?,
        };
        offsets_in(response, listing)
    }

    async fn coordinator(&mut self, group: &str) -> Result<BrokerId> {
        let request = admin::coordinators::of_group(group);
        let (code, broker) = match self.session.call(Target::Any, request).await {
            // Before Kafka 3.0, a request names a single key.
            Err(SessionError::Call(CallError::Encode(_))) => {
                let request = admin::coordinators::of_group_unbatched(group);
                self.call(Target::Any, request).await.map(|found| (found.error_code, found.node_id))?
            }
            outcome => {
                let found = outcome.map_err(|error| self.side().session_error(error))?.coordinators.pop();
                found.map(|found| (found.error_code, found.node_id)).ok_or_else(no_result)?
            }
        };

        check(code, None)?;
        Ok(BrokerId(broker))
    }
}

fn with_coordinators(lists: Vec<(BrokerId, ListGroupsResponse)>) -> impl Iterator<Item = (ListedGroup, BrokerId)> {
    lists.into_iter().flat_map(|(broker, list)| list.groups.into_iter().map(move |group| (group, broker)))
}

/// The offsets in a response of any version. Topics are named by id in the newest.
pub(crate) fn offsets_in(response: OffsetFetchResponse, listing: &Listing) -> Result<GroupOffsets> {
    let mut offsets = GroupOffsets::new();
    let mut add = |topic: &str, index, offset, metadata: Option<String>| {
        if offset >= 0 {
            offsets.insert(TopicPartition::new(topic, PartitionIndex(index)), (offset, metadata.unwrap_or_default()));
        }
    };

    // Versions before 8 have one group, at the top level.
    check(response.error_code, None)?;
    for topic in response.topics {
        for row in topic.partitions {
            add(&topic.name, row.partition_index, row.committed_offset, row.metadata);
        }
    }

    for group in response.groups.into_iter().filter(|group| group.error_code != ErrorCode::GroupIdNotFound.code()) {
        check(group.error_code, None)?;
        for topic in group.topics {
            let name = if topic.name.is_empty() { listing.name_of(topic.topic_id) } else { Some(topic.name.as_str()) };
            let Some(name) = name else { continue };
            for row in topic.partitions {
                add(name, row.partition_index, row.committed_offset, row.metadata);
            }
        }
    }
    Ok(offsets)
}
