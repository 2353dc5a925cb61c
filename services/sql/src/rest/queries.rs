//! `/query` and `/query-stream`. Each row is a chunk of its own, since some clients parse a chunk as one value.
//!
//! The header waits for the first row, so that an early error has a status of its own. A client that does not read
//! stops its query's thread, until the server gives the connection up.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_http::{Request, Response, Stream};
use highwater_sql_engine::{Columns, Error, Outcome, Output, Platform, Result, Session, Type, Value};
use highwater_sql_expr::json::write_array;
use highwater_sql_syntax::ast::Statement;
use highwater_sql_syntax::{Quoted, fail, split};
use serde_json::json;
use tokio::sync::mpsc;

use super::{DELIMITED, JSON, Rest, error_body, statement_error, wants_array};

/// Asks `/query-stream` for objects between the rows: `progress`, `warning`, and `deleted` for the deletion of a
/// table's row.
pub(crate) const PROGRESS_HEADER: &str = "highwater-progress";
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
/// After this long without a row, `/query` gets an empty line, which shows whether its client is still there.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
const CHUNKS_MAX: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Framing {
    /// That of `/query`: an array with an element in each line.
    Classic,
    Array,
    Lines,
    LinesWithProgress,
}

pub(super) enum Chunk {
    Head(Response),
    Body(Bytes),
}

struct Sender {
    chunks: mpsc::Sender<Chunk>,
    is_closed: Arc<AtomicBool>,
    id: String,
    framing: Framing,
    columns: Columns,
    has_begun: bool,
    sent_at: Instant,
}

impl Rest {
    pub(super) async fn query(
        &self,
        request: &Request,
        is_classic: bool,
        stream: &mut dyn Stream,
    ) -> Result<(), Response> {
        let (text, session) = self.session(&self.read_body(stream).await?).await?;
        let framing = match (is_classic, wants_array(request), request.headers.get(PROGRESS_HEADER)) {
            (true, ..) => Framing::Classic,
            (false, true, _) => Framing::Array,
            (false, false, None) => Framing::Lines,
            (false, false, Some(_)) => Framing::LinesWithProgress,
        };
        let ((chunks, received), id) =
            (mpsc::channel(CHUNKS_MAX), format!("transient_{}", self.server.context.services.environment.random()));
        let is_closed = Arc::<AtomicBool>::default();
        let sender = Sender {
            chunks,
            is_closed: Arc::clone(&is_closed),
            id: id.clone(),
            framing,
            columns: Vec::new(),
            has_begun: false,
            sent_at: Instant::now(),
        };
        self.spawn(request, move |_, brokers| sender.run(&text, session, brokers))?;
        self.queries.borrow_mut().insert(id.clone(), (request.caller.principal.clone(), is_closed));
        relay(received, stream).await;
        self.queries.borrow_mut().remove(&id);
        Ok(())
    }
}

/// Returns when the sender has ended, or the client has gone.
async fn relay(mut chunks: mpsc::Receiver<Chunk>, stream: &mut dyn Stream) {
    let Some(Chunk::Head(response)) = chunks.recv().await else { return };
    stream.begin(response);
    poll_fn(|context| poll_relay(&mut chunks, stream, context)).await;
}

pub(super) fn poll_relay(
    chunks: &mut mpsc::Receiver<Chunk>,
    stream: &mut dyn Stream,
    context: &mut std::task::Context<'_>,
) -> Poll<()> {
    while std::task::ready!(stream.poll_writable(context)).is_ok()
        && let Some(Chunk::Body(chunk)) = std::task::ready!(chunks.poll_recv(context))
    {
        stream.write(chunk);
    }
    Poll::Ready(())
}

impl Sender {
    fn run(mut self, text: &str, mut session: Session, platform: &dyn Platform) {
        let outcome = split(text).and_then(|pieces| match pieces[..] {
            [piece] if matches!(session.parse(piece)?.1, Statement::Query(_) | Statement::Print { .. }) => {
                session.execute(platform, piece, &[], &mut self)
            }
            _ => fail!("this route takes one SELECT or PRINT; other statements go to /ksql"),
        });
        let last = match (outcome, self.framing) {
            (Err(_), _) if self.is_closed.load(Ordering::Relaxed) => None,
            (Err(error), _) if !self.has_begun => {
                return drop(self.chunks.blocking_send(Chunk::Head(statement_error(&error, text, &[]))));
            }
            (Err(error), Framing::Classic) => Some(json!({"errorMessage": error_body(500, &error.message)})),
            (Err(error), _) => Some(error_body(500, &error.message)),
            (Ok(Outcome::Rows(true)), Framing::Classic) => Some(json!({"finalMessage": "Limit Reached"})),
            (Ok(_), Framing::Classic) => Some(json!({"finalMessage": "Query Completed"})),
            (Ok(_), _) => None,
        };
        let last = last.map(|it| it.to_string());
        _ = match self.framing {
            Framing::Classic => self.send(
                (last.unwrap_or_else(|| json!({"finalMessage": "Query Closed"}).to_string()) + "]\n").into_bytes(),
            ),
            Framing::Array => self.send((last.map_or_else(String::new, |it| format!(",{it}")) + "]").into_bytes()),
            Framing::Lines | Framing::LinesWithProgress => {
                self.send(last.map_or_else(Vec::new, |it| (it + "\n").into_bytes()))
            }
        };
    }

    /// The header goes first.
    fn send(&mut self, chunk: Vec<u8>) -> Result<()> {
        self.sent_at = Instant::now();
        let head = (!std::mem::replace(&mut self.has_begun, true)).then(|| Chunk::Head(self.head()));
        let mut chunks = head.into_iter().chain((!chunk.is_empty()).then(|| Chunk::Body(chunk.into())));
        chunks.try_for_each(|chunk| self.chunks.blocking_send(chunk).map_err(|_| Error::new("the client has gone")))
    }

    fn head(&self) -> Response {
        let (names, types): (Vec<_>, Vec<_>) = self.columns.iter().map(|(name, ty)| (name, ty.to_string())).unzip();
        let header = json!({"queryId": self.id, "columnNames": names, "columnTypes": types});
        match self.framing {
            Framing::Classic => {
                let schema: Vec<_> = self.columns.iter().map(|(name, ty)| format!("{} {ty}", Quoted(name))).collect();
                Response::new(
                    200,
                    JSON,
                    format!("[{},\n", json!({"header": {"queryId": self.id, "schema": schema.join(", ")}})),
                )
            }
            Framing::Array => Response::new(200, JSON, format!("[{header}")),
            Framing::Lines | Framing::LinesWithProgress => Response::new(200, DELIMITED, format!("{header}\n")),
        }
    }
}

impl Output for Sender {
    fn begin(&mut self, columns: &[(String, Type)], is_endless: bool) -> Result<()> {
        self.columns = columns.to_vec();
        if is_endless { self.send(Vec::new()) } else { Ok(()) }
    }

    fn row(&mut self, row: &[Value], is_deletion: bool) -> Result<()> {
        let (before, after) = match (self.framing, is_deletion) {
            (Framing::Classic, false) => (r#"{"row":{"columns":"#, "}},\n"),
            (Framing::Classic, true) => (r#"{"row":{"columns":"#, ",\"tombstone\":true}},\n"),
            (Framing::Array, _) => (",", ""),
            (Framing::LinesWithProgress, true) => (r#"{"deleted":"#, "}\n"),
            (Framing::Lines | Framing::LinesWithProgress, _) => ("", "\n"),
        };
        let mut chunk = before.as_bytes().to_vec();
        write_array(&self.columns, row, &mut chunk);
        chunk.extend(after.bytes());
        self.send(chunk)
    }

    fn progress(&mut self, done: u64, total: u64) -> Result<()> {
        match self.framing {
            _ if self.is_closed.load(Ordering::Relaxed) || self.chunks.is_closed() => fail!("the query was closed"),
            Framing::LinesWithProgress if self.sent_at.elapsed() >= PROGRESS_INTERVAL => {
                self.send(format!("{}\n", json!({"progress": [done, total]})).into_bytes())
            }
            Framing::Classic if self.sent_at.elapsed() >= HEARTBEAT_INTERVAL => self.send(b"\n".to_vec()),
            // Only a response that has begun learns that its client has gone.
            _ if !self.has_begun && self.sent_at.elapsed() >= HEARTBEAT_INTERVAL => self.send(Vec::new()),
            _ => Ok(()),
        }
    }

    fn warn(&mut self, message: &str) {
        if self.framing == Framing::LinesWithProgress {
            _ = self.send(format!("{}\n", json!({"warning": message})).into_bytes());
        }
    }
}
