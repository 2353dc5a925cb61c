//! Keys that are cheap to compare. A search in a layer is mostly comparisons, and a call of `memcmp` for each would
//! cost more than the rest.

use std::cmp::Ordering;
use std::ops::Deref;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// With its length and the tag, a [`Key`] takes 40 bytes.
const INLINE_BYTES: usize = 38;
const WORD_BYTES: usize = 8;

/// Is ordered like its bytes.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Key {
    /// Padded with zeros.
    Inline([u8; INLINE_BYTES], u8),
    Heap(Box<[u8]>),
}

impl Key {
    #[inline]
    pub fn new(bytes: &[u8]) -> Self {
        let mut padded = [0; INLINE_BYTES];
        let Some(used) = padded.get_mut(..bytes.len()) else { return Self::Heap(bytes.into()) };
        used.copy_from_slice(bytes);
        Self::Inline(padded, bytes.len() as u8)
    }

    pub fn heap_bytes(&self) -> usize {
        match self {
            Self::Inline(..) => 0,
            Self::Heap(bytes) => bytes.len(),
        }
    }
}

impl Deref for Key {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Self::Inline(padded, len) => &padded[..usize::from(*len)],
            Self::Heap(bytes) => bytes,
        }
    }
}

impl Ord for Key {
    #[inline(always)]
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            // With fixed lengths, the compiler unrolls the comparison.
            (Self::Inline(one, len), Self::Inline(other, other_len)) => compare(one, other).then(len.cmp(other_len)),
            (Self::Heap(_), _) | (_, Self::Heap(_)) => self[..].cmp(other),
        }
    }
}

impl PartialOrd for Key {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self)
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <&[u8]>::deserialize(deserializer).map(Self::new)
    }
}

/// The order of slices, a word at a time.
#[inline(always)]
pub(super) fn compare(one: &[u8], other: &[u8]) -> Ordering {
    let Some(last) = one.len().min(other.len()).checked_sub(WORD_BYTES) else { return one.iter().cmp(other) };

    let mut at = 0;
    while at < last {
        if word(one, at) != word(other, at) {
            return word(one, at).cmp(&word(other, at));
        }
        at += WORD_BYTES;
    }
    // The last word may overlap the one before, which is equal.
    word(one, last).cmp(&word(other, last)).then(one.len().cmp(&other.len()))
}

#[inline(always)]
fn word(bytes: &[u8], at: usize) -> u64 {
    u64::from_be_bytes(*bytes[at..].first_chunk().expect("both keys have this word"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_ordered_like_their_bytes() {
        let mut samples = Vec::new();
        for len in [0, 1, 7, 8, 9, 16, 31, INLINE_BYTES - 1, INLINE_BYTES, INLINE_BYTES + 1] {
            samples.push(vec![0; len]);
            for at in 0..len {
                let mut bytes = vec![0; len];
                bytes[at] = if len % 2 == 0 { 1 } else { u8::MAX };
                samples.push(bytes);
            }
        }

        for one in &samples {
            for other in &samples {
                assert_eq!(compare(one, other), one.cmp(other), "{one:?} and {other:?}");
                assert_eq!(Key::new(one).cmp(&Key::new(other)), one.cmp(other), "{one:?} and {other:?}");
            }
        }
    }
}
