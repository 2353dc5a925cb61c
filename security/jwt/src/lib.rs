//! Bearer tokens: JSON Web Tokens, signed by a key of a JSON Web Key Set.
//!
//! Only public-key signatures are accepted, with an algorithm that fits the key: a token cannot choose to be verified
//! with a shared secret, or not at all.
//!
//! Sources: RFC 7519, RFC 7517, RFC 8725.

#![cfg_attr(test, allow(clippy::unwrap_used))]

use std::collections::BTreeSet;
use std::fmt;

use highwater_security::Secret;
use highwater_security::sasl::{BearerRules, SigningKeys, TokenError};
use jsonwebtoken::jwk::{AlgorithmParameters, Jwk, PublicKeyUse};
use jsonwebtoken::{DecodingKey, Validation};
use serde_json::{Map, Value};

/// The most keys of a set that are used.
const KEYS_MAX: usize = 100;

/// The public keys of the token issuers.
pub struct KeySet(Vec<(Option<String>, DecodingKey)>);

/// Why a text yields no keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeySetError {
    /// The text is not a key set.
    #[error("it is not a JSON Web Key Set: expected a JSON object with a list \"keys\"")]
    Malformed,
    /// None of its keys can be used.
    #[error("it contains no RSA, EC or Ed25519 signing key")]
    Empty,
}

impl KeySet {
    /// Parses a key set. Keys of other types and for other uses are ignored, since issuers publish those too.
    ///
    /// # Errors
    /// There is no key to use.
    pub fn parse(json: &str) -> Result<Self, KeySetError> {
        let set: Value = serde_json::from_str(json).map_err(|_| KeySetError::Malformed)?;
        let usable = |key: &Value| {
            let jwk: Jwk = serde_json::from_value(key.clone()).ok()?;
            let is_public = !matches!(jwk.algorithm, AlgorithmParameters::OctetKey(_));
            let signs = jwk.common.public_key_use.as_ref().is_none_or(|purpose| *purpose == PublicKeyUse::Signature);
            let key = DecodingKey::from_jwk(&jwk).ok().filter(|_| is_public && signs)?;
            Some((jwk.common.key_id, key))
        };
        let keys = set["keys"].as_array().ok_or(KeySetError::Malformed)?;
        let keys: Vec<_> = keys.iter().filter_map(usable).take(KEYS_MAX).collect();
        if keys.is_empty() { Err(KeySetError::Empty) } else { Ok(Self(keys)) }
    }

    /// The claims of a token that one of the keys has signed.
    fn claims(&self, token: &str) -> Result<Map<String, Value>, TokenError> {
        let header = jsonwebtoken::decode_header(token).map_err(|_| TokenError::Malformed)?;
        let is_meant = |id: &Option<String>| *id == header.kid || header.kid.is_none() && self.0.len() == 1;
        let (_, key) = self.0.iter().find(|(id, _)| is_meant(id)).ok_or(TokenError::UnknownKey)?;
        // The library would validate times against the system clock.
        let mut signature_only = Validation::new(header.alg);
        signature_only.required_spec_claims.clear();
        (signature_only.validate_exp, signature_only.validate_aud) = (false, false);
        Ok(jsonwebtoken::decode(token, key, &signature_only).map_err(|_| TokenError::Signature)?.claims)
    }
}

impl fmt::Debug for KeySet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.iter().map(|(id, _)| id)).finish()
    }
}

impl SigningKeys for KeySet {
    fn check(&self, token: &Secret, rules: &BearerRules, now_ms: i64) -> Result<(String, i64), TokenError> {
        let claims = self.claims(token.expose())?;
        let claim = |name: &str| claims.get(name).ok_or_else(|| TokenError::Lacks(name.to_owned()));
        let require = |name: &str, holds: &dyn Fn(&Value) -> bool| match claim(name)? {
            value if holds(value) => Ok(value),
            value => Err(TokenError::Other { claim: name.to_owned(), value: value.to_string() }),
        };
        require("iss", &|issuer| *issuer == *rules.issuer)?;
        require("aud", &|named| texts(named).any(|audience| rules.audiences.iter().any(|own| own == audience)))?;
        if !rules.scopes.is_empty() {
            require(&rules.scope_claim, &|granted| {
                let granted: BTreeSet<&str> = texts(granted).flat_map(str::split_whitespace).collect();
                rules.scopes.iter().all(|scope| granted.contains(scope.as_str()))
            })?;
        }
        let millis =
            |name: &str| Ok::<_, TokenError>((require(name, &Value::is_number)?.as_f64().unwrap_or(0.0) * 1e3) as i64);
        let skew_ms = i64::try_from(rules.clock_skew.as_millis()).unwrap_or(i64::MAX);
        let expires_ms = millis("exp")?;
        if now_ms >= expires_ms.saturating_add(skew_ms) {
            return Err(TokenError::Expired(now_ms.saturating_sub(expires_ms) / 1000));
        }
        for name in ["nbf", "iat"].into_iter().filter(|name| claims.contains_key(*name)) {
            let wait_ms = millis(name)?.saturating_sub(now_ms);
            if wait_ms > skew_ms {
                return Err(TokenError::Early(wait_ms / 1000));
            }
        }
        let user = require(&rules.user_claim, &Value::is_string)?.as_str().unwrap_or_default();
        Ok((user.to_owned(), expires_ms.saturating_add(skew_ms)))
    }
}

/// A claim that is a string or a list of strings.
fn texts(claim: &Value) -> impl Iterator<Item = &str> {
    claim.as_array().map_or(std::slice::from_ref(claim), Vec::as_slice).iter().filter_map(Value::as_str)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use base64::Engine as _;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;
    use ring::signature::{Ed25519KeyPair, KeyPair as _};
    use serde_json::json;

    use super::*;

    const NOW_S: i64 = 1_800_000_000;

    fn key(seed: u8) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
    }

    /// Checks a token that is valid except for the claims in `changes`, where null removes a claim.
    fn check(header: &Value, signer: u8, changes: &Value) -> Result<(String, i64), TokenError> {
        let mut claims =
            json!({"iss": "issuer", "aud": ["x", "brokers"], "scp": "read kafka", "email": "a@b", "exp": NOW_S + 60});
        let fields = claims.as_object_mut().unwrap();
        fields.extend(changes.as_object().unwrap().clone());
        fields.retain(|_, value| !value.is_null());
        let signed = [header, &claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature = URL_SAFE_NO_PAD.encode(key(signer).sign(signed.as_bytes()));
        let rules = BearerRules {
            issuer: "issuer".into(),
            audiences: vec!["brokers".into()],
            scopes: vec!["kafka".into()],
            scope_claim: "scp".into(),
            user_claim: "email".into(),
            clock_skew: Duration::from_secs(30),
        };
        let public = URL_SAFE_NO_PAD.encode(key(1).public_key());
        let shared = json!({"kty": "oct", "kid": "shared", "k": "c2VjcmV0"});
        let set =
            json!({"keys": [{"kty": "new"}, shared, {"kty": "OKP", "crv": "Ed25519", "kid": "one", "x": public}]});
        KeySet::parse(&set.to_string()).unwrap().check(&format!("{signed}.{signature}").into(), &rules, NOW_S * 1000)
    }

    #[test]
    fn a_token_must_have_the_required_claims() {
        let header = json!({"alg": "EdDSA", "kid": "one"});
        let identity = ("a@b".to_owned(), (NOW_S + 90) * 1000);
        assert_eq!(check(&header, 1, &json!({"aud": "brokers", "scp": ["kafka"], "nbf": NOW_S + 30})), Ok(identity));
        assert!(check(&header, 1, &json!({"exp": NOW_S - 29})).is_ok());
        for (changes, expected) in [
            (json!({"exp": null}), "it has no claim \"exp\""),
            (json!({"exp": "never"}), "its claim \"exp\" is \"never\""),
            (json!({"exp": NOW_S - 30}), "it expired 30 s ago"),
            (json!({"nbf": NOW_S + 31}), "it is valid only in 31 s"),
            (json!({"iss": "other"}), "its claim \"iss\" is \"other\""),
            (json!({"aud": ["x"]}), "its claim \"aud\" is [\"x\"]"),
            (json!({"scp": "kafkaesque"}), "its claim \"scp\" is \"kafkaesque\""),
            (json!({"email": null}), "it has no claim \"email\""),
        ] {
            let Err(error) = check(&header, 1, &changes) else { panic!("{changes} is accepted") };
            assert_eq!(error.to_string(), expected);
        }
    }

    #[test]
    fn a_token_cannot_choose_how_it_is_checked() {
        let rejection = |header: Value, signer| check(&header, signer, &json!({})).unwrap_err();
        assert_eq!(rejection(json!({"alg": "EdDSA", "kid": "one"}), 2), TokenError::Signature);
        assert_eq!(rejection(json!({"alg": "HS256", "kid": "one"}), 1), TokenError::Signature);
        assert_eq!(rejection(json!({"alg": "HS256", "kid": "shared"}), 1), TokenError::UnknownKey);
        assert_eq!(rejection(json!({"alg": "none"}), 1), TokenError::Malformed);
    }
}
