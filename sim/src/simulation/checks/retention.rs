//! Finds segments that retention has yet to delete.
//!
//! The last audit follows a restart of all brokers, and waits until there are none. So retention must run soon after a
//! start, also for a partition with one replica, whose shard no follower may fetch from.

use std::time::Duration;

use highwater_core::log::AgeLimit;
use highwater_core::partition::ReplicaView;
use highwater_core::time::WallMs;

use crate::simulation::Environment;

/// A phase is too short for a broker that checks its retention less often.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// Describes a leader whose oldest segment is beyond the size limit, or too old by every clock.
pub(in crate::simulation) fn overdue_retention(env: &Environment) -> Option<String> {
    let earliest = WallMs(env.oracle.earliest_ms(env.queue.now()));
    // A single broker does not count the leaps of its clock as age, also after others have joined it.
    let has_other_clocks = env.oracle.newest_image()?.brokers().nth(1).is_some();

    let is_overdue = |view: &ReplicaView<'_>, has_leaps: bool| {
        let config = view.log.config();
        let ms = config.retention_ms.map(i64::unsigned_abs).filter(|_| has_other_clocks && !has_leaps);
        let limit = AgeLimit { ms, bytes: config.retention_bytes };
        let applies = view.leads && config.delete && !config.compact && view.state.tier.is_none();

        // Without a limit, only the segments that compaction has emptied are passed. They wait for one that expires.
        let end_at = |limit| view.log.aged_end(limit, earliest, view.high_watermark);
        applies && end_at(limit) > end_at(AgeLimit::default())
    };

    let prompt = env.brokers.iter().filter(|broker| broker.config.log_retention_check_interval <= CHECK_INTERVAL_MAX);
    let mut shards = prompt.flat_map(|broker| &broker.process).flat_map(|process| process.partitions());
    let overdue =
        shards.find_map(|partitions| partitions.copies().find(|view| is_overdue(view, partitions.has_leaps())))?;
    Some(format!("the leader of {} keeps a segment that has expired", overdue.partition))
}
