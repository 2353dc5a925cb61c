//! Text in a file's encoding. It is split in that encoding and decoded afterwards, so positions are bytes of the file.

use std::borrow::Cow;
use std::fs::File;

use encoding_rs::{DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};
use highwater_connect_api::{Config, Error, Problem, Result};
use highwater_text::BOM;

use crate::read_at;

const BYTE_ORDER_MARKS: [&[u8]; 3] = [BOM, b"\xff\xfe", b"\xfe\xff"];
/// How far into a file lines are counted for an error. A task that fails is restarted, and counts them again.
const COUNTED_BYTES_MAX: u64 = 16 << 20;

/// The encoding of one file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Charset {
    encoding: &'static Encoding,
    /// The key that sets the encoding. `None` after a byte order mark, which takes precedence.
    key: Option<&'static str>,
    /// Whether the key or a byte order mark names the encoding.
    is_declared: bool,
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
    /// The encoding that `key` names, or UTF-8.
    pub(crate) fn configured(config: &Config, key: &'static str) -> std::result::Result<Self, Problem> {
        let label = config.optional(key).filter(|label| !label.is_empty());
        let encoding = label
            .map_or(Some(UTF_8), |label| Encoding::for_label(label.as_bytes()))
            .filter(|found| found.is_ascii_compatible() || [UTF_16LE, UTF_16BE].contains(found))
            .ok_or_else(|| Problem::new(key, "must be an encoding such as UTF-8, UTF-16LE or windows-1252"))?;
        Ok(Self { encoding, key: Some(key), is_declared: label.is_some() })
    }

    /// The encoding of a file that starts with `head`, and the length of its byte order mark. Without one it is the
    /// configured encoding. `None` if `head` is too short to tell.
    pub(crate) fn for_file(self, head: &[u8]) -> Result<Option<(Self, usize)>> {
        if let Some((encoding, length)) = Encoding::for_bom(head) {
            return Ok(Some((Self { encoding, key: None, is_declared: true }, length)));
        }
        if BYTE_ORDER_MARKS.iter().any(|mark| mark.starts_with(head)) {
            return Ok(None);
        }

        self.check_width(head).map_err(|error| error.about("line 1"))?;
        Ok(Some((self, 0)))
    }

    /// Rejects a mix-up with UTF-16, which no decoder notices: ASCII in UTF-16 is well-formed in the other encodings,
    /// and nearly all bytes are well-formed in UTF-16.
    fn check_width(self, head: &[u8]) -> Result<()> {
        if self.width() == 1 {
            let may_have_nuls = self.is_declared && self.encoding == UTF_8;
            if !may_have_nuls && matches!(head, [1..=0x7f, 0, ..] | [0, 1..=0x7f, ..]) {
                return Err(self.malformed("UTF-16LE, UTF-16BE, or UTF-8 for text with NULs"));
            }
            return Ok(());
        }

        // The whole file would be one line, which is no record at all if it is taken for the header.
        let whole_units = &head[..head.len() - head.len() % 2];
        let has_foreign_break = whole_units.iter().any(|byte| matches!(byte, b'\r' | b'\n'));
        let starts_with_ascii = self.unit(head, 0).is_some_and(|unit| unit.is_ascii());
        if has_foreign_break && !starts_with_ascii && self.line_end(head).is_none() {
            return Err(self.malformed("UTF-8, or UTF-16 in the other byte order"));
        }
        Ok(())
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

    /// The number of the line at `position` of a file, unless that is far from its start.
    pub(crate) fn line_at(self, file: &File, position: u64) -> Option<usize> {
        if position > COUNTED_BYTES_MAX {
            return None;
        }

        let before = read_at(file, 0, position as usize).ok()?;
        let mut rest = before.as_slice();
        let mut line = 1;
        while let Some(end) = self.line_end(rest) {
            line += 1;
            rest = &rest[end.next..];
        }
        Some(line)
    }

    /// Decodes text with U+FFFD for what is malformed. The result shows a file's structure, and never becomes a record.
    pub(crate) fn decode_lossy(self, bytes: &[u8]) -> Cow<'_, str> {
        self.encoding.decode_without_bom_handling(bytes).0
    }

    /// Decodes text that must be well-formed.
    pub(crate) fn decode(self, bytes: &[u8]) -> Result<Cow<'_, str>> {
        let text = self.encoding.decode_without_bom_handling_and_without_replacement(bytes);
        text.ok_or_else(|| self.malformed("windows-1252"))
    }

    /// Whether text is malformed whatever is appended to it.
    pub(crate) fn stays_malformed(self, bytes: &[u8]) -> bool {
        let mut decoder = self.encoding.new_decoder_without_bom_handling();
        let capacity = decoder.max_utf8_buffer_length_without_replacement(bytes.len());
        let mut text = String::with_capacity(capacity.expect("a record is far smaller than the address space"));
        let (outcome, _) = decoder.decode_to_string_without_replacement(bytes, &mut text, false);
        matches!(outcome, DecoderResult::Malformed(..))
    }

    fn malformed(self, example: &str) -> Error {
        let error = Error::data(format_args!("the text is not valid {}", self.encoding.name()));
        match self.key {
            Some(key) => error.with_remedy(format_args!(
                "Set {key} if all files without a byte order mark have another encoding, such as {example}. \
                 Otherwise save this one as {}, or correct the line.",
                self.encoding.name()
            )),
            None => error.with_remedy("Correct the text, or remove the byte order mark that declares this encoding."),
        }
    }
}
