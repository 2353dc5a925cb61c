//! New leaders that must start again at the bucket's end, and first need the producers' state from its root.
//!
//! Without that state they would append a retried batch that the bucket already has. Until they have it, they remain
//! followers that do not fetch.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::ids::{BrokerId, PartitionId};
use crate::log::LogStart;
use crate::metadata::remote::RemoteLog;
use crate::partition::replicas::Replicas;
use crate::planted::{self, Bug};
use crate::remote::cache::Cache;
use crate::time::Instant;

/// A lost root must not keep a partition offline. By default, Java's producer gives up a batch after this time.
const WAIT_MAX: Duration = Duration::from_mins(2);

/// The new leaders that wait for the producers' state from the bucket, to restart their logs at its end.
#[derive(Default)]
pub(super) struct Restarts {
    deadlines: BTreeMap<PartitionId, Instant>,
}

impl Restarts {
    /// How the new log of such a leader starts, unless it has to wait.
    pub fn start(&mut self, now: Instant, pointer: &RemoteLog, cache: &mut Cache) -> Option<LogStart> {
        let mut start = LogStart::from(pointer.end());
        let Some(root) = pointer.manifest.root.filter(|_| pointer.has_records()) else { return Some(start) };
        if planted::is(Bug::TierProducersForgotten) {
            return Some(start);
        }
        let deadline = *self.deadlines.entry(pointer.id.partition()).or_insert(now + WAIT_MAX);
        match cache.manifest(now, pointer.id, root) {
            Ok(root) => start.producers = root.producers.clone(),
            Err(_) if now < deadline => return None,
            Err(_) => {}
        }
        Some(start)
    }

    /// The partitions that `broker` still waits to lead.
    pub fn waiting(&mut self, broker: BrokerId, replicas: &Replicas) -> Vec<PartitionId> {
        self.deadlines.retain(|id, _| {
            replicas.followers.get(id).is_some_and(|follower| follower.replica.state.leader == Some(broker))
        });
        self.deadlines.keys().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Offset;
    use crate::metadata::remote::ObjectId;

    #[test]
    fn a_leader_waits_two_minutes_for_the_root_and_then_starts_without_producers() {
        let mut pointer = RemoteLog::default();
        pointer.manifest.root = Some(ObjectId::default());
        pointer.manifest.total.end = 7;
        let mut cache = Cache::new(1 << 20, 1, Duration::from_secs(30));
        let mut restarts = Restarts::default();
        let mut start_after = |seconds| restarts.start(Instant(0) + Duration::from_secs(seconds), &pointer, &mut cache);

        assert!(start_after(0).is_none());
        assert!(start_after(119).is_none());

        let start = start_after(120).unwrap();
        assert_eq!(start.offset, Offset(7));
        assert!(start.producers.is_empty());
    }
}
