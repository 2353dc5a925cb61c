//! Text in a file's encoding. It is split in that encoding and decoded afterwards, so positions are bytes of the file.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use highwater_connect_api::{Error, Problem, Result};

const BYTE_ORDER_MARKS: [&[u8]; 3] = [b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"];
/// What follows a word in Windows-1252: the ellipsis, quotes, dashes, the no-break space and trademark signs.
const WORD_ENDINGS: &[u8] = b"\x85\x91\x92\x93\x94\x96\x97\x99\xa0\xab\xae\xb4\xbb";

/// The encoding that the key `encoding` names.
pub(crate) fn encoding(label: &str) -> std::result::Result<&'static Encoding, Problem> {
    Encoding::for_label(label.as_bytes())
        .filter(|found| found.is_ascii_compatible() || [UTF_16LE, UTF_16BE].contains(found))
        .ok_or_else(|| Problem::new("encoding", "must be an encoding such as UTF-8, UTF-16LE or windows-1252"))
}

/// The encoding of one file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Charset {
    encoding: &'static Encoding,
    /// Whether UTF-8 is only the fallback: there is neither a byte order mark nor a configured encoding.
    is_assumed: bool,
}

/// The end of a line or row, in bytes from its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct End {
    /// Before its line break.
    pub(crate) content: usize,
    /// After its line break.
    pub(crate) next: usize,
}

impl Charset {
    /// The encoding of a file that starts with `head`, and the length of its byte order mark. `None` if `head` is too
    /// short to tell.
    pub(crate) fn detect(head: &[u8], given: Option<&'static Encoding>, may_guess: bool) -> Option<(Self, usize)> {
        if let Some((encoding, length)) = Encoding::for_bom(head) {
            return Some((Self { encoding, is_assumed: false }, length));
        }
        if BYTE_ORDER_MARKS.iter().any(|mark| mark.starts_with(head)) {
            return None;
        }
        // In UTF-16, one of the two bytes of an ASCII character is zero.
        let encoding = given.unwrap_or(match head {
            [1..=0x7f, 0, ..] if may_guess => UTF_16LE,
            [0, 1..=0x7f, ..] if may_guess => UTF_16BE,
            _ => UTF_8,
        });
        Some((Self { encoding, is_assumed: given.is_none() && encoding == UTF_8 }, 0))
    }

    /// The bytes of a code unit.
    pub(crate) fn width(self) -> usize {
        if self.encoding.is_ascii_compatible() { 1 } else { 2 }
    }

    /// The code unit at byte `at`. One that does not fit a byte is 0xff, which is no ASCII character either.
    pub(crate) fn unit(self, bytes: &[u8], at: usize) -> Option<u8> {
        if self.width() == 1 {
            return bytes.get(at).copied();
        }
        let pair = [*bytes.get(at)?, *bytes.get(at + 1)?];
        let unit = if self.encoding == UTF_16LE { u16::from_le_bytes(pair) } else { u16::from_be_bytes(pair) };
        Some(u8::try_from(unit).unwrap_or(u8::MAX))
    }

    /// The end of a line that has its LF, CR LF or CR at byte `at`.
    pub(crate) fn break_at(self, bytes: &[u8], at: usize) -> Option<End> {
        let units = match (self.unit(bytes, at)?, self.unit(bytes, at + self.width())) {
            (b'\r', Some(b'\n')) => 2,
            (b'\r' | b'\n', _) => 1,
            _ => return None,
        };
        Some(End { content: at, next: at + units * self.width() })
    }

    /// The end of the first line, if it has a line break.
    pub(crate) fn line_end(self, bytes: &[u8]) -> Option<End> {
        match self.width() {
            1 => self.break_at(bytes, bytes.iter().position(|byte| matches!(byte, b'\r' | b'\n'))?),
            width => (0..bytes.len()).step_by(width).find_map(|at| self.break_at(bytes, at)),
        }
    }

    /// Decodes text, with U+FFFD for what is malformed.
    pub(crate) fn decode_lossy(self, bytes: &[u8]) -> Cow<'_, str> {
        self.encoding.decode_without_bom_handling(bytes).0
    }

    /// Decodes text that must be well-formed.
    pub(crate) fn decode(self, bytes: &[u8]) -> Result<Cow<'_, str>> {
        self.encoding.decode_without_bom_handling_and_without_replacement(bytes).ok_or_else(|| {
            Error::data(format_args!("the text is not valid {}", self.encoding.name()))
                .with_remedy("Set encoding to the encoding of the file.")
        })
    }

    /// Like [`decode`](Self::decode), but undeclared text without any UTF-8 is Windows-1252, as Excel saves it.
    pub(crate) fn decode_spreadsheet(self, bytes: &[u8]) -> Result<Cow<'_, str>> {
        match self.decode(bytes) {
            Err(_) if self.is_assumed && !has_utf8(bytes) => Ok(WINDOWS_1252.decode_without_bom_handling(bytes).0),
            decoded => decoded,
        }
    }
}

/// Whether malformed text has a character that shows it to be damaged UTF-8, which Windows-1252 would garble.
fn has_utf8(bytes: &[u8]) -> bool {
    let mut characters = bytes.utf8_chunks().flat_map(|chunk| chunk.valid().chars());
    characters.any(|character| {
        // The end of a word in Windows-1252, such as `ß“`, can be valid UTF-8 by accident.
        let is_word_end = character.encode_utf8(&mut [0; 4]).bytes().skip(1).all(|byte| WORD_ENDINGS.contains(&byte));
        matches!(character, '\u{80}'..='\u{ff}') || !(character.is_ascii() || is_word_end)
    })
}
