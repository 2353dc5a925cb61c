//! `/metrics`: this worker's jobs in Prometheus' text format.

use std::fmt::Write as _;

use highwater_connect_api::WarningKind;
use highwater_connect_worker::{State, Status, Worker};

pub(super) const MEDIA_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// A family of series. It is a counter if its name ends in `_total`, and otherwise a gauge.
pub(crate) struct Metric {
    pub name: &'static str,
    pub help: &'static str,
    source: Source,
}

enum Source {
    Worker(fn(&Worker) -> usize),
    /// One series for each state of each connector, or of each task.
    State {
        is_task: bool,
    },
    Task(fn(&Status) -> Option<f64>),
    /// One series for each kind of warning of each connector and task.
    Warnings,
}

/// All metrics, without the prefix `highwater_connect_`.
pub(crate) const METRICS: &[Metric] = &[
    metric("ready", "1 if the worker is ready, else 0.", Source::Worker(|it| it.readiness().is_ok().into())),
    metric("connectors", "The connectors of the worker's group.", Source::Worker(|it| it.connectors().len())),
    metric("connector_state", "1 for the connector's state, 0 for the others.", Source::State { is_task: false }),
    metric("task_state", "1 for the task's state, 0 for the others.", Source::State { is_task: true }),
    metric("warnings", "The warnings of a connector or a task, by kind.", Source::Warnings),
    task("task_failures_total", "The task's failures.", |it| Some(it.failures.into())),
    task("task_records_total", "Records committed by a source, or given to a sink.", |it| {
        Some(it.progress.records as f64)
    }),
    task("task_filtered_records_total", "Records dropped by transforms.", |it| Some(it.progress.filtered as f64)),
    task("task_skipped_records_total", "Records skipped because of errors.", |it| Some(it.progress.skipped as f64)),
    task("task_ignored_records_total", "Records dropped because a key of the connector asks for it.", |status| {
        Some(status.progress.ignored as f64)
    }),
    task("task_last_progress_timestamp_seconds", "When the task's offsets last moved.", |it| {
        it.progress.last_progress_ms.map(|ms| ms as f64 / 1000.0)
    }),
    task("task_lag_records", "The task's lag in records, if it is known.", |it| {
        it.progress.lag_records.map(|n| n as f64)
    }),
    task("task_lag_bytes", "The task's lag in bytes, if it is known.", |it| it.progress.lag_bytes.map(|n| n as f64)),
    task("task_lag_seconds", "The task's lag in time, if it is known.", |it| {
        it.progress.lag_ms.map(|ms| ms as f64 / 1000.0)
    }),
];

const STATES: [(State, &str); 6] = [
    (State::Unassigned, "unassigned"),
    (State::Running, "running"),
    (State::Paused, "paused"),
    (State::Stopped, "stopped"),
    (State::Failed, "failed"),
    (State::Restarting, "restarting"),
];

const fn metric(name: &'static str, help: &'static str, source: Source) -> Metric {
    Metric { name, help, source }
}

const fn task(name: &'static str, help: &'static str, read: fn(&Status) -> Option<f64>) -> Metric {
    metric(name, help, Source::Task(read))
}

pub(super) fn render(worker: &Worker) -> String {
    let (jobs, mut text) = (worker.own_jobs(), String::new());
    for Metric { name, help, source } in METRICS {
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        _ = writeln!(text, "# HELP highwater_connect_{name} {help}\n# TYPE highwater_connect_{name} {kind}");
        let mut series = |labels: &str, value: f64| _ = writeln!(text, "highwater_connect_{name}{labels} {value}");
        if let Source::Worker(read) = source {
            series("", read(worker) as f64);
        }
        for (connector, task, status) in &jobs {
            let labels = labels(connector, *task);
            match source {
                Source::State { is_task } if *is_task == task.is_some() => STATES.iter().for_each(|(state, name)| {
                    series(&format!("{{{labels},state=\"{name}\"}}"), (*state == status.state).into());
                }),
                Source::Task(read) if task.is_some() => _ = read(status).map(|it| series(&format!("{{{labels}}}"), it)),
                Source::Warnings => {
                    for kind in WarningKind::ALL.map(WarningKind::name) {
                        let count = status.warnings.iter().filter(|warning| warning.kind == kind).count();
                        series(&format!("{{{labels},kind=\"{kind}\"}}"), count as f64);
                    }
                }
                Source::Worker(_) | Source::State { .. } | Source::Task(_) => {}
            }
        }
    }
    text
}

fn labels(connector: &str, task: Option<u32>) -> String {
    let connector = connector.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
    format!("connector=\"{connector}\"{}", task.map(|task| format!(",task=\"{task}\"")).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stays_inside_its_label() {
        assert_eq!(labels("a\"} \\\n", Some(1)), r#"connector="a\"} \\\n",task="1""#);
    }
}
