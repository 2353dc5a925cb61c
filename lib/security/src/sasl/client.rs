//! The client's side of SASL authentication.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;

use super::credential::{client_key, token_password};
use super::oauth::SEPARATOR;
use super::scram::{self, ClientFinal, ClientFirst, PLAIN_HEADER, ServerFirst};
use super::{Credential, Hash, Mechanism};
use crate::Secret;

/// The iteration counts that a broker may request. With fewer, an impostor could guess the password cheaply; more would
/// keep the client busy.
const ITERATIONS: RangeInclusive<u32> = 4096..=1_000_000;

/// The credentials that a client authenticates with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// The SASL mechanism.
    pub mechanism: Mechanism,
    /// The user's name, or the id of a delegation token. A bearer token names its user itself.
    pub user: String,
    /// The password, the HMAC of the delegation token in base64, or the bearer token.
    pub secret: Secret,
    /// Whether it is a delegation token.
    pub is_token: bool,
}

/// Why a client aborts authentication.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoginError {
    /// The broker's message is not valid at this step of the mechanism.
    #[error("the broker's response is not valid for the SASL mechanism")]
    Malformed,
    /// The broker asks for too few or too many iterations.
    #[error("the broker asks for {0} iterations")]
    Iterations(u32),
    /// The broker cannot prove that it has the user's credential.
    #[error("the broker cannot prove that it knows the credential")]
    Impostor,
    /// The broker rejects a bearer token as RFC 7628 specifies.
    #[error("the broker rejected the token")]
    TokenRefused,
}

/// An authentication that waits for the broker's next message.
pub struct Attempt(Awaits);

enum Awaits {
    Consent,
    /// The verdict on a bearer token.
    Verdict,
    /// The error that follows the rejection of a bearer token.
    Error,
    Challenge {
        hash: Hash,
        password: Secret,
        nonce: String,
        first: String,
    },
    Signature(String),
}

impl Login {
    /// Credentials from the [options](super::jaas_options) `username`, `password` and `tokenauth`; `None` without the
    /// first two.
    pub fn of_options(mechanism: Mechanism, options: &BTreeMap<String, Secret>) -> Option<Self> {
        Some(Self {
            mechanism,
            user: options.get("username")?.expose().to_owned(),
            secret: options.get("password")?.clone(),
            is_token: options.get("tokenauth").is_some_and(|value| value.expose().eq_ignore_ascii_case("true")),
        })
    }

    /// Credentials from a delegation token.
    pub fn of_token(mechanism: Mechanism, id: &str, hmac: &[u8]) -> Self {
        Self { mechanism, user: id.to_owned(), secret: token_password(hmac), is_token: true }
    }

    /// The first message.
    pub fn begin(&self, nonce: String) -> (Attempt, Vec<u8>) {
        let secret = self.secret.expose();
        let (awaits, message) = match self.mechanism {
            Mechanism::Plain => (Awaits::Consent, format!("\0{}\0{secret}", self.user)),
            Mechanism::OAuthBearer => (Awaits::Verdict, format!("{PLAIN_HEADER}\x01auth=Bearer {secret}\x01\x01")),
            Mechanism::Scram(hash) => {
                let first = ClientFirst { user: self.user.clone(), nonce: &nonce, is_token: self.is_token }.to_text();
                let message = format!("{PLAIN_HEADER}{first}");
                (Awaits::Challenge { hash, password: self.secret.clone(), nonce, first }, message)
            }
        };
        (Attempt(awaits), message.into())
    }
}

impl Attempt {
    /// Takes the broker's message, and returns the next one to send; `None` once authentication is complete.
    ///
    /// # Errors
    /// Authentication failed, and the connection must not be used.
    pub fn step(self, message: &[u8]) -> Result<Option<(Self, Vec<u8>)>, LoginError> {
        let text = str::from_utf8(message).map_err(|_| LoginError::Malformed)?;
        match self.0 {
            Awaits::Consent | Awaits::Verdict if text.is_empty() => Ok(None),
            Awaits::Consent => Err(LoginError::Malformed),
            Awaits::Verdict => Ok(Some((Self(Awaits::Error), SEPARATOR.into()))),
            Awaits::Error => Err(LoginError::TokenRefused),
            Awaits::Signature(expected) if text.split(',').next() == Some(&expected) => Ok(None),
            Awaits::Signature(_) => Err(LoginError::Impostor),
            Awaits::Challenge { hash, password, nonce, first } => {
                let challenge = ServerFirst::parse(text).filter(|challenge| challenge.nonce.starts_with(&nonce));
                let ServerFirst { nonce, salt, iterations } = challenge.ok_or(LoginError::Malformed)?;
                if !ITERATIONS.contains(&iterations) {
                    return Err(LoginError::Iterations(iterations));
                }
                let salted = hash.salted(password.expose().as_bytes(), &salt, iterations);
                let credential = Credential::of_salted(hash, &salted, salt, iterations);
                let proven = ClientFinal::proven_text(&nonce);
                let transcript = format!("{first},{text},{proven}");
                let proof = credential.masked(&transcript, &client_key(hash, &salted));
                let signature = scram::server_final(&credential.server_signature(&transcript));
                Ok(Some((Self(Awaits::Signature(signature)), ClientFinal::text(&proven, &proof).into())))
            }
        }
    }
}

impl fmt::Debug for Attempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Attempt").finish_non_exhaustive()
    }
}
