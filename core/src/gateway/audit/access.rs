//! The changes of ACLs, users, quotas and delegation tokens.

use std::fmt::Display;

use highwater_security::acl::{Operation, PatternType, Permission, ResourceType};
use highwater_security::sasl::is_token_hmac;
use highwater_wire::create_acls::AclCreation;
use highwater_wire::describe_client_quotas::EntityData;
use highwater_wire::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse, CreateAclsRequest, CreateAclsResponse, CreateDelegationTokenRequest,
    CreateDelegationTokenResponse, DeleteAclsRequest, DeleteAclsResponse, ErrorCode, ExpireDelegationTokenRequest,
    ExpireDelegationTokenResponse, RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};

use super::changes::{Changes, Codes};
use crate::event::AccessEvent;
use crate::metadata::Image;

const ACL: &str = "Acl";
const TOKEN: &str = "DelegationToken";

pub(super) fn create_acls(request: &CreateAclsRequest, response: &CreateAclsResponse, changes: &mut Changes<'_>) {
    let codes = Codes::new(response.results.iter().map(|row| row.error_code).enumerate());
    for (at, acl) in request.creations.iter().enumerate() {
        add_acl(acl, codes.of(at), changes);
    }
}

/// Lists the ACLs that were deleted, and the filters that have failed.
pub(super) fn delete_acls(request: &DeleteAclsRequest, response: &DeleteAclsResponse, changes: &mut Changes<'_>) {
    for row in response.filter_results.iter().flat_map(|result| &result.matching_acls) {
        let acl = AclCreation {
            resource_type: row.resource_type,
            resource_name: row.resource_name.clone(),
            resource_pattern_type: row.pattern_type,
            principal: row.principal.clone(),
            host: row.host.clone(),
            operation: row.operation,
            permission_type: row.permission_type,
        };
        add_acl(&acl, row.error_code, changes);
    }

    let codes = Codes::new(response.filter_results.iter().map(|row| row.error_code).enumerate());
    for (at, filter) in request.filters.iter().enumerate().filter(|(at, _)| codes.of(*at) != 0) {
        let name = filter.resource_name_filter.as_deref().unwrap_or_default();
        let principal = AccessEvent::shortened(filter.principal_filter.as_deref().unwrap_or("any principal"));
        changes.add(ACL, name, codes.of(at), format_args!("a filter for {principal}"));
    }
}

pub(super) fn alter_users(
    request: &AlterUserScramCredentialsRequest,
    response: &AlterUserScramCredentialsResponse,
    changes: &mut Changes<'_>,
) {
    let codes = Codes::new(response.results.iter().map(|row| (&row.user, row.error_code)));
    let deletions = request.deletions.iter().map(|row| ("delete", &row.name, row.mechanism));
    let upsertions = request.upsertions.iter().map(|row| ("set", &row.name, row.mechanism));

    for (action, user, mechanism) in deletions.chain(upsertions) {
        let mechanism = match mechanism {
            1 => "SCRAM-SHA-256",
            2 => "SCRAM-SHA-512",
            _ => "?",
        };
        changes.add("User", user, codes.of(user), format_args!("{action} {mechanism}"));
    }
}

pub(super) fn alter_quotas(
    request: &AlterClientQuotasRequest,
    response: &AlterClientQuotasResponse,
    changes: &mut Changes<'_>,
) {
    let codes = Codes::new(response.entries.iter().map(|row| (entity_name(&row.entity), row.error_code)));
    for entry in &request.entries {
        let entity = entity_name(&entry.entity);
        let code = codes.of(entity.clone());

        for operation in &entry.ops {
            let key = AccessEvent::shortened(&operation.key);
            let detail =
                if operation.remove { format!("delete {key}") } else { format!("set {key}={}", operation.value) };
            changes.add("Quota", &entity, code, detail);
        }
    }
}

pub(super) fn create_token(
    _: &CreateDelegationTokenRequest,
    response: &CreateDelegationTokenResponse,
    changes: &mut Changes<'_>,
) {
    let owner = AccessEvent::shortened(&response.principal_name);
    let detail = format!("owner={owner}, expiry_ms={}", response.expiry_timestamp_ms);
    changes.add(TOKEN, &response.token_id, response.error_code, detail);
}

pub(super) fn renew_token(
    request: &RenewDelegationTokenRequest,
    response: &RenewDelegationTokenResponse,
    changes: &mut Changes<'_>,
) {
    let id = token_id(changes.image, &request.hmac, response.error_code).unwrap_or_default();
    changes.add(TOKEN, &id, response.error_code, format_args!("period_ms={}", request.renew_period_ms));
}

pub(super) fn expire_token(
    request: &ExpireDelegationTokenRequest,
    response: &ExpireDelegationTokenResponse,
    changes: &mut Changes<'_>,
) {
    let id = token_id(changes.image, &request.hmac, response.error_code).unwrap_or_default();
    changes.add(TOKEN, &id, response.error_code, format_args!("period_ms={}", request.expiry_time_period_ms));
}

/// An ACL is filed under the name that it covers.
fn add_acl(acl: &AclCreation, code: i16, changes: &mut Changes<'_>) {
    let detail = format!(
        "{} {} from {} to {} {} ({})",
        named(Permission::from_code(acl.permission_type)),
        AccessEvent::shortened(&acl.principal),
        AccessEvent::shortened(&acl.host),
        named(Operation::from_code(acl.operation)),
        named(ResourceType::from_code(acl.resource_type)),
        named(PatternType::from_code(acl.resource_pattern_type)),
    );
    changes.add(ACL, &acl.resource_name, code, detail);
}

fn named(known: Option<impl Display>) -> String {
    known.map_or_else(|| "?".to_owned(), |known| known.to_string())
}

/// An entity as `client-id=app,user=alice`.
fn entity_name(entity: &[EntityData]) -> String {
    let part =
        |part: &EntityData| format!("{}={}", part.entity_type, part.entity_name.as_deref().unwrap_or("<default>"));
    let mut parts: Vec<_> = entity.iter().map(part).collect();
    parts.sort();
    parts.join(",")
}

/// Requests name a token by its HMAC, which is its password.
fn token_id(image: &Image, hmac: &[u8], code: i16) -> Option<String> {
    // The search is expensive, and anybody can send a made-up HMAC.
    if code != 0 && code != ErrorCode::DelegationTokenOwnerMismatch.code() {
        return None;
    }

    let key = &image.broker_config().access.tokens.as_ref()?.secret_key;
    let (id, _) = image.access().tokens().find(|(id, _)| is_token_hmac(key, id, hmac))?;
    Some(id.to_string())
}
