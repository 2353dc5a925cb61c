//! Runs whose disks fill up and stay full. Thresholds and reserves are small enough to be crossed and used up.

use std::time::Duration;

use crate::clock::SimTime;
use crate::faults::{Death, Degradation, Fault, ScheduledFault, Target};
use crate::options::{Kind, Options, Variation};
use crate::rng::Stream;

/// The smallest value of `log.disk.reserve.bytes`.
const RESERVE_BYTES: u64 = 128 << 10;

/// More logs than such a reserve has blocks for their first checkpoints.
const MANY_PARTITIONS: i32 = 24;

/// What is special about a run with full disks.
#[derive(Clone, Copy, Debug)]
pub struct SpaceOptions {
    /// Whether overwriting needs space.
    pub is_copy_on_write: bool,
    /// Whether each broker has one shard, with many logs and no records to delete.
    pub deletes_nothing: bool,
}

impl Options {
    pub(super) fn fill_disks(&mut self, variation: &Variation, rng: &mut Stream) {
        let deletes_nothing = self.kind == Kind::Plain && rng.chance(300);
        self.space = Some(SpaceOptions { is_copy_on_write: rng.chance(500), deletes_nothing });
        let threshold = rng.skewed(16 << 10, 128 << 10);
        self.configure_brokers(&[("log.disk.min.free.bytes", threshold), ("log.disk.reserve.bytes", RESERVE_BYTES)]);

        if self.kind == Kind::Lasting {
            // The other brokers must stay available, as with any lasting fault.
            for scheduled in std::mem::take(&mut self.faults) {
                self.fill_until_heal(scheduled.at, scheduled.target, rng.below(threshold));
            }
        } else if deletes_nothing {
            self.keep_all_records();
            self.fill_and_restart(0, Death::Stop, rng);
        } else {
            let room = if rng.chance(300) { 0 } else { rng.below(3 * threshold) };
            self.fill_and_restart(room, *rng.pick(&[Death::Stop, Death::Kill, Death::PowerLoss]), rng);
        }
        self.faults.retain(|scheduled| variation.allows(scheduled.class()));
        self.faults.sort_by_key(|scheduled| scheduled.at);
    }

    /// Removes the legitimate reasons to use much of a reserve.
    fn keep_all_records(&mut self) {
        self.faults.clear();
        self.duties.clear();
        self.admin = false;
        for broker in &mut self.brokers {
            broker.shards = 1;
        }
        for topic in &mut self.topics {
            topic.retention = false;
            topic.delete_records = false;
            topic.configs.retain(|(key, _)| !key.starts_with("retention."));
        }
        self.topics[0].partitions = MANY_PARTITIONS;
    }

    fn fill_and_restart(&mut self, room: u64, death: Death, rng: &mut Stream) {
        let broker = Target::Broker(rng.index(self.brokers.len()));
        let full_at = SimTime(rng.between(self.heal_at.0 / 3, self.heal_at.0 / 2));
        self.fill_until_heal(full_at, *rng.pick(&[broker, Target::Everybody]), room);

        // Often while the broker is still releasing space.
        let at = full_at + Duration::from_nanos(rng.skewed(1_000_000, self.heal_at.0 / 4));
        let fault = Fault::Death { death, down: Duration::from_millis(rng.skewed(1, 100)), again: 0, is_silent: false };
        self.faults.push(ScheduledFault { at, target: broker, fault });
    }

    fn fill_until_heal(&mut self, at: SimTime, target: Target, room: u64) {
        let fault = Fault::Degraded(Degradation::DiskFull, room, self.heal_at.since(at));
        self.faults.push(ScheduledFault { at, target, fault });
    }
}
