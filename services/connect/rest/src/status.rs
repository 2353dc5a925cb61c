//! The states of connectors and tasks, and the requests that change them.

use highwater_connect_api::Delivery;
use highwater_connect_worker::{ConnectorStatus, Restart, Status, StatusWarning, Target, Worker};
use highwater_http::Response;
use serde_json::{Value, json};

use crate::call::{Call, Outcome, VERSION, ok};
use crate::connectors::{type_name, with_ownership};
use crate::failure::Failure;
use crate::routes::JSON;
use crate::secrets;

pub(crate) fn of_connector(call: &Call) -> Outcome {
    ok(&status_json(call.worker, call.connector(), &call.worker.status(call.connector())?)?)
}

pub(crate) fn of_task(call: &Call) -> Outcome {
    let status = status_json(call.worker, call.connector(), &call.worker.status(call.connector())?)?;
    ok(status["tasks"].get(task(call)? as usize).ok_or_else(|| no_task(call))?)
}

pub(crate) async fn set_target(call: &Call<'_>, target: Target) -> Outcome {
    call.worker.set_target(call.connector(), target).await?;
    Ok(Response::empty(if target == Target::Stopped { 204 } else { 202 }))
}

pub(crate) async fn restart(call: &Call<'_>) -> Outcome {
    let include_tasks = call.arguments.flag("includeTasks");
    let only_failed = call.arguments.flag("onlyFailed");
    let status = call.worker.restart(call.connector(), Restart::Connector { include_tasks, only_failed }).await?;
    if !include_tasks && !only_failed {
        return Ok(Response::empty(204));
    }
    Ok(Response::json(202, JSON, &status_json(call.worker, call.connector(), &status)?))
}

pub(crate) async fn restart_task(call: &Call<'_>) -> Outcome {
    call.worker.restart(call.connector(), Restart::Task(task(call)?)).await?;
    Ok(Response::empty(204))
}

pub(crate) async fn acknowledge(call: &Call<'_>) -> Outcome {
    let kind = call.arguments.text("kind");
    let subject = call.arguments.text("subject");
    let count = call.worker.acknowledge(call.connector(), kind, subject).await?;
    ok(&json!({ "acknowledged": count }))
}

pub(crate) fn status_json(worker: &Worker, name: &str, status: &ConnectorStatus) -> Result<Value, Failure> {
    let info = worker.info(name)?;
    let redact = |message: &str| secrets::redact(worker.plugins(), &info.config, message);
    let delivery = worker.delivery(name).map(|delivery| match delivery {
        Delivery::ExactlyOnce => "exactly_once",
        Delivery::AtLeastOnce => "at_least_once",
    });

    let body = json!({
        "name": name,
        "type": type_name(status.direction),
        "delivery": delivery,
        "connector": job_json(&status.connector, redact),
        "tasks": status.tasks.iter().enumerate().map(|(id, task)| task_json(id, task, redact)).collect::<Value>(),
    });
    Ok(with_ownership(body, info.ownership.as_ref()))
}

fn task_json(id: usize, status: &Status, redact: impl Fn(&str) -> String) -> Value {
    let mut task = job_json(status, redact);
    let progress = status.progress;
    task["id"] = json!(id);
    task["last_progress_ms"] = json!(progress.last_progress_ms);
    task["lag"] = json!({ "records": progress.lag_records, "bytes": progress.lag_bytes, "ms": progress.lag_ms });
    task["records"] = json!({
        "total": progress.records,
        "filtered": progress.filtered,
        "skipped": progress.skipped,
        "ignored": progress.ignored,
    });
    task
}

fn job_json(status: &Status, redact: impl Fn(&str) -> String) -> Value {
    let mut job = json!({
        "state": status.state,
        "worker_id": status.worker_id,
        "version": VERSION,
        "failures": status.failures,
        "last_failure": status.last_failure.as_deref().map(&redact),
        "restart_at_ms": status.restart_at_ms,
    });
    // Scripts take the presence of this field for a failure.
    if let Some(trace) = &status.trace {
        job["trace"] = json!(redact(trace));
    }
    if !status.warnings.is_empty() {
        let shown = |warning: &StatusWarning| {
            let StatusWarning { kind, subject, message, is_lasting } = warning;
            let until = if *is_lasting { "acknowledged" } else { "resolved" };
            json!({ "kind": kind, "subject": redact(subject), "message": redact(message), "until": until })
        };
        job["warnings"] = status.warnings.iter().map(shown).collect();
    }
    job
}

fn task(call: &Call) -> Result<u32, Failure> {
    call.segment("task").parse().map_err(|_| no_task(call))
}

fn no_task(call: &Call) -> Failure {
    Failure::new(404, format_args!("Task {}-{} not found", call.connector(), call.segment("task")))
}
