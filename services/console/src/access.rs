//! Users, quotas, and the reason for an authorization decision. The REST proxy has the ACLs.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client_machine::admin::{acls, quotas, users};
use highwater_rest::Failure;
use highwater_security::acl::{Operation, Resource, ResourceType, reserved};
use highwater_security::sasl::{Hash, Mechanism};
use highwater_security::{Flaw, Secret};
use highwater_wire::AlterUserScramCredentialsRequest;
use highwater_wire::alter_client_quotas::OpData;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::call::{Call, Outcome, ok, only};

#[derive(Deserialize)]
struct Password {
    password: String,
}

#[derive(Deserialize)]
struct Quota {
    /// By type; `None` is the default entity.
    entity: BTreeMap<String, Option<String>>,
    key: String,
    /// `None` removes the quota.
    value: Option<f64>,
}

#[derive(Deserialize)]
struct Question {
    principal: String,
    host: String,
    operation: String,
    resource_type: String,
    resource_name: String,
}

pub(crate) async fn users(call: &Call) -> Outcome {
    let rows = credentials(call, None).await?.into_iter().map(|(name, hashes)| {
        let mechanisms = hashes.into_iter().map(|hash| Mechanism::Scram(hash).to_string());
        json!({"name": name, "mechanisms": mechanisms.collect::<Value>()})
    });
    ok(&rows.collect::<Value>())
}

/// Creates a user for both SCRAM mechanisms, or replaces the password.
pub(crate) async fn set_password(call: &Call) -> Outcome {
    let name = call.name()?;
    let password = Secret::from(call.body::<Password>()?.password);
    if password.expose().is_empty() {
        return Err(Failure::new(400, "The password is empty."));
    }

    if let Some(flaw) = Flaw::of_user(name) {
        return Err(Failure::new(400, format_args!("The name is not valid: {flaw}.")));
    }

    // Hashing takes milliseconds of this thread, which a caller without permission must not get.
    credentials(call, Some(name)).await?;

    let draw_salt = || (0..3).flat_map(|_| call.host().random().to_be_bytes()).collect();
    alter(call, users::set_password(name, &password, draw_salt)).await
}

pub(crate) async fn delete_user(call: &Call) -> Outcome {
    let Some((name, hashes)) = credentials(call, Some(call.name()?)).await?.pop() else {
        return Err(Failure::new(404, "There is no such user."));
    };
    alter(call, users::delete(&name, hashes.iter().map(|hash| hash.code()))).await
}

pub(crate) async fn quotas(call: &Call) -> Outcome {
    let response = call.send(quotas::list()).await?;
    Failure::check(response.error_code, response.error_message.as_deref())?;

    let rows = response.entries.iter().flatten().flat_map(|entry| {
        let entity: BTreeMap<_, _> = entry.entity.iter().map(|part| (&part.entity_type, &part.entity_name)).collect();
        entry.values.iter().map(move |quota| json!({"entity": entity, "key": quota.key, "value": quota.value}))
    });
    ok(&rows.collect::<Value>())
}

pub(crate) async fn set_quota(call: &Call) -> Outcome {
    let Quota { entity, key, value } = call.body()?;
    let name = |kind: &str| entity.get(kind).and_then(Option::as_deref).filter(|_| value.is_some());
    if let Some(flaw) = name("user").and_then(Flaw::of_user).or(name("client-id").and_then(Flaw::of_client_id)) {
        return Err(Failure::new(400, format_args!("The quota would not match: {flaw}.")));
    }

    let ops = vec![OpData { key, value: value.unwrap_or(0.0), remove: value.is_none() }];
    let request = quotas::alter(entity, ops);
    let result = only(call.send(request).await?.entries)?;
    Failure::check(result.error_code, result.error_message.as_deref())?;
    ok(&())
}

pub(crate) async fn explain(call: &Call) -> Outcome {
    let Question { principal, host, operation, resource_type, resource_name } = call.body()?;
    let invalid = |reason: String| Failure::new(400, reason);
    let operation = operation.parse::<Operation>().map_err(invalid)?;
    let resource_type = resource_type.parse::<ResourceType>().map_err(invalid)?;

    let response = call.send(acls::explain(&principal, &host, operation, resource_type, &resource_name)).await?;
    Failure::check(response.error_code, response.error_message.as_deref())?;
    let has_owner = Resource { kind: resource_type, name: &resource_name }.has_owner();
    ok(&json!({"is_allowed": response.is_allowed, "reason": response.reason, "has_owner": has_owner}))
}

/// Whether the caller may perform each operation on a topic, or on the reserved name of a connector or a query.
pub(crate) async fn permissions(call: &Call) -> Outcome {
    let questions: Vec<(String, String)> = call.body()?;
    let mut checks = Vec::new();
    for (operation, name) in &questions {
        let operation = operation.parse::<Operation>().map_err(|reason| Failure::new(400, reason))?;
        checks.push((operation, Resource { kind: ResourceType::Topic, name }));
    }

    let response = call.send(acls::check(None, checks)).await?;
    Failure::check(response.error_code, None)?;
    ok(&response.allowed)
}

/// What the caller may do to at least one connector. Without it, each visit of the first page would be a denied request
/// to Connect for most users.
pub(crate) fn connector_operations(call: &Call) -> Vec<String> {
    let image = call.host().image();
    let caller = &call.request.caller;
    let is_allowed = |on_connector, on_cluster| {
        let Some(authorizer) = image.authorizer() else { return true };
        let allows = |operation, resource| {
            authorizer.decide(&caller.principal, caller.address, operation, resource).is_allowed()
        };
        let names: BTreeSet<_> =
            authorizer.acls.iter().map(|acl| &*acl.name).filter(|name| name.starts_with(reserved::CONNECTOR)).collect();
        allows(on_cluster, Resource::CLUSTER)
            || names.into_iter().any(|name| allows(on_connector, Resource { kind: ResourceType::Topic, name }))
    };

    [(Operation::Describe, Operation::DescribeConfigs), (Operation::Alter, Operation::AlterConfigs)]
        .into_iter()
        .filter(|(on_connector, on_cluster)| is_allowed(*on_connector, *on_cluster))
        .map(|(on_connector, _)| on_connector.to_string())
        .collect()
}

/// The users that exist: all, or one.
async fn credentials(call: &Call, name: Option<&str>) -> Result<Vec<(String, Vec<Hash>)>, Failure> {
    let response = call.send(users::describe(name)).await?;
    Failure::check(response.error_code, response.error_message.as_deref())?;

    let mut found = Vec::new();
    for result in response.results {
        if result.error_code == 0 {
            let hashes = result.credential_infos.iter().filter_map(|credential| Hash::from_code(credential.mechanism));
            found.push((result.user, hashes.collect()));
        }
    }
    Ok(found)
}

async fn alter(call: &Call, request: AlterUserScramCredentialsRequest) -> Outcome {
    let result = only(call.send(request).await?.results)?;
    Failure::check(result.error_code, result.error_message.as_deref())?;
    ok(&())
}
