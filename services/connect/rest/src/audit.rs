//! What the audit log says about a request: every change and every denial, and no value of a configuration.

use highwater_audit::{Interface, Outcome, Record};
use highwater_connect_worker::Ownership;

use crate::call::Call;
use crate::edits;
use crate::routes::Operation;

const CONNECTOR: &str = "Connector";

/// A limit of an owner that a configuration exceeds. The response only calls the configuration invalid.
#[derive(Clone, Copy)]
pub(crate) enum Limit {
    Scope,
    Share,
}

/// The record of a request that got this status, if it needs one. `message` is that of its failure.
pub(crate) fn record(call: &Call<'_>, operation: Operation, status: u16, message: Option<&str>) -> Option<Record> {
    let (outcome, reason) = match call.exceeded.get() {
        // The messages of other failures may quote the configuration.
        _ if status == 403 => (Outcome::Denied, message),
        Some(Limit::Scope) => (Outcome::Denied, Some("it names a file or a secret that is not its owner's")),
        Some(Limit::Share) => (Outcome::Throttled, Some("its owner would exceed connect.owner.tasks.max")),
        None => (Outcome::of_status(status), None),
    };
    if outcome != Outcome::Denied && !operation.is_change() {
        return None;
    }

    let mut record = about(call, operation, outcome);
    // A PUT of a configuration may create the connector.
    if status == 201 {
        record.operation = format!("{:?}", Operation::CreateConnector);
    }

    let is_changed = outcome == Outcome::Succeeded && record.resource_type == CONNECTOR;
    let detail = reason.map(str::to_owned).or_else(|| change_detail(call, is_changed.then_some(&record.resource)?));
    Some(match detail {
        Some(detail) => record.with_detail(detail),
        None => record,
    })
}

/// The record of a request, without details.
pub(crate) fn about(call: &Call<'_>, operation: Operation, outcome: Outcome) -> Record {
    let caller = call.caller;
    let record = Record::new(Interface::Connect, caller.principal, caller.address, format!("{operation:?}"), outcome);

    let created = (operation == Operation::CreateConnector).then(|| edits::created_name(call.body)).flatten();
    match (created.as_deref().or(call.arguments.text("connector")), call.arguments.text("logger")) {
        (Some(name), _) => record.on(CONNECTOR, name),
        (None, Some(name)) => record.on("Logger", name),
        (None, None) => record.on("Workers", &call.worker.settings().group),
    }
}

/// The users of a connector after a change, and the keys that an edit has changed.
fn change_detail(call: &Call<'_>, connector: &str) -> Option<String> {
    let users = match call.worker.info(connector).ok()?.ownership {
        None => "it has no owner".to_owned(),
        Some(Ownership { owner, editor: None, .. }) => format!("its owner is {owner}"),
        Some(Ownership { owner, editor: Some(editor), .. }) => format!("its owner is {owner}, and its editor {editor}"),
    };

    let keys: Vec<String> = call.changed_keys.take().into_iter().collect();
    Some(if keys.is_empty() { users } else { format!("{users}; changed keys: {}", keys.join(", ")) })
}
