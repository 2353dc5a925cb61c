//! What a broker stores of a password: enough to verify a proof of it, too little to authenticate with.

use std::fmt;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ring::{digest, hmac, pbkdf2};
use subtle::ConstantTimeEq as _;

use crate::Secret;

/// The hash function of a SCRAM mechanism, with its code in Kafka's protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hash {
    /// Of SCRAM-SHA-256.
    Sha256 = 1,
    /// Of SCRAM-SHA-512.
    Sha512 = 2,
}

impl Hash {
    /// Both.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// Its code.
    pub fn code(self) -> i8 {
        self as i8
    }

    /// The hash with this code.
    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|hash| hash.code() == code)
    }

    /// How many bytes a salted password has.
    pub fn output_bytes(self) -> usize {
        self.of_hmac().digest_algorithm().output_len()
    }

    /// RFC 5802's `SaltedPassword`. Slow on purpose: about a millisecond for 4,096 iterations.
    pub fn salted(self, password: &[u8], salt: &[u8], iterations: u32) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Self::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let mut salted = vec![0; self.output_bytes()];
        let iterations = NonZeroU32::new(iterations).expect("iterations were checked against their range");
        pbkdf2::derive(algorithm, iterations, salt, password, &mut salted);
        salted
    }

    pub(super) fn hmac(self, key: &[u8], message: &[u8]) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.of_hmac(), key), message).as_ref().to_vec()
    }

    fn digest(self, bytes: &[u8]) -> Vec<u8> {
        digest::digest(self.of_hmac().digest_algorithm(), bytes).as_ref().to_vec()
    }

    fn of_hmac(self) -> hmac::Algorithm {
        match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        }
    }
}

/// One user's password, for one hash. The fields are RFC 5802's.
#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    /// Which mechanism it is for.
    pub hash: Hash,
    /// `salt`.
    pub salt: Vec<u8>,
    /// `i`, within [`Self::ITERATIONS`].
    pub iterations: u32,
    /// `StoredKey`.
    pub stored_key: Vec<u8>,
    /// `ServerKey`.
    pub server_key: Vec<u8>,
}

impl Credential {
    /// The iteration counts that a credential may have, as in Kafka. The upper end bounds the cost of a PLAIN
    /// authentication.
    pub const ITERATIONS: RangeInclusive<u32> = 4096..=16_384;

    /// The credential of a password, with the fewest iterations.
    pub fn of_password(hash: Hash, password: &Secret, salt: Vec<u8>) -> Self {
        let iterations = *Self::ITERATIONS.start();
        Self::of_salted(hash, &hash.salted(password.expose().as_bytes(), &salt, iterations), salt, iterations)
    }

    /// The credential of a password that a client has salted.
    pub fn of_salted(hash: Hash, salted: &[u8], salt: Vec<u8>, iterations: u32) -> Self {
        let stored_key = hash.digest(&client_key(hash, salted));
        Self { hash, salt, iterations, stored_key, server_key: hash.hmac(salted, b"Server Key") }
    }

    /// Whether this is the password. Slow.
    pub(super) fn has_password(&self, password: &[u8]) -> bool {
        self.has_client_key(&client_key(self.hash, &self.hash.salted(password, &self.salt, self.iterations)))
    }

    /// Whether `proof` was computed for this transcript with knowledge of the password.
    pub(super) fn is_proven(&self, transcript: &str, proof: &[u8]) -> bool {
        proof.len() == self.hash.output_bytes() && self.has_client_key(&self.masked(transcript, proof))
    }

    /// Turns the client's key into its proof, and the proof back into the key.
    pub(super) fn masked(&self, transcript: &str, bytes: &[u8]) -> Vec<u8> {
        let signature = self.hash.hmac(&self.stored_key, transcript.as_bytes());
        signature.iter().zip(bytes).map(|(mask, byte)| mask ^ byte).collect()
    }

    /// The server signature, which proves to the client that the broker has this credential.
    pub(super) fn server_signature(&self, transcript: &str) -> Vec<u8> {
        self.hash.hmac(&self.server_key, transcript.as_bytes())
    }

    fn has_client_key(&self, key: &[u8]) -> bool {
        self.hash.digest(key).ct_eq(&self.stored_key).into()
    }
}

/// With the keys, passwords can be guessed offline.
impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credential")
            .field("hash", &self.hash)
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}

pub(super) fn client_key(hash: Hash, salted: &[u8]) -> Vec<u8> {
    hash.hmac(salted, b"Client Key")
}

/// The secret of a delegation token. Every broker computes it from its `delegation.token.secret.key`, so the metadata need not hold it.
pub fn token_hmac(key: &Secret, token_id: &str) -> Vec<u8> {
    Hash::Sha512.hmac(key.expose().as_bytes(), token_id.as_bytes())
}

/// Whether these bytes are that secret.
pub fn is_token_hmac(key: &Secret, token_id: &str, bytes: &[u8]) -> bool {
    token_hmac(key, token_id).ct_eq(bytes).into()
}

/// The password of a token's holder: its secret in base64.
pub fn token_password(hmac: &[u8]) -> Secret {
    BASE64.encode(hmac).into()
}
