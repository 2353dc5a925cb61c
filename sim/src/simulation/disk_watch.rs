//! The driver's watchdog for a hung disk, as in `node`. It measures the time since the disk last made progress.
//!
//! Property:
//! * **KeepsServing**: no shard blocks on a sync, however long it takes. Its reads, heartbeats and other partitions
//!   would wait too.

use std::time::Duration;

use highwater_core::Input;
use highwater_core::ids::ShardId;

use super::{Event, Phase, Simulation};
use crate::clock::SimTime;

/// The watchdog's interval while a disk hangs or may be saturated.
const INTERVAL: Duration = Duration::from_millis(100);

/// How long one turn of a shard may take: two thousand calls to the slowest disk that is drawn.
const TURN_MAX: Duration = Duration::from_secs(1);

impl Simulation {
    /// Checks a shard that blocks until its disk calls return.
    pub(super) fn judge_turn(&mut self, index: usize, shard: ShardId, returns: SimTime) {
        let now = self.queue.now();
        let takes = returns.since(now);
        self.oracle.require(takes <= TURN_MAX || self.brokers[index].pace.calls_hang(now), "KeepsServing", || {
            format!("shard {shard} of broker {} blocks for {takes:?} on a disk whose calls return", index + 1)
        });
    }

    /// Looks after a broker's disk from now on, for as long as it hangs or may be saturated.
    pub(super) fn begin_watch(&mut self, index: usize) {
        let incarnation = self.brokers[index].incarnation;
        self.queue.schedule(self.queue.now() + INTERVAL, Event::DiskWatch { broker: index, incarnation });
    }

    /// Reports the disk wait to the controller's shard, and resets connections if shards are blocked.
    pub(super) fn watch_disk(&mut self, index: usize) {
        let now = self.queue.now();
        let broker = &mut self.brokers[index];
        let (hangs, patience) = (broker.pace.hangs_until(now).is_some(), broker.config.broker_session_timeout);
        let may_be_saturated =
            broker.limits.disk_bytes_per_s.is_some() && matches!(self.phase, Phase::Chaos | Phase::Settle);
        let Some(process) = &mut broker.process else { return };
        let (wait, shards_wait) = process.disk_wait(now, broker.pace.calls_hang(now));
        process.is_deaf = shards_wait >= patience;
        let is_deaf = process.is_deaf;
        self.push_input(index, ShardId::CONTROLLER, Input::DiskWait(wait));
        if is_deaf {
            self.network.of_broker(index).into_iter().for_each(|id| self.reset(id));
        }
        if hangs || may_be_saturated || wait > Duration::ZERO {
            self.begin_watch(index);
        }
    }
}
