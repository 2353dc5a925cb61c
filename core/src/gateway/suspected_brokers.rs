//! Suspected brokers: those that have probably just failed, while the metadata still lists them as leaders.
//!
//! A client loses its connection to a killed leader at the same moment as the followers do, and requests metadata at
//! once. The controller needs some tens of milliseconds more. A client that receives the old leader refreshes again
//! only after seconds, so the response is delayed until the image has a new leader. If the broker is alive after all,
//! the wait times out.

use std::collections::BTreeMap;

use highwater_wire::Uuid;
use highwater_wire::metadata::{MetadataRequest, MetadataRequestTopic};

use crate::ids::{BrokerId, TopicId};
use crate::limits::SUSPECTED_LEADER_WAIT_MAX;
use crate::metadata::{Image, Topic};
use crate::time::Instant;

/// The time until which each broker is suspected.
#[derive(Debug, Default)]
pub(super) struct SuspectedBrokers(BTreeMap<BrokerId, Instant>);

impl SuspectedBrokers {
    /// Suspects a broker whose connection broke. Repeats do not extend the time, so a bad link cannot delay responses
    /// forever.
    pub(super) fn raise(&mut self, now: Instant, broker: BrokerId) {
        self.0.retain(|_, until| *until > now);
        self.0.entry(broker).or_insert(now + SUSPECTED_LEADER_WAIT_MAX);
    }

    /// Drops the brokers that the image has fenced. Returns whether any broker was suspected.
    pub(super) fn settle(&mut self, image: &Image) -> bool {
        let was_any = !self.0.is_empty();
        self.0.retain(|broker, _| image.is_unfenced(*broker));
        was_any
    }

    /// The time until which a response would name a suspected leader; `None` if it names none.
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
