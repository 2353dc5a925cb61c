//! ksqlDB's routes that stream the rows of a query: the older ("classic") `/query`, and `/query-stream`.
//!
//! A query runs on another thread, where a [`Sender`] turns its output into chunks. A [`Relay`] copies a bounded
//! channel to the connection. A client that does not read therefore blocks the thread, until the server closes the
//! connection. Each row is a chunk of its own, since some clients parse a chunk as one value.
//!
//! The *head* of a response is its HTTP status and a first element with the query's id and columns. It is delayed until
//! there is something to send, so that a query that fails early gets an error status.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use highwater_http::{Request, Response, Stream};
use highwater_sql_engine::{Columns, Error, Outcome, Output, Platform, Result, Session, Type, Value};
use highwater_sql_expr::json::write_array;
use highwater_sql_postgres::{self as postgres, Scope, SqlState};
use highwater_sql_syntax::ast::Statement;
use highwater_sql_syntax::{Quoted, fail, split};
use serde_json::json;
use tokio::sync::mpsc;

use super::relay::{Chunk, Relay};
use super::{DELIMITED, Environment, JSON, Rest, RunningQuery, error_body, statement_error_body, wants_array};
use crate::brokers::Brokers;
use crate::dialect;
use crate::server::Server;

/// Asks `/query-stream` for objects between the rows: `progress`, `warning`, and `deleted` for the deletion of a
/// table's row.
pub(crate) const PROGRESS_HEADER: &str = "highwater-progress";
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
/// After this long without a row, `/query` gets an empty line, which shows whether its client is still there.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);

/// How a response delimits its elements.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Framing {
    /// For `/query`: a JSON array with an element in each line.
    Classic,
    /// A JSON array without line breaks.
    Array,
    /// A JSON value in each line.
    Lines,
    /// Lines, also with the objects of [`PROGRESS_HEADER`].
    LinesWithProgress,
}

/// Turns a query's output into the chunks of a response, on the query's thread.
struct Sender {
    chunks: mpsc::Sender<Chunk>,
    /// Set by `/close-query`.
    is_closed: Arc<AtomicBool>,
    id: String,
    framing: Framing,
    is_postgres: bool,
    columns: Columns,
    /// Whether the head has been sent, which fixes the status.
    is_head_sent: bool,
    sent_at: Instant,
}

impl Rest {
    /// Runs one query, and streams its rows. `is_classic` is true for `/query`, and false for `/query-stream`.
    pub(super) async fn query(
        &self,
        request: &Request,
        is_classic: bool,
        stream: &mut dyn Stream,
    ) -> Result<(), Response> {
        let (text, environment) = self.session(&self.read_body(stream).await?).await?;

        let id = format!("transient_{}", self.server.context.services.environment.random());
        let is_closed = Arc::<AtomicBool>::default();
        let (chunks, mut relay) = Relay::channel();
        let sender = Sender {
            chunks,
            is_closed: Arc::clone(&is_closed),
            id: id.clone(),
            framing: if is_classic { Framing::Classic } else { Framing::requested_by(request) },
            is_postgres: matches!(environment, Environment::Postgres(_)),
            columns: Vec::new(),
            is_head_sent: false,
            sent_at: Instant::now(),
        };
        self.spawn(request, move |server, brokers| sender.run(&text, environment, server, brokers))?;

        let running = RunningQuery { owner: request.caller.principal.clone(), is_closed };
        self.queries.borrow_mut().insert(id.clone(), running);
        poll_fn(|context| relay.poll(stream, context)).await;
        self.queries.borrow_mut().remove(&id);
        Ok(())
    }
}

impl Framing {
    /// The framing that a request to `/query-stream` asks for.
    fn requested_by(request: &Request) -> Self {
        if wants_array(request) {
            Self::Array
        } else if request.headers.get(PROGRESS_HEADER).is_some() {
            Self::LinesWithProgress
        } else {
            Self::Lines
        }
    }

    /// The last chunk of a query without an error. Only `/query` shows the `message`.
    fn end(self, message: &str) -> String {
        match self {
            Self::Classic => format!("{}]\n", json!({"finalMessage": message})),
            Self::Array => "]".to_owned(),
            Self::Lines | Self::LinesWithProgress => String::new(),
        }
    }

    /// The last chunk of a query that has failed after its head was sent.
    fn end_with_error(self, body: &serde_json::Value) -> String {
        match self {
            Self::Classic => format!("{}]\n", json!({"errorMessage": body})),
            Self::Array => format!(",{body}]"),
            Self::Lines | Self::LinesWithProgress => format!("{body}\n"),
        }
    }
}

impl Sender {
    /// Runs the query and ends its response. Errors in sending are ignored, since they mean that the client has gone.
    fn run(mut self, text: &str, environment: Environment, server: &Server, brokers: &Brokers) {
        let outcome = match environment {
            Environment::Ksql(mut session) => {
                self.execute(text, &mut session, brokers).map_err(|error| (dialect::with_hint(error, text), None))
            }
            Environment::Postgres(parameters) => self
                .execute_postgres(text, &parameters, server, brokers)
                .map_err(|error| (Error::new(error.message), Some(error.state))),
        };

        let last = match outcome {
            Ok(Outcome::Rows(has_reached_limit)) if has_reached_limit => self.framing.end("Limit Reached"),
            Ok(Outcome::Rows(_) | Outcome::Entity(_)) => self.framing.end("Query Completed"),
            Err(_) if self.is_closed.load(Ordering::Relaxed) => self.framing.end("Query Closed"),
            Err((error, state)) if self.is_head_sent => {
                self.framing.end_with_error(&with_state(error_body(500, &error.message), state))
            }
            Err((error, state)) => {
                let earlier_results = [];
                let body = with_state(statement_error_body(&error, text, &earlier_results), state);
                _ = self.enqueue(Chunk::Head(Response::json(400, JSON, &body)));
                return;
            }
        };
        _ = self.send(last.into_bytes());
    }

    /// Executes `text`, which must be a single query. The engine sends the rows to `self`, as its [`Output`].
    fn execute(&mut self, text: &str, session: &mut Session, platform: &dyn Platform) -> Result<Outcome> {
        match split(text)?[..] {
            [statement] if matches!(session.parse(statement)?, (_, Statement::Query(_) | Statement::Print { .. })) => {
                let parameters = [];
                session.execute(platform, statement, &parameters, self)
            }
            _ => fail!("this route takes one SELECT or PRINT; other statements go to /ksql"),
        }
    }

    fn execute_postgres(
        &mut self,
        text: &str,
        parameters: &[(String, String)],
        server: &Server,
        brokers: &Brokers,
    ) -> postgres::Result<Outcome> {
        if Scope::of(text)? != Scope::Query {
            return Err(
                SqlState::FEATURE_NOT_SUPPORTED.error("a request has no session, and takes one SELECT or EXPLAIN")
            );
        }

        let user = brokers.identity.name();
        let mut session = postgres::Session::new(brokers.factory(), user, server.limits.clone(), parameters)?;
        dialect::run(&mut session, text, brokers, self)?;
        Ok(Outcome::Rows(false))
    }

    /// Sends the head if that has not been sent, and then `body` unless it is empty.
    fn send(&mut self, body: Vec<u8>) -> Result<()> {
        self.sent_at = Instant::now();

        if !self.is_head_sent {
            self.is_head_sent = true;
            self.enqueue(Chunk::Head(self.head()))?;
        }
        if !body.is_empty() {
            self.enqueue(Chunk::Body(body.into()))?;
        }
        Ok(())
    }

    fn enqueue(&self, chunk: Chunk) -> Result<()> {
        self.chunks.blocking_send(chunk).map_err(|_| Error::new("the client has gone"))
    }

    /// The status, and the first element, which has the query's id and columns.
    fn head(&self) -> Response {
        match self.framing {
            Framing::Classic => Response::new(200, JSON, format!("[{},\n", self.classic_metadata())),
            Framing::Array => Response::new(200, JSON, format!("[{}", self.metadata())),
            Framing::Lines | Framing::LinesWithProgress => {
                Response::new(200, DELIMITED, format!("{}\n", self.metadata()))
            }
        }
    }

    fn metadata(&self) -> serde_json::Value {
        let names: Vec<_> = self.columns.iter().map(|(name, _)| name).collect();
        let types: Vec<_> = self.columns.iter().map(|(_, ty)| ty.to_string()).collect();
        self.with_dialect(json!({"queryId": self.id, "columnNames": names, "columnTypes": types}))
    }

    fn classic_metadata(&self) -> serde_json::Value {
        let schema: Vec<_> = self.columns.iter().map(|(name, ty)| format!("{} {ty}", Quoted(name))).collect();
        json!({"header": self.with_dialect(json!({"queryId": self.id, "schema": schema.join(", ")}))})
    }

    /// The head of a result names its dialect, unless that is ksqlDB's.
    fn with_dialect(&self, mut metadata: serde_json::Value) -> serde_json::Value {
        if self.is_postgres {
            metadata["dialect"] = "postgres".into();
        }
        metadata
    }
}

impl Output for Sender {
    fn begin(&mut self, columns: &[(String, Type)], is_endless: bool) -> Result<()> {
        self.columns = columns.to_vec();
        // A push query may never have a row, so its head does not wait for one.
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

    /// The engine calls this several times a second, even without rows, so it also ends a closed query and sends
    /// heartbeats. `done` and `total` count the offsets of the current scan.
    fn progress(&mut self, done: u64, total: u64) -> Result<()> {
        if self.is_closed.load(Ordering::Relaxed) || self.chunks.is_closed() {
            fail!("the query was closed");
        }

        match self.framing {
            Framing::LinesWithProgress if self.sent_at.elapsed() >= PROGRESS_INTERVAL => {
                self.send(format!("{}\n", json!({"progress": [done, total]})).into_bytes())
            }
            Framing::Classic if self.sent_at.elapsed() >= HEARTBEAT_INTERVAL => self.send(b"\n".to_vec()),
            // Only a response that has begun learns that its client has gone.
            _ if !self.is_head_sent && self.sent_at.elapsed() >= HEARTBEAT_INTERVAL => self.send(Vec::new()),
            _ => Ok(()),
        }
    }

    fn warn(&mut self, message: &str) {
        if self.framing == Framing::LinesWithProgress {
            _ = self.send(format!("{}\n", json!({"warning": message})).into_bytes());
        }
    }
}

fn with_state(mut error: serde_json::Value, state: Option<SqlState>) -> serde_json::Value {
    if let Some(SqlState(code)) = state {
        error["sqlState"] = code.into();
    }
    error
}
