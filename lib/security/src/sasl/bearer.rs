//! Bearer tokens: their required claims, and the trait that verifies them. JSON Web Tokens are parsed in a separate
//! crate, which the broker's core does not depend on.

use std::fmt::Debug;
use std::time::Duration;

use crate::Secret;

/// The keys of the token issuers.
pub trait SigningKeys: Debug + Send + Sync {
    /// The user that a token names, and its expiry in milliseconds since 1970.
    ///
    /// # Errors
    /// None of the keys signed the token, or its claims do not satisfy the [`BearerRules`].
    fn check(&self, token: &Secret, rules: &BearerRules, now_ms: i64) -> Result<(String, i64), TokenError>;
}

/// The claims that a token must have. The fields are the keys that begin with `sasl.oauthbearer.`.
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

/// Why a token is rejected. Only content signed by its issuer is quoted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The broker has no keys yet.
    #[error("the keys of sasl.oauthbearer.jwks.endpoint.url have not been read yet")]
    NoKeys,
    /// It is not a signed token.
    #[error("it is not a signed JSON Web Token")]
    Malformed,
    /// It is unsigned, or its algorithm is not supported.
    #[error("its algorithm is none of RS256 to RS512, PS256 to PS512, ES256, ES384 and EdDSA")]
    Algorithm,
    /// Its header requires an extension.
    #[error("its header has critical extensions (crit), and none is supported")]
    Critical,
    /// Its key is not in the set.
    #[error("the key set has no signing key for its kid and algorithm")]
    UnknownKey,
    /// Its signature is wrong.
    #[error("its signature is wrong")]
    Signature,
    /// It lacks a claim.
    #[error("it has no claim {0:?}")]
    Lacks(String),
    /// A claim has the wrong value.
    #[error("its claim {claim:?} is {value}")]
    Other {
        /// The claim's name.
        claim: String,
        /// Its value, as JSON.
        value: String,
    },
    /// It has expired.
    #[error("it expired {0} s ago")]
    Expired(i64),
    /// It is not valid yet.
    #[error("it is valid only in {0} s")]
    Early(i64),
}
