//! The encryption of pieces.
//!
//! Restore points upload compacted topics even if they are not tiered, and Connect keeps passwords in one. With a
//! master key, the pieces of such a log are therefore encrypted with a key that only its restore points have.

use bytes::Bytes;
use highwater_metadata::{Image, Topic};
use highwater_security::encryption::{Cipher, DataKey, Seed};

use super::NONCE;
use crate::manifest::Entry;

/// Whether this node has a master key.
pub fn has_master_key(image: &Image) -> bool {
    image.broker_config().encryption.master_keys.iter().next().is_some()
}

/// Whether a topic's pieces need a key. Those of a tiered or an encrypted topic are stored like its extents.
pub fn needs_key(image: &Image, topic: &Topic) -> bool {
    has_master_key(image) && topic.keys.is_none() && topic.config.tier.is_none()
}

/// The stored form of a piece under a [`LogCopy::piece_key`](super::LogCopy::piece_key).
pub fn encrypt(key: &[u8], piece: &Entry, parts: Vec<Bytes>) -> Vec<Bytes> {
    let Some(cipher) = cipher(key, piece) else { return parts };
    let mut bytes = parts.concat();
    let tag = cipher.seal(NONCE, &[], &mut bytes);
    vec![bytes.into(), Bytes::copy_from_slice(&tag)]
}

/// Decrypts a stored piece; `None` if the object is corrupt.
pub fn decrypt(key: &[u8], piece: &Entry, stored: Bytes) -> Option<Bytes> {
    let Some(cipher) = cipher(key, piece) else { return Some(stored) };
    let (encrypted, tag) = stored.split_last_chunk()?;
    let mut bytes = encrypted.to_vec();
    cipher.open(NONCE, &[], &mut bytes, *tag).then(|| bytes.into())
}

/// Each piece has a cipher of its own, since its object's id has random bits.
fn cipher(key: &[u8], piece: &Entry) -> Option<Cipher> {
    let name = prost::Message::encode_to_vec(&piece.object);
    Some(DataKey::new(&Seed(key.try_into().ok()?), &name).cipher(&[]))
}
