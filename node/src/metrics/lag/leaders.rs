//! Asks the leaders of partitions for offsets and timestamps, with one request to each.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::Session;
use highwater_client_machine::admin::offsets;
use highwater_client_machine::{Address, ClientConfig, Isolation, Target};
use highwater_core::config::BrokerConfig;
use highwater_core::ids::{BrokerId, Offset, PartitionId};
use highwater_core::metadata::Image;
use highwater_wire::describe_backlog::BacklogStart;
use highwater_wire::list_offsets::ListOffsetsRequest;
use highwater_wire::{AnyRequest, DescribeBacklogRequest, RequestMessage, Uuid, decode_response, encode_request};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::timeout;

use super::record_times::Place;
use crate::shard::{Dialer, InProcessLink, InboxSender};

/// How long a leader may take to respond. After that, its partitions are left out of the result.
const LEADER_WAIT_MAX: Duration = Duration::from_millis(500);

/// The versions of the requests that are sent without a negotiation.
const LIST_OFFSETS_VERSION: i16 = 6;
const DESCRIBE_BACKLOG_VERSION: i16 = 0;

/// This broker's access to the leaders of partitions, itself included.
pub(in crate::metrics) struct Leaders {
    config: Arc<BrokerConfig>,
    dialer: Dialer,
    data_shards: Vec<InboxSender>,
}

impl Leaders {
    pub fn new(config: Arc<BrokerConfig>, dialer: Dialer, data_shards: &[InboxSender]) -> Self {
        Self { config, dialer, data_shards: data_shards.to_vec() }
    }

    /// The offsets at a special timestamp.
    pub async fn list(
        &self,
        image: &Image,
        partitions: BTreeSet<PartitionId>,
        timestamp: i64,
    ) -> Vec<(PartitionId, Offset)> {
        let mut calls = Vec::new();
        for (leader, partitions) in by_leader(image, partitions, |id| *id) {
            calls.extend(self.call(image, leader, request(image, &partitions, timestamp), LIST_OFFSETS_VERSION));
        }

        let mut offsets = Vec::new();
        for call in calls {
            let Ok(Some(response)) = call.await else { continue };
            for topic in response.topics {
                let reported = topic.partitions.iter().filter(|row| row.error_code == 0 && row.offset >= 0);
                let known = |index| Some(image.partition_named((&topic.name, index))?.0);
                offsets.extend(reported.filter_map(|row| Some((known(row.partition_index)?, Offset(row.offset)))));
            }
        }
        offsets
    }

    /// The timestamp of the first record from each place on; negative if there is none.
    pub(super) async fn timestamps(&self, image: &Image, places: Vec<Place>) -> Vec<(Place, i64)> {
        let start = |(id, offset): &Place| BacklogStart {
            topic_id: Uuid(id.topic.0),
            partition_index: id.index.0,
            start_offset: offset.0,
        };
        let mut calls = Vec::new();
        for (leader, places) in by_leader(image, places, |(id, _)| *id) {
            let request = DescribeBacklogRequest { partitions: places.iter().map(start).collect() };
            calls.extend(self.call(image, leader, request, DESCRIBE_BACKLOG_VERSION).map(|call| (places, call)));
        }

        let mut timestamps = Vec::new();
        for (places, call) in calls {
            let Ok(Some(response)) = call.await else { continue };
            let reported = places.into_iter().zip(response.partitions).filter(|(_, row)| row.error_code == 0);
            timestamps.extend(reported.map(|(place, row)| (place, row.oldest_timestamp_ms)));
        }
        timestamps
    }

    /// Starts a request to a broker; `None` if that has no address.
    fn call<R: RequestMessage + Into<AnyRequest> + 'static>(
        &self,
        image: &Image,
        broker: BrokerId,
        request: R,
        version: i16,
    ) -> Option<JoinHandle<Option<R::Response>>> {
        if broker == self.config.node_id {
            return Some(start(call_own_broker(InProcessLink::open(&self.data_shards), request, version)));
        }

        let address = image.broker(broker)?.endpoint(&self.config.inter_broker_listener_name)?.address()?;
        if self.dialer.route(&address).is_some() {
            return Some(start(call_over_route(self.dialer.clone(), address, request, version)));
        }
        let mut session = self.session(address)?;
        Some(start(async move { session.call(Target::Any, request).await.ok() }))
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

fn start<T: 'static>(call: impl Future<Output = Option<T>> + 'static) -> JoinHandle<Option<T>> {
    spawn_local(async { timeout(LEADER_WAIT_MAX, call).await.ok().flatten() })
}

/// Leaves out the items whose partition has no leader.
fn by_leader<T>(
    image: &Image,
    items: impl IntoIterator<Item = T>,
    partition_of: fn(&T) -> PartitionId,
) -> BTreeMap<BrokerId, Vec<T>> {
    let mut by_leader: BTreeMap<BrokerId, Vec<T>> = BTreeMap::new();
    for item in items {
        if let Some(leader) = image.partition(partition_of(&item)).and_then(|partition| partition.leader) {
            by_leader.entry(leader).or_default().push(item);
        }
    }
    by_leader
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
pub(in crate::metrics) async fn call_own_broker<R: RequestMessage>(
    mut link: InProcessLink,
    request: R,
    version: i16,
) -> Option<R::Response> {
    link.send(encode_request(&request, version, 0, None).ok()?.into_bytes());
    let frame = poll_fn(|context| link.poll_receive(context)).await.ok()?;
    let (_, response) = decode_response::<R>(&frame, version).ok()?;
    Some(response)
}

async fn call_over_route<R: RequestMessage>(
    dialer: Dialer,
    address: Address,
    request: R,
    version: i16,
) -> Option<R::Response> {
    let frame = encode_request(&request, version, 0, None).ok()?.into_bytes();
    let frame = dialer.call(address, frame).await?;
    let (_, response) = decode_response::<R>(&frame, version).ok()?;
    Some(response)
}
