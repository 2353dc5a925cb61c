//! The handlers under `/connectors` that list, read and delete connectors. Responses mask a configuration's secrets.

use std::collections::BTreeSet;

use highwater_connect_api::{Direction, Properties};
use highwater_connect_worker::{ConnectorInfo, Ownership, Worker};
use highwater_http::Response;
use serde_json::{Value, json};

use crate::call::{Call, Outcome, ok};
use crate::{secrets, status};

pub(crate) async fn list(call: &Call<'_>) -> Outcome {
    let names = call.visible_connectors().await?;
    let worker = call.worker;
    let expand = call.arguments.texts("expand").collect::<BTreeSet<_>>();
    if expand.is_empty() {
        return ok(&json!(names));
    }

    let mut all = json!({});
    for name in names {
        // It may have been deleted while the permissions were checked.
        let Ok(info) = worker.info(&name) else { continue };
        all[&name] = json!({});
        if expand.contains("info") {
            all[&name]["info"] = info_json(worker, &info);
        }
        if expand.contains("status") {
            all[&name]["status"] = status::status_json(worker, &name, &worker.status(&name)?)?;
        }
    }
    ok(&all)
}

pub(crate) fn describe(call: &Call) -> Outcome {
    let info = call.worker.info(call.connector())?;
    let mut body = info_json(call.worker, &info);
    if call.arguments.texts("expand").any(|field| field == "revision") {
        body["revision"] = info.version.into();
    }
    ok(&body)
}

pub(crate) fn config(call: &Call) -> Outcome {
    ok(&json!(secrets::mask(call.worker.plugins(), &call.worker.info(call.connector())?.config)))
}

pub(crate) fn tasks(call: &Call) -> Outcome {
    let info = call.worker.info(call.connector())?;
    let task = |(task, config): (usize, &Properties)| {
        // `connector.class` decides which keys are secret, and a task of a Java connector may lack it. So the task's
        // configuration is masked together with the connector's.
        let mut whole = info.config.clone();
        whole.extend(config.clone());
        let mut masked = secrets::mask(call.worker.plugins(), &whole);
        masked.retain(|key, _| config.contains_key(key));
        json!({ "id": { "connector": info.name, "task": task }, "config": masked })
    };
    ok(&info.tasks.iter().enumerate().map(task).collect())
}

pub(crate) fn topics(call: &Call) -> Outcome {
    ok(&json!({ call.connector(): { "topics": call.worker.topics(call.connector()) } }))
}

pub(crate) async fn reset_topics(call: &Call<'_>) -> Outcome {
    call.worker.reset_topics(call.connector()).await?;
    Ok(Response::empty(202))
}

pub(crate) async fn delete(call: &Call<'_>) -> Outcome {
    call.worker.delete(call.connector()).await?;
    Ok(Response::empty(204))
}

pub(crate) fn info_json(worker: &Worker, info: &ConnectorInfo) -> Value {
    let tasks: Vec<_> = (0..info.tasks.len()).map(|task| json!({ "connector": info.name, "task": task })).collect();
    let config = secrets::mask(worker.plugins(), &info.config);
    let body = json!({ "name": info.name, "config": config, "tasks": tasks, "type": type_name(info.direction) });
    with_ownership(body, info.ownership.as_ref())
}

/// The object with the fields `owner` and `editor`, where there is one.
pub(crate) fn with_ownership(mut body: Value, ownership: Option<&Ownership>) -> Value {
    let Some(Ownership { owner, editor, .. }) = ownership else { return body };
    body["owner"] = json!(owner.to_string());
    if let Some(editor) = editor {
        body["editor"] = json!(editor.to_string());
    }
    body
}

pub(crate) fn type_name(direction: Option<Direction>) -> &'static str {
    match direction {
        Some(Direction::Source) => "source",
        Some(Direction::Sink) => "sink",
        None => "unknown",
    }
}
