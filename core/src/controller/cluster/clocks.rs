//! Passes the wall clock times in Raft messages on to the data shards, which compare them before records expire.
//!
//! Followers report their time too, but a shard may lead only partitions that have none.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::ids::BrokerId;
use crate::time::{Instant, WallMs};

/// How often the time of each node is passed on.
const INTERVAL: Duration = Duration::from_secs(10);

/// The times that other nodes have reported.
#[derive(Debug, Default)]
pub struct ClockReports {
    /// The nodes whose time was passed on recently, and when.
    recent: BTreeMap<BrokerId, Instant>,
    pending: Vec<(BrokerId, WallMs)>,
}

impl ClockReports {
    /// Records the time in a node's message, which is negative if it has none.
    pub fn record(&mut self, now: Instant, node: BrokerId, wall_ms: i64) {
        let is_recent = |passed_at: &Instant| now.since(*passed_at) < INTERVAL;
        if wall_ms < 0 || self.recent.get(&node).is_some_and(is_recent) {
            return;
        }

        self.recent.retain(|_, passed_at| is_recent(passed_at));
        self.recent.insert(node, now);
        self.pending.push((node, WallMs(wall_ms)));
    }

    /// The times to pass on.
    pub fn take(&mut self) -> Vec<(BrokerId, WallMs)> {
        std::mem::take(&mut self.pending)
    }
}
