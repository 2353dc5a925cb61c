//! The core's events as audit records.

mod durability;
mod spool;

use std::net::IpAddr;

use highwater_audit::{Interface, Outcome, Record};
use highwater_audit_shared::SharedJournal;
use highwater_core::config::CONSOLE_CLIENT_ID;
use highwater_core::event::{AccessEvent, AuthenticationFailure, Change, Requester};
use highwater_core::ids::ShardId;
use highwater_security::Principal;
use highwater_security::acl::reserved::AUDIT_TOPIC;
use highwater_security::sasl::Failure;
use highwater_wire::{ApiKey, ErrorCode};

pub use self::durability::Durability;
pub use self::spool::open_journal;

/// The client id with which a node acts for those who invite and revoke services.
pub const PLATFORM_CLIENT_ID: &str = "platform";

/// A broker's audit log. Its clones are the same log.
#[derive(Clone, Debug)]
pub struct AuditLog {
    /// Takes the records.
    pub journal: SharedJournal,
    /// What a change waits for once it has begun in the journal.
    pub durability: Durability,
}

/// Records an event, if it belongs in the audit log.
pub fn record(journal: &SharedJournal, shard: ShardId, event: &AccessEvent) {
    let record = |mut record: Record| {
        record.shard = Some(shard.0);
        journal.record(record);
    };

    match event {
        AccessEvent::ChangeBegan { call, requester, changes } => {
            let records = changes.iter().map(|change| of_interrupted(requester, change)).collect();
            journal.begin_request((shard.0, *call), records);
        }
        AccessEvent::ChangeEnded { call } => journal.lock().end_request((shard.0, *call)),
        AccessEvent::Changed { requester, changes } => {
            for change in changes {
                record(of_change(requester, change));
            }
        }
        AccessEvent::Refused { requester, operation, resource_type, resource } => {
            let denial = of_request(requester, Outcome::Denied).lacking(operation);
            record(denial.on(resource_type.to_string(), resource));
        }
        AccessEvent::RefusedMore { requester, count } => {
            let mut denials =
                of_request(requester, Outcome::Denied).on("*", "*").with_detail("more parts of a request");
            denials.count = (*count).into();
            record(denials);
        }
        AccessEvent::AuthenticationFailed { listener, peer, principal, reason } => {
            let user = claimed_user(reason).or(principal.name().map(AsRef::as_ref));
            let failure = Record::unauthenticated(Interface::Kafka, user, *peer, reason.to_string());
            record(failure.on("Listener", listener));
        }
        AccessEvent::Reported { principal, peer, records, begun, ended } => {
            for json in records {
                if let Some(record) = accept_report(journal, principal, *peer, json) {
                    journal.queue(record);
                }
            }
            for (id, json) in begun {
                if let Some(record) = accept_report(journal, principal, *peer, json) {
                    journal.lock().begin_attempt(*id, record);
                }
            }
            for id in ended {
                if !journal.lock().end_attempt(*id) {
                    record(ended_elsewhere(principal, *peer, *id));
                }
            }
        }
        AccessEvent::Authenticated { .. } | AccessEvent::Unenforced => {}
    }
}

/// The record that stands for a change if the broker crashes before its outcome is known.
pub fn interrupted(attempt: Record) -> Record {
    let separator = if attempt.detail.is_empty() { "" } else { ": " };
    let detail = format!("the broker crashed during the request{separator}{}", attempt.detail);
    attempt.with_detail(detail)
}

/// The record that keeps another broker from recording a service's attempt as unknown.
fn ended_elsewhere(service: &Principal, peer: IpAddr, attempt: i64) -> Record {
    let mut record = Record::new(Interface::Kafka, service, peer, ApiKey::ReportAudit.name(), Outcome::Succeeded);
    record.ended_attempt = Some(attempt);
    record.on("Topic", AUDIT_TOPIC).with_detail("the end of a change that another broker may be waiting for")
}

/// Parses a service's record, which it has logged itself. It cannot pass one off as a broker's.
fn accept_report(journal: &SharedJournal, service: &Principal, peer: IpAddr, json: &str) -> Option<Record> {
    match Record::from_json(json.as_bytes()) {
        Ok(mut record) if matches!(record.interface, Interface::Connect | Interface::Sql) => {
            record.reported_by = Some(format!("{service} at {peer}"));
            Some(record)
        }
        Ok(_) | Err(_) => {
            let failure = Record::new(Interface::Kafka, service, peer, ApiKey::ReportAudit.name(), Outcome::Failed);
            journal.record(failure.on("Topic", AUDIT_TOPIC).with_detail("not a record of Connect or SQL"));
            None
        }
    }
}

fn of_request(requester: &Requester, outcome: Outcome) -> Record {
    let interface = match requester.agent.as_deref() {
        None => Interface::Kafka,
        Some(CONSOLE_CLIENT_ID) => Interface::Console,
        Some(PLATFORM_CLIENT_ID) => Interface::Http,
        Some(_) => Interface::Rest,
    };
    Record::new(interface, &requester.principal, requester.peer, requester.api.name(), outcome)
}

fn of_change(requester: &Requester, change: &Change) -> Record {
    let detail = match (change.error, change.detail.as_str()) {
        (ErrorCode::None, detail) => detail.to_owned(),
        (error, "") => error.to_string(),
        (error, detail) => format!("{error}: {detail}"),
    };
    of_request(requester, outcome_of(change)).on(change.resource_type, &change.resource).with_detail(detail)
}

fn of_interrupted(requester: &Requester, change: &Change) -> Record {
    let attempt = of_request(requester, Outcome::Unknown).on(change.resource_type, &change.resource);
    interrupted(attempt.with_detail(&change.detail))
}

fn outcome_of(change: &Change) -> Outcome {
    match change.error {
        ErrorCode::None => Outcome::Succeeded,
        ErrorCode::ThrottlingQuotaExceeded => Outcome::Throttled,
        ErrorCode::DelegationTokenOwnerMismatch | ErrorCode::DelegationTokenRequestNotAllowed => Outcome::Denied,
        ErrorCode::PolicyViolation | ErrorCode::InvalidTopicException if change.resource == AUDIT_TOPIC => {
            Outcome::Denied
        }
        // Leadership may have moved after the change was written.
        ErrorCode::RequestTimedOut
        | ErrorCode::NotController
        | ErrorCode::NotCoordinator
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotLeaderOrFollower
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::UnknownServerError => Outcome::Unknown,
        _ => Outcome::Failed,
    }
}

fn claimed_user(reason: &AuthenticationFailure) -> Option<&str> {
    match reason {
        AuthenticationFailure::Unproven(_, failure) => match failure {
            Failure::WrongPassword(user) | Failure::UnknownUser(user) | Failure::Impersonation(user) => Some(user),
            Failure::Malformed | Failure::UnknownToken(_) | Failure::Bearer(_) => None,
        },
        AuthenticationFailure::Deleted(principal)
        | AuthenticationFailure::OtherPrincipal(_, principal)
        | AuthenticationFailure::EscapedName(principal)
        | AuthenticationFailure::NoNode(principal) => principal.name().map(AsRef::as_ref),
        AuthenticationFailure::OutOfTurn(_)
        | AuthenticationFailure::Unfinished
        | AuthenticationFailure::Expired
        | AuthenticationFailure::Mechanism(_)
        | AuthenticationFailure::Unmapped(_) => None,
    }
}
