//! Consumer lag of the groups that this broker coordinates.
//!
//! Lag in records is a partition's high watermark minus the committed offset; the high watermark is fetched from the
//! leader if that is another broker. Lag in seconds is the time since the high watermark passed the committed offset.
//! Each scrape samples the high watermarks, and times between samples are interpolated linearly. So no record is read,
//! and producers' clocks play no part. A group that has reached a partition's [records end](RECORDS_END) has no lag.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::Session;
use highwater_client_machine::admin::offsets::{self, LATEST};
use highwater_client_machine::{Address, ClientConfig, Isolation, Target};
use highwater_core::config::BrokerConfig;
use highwater_core::ids::{BrokerId, Offset, PartitionId, TopicId};
use highwater_core::measure::Measures;
use highwater_core::metadata::Image;
use highwater_core::metadata::lag::{self, RECORDS_END};
use highwater_wire::list_offsets::{ListOffsetsRequest, ListOffsetsResponse};
use highwater_wire::{RequestMessage, decode_response, encode_request};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::shard::{Dialer, InProcessLink, InboxSender};

/// Timeout for fetching high watermarks from another broker. After it, those partitions are left out of the scrape.
const LEADER_WAIT_MAX: Duration = Duration::from_millis(500);

/// Maximum samples per partition. Beyond it, every second sample of the older half is dropped.
const SAMPLES_MAX: usize = 64;

/// The version of ListOffsets that a broker sends to itself.
const OWN_VERSION: i16 = 6;

/// Finding a records end reads the log. While a partition grows, that is done only for a lag up to this.
const MARKER_LAG_MAX: i64 = 8;

/// How far one group is behind in one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct Lag {
    /// The group.
    pub group: String,
    /// The partition.
    pub partition: PartitionId,
    /// Offsets that it has not committed.
    pub records: u64,
    /// For how long the first of them could have been read.
    pub time: Duration,
}

/// Fetches high watermarks.
pub(super) struct HighWatermarks {
    config: Arc<BrokerConfig>,
    dialer: Dialer,
    data_shards: Vec<InboxSender>,
    previous: RefCell<BTreeMap<PartitionId, End>>,
}

/// Where a partition ends.
#[derive(Clone, Copy)]
pub(super) struct End {
    high_watermark: Offset,
    /// `None` if it was not needed, or the leader has not reported it.
    records_end: Option<Offset>,
}

/// The high watermark history of each partition that a group consumes.
#[derive(Default)]
pub(super) struct Lags(BTreeMap<PartitionId, Samples>);

/// Samples of a partition's high watermark, oldest first. Offsets never decrease.
#[derive(Default)]
struct Samples(Vec<(Instant, Offset)>);

impl Lag {
    /// Stands for a lag that could not be measured, and adds nothing to a sum.
    pub(super) fn unknown(group: &str, partition: PartitionId) -> Self {
        Self { group: group.to_owned(), partition, records: 0, time: Duration::ZERO }
    }

    /// An [unknown](Self::unknown) lag for each offset in a partition that exists, and that `ends` lack.
    pub(super) fn without_end(
        measures: &Measures,
        image: &Image,
        ends: &BTreeMap<PartitionId, End>,
    ) -> impl Iterator<Item = Self> {
        let offsets = measures.groups.iter().flat_map(|known| known.offsets());
        offsets
            .filter(|(_, partition, _)| !ends.contains_key(partition) && image.partition(*partition).is_some())
            .map(|(group, partition, _)| Self::unknown(group, partition))
    }

    /// For each group and topic, the sum of the records and the longest of the times.
    pub(super) fn by_topic(lags: &[Self]) -> impl Iterator<Item = ((&str, TopicId), (u64, Duration))> {
        let mut by_topic: BTreeMap<_, (u64, Duration)> = BTreeMap::new();
        for lag in lags {
            let (records, time) = by_topic.entry((&*lag.group, lag.partition.topic)).or_default();
            (*records, *time) = (records.saturating_add(lag.records), lag.time.max(*time));
        }
        by_topic.into_iter()
    }
}

impl HighWatermarks {
    pub(super) fn new(config: Arc<BrokerConfig>, dialer: Dialer, data_shards: &[InboxSender]) -> Self {
        Self { config, dialer, data_shards: data_shards.to_vec(), previous: RefCell::default() }
    }

    /// The ends of the partitions with offsets committed on this broker, for leaders that respond.
    pub(super) async fn of_consumed(&self, measures: &Measures) -> BTreeMap<PartitionId, End> {
        let Some(image) = &measures.image else { return BTreeMap::new() };
        let mut remote = partitions_read(measures);
        let own = measures.logs.iter().filter_map(|log| Some((log.partition, log.high_watermark?)));
        let mut high_watermarks: BTreeMap<_, _> = own.filter(|(partition, _)| remote.contains(partition)).collect();
        remote.retain(|partition| !high_watermarks.contains_key(partition));
        high_watermarks.extend(self.list(image, remote, LATEST).await);

        let mut ends = BTreeMap::new();
        let mut wanted = BTreeSet::new();
        for (_, partition, committed) in measures.groups.iter().flat_map(|known| known.offsets()) {
            let Some(&high_watermark) = high_watermarks.get(&partition) else { continue };
            let idle =
                self.previous.borrow().get(&partition).copied().filter(|end| end.high_watermark == high_watermark);
            let end = idle.unwrap_or(End { high_watermark, records_end: None });
            ends.insert(partition, end);

            let distance = high_watermark.0.saturating_sub(committed.0);
            if end.records_end.is_none() && distance > 0 && (idle.is_some() || distance <= MARKER_LAG_MAX) {
                wanted.insert(partition);
            }
        }

        for (partition, records_end) in self.list(image, wanted, RECORDS_END).await {
            if let Some(end) = ends.get_mut(&partition) {
                end.records_end = Some(records_end.min(end.high_watermark));
            }
        }
        self.previous.replace(ends.clone());
        ends
    }

    /// The offsets at a special timestamp, with one request to each leader.
    pub(super) async fn list(
        &self,
        image: &Image,
        partitions: BTreeSet<PartitionId>,
        timestamp: i64,
    ) -> Vec<(PartitionId, Offset)> {
        let mut by_leader: BTreeMap<BrokerId, Vec<PartitionId>> = BTreeMap::new();
        for id in partitions {
            if let Some(leader) = image.partition(id).and_then(|partition| partition.leader) {
                by_leader.entry(leader).or_default().push(id);
            }
        }

        let mut asking = JoinSet::new();
        for (leader, partitions) in by_leader {
            let request = request(image, &partitions, timestamp);
            let address = self.address(image, leader);
            if leader == self.config.node_id {
                let link = InProcessLink::open(&self.data_shards);
                asking.spawn_local(timeout(LEADER_WAIT_MAX, call_own_broker(link, request, OWN_VERSION)));
            } else if let Some(address) = address.clone().filter(|address| self.dialer.route(address).is_some()) {
                asking.spawn_local(timeout(LEADER_WAIT_MAX, list_over_route(self.dialer.clone(), address, request)));
            } else if let Some(mut session) = address.and_then(|address| self.session(address)) {
                let call = async move { session.call(Target::Any, request).await.ok() };
                asking.spawn_local(timeout(LEADER_WAIT_MAX, call));
            }
        }

        let mut offsets = Vec::new();
        for topic in asking.join_all().await.into_iter().flatten().flatten().flat_map(|response| response.topics) {
            let reported = topic.partitions.iter().filter(|row| row.error_code == 0 && row.offset >= 0);
            let known = |index| Some(image.partition_named((&topic.name, index))?.0);
            offsets.extend(reported.filter_map(|row| Some((known(row.partition_index)?, Offset(row.offset)))));
        }
        offsets
    }

    fn address(&self, image: &Image, broker: BrokerId) -> Option<Address> {
        image.broker(broker)?.endpoint(&self.config.inter_broker_listener_name)?.address()
    }

    fn session(&self, address: Address) -> Option<Session> {
        let config = ClientConfig {
            client_id: format!("broker-{}", self.config.node_id),
            login: self.config.access.node_login.clone(),
            seed: u64::from_ne_bytes(highwater_os::seed().ok()?),
            ..ClientConfig::new(vec![address])
        };
        Some(Session::with_connector(&config, self.dialer.connector().clone()))
    }
}

impl Lags {
    /// Samples the given high watermarks, and returns each group's lag in those partitions.
    pub(super) fn of(&mut self, now: Instant, measures: &Measures, ends: &BTreeMap<PartitionId, End>) -> Vec<Lag> {
        let read = partitions_read(measures);
        self.0.retain(|partition, _| read.contains(partition));
        for (partition, end) in ends {
            // Otherwise the next record would seem as old as the marker before it.
            self.0.entry(*partition).or_default().add(now, end.records_end.unwrap_or(end.high_watermark));
        }

        let lag = |(group, partition, committed): (&str, PartitionId, Offset)| {
            let End { high_watermark, records_end } = *ends.get(&partition)?;
            let records = lag::records(committed.0, high_watermark.0, records_end.map(|end| end.0)).unsigned_abs();
            let time = self.0[&partition].passed(committed).map_or(Duration::ZERO, |passed| now - passed);
            Some(Lag { group: group.to_owned(), partition, records, time })
        };
        measures.groups.iter().flat_map(|known| known.offsets()).filter_map(lag).collect()
    }
}

impl Samples {
    fn add(&mut self, now: Instant, end: Offset) {
        // An unclean election may have truncated the log.
        self.0.retain(|(_, noted)| *noted <= end);
        // An idle period needs only its first and last sample.
        if matches!(self.0[..], [.., (_, before), _] if before == end) {
            self.0.pop();
        }
        self.0.push((now, end));
        if self.0.len() > SAMPLES_MAX {
            let mut numbers = 0..;
            self.0.retain(|_| numbers.next().is_some_and(|number| number % 2 == 0 || number >= SAMPLES_MAX / 2));
        }
    }

    /// When the record at `offset` became readable, but no earlier than the first sample; `None` if it is not readable
    /// yet.
    fn passed(&self, offset: Offset) -> Option<Instant> {
        let next = self.0.partition_point(|(_, end)| *end <= offset);
        let (after, reached) = *self.0.get(next)?;
        let Some((before, lacking)) = next.checked_sub(1).map(|last| self.0[last]) else { return Some(after) };
        let share = (offset.0 + 1 - lacking.0) as f64 / (reached.0 - lacking.0) as f64;
        Some(before + (after - before).mul_f64(share))
    }
}

fn partitions_read(measures: &Measures) -> BTreeSet<PartitionId> {
    measures.groups.iter().flat_map(|known| known.offsets()).map(|(_, partition, _)| partition).collect()
}

/// The partitions must be sorted.
fn request(image: &Image, partitions: &[PartitionId], timestamp: i64) -> ListOffsetsRequest {
    let row = |id: &PartitionId| offsets::at(id.index.0, timestamp);
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic).filter_map(|ids| {
        let name = image.topic_by_id(ids[0].topic)?.name.to_string();
        Some((name, ids.iter().map(row).collect()))
    });
    offsets::list(topics, Isolation::ReadUncommitted)
}

/// A single broker may have no inter-broker listener.
pub(super) async fn call_own_broker<R: RequestMessage>(
    mut link: InProcessLink,
    request: R,
    version: i16,
) -> Option<R::Response> {
    link.send(encode_request(&request, version, 0, None).ok()?.into_bytes());
    let frame = poll_fn(|context| link.poll_receive(context)).await.ok()?;
    let (_, response) = decode_response::<R>(&frame, version).ok()?;
    Some(response)
}

async fn list_over_route(dialer: Dialer, address: Address, request: ListOffsetsRequest) -> Option<ListOffsetsResponse> {
    let frame = encode_request(&request, OWN_VERSION, 0, None).ok()?.into_bytes();
    let frame = dialer.call(address, frame).await?;
    let (_, response) = decode_response::<ListOffsetsRequest>(&frame, OWN_VERSION).ok()?;
    Some(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_as_old_as_the_notes_around_it_say() {
        let (start, mut samples) = (Instant::now(), Samples::default());
        for (second, end) in [(0, 100), (10, 200), (20, 200), (30, 200), (40, 201)] {
            samples.add(start + Duration::from_secs(second), Offset(end));
        }
        let passed = |offset| samples.passed(Offset(offset)).map(|passed| (passed - start).as_secs());
        assert_eq!([5, 149, 199, 200, 201].map(passed), [Some(0), Some(5), Some(10), Some(40), None]);
    }

    #[test]
    fn a_group_that_has_stood_still_for_days_is_known_to_have() {
        let (start, mut samples) = (Instant::now(), Samples::default());
        (0..100_000)
            .for_each(|second| samples.add(start + Duration::from_secs(second), Offset(10 * second.cast_signed())));
        assert!(samples.0.len() <= SAMPLES_MAX);
        assert_eq!(samples.passed(Offset(5_004)).map(|passed| (passed - start).as_secs()), Some(500));
    }
}
