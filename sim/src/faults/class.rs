//! The classes of faults that are drawn, counted, and switched on and off.

use std::fmt;
use std::time::Duration;

use super::{Copied, Death, Degradation, Directory, Fault, Rot, StoreFault};
use crate::disk::Hang;
use crate::rng::Stream;
use crate::topology::{LinkSet, Nodes};

macro_rules! classes {
    ($($(#[$says:meta])* $name:ident,)*) => {
        /// A fault class. Add new ones at the end: the draws of the others depend on their positions.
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
    /// The process is killed; the page cache survives.
    Kill,
    /// The machine loses power and any subset of its unsynced writes.
    PowerLoss,
    /// A controlled shutdown and restart.
    Stop,
    /// The process is paused.
    Stall,
    /// Disk operations fail with I/O errors.
    DiskErrors,
    /// Calls to fsync fail.
    SyncErrors,
    /// The disk is nearly full.
    DiskFull,
    /// Disk operations fail at random with ENOSPC.
    DiskRefusals,
    /// Calls to fsync are slow.
    SlowSync,
    /// All messages are slow.
    SlowNetwork,
    /// All connections to a broker are reset.
    Resets,
    /// A wall clock steps forward or back.
    ClockStep,
    /// A network partition in both directions.
    Partition,
    /// A network partition in one direction.
    OneWayPartition,
    /// A partition between some nodes only.
    PartialPartition,
    /// Some links are slow.
    SlowLinks,
    /// All brokers lose power at once.
    Blackout,
    /// A machine is replaced by one with an empty disk.
    Wipe,
    /// A wall clock is hours or days late.
    ClockLeap,
    /// A disk hangs.
    HungDisk,
    /// A bit flips on a disk.
    Rot,
    /// Bits flip on the network.
    Noise,
    /// A log directory disappears.
    LostDirectory,
    /// An old copy of a disk or a directory is restored.
    OldCopy,
    /// Packets are lost and retransmitted.
    LostPackets,
    /// Replication gets only a few bytes per second.
    NarrowLink,
    /// Requests of a dead process arrive while its successor runs.
    Echo,
    /// Inter-broker requests are delivered twice.
    Repeat,
    /// File descriptors run out.
    FewDescriptors,
    /// A broker comes back on another address.
    NewAddress,
    /// Requests to the object store fail, take effect late, or return wrong results.
    Store,
}

impl FaultClass {
    /// The classes that affect one broker, or all alike.
    pub(super) const OF_BROKERS: [Self; 12] = *Self::ALL.first_chunk().expect("there are more classes than that");

    /// The classes that affect the links between some nodes.
    pub(super) const OF_LINKS: [Self; 4] =
        [Self::Partition, Self::OneWayPartition, Self::PartialPartition, Self::SlowLinks];

    /// The classes that only a cluster survives, or that affect all of it.
    pub(super) const OF_CLUSTERS: [Self; 2] = [Self::Blackout, Self::Wipe];

    /// The classes under which a machine keeps running but misbehaves.
    pub(super) const OF_MACHINES: [Self; 2] = [Self::ClockLeap, Self::HungDisk];

    /// The classes that no system call reports.
    pub(crate) const UNSEEN: [Self; 4] = [Self::Rot, Self::Noise, Self::LostDirectory, Self::OldCopy];

    /// Whether it is silent corruption or loss.
    pub(crate) fn is_unseen(self) -> bool {
        Self::UNSEEN.contains(&self)
    }

    /// Whether it is so rare that 500 seeds may pass without it.
    pub(crate) fn is_rare(self) -> bool {
        self.is_unseen()
            || matches!(self, Self::FewDescriptors | Self::NarrowLink | Self::Echo | Self::Repeat | Self::Store)
    }

    /// The minimum number of brokers for it to be injected.
    pub(crate) fn brokers_min(self) -> usize {
        match self {
            // Data is lost only where other replicas can restore it.
            Self::Wipe | Self::NarrowLink | Self::Echo | Self::Repeat => 3,
            Self::LostDirectory | Self::OldCopy => 2,
            Self::Blackout | Self::NewAddress => 2,
            _ => 1,
        }
    }

    /// Draws one fault of the class, between nodes out of `nodes`.
    pub(crate) fn draw(self, nodes: Nodes, rng: &mut Stream) -> Fault {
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
            Self::Store => StoreFault::draw(rng),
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
            Self::NewAddress => Fault::NewAddress { down: lasting, is_reused: rng.chance(500) },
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

/// The largest clock error, which exceeds the default retention.
const CLOCK_LEAP_HOURS_MAX: u64 = 20 * 24;

/// The longest disk hang, which far exceeds any broker or group session.
const HANG_MS_MAX: u64 = 60_000;

/// Draws a split of all nodes into two sides.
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
