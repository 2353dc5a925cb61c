//! Bearer tokens: what they must say, and the seam to whoever can read them. JSON Web Tokens are read in a crate of their own, which
//! the broker's core does not depend on.

use std::fmt::Debug;
use std::time::Duration;

use crate::Secret;

/// The keys of those who issue tokens.
pub trait SigningKeys: Debug + Send + Sync {
    /// The user that a token names, and until when it counts, in milliseconds since 1970.
    ///
    /// # Errors
    /// None of the keys has signed it, or it does not say what the rules want.
    fn check(&self, token: &Secret, rules: &BearerRules, now_ms: i64) -> Result<(String, i64), TokenError>;
}

/// What a token must say. The fields are the keys that begin with `sasl.oauthbearer.`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BearerRules {
    /// `expected.issuer`.
    pub issuer: String,
    /// `expected.audience`: one of them is enough.
    pub audiences: Vec<String>,
    /// `required.scope`: all of them.
    pub scopes: Vec<String>,
    /// `scope.claim.name`.
    pub scope_claim: String,
    /// `sub.claim.name`.
    pub user_claim: String,
    /// `clock.skew.seconds`.
    pub clock_skew: Duration,
}

/// Why a token is refused. Only what its issuer has signed is quoted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The broker has no keys yet.
    #[error("the keys of sasl.oauthbearer.jwks.endpoint.url have not been read yet")]
    NoKeys,
    /// It is no signed token.
    #[error("it is no signed JSON Web Token")]
    Malformed,
    /// Its key is not in the set.
    #[error("it names a key that is not in the key set")]
    UnknownKey,
    /// Its signature is wrong.
    #[error("its signature is wrong")]
    Signature,
    /// It lacks a claim.
    #[error("it has no claim {0:?}")]
    Lacks(String),
    /// A claim says something else than it must.
    #[error("its claim {claim:?} is {value}")]
    Other {
        /// Which.
        claim: String,
        /// What, as JSON.
        value: String,
    },
    /// Its time is over.
    #[error("it expired {0} s ago")]
    Expired(i64),
    /// Its time has not come.
    #[error("it is valid only in {0} s")]
    Early(i64),
}
