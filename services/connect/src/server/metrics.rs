//! `/metrics`: this worker's jobs in Prometheus' text format.

use highwater_connect_api::WarningKind;
use highwater_connect_worker::{State, Status, Worker};
use highwater_http::prometheus::{Family, Kind};
use highwater_http_access::Reporter;

/// A family of series. It is a counter if its name ends in `_total`, and otherwise a gauge.
pub(crate) struct Metric {
    pub name: &'static str,
    pub help: &'static str,
    source: Source,
}

enum Source {
    Worker(fn(&Worker) -> usize),
    DroppedAuditRecords,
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
    metric("ready", "1 if the worker is ready, else 0.", Source::Worker(|worker| worker.readiness().is_ok().into())),
    metric("connectors", "The connectors of the worker's group.", Source::Worker(|worker| worker.connectors().len())),
    metric(
        "audit_records_dropped_total",
        "Audit records that have not reached the brokers.",
        Source::DroppedAuditRecords,
    ),
    metric("connector_state", "1 for the connector's state, 0 for the others.", Source::State { is_task: false }),
    metric("task_state", "1 for the task's state, 0 for the others.", Source::State { is_task: true }),
    metric("warnings", "The warnings of a connector or a task, by kind.", Source::Warnings),
    task("task_failures_total", "The task's failures.", |status| Some(status.failures.into())),
    task("task_records_total", "Records committed by a source, or given to a sink.", |status| {
        Some(status.progress.records as f64)
    }),
    task("task_filtered_records_total", "Records dropped by transforms.", |status| {
        Some(status.progress.filtered as f64)
    }),
    task("task_skipped_records_total", "Records skipped because of errors.", |status| {
        Some(status.progress.skipped as f64)
    }),
    task("task_ignored_records_total", "Records dropped because a key of the connector asks for it.", |status| {
        Some(status.progress.ignored as f64)
    }),
    task("task_last_progress_timestamp_seconds", "When the task's offsets last moved.", |status| {
        status.progress.last_progress_ms.map(|ms| ms as f64 / 1000.0)
    }),
    task("task_lag_records", "The task's lag in records, if it is known.", |status| {
        status.progress.lag_records.map(|lag| lag as f64)
    }),
    task("task_lag_bytes", "The task's lag in bytes, if it is known.", |status| {
        status.progress.lag_bytes.map(|lag| lag as f64)
    }),
    task("task_lag_seconds", "The task's lag in time, if it is known.", |status| {
        status.progress.lag_ms.map(|ms| ms as f64 / 1000.0)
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

pub(super) fn render(worker: &Worker, audit: &Reporter) -> String {
    let jobs = worker.own_jobs();
    let mut text = String::new();
    for Metric { name, help, source } in METRICS {
        let name = format!("highwater_connect_{name}");
        let mut family = Family::begin(&mut text, &name, Kind::by_suffix(&name), help);

        if let Source::Worker(read) = source {
            family.sample(&[], read(worker));
        } else if let Source::DroppedAuditRecords = source {
            family.sample(&[], audit.dropped());
        }
        for (connector, task, status) in &jobs {
            write_job(&mut family, source, connector, *task, status);
        }
    }
    text
}

/// Writes the samples that `source` has for a connector, or for one of its tasks.
fn write_job(family: &mut Family<'_>, source: &Source, connector: &str, task: Option<u32>, status: &Status) {
    let task = task.map(|task| task.to_string());
    let mut labels = vec![("connector", connector)];
    if let Some(task) = &task {
        labels.push(("task", task));
    }
    let labels_and = |label| [&labels[..], &[label]].concat();

    match source {
        Source::State { is_task } if *is_task == task.is_some() => {
            for (state, name) in STATES {
                family.sample(&labels_and(("state", name)), u8::from(state == status.state));
            }
        }
        Source::Task(read) if task.is_some() => {
            if let Some(value) = read(status) {
                family.sample(&labels, value);
            }
        }
        Source::Warnings => {
            for kind in WarningKind::ALL.map(WarningKind::name) {
                let count = status.warnings.iter().filter(|warning| warning.kind == kind).count();
                family.sample(&labels_and(("kind", kind)), count);
            }
        }
        Source::Worker(_) | Source::DroppedAuditRecords | Source::State { .. } | Source::Task(_) => {}
    }
}
