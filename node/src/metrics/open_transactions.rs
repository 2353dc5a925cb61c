//! How long the oldest transaction of each partition has been open.
//!
//! A log knows only the timestamps that producers have chosen, so the age counts from the first scrape that saw it.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_core::ids::{Offset, PartitionId, TopicId};
use highwater_core::measure::LogMeasures;
use tokio::time::Instant;

/// The first offset of the oldest open transaction of each partition, and when it was first seen.
#[derive(Default)]
pub(super) struct OpenTransactions(BTreeMap<PartitionId, (Offset, Instant)>);

impl OpenTransactions {
    /// Takes the replicas' present state. Returns the greatest age in each topic that has a leader here and an open
    /// transaction.
    pub(super) fn advance(&mut self, now: Instant, logs: &[LogMeasures]) -> BTreeMap<TopicId, Duration> {
        let before = std::mem::take(&mut self.0);
        let mut ages = BTreeMap::new();
        for log in logs {
            let Some(start) = log.oldest_transaction else { continue };
            let same = before.get(&log.partition).filter(|(earlier, _)| *earlier == start);
            let seen_at = same.map_or(now, |(_, seen_at)| *seen_at);
            self.0.insert(log.partition, (start, seen_at));

            if log.high_watermark.is_some() {
                let age: &mut Duration = ages.entry(log.partition.topic).or_default();
                *age = (now - seen_at).max(*age);
            }
        }
        ages
    }
}
