//! The records that a server adds to the audit log.

use std::net::{IpAddr, Ipv4Addr};

use highwater_audit::{Interface, Outcome, Record};
use highwater_sql_engine::{Action, Error, Owner};
use highwater_sql_syntax::ErrorKind;

use crate::brokers::Identity;

/// For a caller's action. Of all errors only a denial is quoted, since others may have secrets or the values of a row.
pub(crate) fn of_action(caller: &Identity, action: &Action, error: Option<&Error>) -> Record {
    let (outcome, detail) = match error {
        None => (Outcome::Succeeded, action.new_owner.as_ref().map(|user| format!("to {user}"))),
        Some(error) => match error.kind {
            ErrorKind::Denied => (Outcome::Denied, Some(error.message.clone())),
            ErrorKind::Undecided => (Outcome::Unknown, None),
            ErrorKind::Failed | ErrorKind::Unreadable | ErrorKind::Unauthenticated | ErrorKind::OutputClosed => {
                (Outcome::Failed, None)
            }
        },
    };

    let kind = action.kind[..1].to_uppercase() + &action.kind[1..];
    let operation = format!("{}{kind}", action.verb);
    let record =
        Record::new(Interface::Sql, &caller.user.principal, caller.address, operation, outcome).on(kind, &action.name);
    match detail {
        Some(detail) => record.with_detail(detail),
        None => record,
    }
}

/// For what the server does by itself because of an owner's permissions.
pub(crate) fn of_owner(owner: &Owner, operation: &str, outcome: Outcome) -> Record {
    Record::new(Interface::Sql, &owner.principal(), IpAddr::V4(Ipv4Addr::UNSPECIFIED), operation, outcome)
}

/// For a request beyond its caller's share of a pool.
pub(crate) fn of_throttling(caller: &Identity, pool: &str) -> Record {
    Record::throttled(Interface::Sql, &caller.user.principal, caller.address, "Execute", pool)
}
