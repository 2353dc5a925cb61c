//! The lines of standard input, read on a thread of their own.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _, Write as _};

use tokio::sync::mpsc;

use crate::error::{Result, failed};

const LINE_BYTES_MAX: u64 = 64 * 1024 * 1024;
const QUEUED_LINES_MAX: usize = 32;

type Line = Result<Vec<u8>>;

/// Starts reading. As in Java, a line ends with LF, CR or both.
pub fn lines() -> Result<mpsc::Receiver<Line>> {
    let (sender, receiver) = mpsc::channel(QUEUED_LINES_MAX);
    let thread = std::thread::Builder::new().spawn(move || {
        if let Err(error) = read(&sender) {
            _ = sender.blocking_send(Err(failed(format!("cannot read standard input: {error}"))));
        }
    });
    thread.map_err(|error| failed(format!("cannot start a thread: {error}")))?;
    Ok(receiver)
}

fn read(lines: &mpsc::Sender<Line>) -> io::Result<()> {
    let mut input = io::stdin().lock();
    let is_interactive = input.is_terminal() && io::stdout().is_terminal();
    let mut buffer = Vec::new();
    loop {
        if is_interactive {
            io::stdout().write_all(b">")?;
            io::stdout().flush()?;
        }

        buffer.clear();
        let length = input.by_ref().take(LINE_BYTES_MAX + 1).read_until(b'\n', &mut buffer)?;
        if length == 0 {
            return Ok(());
        }
        if length as u64 > LINE_BYTES_MAX {
            return Err(io::Error::other(format!("a line is longer than {LINE_BYTES_MAX} bytes")));
        }

        let text = buffer.strip_suffix(b"\n").unwrap_or(&buffer);
        for line in text.strip_suffix(b"\r").unwrap_or(text).split(|byte| *byte == b'\r') {
            if lines.blocking_send(Ok(line.to_vec())).is_err() {
                return Ok(());
            }
        }
    }
}
