//! Users, quotas, and the reason for an authorization decision. The REST proxy has the ACLs.

use std::collections::BTreeMap;

use highwater_rest::Failure;
use highwater_security::Secret;
use highwater_security::acl::{Operation, ResourceType};
use highwater_security::sasl::{Credential, Hash, Mechanism};
use highwater_wire::ExplainAccessRequest;
use highwater_wire::alter_client_quotas::{AlterClientQuotasRequest, OpData, QuotaChange};
use highwater_wire::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use highwater_wire::describe_client_quotas::{DescribeClientQuotasRequest, EntityData};
use highwater_wire::describe_user_scram_credentials::{DescribeUserScramCredentialsRequest, UserName};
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
    let (name, password) = (call.name()?, Secret::from(call.body::<Password>()?.password));
    if password.expose().is_empty() {
        return Err(Failure::new(400, "The password is empty."));
    }
    // Hashing takes milliseconds of this thread, which a caller without permission must not get.
    credentials(call, Some(name)).await?;
    let upsertions = Hash::ALL.map(|hash| {
        let salt: Vec<u8> = (0..3).flat_map(|_| call.host().random().to_be_bytes()).collect();
        let iterations = *Credential::ITERATIONS.start();
        ScramCredentialUpsertion {
            name: name.to_owned(),
            mechanism: hash.code(),
            iterations: iterations.cast_signed(),
            salted_password: hash.salted(password.expose().as_bytes(), &salt, iterations).into(),
            salt: salt.into(),
        }
    });
    alter(call, AlterUserScramCredentialsRequest { upsertions: upsertions.into(), deletions: Vec::new() }).await
}

pub(crate) async fn delete_user(call: &Call) -> Outcome {
    let (name, hashes) = credentials(call, Some(call.name()?))
        .await?
        .pop()
        .ok_or_else(|| Failure::new(404, "There is no such user."))?;
    let deletions = hashes.iter().map(|hash| ScramCredentialDeletion { name: name.clone(), mechanism: hash.code() });
    alter(call, AlterUserScramCredentialsRequest { upsertions: Vec::new(), deletions: deletions.collect() }).await
}

pub(crate) async fn quotas(call: &Call) -> Outcome {
    let response = call.send(DescribeClientQuotasRequest::default()).await?;
    Failure::check(response.error_code, response.error_message.as_deref())?;
    let rows = response.entries.iter().flatten().flat_map(|entry| {
        let entity: BTreeMap<_, _> = entry.entity.iter().map(|it| (&it.entity_type, &it.entity_name)).collect();
        entry.values.iter().map(move |it| json!({"entity": entity, "key": it.key, "value": it.value}))
    });
    ok(&rows.collect::<Value>())
}

pub(crate) async fn set_quota(call: &Call) -> Outcome {
    let Quota { entity, key, value } = call.body()?;
    let entity = entity.into_iter().map(|(entity_type, entity_name)| EntityData { entity_type, entity_name }).collect();
    let ops = vec![OpData { key, value: value.unwrap_or(0.0), remove: value.is_none() }];
    let request = AlterClientQuotasRequest { entries: vec![QuotaChange { entity, ops }], validate_only: false };
    let result = only(call.send(request).await?.entries)?;
    Failure::check(result.error_code, result.error_message.as_deref()).and_then(|()| ok(&()))
}

pub(crate) async fn explain(call: &Call) -> Outcome {
    let Question { principal, host, operation, resource_type, resource_name } = call.body()?;
    let invalid = |reason: String| Failure::new(400, reason);
    let operation = operation.parse::<Operation>().map_err(invalid)?.code();
    let resource_type = resource_type.parse::<ResourceType>().map_err(invalid)?.code();
    let response = call.send(ExplainAccessRequest { principal, host, operation, resource_type, resource_name }).await?;
    Failure::check(response.error_code, response.error_message.as_deref())?;
    ok(&json!({"is_allowed": response.is_allowed, "reason": response.reason}))
}

/// The users that exist: all, or one.
async fn credentials(call: &Call, name: Option<&str>) -> Result<Vec<(String, Vec<Hash>)>, Failure> {
    let users = name.map(|name| vec![UserName { name: name.to_owned() }]);
    let response = call.send(DescribeUserScramCredentialsRequest { users }).await?;
    Failure::check(response.error_code, response.error_message.as_deref())?;
    let found = response.results.into_iter().filter(|it| it.error_code == 0);
    Ok(found
        .map(|it| (it.user, it.credential_infos.iter().filter_map(|it| Hash::from_code(it.mechanism)).collect()))
        .collect())
}

async fn alter(call: &Call, request: AlterUserScramCredentialsRequest) -> Outcome {
    let result = only(call.send(request).await?.results)?;
    Failure::check(result.error_code, result.error_message.as_deref()).and_then(|()| ok(&()))
}
