//! The decoders that a user can choose for keys or values, in the place of the detection of their format.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

/// The bytes that are decoded at once. It is a multiple of 3, so that only the last piece of Base64 has padding.
const PIECE_BYTES: usize = 96 << 10;

/// How bytes become text. Numbers are big-endian, as Kafka's serializers write them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Decoding {
    /// UTF-8, with U+FFFD for what is invalid.
    String,
    Latin1,
    Hex,
    /// Base64.
    Binary,
    Int16,
    Int32,
    Int64,
    Uint32,
    Uint64,
    Float,
    Double,
    Uuid,
}

/// The decoders of a search. `None` detects the format of each record.
#[derive(Clone, Copy, Default, Deserialize)]
pub(super) struct Decodings {
    pub key: Option<Decoding>,
    pub value: Option<Decoding>,
}

/// The bytes do not have the fixed size of their decoder's type.
#[derive(Debug, thiserror::Error)]
#[error("the decoder needs {expected} bytes, not {found}")]
pub(super) struct WrongSize {
    expected: usize,
    found: usize,
}

impl Decoding {
    /// The text of the bytes. It ends with the piece that takes it beyond `bytes_max`.
    pub fn text(self, bytes: &[u8], bytes_max: usize) -> Result<String, WrongSize> {
        let mut text = String::new();
        for piece in self.pieces(bytes) {
            text += &piece?;
            if text.len() > bytes_max {
                break;
            }
        }
        Ok(text)
    }

    /// The text in pieces of a bounded size. There is at least one.
    pub fn pieces(self, bytes: &[u8]) -> impl Iterator<Item = Result<String, WrongSize>> {
        let mut left = Some(bytes);
        std::iter::from_fn(move || {
            let (piece, rest) = left?.split_at(self.piece_end(left?));
            left = (!rest.is_empty()).then_some(rest);
            Some(self.decode(piece).map_err(|expected| WrongSize { expected, found: bytes.len() }))
        })
    }

    fn piece_end(self, bytes: &[u8]) -> usize {
        if self != Self::String || bytes.len() <= PIECE_BYTES {
            return bytes.len().min(PIECE_BYTES);
        }
        let starts_character = |position: &usize| bytes[*position] & 0xc0 != 0x80;
        (PIECE_BYTES - 3..=PIECE_BYTES).rfind(starts_character).unwrap_or(PIECE_BYTES)
    }

    /// The error is the size that the type has.
    fn decode(self, bytes: &[u8]) -> Result<String, usize> {
        Ok(match self {
            Self::String => String::from_utf8_lossy(bytes).into_owned(),
            Self::Latin1 => bytes.iter().copied().map(char::from).collect(),
            Self::Hex => hex::encode(bytes),
            Self::Binary => STANDARD.encode(bytes),
            Self::Int16 => i16::from_be_bytes(sized(bytes)?).to_string(),
            Self::Int32 => i32::from_be_bytes(sized(bytes)?).to_string(),
            Self::Int64 => i64::from_be_bytes(sized(bytes)?).to_string(),
            Self::Uint32 => u32::from_be_bytes(sized(bytes)?).to_string(),
            Self::Uint64 => u64::from_be_bytes(sized(bytes)?).to_string(),
            // Unlike `Display`, `Debug` has an exponent in the place of hundreds of zeros.
            Self::Float => format!("{:?}", f32::from_be_bytes(sized(bytes)?)),
            Self::Double => format!("{:?}", f64::from_be_bytes(sized(bytes)?)),
            Self::Uuid => {
                let uuid: [u8; 16] = sized(bytes)?;
                [0..4, 4..6, 6..8, 8..10, 10..16].map(|group| hex::encode(&uuid[group])).join("-")
            }
        })
    }
}

fn sized<const N: usize>(bytes: &[u8]) -> Result<[u8; N], usize> {
    bytes.try_into().map_err(|_| N)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_decoder_gives_its_text_or_rejects_the_size() {
        let cases: [(Decoding, &[u8], Option<&str>); 12] = [
            (Decoding::String, b"a\xff", Some("a\u{fffd}")),
            (Decoding::Latin1, b"\xfc", Some("ü")),
            (Decoding::Hex, b"\x00\xab", Some("00ab")),
            (Decoding::Int16, b"\xff\xfe", Some("-2")),
            (Decoding::Int32, b"\0\0\x01\0", Some("256")),
            (Decoding::Int32, b"", None),
            (Decoding::Int64, b"\0\0\x01\0", None),
            (Decoding::Uint32, &[0xff; 4], Some("4294967295")),
            (Decoding::Uint64, &[0xff; 8], Some("18446744073709551615")),
            (Decoding::Float, b"\x3f\xc0\0\0", Some("1.5")),
            (Decoding::Double, b"\0\0\0\0\0\0\0\x01", Some("5e-324")),
            (Decoding::Uuid, b"0123456789:;<=>?", Some("30313233-3435-3637-3839-3a3b3c3d3e3f")),
        ];
        for (decoding, bytes, expected) in cases {
            assert_eq!(decoding.text(bytes, usize::MAX).ok().as_deref(), expected, "{decoding:?}");
        }
    }

    #[test]
    fn the_pieces_of_a_long_text_fit_together() {
        let text = format!("a{}", "😀".repeat(PIECE_BYTES));
        assert_eq!(Decoding::String.text(text.as_bytes(), usize::MAX).unwrap(), text);
        assert_eq!(Decoding::Binary.text(text.as_bytes(), usize::MAX).unwrap(), STANDARD.encode(&text));
    }
}
