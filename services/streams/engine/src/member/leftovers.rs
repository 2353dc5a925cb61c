//! Searches for records that an earlier topology has left in a repartition or a buffer that this one lacks, or in a
//! repartition whose types it has changed.
//!
//! A *buffer* is an internal store of records that wait for a slower upstream task.
//!
//! Their inputs are committed, so they would be lost or misread. The search runs whenever a member gets tasks after
//! having had none: only then have the instances with another topology stopped writing.

use std::collections::{BTreeMap, BTreeSet};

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
    /// This topic has a record. The offsets are fetched again, since another member may have ended its own search and
    /// written that record with the new types.
    Confirming(CommandId, String),
}

impl Leftovers {
    /// Whether the search has ended without finding a record.
    pub fn is_cleared(&self) -> bool {
        matches!(self, Self::Reading(partitions) if partitions.is_empty())
    }

    pub fn waits_for(&self, id: CommandId) -> bool {
        matches!(self, Self::FetchingOffsets(asked) | Self::ListingTopics(asked, _) | Self::Confirming(asked, _) if *asked == id)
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
            Self::Confirming(_, topic) => {
                let Some(offsets) = group.decode_offsets(answer)? else { return Ok(()) };
                let is_stable =
                    offsets.topics.iter().flat_map(|listed| &listed.partitions).all(|row| row.error_code == 0);
                if is_stable && let Some(change) = retyped_topics(shared, &offsets).get(&topic) {
                    return Err(misread(&topic, change));
                }
            }
            Self::Due(_) | Self::Reading(_) => unreachable!("these steps wait for no response"),
        }
        Ok(())
    }

    pub fn handle_fetch(
        &mut self,
        now: Instant,
        event: Event,
        shared: Shared<'_>,
        coordinator: Option<BrokerId>,
        client: &Client,
        requests: &mut Requests,
    ) -> Result<()> {
        let Self::Reading(partitions) = self else { unreachable!("only this step reads") };
        match event {
            Event::Fetched { partition, .. } if is_unused_own_name(shared, &partition.topic) => {
                return Err(unprocessed(&partition.topic));
            }
            Event::Fetched { partition, .. } => {
                self.restart(now + RETRY_PAUSE, requests);
                if let Some(coordinator) = coordinator {
                    let mut request = admin::group_offsets::fetch_all(&shared.settings.application);
                    request.require_stable = true;
                    *self = Self::Confirming(requests.call(Target::Broker(coordinator), request), partition.topic);
                }
            }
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

/// Ends the search unless the group's offsets name a topic that the topology lacks or has changed.
fn maybe_list_topics(shared: Shared<'_>, group: OffsetFetchResponseGroup, requests: &mut Requests) -> Leftovers {
    let layout = shared.layout;
    let is_known = |listed: &OffsetFetchResponseTopics| {
        (0..layout.names.len()).any(|topic| layout.is_named(topic, &listed.name, listed.topic_id))
    };
    if group.topics.iter().all(is_known)
        && removed_topics(shared, &group).is_empty()
        && retyped_topics(shared, &group).is_empty()
    {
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
    let retyped = retyped_topics(shared, group);
    let must_be_drained = |name: &&str| is_unused_own_name(shared, name) || retyped.contains_key(*name);
    let mut partitions = BTreeSet::new();

    for topic in topics {
        let Some(name) = topic.name.as_deref().filter(must_be_drained) else { continue };
        if removed.contains(name) && name.ends_with("-buffer-changelog") {
            return Err(unprocessed(name));
        }

        if let Some(change) = retyped.get(name)
            && checkpoints(group).any(|checkpoint| checkpoint.holds && checkpoint.topics.contains_key(name))
        {
            return Err(misread(name, change));
        }

        let offsets = group
            .topics
            .iter()
            .find(|listed| listed.name == name || listed.name.is_empty() && listed.topic_id == topic.topic_id);
        let was_used = offsets.is_some() || removed.contains(name) || retyped.contains_key(name);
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

/// The repartitions that were written only with other types than they have now, each with that change in words.
fn retyped_topics(shared: Shared<'_>, group: &OffsetFetchResponseGroup) -> BTreeMap<String, String> {
    let checkpoints: Vec<_> = checkpoints(group).collect();
    let mut topics = BTreeMap::new();
    for (topic, new) in &shared.graph.repartition_types {
        let name = &shared.graph.topics[*topic].name;
        let written: Vec<_> = checkpoints.iter().filter_map(|checkpoint| checkpoint.written_types.get(name)).collect();

        // A task commits the new types only after a search has found the topic drained.
        if let Some(old) = written.first().filter(|_| !written.contains(&new)) {
            topics.insert(shared.layout.names[*topic].to_string(), format!("its types were {old}, and are {new} now"));
        }
    }
    topics
}

fn is_unused_own_name(shared: Shared<'_>, name: &str) -> bool {
    name.starts_with(&shared.settings.application) && !shared.layout.names.iter().any(|used| **used == *name)
}

fn unprocessed(topic: &str) -> Error {
    let problem = format!("topic {topic} has records that were not processed, and this topology does not read it");
    Error::diagnosed(Fault::RepartitionUnread, Remedy::RevertTopology, problem)
}

fn misread(topic: &str, change: &str) -> Error {
    let problem = format!("topic {topic} has records that were not processed, and {change}");
    Error::diagnosed(Fault::RepartitionUnread, Remedy::RevertTopology, problem)
}
