//! Replication at a limited rate, so that replicas that are new or far behind leave room for everybody else.
//!
//! Bytes of throttled partitions use up time: after so many of them nothing more moves until the rate allows it. A member
//! of the ISR is never held back, because whoever waits for `acks=all` would wait with it.
//!
//! Invariants:
//! * Over any stretch of time, throttled bytes exceed the rate by one answer at most.
//! * A rate that changes counts at once.
//!
//! Source: KIP-73. Unlike Kafka, the bytes of replicas in sync do not count towards the rate.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Partitions;
use super::replica::Replica;
use crate::ids::{BrokerId, PartitionId, PartitionIndex, ShardId};
use crate::metadata::{Image, Topic};
use crate::planted::{self, Bug};
use crate::time::{Instant, Now};

/// On which sides the catching up of replicas is throttled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ThrottledSides {
    /// Where this broker leads.
    pub leader: bool,
    /// Where it follows.
    pub follower: bool,
}

impl ThrottledSides {
    /// What the metadata says of a partition on a broker.
    pub(super) fn of(topic: &Topic, index: PartitionIndex, broker: BrokerId) -> Self {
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
    /// Nothing moves until somebody has seen that it is that time.
    is_closed: bool,
}

impl Default for Throttle {
    fn default() -> Self {
        Self { bytes_per_second: u64::MAX, free_at: Instant::default(), is_closed: false }
    }
}

impl Throttle {
    /// Returns whether that is another rate.
    fn set_rate(&mut self, bytes_per_second: u64) -> bool {
        if bytes_per_second == self.bytes_per_second {
            return false;
        }
        *self = Self { bytes_per_second, ..Self::default() };
        true
    }

    /// Takes note of bytes that have moved. Returns whether more must wait.
    fn take(&mut self, now: Instant, bytes: u64) -> bool {
        let seconds = bytes as f64 / self.bytes_per_second as f64;
        let time = Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX);
        self.free_at = self.free_at.max(now) + time;
        self.is_closed = self.free_at > now;
        self.is_closed
    }

    /// Opens again if it is time. Returns whether it was closed.
    fn maybe_open(&mut self, now: Instant) -> bool {
        let opens = self.is_closed && self.free_at <= now;
        self.is_closed &= !opens;
        opens
    }
}

/// The limits of a shard.
#[derive(Debug, Default)]
pub(super) struct Throttles {
    leading: Throttle,
    following: Throttle,
}

impl Throttles {
    /// When [`Partitions::open_throttles`] is due.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.leading.is_closed.then_some(self.leading.free_at)
    }
}

impl Partitions {
    /// Takes over the limits: each shard that has throttled partitions gets the same part of its broker's.
    pub(super) fn adopt_rates(&mut self, image: &Image) {
        let (leading, following) = image.replication_rates();
        let (leaders, followers) = self.sharers(image);
        if self.throttles.leading.set_rate(leading / leaders) {
            self.wake_throttled();
        }
        if self.throttles.following.set_rate(following / followers) {
            self.resume_throttled();
        }
    }

    /// How many of the broker's shards have something to throttle on each side; 1 if none has.
    fn sharers(&self, image: &Image) -> (u64, u64) {
        let (broker, shards) = (self.config.broker, self.config.shards);
        let (mut leading, mut following) = (BTreeSet::new(), BTreeSet::new());
        for (topic, index, partition) in image.partitions().filter(|(_, _, it)| it.replicas.contains(&broker)) {
            let id = PartitionId { topic: topic.id, index };
            let (sides, shard) = (ThrottledSides::of(topic, index, broker), ShardId::owner_of(id, shards));
            if sides.leader && partition.leader == Some(broker) {
                leading.insert(shard);
            }
            if sides.follower && partition.leader != Some(broker) {
                following.insert(shard);
            }
        }
        (leading.len().max(1) as u64, following.len().max(1) as u64)
    }

    /// Goes on with what the rate allows again.
    pub(super) fn open_throttles(&mut self, now: Now) {
        if self.throttles.leading.maybe_open(now.mono) {
            self.wake_throttled();
        }
    }

    /// Whether a replica gets nothing from this leader for now.
    pub(super) fn is_held_back(&self, replica: &Replica, reader: BrokerId) -> bool {
        self.throttles.leading.is_closed && is_slowed(replica.state.throttled.leader, replica, reader)
    }

    /// Takes note of what a replica gets from this leader.
    pub(super) fn note_given(&mut self, now: Now, id: PartitionId, reader: BrokerId, bytes: u64) {
        let Some(leader) = self.replicas.leaders.get(&id) else { return };
        if bytes > 0 && is_slowed(leader.state().throttled.leader, &leader.replica, reader) {
            self.throttles.leading.take(now.mono, bytes);
        }
    }

    /// Takes note of what this follower has got, and lets it wait for as long as the rate wants.
    pub(super) fn note_taken(&mut self, now: Now, id: PartitionId, bytes: u64) {
        let Some(follower) = self.replicas.followers.get(&id) else { return };
        let replica = &follower.replica;
        if bytes > 0 && is_slowed(replica.state.throttled.follower, replica, self.config.broker) {
            let must_wait = self.throttles.following.take(now.mono, bytes);
            if must_wait {
                self.fetchers.rest(id, self.throttles.following.free_at);
            }
        }
    }

    fn wake_throttled(&mut self) {
        for leader in self.replicas.leaders.values().filter(|leader| leader.state().throttled.leader) {
            self.watches.mark_changed(&leader.replica.watchers);
        }
    }

    fn resume_throttled(&mut self) {
        for (&id, follower) in self.replicas.followers.iter().filter(|(_, it)| it.replica.state.throttled.follower) {
            if follower.replica.state.leader.is_some() {
                self.fetchers.resume(id);
            }
        }
    }
}

/// Whether bytes for `reader` count towards the rate.
fn is_slowed(is_throttled: bool, replica: &Replica, reader: BrokerId) -> bool {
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
