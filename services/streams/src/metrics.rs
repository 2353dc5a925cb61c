//! An instance's metrics, in Prometheus's text format.

use std::fmt::Write as _;

use highwater_streams_engine::Stats;

/// A name after `highwater_streams_`, its meaning, and its value for one thread.
type Metric = (&'static str, &'static str, fn(&Stats) -> u64);

const METRICS: [Metric; 14] = [
    ("ready", "1 if the thread runs all tasks that it owns.", |it| it.is_ready.into()),
    ("idle", "1 if it has also processed and committed all input.", |it| it.is_idle.into()),
    ("running_tasks", "The tasks that it runs.", |it| it.running.len() as u64),
    ("restoring_tasks", "The tasks that it owns and does not run yet.", |it| it.restoring as u64),
    ("standby_tasks", "The tasks that it keeps a copy of.", |it| it.standbys as u64),
    ("lag_records", "The offsets that its tasks have yet to process.", |it| it.lag),
    ("held_records", "Of those, the records that wait for a slower partition.", |it| it.held),
    ("state_memory_bytes", "The memory of the changes that are not on the local disk yet.", |it| it.state_bytes as u64),
    ("processed_records_total", "Input records, also those of aborted transactions.", |it| it.processed),
    ("commits_total", "Committed transactions.", |it| it.commits),
    ("aborts_total", "Transactions that were aborted or abandoned.", |it| it.aborts),
    ("restored_records_total", "Changelog records that were applied.", |it| it.restored),
    ("rebuilds_total", "Local copies that were damaged or outdated, and were deleted.", |it| it.rebuilds),
    ("rebalances_total", "Assignments that it has received.", |it| it.rebalances),
];
const DROPPED: (&str, &str) = ("dropped_records_total", "Dropped and skipped records, by `operator` and `reason`.");

pub(crate) fn print(threads: &[Stats]) -> String {
    let mut text = String::new();
    let mut family = |(name, help): (&str, &str), samples: &mut dyn Iterator<Item = (String, u64)>| {
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        _ = writeln!(text, "# HELP highwater_streams_{name} {help}\n# TYPE highwater_streams_{name} {kind}");
        samples.for_each(|(labels, value)| _ = writeln!(text, "highwater_streams_{name}{{{labels}}} {value}"));
    };
    for (name, help, value) in METRICS {
        family(
            (name, help),
            &mut threads.iter().enumerate().map(|(thread, stats)| (format!("thread=\"{thread}\""), value(stats))),
        );
    }
    let mut dropped = threads.iter().enumerate().flat_map(|(thread, stats)| {
        stats.dropped.iter().map(move |((operator, reason), count)| {
            let operator = operator.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
            (format!("thread=\"{thread}\",operator=\"{operator}\",reason={}", serde_json::json!(reason)), *count)
        })
    });
    family(DROPPED, &mut dropped);
    text
}

#[cfg(test)]
mod tests {
    use highwater_streams_engine::KEYS;

    use super::*;

    #[test]
    fn the_manual_has_every_key_and_every_metric() {
        let page = include_str!("../../../docs/streams/operation.md");
        let keys = KEYS.iter().map(|(name, default, doc)| {
            format!(
                "| `{name}` | {} | {doc} |\n",
                if default.is_empty() { String::new() } else { format!("`{default}`") }
            )
        });
        let metrics = METRICS.iter().map(|(name, help, _)| (*name, *help)).chain([DROPPED]);
        let metrics = metrics.map(|(name, help)| format!("| `highwater_streams_{name}` | {help} |\n"));
        for table in [keys.collect::<String>(), metrics.collect()] {
            assert!(page.contains(&table), "the page must have these rows:\n{table}");
        }
    }
}
