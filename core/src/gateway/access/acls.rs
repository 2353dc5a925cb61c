//! DescribeAcls, and ExplainAccess, which names the ACL that decides an operation.

use std::net::IpAddr;

use highwater_security::acl::{Acl, Operation, Resource, ResourceType};
use highwater_security::{Flaw, Principal};
use highwater_wire::delete_acls::DeleteAclsFilter;
use highwater_wire::describe_acls::{AclDescription, DescribeAclsResource};
use highwater_wire::{
    DescribeAclsRequest, DescribeAclsResponse, ErrorCode, ExplainAccessRequest, ExplainAccessResponse,
};

use crate::controller::{ApiError, acl_filter};
use crate::event::AccessEvent;
use crate::gateway::call::Context;
use crate::metadata::Flawed;

/// The most ACLs, users and quotas that `cluster health` names.
const LISTED_FLAWS_MAX: usize = 20;

/// The message that accompanies SECURITY_DISABLED.
pub(in crate::gateway) const NO_AUTHORIZER: &str = "this broker has no authorizer: all operations are allowed";

/// Handles DescribeAcls.
pub(in crate::gateway) fn describe_acls(
    context: &mut Context<'_>,
    request: DescribeAclsRequest,
) -> DescribeAclsResponse {
    let resources = matching(context, request);
    let (error_code, error_message) = ApiError::on_wire(resources.as_ref().err());
    DescribeAclsResponse { error_code, error_message, resources: resources.unwrap_or_default(), ..Default::default() }
}

fn matching(context: &mut Context<'_>, request: DescribeAclsRequest) -> Result<Vec<DescribeAclsResource>, ApiError> {
    context.require(Operation::Describe, Resource::CLUSTER)?;
    let authorizer =
        context.image.authorizer().ok_or_else(|| ApiError::new(ErrorCode::SecurityDisabled, NO_AUTHORIZER))?;

    let filter = DeleteAclsFilter {
        resource_type_filter: request.resource_type_filter,
        resource_name_filter: request.resource_name_filter,
        pattern_type_filter: request.pattern_type_filter,
        principal_filter: request.principal_filter,
        host_filter: request.host_filter,
        operation: request.operation,
        permission_type: request.permission_type,
    };
    let filter = acl_filter(&filter)?;
    let found = authorizer.acls.matching(&filter);

    let same_resource =
        |a: &&Acl, b: &&Acl| (a.resource_type, a.pattern_type, &a.name) == (b.resource_type, b.pattern_type, &b.name);
    let describe = |acl: &&Acl| AclDescription {
        principal: acl.principal.to_string(),
        host: acl.host.to_string(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    };
    let resources = found.chunk_by(same_resource).map(|acls| DescribeAclsResource {
        resource_type: acls[0].resource_type.code(),
        resource_name: acls[0].name.to_string(),
        pattern_type: acls[0].pattern_type.code(),
        acls: acls.iter().map(describe).collect(),
    });
    Ok(resources.collect())
}

/// Handles ExplainAccess. It reveals no more than DescribeAcls, and needs the same permission.
pub(in crate::gateway) fn explain(context: &mut Context<'_>, request: &ExplainAccessRequest) -> ExplainAccessResponse {
    match verdict(context, request) {
        Ok((is_allowed, reason)) => ExplainAccessResponse { is_allowed, reason: Some(reason), ..Default::default() },
        Err(error) => ExplainAccessResponse {
            error_code: error.code.code(),
            error_message: Some(error.message),
            ..Default::default()
        },
    }
}

fn verdict(context: &mut Context<'_>, request: &ExplainAccessRequest) -> Result<(bool, String), ApiError> {
    context.require(Operation::Describe, Resource::CLUSTER)?;

    let invalid = |message| ApiError::new(ErrorCode::InvalidRequest, message);
    let principal =
        Principal::parse(&request.principal).ok_or_else(|| invalid("the principal must have the form User:NAME"))?;
    let host: IpAddr = request.host.parse().map_err(|_| invalid("the host must be an IP address"))?;
    let kind = ResourceType::from_code(request.resource_type).ok_or_else(|| invalid("unknown resource type"))?;
    let operation = Operation::from_code(request.operation).filter(|operation| *operation != Operation::All);
    let operation = operation.ok_or_else(|| invalid("the request must name exactly one operation"))?;

    let Some(authorizer) = context.image.authorizer() else { return Ok((true, NO_AUTHORIZER.to_owned())) };
    if principal.name().map(|name| &**name) == authorizer.administrator && !authorizer.is_super_user(&principal) {
        let reason = "the first administrator is a super user when it uses its password or its own delegation token";
        return Ok((true, reason.to_owned()));
    }

    let resource = Resource { kind, name: &request.resource_name };
    let decide = |operation, resource| authorizer.decide(&principal, host.to_canonical(), operation, resource);
    let by_cluster = resource.cluster_alternative(operation).map(|operation| decide(operation, Resource::CLUSTER));
    let own = decide(operation, resource);
    let verdict = by_cluster.filter(|verdict| verdict.is_allowed() && !own.is_allowed()).unwrap_or(own);

    // Only Connect and SQL know the owners.
    let exception = if resource.has_owner() && !verdict.is_allowed() { "; its owner needs no ACL" } else { "" };
    Ok((verdict.is_allowed(), format!("{verdict}{exception}")))
}

/// What `cluster health` says about the ACLs, users and quotas that do not match what their authors meant.
pub(in crate::gateway) fn warnings(context: &Context<'_>) -> Vec<String> {
    let flaws = context.image.access().flaws();
    let unlisted = flaws.len().saturating_sub(LISTED_FLAWS_MAX);

    let warning = |(flawed, flaw): (&Flawed, &Flaw)| match flawed {
        Flawed::Quota { .. } if !context.may(Operation::DescribeConfigs, Resource::CLUSTER) => None,
        Flawed::Quota { .. } | Flawed::Acl(_) | Flawed::User(_) => {
            Some(format!("{} looks like a mistake: {flaw}", AccessEvent::shortened(&flawed.to_string())))
        }
    };
    let more = (unlisted > 0).then(|| format!("{unlisted} more ACLs, users or quotas look like mistakes"));
    flaws.take(LISTED_FLAWS_MAX).filter_map(warning).chain(more).collect()
}
