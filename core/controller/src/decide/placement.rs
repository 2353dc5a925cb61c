//! Replica placement.
//!
//! * A partition's replicas are spread as evenly as possible over the racks that have a broker which is not drained.
//!   Brokers without a rack count as one rack. An outage does not change that, unless too few replicas would be running.
//! * Within that spread, brokers that are fenced, shutting down, full or drained are used last.
//! * A topic's leaders, and then its replicas, are spread evenly over the brokers. Any remainder is balanced across
//!   topics.
//! * The partitions of a topic that one broker leads have their followers on all the others, which inherit them.
//! * A topic's leaders and replicas are spread evenly over the shards of each broker.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use highwater_base::ids::{BrokerId, PartitionId, PartitionIndex, ShardId};
use highwater_base::limits::SAFE_REPLICATION_FACTOR;
use highwater_metadata::config::Configs;
use highwater_metadata::{Broker, Counts, Image};
use highwater_wire::ErrorCode;

use crate::error::ApiError;

/// How many partitions each broker leads and holds.
#[derive(Clone, Debug, Default)]
pub(super) struct Load {
    leaders: BTreeMap<BrokerId, usize>,
    replicas: BTreeMap<BrokerId, usize>,
    /// How many of the added partitions have each pair of leader and follower.
    pairs: BTreeMap<(BrokerId, BrokerId), usize>,
}

impl Load {
    /// Counts preferred leaders, not current ones.
    pub fn of(image: &Image) -> Self {
        let by_broker = |counts: &Counts<BrokerId>| counts.iter().map(|(broker, count)| (*broker, count)).collect();
        Self {
            leaders: by_broker(image.preferred_leader_counts()),
            replicas: by_broker(image.replica_counts()),
            pairs: BTreeMap::new(),
        }
    }

    /// Counts a partition with these replicas.
    pub fn add(&mut self, replicas: &[BrokerId]) {
        if let Some((leader, followers)) = replicas.split_first() {
            *self.leaders.entry(*leader).or_default() += 1;
            for follower in followers {
                *self.pairs.entry((*leader, *follower)).or_default() += 1;
            }
        }
        for replica in replicas {
            *self.replicas.entry(*replica).or_default() += 1;
        }
    }

    /// Moves the replica whose broker leads the fewest partitions to the front.
    pub fn prefer_idle(&self, replicas: &mut [BrokerId]) {
        let idle = (0..replicas.len()).min_by_key(|at| self.leaders(replicas[*at]));
        if let Some(idle) = idle {
            replicas.swap(0, idle);
        }
    }

    fn leaders(&self, broker: BrokerId) -> usize {
        self.leaders.get(&broker).copied().unwrap_or(0)
    }

    fn replicas(&self, broker: BrokerId) -> usize {
        self.replicas.get(&broker).copied().unwrap_or(0)
    }

    fn pairs(&self, leader: BrokerId, follower: BrokerId) -> usize {
        self.pairs.get(&(leader, follower)).copied().unwrap_or(0)
    }
}

/// The default replication factor: the configured one, or else the number of brokers that are not drained, at most
/// three.
pub(super) fn default_replication_factor(image: &Image) -> i16 {
    match image.broker_config().default_replication_factor {
        Some(factor) => factor,
        None => {
            let brokers = image.brokers().filter(|broker| !broker.is_drained).count();
            i16::try_from(brokers.clamp(1, SAFE_REPLICATION_FACTOR)).expect("it is three at most")
        }
    }
}

/// Assigns `replication_factor` brokers to each of `partitions` partitions, the preferred leader first. `start` breaks
/// ties between brokers.
///
/// # Errors
/// If there are not enough brokers, or none that could lead.
pub(super) fn place(
    image: &Image,
    topic_configs: &Configs,
    partitions: usize,
    replication_factor: usize,
    start: u128,
) -> Result<Vec<Vec<BrokerId>>, ApiError> {
    let refuse = |message: String| Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
    let mut brokers: Vec<&Broker> = image.brokers().collect();
    if replication_factor > brokers.len() {
        return refuse(format!(
            "replication factor {replication_factor} exceeds the {} registered brokers",
            brokers.len()
        ));
    }
    brokers.retain(|broker| image.is_active(broker.id));
    if brokers.is_empty() {
        return refuse("all brokers are fenced or shutting down".into());
    }
    let start = (start % brokers.len() as u128) as usize;
    brokers.rotate_left(start);
    brokers.sort_by_key(|broker| broker.is_drained);
    brokers.extend(image.brokers().filter(|broker| !image.is_active(broker.id)));

    // Half of the replicas are as many as the default minimum needs.
    let running_min = image.min_insync_replicas(topic_configs).unwrap_or(0).max(replication_factor.div_ceil(2));
    let everywhere = Load::of(image);
    let mut topic = Load::default();
    let mut placed = vec![Vec::new(); partitions];
    for index in in_shard_order(image, partitions) {
        let replicas = place_one(image, &brokers, replication_factor, running_min, &topic, &everywhere);
        topic.add(&replicas);
        placed[index] = replicas;
    }
    even_out(image, &brokers, &mut placed, topic.replicas);
    Ok(placed)
}

/// Moves followers to brokers of the same rack that have at least two replicas fewer. The last partitions can leave such
/// a difference, since no broker takes two replicas of one.
fn even_out(image: &Image, brokers: &[&Broker], placed: &mut [Vec<BrokerId>], mut counts: BTreeMap<BrokerId, usize>) {
    for replicas in placed.iter_mut().rev() {
        for at in 1..replicas.len() {
            let from = image.broker(replicas[at]).expect("replicas are placed on registered brokers");
            let is_better = |to: &&&Broker| {
                counts.get(&to.id).unwrap_or(&0) + 2 <= counts[&from.id]
                    && to.rack == from.rack
                    && placement_penalty(image, to) <= placement_penalty(image, from)
                    && !replicas.contains(&to.id)
            };
            let Some(to) = brokers.iter().find(is_better) else { continue };

            replicas[at] = to.id;
            *counts.entry(from.id).or_default() -= 1;
            *counts.entry(to.id).or_default() += 1;
        }
    }
}

/// The numbers of `partitions` consecutive partitions, those that share a shard next to each other.
///
/// Brokers take turns, so in this order each gets its part of every shard's partitions. Where brokers differ in their
/// number of shards, the most common number is served best.
fn in_shard_order(image: &Image, partitions: usize) -> Vec<usize> {
    let mut brokers_by_shards = BTreeMap::<u16, usize>::new();
    for broker in image.brokers().filter(|broker| broker.shards > 0 && !broker.is_drained) {
        *brokers_by_shards.entry(broker.shards).or_default() += 1;
    }
    let mut shard_counts: Vec<_> = brokers_by_shards.keys().copied().collect();
    shard_counts.sort_by_key(|shards| Reverse(brokers_by_shards[shards]));

    // The topic's id and the first partition's number do not change which partitions share a shard.
    let owners = |index: &usize| {
        let index = PartitionIndex(i32::try_from(*index).expect("a request counts partitions in 32 bits"));
        let partition = PartitionId { index, ..PartitionId::default() };
        shard_counts.iter().map(|shards| ShardId::owner_of(partition, *shards)).collect::<Vec<_>>()
    };
    let mut order: Vec<_> = (0..partitions).collect();
    order.sort_by_cached_key(owners);
    order
}

/// For the first `running_min` replicas, a running broker takes precedence over the spread.
fn place_one(
    image: &Image,
    brokers: &[&Broker],
    factor: usize,
    running_min: usize,
    topic: &Load,
    everywhere: &Load,
) -> Vec<BrokerId> {
    let mut replicas = Vec::new();
    while replicas.len() < factor {
        let is_leader = replicas.is_empty();
        let is_needed_now = replicas.len() < running_min;
        let fewest = fewest_in_rack(image, &replicas).unwrap_or(0);

        let best = brokers.iter().filter(|broker| !replicas.contains(&broker.id)).min_by_key(|broker| {
            let id = broker.id;
            let leaders = if is_leader { (topic.leaders(id), everywhere.leaders(id)) } else { (0, 0) };
            let penalty = placement_penalty(image, broker);
            (
                if is_needed_now { penalty } else { 0 },
                // A drained broker does not count as a better spread.
                in_rack(image, broker, &replicas).max(fewest),
                penalty,
                in_rack(image, broker, &replicas),
                leaders.0,
                topic.replicas(id),
                replicas.first().map(|leader| topic.pairs(*leader, id)),
                leaders.1,
                everywhere.replicas(id),
            )
        });
        replicas.push(best.expect("there are as many brokers as replicas").id);
    }
    replicas
}

/// The best running broker for another replica; `None` if every candidate already has one.
pub(super) fn addition(image: &Image, staying: &[BrokerId], load: &Load) -> Option<BrokerId> {
    let free = image.brokers().filter(|broker| placement_penalty(image, broker) == 0 && !staying.contains(&broker.id));
    let best = free.min_by_key(|broker| (in_rack(image, broker, staying), load.replicas(broker.id), broker.id));
    best.map(|broker| broker.id)
}

/// Like [`addition`], but `None` while a broker that is down or full would give a more even spread.
pub(super) fn replacement(image: &Image, staying: &[BrokerId], load: &Load) -> Option<BrokerId> {
    let best = image.broker(addition(image, staying, load)?)?;
    (Some(in_rack(image, best, staying)) == fewest_in_rack(image, staying)).then_some(best.id)
}

/// Whether the racks allow a more even spread of these replicas.
pub(super) fn is_uneven(image: &Image, replicas: &[BrokerId]) -> bool {
    surplus(image, replicas).next().is_some()
}

/// The replicas with one of them moved to a rack that has fewer, if a running broker can take it.
pub(super) fn more_even(image: &Image, replicas: &[BrokerId], load: &Load) -> Option<Vec<BrokerId>> {
    let leaving = surplus(image, replicas).max_by_key(|broker| load.replicas(*broker))?;
    let joining = replacement(image, replicas, load)?;
    Some(replicas.iter().map(|replica| if *replica == leaving { joining } else { *replica }).collect())
}

/// The replicas whose racks have at least two more than a rack that could take one.
fn surplus(image: &Image, replicas: &[BrokerId]) -> impl Iterator<Item = BrokerId> {
    let fewest = fewest_in_rack(image, replicas);
    let is_crowded =
        move |broker: &&Broker| fewest.is_some_and(|fewest| in_rack(image, broker, replicas) >= fewest + 2);
    replicas.iter().filter_map(|replica| image.broker(*replica)).filter(is_crowded).map(|broker| broker.id)
}

/// The lowest number of these replicas in a rack that could take another, now or after an outage.
fn fewest_in_rack(image: &Image, replicas: &[BrokerId]) -> Option<usize> {
    let free = image.brokers().filter(|broker| !broker.is_drained && !replicas.contains(&broker.id));
    free.map(|broker| in_rack(image, broker, replicas)).min()
}

/// A broker's rank for new replicas. Lower is better.
fn placement_penalty(image: &Image, broker: &Broker) -> u8 {
    match (image.is_active(broker.id), broker.is_drained) {
        (true, _) if image.is_disk_full(broker.id) => 2,
        (true, false) => 0,
        (true, true) => 1,
        (false, _) => 3,
    }
}

/// How many of these replicas lie in the rack of a broker.
fn in_rack(image: &Image, broker: &Broker, replicas: &[BrokerId]) -> usize {
    let rack = |id: &BrokerId| image.broker(*id).and_then(|broker| broker.rack.as_ref());
    replicas.iter().filter(|replica| rack(replica) == broker.rack.as_ref()).count()
}

/// Validates a manual assignment for a new partition.
///
/// # Errors
/// As [`check_assignment`], or if none of the brokers can lead.
pub(super) fn check_new_assignment(image: &Image, brokers: &[i32]) -> Result<Vec<BrokerId>, ApiError> {
    let replicas = check_assignment(image, brokers)?;
    if replicas.iter().any(|replica| image.is_active(*replica)) {
        return Ok(replicas);
    }
    let message = "all brokers of the assignment are fenced or shutting down";
    Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message))
}

/// Validates a manual assignment.
///
/// # Errors
/// If it is empty, repeats a broker or names one that does not exist.
pub(super) fn check_assignment(image: &Image, brokers: &[i32]) -> Result<Vec<BrokerId>, ApiError> {
    let refuse = |message: String| Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    if brokers.is_empty() {
        return refuse("the assignment has no replica".into());
    }
    for (at, broker) in brokers.iter().enumerate() {
        if image.broker(BrokerId(*broker)).is_none() {
            return refuse(format!("the assignment names broker {broker}, which is not registered"));
        }
        if brokers[..at].contains(broker) {
            return refuse(format!("the assignment names broker {broker} twice"));
        }
    }
    Ok(brokers.iter().copied().map(BrokerId).collect())
}
