//! Splits a stream of bytes into lines. As in Java, a line ends in LF, CR or CRLF.

use std::io::{self, BufRead};

/// The lines of a stream, without their ends. The last one needs no end, and all other bytes are kept as they are.
#[derive(Debug)]
pub struct Lines<R> {
    input: R,
    line_bytes_max: usize,
    /// Whether the last line ended in CR. Looking for its LF at once would hold the line back while the input pauses.
    is_after_cr: bool,
}

impl<R: BufRead> Lines<R> {
    /// Reads `input`, in which a line of more than `line_bytes_max` is an error.
    pub fn new(input: R, line_bytes_max: usize) -> Self {
        Self { input, line_bytes_max, is_after_cr: false }
    }

    /// The input after the last line. It may begin with the LF of that line's CRLF.
    pub fn rest(&mut self) -> &mut R {
        &mut self.input
    }

    fn read_line(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut line = Vec::new();
        loop {
            let buffer = match self.input.fill_buf() {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                filled => filled?,
            };
            if buffer.is_empty() {
                return Ok(Some(line).filter(|line| !line.is_empty()));
            }
            if std::mem::take(&mut self.is_after_cr) && buffer[0] == b'\n' {
                self.input.consume(1);
                continue;
            }

            let end = buffer.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
            let len = end.unwrap_or(buffer.len());
            if line.len() + len > self.line_bytes_max {
                let message = format!("a line is longer than {} bytes", self.line_bytes_max);
                return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
            }
            line.extend_from_slice(&buffer[..len]);

            let end_len = if buffer[len..].starts_with(b"\r\n") { 2 } else { usize::from(end.is_some()) };
            self.is_after_cr = buffer[len..len + end_len] == *b"\r";
            self.input.consume(len + end_len);
            if end.is_some() {
                return Ok(Some(line));
            }
        }
    }
}

impl<R: BufRead> Iterator for Lines<R> {
    type Item = io::Result<Vec<u8>>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read_line().transpose()
    }
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use super::*;

    #[test]
    fn every_kind_of_end_ends_one_line_wherever_the_reads_end() {
        let input = b"a\rb\r\n\xF6\n\n\r\r\nlast";
        for capacity in 1..=input.len() {
            let lines = Lines::new(BufReader::with_capacity(capacity, &input[..]), 4);
            let lines: Vec<_> = lines.map(Result::unwrap).collect();
            assert_eq!(lines, [&b"a"[..], b"b", b"\xF6", b"", b"", b"", b"last"], "in reads of {capacity}");
        }
    }

    #[test]
    fn the_limit_holds_for_each_line() {
        let mut lines = Lines::new(&b"ab\rcd\refg"[..], 2);
        assert_eq!(lines.next().unwrap().unwrap(), b"ab");
        assert_eq!(lines.next().unwrap().unwrap(), b"cd");
        assert_eq!(lines.next().unwrap().unwrap_err().kind(), io::ErrorKind::FileTooLarge);
    }
}
