//! The client's side of SASL authentication on one connection.
//!
//! Sources: KIP-152, KIP-368.

use std::time::Duration;

use highwater_security::sasl::{Attempt, Login, LoginError, Nonces};
use highwater_wire::{AnyRequest, DecodeError, ErrorCode, SaslAuthenticateRequest, SaslHandshakeRequest};

use super::answer::Answer;
use super::error_of;

/// The reason why authentication failed. Not retriable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum AuthenticationFailure {
    #[error("the listener does not use SASL: security.protocol should be PLAINTEXT or SSL")]
    NoSasl,
    #[error("the listener's mechanisms are {0}")]
    Mechanism(String),
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Broker(#[from] LoginError),
    #[error("malformed response: {0}")]
    Malformed(#[from] DecodeError),
}

/// An authentication that waits for a response.
#[derive(Debug)]
pub(super) enum Authentication {
    Handshake,
    Exchange(Attempt),
}

/// The step that follows a response.
pub(super) enum Next {
    Send(Authentication, Box<AnyRequest>),
    /// Authentication succeeded. If there is a session lifetime, the connection must reauthenticate within it.
    In(Option<Duration>),
}

impl Authentication {
    pub fn begin(login: &Login) -> Next {
        Next::Send(Self::Handshake, Box::new(SaslHandshakeRequest { mechanism: login.mechanism.to_string() }.into()))
    }

    pub fn step(self, login: &Login, nonces: &mut Nonces, answer: &Answer) -> Result<Next, AuthenticationFailure> {
        let send = |(attempt, message): (Attempt, Vec<u8>)| {
            Next::Send(Self::Exchange(attempt), Box::new(SaslAuthenticateRequest { auth_bytes: message.into() }.into()))
        };
        let Self::Exchange(attempt) = self else {
            let response = answer.decode::<SaslHandshakeRequest>()?;
            return match error_of(response.error_code) {
                None => Ok(send(login.begin(nonces.draw()))),
                Some(ErrorCode::IllegalSaslState) => Err(AuthenticationFailure::NoSasl),
                Some(_) => Err(AuthenticationFailure::Mechanism(response.mechanisms.join(", "))),
            };
        };
        let response = answer.decode::<SaslAuthenticateRequest>()?;
        if let Some(code) = error_of(response.error_code) {
            return Err(AuthenticationFailure::Refused(response.error_message.unwrap_or_else(|| code.to_string())));
        }
        let lifetime = u64::try_from(response.session_lifetime_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
        Ok(attempt.step(&response.auth_bytes)?.map_or(Next::In(lifetime), send))
    }
}
