//! The client's metadata cache: the brokers, and the leaders of the partitions in use.
//!
//! While a broker is silent, the client checks with another one whether the cluster still lists it. If not, the
//! connections to it are closed, long before their requests would time out.
//!
//! Invariants:
//! * Only such a check is sent while the last Metadata request is in flight.
//! * A response is ignored once the response to a later request has been applied.
//! * What is known about a partition never goes back to an older leader epoch of the same topic (KIP-320).
//! * A request allows the creation of a topic that is read only while a producer has records for it.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::Address;
use highwater_base::ids::{BrokerId, LeaderEpoch, PartitionIndex, TopicId};
use highwater_base::time::Instant;
use highwater_wire::metadata::{MetadataRequest, MetadataResponse, MetadataResponseTopic};
use highwater_wire::{AnyRequest, ErrorCode};

use super::answer::Answer;
use super::boundary::{Outbox, TopicPartition};
use super::config::ClientConfig;
use super::connection::SILENCE_MIN;
use super::error_of;
use super::network::{Backoff, Network};
use super::purpose::{Purpose, Refresh};
use super::wake::Wake;
use crate::admin::topics;

/// A partition's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Leader {
    pub broker: BrokerId,
    pub epoch: Option<LeaderEpoch>,
    pub topic_id: TopicId,
}

/// The cached metadata of a topic in use.
#[derive(Debug)]
pub(super) struct Topic {
    state: TopicState,
    /// Whether a producer that may create it has used it.
    may_create: bool,
    /// Whether anything else has.
    is_read: bool,
    /// Whether such a producer has had records waiting for it since the last response.
    is_awaited: bool,
    topic_id: TopicId,
    /// By partition: the leader, if there is one, and the newest epoch that was seen.
    partitions: Vec<(Option<BrokerId>, i32)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TopicState {
    NotAsked,
    Known,
    Failed(ErrorCode),
}

#[derive(Debug)]
pub(super) struct Metadata {
    age_max: Duration,
    backoff: Backoff,
    topics: BTreeMap<String, Topic>,
    brokers: BTreeMap<BrokerId, Address>,
    controller: Option<BrokerId>,
    /// Required metadata is missing or outdated.
    stale: bool,
    /// The last request, when it was sent, and whether it is still in flight.
    last: Refresh,
    sent_at: Instant,
    in_flight: bool,
    /// The numbers of the last request that had a response, and of the last such request that was not partial.
    applied: u64,
    answered: u64,
    failures: u32,
    retry_at: Instant,
    /// When age alone makes it stale; `None` before the first response.
    expires_at: Option<Instant>,
}

impl Metadata {
    pub fn new(config: &ClientConfig) -> Self {
        Self {
            age_max: config.metadata_age_max,
            backoff: Backoff::new(config, 2),
            topics: BTreeMap::new(),
            brokers: BTreeMap::new(),
            controller: None,
            stale: false,
            last: Refresh::default(),
            sent_at: Instant::default(),
            in_flight: false,
            applied: 0,
            answered: 0,
            failures: 0,
            retry_at: Instant::default(),
            expires_at: None,
        }
    }

    /// Keeps a topic known from now on.
    pub fn watch(&mut self, name: &str, may_create: bool) {
        if let Some(topic) = self.topics.get_mut(name) {
            topic.may_create |= may_create;
            topic.is_read |= !may_create;
            return;
        }
        let topic = Topic {
            state: TopicState::NotAsked,
            may_create,
            is_read: !may_create,
            is_awaited: false,
            topic_id: TopicId::default(),
            partitions: Vec::new(),
        };
        self.topics.insert(name.to_owned(), topic);
        self.stale = true;
        // The first request for a topic does not wait for the backoff of other topics.
        self.retry_at = Instant::default();
    }

    /// Notes that records wait for a watched topic that may be missing.
    pub fn await_topic(&mut self, name: &str) {
        if let Some(topic) = self.topics.get_mut(name) {
            topic.is_awaited = topic.may_create;
        }
    }

    /// Marks the metadata as stale.
    pub fn refresh(&mut self) {
        self.stale = true;
    }

    /// Requests a refresh, and returns its number for [`has_refreshed`](Self::has_refreshed).
    pub fn begin_refresh(&mut self) -> u64 {
        self.refresh();
        self.last.number + 1
    }

    pub fn has_refreshed(&self, number: u64) -> bool {
        self.answered >= number
    }

    /// Requests a refresh for an unknown broker, which may have been down during the last one.
    pub fn want_broker(&mut self, broker: BrokerId) {
        self.stale |= !self.brokers.contains_key(&broker);
    }

    pub fn controller(&self) -> Option<BrokerId> {
        self.controller
    }

    pub fn brokers(&self) -> &BTreeMap<BrokerId, Address> {
        &self.brokers
    }

    /// How many partitions a topic has; the error if the last response was one; `None` if it is not known yet.
    pub fn partition_count(&self, name: &str) -> Option<Result<usize, ErrorCode>> {
        let topic = self.topics.get(name)?;
        match topic.state {
            TopicState::NotAsked => None,
            TopicState::Known => Some(Ok(topic.partitions.len())),
            TopicState::Failed(code) => Some(Err(code)),
        }
    }

    pub fn topic_id(&self, name: &str) -> Option<TopicId> {
        Some(self.topics.get(name)?.topic_id).filter(|id| *id != TopicId::default())
    }

    pub fn leader_epoch(&self, topic: &str, index: PartitionIndex) -> Option<LeaderEpoch> {
        let (_, epoch) = *self.topics.get(topic)?.partitions.get(usize::try_from(index.0).ok()?)?;
        (epoch >= 0).then_some(LeaderEpoch(epoch))
    }

    pub fn leader(&self, partition: &TopicPartition) -> Option<Leader> {
        let topic = self.topics.get(&partition.topic)?;
        let (broker, epoch) = *topic.partitions.get(usize::try_from(partition.index.0).ok()?)?;
        let epoch = (epoch >= 0).then_some(LeaderEpoch(epoch));
        Some(Leader { broker: broker?, epoch, topic_id: topic.topic_id })
    }

    /// A partition's leader; `None` while metadata is pending; an error if the partition does not exist. An error is
    /// returned once, and the next call triggers a refresh.
    pub fn leader_or_error(&mut self, partition: &TopicPartition) -> Result<Option<Leader>, ErrorCode> {
        self.watch(&partition.topic, false);
        let error = match self.partition_count(&partition.topic) {
            Some(Err(code)) if !may_pass(code) => Some(code),
            Some(Ok(count)) if !(0..count as i64).contains(&i64::from(partition.index.0)) => {
                Some(ErrorCode::UnknownTopicOrPartition)
            }
            Some(_) | None => None,
        };
        let Some(code) = error else { return Ok(self.leader(partition)) };
        if self.topics.get(&partition.topic).is_some_and(|topic| !topic.may_create) {
            self.topics.remove(&partition.topic);
        }
        Err(code)
    }

    /// Drops a cached answer that a partition does not exist, which may be of any age.
    pub fn forget_absence(&mut self, partition: &TopicPartition) {
        if self.topics.contains_key(&partition.topic) {
            _ = self.leader_or_error(partition);
        }
    }

    pub fn maybe_send(&mut self, now: Instant, network: &mut Network<Purpose>, wake: &mut Wake, out: &mut Outbox) {
        let refresh_at = self.refresh_at(now);
        let Some(due_at) = refresh_at.into_iter().chain(self.silence_check_at(network)).min() else { return };
        let send_at = due_at.max(self.retry_at);
        if send_at > now {
            return wake.at(send_at);
        }

        let is_needed = refresh_at.is_some_and(|at| at <= now);
        let connection = if is_needed { network.any_ready(now, out) } else { network.any_responsive(now, out) };
        let Some(connection) = connection else {
            if let Some(at) = refresh_at {
                wake.at(at);
            }
            return;
        };

        let creation = self.creation_request();
        let refresh = Refresh { number: self.last.number + 1, is_partial: creation.is_some() };
        let request = creation.unwrap_or_else(|| request_for(self.topics.keys(), self.may_create_all()));
        let is_sent = connection
            .version_for(request.key())
            .is_ok_and(|version| connection.send(now, &request, version, Purpose::Metadata(refresh), out).is_ok());
        if !is_sent {
            return self.failed(now);
        }

        self.last = refresh;
        self.sent_at = now;
        self.in_flight = true;
        self.stale = refresh.is_partial;
        // This request may hang too.
        if let Some(at) = self.silence_check_at(network) {
            wake.at(at);
        }
    }

    /// When the cache is next to be refreshed for its own sake.
    fn refresh_at(&self, now: Instant) -> Option<Instant> {
        if self.in_flight {
            return None;
        }
        if self.stale { Some(now) } else { self.expires_at }
    }

    /// When to ask whether a silent broker is still in the cluster. Only another broker can tell.
    fn silence_check_at(&self, network: &Network<Purpose>) -> Option<Instant> {
        if self.brokers.len() < 2 {
            return None;
        }
        Some(network.silent_at()?.max(self.sent_at + SILENCE_MIN))
    }

    pub fn on_answer(&mut self, now: Instant, refresh: Refresh, answer: &Answer) {
        if refresh.number < self.applied {
            return;
        }
        let Ok(response) = answer.decode::<MetadataRequest>() else { return self.on_lost(now, refresh) };
        self.in_flight &= refresh != self.last;
        self.expires_at = Some(now + self.age_max);
        self.applied = refresh.number;
        if !refresh.is_partial {
            self.answered = refresh.number;
        }

        self.apply(response);
        if self.topics.values().any(|topic| topic.is_incomplete(&self.brokers)) {
            return self.failed(now);
        }
        self.failures = 0;
        self.retry_at = now + self.backoff.after(1);
    }

    pub fn on_lost(&mut self, now: Instant, refresh: Refresh) {
        if refresh == self.last {
            self.in_flight = false;
            self.failed(now);
        }
    }

    fn failed(&mut self, now: Instant) {
        self.failures = self.failures.saturating_add(1);
        self.retry_at = now + self.backoff.after(self.failures);
        self.stale = true;
    }

    fn may_create_all(&self) -> bool {
        !self.topics.is_empty() && self.topics.values().all(Topic::allows_creation)
    }

    /// A request for the missing topics of producers alone, since its flag covers all topics that it names. Such
    /// requests alternate with complete ones, because the brokers may never create the topics.
    fn creation_request(&self) -> Option<AnyRequest> {
        if self.last.is_partial || self.may_create_all() || !self.topics.values().any(Topic::needs_creation) {
            return None;
        }
        let missing = self.topics.iter().filter(|(_, topic)| topic.needs_creation());
        Some(request_for(missing.map(|(name, _)| name), true))
    }

    fn apply(&mut self, response: MetadataResponse) {
        let address = |host, port| Some(Address { host, port: u16::try_from(port).ok()? });
        let brokers = response.brokers.into_iter();
        self.brokers =
            brokers.filter_map(|broker| Some((BrokerId(broker.node_id), address(broker.host, broker.port)?))).collect();
        self.controller = Some(BrokerId(response.controller_id)).filter(|id| self.brokers.contains_key(id));
        for found in response.topics {
            if let Some(topic) = found.name.as_ref().and_then(|name| self.topics.get_mut(name)) {
                topic.apply(&found);
            }
        }
    }
}

impl Topic {
    fn allows_creation(&self) -> bool {
        self.is_awaited || !self.is_read
    }

    fn needs_creation(&self) -> bool {
        self.is_awaited && self.state == TopicState::Failed(ErrorCode::UnknownTopicOrPartition)
    }

    fn apply(&mut self, found: &MetadataResponseTopic) {
        self.is_awaited = false;
        if let Some(code) = error_of(found.error_code) {
            self.state = TopicState::Failed(code);
            return;
        }
        self.state = TopicState::Known;
        let topic_id = TopicId(found.topic_id.0);
        if self.topic_id != topic_id {
            // Another topic of the same name: the old epochs mean nothing.
            self.topic_id = topic_id;
            self.partitions.clear();
        }
        let count = found.partitions.len();
        self.partitions.resize(count, (None, -1));
        for partition in &found.partitions {
            let index = usize::try_from(partition.partition_index).ok();
            let Some(known) = index.and_then(|index| self.partitions.get_mut(index)) else { continue };
            if partition.leader_epoch >= known.1 || partition.leader_epoch < 0 {
                let leader = Some(BrokerId(partition.leader_id)).filter(|leader| leader.0 >= 0);
                *known = (leader, partition.leader_epoch);
            }
        }
    }

    /// Whether a partition has no leader, or a leader whose address is unknown.
    fn is_incomplete(&self, brokers: &BTreeMap<BrokerId, Address>) -> bool {
        let is_reachable = |leader: &Option<BrokerId>| leader.is_some_and(|leader| brokers.contains_key(&leader));
        match self.state {
            TopicState::NotAsked => true,
            TopicState::Known => !self.partitions.iter().all(|(leader, _)| is_reachable(leader)),
            TopicState::Failed(code) => may_pass(code) || self.may_create,
        }
    }
}

fn request_for<'a>(names: impl Iterator<Item = &'a String>, allow_auto_topic_creation: bool) -> AnyRequest {
    let mut request = topics::describe(names);
    request.allow_auto_topic_creation = allow_auto_topic_creation;
    request.into()
}

/// Whether a topic's error is transient.
pub(super) fn may_pass(code: ErrorCode) -> bool {
    code.retriable() && code != ErrorCode::UnknownTopicOrPartition
}
