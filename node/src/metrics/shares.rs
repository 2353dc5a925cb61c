//! The metrics of share groups.
//!
//! A group's coordinator reports its backlog, which is durable and so exists while no consumer runs. The partitions'
//! leaders count deliveries, but only while they have the group's state loaded.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_client_machine::admin::share_groups::{self, Backlog};
use highwater_core::group::SHARE_PROTOCOL;
use highwater_core::ids::{PartitionId, PartitionIndex, TopicId};
use highwater_core::measure::{Measures, ShareCounters, ShareMeasures};
use highwater_wire::describe_share_group_offsets::DescribeShareGroupOffsetsResponseGroup;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::lag::{Lag, call_own_broker};
use crate::shard::{InProcessLink, InboxSender};

/// How long a request may wait for the partitions' leaders. After that, its groups are left out.
const LEADERS_WAIT_MAX: Duration = Duration::from_secs(2);

/// The most groups in one request.
const GROUPS_MAX: usize = 100;

/// The first version of DescribeShareGroupOffsets with the lag.
const VERSION: i16 = 1;

/// The backlog of one group in one partition.
pub(super) struct ShareLag {
    pub group: String,
    pub partition: PartitionId,
    pub backlog: Backlog,
}

/// The backlogs of the share groups that this broker coordinates.
pub(super) struct ShareLags {
    pub known: Vec<ShareLag>,
    /// Where a partition's leader has not responded.
    pub unknown: Vec<Lag>,
    /// The groups about which nothing is known.
    pub failed_groups: BTreeSet<String>,
}

/// The leaders' counters by group and topic.
///
/// A plain sum would fall when one of the partitions is unloaded, which Prometheus would take for a restart from zero.
#[derive(Default)]
pub(super) struct ShareTotals {
    previous: BTreeMap<(String, PartitionId), ShareCounters>,
    pub by_topic: BTreeMap<(String, TopicId), ShareCounters>,
}

impl ShareLags {
    pub async fn read(data_shards: &[InboxSender], measures: &Measures, now_ms: i64) -> Self {
        let standings = measures.groups.iter().flat_map(|known| known.standings());
        let groups: Vec<&str> =
            standings.filter(|(_, standing)| standing.protocol == SHARE_PROTOCOL).map(|(group, _)| group).collect();

        let mut calls = JoinSet::new();
        for groups in groups.chunks(GROUPS_MAX) {
            let request = share_groups::describe_offsets(groups);
            let call = call_own_broker(InProcessLink::open(data_shards), request, VERSION);
            calls.spawn_local(timeout(LEADERS_WAIT_MAX, call));
        }

        let failed_groups = groups.into_iter().map(str::to_owned).collect();
        let mut lags = Self { known: Vec::new(), unknown: Vec::new(), failed_groups };
        for group in calls.join_all().await.into_iter().flatten().flatten().flat_map(|response| response.groups) {
            lags.add(&group, now_ms);
        }
        lags
    }

    /// The known backlogs, without a group's topics in which any is unknown. Their sums would be too low.
    pub fn of_whole_topics(mut self) -> Vec<ShareLag> {
        let partial: BTreeSet<_> = self.unknown.iter().map(|lag| (&*lag.group, lag.partition.topic)).collect();
        self.known.retain(|lag| !partial.contains(&(&*lag.group, lag.partition.topic)));
        self.known
    }

    fn add(&mut self, group: &DescribeShareGroupOffsetsResponseGroup, now_ms: i64) {
        if group.error_code == 0 {
            self.failed_groups.remove(&group.group_id);
        }

        for topic in &group.topics {
            for row in &topic.partitions {
                let index = PartitionIndex(row.partition_index);
                let partition = PartitionId { topic: TopicId(topic.topic_id.0), index };
                match Backlog::of(row, now_ms) {
                    Some(backlog) => self.known.push(ShareLag { group: group.group_id.clone(), partition, backlog }),
                    None => self.unknown.push(Lag::unknown(&group.group_id, partition)),
                }
            }
        }
    }
}

impl ShareLag {
    /// The unfinished records and the age of the oldest, in the form of a consumer group's lag.
    pub fn to_lag(&self) -> Lag {
        Lag {
            group: self.group.clone(),
            partition: self.partition,
            records: self.backlog.lag.unsigned_abs(),
            time: Duration::from_millis(self.backlog.age_ms.unwrap_or(0).unsigned_abs()),
        }
    }
}

impl ShareTotals {
    /// Adds what was counted since the last call, and drops the totals that have no loaded partition.
    pub fn advance(&mut self, shares: &[ShareMeasures]) {
        let before = std::mem::take(self);
        for share in shares {
            let key = (share.group.to_string(), share.partition);
            let mut current = share.counters;
            let mut previous = before.previous.get(&key).copied().unwrap_or_default();
            let was_reloaded =
                fields(&mut current).into_iter().zip(fields(&mut previous)).any(|(now, then)| now < then);
            if was_reloaded {
                previous = ShareCounters::default();
            }

            let total = self.by_topic.entry((key.0.clone(), share.partition.topic));
            let total = total.or_insert_with_key(|key| before.by_topic.get(key).copied().unwrap_or_default());
            for ((total, now), then) in fields(total).into_iter().zip(fields(&mut current)).zip(fields(&mut previous)) {
                *total += *now - *then;
            }
            self.previous.insert(key, current);
        }
    }
}

fn fields(counters: &mut ShareCounters) -> [&mut i64; 9] {
    let ShareCounters {
        accepted,
        released,
        rejected,
        expired,
        exhausted,
        dead_letters,
        redriven,
        deleted,
        future_timestamps,
    } = counters;
    [accepted, released, rejected, expired, exhausted, dead_letters, redriven, deleted, future_timestamps]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_total_does_not_fall_when_a_partition_is_unloaded_or_reloaded() {
        let share = |(index, accepted): &(i32, i64)| ShareMeasures {
            group: "workers".into(),
            partition: PartitionId { topic: TopicId(1), index: PartitionIndex(*index) },
            counters: ShareCounters { accepted: *accepted, ..Default::default() },
            locked: 0,
            blocked: 0,
            is_stalled: false,
        };
        let mut totals = ShareTotals::default();
        let mut check = |loaded: &[(i32, i64)], expected| {
            totals.advance(&loaded.iter().map(share).collect::<Vec<_>>());
            assert_eq!(totals.by_topic.values().next().map(|total| total.accepted), expected);
        };

        check(&[(0, 10), (1, 20)], Some(30));
        check(&[(0, 11)], Some(31));
        check(&[(0, 2), (1, 3)], Some(36));
        check(&[], None);
    }
}
