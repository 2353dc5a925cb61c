//! The keys for encryption at rest.
//!
//! An operator holds *master keys*. Each encrypted topic has its own *data keys*, which are stored only wrapped by a
//! master key. Records are encrypted by a [`Cipher`], derived from a data key for some of a partition's batches.
//!
//! Invariants:
//! * No key has a `Display`, and every `Debug` hides its bytes.
//! * Keys for different purposes are derived under different labels.
//!
//! Sources: RFC 5869 (HKDF), NIST SP 800-38D (AES-GCM), Rogaway and Shrimpton's SIV (a nonce derived from the
//! plaintext).

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, Tag, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Prk};

use crate::HIDDEN;

/// The length of the authentication tag, in bytes.
pub const TAG_LEN: usize = 16;

const KEY_LEN: usize = 32;

/// The most master keys that a node may have at once.
const MASTER_KEYS_MAX: usize = 16;

/// 256 secret bits, from which keys are derived.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Seed(pub [u8; KEY_LEN]);

impl Seed {
    fn derive(&self, label: &str, context: &[&[u8]]) -> Self {
        let info = [&[label.as_bytes(), b"\0"], context].concat();
        let mut derived = Self::default();
        let key = Prk::new_less_safe(HKDF_SHA256, &self.0);
        key.expand(&info, HKDF_SHA256).and_then(|output| output.fill(&mut derived.0)).expect("it is one block");
        derived
    }

    fn front<const N: usize>(&self) -> [u8; N] {
        *self.0.first_chunk().expect("no more is asked for than a key has")
    }
}

impl fmt::Debug for Seed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HIDDEN)
    }
}

/// Identifies a master key without revealing anything about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MasterKeyId(pub u64);

impl fmt::Display for MasterKeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// A key that wraps data keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MasterKey {
    id: MasterKeyId,
    secret: Seed,
}

impl MasterKey {
    fn new(secret: Seed) -> Self {
        Self { id: MasterKeyId(u64::from_be_bytes(secret.derive("master key id", &[]).front())), secret }
    }

    /// The key's id.
    pub fn id(&self) -> MasterKeyId {
        self.id
    }

    /// Wraps a data key for storage. It can be unwrapped only under the same `name`.
    pub fn wrap(&self, name: &[u8], key: &DataKey) -> Vec<u8> {
        let mut secret = key.0.0;
        // A nonce derived from the key repeats only with that key, so wrapping needs no randomness.
        let nonce = self.secret.derive("wrapping nonce", &[&secret, name]).front();
        let tag = self.wrapping().seal(nonce, name, &mut secret);
        [&nonce[..], &secret, &tag].concat()
    }

    /// Unwraps a data key; `None` unless this master key wrapped it under `name`.
    pub fn unwrap(&self, name: &[u8], wrapped: &[u8]) -> Option<DataKey> {
        let (nonce, rest) = wrapped.split_first_chunk()?;
        let (secret, tag) = rest.split_first_chunk()?;
        let mut secret = Seed(*secret);
        self.wrapping().open(*nonce, name, &mut secret.0, tag.try_into().ok()?).then_some(DataKey(secret))
    }

    fn wrapping(&self) -> Cipher {
        Cipher::new(&self.secret.derive("wrapping", &[]))
    }
}

/// The master keys of a node, the preferred one first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MasterKeys(Vec<MasterKey>);

impl MasterKeys {
    /// Reads keys of 32 bytes, in base64 or hexadecimal, with commas or white space between them. `#` begins a comment.
    ///
    /// # Errors
    /// A description of the problem that quotes nothing of the text.
    pub fn parse(text: &str) -> Result<Self, String> {
        let lines = text.lines().map(|line| line.split_once('#').map_or(line, |(before, _)| before));
        let words = lines.flat_map(|line| line.split(|c: char| c == ',' || c == '"' || c.is_whitespace()));
        let mut keys = Vec::new();
        for (word, number) in words.filter(|word| !word.is_empty()).zip(1..) {
            if number > MASTER_KEYS_MAX {
                return Err(format!("holds more than {MASTER_KEYS_MAX} keys"));
            }
            keys.push(MasterKey::new(decode(word).ok_or_else(|| {
                format!(
                    "holds in place {number} something else than {KEY_LEN} bytes in base64 or hexadecimal; \
                     `openssl rand -base64 {KEY_LEN}` makes a key"
                )
            })?));
        }
        if keys.is_empty() { Err("holds no key".to_owned()) } else { Ok(Self(keys)) }
    }

    /// All of them, in order.
    pub fn iter(&self) -> impl Iterator<Item = &MasterKey> {
        self.0.iter()
    }

    /// The key with this id.
    pub fn find(&self, id: MasterKeyId) -> Option<&MasterKey> {
        self.iter().find(|key| key.id == id)
    }
}

fn decode(word: &str) -> Option<Seed> {
    let bytes = if word.len() == 2 * KEY_LEN {
        hex::decode(word).ok()?
    } else {
        STANDARD_NO_PAD.decode(word.trim_end_matches('=').replace('-', "+").replace('_', "/")).ok()?
    };
    bytes.try_into().ok().map(Seed)
}

/// One key of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataKey(Seed);

impl DataKey {
    /// Derives the key of this name from a seed. The seed is never stored.
    pub fn new(seed: &Seed, name: &[u8]) -> Self {
        Self(seed.derive("data key", &[name]))
    }

    /// The cipher for one `context`, independent of that for any other.
    pub fn cipher(&self, context: &[&[u8]]) -> Cipher {
        Cipher::new(&self.0.derive("cipher", context))
    }
}

/// AES-256-GCM under one key.
#[derive(Debug)]
pub struct Cipher(LessSafeKey);

impl Cipher {
    fn new(key: &Seed) -> Self {
        Self(LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key.0).expect("it has 256 bits")))
    }

    /// Encrypts `secret` in place; the tag authenticates it and `public`. A nonce must never be reused for different
    /// bytes.
    pub fn seal(&self, nonce: [u8; NONCE_LEN], public: &[u8], secret: &mut [u8]) -> [u8; TAG_LEN] {
        let tag = self.0.seal_in_place_separate_tag(Nonce::assume_unique_for_key(nonce), Aad::from(public), secret);
        tag.expect("nothing has 64 GiB").as_ref().try_into().expect("that is the length of a tag")
    }

    /// Decrypts `secret` in place. Returns false if authentication fails; `secret` is unusable then.
    #[must_use]
    pub fn open(&self, nonce: [u8; NONCE_LEN], public: &[u8], secret: &mut [u8], tag: [u8; TAG_LEN]) -> bool {
        let nonce = Nonce::assume_unique_for_key(nonce);
        self.0.open_in_place_separate_tag(nonce, Aad::from(public), Tag::from(tag), secret, 0..).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE64: &str = "+//7//v/+//7//v/+//7//v/+//7//v/+//7//v/+/8=";

    fn master(byte: u8) -> MasterKey {
        MasterKey::new(Seed([byte; KEY_LEN]))
    }

    #[test]
    fn keys_are_read_however_people_write_them() {
        let (clean, hexadecimal) = (MasterKeys::parse(BASE64).unwrap(), "fbFF".repeat(16));
        let for_urls = BASE64.replace('+', "-").replace('/', "_").replace('=', "");
        for text in [&hexadecimal, &for_urls, &format!("# of May\r\n  \"{BASE64}\" # new\r\n\r\n")] {
            assert_eq!(MasterKeys::parse(text).as_ref(), Ok(&clean), "{text}");
        }
        let two = MasterKeys::parse(&format!("{}, {BASE64}", "01".repeat(32))).unwrap();
        assert_eq!(two.0, [master(1), clean.0[0].clone()]);
    }

    #[test]
    fn an_invalid_key_is_rejected_and_not_quoted() {
        let many = [BASE64; MASTER_KEYS_MAX + 1].join(",");
        for (text, reason) in [
            ("# none", "no key"),
            ("hunter2", "place 1"),
            (&format!("{BASE64} {}", &BASE64[4..]), "place 2"),
            (&"ü".repeat(32), "place 1"),
            (&many, "more than 16"),
        ] {
            let error = MasterKeys::parse(text).unwrap_err();
            assert!(error.contains(reason) && !error.contains(text), "{error}");
        }
    }

    #[test]
    fn a_key_unwraps_with_its_master_and_its_name_and_only_as_it_was_wrapped() {
        let key = DataKey::new(&Seed([7; KEY_LEN]), b"name");
        let wrapped = master(1).wrap(b"name", &key);
        assert_eq!(master(1).unwrap(b"name", &wrapped), Some(key));
        assert_eq!(master(2).unwrap(b"name", &wrapped), None);
        assert_eq!(master(1).unwrap(b"other", &wrapped), None);
        for at in 0..wrapped.len() {
            let mut changed = wrapped.clone();
            changed[at] ^= 1;
            assert_eq!(master(1).unwrap(b"name", &changed), None, "byte {at}");
            assert_eq!(master(1).unwrap(b"name", &wrapped[..at]), None, "{at} bytes");
        }
    }

    #[test]
    fn debug_output_shows_no_key() {
        let key = DataKey(Seed([123; KEY_LEN]));
        let shown = format!("{:?} {key:?} {:?}", master(123).secret, key.cipher(&[]));
        assert!(!shown.contains("123"), "{shown}");
    }
}
