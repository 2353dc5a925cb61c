//! What is broken, and when: a schedule drawn before the run, so that it can be printed, replayed and cut down.

mod class;
mod degradation;
mod schedule;
mod simplify;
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
pub use text::parse_duration;
pub use trigger::Trigger;

/// How a process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Death {
    /// SIGKILL: the page cache stays.
    Kill,
    /// Power is lost: what was not synced may be gone.
    PowerLoss,
    /// SIGTERM: the broker finishes what it has accepted.
    Stop,
    /// The machine is lost, and another with an empty disk takes its place.
    Wipe,
}

/// One entry of the schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScheduledFault {
    /// When it begins.
    pub at: SimTime,
    /// Whom it strikes, unless it strikes the network.
    pub target: Target,
    /// What it is.
    pub fault: Fault,
}

/// Whom something strikes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// A broker, by its index.
    Broker(usize),
    /// Who leads a partition by then: of the topic of this number, the one with this index.
    LeaderOf(usize, i32),
    /// The next broker that comes to a moment: the fault waits for it.
    Next(Trigger),
    /// Every broker at once.
    Everybody,
}

/// One thing that goes wrong.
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
        /// Whether the whole machine is gone, so that nobody hears of it: connections are not closed, and nobody refuses new ones.
        is_silent: bool,
    },
    /// Nothing of the broker runs.
    Stall(Duration),
    /// Something goes on, but so much worse than it should.
    Degraded(Degradation, u64, Duration),
    /// All connections to the broker break.
    Resets,
    /// Nothing crosses a cut through the whole world: it arrives when that is over.
    Partition(LinkSet, Duration),
    /// Nothing crosses a cut that others go round.
    PartialPartition(LinkSet, Duration),
    /// The broker does not hear everybody else, or is not heard, or both.
    Isolation {
        /// Whether it hears them.
        hears: bool,
        /// Whether they hear it.
        is_heard: bool,
        /// For how long.
        lasting: Duration,
    },
    /// The broker is cut off from the other brokers, while clients reach it.
    Apart(Duration),
    /// What crosses a cut takes this many times longer.
    SlowLinks(LinkSet, u32, Duration),
    /// The wall clock is set by this many milliseconds.
    ClockStep(i64),
    /// The wall clock is off by this many milliseconds, hours or days of them, until somebody sets it right.
    ClockLeap(i64, Duration),
    /// The disk does not answer, while process and network go on.
    HungDisk(Hang, Duration),
    /// A bit flips in something that was synced.
    Rot(Rot),
    /// A directory is gone when the broker comes back.
    LostDirectory(Directory),
    /// So long after this, the broker comes back with what it has now, or with one directory as it is now.
    OldCopy(Copied, Duration),
}

/// A directory that can be lost alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Directory {
    /// A partition's.
    Partition,
    /// That of the metadata's log.
    Metadata,
    /// That of the recovery points.
    RecoveryPoints,
}

/// What somebody has a copy of, and puts back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Copied {
    /// The whole disk. He follows `docs/recovery.md`, since no broker can tell that.
    Disk,
    /// The directory of one partition.
    Partition,
}

/// Where a bit flips.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rot {
    /// In the batches of a partition, below the recovery point.
    Batches,
    /// In what can be made again from them: indexes, leader epochs, producers.
    Derived,
    /// In what else a log has: where it starts, and where recovery may begin.
    Marks,
    /// In the log of the metadata, or in what lies beside it.
    Metadata,
}

impl Fault {
    /// How long something is broken, if that does not end by itself or at once.
    pub(crate) fn lasting(mut self) -> Option<Duration> {
        match self {
            Self::Death { .. } | Self::OldCopy(..) => None,
            _ => self.lasting_mut().copied(),
        }
    }

    /// Which class it belongs to if it strikes one broker.
    fn class(self) -> FaultClass {
        match self {
            Self::Death { death: Death::Kill, .. } => FaultClass::Kill,
            Self::Death { death: Death::PowerLoss, .. } => FaultClass::PowerLoss,
            Self::Death { death: Death::Stop, .. } => FaultClass::Stop,
            Self::Death { death: Death::Wipe, .. } => FaultClass::Wipe,
            Self::Stall(_) => FaultClass::Stall,
            Self::Degraded(what, ..) => what.class(),
            Self::Resets => FaultClass::Resets,
            Self::ClockStep(_) => FaultClass::ClockStep,
            Self::ClockLeap(..) => FaultClass::ClockLeap,
            Self::HungDisk(..) => FaultClass::HungDisk,
            Self::Rot(_) => FaultClass::Rot,
            Self::LostDirectory(_) => FaultClass::LostDirectory,
            Self::OldCopy(..) => FaultClass::OldCopy,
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
    /// Lets some machines be gone without a word: those that do not only lose a process.
    fn maybe_silence(&mut self, rng: &mut Stream) {
        if let Self::Death { death: Death::PowerLoss | Death::Wipe, is_silent, .. } = self {
            *is_silent = rng.chance(500);
        }
    }
}
