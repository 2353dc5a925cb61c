//! Creates, finds and deletes ACLs. Any broker handles these requests.

use highwater_security::acl::{Acl, Operation, PatternType, Permission, Resource, ResourceType};
use highwater_security::{Flaw, Principal};
use highwater_wire::check_access::{AccessCheck, CheckAccessRequest};
use highwater_wire::create_acls::{AclCreation, CreateAclsRequest};
use highwater_wire::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};
use highwater_wire::{DescribeAclsRequest, ExplainAccessRequest};

/// Creates ACLs.
pub fn create(creations: Vec<AclCreation>) -> CreateAclsRequest {
    CreateAclsRequest { creations }
}

/// Why a new ACL would not match what its author means, if it would not. Brokers store such ACLs.
pub fn flaw_of(creation: &AclCreation) -> Option<Flaw> {
    Flaw::of_acl(&Acl {
        resource_type: ResourceType::from_code(creation.resource_type)?,
        pattern_type: PatternType::from_code(creation.resource_pattern_type)?,
        name: creation.resource_name.as_str().into(),
        principal: creation.principal.as_str().into(),
        host: creation.host.as_str().into(),
        operation: Operation::from_code(creation.operation)?,
        permission: Permission::from_code(creation.permission_type)?,
    })
}

/// Lists the ACLs that match a filter, which are those that [`delete`] would delete.
pub fn describe(filter: DeleteAclsFilter) -> DescribeAclsRequest {
    DescribeAclsRequest {
        resource_type_filter: filter.resource_type_filter,
        resource_name_filter: filter.resource_name_filter,
        pattern_type_filter: filter.pattern_type_filter,
        principal_filter: filter.principal_filter,
        host_filter: filter.host_filter,
        operation: filter.operation,
        permission_type: filter.permission_type,
    }
}

/// Deletes the ACLs that match any of the filters.
pub fn delete(filters: Vec<DeleteAclsFilter>) -> DeleteAclsRequest {
    DeleteAclsRequest { filters }
}

/// Asks whether a principal at a host may perform an operation on a resource, and why. Only Highwater has this API.
pub fn explain(
    principal: &str,
    host: &str,
    operation: Operation,
    resource_type: ResourceType,
    resource_name: &str,
) -> ExplainAccessRequest {
    ExplainAccessRequest {
        principal: principal.to_owned(),
        host: host.to_owned(),
        operation: operation.code(),
        resource_type: resource_type.code(),
        resource_name: resource_name.to_owned(),
    }
}

/// Asks which of some operations a user, or else the sender, may perform. Only Highwater has this API.
pub fn check<'a>(
    user: Option<&Principal>,
    checks: impl IntoIterator<Item = (Operation, Resource<'a>)>,
) -> CheckAccessRequest {
    let checks = checks.into_iter().map(|(operation, resource)| AccessCheck {
        operation: operation.code(),
        resource_type: resource.kind.code(),
        resource_name: resource.name.to_owned(),
    });
    CheckAccessRequest {
        user: user.and_then(Principal::name).map(ToString::to_string),
        is_first_administrator: user.is_some_and(Principal::is_first_administrator),
        checks: checks.collect(),
        forwarded_for: Vec::new(),
    }
}
