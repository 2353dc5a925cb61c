//! Scripted runs, with a fixed cluster size and fault schedule. Machines, latencies and clients are still drawn, so a
//! scenario is tested over several seeds.

mod named;

use std::time::Duration;

use crate::clock::SimTime;
use crate::disk::Hang;
use crate::faults::{Death, Degradation, FaultClass, ScheduledFault};
pub use crate::faults::{Fault, Target};
use crate::options::Options;
pub use named::NamedScenario;

/// A scripted run with a fixed cluster size and fault schedule.
#[derive(Clone, Debug)]
pub struct Scenario {
    brokers: usize,
    partitions: Option<i32>,
    schedule: Vec<ScheduledFault>,
    lasts: Duration,
}

impl Scenario {
    /// A cluster of this size, with a replication factor of up to three and `min.insync.replicas=2`.
    pub fn of(brokers: usize) -> Self {
        Self { brokers, partitions: None, schedule: Vec::new(), lasts: Duration::from_secs(5) }
    }

    /// Sets the partition count of the first topic.
    pub fn with_partitions(mut self, partitions: i32) -> Self {
        self.partitions = Some(partitions);
        self
    }

    /// Schedules a fault `ms` milliseconds after the start.
    pub fn at_ms(mut self, ms: u64, target: Target, fault: Fault) -> Self {
        let at = SimTime(0) + Duration::from_millis(ms);
        self.lasts = self.lasts.max(Duration::from_millis(ms + 2000));
        self.schedule.push(ScheduledFault { at, target, fault });
        self
    }

    /// The classes of its faults.
    pub fn classes(&self) -> impl Iterator<Item = FaultClass> {
        self.schedule.iter().map(ScheduledFault::class)
    }

    /// The options of the scenario under a seed.
    pub(crate) fn options(&self, seed: u64) -> Options {
        Options::scripted(seed, self.brokers, self.partitions, &self.schedule, SimTime(0) + self.lasts)
    }
}

/// A kill, with a restart after `down` milliseconds.
pub fn killed_for_ms(down: u64) -> Fault {
    Fault::Death { death: Death::Kill, down: Duration::from_millis(down), again: 0, is_silent: false }
}

/// A power loss that closes no connection, with a restart after `down` milliseconds.
pub fn without_power_for_ms(down: u64) -> Fault {
    Fault::Death { death: Death::PowerLoss, down: Duration::from_millis(down), again: 0, is_silent: true }
}

/// The loss of a machine, which one with an empty disk replaces after `down` milliseconds.
pub fn wiped_and_back_after_ms(down: u64) -> Fault {
    Fault::Death { death: Death::Wipe, down: Duration::from_millis(down), again: 0, is_silent: true }
}

/// A controlled shutdown, with a restart `down` milliseconds after it completes.
pub fn restarted_after_ms(down: u64) -> Fault {
    Fault::Death { death: Death::Stop, down: Duration::from_millis(down), again: 0, is_silent: false }
}

/// A full disk for `ms` milliseconds.
pub fn full_disk_for_ms(ms: u64) -> Fault {
    Fault::Degraded(Degradation::DiskFull, 0, Duration::from_millis(ms))
}

/// A disk whose writes hang for `ms` milliseconds.
pub fn hung_disk_for_ms(ms: u64) -> Fault {
    Fault::HungDisk(Hang::Changes, Duration::from_millis(ms))
}

/// A broker that cannot send for `ms` milliseconds.
pub fn unheard_for_ms(ms: u64) -> Fault {
    Fault::Isolation { hears: true, is_heard: false, lasting: Duration::from_millis(ms) }
}

/// A broker that cannot receive for `ms` milliseconds.
pub fn deaf_to_others_for_ms(ms: u64) -> Fault {
    Fault::Isolation { hears: false, is_heard: true, lasting: Duration::from_millis(ms) }
}
