//! Splits a body into the JSON objects that follow each other in it.

use bytes::{Buf as _, Bytes};
use highwater_formats::json::Splitter;
use highwater_text::BOM;

use crate::failure::Failure;

/// The most bytes of one object.
const OBJECT_BYTES_MAX: usize = 4 << 20;

/// A splitter of a body into consecutive JSON objects. It must not be used after a failure.
#[derive(Default)]
pub(super) struct Objects {
    /// What is not scanned yet of the last chunk.
    chunk: Bytes,
    /// The offset of `chunk` in the body.
    offset: u64,
    /// What earlier chunks had of the current object.
    partial: Vec<u8>,
    splitter: Splitter,
}

impl Objects {
    /// Whether the last chunk has been used up.
    pub(super) fn needs_chunk(&self) -> bool {
        self.chunk.is_empty()
    }

    /// What has arrived of an incomplete object.
    pub(super) fn partial_bytes(&self) -> usize {
        self.partial.len()
    }

    pub(super) fn push(&mut self, chunk: Bytes) {
        assert!(self.needs_chunk(), "a chunk must not replace unscanned bytes");
        self.chunk = chunk;
    }

    /// The next object, if it is complete.
    pub(super) fn pop(&mut self) -> Result<Option<Bytes>, Failure> {
        if !self.splitter.is_open() {
            self.skip_to_object()?;
        }

        let end = self.splitter.scan(&self.chunk);
        let piece = self.chunk.split_to(end.unwrap_or(self.chunk.len()));
        self.offset += piece.len() as u64;
        if self.partial.len() + piece.len() > OBJECT_BYTES_MAX {
            let message = format_args!("A record has more than {OBJECT_BYTES_MAX} bytes of JSON, or lacks a brace.");
            return Err(Failure::new(413, message));
        }

        // An object within one chunk needs no copy.
        if end.is_some() && self.partial.is_empty() {
            return Ok(Some(piece));
        }
        self.partial.extend_from_slice(&piece);
        Ok(end.map(|_| std::mem::take(&mut self.partial).into()))
    }

    /// Fails unless the body may end here.
    pub(super) fn check_end(&self) -> Result<(), Failure> {
        if self.splitter.is_open() { Err(Failure::new(400, "The body ends inside a record.")) } else { Ok(()) }
    }

    fn skip_to_object(&mut self) -> Result<(), Failure> {
        while let Some(&byte) = self.chunk.first().filter(|&&byte| byte != b'{') {
            // A chunk may end within the byte order mark.
            let is_mark = self.offset < 3 && BOM[self.offset as usize] == byte;
            if !is_mark && !matches!(byte, b' ' | b'\t' | b'\r' | b'\n') {
                let found = byte.escape_ascii();
                let offset = self.offset;
                let message = format!(
                    "The body has '{found}' at byte {offset}, where a record must begin. \
                     Send JSON objects one after the other, without commas or brackets."
                );
                return Err(Failure::new(400, message));
            }
            self.chunk.advance(1);
            self.offset += 1;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The objects of a body, followed by the status of a failure.
    fn split(body: &str, chunk_bytes: usize) -> Vec<String> {
        let mut objects = Objects::default();
        let mut found = Vec::new();
        let outcome = body.as_bytes().chunks(chunk_bytes).try_for_each(|chunk| {
            objects.push(Bytes::copy_from_slice(chunk));
            while let Some(object) = objects.pop()? {
                found.push(String::from_utf8(object.to_vec()).unwrap());
            }
            Ok(())
        });
        found.extend(outcome.and_then(|()| objects.check_end()).err().map(|failure| failure.status.to_string()));
        found
    }

    #[test]
    fn objects_are_found_wherever_the_chunks_end() {
        for (body, expected) in [
            (" \r\n\t", &[][..]),
            ("{}{} \n{ }\n", &["{}", "{}", "{ }"]),
            ("\u{feff}{}", &["{}"]),
            ("{}\u{feff}{}", &["{}", "400"]),
            (r#"{"a":{"b":[{}]}}{"}":"\"}ü"}{"\\":1}"#, &[r#"{"a":{"b":[{}]}}"#, r#"{"}":"\"}ü"}"#, r#"{"\\":1}"#]),
            ("{\"a}\n", &["{\"a}\n"]),
            ("{},{}", &["{}", "400"]),
            ("{}}", &["{}", "400"]),
            ("[{}]", &["400"]),
            (r#"{}{"a":"}"#, &["{}", "400"]),
        ] {
            for chunk_bytes in 1..=body.len() {
                assert_eq!(split(body, chunk_bytes), expected, "{body} in chunks of {chunk_bytes}");
            }
        }
    }

    #[test]
    fn the_limit_is_per_object() {
        let object = |bytes: usize| format!("{{{}}}", " ".repeat(bytes - 2));
        let found = split(&(object(OBJECT_BYTES_MAX).repeat(2) + &object(OBJECT_BYTES_MAX + 1)), 10_000);
        assert_eq!((found.len(), found[2].as_str()), (3, "413"));
    }
}
