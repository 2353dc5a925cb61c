//! A call as an audit record.
//!
//! Deliberately absent: schemas, metadata and rules, and the error messages that quote them. They may hold secrets.

use highwater_audit::{Interface, Outcome, Record};
use highwater_http::Response;
use highwater_security::acl::Resource;
use serde_json::Value;

use super::Call;
use super::body::Body;

/// A call whose outcome is not known yet.
pub(crate) struct Attempt {
    record: Record,
    is_write: bool,
    /// Whether its records have been prepared for the topic. Registering a known schema has none.
    has_records: bool,
}

impl Attempt {
    pub(crate) fn of(call: &Call) -> Self {
        let caller = &call.caller;
        let operation = format!("{:?}", call.operation);
        let record = Record::new(Interface::Registry, &caller.principal, caller.address, operation, Outcome::Unknown);

        let subject = call.base.resolve(call.arguments.text("subject").unwrap_or_default());
        let schema = call.arguments.text("id").or(call.arguments.text("guid"));
        let mut record = match (schema, call.arguments.text("context")) {
            (Some(schema), _) => record.on("Schema", schema),
            (None, Some(context)) => record.on("Context", context),
            (None, None) if subject.is_global() => record.on("Registry", Resource::CLUSTER.name),
            (None, None) => record.on("Subject", subject.to_string()),
        };
        if call.is_write() {
            record.detail = arguments(call).join(", ");
        }
        Self { record, is_write: call.is_write(), has_records: false }
    }

    /// Notes that its records are about to be appended. The first time, it returns what a crash should leave behind.
    pub(crate) fn begin_change(&mut self) -> Option<Record> {
        let had_records = std::mem::replace(&mut self.has_records, true);
        (!had_records).then(|| self.record.clone())
    }

    /// Whether [`begin_change`](Self::begin_change) was called.
    pub(crate) fn has_begun_change(&self) -> bool {
        self.has_records
    }

    /// The record of a change, a failed change or a denial. A cancelled call has no response.
    pub(crate) fn end(self, response: Option<&Response>) -> Option<Record> {
        let Self { mut record, is_write, has_records } = self;
        record.outcome = match response.map(|response| Outcome::of_status(response.status)) {
            Some(Outcome::Denied) => Outcome::Denied,
            _ if !is_write => return None,
            None | Some(Outcome::Succeeded) if !has_records => return None,
            Some(Outcome::Unknown) if !has_records => Outcome::Failed,
            outcome => outcome.unwrap_or(Outcome::Unknown),
        };

        let body = response.and_then(|response| serde_json::from_slice(&response.body).ok()).unwrap_or(Value::Null);
        if record.outcome == Outcome::Denied {
            // The message names the missing ACL, which may be on a referenced subject.
            return Some(record.with_detail(body["message"].as_str().unwrap_or_default()));
        }

        let results = ["id", "version", "error_code"]
            .into_iter()
            .filter_map(|name| Some(format!("{name}={}", body[name].as_i64()?)));
        let parts: Vec<_> = results.chain([record.detail.clone()]).filter(|part| !part.is_empty()).collect();
        Some(record.with_detail(parts.join(", ")))
    }
}

fn arguments(call: &Call) -> Vec<String> {
    let mut arguments = Vec::from_iter(call.arguments.text("version").map(|version| format!("version={version}")));
    arguments.extend(
        ["permanent", "force", "levelOnly"].into_iter().filter(|flag| call.arguments.flag(flag)).map(str::to_owned),
    );

    match &call.body {
        Body::Mode(mode) => arguments.push(format!("mode={}", mode.name())),
        Body::Config(config) => {
            let fields = serde_json::to_value(config).expect("a configuration has a JSON form");
            for (name, value) in fields.as_object().into_iter().flatten() {
                arguments.push(if value.is_object() { format!("{name}=[hidden]") } else { format!("{name}={value}") });
            }
        }
        Body::None | Body::Schema(_) => {}
    }
    arguments
}
