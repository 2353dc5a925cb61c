//! Replication throttles, which keep new or lagging replicas from using up the bandwidth.
//!
//! After a throttled transfer, the next one waits until the rate allows it. ISR members are never throttled, because
//! that would delay `acks=all`. Nor does a follower wait once it has caught up, since the high watermark then waits for
//! it too.
//!
//! Invariants:
//! * Over any period, the bytes for replicas that are behind exceed the rate by at most one response.
//! * A changed rate applies at once.
//!
//! Source: KIP-73. Unlike in Kafka, the bytes of in-sync replicas do not count towards the rate.

use std::collections::BTreeSet;
use std::time::Duration;

use super::fetchers::ReplicaFetchers;
use crate::ids::{BrokerId, Offset, PartitionId, PartitionIndex, ShardId, TopicId};
use crate::metadata::{Image, Topic};
use crate::partition::leader::Leader;
use crate::partition::replica::Replica;
use crate::partition::replicas::Replicas;
use crate::partition::requests::Watches;
use crate::planted::{self, Bug};
use crate::time::Instant;

/// The sides on which replicas that catch up are throttled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ThrottledSides {
    /// When this broker leads.
    pub leader: bool,
    /// When this broker follows.
    pub follower: bool,
}

impl ThrottledSides {
    /// The topic's setting for one partition on one broker.
    pub(in crate::partition) fn of(topic: &Topic, index: PartitionIndex, broker: BrokerId) -> Self {
        Self {
            leader: topic.config.leader_replication_throttled_replicas.contains(index, broker),
            follower: topic.config.follower_replication_throttled_replicas.contains(index, broker),
        }
    }
}

/// The limit of one side on one shard.
#[derive(Debug)]
struct Throttle {
    bytes_per_second: u64,
    /// When the rate allows the next byte.
    free_at: Instant,
    /// Set until a timeout or a later transfer finds that `free_at` has passed.
    is_closed: bool,
}

impl Default for Throttle {
    fn default() -> Self {
        Self { bytes_per_second: u64::MAX, free_at: Instant::default(), is_closed: false }
    }
}

impl Throttle {
    /// Returns whether the rate has changed.
    fn set_rate(&mut self, bytes_per_second: u64) -> bool {
        if bytes_per_second == self.bytes_per_second {
            return false;
        }
        *self = Self { bytes_per_second, ..Self::default() };
        true
    }

    /// Counts transferred bytes. Returns whether further transfers must wait.
    fn take(&mut self, now: Instant, bytes: u64) -> bool {
        let seconds = bytes as f64 / self.bytes_per_second as f64;
        let time = Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX);
        self.free_at = self.free_at.max(now) + time;
        self.is_closed = self.free_at > now;
        self.is_closed
    }

    /// Opens the throttle if `free_at` has passed. Returns whether this call opened it.
    fn maybe_open(&mut self, now: Instant) -> bool {
        let opens = self.is_closed && self.free_at <= now;
        self.is_closed &= !opens;
        opens
    }
}

/// The throttles of a shard.
#[derive(Debug)]
pub(in crate::partition) struct Throttles {
    broker: BrokerId,
    shards: u16,
    leading: Throttle,
    following: Throttle,
    /// The throttled partitions that the broker leads, on all of its shards.
    led: BTreeSet<(ShardId, PartitionId)>,
    /// The throttled partitions that the broker follows, on all of its shards.
    followed: BTreeSet<(ShardId, PartitionId)>,
}

impl Throttles {
    pub(super) fn new(broker: BrokerId, shards: u16) -> Self {
        Self {
            broker,
            shards,
            leading: Throttle::default(),
            following: Throttle::default(),
            led: BTreeSet::new(),
            followed: BTreeSet::new(),
        }
    }

    /// When [`Self::handle_timeout`] is due.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.leading.is_closed.then_some(self.leading.free_at)
    }

    /// Applies the broker's rates, divided equally among the shards that have throttled partitions.
    pub(super) fn adopt(
        &mut self,
        image: &Image,
        changed: &BTreeSet<PartitionId>,
        replicas: &Replicas,
        watches: &mut Watches,
        fetchers: &mut ReplicaFetchers,
    ) {
        let (leading, following) = image.replication_rates();
        for id in changed {
            self.classify(image, *id);
        }
        let leaders = self.count_shards_with(&self.led);
        let followers = self.count_shards_with(&self.followed);
        if self.leading.set_rate(leading / leaders) {
            wake_throttled(replicas, watches);
        }
        if self.following.set_rate(following / followers) {
            resume_throttled(replicas, fetchers);
        }
    }

    /// Updates on which side, if any, this broker throttles a partition.
    fn classify(&mut self, image: &Image, id: PartitionId) {
        let entry = (ShardId::owner_of(id, self.shards), id);
        self.led.remove(&entry);
        self.followed.remove(&entry);
        let Some((topic, partition)) = image.topic_by_id(id.topic).zip(image.partition(id)) else { return };
        let sides = ThrottledSides::of(topic, id.index, self.broker);
        if partition.leader == Some(self.broker) {
            self.led.extend(sides.leader.then_some(entry));
        } else if partition.replicas.contains(&self.broker) {
            self.followed.extend(sides.follower.then_some(entry));
        }
    }

    /// How many of the broker's shards have one of these partitions; 1 if none has.
    fn count_shards_with(&self, throttled: &BTreeSet<(ShardId, PartitionId)>) -> u64 {
        let lowest = PartitionId { topic: TopicId(0), index: PartitionIndex(0) };
        let has_any = |shard: &ShardId| throttled.range((*shard, lowest)..).next().is_some_and(|(of, _)| of == shard);
        (1..=self.shards).map(ShardId).filter(has_any).count().max(1) as u64
    }

    /// Wakes the throttled followers' fetches once the rate allows more bytes.
    pub(super) fn handle_timeout(&mut self, now: Instant, replicas: &Replicas, watches: &mut Watches) {
        if self.leading.maybe_open(now) {
            wake_throttled(replicas, watches);
        }
    }

    /// Whether the leader must send no records to the follower `reader` for now.
    pub(in crate::partition) fn is_held_back(&self, now: Instant, leader: &Leader, reader: BrokerId) -> bool {
        self.leading.is_closed
            && counts_towards_rate(leader.state().throttled.leader, &leader.replica, reader)
            && !leader.is_joining(reader, now)
    }

    /// Counts the bytes that the leader's `replica` sends to the follower `reader`.
    pub(in crate::partition) fn record_sent(&mut self, now: Instant, replica: &Replica, reader: BrokerId, bytes: u64) {
        if bytes > 0 && counts_towards_rate(replica.state.throttled.leader, replica, reader) {
            self.leading.take(now, bytes);
        }
    }

    /// Counts the bytes that a follower has received, and pauses its fetches for as long as the rate requires.
    pub(super) fn record_received(
        &mut self,
        now: Instant,
        id: PartitionId,
        (bytes, leader_watermark): (u64, Offset),
        replicas: &Replicas,
        fetchers: &mut ReplicaFetchers,
    ) {
        let Some(follower) = replicas.followers.get(&id) else { return };
        let replica = &follower.replica;
        if bytes > 0 && counts_towards_rate(replica.state.throttled.follower, replica, self.broker) {
            let must_wait = self.following.take(now, bytes);
            if must_wait && replica.log.end_offset() < leader_watermark {
                fetchers.pause_until(id, self.following.free_at);
            }
        }
    }
}

fn wake_throttled(replicas: &Replicas, watches: &mut Watches) {
    for leader in replicas.leaders.values().filter(|leader| leader.state().throttled.leader) {
        watches.mark_changed(&leader.replica.watchers);
    }
}

fn resume_throttled(replicas: &Replicas, fetchers: &mut ReplicaFetchers) {
    for (&id, follower) in replicas.followers.iter().filter(|(_, follower)| follower.replica.state.throttled.follower) {
        if follower.replica.state.leader.is_some() {
            fetchers.resume(id);
        }
    }
}

/// Whether bytes for `reader` count towards the rate.
fn counts_towards_rate(is_throttled: bool, replica: &Replica, reader: BrokerId) -> bool {
    is_throttled && (!replica.state.isr.contains(&reader) || planted::is(Bug::MembersThrottled))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant(ms * 1_000_000)
    }

    #[test]
    fn bytes_use_up_the_time_that_the_rate_gives_them() {
        let mut throttle = Throttle::default();
        throttle.take(at(0), u64::MAX / 2);
        assert!(throttle.set_rate(1000) && !throttle.is_closed, "what moved before does not count");
        throttle.take(at(10), 500);
        assert_eq!((throttle.free_at, throttle.is_closed), (at(510), true));
        assert!(!throttle.maybe_open(at(509)));
        throttle.take(at(509), 100);
        assert!(!throttle.maybe_open(at(510)) && throttle.maybe_open(at(610)));
        throttle.take(at(5000), 1000);
        assert_eq!(throttle.free_at, at(6000), "time that nobody has used is gone");
        assert!(throttle.set_rate(1_000_000) && !throttle.set_rate(1_000_000));
        assert!(!throttle.is_closed);
    }

    #[test]
    fn a_rate_of_nothing_lets_nothing_through_after_the_first() {
        let mut throttle = Throttle::default();
        throttle.set_rate(0);
        throttle.take(at(1), 1);
        assert!(!throttle.maybe_open(at(1_000_000)));
    }
}
