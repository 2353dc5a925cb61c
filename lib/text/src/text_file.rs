//! Reads text files as editors save them: with a byte order mark, in UTF-16, with CRLF or CR line endings.
//!
//! A byte order mark declares the encoding, and any other file is UTF-8. Bytes that do not fit are an error that names
//! their line, unless they are in a comment.
//!
//! Deliberately absent: any guess at a code page.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};

use crate::Comments;

/// Why a file is not read as text. The caller adds the file's name.
#[derive(Debug, thiserror::Error)]
pub enum TextError {
    /// The operating system failed, or the file is too large.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// A line has bytes that do not fit the encoding.
    #[error("line {line} is not {encoding}: save the file as UTF-8")]
    Malformed {
        /// The line number, from 1.
        line: usize,
        /// The name of the encoding.
        encoding: &'static str,
    },
}

/// Reads a file of at most `bytes_max` bytes. Every line of the result ends in LF alone.
///
/// # Errors
/// The file is larger or unreadable, or is malformed outside its comments.
pub fn read(path: &Path, bytes_max: u64, comments: Comments) -> Result<String, TextError> {
    Decoded::read(File::open(path)?, bytes_max)?.check(comments)
}

/// The same, where `-` is standard input. That may be a socket, which `/dev/stdin` cannot open.
///
/// # Errors
/// As [`read`].
pub fn read_or_stdin(path: &Path, bytes_max: u64, comments: Comments) -> Result<String, TextError> {
    if path == Path::new("-") {
        Decoded::read(io::stdin(), bytes_max)?.check(comments)
    } else {
        read(path, bytes_max, comments)
    }
}

/// Reads standard input with its line ends as they are, since a program may have put them into a string.
///
/// # Errors
/// As [`read`].
pub fn read_stdin_verbatim(bytes_max: u64, comments: Comments) -> Result<String, TextError> {
    Decoded::verbatim(&read_bytes(io::stdin(), bytes_max)?).check(comments)
}

/// Whether these first bytes of a file are the byte order mark of UTF-16.
pub fn is_utf16(beginning: &[u8]) -> bool {
    Encoding::for_bom(beginning).is_some_and(|(encoding, _)| encoding != UTF_8)
}

/// Text that is not checked yet, for a caller that has no path, or learns the format from the text.
pub struct Decoded {
    text: String,
    encoding: &'static Encoding,
    is_malformed: bool,
}

impl Decoded {
    /// Decodes the bytes of a file.
    pub fn new(bytes: &[u8]) -> Self {
        let decoded = Self::verbatim(bytes);
        // A lone CR ends a line for Java, but not for `str::lines` or TOML.
        Self { text: decoded.text.replace("\r\n", "\n").replace('\r', "\n"), ..decoded }
    }

    fn verbatim(bytes: &[u8]) -> Self {
        let (text, encoding, is_malformed) = UTF_8.decode(bytes);
        let mut text = text.into_owned();

        // `echo >>` appends UTF-8 to a file of UTF-16. An even number of such bytes decodes, but to no line end.
        let has_appended_line = bytes.ends_with(b"\n") && !text.ends_with('\n');
        if has_appended_line {
            text.push(char::REPLACEMENT_CHARACTER);
        }
        Self { text, encoding, is_malformed: is_malformed || has_appended_line }
    }

    /// Reads and decodes at most `bytes_max` bytes.
    ///
    /// # Errors
    /// The source is larger or unreadable.
    pub fn read(source: impl io::Read, bytes_max: u64) -> io::Result<Self> {
        Ok(Self::new(&read_bytes(source, bytes_max)?))
    }

    /// The text, with U+FFFD for what is malformed.
    pub fn unchecked(&self) -> &str {
        &self.text
    }

    /// The text, in which only comments of UTF-8 can have had malformed bytes.
    ///
    /// # Errors
    /// It is malformed elsewhere, or has a NUL. In a text with malformed bytes, a U+FFFD of the file itself counts as
    /// malformed too.
    pub fn check(self, comments: Comments) -> Result<String, TextError> {
        // What is malformed in UTF-16 is text in another encoding, whose line breaks would end no comment.
        let comments = if self.encoding == UTF_8 { comments } else { Comments::None };
        let malformed = self.is_malformed.then(|| comments.find_outside(&self.text, char::REPLACEMENT_CHARACTER));

        // Without its byte order mark, ASCII in UTF-16 is well-formed UTF-8 with NULs.
        if let Some(position) = malformed.flatten().or_else(|| self.text.find('\0')) {
            let line = self.text[..position].matches('\n').count() + 1;
            return Err(TextError::Malformed { line, encoding: self.encoding.name() });
        }
        Ok(self.text)
    }
}

fn read_bytes(source: impl io::Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        let message = format!("the file is larger than {bytes_max} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(bytes: &[u8], comments: Comments) -> String {
        Decoded::new(bytes).check(comments).unwrap_or_else(|error| error.to_string())
    }

    #[test]
    fn a_byte_order_mark_declares_the_encoding() {
        let units = |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
        let text = "\u{feff}größe = \u{fffd}\r\n";
        for bytes in [text.as_bytes().to_vec(), units(text, u16::to_le_bytes), units(text, u16::to_be_bytes)] {
            assert_eq!(decode(&bytes, Comments::None), "größe = \u{fffd}\n");
        }
        assert_eq!(decode(b"plain", Comments::None), "plain");
    }

    #[test]
    fn every_kind_of_line_end_becomes_a_line_feed() {
        assert_eq!(decode(b"# a\rb=1\r\nc=2\n\r", Comments::None), "# a\nb=1\nc=2\n\n");
        assert!(decode(b"a\rb\r\xF6", Comments::None).starts_with("line 3 "));
    }

    #[test]
    fn verbatim_text_keeps_its_line_ends() {
        let text = Decoded::verbatim(b"\xEF\xBB\xBF'a\r\nb\rc'").check(Comments::Sql);
        assert_eq!(text.unwrap(), "'a\r\nb\rc'");
    }

    /// A client's `security.protocol` was lost in such files, and it connected in plaintext.
    #[test]
    fn a_mix_up_with_utf16_hides_no_setting() {
        assert!(decode(b"#\0\xF6\0\n\0a\0=\0b\0", Comments::Properties).starts_with("line 1 is not UTF-8"));
        assert!(decode(b"\xFF\xFE#\0a=1", Comments::Properties).starts_with("line 1 is not UTF-16LE"));
        assert!(decode(b"\xFF\xFE#\0\n\0a=1\n", Comments::Properties).starts_with("line 2 is not UTF-16LE"));
        assert!(decode(b"\xFE\xFF\0#\0\na=1\n", Comments::Properties).starts_with("line 2 is not UTF-16BE"));
    }

    #[test]
    fn malformed_bytes_are_an_error_with_their_line_unless_they_are_in_a_comment() {
        for (bytes, comments, expected) in [
            (&b"a=1\n# gr\xF6\xDFe\n"[..], Comments::None, "line 2 is not UTF-8: save the file as UTF-8"),
            (b"# caf\xE9\r\na=1", Comments::Properties, "# caf\u{fffd}\na=1"),
            (b"# caf\xE9\r\na=caf\xE9", Comments::Properties, "line 2 is not UTF-8: save the file as UTF-8"),
            (b"\xFF\xFE\n\0a", Comments::Properties, "line 2 is not UTF-16LE: save the file as UTF-8"),
        ] {
            assert_eq!(decode(bytes, comments), expected);
        }
    }
}
