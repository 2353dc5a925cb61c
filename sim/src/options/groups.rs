//! What one seed draws for groups.

use std::collections::BTreeSet;

use super::{ConsumerOptions, Options, Range};
use crate::faults::FaultClass;
use crate::rng::Stream;

/// One group of consumers.
#[derive(Clone, Debug)]
pub struct GroupOptions {
    /// Its name.
    pub name: String,
    /// Its members' protocol.
    pub protocol: GroupProtocol,
    /// Whether members of the classic protocol keep what they own while they join again (KIP-429).
    pub is_cooperative: bool,
    /// The server-side assignor that members of the consumer protocol request.
    pub assignor: Option<&'static str>,
    /// The topics that it reads, by number.
    pub topics: BTreeSet<usize>,
    /// The session timeout.
    pub session_timeout_ms: i32,
    /// How long members have to join again.
    pub rebalance_timeout_ms: i32,
    /// Its members.
    pub members: Vec<MemberOptions>,
}

/// The protocol of a group's members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupProtocol {
    /// JoinGroup and SyncGroup.
    Classic,
    /// ConsumerGroupHeartbeat (KIP-848).
    Consumer,
    /// Members use either protocol, and may switch when they restart.
    Mixed,
}

/// One member of a group.
#[derive(Clone, Debug)]
pub struct MemberOptions {
    /// Whether it takes part; a case may leave it out.
    pub is_there: bool,
    /// Whether it starts with the consumer protocol.
    pub speaks_consumer: bool,
    /// Its version of `ConsumerGroupHeartbeat`.
    pub heartbeat_version: i16,
    /// Whether it subscribes by regular expression, where the protocol allows that.
    pub uses_regex: bool,
    /// Whether it knows topics by their ids wherever it commits.
    pub commits_by_id: bool,
    /// Whether it has a name that outlives it.
    pub is_static: bool,
    /// How it reads.
    pub reading: ConsumerOptions,
    /// Its commit interval.
    pub commit: Range,
    /// How often it pauses instead of taking a step.
    pub stall_per_mille: u32,
    /// How often it crashes.
    pub crash_per_mille: u32,
    /// How often it leaves.
    pub leave_per_mille: u32,
}

/// The shortest session timeout. It covers several steps and syncs, so that sessions do not expire without a fault.
pub const GROUP_SESSION_MS_MIN: u64 = 500;

/// More bytes than a coordinator writes at once for groups of this size.
const GROUP_DECISION_BYTES_MAX: u64 = 4096;

/// The interval of sweeps for expired offsets, in runs that look for their early expiry.
const SWEEP_INTERVAL_MS: u64 = 250;

/// Draws the groups.
pub fn draw(topics: usize, rng: &mut Stream) -> Vec<GroupOptions> {
    let count = *rng.pick(&[0, 0, 0, 1, 1, 2]);
    (0..count).map(|number| GroupOptions::draw(number, topics, rng)).collect()
}

impl GroupOptions {
    fn draw(number: usize, topics: usize, rng: &mut Stream) -> Self {
        let all = rng.chance(700);
        let only = rng.index(topics);
        let wild = *rng.pick(&[0, 2, 10]);
        let members = rng.between(1, 3);
        Self {
            name: format!("group-{number}"),
            protocol: GroupProtocol::Classic,
            is_cooperative: false,
            assignor: None,
            topics: (0..topics).filter(|topic| all || *topic == only).collect(),
            session_timeout_ms: rng.skewed(GROUP_SESSION_MS_MIN, 3000) as i32,
            rebalance_timeout_ms: rng.skewed(GROUP_SESSION_MS_MIN, 3000) as i32,
            members: (0..members).map(|_| MemberOptions::draw(wild, rng)).collect(),
        }
    }

    fn draw_protocol(&mut self, rng: &mut Stream) {
        use GroupProtocol::{Classic, Consumer, Mixed};
        self.protocol = *rng.pick(&[Classic, Classic, Classic, Consumer, Consumer, Consumer, Consumer, Mixed]);
        self.assignor = *rng.pick(&[None, Some("uniform"), Some("range")]);
        self.is_cooperative = rng.chance(400);
        for member in &mut self.members {
            member.speaks_consumer = match self.protocol {
                Classic => false,
                Consumer => true,
                Mixed => rng.chance(500),
            };
            member.heartbeat_version = rng.between(0, 1) as i16;
            member.uses_regex = rng.chance(150);
        }
    }
}

impl MemberOptions {
    fn draw(wild: u32, rng: &mut Stream) -> Self {
        let mut reading = ConsumerOptions::draw(rng);
        reading.think = Range::draw((10_000, 50_000), 3, rng);
        reading.wait_ms_max = rng.skewed(50, 500) as i32;
        Self {
            is_there: true,
            speaks_consumer: false,
            heartbeat_version: 0,
            uses_regex: false,
            commits_by_id: false,
            is_static: rng.chance(300),
            reading,
            commit: Range::draw((10_000, 300_000), 5, rng),
            stall_per_mille: if rng.chance(500) { wild } else { 0 },
            crash_per_mille: if rng.chance(500) { wild } else { 0 },
            leave_per_mille: if rng.chance(500) { wild } else { 0 },
        }
    }
}

impl Options {
    /// Switches some groups to the consumer protocol.
    pub(super) fn with_consumer_groups(mut self, rng: &mut Stream) -> Self {
        for group in &mut self.groups {
            group.draw_protocol(rng);
        }
        for broker in &mut self.brokers {
            let session = rng.skewed(GROUP_SESSION_MS_MIN, 3000);
            let interval = rng.skewed(30, session / 4);
            let configs = [
                ("group.consumer.min.session.timeout.ms", session),
                ("group.consumer.session.timeout.ms", session),
                ("group.consumer.min.heartbeat.interval.ms", interval),
                ("group.consumer.heartbeat.interval.ms", interval),
            ];
            broker.configs.extend(configs.map(|(key, value)| (key, value.to_string())));
        }
        self
    }

    /// Looks for expired offsets often in runs with a clock that is days late. Once it is corrected, a group that has
    /// committed or left meanwhile seems to have been away for that long, and must still have its offsets.
    pub(super) fn with_offset_sweeps(mut self) -> Self {
        let has_leap = self.faults.iter().any(|scheduled| scheduled.class() == FaultClass::ClockLeap);
        if has_leap && !self.is_ageing && !self.groups.is_empty() {
            for broker in &mut self.brokers {
                broker.configs.push(("offsets.retention.check.interval.ms", SWEEP_INTERVAL_MS.to_string()));
            }
        }
        self
    }

    /// Lets the offsets topic roll and compact often in some runs.
    pub(super) fn with_small_group_logs(mut self, rng: &mut Stream) -> Self {
        for broker in &mut self.brokers {
            if rng.chance(400) {
                let segment_bytes = rng.skewed(GROUP_DECISION_BYTES_MAX, 20_000);
                broker.configs.push(("internal.log.segment.bytes", segment_bytes.to_string()));
                broker.configs.push(("log.cleaner.min.cleanable.ratio", format!("0.{}", rng.below(6))));
            }
        }
        self
    }
}
