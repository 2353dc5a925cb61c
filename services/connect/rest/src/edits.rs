//! The handlers that create a connector, or change its configuration or its owner.
//!
//! Invariants:
//! * A configuration is stored only if the connector is still as it was when the permissions were checked.
//! * A mask that is sent back stands for the stored secret, but only for the owner and for administrators. Another
//!   editor keeps the owner's secrets only by changing nothing but [`TUNING_KEYS`] and signals without a condition.
//! * An owner who changes only those keys does not approve another user's edit.

use std::collections::BTreeSet;

use highwater_connect_api::Properties;
use highwater_connect_worker::{Basis, ConnectorInfo, Ownership, Rejection, Target};
use highwater_http::{Response, percent};
use highwater_security::Principal;
use serde::Deserialize;

use crate::audit::Limit;
use crate::authorization::{Action, ownerless};
use crate::bodies::{Changes, Scalar, parse};
use crate::call::{Call, Outcome};
use crate::connectors::info_json;
use crate::failure::Failure;
use crate::routes::JSON;
use crate::{secrets, warnings};

/// How often a change is decided again because another request has changed the connector first.
const ATTEMPTS_MAX: usize = 64;
/// The keys that change neither what a connector reads nor where anything goes.
const TUNING_KEYS: [&str; 4] = ["tasks.max", "errors.retry.timeout", "errors.retry.delay.max.ms", "plan.interval.ms"];
/// Starts the keys by which `highwater connect snapshot` sends a signal.
const SIGNAL_PREFIX: &str = "signal.request.";
/// The longest name of an owner.
const USER_BYTES_MAX: usize = 1024;
/// What follows the reason for which another user's edit is rejected.
const EDITORS_LIMIT: &str = "A connector that somebody else than its owner or an administrator has edited can use \
                             neither files nor the owner's secrets.";

#[derive(Deserialize)]
struct NewConnector {
    name: Option<Scalar>,
    config: Changes,
    initial_state: Option<String>,
}

#[derive(Deserialize)]
struct Transfer {
    /// It must be present, so that a mistyped name does not remove the owner.
    #[serde(deserialize_with = "Option::deserialize")]
    owner: Option<String>,
    #[serde(default)]
    config: Changes,
}

/// What a request does with the stored configuration.
pub(crate) enum Edit {
    /// With the state in which the connector starts.
    Create(Target),
    Replace,
    Patch,
    /// A patch that also sets the owner.
    Transfer(Option<Principal>),
}

pub(crate) async fn create(call: &Call<'_>) -> Outcome {
    let new: NewConnector = parse(call.body)?;
    let name = new.name();
    call.admit_to(Action::Manage, name).await?;

    let target = match new.initial_state.as_ref().map(|state| state.to_ascii_uppercase()).as_deref() {
        None | Some("RUNNING") => Target::Started,
        Some("PAUSED") => Target::Paused,
        Some("STOPPED") => Target::Stopped,
        Some(_) => return Err(Failure::bad_request("initial_state must be RUNNING, PAUSED or STOPPED")),
    };
    write(call, name, &new.config, &Edit::Create(target)).await
}

pub(crate) async fn replace(call: &Call<'_>) -> Outcome {
    write(call, call.connector(), &parse(call.body)?, &Edit::Replace).await
}

pub(crate) async fn patch(call: &Call<'_>) -> Outcome {
    write(call, call.connector(), &parse(call.body)?, &Edit::Patch).await
}

pub(crate) async fn transfer(call: &Call<'_>) -> Outcome {
    let Transfer { owner, config } = parse(call.body)?;
    let owner = owner.map(|text| named_user(call, &text)).transpose()?;
    write(call, call.connector(), &config, &Edit::Transfer(owner)).await
}

/// The name in the body of a request that creates a connector.
pub(crate) fn created_name(body: &[u8]) -> Option<String> {
    Some(parse::<NewConnector>(body).ok()?.name().to_owned())
}

/// The ownership that a connector has once the caller has stored `sent`, whose secrets are still masked.
pub(crate) async fn ownership_after(
    call: &Call<'_>,
    stored: Option<&ConnectorInfo>,
    sent: &Properties,
    edit: &Edit,
) -> Result<Option<Ownership>, Failure> {
    let Some(stored) = stored else { return call.new_ownership().await };

    // Masked values are compared, or the response would tell whether a guess of a secret is right.
    let shown = secrets::mask(call.worker.plugins(), &stored.config);
    let ownership = match &stored.ownership {
        Some(ownership) if call.is_owner(ownership) => {
            let editor = ownership.editor.clone().filter(|_| !approves(edit, &shown, sent));
            let needs_listed_hosts = ownership.needs_listed_hosts || !only_tunes(&shown, sent);
            return Ok(Some(Ownership { owner: ownership.owner.clone(), editor, needs_listed_hosts }));
        }
        unchanged if call.is_administrator().await? => return Ok(unchanged.clone()),
        None => return Err(ownerless()),
        Some(ownership) => ownership.clone(),
    };

    if only_tunes(&shown, sent) {
        return Ok(Some(ownership));
    }

    let editor = Some(call.caller.principal.clone());
    let is_kept = |key: &&String| sent.get(*key) == shown.get(*key) && shown.get(*key) != stored.config.get(*key);
    match sent.keys().find(is_kept) {
        Some(key) => Err(Failure::new(403, format_args!("This edit keeps the secret in {key}. {EDITORS_LIMIT}"))),
        None => Ok(Some(Ownership { editor, ..Ownership::of(ownership.owner) })),
    }
}

impl NewConnector {
    fn name(&self) -> &str {
        self.name.as_ref().map_or("", |name| name.0.trim())
    }
}

async fn write(call: &Call<'_>, name: &str, changes: &Changes, edit: &Edit) -> Outcome {
    if let Some(other) = changes.value("name").filter(|other| *other != name) {
        let message = format!("The configuration's name ({other}) is not the connector's name ({name})");
        return Err(Failure::bad_request(message));
    }

    let worker = call.worker;
    for _ in 0..ATTEMPTS_MAX {
        let stored = worker.info(name).ok();
        match attempt(call, name, stored.as_ref(), changes, edit).await {
            Ok(true) => return written(call, name, stored.is_none()),
            Ok(false) => {}
            // The request may fit a change that another worker has stored a moment ago.
            Err(failure) if matches!(failure.status, 400 | 404 | 409) => {
                worker.catch_up().await?;
                if worker.info(name).ok().map(|info| info.version) == stored.map(|info| info.version) {
                    return Err(failure);
                }
            }
            Err(failure) => return Err(failure),
        }
    }
    Err(Failure::new(409, format_args!("Connector {name} is being changed by another request; try again")))
}

/// Returns false if the connector is no longer as in `stored`.
async fn attempt(
    call: &Call<'_>,
    name: &str,
    stored: Option<&ConnectorInfo>,
    changes: &Changes,
    edit: &Edit,
) -> Result<bool, Failure> {
    check_revision(call, name, stored)?;

    let plugins = call.worker.plugins();
    let (base, basis) = match (edit, stored) {
        (Edit::Create(target), None) => (Properties::new(), Basis::Absent(*target)),
        (Edit::Create(_), Some(_)) => return Err(Rejection::Exists(name.to_owned()).into()),
        (Edit::Replace, None) => (Properties::new(), Basis::Absent(Target::Started)),
        (Edit::Replace, Some(stored)) => (Properties::new(), Basis::Version(stored.version)),
        (Edit::Patch | Edit::Transfer(_), None) => return Err(Rejection::NotFound(format!("Connector {name}")).into()),
        // A patch applies to the masked configuration, so it can do nothing that GET and PUT cannot.
        (Edit::Patch | Edit::Transfer(_), Some(stored)) => {
            (secrets::mask(plugins, &stored.config), Basis::Version(stored.version))
        }
    };
    let mut sent = changes.applied_to(base);
    sent.insert("name".to_owned(), name.to_owned());

    // A secret that is sent again counts as changed, or the audit log would confirm a guess.
    let changed = stored.map(|stored| changed_keys(&secrets::mask(plugins, &stored.config), &sent));
    call.changed_keys.set(changed.unwrap_or_default());

    let ownership = match edit {
        Edit::Transfer(owner) => owner.clone().map(Ownership::of),
        Edit::Create(_) | Edit::Replace | Edit::Patch => ownership_after(call, stored, &sent, edit).await?,
    };
    let config = secrets::restore(plugins, sent, stored.map(|stored| &stored.config)).map_err(Rejection::Invalid)?;
    let review = call.worker.review(config.clone(), ownership.clone()).await?;
    call.exceeded.set(review.exceeds_scope.then_some(Limit::Scope));
    call.authorize_use(&config, ownership.as_ref(), &review.needs).await?;

    call.worker.store(name, &review, basis).await.map_err(|rejection| {
        if matches!(rejection, Rejection::OverShare(_)) {
            call.exceeded.set(Some(Limit::Share));
        }

        let mut failure = secrets::redact_failure(plugins, &config, rejection);
        if !review.problems.is_empty() && ownership.is_some_and(|ownership| ownership.editor.is_some()) {
            failure.message.extend(["\n", EDITORS_LIMIT]);
        }
        failure
    })
}

/// Fails if the request is based on a configuration that has been replaced or deleted since.
fn check_revision(call: &Call<'_>, name: &str, stored: Option<&ConnectorInfo>) -> Result<(), Failure> {
    let Some(expected) = call.arguments.long("revision") else { return Ok(()) };
    let event = match stored {
        Some(stored) if stored.version == expected => return Ok(()),
        Some(_) => "changed",
        None => "deleted",
    };
    Err(Failure::new(409, format_args!("Connector {name} has been {event} since its configuration was read")))
}

fn written(call: &Call<'_>, name: &str, is_new: bool) -> Outcome {
    let info = call.worker.info(name)?;
    let mut body = info_json(call.worker, &info);
    warnings::add_to(&mut body, call.worker.plugins(), &info.config);
    if !is_new {
        return Ok(Response::json(200, JSON, &body));
    }
    Ok(Response::json(201, JSON, &body).with_header("location", format!("/connectors/{}", percent::encode(name))))
}

/// Whether two configurations differ at most in [`TUNING_KEYS`], and not by a new reference.
fn only_tunes(before: &Properties, after: &Properties) -> bool {
    let is_literal = |key: &String| after.get(key).is_none_or(|value| !value.contains("${"));
    let is_plain_signal =
        |key: &String| key.starts_with(SIGNAL_PREFIX) && after.get(key).is_none_or(|signal| only_names_tables(signal));
    let is_tuning = |key: &String| TUNING_KEYS.contains(&key.as_str()) || is_plain_signal(key);
    changed_keys(before, after).iter().all(|key| is_tuning(key) && is_literal(key))
}

/// Whether a signal has no condition. One could reveal the values of a column that the connector excludes.
fn only_names_tables(signal: &str) -> bool {
    let signal: serde_json::Value = serde_json::from_str(signal).unwrap_or_default();
    signal["data"].as_object().is_some_and(|data| data.keys().all(|field| field == "data-collections"))
}

/// Whether the owner's edit approves what another user has changed.
fn approves(edit: &Edit, before: &Properties, after: &Properties) -> bool {
    let changed = changed_keys(before, after);
    if changed.is_empty() {
        // A patch without effect may be the repetition of one that only tunes.
        return matches!(edit, Edit::Replace);
    }
    changed.iter().any(|key| !TUNING_KEYS.contains(&key.as_str()) && !key.starts_with(SIGNAL_PREFIX))
}

/// The keys that were added, removed or given another value.
fn changed_keys(before: &Properties, after: &Properties) -> BTreeSet<String> {
    before.keys().chain(after.keys()).filter(|key| before.get(*key) != after.get(*key)).cloned().collect()
}

/// The user that `User:NAME` or `NAME` stands for. Only the first administrator can name itself as such.
fn named_user(call: &Call<'_>, text: &str) -> Result<Principal, Failure> {
    let user = Principal::parse(text).unwrap_or_else(|| Principal::user(text));
    let is_valid = |name: &str| (1..=USER_BYTES_MAX).contains(&name.len()) && name != "*";
    if !user.name().is_some_and(|name| is_valid(name)) {
        return Err(Failure::bad_request(format_args!("The owner must be one user of 1 to {USER_BYTES_MAX} bytes")));
    }
    Ok(if user.name() == call.caller.principal.name() { call.caller.principal.clone() } else { user })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signal_approves_no_edit_and_only_tunes_if_it_just_names_tables() {
        for (data, is_tuning) in [
            (r#"{"data-collections": ["s.t"]}"#, true),
            (r#"{"data-collections": ["${env:NAME}"]}"#, false),
            (r#"{"data-collections": ["s.t"], "additional-condition": "id = 1"}"#, false),
        ] {
            let before = Properties::new();
            let after = Properties::from([("signal.request.1".to_owned(), format!(r#"{{"data": {data}}}"#))]);
            assert_eq!(only_tunes(&before, &after), is_tuning, "{data}");
            assert!(!approves(&Edit::Patch, &before, &after) && !approves(&Edit::Patch, &after, &before), "{data}");
        }
    }
}
