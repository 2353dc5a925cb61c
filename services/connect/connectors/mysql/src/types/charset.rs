//! The servers' character sets. The suite `connect-mysql-types` compares their characters with the servers' conversion.

use std::borrow::Cow;

use encoding_rs::Encoding;

/// Characters of a web encoding, each with what the server means by the same bytes.
type Corrections = &'static [(char, char)];

const JIS: Corrections = &[
    ('\u{2225}', '\u{2016}'),
    ('\u{ff0d}', '\u{2212}'),
    ('\u{ff3c}', '\u{5c}'),
    ('\u{ff5e}', '\u{301c}'),
    ('\u{ffe0}', '\u{a2}'),
    ('\u{ffe1}', '\u{a3}'),
    ('\u{ffe2}', '\u{ac}'),
];

#[derive(Clone, Copy, Debug)]
pub enum Charset {
    Utf8,
    Utf32,
    Web(&'static Encoding, Corrections),
    /// A single-byte code page of Windows, but with ISO's control characters below 0xA0.
    WithControls(&'static Encoding),
}

impl Charset {
    /// `None` if the character set is not supported.
    pub fn named(name: &str) -> Option<Self> {
        Some(match name {
            "utf8mb4" | "utf8mb3" | "utf8" | "ascii" | "binary" => Self::Utf8,
            "utf32" => Self::Utf32,
            "utf16" | "ucs2" => Self::Web(encoding_rs::UTF_16BE, &[]),
            "utf16le" => Self::Web(encoding_rs::UTF_16LE, &[]),
            "latin1" => Self::Web(encoding_rs::WINDOWS_1252, &[]),
            "latin2" => Self::Web(encoding_rs::ISO_8859_2, &[]),
            "latin5" => Self::WithControls(encoding_rs::WINDOWS_1254),
            "latin7" => Self::Web(encoding_rs::ISO_8859_13, &[]),
            "cp1250" => Self::Web(encoding_rs::WINDOWS_1250, &[]),
            "cp1251" => Self::Web(encoding_rs::WINDOWS_1251, &[]),
            "cp1256" => Self::Web(encoding_rs::WINDOWS_1256, &[]),
            "cp1257" => Self::Web(encoding_rs::WINDOWS_1257, &[]),
            "cp866" => Self::Web(encoding_rs::IBM866, &[('\u{a4}', '\u{b2}'), ('\u{2116}', '\u{207f}')]),
            "koi8r" => Self::Web(encoding_rs::KOI8_R, &[]),
            "koi8u" => Self::Web(
                encoding_rs::KOI8_U,
                &[('\u{40e}', '\u{256c}'), ('\u{45e}', '\u{255d}'), ('\u{2219}', '\u{2022}')],
            ),
            "greek" => Self::Web(encoding_rs::ISO_8859_7, &[('\u{2018}', '\u{2bd}'), ('\u{2019}', '\u{2bc}')]),
            "hebrew" => Self::Web(encoding_rs::ISO_8859_8, &[('\u{af}', '\u{203e}')]),
            "macroman" => Self::Web(encoding_rs::MACINTOSH, &[]),
            "tis620" => Self::WithControls(encoding_rs::WINDOWS_874),
            "gbk" => Self::Web(encoding_rs::GBK, &[]),
            "gb2312" => Self::Web(encoding_rs::GBK, &[('\u{b7}', '\u{30fb}'), ('\u{2014}', '\u{2015}')]),
            "gb18030" => Self::Web(encoding_rs::GB18030, &[]),
            "euckr" => Self::Web(encoding_rs::EUC_KR, &[]),
            "cp932" => Self::Web(encoding_rs::SHIFT_JIS, &[]),
            "sjis" => Self::Web(encoding_rs::SHIFT_JIS, JIS),
            "ujis" => Self::Web(encoding_rs::EUC_JP, JIS),
            _ => return None,
        })
    }

    pub fn canonical_name(name: &str) -> String {
        if name.eq_ignore_ascii_case("utf8") { "utf8mb3".to_owned() } else { name.to_ascii_lowercase() }
    }

    /// The size of the longest character, also in a character set that is not supported.
    pub fn character_bytes_max(name: &str) -> usize {
        match name {
            "utf8mb4" | "utf16" | "utf16le" | "utf32" | "gb18030" => 4,
            "utf8mb3" | "ujis" | "eucjpms" => 3,
            "ucs2" | "big5" | "gbk" | "gb2312" | "euckr" | "cp932" | "sjis" => 2,
            _ => 1,
        }
    }

    /// The text of a statement. What cannot be read becomes U+FFFD, since a string or a comment may have any bytes.
    pub fn decode_statement<'a>(name: &str, bytes: &'a [u8]) -> Cow<'a, str> {
        let ascii = |byte: &u8| if byte.is_ascii() { char::from(*byte) } else { char::REPLACEMENT_CHARACTER };
        match Self::named(name) {
            Some(Self::Utf8) => String::from_utf8_lossy(bytes),
            Some(Self::Web(encoding, corrections)) => {
                corrected(encoding.decode_without_bom_handling(bytes).0, corrections)
            }
            Some(Self::WithControls(encoding)) => {
                with_controls(&encoding.decode_without_bom_handling(bytes).0, bytes).into()
            }
            Some(Self::Utf32) | None => bytes.iter().map(ascii).collect(),
        }
    }

    /// Whether some characters have more than one code, as the NEC and IBM extensions of `cp932` do.
    pub fn has_duplicate_codes(self) -> bool {
        matches!(self, Self::Web(encoding, _) if [encoding_rs::SHIFT_JIS, encoding_rs::EUC_JP].contains(&encoding))
    }

    /// Whether other bytes are the usual code of this text. Of two values with the same text, that holds for at least one.
    pub fn is_duplicate_code(self, bytes: &[u8]) -> bool {
        let Self::Web(encoding, _) = self else { return false };
        let text = encoding.decode_without_bom_handling(bytes).0;

        // The full-width backslash is corrected to ASCII's.
        let ascii_count = |text: &str| text.chars().filter(char::is_ascii).count();
        let gains_ascii = self.decode(bytes.into()).is_some_and(|own| ascii_count(&own) > ascii_count(&text));
        let (usual, _, has_no_usual_code) = encoding.encode(&text);
        // The encoder lacks the three-byte codes of `ujis`, and that alone makes no duplicate.
        gains_ascii || (*usual != *bytes && !(has_no_usual_code && encoding == encoding_rs::EUC_JP))
    }

    /// `None` if the bytes are no text in this character set.
    pub fn decode(self, bytes: Cow<'_, [u8]>) -> Option<String> {
        match self {
            Self::Utf8 => String::from_utf8(bytes.into_owned()).ok(),
            Self::Utf32 => {
                bytes.chunks(4).map(|unit| char::from_u32(u32::from_be_bytes(unit.try_into().ok()?))).collect()
            }
            Self::WithControls(encoding) => {
                Some(with_controls(&encoding.decode_without_bom_handling_and_without_replacement(&bytes)?, &bytes))
            }
            Self::Web(encoding, corrections) => {
                let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes)?;
                Some(corrected(text, corrections).into_owned())
            }
        }
    }
}

fn with_controls(text: &str, bytes: &[u8]) -> String {
    text.chars().zip(bytes).map(|(character, &byte)| if byte < 0xa0 { char::from(byte) } else { character }).collect()
}

fn corrected(text: Cow<'_, str>, corrections: Corrections) -> Cow<'_, str> {
    if corrections.is_empty() {
        return text;
    }
    let correct = |character| corrections.iter().find(|(web, _)| *web == character).map_or(character, |(_, own)| *own);
    text.chars().map(correct).collect()
}
