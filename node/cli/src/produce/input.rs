//! Splits the input of `produce` into records, on a thread of its own, since reading standard input blocks.

use std::fmt;
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use highwater_base::limits::REQUEST_BYTES_MAX;
use highwater_text::{Lines, text_file, without_bom};
use serde::Deserializer as _;
use serde::de::{Error as _, SeqAccess, Visitor};
use serde_json::value::RawValue;
use tokio::sync::mpsc;

/// Bytes of input that are handed over at once.
const CHUNK_BYTES: usize = 256 * 1024;
/// Chunks between the thread that reads and the session.
const CHUNKS_MAX: usize = 4;
/// The error for UTF-16 input, which cannot be split into lines bytewise.
const UTF16: &str =
    "the input is UTF-16: convert it first (iconv -f UTF-16 -t UTF-8), or send it unchanged with --whole-files";

/// Some records, or the error that ends the input.
pub(super) type Chunk = io::Result<Vec<Bytes>>;

/// Whether a JSON text fits the schema of the values.
pub(super) type FitsSchema = Box<dyn Fn(&[u8]) -> bool + Send>;

/// What the records of an input are.
pub(super) enum Layout {
    WholeFiles,
    Lines,
    /// Its lines, or its elements if it is a JSON array and the values are no arrays themselves.
    Json(FitsSchema),
}

/// Gathers records into chunks.
struct Chunker {
    sender: mpsc::Sender<Chunk>,
    records: Vec<Bytes>,
    bytes: usize,
}

/// Starts to read the files, or standard input if there are none.
pub(super) fn read_in_background(files: Vec<PathBuf>, layout: Layout) -> mpsc::Receiver<Chunk> {
    let (sender, receiver) = mpsc::channel(CHUNKS_MAX);
    std::thread::spawn(move || {
        let mut chunker = Chunker::new(sender);
        let outcome = layout.read_all(&files, &mut chunker);
        chunker.finish(outcome);
    });
    receiver
}

impl Layout {
    fn read_all(&self, files: &[PathBuf], chunker: &mut Chunker) -> io::Result<()> {
        if files.is_empty() {
            return self.read_text(io::stdin(), chunker);
        }
        for path in files {
            let outcome = match self {
                Self::WholeFiles => read_whole(path).and_then(|contents| chunker.push(contents)),
                Self::Lines | Self::Json(_) => File::open(path).and_then(|file| self.read_text(file, chunker)),
            };
            outcome.map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))?;
            chunker.flush()?;
        }
        Ok(())
    }

    fn read_text(&self, input: impl Read, chunker: &mut Chunker) -> io::Result<()> {
        let mut lines = Lines::new(BufReader::with_capacity(CHUNK_BYTES, input), REQUEST_BYTES_MAX as usize);
        let mut is_first = true;
        let mut has_text = false;
        while let Some(line) = lines.next() {
            let mut line = Bytes::from(line?);
            if std::mem::take(&mut is_first) {
                if text_file::is_utf16(&line) {
                    return Err(io::Error::new(io::ErrorKind::InvalidData, UTF16));
                }
                line = line.slice_ref(without_bom(&line[..]));
            }

            if !has_text && self.begins_array(&line) {
                return read_array(line[..].chain(&b"\n"[..]).chain(lines.rest()), chunker);
            }
            has_text = has_text || !line.trim_ascii().is_empty();

            chunker.push(line)?;
            // The input may pause here.
            if lines.rest().buffer().is_empty() {
                chunker.flush()?;
            }
        }
        Ok(())
    }

    fn begins_array(&self, first_line: &[u8]) -> bool {
        let Self::Json(fits_schema) = self else { return false };
        first_line.trim_ascii_start().starts_with(b"[") && !fits_schema(b"[]") && !fits_schema(first_line)
    }
}

impl Chunker {
    fn new(sender: mpsc::Sender<Chunk>) -> Self {
        Self { sender, records: Vec::new(), bytes: 0 }
    }

    fn push(&mut self, record: Bytes) -> io::Result<()> {
        self.bytes += record.len() + size_of::<Bytes>();
        self.records.push(record);
        if self.bytes >= CHUNK_BYTES { self.flush() } else { Ok(()) }
    }

    /// Fails only if the command has ended before its input.
    fn flush(&mut self) -> io::Result<()> {
        self.bytes = 0;
        let records = std::mem::take(&mut self.records);
        self.sender.blocking_send(Ok(records)).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    /// Hands over the last records, and then the error that has ended the input.
    fn finish(mut self, outcome: io::Result<()>) {
        if let Err(error) = self.flush().and(outcome) {
            let _ = self.sender.blocking_send(Err(error));
        }
    }
}

impl<'de> Visitor<'de> for &mut Chunker {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<(), A::Error> {
        while let Some(element) = elements.next_element::<Box<RawValue>>()? {
            self.push(Bytes::copy_from_slice(element.get().as_bytes())).map_err(A::Error::custom)?;
        }
        Ok(())
    }
}

/// Reads the elements one by one and verbatim, so that no number is rounded.
fn read_array(input: impl Read, chunker: &mut Chunker) -> io::Result<()> {
    let mut parser = serde_json::Deserializer::from_reader(BufReader::new(input));
    let parsed = parser.deserialize_seq(chunker).and_then(|()| parser.end());
    parsed.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, format!("invalid JSON array: {error}")))
}

fn read_whole(path: &Path) -> io::Result<Bytes> {
    let mut contents = Vec::new();
    File::open(path)?.take(u64::from(REQUEST_BYTES_MAX) + 1).read_to_end(&mut contents)?;
    if contents.len() > REQUEST_BYTES_MAX as usize {
        let message = format!("a record exceeds the maximum request size of {REQUEST_BYTES_MAX} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    Ok(contents.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The records of an input, followed by its error.
    fn read(layout: &Layout, input: &[u8]) -> Vec<String> {
        let (sender, mut receiver) = mpsc::channel(CHUNKS_MAX);
        let mut chunker = Chunker::new(sender);
        let outcome = layout.read_text(input, &mut chunker);
        chunker.finish(outcome);

        let mut texts = Vec::new();
        while let Some(chunk) = receiver.blocking_recv() {
            match chunk {
                Ok(records) => texts.extend(records.iter().map(|record| String::from_utf8(record.to_vec()).unwrap())),
                Err(error) => texts.push(error.to_string()),
            }
        }
        texts
    }

    #[test]
    fn lines_end_in_lf_cr_or_both_and_the_last_may_do_without() {
        assert_eq!(read(&Layout::Lines, b"a\n\nb\rc\r\nd"), ["a", "", "b", "c", "d"]);
        assert_eq!(read(&Layout::Lines, b"[1,\n2]"), ["[1,", "2]"]);
    }

    #[test]
    fn what_windows_adds_to_a_text_is_no_part_of_its_records() {
        assert_eq!(read(&Layout::Lines, b"\xEF\xBB\xBFk1:v1\r\nk2:v2\r\n"), ["k1:v1", "k2:v2"]);
        assert_eq!(read(&Layout::Lines, b"\xFF\xFEk\0\n\0"), [UTF16]);
    }

    #[test]
    fn the_elements_of_an_array_are_records() {
        let objects = Layout::Json(Box::new(|text| text.starts_with(b"{")));
        for (input, expected) in [
            ("[{\"a\":1.10},{\"b\":\"],\"}]", &["{\"a\":1.10}", "{\"b\":\"],\"}"][..]),
            ("\u{feff} [\r\n {\"a\":\r\n1},\r\n {}\r\n]\r\n", &["{\"a\":\r\n1}", "{}"]),
            ("\n[]", &[""]),
            ("{}\n[{}]", &["{}", "[{}]"]),
            ("[{},", &["{}", "invalid JSON array: EOF while parsing a value at line 2 column 0"]),
            ("[{}]\n{}", &["{}", "invalid JSON array: trailing characters at line 2 column 1"]),
        ] {
            assert_eq!(read(&objects, input.as_bytes()), expected, "{input}");
        }
    }

    #[test]
    fn values_that_are_arrays_stay_one_to_a_line() {
        for fitting in ["[]", "[1]"] {
            let arrays = Layout::Json(Box::new(move |text| text == fitting.as_bytes()));
            assert_eq!(read(&arrays, b"[1]\n[2,3]"), ["[1]", "[2,3]"]);
        }
    }
}
