//! Worlds that are told, not drawn: so many brokers, and what strikes them when. The rest (machines, latencies, writers and
//! readers) is drawn, so that a scenario holds over several seeds.

mod named;

use std::time::Duration;

use crate::clock::SimTime;
use crate::disk::Hang;
use crate::faults::{Death, Degradation, FaultClass, ScheduledFault};
pub use crate::faults::{Fault, Target};
use crate::options::Options;
pub use named::NamedScenario;

/// See the [module](self).
#[derive(Clone, Debug)]
pub struct Scenario {
    brokers: usize,
    partitions: Option<i32>,
    schedule: Vec<ScheduledFault>,
    lasts: Duration,
}

impl Scenario {
    /// So many brokers, of which as many as possible, up to three, have every partition, and two must have a record before
    /// it is acknowledged.
    pub fn of(brokers: usize) -> Self {
        Self { brokers, partitions: None, schedule: Vec::new(), lasts: Duration::from_secs(5) }
    }

    /// The first topic has so many partitions.
    pub fn with_partitions(mut self, partitions: i32) -> Self {
        self.partitions = Some(partitions);
        self
    }

    /// Something strikes so many milliseconds after the beginning.
    pub fn at_ms(mut self, ms: u64, target: Target, fault: Fault) -> Self {
        let at = SimTime(0) + Duration::from_millis(ms);
        self.lasts = self.lasts.max(Duration::from_millis(ms + 2000));
        self.schedule.push(ScheduledFault { at, target, fault });
        self
    }

    /// The classes of what is told.
    pub fn classes(&self) -> impl Iterator<Item = FaultClass> {
        self.schedule.iter().map(ScheduledFault::class)
    }

    /// The world of a seed, in which it happens.
    pub(crate) fn options(&self, seed: u64) -> Options {
        Options::scripted(seed, self.brokers, self.partitions, &self.schedule, SimTime(0) + self.lasts)
    }
}

/// The process is killed, and comes back after so many milliseconds.
pub fn killed_for_ms(down: u64) -> Fault {
    Fault::Death { death: Death::Kill, down: Duration::from_millis(down), again: 0, is_silent: false }
}

/// Power is lost, so that nobody hears of it, and comes back after so many milliseconds.
pub fn without_power_for_ms(down: u64) -> Fault {
    Fault::Death { death: Death::PowerLoss, down: Duration::from_millis(down), again: 0, is_silent: true }
}

/// The machine is lost with all that was on its disk; one with an empty disk is there after so many milliseconds.
pub fn wiped_and_back_after_ms(down: u64) -> Fault {
    Fault::Death { death: Death::Wipe, down: Duration::from_millis(down), again: 0, is_silent: true }
}

/// The broker is asked to stop, and is started again so many milliseconds after it has.
pub fn restarted_after_ms(down: u64) -> Fault {
    Fault::Death { death: Death::Stop, down: Duration::from_millis(down), again: 0, is_silent: false }
}

/// The disk has no room for so many milliseconds.
pub fn full_disk_for_ms(ms: u64) -> Fault {
    Fault::Degraded(Degradation::DiskFull, 0, Duration::from_millis(ms))
}

/// Nothing that would change the disk returns for so many milliseconds.
pub fn hung_disk_for_ms(ms: u64) -> Fault {
    Fault::HungDisk(Hang::Changes, Duration::from_millis(ms))
}

/// Nothing that the broker sends to others arrives, for so many milliseconds.
pub fn unheard_for_ms(ms: u64) -> Fault {
    Fault::Isolation { hears: true, is_heard: false, lasting: Duration::from_millis(ms) }
}

/// Nothing that others send to the broker arrives, for so many milliseconds.
pub fn deaf_to_others_for_ms(ms: u64) -> Fault {
    Fault::Isolation { hears: false, is_heard: true, lasting: Duration::from_millis(ms) }
}
