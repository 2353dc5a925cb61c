//! An instance's metrics, in Prometheus's text format.

use highwater_http::prometheus::{Family, Kind};
use highwater_streams_engine::Stats;

/// A name after `highwater_streams_`, its meaning, and its value for one thread.
type Metric = (&'static str, &'static str, fn(&Stats) -> u64);

const METRICS: [Metric; 17] = [
    ("ready", "1 if the thread runs all tasks that it owns, and none is stalled.", |stats| stats.is_ready.into()),
    ("idle", "1 if it has also processed and committed all input.", |stats| stats.is_idle.into()),
    ("running_tasks", "The tasks that it runs.", |stats| stats.running.len() as u64),
    ("restoring_tasks", "The tasks that it owns and does not run yet.", |stats| stats.restoring as u64),
    ("standby_tasks", "The tasks that it keeps a copy of.", |stats| stats.standbys as u64),
    ("stalled_tasks", "The tasks without progress, for a cause in this instance.", |stats| stalls(stats, false)),
    ("waiting_tasks", "Those that wait as long for another task or producer.", |stats| stalls(stats, true)),
    ("lag_records", "The offsets that its tasks have yet to process.", |stats| stats.lag),
    ("held_records", "Of those, the records that wait for a slower partition.", |stats| stats.held),
    ("async_records", "Of those, the records in asynchronous operators.", |stats| stats.in_calls),
    ("state_memory_bytes", "The memory of the changes that are not on the local disk yet.", |stats| {
        stats.state_bytes as u64
    }),
    ("processed_records_total", "Input records, also those of aborted transactions.", |stats| stats.processed),
    ("commits_total", "Committed transactions.", |stats| stats.commits),
    ("aborts_total", "Transactions that were aborted or abandoned.", |stats| stats.aborts),
    ("restored_records_total", "Changelog records that were applied.", |stats| stats.restored),
    ("rebuilds_total", "Local copies that were damaged or outdated, and were deleted.", |stats| stats.rebuilds),
    ("rebalances_total", "Assignments that it has received.", |stats| stats.rebalances),
];
const DROPPED: (&str, &str) = ("dropped_records_total", "Dropped and skipped records, by `operator` and `reason`.");

pub(crate) fn print(threads: &[Stats]) -> String {
    let mut text = String::new();
    for (name, help, value) in METRICS {
        let name = format!("highwater_streams_{name}");
        let mut family = Family::begin(&mut text, &name, Kind::by_suffix(&name), help);
        for (thread, stats) in threads.iter().enumerate() {
            family.sample(&[("thread", &thread.to_string())], value(stats));
        }
    }

    let (name, help) = DROPPED;
    let name = format!("highwater_streams_{name}");
    let mut family = Family::begin(&mut text, &name, Kind::Counter, help);
    for (thread, stats) in threads.iter().enumerate() {
        for (operator, counts) in &stats.deviations.dropped {
            for (reason, count) in counts {
                let reason = serde_json::json!(reason);
                let reason = reason.as_str().expect("a reason is serialized as its name");
                family.sample(&[("thread", &thread.to_string()), ("operator", operator), ("reason", reason)], count);
            }
        }
    }
    text
}

fn stalls(stats: &Stats, is_external: bool) -> u64 {
    stats.stalled.iter().filter(|stall| stall.is_external == is_external).count() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_has_every_metric() {
        let page = include_str!("../../../docs/streams/operation.md");
        let metrics = METRICS.iter().map(|(name, help, _)| (*name, *help)).chain([DROPPED]);
        let metrics = metrics.map(|(name, help)| format!("| `highwater_streams_{name}` | {help} |\n"));
        let table: String = metrics.collect();
        assert!(page.contains(&table), "the page must have these rows:\n{table}");
    }
}
