//! The failures of a client's authentication.

use highwater_security::Principal;
use highwater_security::sasl::Mechanism;
use highwater_wire::ApiKey;

use crate::limits::{LOGIN_REQUESTS_MAX, LOGIN_WAIT_MAX};

/// The reason why authentication or reauthentication failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuthenticationFailure {
    /// The client sent another request before authenticating.
    #[error("the client sent {0} before authenticating; the listener requires SASL")]
    OutOfTurn(ApiKey),
    /// Authentication took too long, or too many requests.
    #[error("the client did not authenticate within {} s and {LOGIN_REQUESTS_MAX} requests", LOGIN_WAIT_MAX.as_secs())]
    Unfinished,
    /// The client did not reauthenticate in time.
    #[error("the SASL session has expired")]
    Expired,
    /// The client's user no longer exists.
    #[error("{0} was deleted")]
    Deleted(Principal),
    /// The requested mechanism is not available.
    #[error("the mechanism {0:?} is not in sasl.enabled.mechanisms, or differs from the one used before")]
    Mechanism(String),
    /// The credentials are invalid.
    #[error("{0}: {1}")]
    Unproven(Mechanism, highwater_security::sasl::Failure),
    /// The client reauthenticated as another principal.
    #[error("the client authenticated as {0} and reauthenticated as {1}")]
    OtherPrincipal(Principal, Principal),
    /// The certificate maps to no principal.
    #[error("ssl.principal.mapping.rules map the certificate {0:?} to no user name")]
    Unmapped(String),
    /// The client presented a user's certificate on the inter-node listener.
    #[error("{0} is not in super.users, which the inter-node listener requires")]
    NoNode(Principal),
    /// The principal could be mistaken for another in an ACL.
    #[error("the name of {0} is not UTF-8, or has the noncharacter U+FDD0")]
    EscapedName(Principal),
}
