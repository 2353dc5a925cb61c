//! Reads text files as editors save them: with a byte-order mark, in UTF-16, with CRLF or CR line endings.
//!
//! A file with a byte-order mark is decoded accordingly. Any other file must be UTF-8, since a code page could only be
//! guessed; the error names the line and the remedy.

use std::io::{self, Read as _};
use std::path::Path;

/// The UTF-8 byte-order mark.
pub const UTF8_MARK: &[u8] = b"\xEF\xBB\xBF";
const UTF16_LITTLE_MARK: &[u8] = b"\xFF\xFE";
const UTF16_BIG_MARK: &[u8] = b"\xFE\xFF";

/// Why a file is not read as text.
#[derive(Debug, thiserror::Error)]
pub enum TextError {
    /// The operating system failed, or the file is too large.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// A line is not valid UTF-8.
    #[error("line {line} is not UTF-8: save the file as UTF-8 (it may be in a Windows code page)")]
    OtherEncoding {
        /// The line number, from 1.
        line: usize,
    },
    /// The file has a UTF-16 byte-order mark but is not valid UTF-16.
    #[error("the file has a UTF-16 byte-order mark but is not valid UTF-16: save the file as UTF-8")]
    BrokenUtf16,
}

/// Reads a file of at most `bytes_max` bytes.
///
/// # Errors
/// The file is larger, unreadable, or in an unknown encoding.
pub fn read(path: &Path, bytes_max: u64) -> Result<String, TextError> {
    read_from(std::fs::File::open(path)?, bytes_max)
}

/// The same, where `-` is standard input. That may be a socket, which `/dev/stdin` cannot open.
///
/// # Errors
/// As [`read`].
pub fn read_or_stdin(path: &Path, bytes_max: u64) -> Result<String, TextError> {
    if path == Path::new("-") { read_from(io::stdin(), bytes_max) } else { read(path, bytes_max) }
}

fn read_from(source: impl io::Read, bytes_max: u64) -> Result<String, TextError> {
    let mut bytes = Vec::new();
    source.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        return Err(
            io::Error::new(io::ErrorKind::FileTooLarge, format!("the file is larger than {bytes_max} bytes")).into()
        );
    }
    decode(&bytes)
}

/// Whether these first bytes of a file are the mark of UTF-16.
pub fn is_utf16(beginning: &[u8]) -> bool {
    beginning.starts_with(UTF16_LITTLE_MARK) || beginning.starts_with(UTF16_BIG_MARK)
}

fn decode(bytes: &[u8]) -> Result<String, TextError> {
    if let Some(rest) = bytes.strip_prefix(UTF16_LITTLE_MARK) {
        return decode_utf16(rest, u16::from_le_bytes);
    }
    if let Some(rest) = bytes.strip_prefix(UTF16_BIG_MARK) {
        return decode_utf16(rest, u16::from_be_bytes);
    }
    let bytes = bytes.strip_prefix(UTF8_MARK).unwrap_or(bytes);
    match std::str::from_utf8(bytes) {
        Ok(text) => Ok(with_line_feeds(text)),
        Err(error) => {
            let before = with_line_feeds(&String::from_utf8_lossy(&bytes[..error.valid_up_to()]));
            Err(TextError::OtherEncoding { line: before.matches('\n').count() + 1 })
        }
    }
}

fn decode_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, TextError> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let units: Vec<u16> = pairs.iter().map(|pair| unit(*pair)).collect();
    let text = String::from_utf16(&units).ok().filter(|_| rest.is_empty());
    text.as_deref().map(with_line_feeds).ok_or(TextError::BrokenUtf16)
}

/// Ends every line with LF alone. A lone CR ends a line for Java, but not for `str::lines` or TOML.
fn with_line_feeds(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_file_marks_is_decoded() {
        let units = |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
        let text = "\u{feff}größe = 1\r\n";
        for bytes in [text.as_bytes().to_vec(), units(text, u16::to_le_bytes), units(text, u16::to_be_bytes)] {
            assert_eq!(decode(&bytes).unwrap(), "größe = 1\n");
        }
        assert_eq!(decode(b"plain").unwrap(), "plain");
    }

    #[test]
    fn every_kind_of_line_end_becomes_a_line_feed() {
        assert_eq!(decode(b"# a\rb=1\r\nc=2\n\r").unwrap(), "# a\nb=1\nc=2\n\n");
        assert!(decode(b"a\rb\r\xF6").unwrap_err().to_string().starts_with("line 3 "));
    }

    #[test]
    fn what_only_a_guess_could_decode_is_refused_with_line_and_remedy() {
        let check = |bytes: &[u8], expected: &str| assert_eq!(decode(bytes).unwrap_err().to_string(), expected);
        check(
            b"# one\n# gr\xF6\xDFe\n",
            "line 2 is not UTF-8: save the file as UTF-8 (it may be in a Windows code page)",
        );
        check(b"\xFF\xFEa", "the file has a UTF-16 byte-order mark but is not valid UTF-16: save the file as UTF-8");
    }
}
