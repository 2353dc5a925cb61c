//! Searches for records that an earlier topology has left in a repartition or a buffer that this one lacks.
//!
//! A *buffer* is an internal store of records that wait for a slower upstream task.
//!
//! Their inputs are committed, so nothing would process them. The search runs whenever a member gets tasks after
//! having had none: only then have the instances with another topology stopped writing.

use std::collections::BTreeSet;

use highwater_base::ids::{BrokerId, CommandId, Offset, PartitionIndex};
use highwater_base::time::Instant;
use highwater_client_machine::{
    Answer, Client, ConsumeError, Event, Operation, Position, Target, TopicPartition, admin,
};
use highwater_wire::metadata::{MetadataRequest, MetadataResponseTopic};
use highwater_wire::offset_fetch::{OffsetFetchResponseGroup, OffsetFetchResponseTopics};

use super::checkpoint_log::check_retriable;
use super::group::Group;
use super::offsets::checkpoints;
use super::{RETRY_PAUSE, Requests};
use crate::context::Shared;
use crate::{Error, Fault, Remedy, Result};

const REPARTITION_SUFFIXES: [&str; 3] =
    ["-repartition", "-subscription-registration-topic", "-subscription-response-topic"];

/// The steps of the search.
pub(super) enum Leftovers {
    /// It begins no earlier than this.
    Due(Instant),
    FetchingOffsets(CommandId),
    /// All topics are listed, since offsets may name theirs by id.
    ListingTopics(CommandId, OffsetFetchResponseGroup),
    /// The partitions that are not known to be drained. They are read, since transaction markers also count as lag.
    Reading(BTreeSet<TopicPartition>),
}

impl Leftovers {
    /// Whether the search has ended without finding a record.
    pub fn is_cleared(&self) -> bool {
        matches!(self, Self::Reading(partitions) if partitions.is_empty())
    }

    pub fn waits_for(&self, id: CommandId) -> bool {
        matches!(self, Self::FetchingOffsets(asked) | Self::ListingTopics(asked, _) if *asked == id)
    }

    pub fn reads(&self, partition: &TopicPartition) -> bool {
        matches!(self, Self::Reading(partitions) if partitions.contains(partition))
    }

    /// Forgets what was found so far.
    pub fn restart(&mut self, at: Instant, requests: &mut Requests) {
        if let Self::Reading(partitions) = std::mem::replace(self, Self::Due(at)) {
            for partition in partitions {
                requests.operations.push(Operation::Unassign(partition));
            }
        }
    }

    pub fn maybe_search(&mut self, now: Instant, coordinator: BrokerId, shared: Shared<'_>, requests: &mut Requests) {
        if matches!(*self, Self::Due(at) if at <= now) {
            let request = admin::group_offsets::fetch_all(&shared.settings.application);
            *self = Self::FetchingOffsets(requests.call(Target::Broker(coordinator), request));
        }
    }

    pub fn handle_response(
        &mut self,
        now: Instant,
        answer: Option<&Answer>,
        shared: Shared<'_>,
        group: &mut Group,
        requests: &mut Requests,
    ) -> Result<()> {
        match std::mem::replace(self, Self::Due(now + RETRY_PAUSE)) {
            Self::FetchingOffsets(_) => {
                if let Some(offsets) = group.decode_offsets(answer)? {
                    *self = maybe_list_topics(shared, offsets, requests);
                }
            }
            Self::ListingTopics(_, offsets) => {
                if let Some(metadata) = answer.and_then(|answer| answer.decode::<MetadataRequest>().ok()) {
                    *self = read_removed_topics(shared, &offsets, &metadata.topics, requests)?;
                }
            }
            Self::Due(_) | Self::Reading(_) => unreachable!("these steps wait for no response"),
        }
        Ok(())
    }

    pub fn handle_fetch(&mut self, now: Instant, event: Event, client: &Client, requests: &mut Requests) -> Result<()> {
        let Self::Reading(partitions) = self else { unreachable!("only this step reads") };
        match event {
            Event::Fetched { partition, .. } => return Err(unprocessed(&partition.topic)),
            Event::ReachedEnd { partition, .. } if client.lag(&partition) == Some(0) => {
                partitions.remove(&partition);
                requests.operations.push(Operation::Unassign(partition));
            }
            Event::ConsumeFailed { partition, error: ConsumeError::OutOfRange(_) } => {
                requests.operations.push(Operation::Assign { partition, from: Position::Earliest });
            }
            Event::ConsumeFailed { partition, error } => {
                self.restart(now + RETRY_PAUSE, requests);
                check_retriable(&partition, &error)?;
            }
            _ => {}
        }
        Ok(())
    }
}

/// Ends the search unless the group's offsets name a topic that the topology lacks.
fn maybe_list_topics(shared: Shared<'_>, group: OffsetFetchResponseGroup, requests: &mut Requests) -> Leftovers {
    let layout = shared.layout;
    let is_known = |listed: &OffsetFetchResponseTopics| {
        (0..layout.names.len()).any(|topic| layout.is_named(topic, &listed.name, listed.topic_id))
    };
    if group.topics.iter().all(is_known) && removed_topics(shared, &group).is_empty() {
        return Leftovers::Reading(BTreeSet::new());
    }

    let request = admin::topics::describe_all();
    Leftovers::ListingTopics(requests.call(Target::Any, request), group)
}

fn read_removed_topics(
    shared: Shared<'_>,
    group: &OffsetFetchResponseGroup,
    topics: &[MetadataResponseTopic],
    requests: &mut Requests,
) -> Result<Leftovers> {
    let removed = removed_topics(shared, group);
    let mut partitions = BTreeSet::new();

    for topic in topics {
        let Some(name) = topic.name.as_deref().filter(|name| is_unused_own_name(shared, name)) else { continue };
        if removed.contains(name) && name.ends_with("-buffer-changelog") {
            return Err(unprocessed(name));
        }

        let offsets = group
            .topics
            .iter()
            .find(|listed| listed.name == name || listed.name.is_empty() && listed.topic_id == topic.topic_id);
        let was_used = offsets.is_some() || removed.contains(name);
        if !was_used || !REPARTITION_SUFFIXES.iter().any(|suffix| name.ends_with(suffix)) {
            continue;
        }

        for index in topic.partitions.iter().map(|partition| partition.partition_index) {
            let row = offsets.and_then(|offsets| offsets.partitions.iter().find(|row| row.partition_index == index));
            let from = Position::Offset(Offset(row.map_or(0, |row| row.committed_offset.max(0))));
            let partition = TopicPartition::new(name, PartitionIndex(index));
            requests.operations.push(Operation::Assign { partition: partition.clone(), from });
            partitions.insert(partition);
        }
    }
    Ok(Leftovers::Reading(partitions))
}

/// The topics that the checkpoints name and the topology lacks. Changelogs count only if their task held records.
fn removed_topics(shared: Shared<'_>, group: &OffsetFetchResponseGroup) -> BTreeSet<String> {
    let mut topics = BTreeSet::new();
    for checkpoint in checkpoints(group) {
        if checkpoint.holds {
            let application = &shared.settings.application;
            topics.extend(checkpoint.stores.keys().map(|store| format!("{application}-{store}-changelog")));
        }
        topics.extend(checkpoint.topics.into_keys());
    }
    topics.retain(|name| is_unused_own_name(shared, name));
    topics
}

fn is_unused_own_name(shared: Shared<'_>, name: &str) -> bool {
    name.starts_with(&shared.settings.application) && !shared.layout.names.iter().any(|used| **used == *name)
}

fn unprocessed(topic: &str) -> Error {
    let problem = format!("topic {topic} has records that were not processed, and this topology does not read it");
    Error::diagnosed(Fault::RepartitionUnread, Remedy::RevertTopology, problem)
}
