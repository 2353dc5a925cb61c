//! `/inserts-stream`: a line that names the target, and then a row in each line. A row is acknowledged when the brokers
//! have it.

use std::cell::RefCell;
use std::future::poll_fn;

use bytes::{Bytes, BytesMut};
use highwater_http::{Request, Response, Stream};
use highwater_sql_engine::{Inserter, Platform, Result, Session};
use highwater_sql_syntax::fail;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::relay::{Chunk, Relay};
use super::{DELIMITED, JSON, Rest, error, wants_array};

const LINE_BYTES_MAX: usize = 1 << 20;

/// Splits the chunks of a request into lines, on the statement's thread.
struct Lines {
    chunks: mpsc::Receiver<Bytes>,
    buffer: BytesMut,
    /// How many bytes at the start of `buffer` are known to have no line break.
    searched: usize,
}

/// Writes the response: an element for each row, in an array or in lines.
struct Acks {
    output: mpsc::Sender<Chunk>,
    is_array: bool,
    /// The number of the next row.
    sequence: u64,
}

impl Rest {
    pub(super) async fn inserts(&self, request: &Request, stream: &mut dyn Stream) -> Result<(), Response> {
        self.wait_for_catalog(0).await?;

        let (input, chunks) = mpsc::channel(1);
        let lines = Lines { chunks, buffer: BytesMut::new(), searched: 0 };
        let (output, mut relay) = Relay::channel();
        let acks = Acks { output, is_array: wants_array(request), sequence: 0 };
        self.spawn(request, move |server, brokers| {
            insert(lines, acks, &Session::new(server.settings.clone()), brokers)
        })?;

        // Both directions run at once, since a client may wait for an acknowledgement before it sends more.
        let stream = RefCell::new(stream);
        let read = async {
            while let Ok(Some(chunk)) = poll_fn(|context| stream.borrow_mut().poll_read(context)).await {
                if input.send(chunk).await.is_err() {
                    break;
                }
            }

            // The thread sees the end of its input, and the response continues until the last acknowledgement.
            drop(input);
            std::future::pending().await
        };
        let write = poll_fn(|context| relay.poll(&mut **stream.borrow_mut(), context));
        tokio::select! {
            () = read => Ok(()),
            () = write => Ok(()),
        }
    }
}

fn insert(mut lines: Lines, mut acks: Acks, session: &Session, platform: &dyn Platform) {
    let opened = read_target(&mut lines).and_then(|target| session.inserter(platform, &target));
    let mut inserter = match opened {
        Ok(inserter) => inserter,
        Err(why) => return acks.enqueue(Chunk::Head(error(400, &why.message))),
    };

    acks.begin();
    if let Err(why) = write_rows(&mut lines, &mut inserter, &mut acks) {
        acks.send(json!({"status": "error", "error_code": 40000, "message": why.message}));
    }
    acks.end();
}

/// The stream or table that the first line names.
fn read_target(lines: &mut Lines) -> Result<String> {
    let line = lines.next_batch(1)?.pop().unwrap_or_default();
    let header: Value = serde_json::from_slice(&line).unwrap_or_default();
    match header["target"].as_str() {
        Some(target) => Ok(target.to_owned()),
        None => fail!("the first line must be an object with a target"),
    }
}

/// Writes and acknowledges rows, up to the end of the request or the first invalid row.
fn write_rows(lines: &mut Lines, inserter: &mut Inserter<'_>, acks: &mut Acks) -> Result<()> {
    loop {
        let batch = lines.next_batch(usize::MAX)?;
        if batch.is_empty() {
            return Ok(());
        }

        for (valid_rows, line) in batch.iter().enumerate() {
            if let Err(invalid) = inserter.add_json(line) {
                flush(inserter, valid_rows, acks)?;
                return Err(invalid);
            }
        }
        flush(inserter, batch.len(), acks)?;
    }
}

/// Waits until the brokers have the `rows` that were added, and acknowledges them.
fn flush(inserter: &mut Inserter<'_>, rows: usize, acks: &mut Acks) -> Result<()> {
    inserter.flush()?;
    for _ in 0..rows {
        acks.send(json!({"status": "ok"}));
    }
    Ok(())
}

impl Lines {
    /// Up to `limit` lines that are not blank. It waits for the first, and returns none only at the end of the request.
    fn next_batch(&mut self, limit: usize) -> Result<Vec<BytesMut>> {
        let mut lines = Vec::new();
        loop {
            while lines.len() < limit
                && let Some(line) = self.take_line()
            {
                if !line.trim_ascii().is_empty() {
                    lines.push(line);
                }
            }
            if !lines.is_empty() {
                return Ok(lines);
            }

            self.searched = self.buffer.len();
            let chunk = self.chunks.blocking_recv();
            if self.searched > LINE_BYTES_MAX {
                fail!("a line has at most {} MiB", LINE_BYTES_MAX >> 20);
            }

            match chunk {
                Some(chunk) => self.buffer.extend(chunk),
                None if self.buffer.is_empty() => return Ok(lines),
                // The last line needs no line break.
                None => self.buffer.extend(b"\n"),
            }
        }
    }

    /// Removes the first complete line from the buffer.
    fn take_line(&mut self) -> Option<BytesMut> {
        let line_break = self.searched + self.buffer[self.searched..].iter().position(|byte| *byte == b'\n')?;
        self.searched = 0;
        Some(self.buffer.split_to(line_break + 1))
    }
}

impl Acks {
    fn begin(&self) {
        let head = if self.is_array { Response::new(200, JSON, "[") } else { Response::new(200, DELIMITED, "") };
        self.enqueue(Chunk::Head(head));
    }

    fn send(&mut self, mut element: Value) {
        element["seq"] = self.sequence.into();
        let text = if !self.is_array {
            format!("{element}\n")
        } else if self.sequence == 0 {
            element.to_string()
        } else {
            format!(",{element}")
        };

        self.sequence += 1;
        self.enqueue(Chunk::Body(text.into()));
    }

    fn end(&self) {
        if self.is_array {
            self.enqueue(Chunk::Body("]".into()));
        }
    }

    fn enqueue(&self, chunk: Chunk) {
        // If the client has gone, the input ends too.
        _ = self.output.blocking_send(chunk);
    }
}
