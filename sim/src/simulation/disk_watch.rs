//! The driver's watchdog for a hung disk, as in `node`. It measures the time since the disk last made progress.
//!
//! Property:
//! * **KeepsServing**: no shard blocks on a sync, however long it takes. Its reads, heartbeats and other partitions
//!   would wait too.

use std::time::Duration;

use highwater_core::Input;
use highwater_core::ids::ShardId;

use super::connections::Connections;
use super::{Environment, Event, Phase};
use crate::clock::SimTime;

/// The watchdog's interval while a disk hangs or may be saturated.
const INTERVAL: Duration = Duration::from_millis(100);

/// How long one turn of a shard may take: two thousand calls to the slowest disk that is drawn.
const TURN_MAX: Duration = Duration::from_secs(1);

/// Checks a shard that blocks until its disk calls return.
pub(super) fn judge_turn(env: &mut Environment, index: usize, shard: ShardId, returns: SimTime) {
    let now = env.queue.now();
    let takes = returns.since(now);
    env.oracle.require(takes <= TURN_MAX || env.brokers[index].pace.calls_hang(now), "KeepsServing", || {
        format!("shard {shard} of broker {} blocks for {takes:?} on a disk whose calls return", index + 1)
    });
}

/// Looks after a broker's disk from now on, for as long as it hangs or may be saturated.
pub(super) fn begin_watch(env: &mut Environment, index: usize) {
    let incarnation = env.brokers[index].incarnation;
    env.queue.schedule(env.queue.now() + INTERVAL, Event::DiskWatch { broker: index, incarnation });
}

/// Reports the disk wait to the controller's shard, and resets connections if shards are blocked.
pub(super) fn watch_disk(env: &mut Environment, connections: &mut Connections, index: usize) {
    let now = env.queue.now();
    let broker = &mut env.brokers[index];
    let (hangs, patience) = (broker.pace.hangs_until(now).is_some(), broker.config.broker_session_timeout);
    let may_be_saturated =
        broker.limits.disk_bytes_per_s.is_some() && matches!(env.phase, Phase::Chaos | Phase::Settle);
    let Some(process) = &mut broker.process else { return };
    let (wait, shards_wait) = process.disk_wait(now, broker.pace.calls_hang(now));
    process.is_deaf = shards_wait >= patience;
    let is_deaf = process.is_deaf;
    env.push_input(index, ShardId::CONTROLLER, Input::DiskWait(wait));
    if is_deaf {
        connections.reset_all(env, index);
    }
    if hangs || may_be_saturated || wait > Duration::ZERO {
        begin_watch(env, index);
    }
}
