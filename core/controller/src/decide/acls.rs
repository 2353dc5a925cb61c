//! Creating and deleting ACLs (KIP-140).

use highwater_base::limits::{ACL_FILTERS_MAX, ACLS_MAX};
use highwater_metadata::features::is_upgrade_complete;
use highwater_metadata::record::{AclRecord, Record};
use highwater_security::acl::{Acl, AclFilter, NameMatch, Operation, PatternType, Permission, ResourceType};
use highwater_wire::create_acls::{AclCreation, AclCreationResult};
use highwater_wire::delete_acls::{DeleteAclsFilter, DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use highwater_wire::{CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse, ErrorCode};

use super::draft::Draft;
use super::features::check_limit;
use crate::error::ApiError;

/// Decides a CreateAcls request. Each ACL succeeds or fails independently. Creating an existing ACL succeeds.
pub(super) fn decide_create(draft: &mut Draft, request: &CreateAclsRequest) -> CreateAclsResponse {
    let results = request.creations.iter().map(|creation| created(create(draft, creation).err().as_ref()));
    CreateAclsResponse { results: results.collect(), ..Default::default() }
}

/// Rejects every ACL of a CreateAcls request with the same error.
pub(super) fn reject_create(request: &CreateAclsRequest, error: &ApiError) -> CreateAclsResponse {
    CreateAclsResponse { results: vec![created(Some(error)); request.creations.len()], ..Default::default() }
}

/// Decides a DeleteAcls request. An ACL that matches several filters is listed under each of them.
pub(super) fn decide_delete(draft: &mut Draft, request: &DeleteAclsRequest) -> DeleteAclsResponse {
    if request.filters.len() > ACL_FILTERS_MAX {
        return reject_delete(request, &invalid(format!("a request may have at most {ACL_FILTERS_MAX} filters")));
    }

    let before = draft.image().access().acls().clone();
    let mut remaining = ACLS_MAX;
    let filter_results = request.filters.iter().map(|filter| {
        let matching = acl_filter(filter).map(|filter| before.matching(&filter));
        let matching = matching.and_then(|matching| {
            remaining = remaining
                .checked_sub(matching.len())
                .ok_or_else(|| invalid("the filters match too many ACLs in total; split the request"))?;
            Ok(matching)
        });

        for acl in matching.iter().flatten() {
            if draft.image().access().acls().contains(acl) {
                draft.push(Record::Acl(AclRecord::new(acl, false)));
            }
        }
        deleted(matching.as_deref())
    });

    DeleteAclsResponse { filter_results: filter_results.collect(), ..Default::default() }
}

/// Rejects every filter of a DeleteAcls request with the same error.
pub(super) fn reject_delete(request: &DeleteAclsRequest, error: &ApiError) -> DeleteAclsResponse {
    DeleteAclsResponse { filter_results: vec![deleted(Err(error)); request.filters.len()], ..Default::default() }
}

/// Parses an ACL filter.
///
/// # Errors
/// One of its codes is unknown.
pub fn acl_filter(filter: &DeleteAclsFilter) -> Result<AclFilter<'_>, ApiError> {
    fn any_or<T>(code: i8, from_code: fn(i8) -> Option<T>) -> Result<Option<T>, ApiError> {
        if code == AclFilter::ANY { Ok(None) } else { known(code, from_code).map(Some) }
    }
    Ok(AclFilter {
        resource_type: any_or(filter.resource_type_filter, ResourceType::from_code)?,
        name: filter.resource_name_filter.as_deref(),
        name_match: known(filter.pattern_type_filter, NameMatch::from_code)?,
        principal: filter.principal_filter.as_deref(),
        host: filter.host_filter.as_deref(),
        operation: any_or(filter.operation, Operation::from_code)?,
        permission: any_or(filter.permission_type, Permission::from_code)?,
    })
}

fn create(draft: &mut Draft, creation: &AclCreation) -> Result<(), ApiError> {
    let acl = Acl {
        resource_type: known(creation.resource_type, ResourceType::from_code)?,
        pattern_type: known(creation.resource_pattern_type, PatternType::from_code)?,
        name: creation.resource_name.as_str().into(),
        principal: creation.principal.as_str().into(),
        host: creation.host.as_str().into(),
        operation: known(creation.operation, Operation::from_code)?,
        permission: known(creation.permission_type, Permission::from_code)?,
    };
    acl.check().map_err(|error| invalid(error.to_string()))?;
    if acl.has_subnet() && !is_upgrade_complete(draft.image()) {
        let message = "brokers of the previous version ignore an ACL on a subnet; first upgrade all nodes";
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
    }

    let acls = draft.image().access().acls();
    if !acls.contains(&acl) {
        check_limit("ACLs", acls.count(), 1, ACLS_MAX)?;
        draft.push(Record::Acl(AclRecord::new(&acl, true)));
    }
    Ok(())
}

fn known<T>(code: i8, from_code: fn(i8) -> Option<T>) -> Result<T, ApiError> {
    from_code(code)
        .ok_or_else(|| invalid(format!("invalid resource type, pattern type, operation or permission: {code}")))
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

fn created(error: Option<&ApiError>) -> AclCreationResult {
    let (error_code, error_message) = ApiError::on_wire(error);
    AclCreationResult { error_code, error_message }
}

fn deleted(matching: Result<&[&Acl], &ApiError>) -> DeleteAclsFilterResult {
    let (error_code, error_message) = ApiError::on_wire(matching.err());
    let matching_acls = matching.unwrap_or_default().iter().map(|acl| DeleteAclsMatchingAcl {
        resource_type: acl.resource_type.code(),
        resource_name: acl.name.to_string(),
        pattern_type: acl.pattern_type.code(),
        principal: acl.principal.to_string(),
        host: acl.host.to_string(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
        ..Default::default()
    });
    DeleteAclsFilterResult { error_code, error_message, matching_acls: matching_acls.collect() }
}
