//! Suspected brokers: those that have probably just failed, while the metadata still lists them as leaders.
//!
//! A client loses its connection to a killed leader at the same moment as the followers do, and requests metadata at
//! once. The controller needs some tens of milliseconds more. A client that receives the old leader refreshes again
//! only after seconds, so the response is delayed until the image has a new leader. If the broker is alive after all,
//! the wait times out.
//!
//! The failed broker then stays in the list of brokers for a moment. librdkafka 2.16 discards a new leader that it learns
//! from the same response that removes the old one, and asks again only at its next scan, up to a second later.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::Uuid;
use highwater_wire::metadata::{MetadataRequest, MetadataRequestTopic};

use crate::ids::{BrokerId, TopicId};
use crate::limits::SUSPECTED_LEADER_WAIT_MAX;
use crate::metadata::{Image, Topic};
use crate::time::Instant;

/// How long a suspected broker stays listed after it was fenced. Its clients ask for the new leaders within that time.
const FAILED_BROKER_LISTED_FOR: Duration = Duration::from_secs(1);

/// The brokers whose connections have just broken. Metadata responses that name one as a leader are delayed.
#[derive(Debug, Default)]
pub(super) struct SuspectedBrokers {
    /// The time until which each broker is suspected.
    suspected: BTreeMap<BrokerId, Instant>,
    /// The time until which each is listed, now that it is fenced.
    failed: BTreeMap<BrokerId, Instant>,
}

impl SuspectedBrokers {
    /// Suspects a broker whose connection broke. Repeats do not extend the time, so a bad link cannot delay responses
    /// forever.
    pub(super) fn raise(&mut self, now: Instant, broker: BrokerId) {
        self.suspected.retain(|_, until| *until > now);
        self.suspected.entry(broker).or_insert(now + SUSPECTED_LEADER_WAIT_MAX);
    }

    /// Drops the brokers that the image has fenced. Returns whether any broker was suspected.
    pub(super) fn handle_image(&mut self, now: Instant, before: &Image, image: &Image) -> bool {
        let was_any = !self.suspected.is_empty();
        self.failed.retain(|_, until| *until > now);
        for (broker, _) in self.suspected.extract_if(.., |broker, _| !image.is_unfenced(*broker)) {
            // After a controlled shutdown, the clients know the new leaders already.
            if before.is_active(broker) {
                self.failed.insert(broker, now + FAILED_BROKER_LISTED_FOR);
            }
        }
        was_any
    }

    /// Whether a suspected broker was fenced a moment ago.
    pub(super) fn has_just_failed(&self, now: Instant, broker: BrokerId) -> bool {
        self.failed.get(&broker).is_some_and(|until| *until > now)
    }

    /// The time until which a response would name a suspected leader; `None` if it names none.
    pub(super) fn last(&self, now: Instant, image: &Image, request: &MetadataRequest) -> Option<Instant> {
        // Usually no broker is suspected, and the scan of the partitions is skipped.
        self.suspected.values().find(|until| **until > now)?;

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
        leaders.filter_map(|leader| self.suspected.get(&leader).copied()).max().filter(|until| *until > now)
    }
}
