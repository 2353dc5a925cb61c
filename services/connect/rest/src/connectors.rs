//! The handlers under `/connectors` that list, read, create, change and delete connectors.
//!
//! * Responses mask the secrets of a configuration. A mask that is sent back stands for the stored secret.
//! * A connector runs with the worker's credentials. Whoever configures it must therefore have the Kafka permissions
//!   for the topics and the group that it can use.

use std::cell::RefCell;
use std::collections::BTreeSet;

use highwater_connect_api::{Direction, Properties};
use highwater_connect_worker::{ConnectorInfo, Rejection, Target, Worker};
use highwater_http::{Response, percent};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::bodies::{Changes, Scalar, parse};
use crate::call::{Call, Outcome, ok};
use crate::failure::Failure;
use crate::permissions::{Permission, needed_for};
use crate::routes::JSON;
use crate::{secrets, status, warnings};

/// How often a change is tried while concurrent changes make it need further permissions.
const ATTEMPTS_MAX: usize = 4;

#[derive(Deserialize)]
struct NewConnector {
    name: Option<Scalar>,
    config: Changes,
    initial_state: Option<String>,
}

/// What a request does with the stored configuration.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Write {
    /// With the state in which the connector starts.
    Create(Target),
    Replace,
    Patch,
}

pub(crate) fn list(call: &Call) -> Outcome {
    let worker = call.worker;
    let expand = call.arguments.texts("expand").collect::<BTreeSet<_>>();
    if expand.is_empty() {
        return ok(&json!(worker.connectors()));
    }

    let mut all = json!({});
    for name in worker.connectors() {
        all[&name] = json!({});
        if expand.contains("info") {
            all[&name]["info"] = info_json(worker, &worker.info(&name)?);
        }
        if expand.contains("status") {
            all[&name]["status"] = status::status_json(worker, &name, &worker.status(&name)?)?;
        }
    }
    ok(&all)
}

pub(crate) fn describe(call: &Call) -> Outcome {
    ok(&info_json(call.worker, &call.worker.info(call.connector())?))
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

pub(crate) async fn create(call: &Call<'_>) -> Outcome {
    let new: NewConnector = parse(call.body)?;
    let target = match new.initial_state.map(|state| state.to_ascii_uppercase()).as_deref() {
        None | Some("RUNNING") => Target::Started,
        Some("PAUSED") => Target::Paused,
        Some("STOPPED") => Target::Stopped,
        Some(_) => return Err(Failure::bad_request("initial_state must be RUNNING, PAUSED or STOPPED")),
    };
    write_config(call, new.name.as_ref().map_or("", |name| name.0.trim()), &new.config, Write::Create(target)).await
}

pub(crate) async fn replace(call: &Call<'_>) -> Outcome {
    write_config(call, call.connector(), &parse(call.body)?, Write::Replace).await
}

pub(crate) async fn patch(call: &Call<'_>) -> Outcome {
    write_config(call, call.connector(), &parse(call.body)?, Write::Patch).await
}

async fn write_config(call: &Call<'_>, name: &str, changes: &Changes, mode: Write) -> Outcome {
    if let Some(other) = changes.value("name").filter(|other| *other != name) {
        let message = format!("The configuration's name ({other}) is not the connector's name ({name})");
        return Err(Failure::bad_request(message));
    }
    let worker = call.worker;
    let plugins = call.worker.plugins();

    // A patch applies to the masked configuration, so it can do nothing that GET and PUT cannot.
    let configure = |stored: Option<&Properties>| {
        let base = match (mode, stored) {
            (Write::Create(_), Some(_)) => return Err(Rejection::Exists(name.to_owned())),
            (Write::Patch, None) => return Err(Rejection::NotFound(format!("Connector {name}"))),
            (Write::Patch, Some(stored)) => secrets::mask(plugins, stored),
            (Write::Create(_), None) | (Write::Replace, _) => Properties::new(),
        };
        secrets::restore(plugins, changes.applied_to(base), stored).map_err(Rejection::Invalid)
    };
    let initial = if let Write::Create(target) = mode { target } else { Target::Started };
    let is_new = put_if_permitted(call, name, initial, configure).await?;

    let info = worker.info(name)?;
    let mut body = info_json(worker, &info);
    warnings::add_to(&mut body, plugins, &info.config);
    let response = Response::json(if is_new { 201 } else { 200 }, JSON, &body);
    Ok(if is_new {
        response.with_header("location", format!("/connectors/{}", percent::encode(name)))
    } else {
        response
    })
}

/// Stores what `configure` returns, provided that the caller has the permissions for exactly that configuration.
/// Returns whether the connector is new.
///
/// The configuration depends on the stored one, so it is known only inside the callback of [`Worker::put`]. That
/// callback cannot await a permission check. The permissions are therefore predicted and checked first. If the callback
/// finds that more are needed, it aborts the update, and the next attempt begins by checking those.
async fn put_if_permitted(
    call: &Call<'_>,
    name: &str,
    initial: Target,
    configure: impl Fn(Option<&Properties>) -> Result<Properties, Rejection>,
) -> Result<bool, Failure> {
    let worker = call.worker;
    let plugins = call.worker.plugins();

    let local_copy = worker.info(name).ok().map(|info| info.config);
    let predicted = configure(local_copy.as_ref()).map(|config| needed_for(plugins, &config)).unwrap_or_default();

    // The callback is an `Fn`, so it reports through cells: the permissions that are left to check, and the
    // configuration whose secrets must not appear in an error.
    let unchecked: RefCell<BTreeSet<Permission>> = RefCell::new(predicted);
    let last_config = RefCell::new(Properties::new());

    let mut granted = BTreeSet::new();
    for _ in 0..ATTEMPTS_MAX {
        let mut needed = unchecked.take();
        call.require(&needed).await?;
        granted.append(&mut needed);

        let configure_or_abort = |stored: Option<&Properties>| {
            let config = configure(stored)?;
            unchecked.replace(needed_for(plugins, &config).difference(&granted).cloned().collect());
            last_config.replace(config.clone());
            if !unchecked.borrow().is_empty() {
                // This rejection only aborts the update. No client sees it.
                return Err(Rejection::BadRequest(String::new()));
            }
            Ok(config)
        };
        let outcome = worker.put(name, initial, configure_or_abort).await;

        let needs_more_permissions = !unchecked.borrow().is_empty();
        if !needs_more_permissions {
            return outcome.map_err(|rejection| secrets::redact_failure(plugins, &last_config.borrow(), rejection));
        }
    }
    Err(Failure::new(409, format_args!("Connector {name} is being changed by another request; try again")))
}

fn info_json(worker: &Worker, info: &ConnectorInfo) -> Value {
    let tasks: Vec<_> = (0..info.tasks.len()).map(|task| json!({ "connector": info.name, "task": task })).collect();
    let config = secrets::mask(worker.plugins(), &info.config);
    json!({ "name": info.name, "config": config, "tasks": tasks, "type": type_name(info.direction) })
}

pub(crate) fn type_name(direction: Option<Direction>) -> &'static str {
    match direction {
        Some(Direction::Source) => "source",
        Some(Direction::Sink) => "sink",
        None => "unknown",
    }
}
