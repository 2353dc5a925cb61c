//! Counts requests and failed authentications towards the [usage](crate::usage) of their clients.

use highwater_security::sasl::Failure;
use highwater_wire::ApiKey;

use super::call::Caller;
use crate::event::AuthenticationFailure;
use crate::outbox::{Part, Reply};
use crate::usage::{UNKNOWN_USER, Usage, UsageTable};

impl UsageTable {
    /// The row of a request's sender. Nodes have none.
    pub(super) fn row_of(&mut self, caller: &Caller) -> Option<&mut Usage> {
        Some(self.row(caller.principal().name()?, caller.client_id.as_deref().unwrap_or_default()))
    }

    /// Counts a complete request.
    pub(super) fn note_request(&mut self, caller: &Caller, reply: Option<&Reply>) {
        // These come before authentication, and would list every client a second time as anonymous.
        if matches!(caller.api, ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate) {
            return;
        }
        let Some(usage) = self.row_of(caller) else { return };
        usage.requests += 1;
        usage.bytes_in += caller.request_bytes as u64;

        let Some(reply) = reply else { return };
        usage.bytes_out += reply.parts.iter().map(Part::len).sum::<u64>();
        if reply.error_code != 0 {
            *usage.errors.entry(reply.error_code).or_default() += 1;
        }
    }

    /// Counts a failed authentication. The end of a session is none.
    pub(super) fn note_failed_login(&mut self, client_id: &str, failure: &AuthenticationFailure) {
        let user = match failure {
            AuthenticationFailure::Expired | AuthenticationFailure::Deleted(_) => return,
            AuthenticationFailure::Unproven(_, Failure::WrongPassword(user)) => user,
            AuthenticationFailure::Unproven(..)
            | AuthenticationFailure::OutOfTurn(_)
            | AuthenticationFailure::Unfinished
            | AuthenticationFailure::Mechanism(_)
            | AuthenticationFailure::OtherPrincipal(..)
            | AuthenticationFailure::Unmapped(_)
            | AuthenticationFailure::NoNode(_)
            | AuthenticationFailure::EscapedName(_) => UNKNOWN_USER,
        };
        self.row(user, client_id).failed_logins += 1;
    }
}
