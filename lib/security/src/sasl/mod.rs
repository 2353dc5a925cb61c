//! SASL authentication. [`Exchange`] is the broker's side, [`Attempt`] the client's.
//!
//! Invariants:
//! * A client that fails learns nothing from the messages: a user who does not exist has a salt like any other. Only
//!   the operator sees the [`Failure`].
//! * Passwords count byte by byte as they were typed, as in Kafka; nothing is normalized.
//!
//! Sources: RFC 4616 (PLAIN), RFC 5802 and KIP-84 (SCRAM), RFC 7628 and KIP-768 (OAUTHBEARER), KIP-48 (delegation tokens).
//! Deliberately absent: GSSAPI, channel binding, acting in another user's name.

mod bearer;
mod client;
mod credential;
mod jaas;
mod nonces;
mod oauth;
mod scram;
mod server;
#[cfg(test)]
mod tests;

use std::fmt;

pub use self::bearer::{BearerRules, SigningKeys, TokenError};
pub use self::client::{Attempt, Login, LoginError};
pub use self::credential::{Credential, Hash, is_token_hmac, token_hmac, token_password};
pub use self::jaas::jaas_options;
pub use self::nonces::Nonces;
pub use self::server::{Account, Accounts, Check, Exchange, Failure, Identity, Proof, Step};

/// The longest name of a user.
pub const USER_BYTES_MAX: usize = 1024;

/// A SASL mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mechanism {
    /// The user name and password in clear text.
    Plain,
    /// A proof that the client knows the password.
    Scram(Hash),
    /// A token signed by an external issuer.
    OAuthBearer,
}

impl Mechanism {
    /// The names of all of them.
    pub const NAMES: [&str; 4] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"];
    const ALL: [Self; 4] = [Self::Plain, Self::Scram(Hash::Sha256), Self::Scram(Hash::Sha512), Self::OAuthBearer];

    /// The mechanism of this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }

    /// Its name in the protocol and in configurations.
    pub fn name(self) -> &'static str {
        Self::NAMES[Self::ALL.iter().position(|known| *known == self).expect("every mechanism is listed")]
    }
}

impl fmt::Display for Mechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}
