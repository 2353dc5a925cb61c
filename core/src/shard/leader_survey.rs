//! Finds the [unconfirmed](crate::unconfirmed) leaders on other brokers, while this broker's lease has expired.
//!
//! Its metadata may be out of date then. Two brokers of a rack that is cut off would name each other as leaders, and
//! their clients would never ask a third. So it names only the leaders that respond, and that name themselves.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_wire::AnyResponse;
use highwater_wire::metadata::MetadataRequest;

use crate::ids::{BrokerId, PartitionId, PartitionIndex, TopicId};
use crate::metadata::Image;
use crate::rpc::{BrokerRpc, RpcPurpose};
use crate::time::Instant;

const INTERVAL: Duration = Duration::from_secs(1);

/// The time without a response after which none of a broker's partitions is confirmed.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// The periodic Metadata requests to all other brokers. Only the first data shard has them.
pub(super) struct LeaderSurvey {
    own: BrokerId,
    due: Instant,
    brokers: BTreeMap<BrokerId, Surveyed>,
}

struct Surveyed {
    is_waiting: bool,
    /// The time of its last response, or else of the first request.
    silent_since: Instant,
    /// What it leads by that response.
    leads: Option<BTreeSet<PartitionId>>,
}

impl LeaderSurvey {
    pub(super) fn new(own: BrokerId, now: Instant) -> Self {
        Self { own, due: now, brokers: BTreeMap::new() }
    }

    pub(super) fn due(&self) -> Instant {
        self.due
    }

    /// Begins an interval, and returns its requests.
    pub(super) fn next_requests(&mut self, now: Instant, image: &Image) -> Vec<BrokerRpc> {
        self.due = now + INTERVAL;

        let mut requests = Vec::new();
        for to in image.brokers().map(|broker| broker.id).filter(|id| *id != self.own && image.is_unfenced(*id)) {
            let broker =
                self.brokers.entry(to).or_insert(Surveyed { is_waiting: false, silent_since: now, leads: None });
            if !std::mem::replace(&mut broker.is_waiting, true) {
                let request = MetadataRequest { topics: None, ..MetadataRequest::default() }.into();
                requests.push(BrokerRpc { to, request, purpose: RpcPurpose::LeaderSurvey(to) });
            }
        }
        requests
    }

    pub(super) fn handle_response(&mut self, now: Instant, from: BrokerId, response: Option<AnyResponse>) {
        let Some(broker) = self.brokers.get_mut(&from) else { return };
        broker.is_waiting = false;
        let Some(AnyResponse::Metadata(response)) = response else { return };

        broker.silent_since = now;
        let leads = broker.leads.insert(BTreeSet::new());
        for topic in response.topics {
            for partition in topic.partitions.iter().filter(|partition| partition.leader_id == from.0) {
                leads.insert(PartitionId {
                    topic: TopicId(topic.topic_id.0),
                    index: PartitionIndex(partition.partition_index),
                });
            }
        }
    }

    /// The partitions whose leader in `image` is another broker that does not confirm it.
    pub(super) fn unconfirmed(&self, now: Instant, image: &Image) -> BTreeSet<PartitionId> {
        let mut unconfirmed = BTreeSet::new();
        for (topic, index, partition) in image.partitions() {
            let Some(leader) = partition.leader.and_then(|leader| self.brokers.get(&leader)) else { continue };
            let id = PartitionId { topic: topic.id, index };
            let denies = leader.leads.as_ref().is_some_and(|leads| !leads.contains(&id));
            if denies || now.since(leader.silent_since) >= SILENCE_MAX {
                unconfirmed.insert(id);
            }
        }
        unconfirmed
    }
}
