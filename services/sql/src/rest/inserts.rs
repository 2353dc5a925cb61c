//! `/inserts-stream`: a line that names the target, and then a row in each line. A row is acknowledged when the brokers
//! have it.

use std::future::poll_fn;
use std::task::Poll;

use bytes::{Bytes, BytesMut};
use highwater_http::{Request, Response, Stream};
use highwater_sql_engine::{Error, Inserter, Platform, Result, Session};
use highwater_sql_syntax::fail;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::queries::{Chunk, poll_relay};
use super::{DELIMITED, JSON, Rest, error, wants_array};

const LINE_BYTES_MAX: usize = 1 << 20;
const CHUNKS_MAX: usize = 32;

struct Lines {
    chunks: mpsc::Receiver<Bytes>,
    buffer: BytesMut,
    /// The bytes of `buffer` that have no line break.
    searched: usize,
}

impl Rest {
    pub(super) async fn inserts(&self, request: &Request, stream: &mut dyn Stream) -> Result<(), Response> {
        self.wait_for_catalog(0).await?;
        let ((input, chunks), (output, mut responses)) = (mpsc::channel(1), mpsc::channel(CHUNKS_MAX));
        let (lines, is_array) = (Lines { chunks, buffer: BytesMut::new(), searched: 0 }, wants_array(request));
        self.spawn(request, move |server, brokers| {
            insert(lines, &Session::new(server.settings.clone()), brokers, is_array, &output)
        })?;
        let (stream, mut has_begun) = (std::cell::RefCell::new(stream), false);
        let read = async {
            while let Ok(Some(chunk)) = poll_fn(|context| stream.borrow_mut().poll_read(context)).await
                && input.send(chunk).await.is_ok()
            {}
            drop(input);
            std::future::pending().await
        };
        let write = poll_fn(|context| {
            if !has_begun {
                let Some(Chunk::Head(response)) = std::task::ready!(responses.poll_recv(context)) else {
                    return Poll::Ready(());
                };
                stream.borrow_mut().begin(response);
                has_begun = true;
            }
            poll_relay(&mut responses, &mut **stream.borrow_mut(), context)
        });
        tokio::select! {
            () = read => Ok(()),
            () = write => Ok(()),
        }
    }
}

fn insert(mut lines: Lines, session: &Session, platform: &dyn Platform, is_array: bool, output: &mpsc::Sender<Chunk>) {
    let opened = lines.next_batch(1).and_then(|first| {
        let header: Value = serde_json::from_slice(first.first().map_or(&[], |it| it)).unwrap_or_default();
        session.inserter(
            platform,
            header["target"].as_str().ok_or_else(|| Error::new("the first line must be an object with a target"))?,
        )
    });
    let mut inserter = match opened {
        Ok(inserter) => inserter,
        Err(why) => return drop(output.blocking_send(Chunk::Head(error(400, &why.message)))),
    };
    _ = output.blocking_send(Chunk::Head(if is_array {
        Response::new(200, JSON, "[")
    } else {
        Response::new(200, DELIMITED, "")
    }));
    let mut sequence = 0;
    let mut send = |mut element: Value| {
        element["seq"] = sequence.into();
        let text = if is_array {
            format!("{}{element}", if sequence == 0 { "" } else { "," })
        } else {
            format!("{element}\n")
        };
        sequence += 1;
        _ = output.blocking_send(Chunk::Body(text.into()));
    };
    if let Err(why) = write_rows(&mut lines, &mut inserter, &mut send) {
        send(json!({"status": "error", "error_code": 40000, "message": why.message}));
    }
    if is_array {
        _ = output.blocking_send(Chunk::Body("]".into()));
    }
}

/// The rows before one that is invalid are written.
fn write_rows(lines: &mut Lines, inserter: &mut Inserter<'_>, send: &mut impl FnMut(Value)) -> Result<()> {
    while let batch @ [_, ..] = &lines.next_batch(usize::MAX)?[..] {
        let failure =
            batch.iter().enumerate().find_map(|(at, line)| inserter.add_json(line).err().map(|error| (at, error)));
        inserter.flush()?;
        (0..failure.as_ref().map_or(batch.len(), |(at, _)| *at)).for_each(|_| send(json!({"status": "ok"})));
        failure.map_or(Ok(()), |(_, error)| Err(error))?;
    }
    Ok(())
}

impl Lines {
    /// The lines that have arrived, and none only at the end.
    fn next_batch(&mut self, limit: usize) -> Result<Vec<BytesMut>> {
        let mut lines = Vec::new();
        loop {
            while lines.len() < limit
                && let Some(at) = self.buffer[self.searched..].iter().position(|byte| *byte == b'\n')
            {
                lines.extend(
                    Some(self.buffer.split_to(std::mem::take(&mut self.searched) + at + 1))
                        .filter(|it| !it.trim_ascii().is_empty()),
                );
            }
            if !lines.is_empty() {
                return Ok(lines);
            }
            self.searched = self.buffer.len();
            match self.chunks.blocking_recv() {
                _ if self.searched > LINE_BYTES_MAX => fail!("a line has at most {} MiB", LINE_BYTES_MAX >> 20),
                Some(chunk) => self.buffer.extend(chunk),
                None if self.buffer.is_empty() => return Ok(lines),
                None => self.buffer.extend(b"\n"),
            }
        }
    }
}
