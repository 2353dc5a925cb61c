//! Bearer tokens: JSON Web Tokens, signed by a key of a JSON Web Key Set.
//!
//! Only public-key signatures are accepted, with an algorithm that fits the key: a token cannot choose to be verified
//! with a shared secret, or not at all.
//!
//! Sources: RFC 7515, RFC 7517, RFC 7519, RFC 8725.
//! Deliberately absent: keys or URLs from a token's header (`jwk`, `jku`, `x5c`, `x5u`), and encrypted tokens.

mod key;

use std::collections::BTreeSet;
use std::fmt;

use highwater_security::Secret;
use highwater_security::sasl::{BearerRules, SigningKeys, TokenError};
use serde_json::{Map, Value};

use self::key::Key;

/// The most keys that are tried for one token. Several may fit if it has no `kid`, or if they share one.
const CANDIDATES_MAX: usize = 16;

/// The public keys of the token issuers.
pub struct KeySet(Vec<Key>);

/// A text is not a key set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it is not a JSON Web Key Set: expected a JSON object with a list \"keys\"")]
pub struct MalformedKeySet;

impl KeySet {
    /// Parses a key set. Keys of other types and for other uses are ignored, since issuers publish those too.
    ///
    /// # Errors
    /// The text is not a key set.
    pub fn parse(json: &str) -> Result<Self, MalformedKeySet> {
        let set: Value = serde_json::from_str(json).map_err(|_| MalformedKeySet)?;
        Ok(Self(set["keys"].as_array().ok_or(MalformedKeySet)?.iter().filter_map(Key::parse).collect()))
    }

    /// Whether it has no usable key.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The claims of a token that one of the keys has signed.
    fn claims(&self, token: &str) -> Result<Map<String, Value>, TokenError> {
        let (signed, signature) = token.rsplit_once('.').ok_or(TokenError::Malformed)?;
        let (header, claims) = signed.split_once('.').ok_or(TokenError::Malformed)?;
        let header = object(header)?;
        // No extension is supported, so none may be critical.
        if header.contains_key("crit") {
            return Err(TokenError::Critical);
        }
        let algorithm = header.get("alg").and_then(Value::as_str).and_then(key::algorithm);
        let algorithm = algorithm.ok_or(TokenError::Algorithm)?;
        let id = header.get("kid").filter(|id| !id.is_null());
        let id = id.map(|id| id.as_str().ok_or(TokenError::Malformed)).transpose()?;
        let fits = |key: &&Key| (id.is_none() || key.id.as_deref() == id) && key.allows(algorithm);
        let mut candidates = self.0.iter().filter(fits).take(CANDIDATES_MAX).peekable();
        candidates.peek().ok_or(TokenError::UnknownKey)?;
        let is_signed = candidates.any(|key| key.has_signed(signed, signature, algorithm));
        if is_signed { object(claims) } else { Err(TokenError::Signature) }
    }
}

impl fmt::Debug for KeySet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.iter().map(|key| &key.id)).finish()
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
        if claims.contains_key("nbf") {
            let wait_ms = millis("nbf")?.saturating_sub(now_ms);
            if wait_ms > skew_ms {
                return Err(TokenError::Early(wait_ms / 1000));
            }
        }
        let is_name = |user: &Value| user.as_str().is_some_and(|user| !user.trim().is_empty());
        let user = require(&rules.user_claim, &is_name)?.as_str().unwrap_or_default();
        Ok((user.to_owned(), expires_ms.saturating_add(skew_ms)))
    }
}

/// A JSON object in base64url.
fn object(part: &str) -> Result<Map<String, Value>, TokenError> {
    key::decode(part).and_then(|json| serde_json::from_slice(&json).ok()).ok_or(TokenError::Malformed)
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
    use ring::rand::SystemRandom;
    use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _};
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
        assert!(check(&header, 1, &json!({"exp": NOW_S - 29, "iat": NOW_S + 31})).is_ok());
        for (changes, expected) in [
            (json!({"exp": null}), "it has no claim \"exp\""),
            (json!({"exp": "never"}), "its claim \"exp\" is \"never\""),
            (json!({"exp": NOW_S - 30}), "it expired 30 s ago"),
            (json!({"nbf": NOW_S + 31}), "it is valid only in 31 s"),
            (json!({"iss": "other"}), "its claim \"iss\" is \"other\""),
            (json!({"aud": ["x"]}), "its claim \"aud\" is [\"x\"]"),
            (json!({"scp": "kafkaesque"}), "its claim \"scp\" is \"kafkaesque\""),
            (json!({"email": " "}), "its claim \"email\" is \" \""),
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
        assert_eq!(rejection(json!({"alg": "HS256", "kid": "one"}), 1), TokenError::Algorithm);
        assert_eq!(rejection(json!({"alg": "HS256", "kid": "shared"}), 1), TokenError::Algorithm);
        assert_eq!(rejection(json!({"alg": "none"}), 1), TokenError::Algorithm);
        assert_eq!(rejection(json!({"alg": "ES256", "kid": "one"}), 1), TokenError::UnknownKey);
        assert_eq!(rejection(json!({"alg": "EdDSA", "crit": ["x"], "x": 1}), 1), TokenError::Critical);
    }

    #[test]
    fn a_key_verifies_what_it_is_meant_for_however_its_issuer_encodes_it() {
        let (random, algorithm) = (SystemRandom::new(), &ECDSA_P256_SHA256_FIXED_SIGNING);
        let generate = || EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
        let [signer, other] =
            [(); 2].map(|()| EcdsaKeyPair::from_pkcs8(algorithm, generate().as_ref(), &random).unwrap());
        let jwk = |key: &EcdsaKeyPair, changes: &Value| {
            let [x, y] = [1..33, 33..65].map(|part| URL_SAFE_NO_PAD.encode(&key.public_key().as_ref()[part]));
            let mut jwk = json!({"kty": "EC", "crv": "P-256", "kid": "a", "x": x, "y": y});
            jwk.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
            jwk
        };
        let with_sign_byte =
            base64::engine::general_purpose::STANDARD.encode([&[0, 0], &signer.public_key().as_ref()[1..33]].concat());
        for (header, changes, is_accepted) in [
            (json!({"alg": "ES256", "kid": "a"}), json!({"alg": "ES256", "use": "sig", "key_ops": ["verify"]}), true),
            (json!({"alg": "ES256", "jwk": {"kty": "new"}}), json!({}), true),
            (json!({"alg": "ES256"}), json!({"x": with_sign_byte}), true),
            (json!({"alg": "ES256", "kid": "b"}), json!({}), false),
            (json!({"alg": "ES256"}), json!({"alg": "ES384"}), false),
            (json!({"alg": "ES256"}), json!({"alg": "ECDH-ES"}), false),
            (json!({"alg": "ES256"}), json!({"use": "enc"}), false),
            (json!({"alg": "ES256"}), json!({"key_ops": ["deriveKey"]}), false),
        ] {
            let keys = json!({"keys": [jwk(&other, &json!({})), jwk(&signer, &changes)]});
            let signed = format!("{}.e30", URL_SAFE_NO_PAD.encode(header.to_string()));
            let signature = URL_SAFE_NO_PAD.encode(signer.sign(&random, signed.as_bytes()).unwrap());
            let claims = KeySet::parse(&keys.to_string()).unwrap().claims(&format!("{signed}.{signature}"));
            assert_eq!(claims.is_ok(), is_accepted, "{header} {changes}");
        }
    }
}
