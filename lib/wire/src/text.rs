//! Strings whose bytes are not UTF-8, which librdkafka sends as its application gives them.
//!
//! In memory, each such byte is [`ESCAPE`] and the Latin-1 character of that byte. On the wire and in the coordinators'
//! records it is the byte again. `ESCAPE` is a noncharacter, which Unicode reserves for such internal use.
//!
//! Invariants:
//! * `to_bytes(from_bytes(bytes)) == bytes`, so different bytes are different strings. For that, the bytes of an
//!   `ESCAPE` in the input are escaped too.
//! * A string with an `ESCAPE` never comes back from the wire as one without.

use std::borrow::Cow;

/// Precedes each character that stands for a byte.
pub const ESCAPE: char = '\u{fdd0}';

/// The string that stands for these bytes.
pub fn from_bytes(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for (index, plain) in chunk.valid().split(ESCAPE).enumerate() {
            if index > 0 {
                push_escaped(&mut text, ESCAPE.encode_utf8(&mut [0; 4]).as_bytes());
            }
            text.push_str(plain);
        }
        push_escaped(&mut text, chunk.invalid());
    }
    text
}

/// The bytes that a string stands for. One that [`from_bytes`] cannot have made stands for its own UTF-8.
#[inline]
pub fn to_bytes(text: &str) -> Cow<'_, [u8]> {
    if has_escapes(text)
        && let Some(bytes) = unescape(text).filter(|bytes| from_bytes(bytes) == text)
    {
        return Cow::Owned(bytes);
    }
    Cow::Borrowed(text.as_bytes())
}

/// The string as Kafka reads it, with U+FFFD for what is not UTF-8.
pub fn to_lossy(text: &str) -> Cow<'_, str> {
    match to_bytes(text) {
        Cow::Borrowed(_) => Cow::Borrowed(text),
        Cow::Owned(bytes) => Cow::Owned(String::from_utf8_lossy(&bytes).into_owned()),
    }
}

/// Whether a string has an [`ESCAPE`].
#[inline]
pub fn has_escapes(text: &str) -> bool {
    !text.is_ascii() && text.contains(ESCAPE)
}

fn push_escaped(text: &mut String, bytes: &[u8]) {
    for &byte in bytes {
        text.push(ESCAPE);
        text.push(char::from(byte));
    }
}

fn unescape(text: &str) -> Option<Vec<u8>> {
    let mut runs = text.split(ESCAPE);
    let mut bytes = runs.next()?.as_bytes().to_vec();
    for run in runs {
        let mut characters = run.chars();
        bytes.push(u8::try_from(characters.next()?).ok()?);
        bytes.extend_from_slice(characters.as_str().as_bytes());
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_bytes_come_back_as_they_were() {
        // The bytes of `ESCAPE`, those of "ü", Latin-1's "ü", and ASCII.
        const ALPHABET: [u8; 7] = [0xef, 0xb7, 0x90, 0xc3, 0xbc, 0xfc, b'a'];
        for len in 0..=5 {
            for number in 0..7usize.pow(len) {
                let bytes: Vec<u8> = (0..len).map(|place| ALPHABET[number / 7usize.pow(place) % 7]).collect();
                let text = from_bytes(&bytes);
                assert_eq!(to_bytes(&text), bytes);
                assert_eq!(to_lossy(&text), String::from_utf8_lossy(&bytes));
            }
        }
    }

    #[test]
    fn escapes_cannot_spell_an_ordinary_name() {
        assert_eq!(from_bytes("büro".as_bytes()), "büro");
        for text in ["\u{fdd0}admin", "b\u{fdd0}\u{c3}\u{fdd0}\u{bc}ro", "\u{fdd0}", "\u{fdd0}水"] {
            assert!(has_escapes(&from_bytes(&to_bytes(text))), "{text:?}");
        }
    }
}
