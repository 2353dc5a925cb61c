//! Asks the brokers where the partitions of some topics end.
//!
//! A *probe* is one Metadata request, followed by a ListOffsets to each leader. An upstream task (a *writer*) counts as
//! idle only if its sources still end where it has reported.
//!
//! Each probe looks the leaders up anew, since a deposed one would report an old end and make a writer seem idle.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_base::ids::{BrokerId, CommandId};
use highwater_base::time::Instant;
use highwater_client_machine::admin::offsets::LATEST;
use highwater_client_machine::{Answer, Isolation, Target, admin};
use highwater_wire::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse};
use highwater_wire::metadata::{MetadataRequest, MetadataResponse};

use super::Requests;
use crate::progress::{LogEnds, TopicEnds};

/// A probe ends without the brokers that have not responded by then.
const TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Probe {
    metadata: Option<CommandId>,
    listings: BTreeSet<CommandId>,
    deadline: Instant,
    pub ends: LogEnds,
}

impl Probe {
    pub fn start(topics: BTreeSet<String>, now: Instant, requests: &mut Requests) -> Self {
        let request = admin::topics::describe(&topics);
        Self {
            metadata: Some(requests.call(Target::Any, request)),
            listings: BTreeSet::new(),
            deadline: now + TIMEOUT,
            ends: LogEnds(topics.into_iter().map(|topic| (topic, TopicEnds::default())).collect()),
        }
    }

    pub fn waits_for(&self, id: CommandId) -> bool {
        self.metadata == Some(id) || self.listings.contains(&id)
    }

    pub fn is_over(&self, now: Instant) -> bool {
        self.metadata.is_none() && self.listings.is_empty() || self.deadline <= now
    }

    /// The ends that a failed request was for stay unknown.
    pub fn handle_response(&mut self, id: CommandId, answer: Option<&Answer>, requests: &mut Requests) {
        if self.listings.remove(&id) {
            if let Some(Ok(response)) = answer.map(Answer::decode::<ListOffsetsRequest>) {
                self.note_ends(&response);
            }
        } else {
            self.metadata = None;
            if let Some(Ok(response)) = answer.map(Answer::decode::<MetadataRequest>) {
                self.ask_leaders(&response, requests);
            }
        }
    }

    fn ask_leaders(&mut self, metadata: &MetadataResponse, requests: &mut Requests) {
        let mut by_leader = BTreeMap::<i32, BTreeMap<&str, Vec<_>>>::new();
        for topic in &metadata.topics {
            let name = topic.name.as_deref().unwrap_or_default();
            let Some(ends) = self.ends.0.get_mut(name) else { continue };
            *ends = TopicEnds::new(topic.topic_id.0, vec![None; topic.partitions.len()]);
            for partition in topic.partitions.iter().filter(|partition| partition.leader_id >= 0) {
                by_leader.entry(partition.leader_id).or_default().entry(name).or_default().push(ListOffsetsPartition {
                    partition_index: partition.partition_index,
                    current_leader_epoch: partition.leader_epoch,
                    timestamp: LATEST,
                });
            }
        }

        for (leader, topics) in by_leader {
            // A partition with an open transaction is not idle.
            let request = admin::offsets::list(topics, Isolation::ReadUncommitted);
            self.listings.insert(requests.call(Target::Broker(BrokerId(leader)), request));
        }
    }

    fn note_ends(&mut self, response: &ListOffsetsResponse) {
        for topic in &response.topics {
            let Some(ends) = self.ends.0.get_mut(&topic.name) else { continue };
            for row in topic.partitions.iter().filter(|row| row.error_code == 0) {
                if let Some(end) =
                    usize::try_from(row.partition_index).ok().and_then(|index| ends.offsets.get_mut(index))
                {
                    *end = Some(row.offset);
                }
            }
        }
    }
}
