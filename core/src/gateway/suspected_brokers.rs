//! Brokers that have probably just died, while the metadata still say that they lead.
//!
//! A client loses its connection to a killed leader at the same moment as that leader's followers do, and asks for metadata at once.
//! The controller needs some tens of milliseconds more. A client that is told of the old leader believes it, and asks again only after
//! seconds. So the answer waits until the image has another leader. If the broker lives after all, the wait ends by time.

use std::collections::BTreeMap;

use highwater_wire::Uuid;
use highwater_wire::metadata::{MetadataRequest, MetadataRequestTopic};

use crate::ids::{BrokerId, TopicId};
use crate::limits::LEADER_DOUBT_MAX;
use crate::metadata::{Image, Topic};
use crate::time::Instant;

/// Until when each broker is in doubt.
#[derive(Debug, Default)]
pub(super) struct SuspectedBrokers(BTreeMap<BrokerId, Instant>);

impl SuspectedBrokers {
    /// A connection to a broker broke. More of that does not prolong a doubt, so a bad link cannot keep answers waiting for ever.
    pub(super) fn raise(&mut self, now: Instant, broker: BrokerId) {
        self.0.retain(|_, until| *until > now);
        self.0.entry(broker).or_insert(now + LEADER_DOUBT_MAX);
    }

    /// The image says what has become of some of them. Returns whether there was any doubt.
    pub(super) fn settle(&mut self, image: &Image) -> bool {
        let was_any = !self.0.is_empty();
        self.0.retain(|broker, _| image.is_unfenced(*broker));
        was_any
    }

    /// Until when an answer would name a leader that is in doubt; none if it does not now.
    pub(super) fn last(&self, now: Instant, image: &Image, request: &MetadataRequest) -> Option<Instant> {
        self.0.values().find(|until| **until > now)?;
        let named = |topic: &MetadataRequestTopic| match topic.topic_id {
            Uuid::ZERO => image.topic(topic.name.as_deref()?),
            id => image.topic_by_id(TopicId(id.0)),
        };
        let topics: Vec<&Topic> = match &request.topics {
            None => image.topics().collect(),
            Some(topics) => topics.iter().filter_map(named).collect(),
        };
        // A topic may be named any number of times, and is looked through once.
        let topics: BTreeMap<_, _> = topics.into_iter().map(|topic| (topic.id, topic)).collect();
        let leaders = topics.into_values().flat_map(Topic::partitions).filter_map(|(_, partition)| partition.leader);
        leaders.filter_map(|leader| self.0.get(&leader).copied()).max().filter(|until| *until > now)
    }
}
