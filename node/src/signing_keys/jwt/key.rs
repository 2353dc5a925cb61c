//! One JSON Web Key, and the algorithms that it may verify.
//!
//! Sources: RFC 7517 section 4, RFC 7518 sections 3 and 6, RFC 8037, RFC 9864.

use base64::Engine as _;
use base64::alphabet::URL_SAFE;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use jsonwebtoken::{Algorithm, DecodingKey};
use serde_json::Value;

/// The RFCs forbid padding, but some issuers add it and Kafka accepts it.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &URL_SAFE,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// The supported values of `alg`, with the kind of key that each requires. None uses a shared secret.
const ALGORITHMS: [(&str, Algorithm, Kind); 10] = [
    ("RS256", Algorithm::RS256, Kind::Rsa),
    ("RS384", Algorithm::RS384, Kind::Rsa),
    ("RS512", Algorithm::RS512, Kind::Rsa),
    ("PS256", Algorithm::PS256, Kind::Rsa),
    ("PS384", Algorithm::PS384, Kind::Rsa),
    ("PS512", Algorithm::PS512, Kind::Rsa),
    ("ES256", Algorithm::ES256, Kind::P256),
    ("ES384", Algorithm::ES384, Kind::P384),
    ("EdDSA", Algorithm::EdDSA, Kind::Ed25519),
    ("Ed25519", Algorithm::EdDSA, Kind::Ed25519),
];

/// A public key for signatures.
pub(super) struct Key {
    pub id: Option<String>,
    kind: Kind,
    /// The only algorithm that the issuer uses it with, if the key says so.
    algorithm: Option<Algorithm>,
    public: DecodingKey,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Rsa,
    P256,
    P384,
    Ed25519,
}

impl Key {
    /// `None` for a key that is malformed, of an unsupported kind, or not meant to verify signatures.
    pub fn parse(jwk: &Value) -> Option<Self> {
        let stated = |name: &str| Some(&jwk[name]).filter(|value| !value.is_null());
        let may_verify = |operations: &Value| operations.as_array().is_some_and(|all| all.contains(&"verify".into()));
        if stated("use").is_some_and(|purpose| purpose != "sig") || !stated("key_ops").is_none_or(may_verify) {
            return None;
        }
        let algorithm = match stated("alg") {
            Some(name) => Some(algorithm(name.as_str()?)?),
            None => None,
        };
        let (kind, public) = match (jwk["kty"].as_str()?, jwk["crv"].as_str()) {
            ("RSA", _) => (Kind::Rsa, DecodingKey::from_rsa_raw_components(&number(&jwk["n"])?, &number(&jwk["e"])?)),
            ("EC", Some("P-256")) => (Kind::P256, point(jwk, 32)?),
            ("EC", Some("P-384")) => (Kind::P384, point(jwk, 48)?),
            ("OKP", Some("Ed25519")) => (Kind::Ed25519, DecodingKey::from_ed_der(&decode(jwk["x"].as_str()?)?)),
            _ => return None,
        };
        Some(Self { id: jwk["kid"].as_str().map(str::to_owned), kind, algorithm, public })
    }

    /// Whether a signature of this algorithm may be checked with the key.
    pub fn allows(&self, algorithm: Algorithm) -> bool {
        self.algorithm.is_none_or(|own| own == algorithm)
            && ALGORITHMS.iter().any(|(_, known, kind)| (*known, *kind) == (algorithm, self.kind))
    }

    /// Whether the key has signed `message`. The signature is in base64url.
    pub fn has_signed(&self, message: &str, signature: &str, algorithm: Algorithm) -> bool {
        self.allows(algorithm)
            && jsonwebtoken::crypto::verify(signature, message.as_bytes(), &self.public, algorithm).unwrap_or(false)
    }
}

/// The supported algorithm of this name.
pub(super) fn algorithm(name: &str) -> Option<Algorithm> {
    ALGORITHMS.iter().find(|(known, ..)| *known == name).map(|(_, algorithm, _)| *algorithm)
}

/// Decodes base64url.
pub(super) fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64.decode(text).ok()
}

/// An unsigned number without leading zeros. Issuers written in Java often add a sign byte, or use plain base64.
fn number(value: &Value) -> Option<Vec<u8>> {
    let bytes = decode(&value.as_str()?.replace('+', "-").replace('/', "_"))?;
    Some(bytes.into_iter().skip_while(|byte| *byte == 0).collect())
}

/// A curve point in the uncompressed form of SEC 1, whose coordinates have `len` bytes each.
fn point(jwk: &Value, len: usize) -> Option<DecodingKey> {
    let mut point = vec![4];
    for coordinate in [number(&jwk["x"])?, number(&jwk["y"])?] {
        point.resize(point.len() + len.checked_sub(coordinate.len())?, 0);
        point.extend(coordinate);
    }
    Some(DecodingKey::from_ec_der(&point))
}
