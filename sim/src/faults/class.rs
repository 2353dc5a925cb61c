//! The classes of faults that are drawn, counted, and switched on and off.

use std::fmt;
use std::time::Duration;

use super::{Copied, Death, Degradation, Directory, Fault, Rot};
use crate::disk::Hang;
use crate::rng::Stream;
use crate::topology::{LinkSet, Nodes};

macro_rules! classes {
    ($($(#[$says:meta])* $name:ident,)*) => {
        /// One of them. A new one comes last: what the others draw depends on their places.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
        #[value(rename_all = "PascalCase")]
        pub enum FaultClass {
            $($(#[$says])* $name,)*
        }

        impl FaultClass {
            /// All of them.
            pub const ALL: [Self; [$(Self::$name),*].len()] = [$(Self::$name),*];
        }
    };
}

classes! {
    /// `Fault::Death` by `Death::Kill`.
    Kill,
    /// `Fault::Death` by `Death::PowerLoss`.
    PowerLoss,
    /// `Fault::Death` by `Death::Stop`.
    Stop,
    /// `Fault::Stall`.
    Stall,
    /// `Degradation::DiskErrors`.
    DiskErrors,
    /// `Degradation::SyncErrors`.
    SyncErrors,
    /// `Degradation::DiskFull`.
    DiskFull,
    /// `Degradation::DiskRefusals`.
    DiskRefusals,
    /// `Degradation::SlowSync`.
    SlowSync,
    /// `Degradation::SlowNetwork`.
    SlowNetwork,
    /// `Fault::Resets`.
    Resets,
    /// `Fault::ClockStep`.
    ClockStep,
    /// `Fault::Partition` in both directions.
    Partition,
    /// `Fault::Partition` in one direction.
    OneWayPartition,
    /// `Fault::PartialPartition` and `Fault::Apart`.
    PartialPartition,
    /// `Fault::SlowLinks`.
    SlowLinks,
    /// A `Fault::Death` of every broker at once, by `Death::PowerLoss`.
    Blackout,
    /// `Fault::Death` by `Death::Wipe`.
    Wipe,
    /// `Fault::ClockLeap`.
    ClockLeap,
    /// `Fault::HungDisk`.
    HungDisk,
    /// `Fault::Rot`.
    Rot,
    /// `Degradation::Noise`.
    Noise,
    /// `Fault::LostDirectory`.
    LostDirectory,
    /// `Fault::OldCopy`.
    OldCopy,
    /// `Degradation::LostPackets`.
    LostPackets,
    /// `Degradation::NarrowLink`.
    NarrowLink,
    /// `Degradation::Echo`.
    Echo,
    /// `Degradation::Repeat`.
    Repeat,
}

impl FaultClass {
    /// Those that strike one broker, or everybody alike.
    pub(super) const OF_BROKERS: [Self; 12] = *Self::ALL.first_chunk().expect("there are more classes than that");

    /// Those that strike the network between some nodes.
    pub(super) const OF_LINKS: [Self; 4] =
        [Self::Partition, Self::OneWayPartition, Self::PartialPartition, Self::SlowLinks];

    /// Those that only a cluster survives, or that strike all of it.
    pub(super) const OF_CLUSTERS: [Self; 2] = [Self::Blackout, Self::Wipe];

    /// Those that strike one machine, which goes on, but not as it should.
    pub(super) const OF_MACHINES: [Self; 2] = [Self::ClockLeap, Self::HungDisk];

    /// Those that no call reports.
    pub(crate) const UNSEEN: [Self; 4] = [Self::Rot, Self::Noise, Self::LostDirectory, Self::OldCopy];

    /// Whether nobody is told of it.
    pub(crate) fn is_unseen(self) -> bool {
        Self::UNSEEN.contains(&self)
    }

    /// Whether so few worlds draw it that five hundred seeds may pass without it.
    pub(crate) fn is_rare(self) -> bool {
        self.is_unseen() || matches!(self, Self::NarrowLink | Self::Echo | Self::Repeat)
    }

    /// How many brokers a world must have for it to strike.
    pub(crate) fn brokers_min(self) -> usize {
        match self {
            // Only what others make up for is lost.
            Self::Wipe | Self::NarrowLink | Self::Echo | Self::Repeat => 3,
            Self::LostDirectory | Self::OldCopy => 2,
            Self::Blackout => 2,
            _ => 1,
        }
    }

    /// Draws one fault of the class, between nodes out of `nodes`.
    pub(super) fn draw(self, nodes: Nodes, rng: &mut Stream) -> Fault {
        let lasting = Duration::from_millis(rng.skewed(50, 2000));
        match self {
            Self::Kill => death(Death::Kill, rng),
            Self::PowerLoss | Self::Blackout => death(Death::PowerLoss, rng),
            Self::Stop => death(Death::Stop, rng),
            Self::Wipe => death(Death::Wipe, rng),
            Self::Stall => Fault::Stall(lasting),
            Self::LostPackets => {
                let lasting = Duration::from_millis(rng.between(200, 5_000));
                Degradation::LostPackets.draw(lasting, rng)
            }
            Self::Resets => Fault::Resets,
            Self::ClockStep => Fault::ClockStep(rng.skewed(1, 300_000) as i64 * if rng.chance(500) { 1 } else { -1 }),
            Self::ClockLeap => {
                let hours = rng.skewed(2, CLOCK_LEAP_HOURS_MAX) as i64;
                let lasting = Duration::from_millis(rng.skewed(200, 10_000));
                Fault::ClockLeap(-hours * 3_600_000, lasting)
            }
            Self::HungDisk => {
                let hang = *rng.pick(&[Hang::Syncs, Hang::Changes, Hang::All]);
                Fault::HungDisk(hang, Duration::from_millis(rng.skewed(300, HANG_MS_MAX)))
            }
            Self::Rot => Fault::Rot(*rng.pick(&[Rot::Batches, Rot::Batches, Rot::Derived, Rot::Marks, Rot::Metadata])),
            Self::LostDirectory => {
                Fault::LostDirectory(*rng.pick(&[Directory::Partition, Directory::Metadata, Directory::RecoveryPoints]))
            }
            Self::OldCopy => Fault::OldCopy(*rng.pick(&[Copied::Disk, Copied::Partition]), lasting),
            Self::Partition => Fault::Partition(links(nodes, true, rng), lasting),
            Self::OneWayPartition => Fault::Partition(links(nodes, false, rng), lasting),
            Self::PartialPartition => {
                let from = nodes.draw_one(rng);
                let to = nodes.without(from).draw_one(rng);
                Fault::PartialPartition(LinkSet { from, to, both_ways: rng.chance(500) }, lasting)
            }
            Self::SlowLinks => Fault::SlowLinks(links(nodes, rng.chance(500), rng), rng.skewed(2, 50) as u32, lasting),
            _ => {
                let what = Degradation::ALL.iter().find(|what| what.class() == self);
                what.expect("the others are drawn above").draw(lasting, rng)
            }
        }
    }
}

/// How far a clock is off at most: longer than records are kept where nobody says for how long.
const CLOCK_LEAP_HOURS_MAX: u64 = 20 * 24;

/// For how long a disk hangs at most: far longer than any broker, or member of a group, may be silent.
const HANG_MS_MAX: u64 = 60_000;

/// A cut through the whole world.
fn links(nodes: Nodes, both_ways: bool, rng: &mut Stream) -> LinkSet {
    let from = nodes.draw_part(rng);
    LinkSet { from, to: nodes.without(from), both_ways }
}

impl fmt::Display for FaultClass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

fn death(death: Death, rng: &mut Stream) -> Fault {
    let down = Duration::from_millis(rng.skewed(1, 1500));
    let again = if rng.chance(400) { rng.between(1, 3) as u8 } else { 0 };
    Fault::Death { death, down, again, is_silent: false }
}
