//! ReportAudit: the audit records of Connect and SQL, which the driver writes to the audit topic.

use highwater_security::acl::reserved::AUDIT_TOPIC;
use highwater_security::acl::{Operation, Resource};
use highwater_wire::{ErrorCode, ReportAuditRequest, ReportAuditResponse};

use crate::event::{AccessEvent, Event};
use crate::gateway::call::Context;

/// The most records of one request.
const RECORDS_MAX: usize = 1024;

/// Handles ReportAudit.
pub(in crate::gateway) fn report(context: &mut Context<'_>, request: ReportAuditRequest) -> ReportAuditResponse {
    ReportAuditResponse { error_code: accept(context, request.records).err().unwrap_or(ErrorCode::None).code() }
}

fn accept(context: &mut Context<'_>, records: Vec<String>) -> Result<(), ErrorCode> {
    context.require(Operation::Write, Resource::topic(AUDIT_TOPIC))?;
    if records.len() > RECORDS_MAX {
        return Err(ErrorCode::InvalidRequest);
    }

    let principal = context.caller.principal().clone();
    context.out.events.push(Event::Access(AccessEvent::Reported { principal, peer: context.caller.peer, records }));
    Ok(())
}
