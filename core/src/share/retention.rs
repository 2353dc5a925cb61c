//! Finds out which expired records no share group needs any more, so that the default retention may delete them.
//!
//! A group without members has no queue on the leader, so the leader asks all group coordinators. Until every one of
//! them has responded, the records stay, up to the limit of [`Image::retention_for_jobs`].

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::{AnyResponse, ErrorCode, ListShareProgressRequest};

use crate::ids::{BrokerId, Offset, PartitionId, PartitionIndex, TopicId};
use crate::log::AgeLimit;
use crate::metadata::{Image, OFFSETS_TOPIC};
use crate::partition::LocalReplicas;
use crate::rpc::{BrokerRpc, RpcPurpose};
use crate::time::{Instant, Now, Reason};

/// The pause before a survey whose result could not be applied is repeated.
const REPEAT_DELAY: Duration = Duration::from_secs(1);

/// A shard's periodic survey of the progress of all share groups.
pub(crate) struct ProgressSurvey {
    interval: Duration,
    due: Instant,
    /// What retention may delete in each partition, by the responses so far. Empty after a failure.
    processed_ends: BTreeMap<PartitionId, Offset>,
    responses_awaited: usize,
    rpcs: Vec<BrokerRpc>,
}

impl ProgressSurvey {
    pub fn new(interval: Duration, now: Instant) -> Self {
        Self { interval, due: now + interval, processed_ends: BTreeMap::new(), responses_awaited: 0, rpcs: Vec::new() }
    }

    pub fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        Some((self.due, "survey of share groups"))
    }

    /// Begins a survey if any partition that is led here has expired records.
    pub fn handle_timeout(&mut self, now: Now, image: Option<&Image>, replicas: &mut dyn LocalReplicas) {
        self.due = now.mono + self.interval;
        let Some(image) = image.filter(|_| self.responses_awaited == 0) else { return };

        self.processed_ends = expired_ends(replicas.agreed_time(now), image, replicas);
        let Some(coordinators) = coordinators_by_broker(image).filter(|_| !self.processed_ends.is_empty()) else {
            return;
        };

        self.responses_awaited = coordinators.len();
        for (to, coordinators) in coordinators {
            let request = ListShareProgressRequest { coordinators }.into();
            self.rpcs.push(BrokerRpc { to, request, purpose: RpcPurpose::ShareProgress });
        }
    }

    /// Takes the inter-broker requests to send.
    #[inline]
    pub fn poll_rpcs(&mut self, rpcs: &mut Vec<BrokerRpc>) {
        rpcs.append(&mut self.rpcs);
    }

    /// Handles a broker's response; `None` if the request has failed. After the last one, returns the offsets below
    /// which retention may delete. They hold only now, since a reset or a redrive may follow.
    pub fn handle_response(&mut self, response: Option<AnyResponse>) -> BTreeMap<PartitionId, Offset> {
        match response {
            Some(AnyResponse::ListShareProgress(response)) if response.error_code == ErrorCode::None.code() => {
                for row in response.partitions {
                    let id = PartitionId { topic: TopicId(row.topic_id.0), index: PartitionIndex(row.partition_index) };
                    if let Some(end) = self.processed_ends.get_mut(&id) {
                        *end = Offset(row.processed_end).min(*end);
                    }
                }
            }
            _ => self.processed_ends.clear(),
        }

        self.responses_awaited -= 1;
        if self.responses_awaited == 0 { std::mem::take(&mut self.processed_ends) } else { BTreeMap::new() }
    }

    /// Brings the next survey forward.
    pub fn repeat_soon(&mut self, now: Instant) {
        self.due = self.due.min(now + REPEAT_DELAY);
    }
}

/// The end of the expired records in each partition that has any, and whose retention waits for share groups.
fn expired_ends(now: Now, image: &Image, replicas: &dyn LocalReplicas) -> BTreeMap<PartitionId, Offset> {
    let mut ends = BTreeMap::new();
    // Letters stay up to the limit, since no group reads them before the first redrive.
    let topics = image.topics().filter(|topic| !topic.config.takes_dead_letters);
    for topic in topics.filter(|topic| image.retention_for_jobs(&topic.name).is_some()) {
        let retention = replicas.leaps().extended(now.wall, AgeLimit { ms: topic.config.retention_ms, bytes: None });
        for id in topic.partition_ids() {
            let Some(replica) = replicas.leader(id).map(|leader| &leader.replica) else { continue };

            // The age of tiered records is in the bucket, so every survey covers all of them.
            let end = match replica.state.tier {
                Some(_) => replica.high_watermark,
                None => replica.log.aged_end(retention, now.wall, replica.high_watermark),
            };
            if end > replica.start_offset() {
                ends.insert(id, end);
            }
        }
    }
    ends
}

/// The partitions of the offsets topic by their leaders; `None` if one has no leader.
fn coordinators_by_broker(image: &Image) -> Option<BTreeMap<BrokerId, Vec<i32>>> {
    let mut by_broker = BTreeMap::<_, Vec<_>>::new();
    for (index, partition) in image.topic(OFFSETS_TOPIC)?.partitions() {
        by_broker.entry(partition.leader?).or_default().push(index.0);
    }
    Some(by_broker)
}
