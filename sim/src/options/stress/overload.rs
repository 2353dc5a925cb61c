//! Runs in which clients offer more than the brokers can take.
//!
//! Limits and disk rates are scaled down about a thousandfold, so that a megabyte of records is an overload.

use std::time::Duration;

use highwater_core::limits::CONNECTION_REQUESTS_MAX;
use highwater_wire::records::Compression;

use crate::clock::SimTime;
use crate::options::{Options, ProducerOptions, Range, TOPIC_IDS_VERSION, segment_bytes};
use crate::rng::Stream;

/// The resources of a broker. `None` leaves a resource unlimited, or at its configured limit.
#[derive(Clone, Copy, Debug, Default)]
pub struct Limits {
    /// Replaces `queued.max.unsynced.bytes`, and may be below that key's minimum.
    pub bytes_in_progress: Option<u64>,
    /// Replaces `max.connections`.
    pub connections: Option<u32>,
    /// The file descriptors for partitions, until the heal.
    pub descriptors: Option<u32>,
    /// The rate at which the disk makes bytes durable.
    pub disk_bytes_per_s: Option<u64>,
}

/// When a producer sends as fast as the brokers respond. It is idle in between.
#[derive(Clone, Debug)]
pub struct Bursts {
    /// When each burst begins, in order.
    pub starts: Vec<SimTime>,
    /// The batches of each burst.
    pub batches: u32,
}

/// The earliest burst. Most clusters have created their topics by then.
const BURSTS_FROM: SimTime = SimTime(1_000_000_000);

/// More connections than the other clients keep open to one broker. They would otherwise lock each other out for good.
const CONNECTIONS_MIN: u64 = 64;

/// The request timeout of Kafka's producers.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The session timeout of groups that must stay stable, which is Kafka's minimum. A member sends no heartbeat while its
/// commit waits for the disk.
const GROUP_SESSION_MS: u64 = 6_000;

/// The lag allowed to followers that must stay in sync. Producers with `acks=1` can be a whole burst ahead of them.
const REPLICA_LAG_MS: u64 = 10_000;

impl Options {
    /// Lowers the brokers' limits, and adds the producers that exceed them.
    pub(super) fn add_overload(&mut self, rng: &mut Stream) {
        let limits = Limits::draw(rng);
        for broker in &mut self.brokers {
            broker.limits = limits;
        }

        let mut starts: Vec<_> =
            (0..rng.between(1, 2)).map(|_| SimTime(rng.between(BURSTS_FROM.0, self.heal_at.0 * 3 / 4))).collect();
        starts.sort_unstable();
        self.connection_flood_at = limits.connections.map(|_| *rng.pick(&starts));

        let producers = rng.between(3, 8);
        let batches = rng.between(120, 300) / producers / starts.len() as u64;
        for _ in 0..producers {
            let bursts = Bursts { starts: starts.clone(), batches: batches as u32 };
            self.producers.push(ProducerOptions::bursting(bursts, rng));
        }
        if rng.chance(250) {
            self.producers.push(ProducerOptions::pipelining(starts[0], rng));
        }

        // Some of the load must wait for followers.
        let first = &mut self.topics[0];
        first.replicate(self.brokers.len().min(3) as i16, first.insync_min);

        let batch_bytes = self.producers.iter().map(ProducerOptions::batch_bytes_max);
        self.segment_bytes_min = batch_bytes.fold(self.segment_bytes_min, u64::max);
        for topic in &mut self.topics {
            topic.configure("internal.segment.bytes", segment_bytes(self.segment_bytes_min, rng));
        }
    }

    /// Removes every legitimate cause of a fenced broker, a leader change, a smaller ISR or a rebalance.
    pub(super) fn remove_disturbances(&mut self) {
        self.faults.clear();
        self.duties.clear();
        self.configure_brokers(&[
            ("replica.lag.time.max.ms", REPLICA_LAG_MS),
            ("group.consumer.session.timeout.ms", GROUP_SESSION_MS),
        ]);
        // A broker that joins late would get the partitions for which it is the preferred leader.
        for broker in &mut self.brokers {
            broker.configs.push(("auto.leader.rebalance.enable", false.to_string()));
        }
        for group in &mut self.groups {
            group.session_timeout_ms = GROUP_SESSION_MS as i32;
            for member in &mut group.members {
                member.stall_per_mille = 0;
                member.crash_per_mille = 0;
                member.leave_per_mille = 0;
            }
        }
    }
}

impl Limits {
    fn draw(rng: &mut Stream) -> Self {
        Self {
            bytes_in_progress: Some(rng.skewed(4 << 10, 128 << 10)),
            connections: rng.chance(300).then(|| rng.between(CONNECTIONS_MIN, 2 * CONNECTIONS_MIN) as u32),
            descriptors: rng.chance(300).then(|| rng.between(4, 12) as u32),
            disk_bytes_per_s: rng.chance(800).then(|| rng.skewed(512 << 10, 8 << 20)),
        }
    }
}

impl ProducerOptions {
    /// A producer of large batches, mostly with Kafka's default settings.
    fn bursting(bursts: Bursts, rng: &mut Stream) -> Self {
        let idempotent = rng.chance(600);
        Self {
            idempotent,
            acks: if idempotent { -1 } else { *rng.pick(&[-1, -1, -1, 1, 0]) },
            version: TOPIC_IDS_VERSION,
            compression: Compression::None,
            records_max: 2,
            value_bytes_max: rng.between(1_000, 6_000),
            in_flight_max: if idempotent { 5 } else { rng.between(5, 20) as usize },
            batches: 0,
            bursts: Some(bursts),
            think: Range::of_millis(20, 100),
            timeout: REQUEST_TIMEOUT,
            abandons: false,
            bad_per_mille: 0,
            events_age: Duration::ZERO,
            deletes_keys: false,
        }
    }

    /// A producer with more small requests in flight than a connection may have, as librdkafka allows.
    fn pipelining(start: SimTime, rng: &mut Stream) -> Self {
        let requests = CONNECTION_REQUESTS_MAX * 3 / 2;
        let bursts = Bursts { starts: vec![start], batches: requests as u32 };
        Self {
            idempotent: false,
            acks: -1,
            value_bytes_max: 16,
            in_flight_max: requests,
            ..Self::bursting(bursts, rng)
        }
    }
}
