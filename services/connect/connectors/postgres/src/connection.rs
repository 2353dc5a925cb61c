//! PostgreSQL's simple query protocol, with the replication mode that `tokio-postgres` lacks.
//!
//! The tags of the server's messages: `R` is an authentication request, `S` ParameterStatus, `D` DataRow, `E`
//! ErrorResponse, `N` NoticeResponse, and `Z` ReadyForQuery, whose status `I` means that no transaction is open.

use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use highwater_connect_api::{Context, Error, ErrorKind, Result};
use highwater_connect_net::Stream;
use highwater_connect_net::postgres::{LOGIN_TIMEOUT, Server, explain_state};
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, ScramSha256};
use postgres_protocol::message::frontend;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::time::timeout;

use crate::pgoutput::{Cell, Fields};

/// The largest message, and so the largest row as text.
const MESSAGE_BYTES_MAX: usize = 256 << 20;
const READ_BYTES: usize = 256 << 10;
/// The most bytes of a result that is held in memory.
const RESULT_BYTES_MAX: usize = 64 << 20;
const QUERY_TIMEOUT: Duration = Duration::from_secs(60);
/// The session settings that fix how values are printed.
pub const FORMATS: [&str; 5] =
    ["DateStyle = ISO", "TimeZone = 'UTC'", "IntervalStyle = iso_8601", "extra_float_digits = 3", "bytea_output = hex"];
/// The other session settings. `row_security = off` turns rows that a policy would hide into an error.
const SETTINGS: [&str; 3] = ["row_security = off", "jit = off", "client_min_messages = warning"];
/// Overrides the timeouts that are meant for the application, each from the version that has it.
const TIMEOUTS: [(u32, &str); 4] = [
    (0, "statement_timeout = 0"),
    (0, "lock_timeout = 0"),
    (0, "idle_in_transaction_session_timeout = 0"),
    (17, "transaction_timeout = 0"),
];
/// The same for a replication session, which is not read while the task reads a snapshot or waits for the brokers.
const REPLICATION_TIMEOUTS: [(u32, &str); 3] =
    [(12, "wal_sender_timeout = '1min'"), (12, "tcp_user_timeout = 0"), (14, "idle_session_timeout = 0")];
/// The SQLSTATE with which the server ends a session after `idle_session_timeout`.
const IDLE_SESSION_TIMEOUT: &[u8] = b"57P05";
/// The server's functions that report a missing publication: by an error, and since PostgreSQL 18 by a warning, after
/// which it skips changes. Their SQLSTATEs have other causes too.
const PUBLICATION_LOOKUPS: [&[u8]; 2] = [b"get_publication_oid", b"LoadPublications"];
/// A lock timeout below the default `deadlock_timeout`, so the connector gives way before the application is aborted.
pub const LOCK_TIMEOUT: &str = "lock_timeout = 500";
/// The same for a query that may hold other locks. A migration that waits for one of those is aborted if the query is
/// waiting for it at the moment of its deadlock check, and implicit locks have no `NOWAIT`.
const BRIEF_LOCK_TIMEOUT: &str = "lock_timeout = 5";

// The codes of the server's authentication requests.
const AUTH_OK: u32 = 0;
const AUTH_CLEARTEXT: u32 = 3;
const AUTH_MD5: u32 = 5;
const AUTH_SASL: u32 = 10;
const AUTH_SASL_CONTINUE: u32 = 11;
const AUTH_SASL_FINAL: u32 = 12;

/// A session with the server, for queries or for replication.
pub struct Connection {
    pub input: Input,
    pub output: WriteHalf<Box<dyn Stream>>,
    /// The server's major version.
    pub version: u32,
    /// Whether statements fail instead of waiting for a lock.
    pub has_lock_timeout: bool,
    /// Precedes each statement. A pooler rejects settings at login, and passes those of a session on to other clients.
    preamble: String,
    /// Whether a query was abandoned, whose responses could be mistaken for those of the next.
    is_broken: bool,
    server: Server,
    context: Context,
}

/// The messages from the server.
pub struct Input {
    socket: ReadHalf<Box<dyn Stream>>,
    buffer: BytesMut,
    server: String,
    /// Whether the server has ended the session because it was idle.
    is_expired: bool,
    /// Whether the stream has reached a change for which one of its publications did not exist.
    pub lacks_publication: bool,
}

/// The bytes that an [`Input`] has received and not yet returned.
#[derive(Clone, Copy)]
pub struct Backlog<'a>(&'a [u8]);

/// A row of a result. NULL reads as empty text.
pub struct Row(pub Vec<String>);

impl Connection {
    pub async fn open(server: &Server, context: &Context, is_replication: bool) -> Result<Self> {
        let mut connection = Self::connect(server, context, is_replication).await?;

        let timeouts = TIMEOUTS.iter().chain(REPLICATION_TIMEOUTS.iter().filter(|_| is_replication));
        let known = timeouts.filter(|(since, _)| connection.version >= *since).map(|(_, setting)| *setting);
        let settings: Vec<_> = FORMATS.into_iter().chain(SETTINGS).chain(known).collect();

        // A replication command must stand alone, and its session is never shared.
        if is_replication {
            connection.query(&format!("SET {}", settings.join("; SET "))).await?;
        } else {
            connection.preamble = format!("SET LOCAL {};", settings.join("; SET LOCAL "));
        }
        Ok(connection)
    }

    async fn connect(server: &Server, context: &Context, is_replication: bool) -> Result<Self> {
        let (socket, output) = tokio::io::split(server.open(&context.access).await?);
        let mut connection = Self {
            input: Input {
                socket,
                buffer: BytesMut::new(),
                server: server.to_string(),
                is_expired: false,
                lacks_publication: false,
            },
            output,
            version: 0,
            has_lock_timeout: false,
            preamble: String::new(),
            is_broken: false,
            server: server.clone(),
            context: context.clone(),
        };

        let name = application_name(context);
        let own = [("user", &*server.user), ("database", &server.database), ("application_name", &name)];
        let parameters = own
            .into_iter()
            .chain([("client_encoding", "UTF8")])
            .chain(is_replication.then_some(("replication", "database")));
        connection.send(|out| frontend::startup_message(parameters, out)).await?;

        let login = timeout(LOGIN_TIMEOUT, connection.log_in(server)).await;
        login
            .unwrap_or_else(|_| Err(Error::unavailable("the login timed out")))
            .map_err(|error| error.about(server))?;
        Ok(connection)
    }

    async fn log_in(&mut self, server: &Server) -> Result<()> {
        let mut scram = None;
        loop {
            let (tag, body) = self.input.next().await?;
            let mut fields = Fields(&body);
            match tag {
                b'R' => self.authenticate(server, fields, &mut scram).await?,
                b'S' if fields.string()? == "server_version" => {
                    let major = fields.string()?.split(|character: char| !character.is_ascii_digit()).next();
                    self.version = major.unwrap_or_default().parse().map_err(malformed)?;
                }
                b'Z' if scram.is_some() => return Err(malformed("the server has not proved its identity")),
                b'Z' => return Ok(()),
                _ => {}
            }
        }
    }

    /// Responds to one authentication request. `scram` holds a SCRAM exchange between its steps.
    async fn authenticate(
        &mut self,
        server: &Server,
        mut request: Fields<'_>,
        scram: &mut Option<ScramSha256>,
    ) -> Result<()> {
        let password = server.password.as_bytes();
        match (request.u32()?, scram.take()) {
            (AUTH_OK, None) => Ok(()),
            (AUTH_CLEARTEXT, None) => self.send(|out| frontend::password_message(password, out)).await,
            (AUTH_MD5, None) => {
                let hash = md5_hash(server.user.as_bytes(), password, request.u32()?.to_be_bytes());
                self.send(|out| frontend::password_message(hash.as_bytes(), out)).await
            }
            (AUTH_SASL, None) => {
                let first = scram.insert(ScramSha256::new(password, ChannelBinding::unsupported())).message();
                self.send(|out| frontend::sasl_initial_response(SCRAM_SHA_256, first, out)).await
            }
            (AUTH_SASL_CONTINUE, Some(mut exchange)) => {
                exchange.update(request.0).map_err(malformed)?;
                self.send(|out| frontend::sasl_response(scram.insert(exchange).message(), out)).await
            }
            (AUTH_SASL_FINAL, Some(mut exchange)) => exchange.finish(request.0).map_err(malformed),
            (method, _) => Err(Error::config(format_args!("authentication method {method} is not supported"))
                .with_remedy("Use scram-sha-256, md5, password or cert in pg_hba.conf.")),
        }
    }

    async fn send(&mut self, write: impl FnOnce(&mut BytesMut) -> std::io::Result<()>) -> Result<()> {
        let mut message = BytesMut::new();
        write(&mut message).map_err(Error::config)?;
        let sent = self.output.write_all(&message).await.and(self.output.flush().await);
        sent.map_err(|error| self.input.lost(error))
    }

    /// Sends statements. The caller reads the responses from `input`.
    pub async fn submit(&mut self, sql: &str) -> Result<()> {
        if self.is_broken {
            return Err(self.input.lost("a query was abandoned"));
        }

        let limit = if self.has_lock_timeout { format!("SET LOCAL {BRIEF_LOCK_TIMEOUT};") } else { String::new() };
        let sql = format!("{}{limit}{sql}", self.preamble);
        self.send(|out| frontend::query(&sql, out)).await
    }

    /// Returns the rows of all statements. An error rolls back the open transaction.
    pub async fn query(&mut self, sql: &str) -> Result<Vec<Row>> {
        timeout(QUERY_TIMEOUT, self.query_patiently(sql)).await.unwrap_or_else(|_| {
            Err(Error::unavailable(format_args!("{} has not responded for a minute", self.input.server))
                .with_remedy("Look for a lock on the captured tables in pg_stat_activity."))
        })
    }

    /// Like [`Self::query`], without a timeout.
    pub async fn query_patiently(&mut self, sql: &str) -> Result<Vec<Row>> {
        let rows = self.exchange(sql).await;
        if !self.input.is_expired {
            return rows;
        }

        // Only a setting of the session could turn that timeout off. No transaction was open, and `sql` has not run.
        let Self { input, output, .. } = Self::connect(&self.server, &self.context, false).await?;
        self.input = input;
        self.output = output;
        self.is_broken = false;
        self.exchange(sql).await
    }

    async fn exchange(&mut self, sql: &str) -> Result<Vec<Row>> {
        self.submit(sql).await?;

        // The flag stays set if this future is dropped before all responses are read.
        self.is_broken = true;
        let rows = self.read_rows().await;
        self.is_broken = rows.is_err() && self.recover().await.is_err();
        rows
    }

    /// Reads the rest of a failed query's responses, and ends its transaction.
    async fn recover(&mut self) -> Result<()> {
        loop {
            match self.input.next().await? {
                (b'Z', status) if *status == *b"I" => return Ok(()),
                (b'Z', _) => self.send(|out| frontend::query("ROLLBACK", out)).await?,
                _ => {}
            }
        }
    }

    async fn read_rows(&mut self) -> Result<Vec<Row>> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        loop {
            match self.input.next().await? {
                (b'D', _) if bytes > RESULT_BYTES_MAX => return Err(Error::failed("a result is larger than 64 MiB")),
                (b'D', body) => {
                    bytes += body.len();
                    let owned = |cell: Cell| cell.text().unwrap_or_default().to_owned();
                    rows.push(Row(Fields(&body).data_row()?.into_iter().map(owned).collect()));
                }
                (b'Z', _) => return Ok(rows),
                _ => {}
            }
        }
    }

    /// The values of SQL expressions, or `None` if a literal is invalid for its type. That ends an open transaction.
    pub async fn evaluate(&mut self, expressions: &[String]) -> Result<Option<Row>> {
        match self.query_one(&format!("SELECT {}", expressions.join(", "))).await {
            Err(error) if error.kind == ErrorKind::Data => Ok(None),
            row => row.map(Some),
        }
    }

    /// Returns the last row.
    pub async fn query_one(&mut self, sql: &str) -> Result<Row> {
        self.query(sql).await?.pop().ok_or_else(|| malformed("a result has no row"))
    }
}

impl Input {
    /// The tag and the body of the next message, if it has arrived. An ErrorResponse becomes an error.
    pub fn buffered(&mut self) -> Result<Option<(u8, Bytes)>> {
        let Some(&[tag, length @ ..]) = self.buffer.first_chunk::<5>() else { return Ok(None) };
        let length = u32::from_be_bytes(length) as usize;
        if !(4..=MESSAGE_BYTES_MAX).contains(&length) {
            return Err(Error::failed(format_args!("{} sent a message of {length} bytes", self.server))
                .with_remedy("A row may have 256 MiB as text. Leave its table out."));
        }
        if self.buffer.len() <= length {
            return Ok(None);
        }

        self.buffer.advance(5);
        let body = self.buffer.split_to(length - 4).freeze();
        if matches!(tag, b'E' | b'N') {
            self.lacks_publication |= PUBLICATION_LOOKUPS.contains(&report_field(&body, b'R'));
        }
        if tag == b'E' {
            self.is_expired = report_field(&body, b'C') == IDLE_SESSION_TIMEOUT;
            return Err(server_error(&body));
        }
        Ok(Some((tag, body)))
    }

    pub fn backlog(&self) -> Backlog<'_> {
        Backlog(&self.buffer)
    }

    /// Waits for more bytes, and returns how many have arrived. It may be cancelled.
    pub async fn fill(&mut self) -> Result<usize> {
        self.buffer.reserve(READ_BYTES);
        match self.socket.read_buf(&mut self.buffer).await {
            Ok(0) => Err(self.lost("the server closed it")),
            read => read.map_err(|error| self.lost(error)),
        }
    }

    pub async fn next(&mut self) -> Result<(u8, Bytes)> {
        loop {
            match self.buffered()? {
                Some(message) => return Ok(message),
                None => self.fill().await?,
            };
        }
    }

    fn lost(&self, cause: impl Display) -> Error {
        Error::unavailable(format_args!("the connection to {} is lost: {cause}", self.server))
            .with_remedy("Check that the server runs. The task resumes from its offset.")
    }
}

impl<'a> Backlog<'a> {
    /// The bodies of the whole CopyData messages at its start.
    pub fn copy_data(self) -> impl Iterator<Item = &'a [u8]> {
        let mut rest = self.0;
        std::iter::from_fn(move || {
            rest = rest.strip_prefix(b"d")?;
            let length = u32::from_be_bytes(*rest.first_chunk()?) as usize;
            rest.split_off(..length)?.get(4..)
        })
    }
}

impl Row {
    pub fn text(&self, column: usize) -> &str {
        self.0.get(column).map_or("", String::as_str)
    }

    pub fn is_true(&self, column: usize) -> bool {
        self.text(column) == "t"
    }

    pub fn parse<T: FromStr<Err: Display>>(&self, column: usize) -> Result<T> {
        self.text(column).parse().map_err(malformed)
    }
}

/// Identifies a connector's sessions. It ends in a hash, since the server truncates names and replaces characters.
pub fn application_name(context: &Context) -> String {
    let hash = md5_hash(context.group.as_bytes(), format!("{}\0", context.connector).as_bytes(), [0; 4]);
    let name: String = context.connector.chars().filter(char::is_ascii_graphic).take(28).collect();
    format!("highwater-connect {name} {}", &hash[3..19])
}

/// The error for bytes that break the protocol.
pub fn malformed(what: impl Display) -> Error {
    Error::failed(format_args!("invalid response from PostgreSQL: {what}"))
}

/// A field of an ErrorResponse or a NoticeResponse. It is empty if the message lacks it.
fn report_field(body: &[u8], code: u8) -> &[u8] {
    body.split(|byte| *byte == 0).find_map(|field| field.strip_prefix(&[code])).unwrap_or_default()
}

fn server_error(body: &[u8]) -> Error {
    let [state, message, detail] = [b'C', b'M', b'D'].map(|code| String::from_utf8_lossy(report_field(body, code)));
    explain_state(&state, format!("{message} {detail}").trim_end())
}
