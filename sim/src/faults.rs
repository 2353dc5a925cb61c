//! The fault schedule. It is drawn before the run, so that it can be printed, replayed and shrunk.

mod class;
mod degradation;
mod schedule;
mod simplify;
mod store;
mod text;
mod trigger;

use std::time::Duration;

use crate::clock::SimTime;
use crate::disk::Hang;
use crate::rng::Stream;
use crate::topology::LinkSet;
pub use class::FaultClass;
pub use degradation::Degradation;
pub use schedule::{draw_apart, draw_schedule};
pub use store::StoreFault;
pub use text::parse_duration;
pub use trigger::Trigger;

/// How a process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Death {
    /// SIGKILL: the page cache stays.
    Kill,
    /// Power is lost: what was not synced may be gone.
    PowerLoss,
    /// SIGTERM: a controlled shutdown.
    Stop,
    /// The machine is lost, and another with an empty disk takes its place.
    Wipe,
}

/// One entry of the schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScheduledFault {
    /// When it begins.
    pub at: SimTime,
    /// Its target, unless it applies to the network.
    pub target: Target,
    /// What it is.
    pub fault: Fault,
}

/// The target of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// A broker, by its index.
    Broker(usize),
    /// The current leader of a partition, given by topic number and partition index.
    LeaderOf(usize, i32),
    /// The current leader of `_schemas`, which exists only in a run with a schema registry.
    LeaderOfSchemas,
    /// The next broker that comes to a moment: the fault waits for it.
    Next(Trigger),
    /// Every broker at once.
    Everybody,
}

/// A fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The broker ends, and comes back after `down`. Then it dies `again` times more, soon after each start: during
    /// recovery, mostly.
    Death {
        /// How.
        death: Death,
        /// For how long.
        down: Duration,
        /// How often it dies again.
        again: u8,
        /// Whether the whole machine goes down: connections are not closed, and new ones are not reset.
        is_silent: bool,
    },
    /// The broker's process is paused.
    Stall(Duration),
    /// A degradation, with its amount and duration.
    Degraded(Degradation, u64, Duration),
    /// All connections to the broker break.
    Resets,
    /// A network partition of all nodes. Blocked bytes arrive when it ends.
    Partition(LinkSet, Duration),
    /// A partition between some nodes, which others can still reach.
    PartialPartition(LinkSet, Duration),
    /// The broker cannot receive, cannot send, or both.
    Isolation {
        /// Whether it can receive.
        hears: bool,
        /// Whether it can send.
        is_heard: bool,
        /// For how long.
        lasting: Duration,
    },
    /// The broker is partitioned from the other brokers, while clients reach it.
    Apart(Duration),
    /// The latency of these links is multiplied by this factor.
    SlowLinks(LinkSet, u32, Duration),
    /// The wall clock is set by this many milliseconds.
    ClockStep(i64),
    /// The wall clock is off by this many milliseconds, amounting to hours or days, until it is corrected.
    ClockLeap(i64, Duration),
    /// The disk hangs, while the process and the network keep running.
    HungDisk(Hang, Duration),
    /// A bit flips in synced data.
    Rot(Rot),
    /// The broker goes down, and its WAL is damaged.
    Wal(WalDamage),
    /// A directory is gone when the broker comes back.
    LostDirectory(Directory),
    /// After this delay, the broker's disk or one directory is restored to its current state.
    OldCopy(Copied, Duration),
    /// The broker is killed, and comes back on another address.
    NewAddress {
        /// For how long it is down.
        down: Duration,
        /// Whether it takes an address that another broker has left, if there is one.
        is_reused: bool,
    },
    /// So many of a thousand of the broker's requests to the object store meet a fault.
    Store(StoreFault, u32, Duration),
}

/// A directory that can be lost alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Directory {
    /// A partition's.
    Partition,
    /// The metadata log's.
    Metadata,
    /// The recovery points'.
    RecoveryPoints,
}

/// What an operator restores from an old copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Copied {
    /// The whole disk. The brokers cannot always detect that, so the operator follows `docs/recovery.md`.
    Disk,
    /// The directory of one partition.
    Partition,
}

/// How a WAL is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WalDamage {
    /// Power is lost, and a bit flips in a write before the last.
    EarlierWrite,
    /// Power is lost, and a bit flips in the last write, which then looks torn.
    LastWrite,
    /// The process is killed, and a bit flips in a write that is minutes old.
    FlushedWrite,
    /// Power is lost, and the file is gone.
    File,
}

/// Where a bit flips.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rot {
    /// In the batches of a partition, below the recovery point.
    Batches,
    /// In files that can be rebuilt from them: indexes, leader epochs and producer snapshots.
    Derived,
    /// In a log's other files: its start offset and its checkpoint.
    Marks,
    /// In the metadata log or the files beside it.
    Metadata,
}

impl Fault {
    /// The duration of a fault that lasts.
    pub(crate) fn lasting(mut self) -> Option<Duration> {
        match self {
            Self::Death { .. } | Self::OldCopy(..) | Self::NewAddress { .. } => None,
            _ => self.lasting_mut().copied(),
        }
    }

    /// Its class when it targets one broker.
    fn class(self) -> FaultClass {
        match self {
            Self::Death { death: Death::Kill, .. } => FaultClass::Kill,
            Self::Death { death: Death::PowerLoss, .. } => FaultClass::PowerLoss,
            Self::Death { death: Death::Stop, .. } => FaultClass::Stop,
            Self::Death { death: Death::Wipe, .. } => FaultClass::Wipe,
            Self::Stall(_) => FaultClass::Stall,
            Self::Degraded(what, ..) => what.class(),
            Self::Store(..) => FaultClass::Store,
            Self::Resets => FaultClass::Resets,
            Self::ClockStep(_) => FaultClass::ClockStep,
            Self::ClockLeap(..) => FaultClass::ClockLeap,
            Self::HungDisk(..) => FaultClass::HungDisk,
            Self::Rot(_) | Self::Wal(_) => FaultClass::Rot,
            Self::LostDirectory(_) => FaultClass::LostDirectory,
            Self::OldCopy(..) => FaultClass::OldCopy,
            Self::NewAddress { .. } => FaultClass::NewAddress,
            Self::Partition(LinkSet { both_ways: true, .. }, _) => FaultClass::Partition,
            Self::Partition(LinkSet { both_ways: false, .. }, _) => FaultClass::OneWayPartition,
            Self::PartialPartition(..) | Self::Apart(_) => FaultClass::PartialPartition,
            Self::Isolation { hears: false, is_heard: false, .. } => FaultClass::Partition,
            Self::Isolation { .. } => FaultClass::OneWayPartition,
            Self::SlowLinks(..) => FaultClass::SlowLinks,
        }
    }
}

impl ScheduledFault {
    /// Which class it belongs to.
    pub fn class(&self) -> FaultClass {
        match (self.target, self.fault) {
            (Target::Everybody, Fault::Death { .. }) => FaultClass::Blackout,
            (_, fault) => fault.class(),
        }
    }
}

impl Fault {
    /// Lets half of the faults that take down a whole machine do so without closing connections.
    fn maybe_silence(&mut self, rng: &mut Stream) {
        if let Self::Death { death: Death::PowerLoss | Death::Wipe, is_silent, .. } = self {
            *is_silent = rng.chance(500);
        }
    }
}
