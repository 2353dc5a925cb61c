//! The lines of standard input, read on a thread of their own.

use std::io::{self, IsTerminal as _, Write as _};

use highwater_text::Lines;
use tokio::sync::mpsc;

use crate::error::{Result, failed};

const LINE_BYTES_MAX: usize = 64 * 1024 * 1024;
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

fn read(sender: &mpsc::Sender<Line>) -> io::Result<()> {
    let is_interactive = io::stdin().is_terminal() && io::stdout().is_terminal();
    let mut lines = Lines::new(io::stdin().lock(), LINE_BYTES_MAX);
    loop {
        if is_interactive {
            io::stdout().write_all(b">")?;
            io::stdout().flush()?;
        }

        let Some(line) = lines.next().transpose()? else { return Ok(()) };
        if sender.blocking_send(Ok(line)).is_err() {
            return Ok(());
        }
    }
}
