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
    let error_code = accept(context, request).err().unwrap_or(ErrorCode::None).code();
    ReportAuditResponse { error_code, node_id: context.config.node_id.0 }
}

fn accept(context: &mut Context<'_>, request: ReportAuditRequest) -> Result<(), ErrorCode> {
    context.require(Operation::Write, Resource::topic(AUDIT_TOPIC))?;
    let ReportAuditRequest { records, begun, ended } = request;
    if records.len().max(begun.len()).max(ended.len()) > RECORDS_MAX {
        return Err(ErrorCode::InvalidRequest);
    }

    let principal = context.caller.principal().clone();
    let begun = begun.into_iter().map(|attempt| (attempt.id, attempt.record)).collect();
    let event = AccessEvent::Reported { principal, peer: context.caller.peer, records, begun, ended };
    context.out.events.push(Event::Access(event));
    Ok(())
}
