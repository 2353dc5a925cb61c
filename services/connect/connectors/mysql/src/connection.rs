//! A session with the server. It never reconnects: a task that loses it starts again from its offsets.

use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use highwater_connect_api::{Access, Error, Result};
use highwater_connect_net::postgres::LOGIN_TIMEOUT;
use highwater_connect_sql::mysql_login::connect;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, DriverError, IoError, Value};
use tokio::time::timeout;

use crate::schema::TableName;
use crate::settings::Settings;

/// The long timeouts make the server wait for a task that is idle, or whose brokers are slow.
const SETUP: &str = "SET NAMES utf8mb4; SET SESSION time_zone = '+00:00', sql_mode = '', autocommit = 1, \
    sql_quote_show_create = 1, sql_select_limit = 18446744073709551615, lock_wait_timeout = 60, \
    net_write_timeout = 3600, wait_timeout = 2147483; SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ";
/// A server may hide a generated key from definitions, although its rows in the binlog have it. MariaDB skips this.
const SHOW_GENERATED_KEYS: &str = "/*!80030 SET SESSION show_gipk_in_create_table_and_information_schema = ON */";
/// The protocol's limit. An event may exceed the server's `max_allowed_packet`.
const PACKET_BYTES_MAX: usize = 1 << 30;
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

/// The server's error codes for a missing privilege.
pub const DENIED: &[u16] = &[1044, 1045, 1142, 1143, 1227];
/// The codes for a table or database that does not exist.
pub const MISSING: &[u16] = &[1049, 1146];
/// The codes for a lock that was not granted.
pub const LOCKED: &[u16] = &[1205, 1213];
pub const GRANT_REMEDY: &str =
    "Run GRANT SELECT, RELOAD, LOCK TABLES, REPLICATION SLAVE, REPLICATION CLIENT ON *.* for the connector's user.";
pub const OUTAGE_REMEDY: &str = "Check that the server runs and is not overloaded; the task resumes by itself.";

/// A session in UTC and UTF-8.
pub struct Connection {
    pub driver: Conn,
    /// The server's error code for the last query, if it has failed.
    error_code: Option<u16>,
}

/// A row of the text protocol.
pub struct Row(pub Vec<Value>);

impl Connection {
    pub async fn open(settings: &Settings, access: &Access) -> Result<Self> {
        let login = settings.login();
        let options = login.options(access).await?.max_allowed_packet(Some(PACKET_BYTES_MAX));
        let driver = match timeout(LOGIN_TIMEOUT, connect(options, login.tls.mode)).await {
            Ok(outcome) => outcome.map_err(explain_login),
            Err(_elapsed) => Err(timed_out()),
        };
        let driver = driver.map_err(|error| error.about(format_args!("MySQL at {}:{}", login.host, login.port)))?;

        let mut connection = Self { driver, error_code: None };
        connection.query(SETUP).await?;
        connection.query(SHOW_GENERATED_KEYS).await?;
        Ok(connection)
    }

    /// Runs statements, and returns the rows of the first.
    pub async fn query(&mut self, sql: &str) -> Result<Vec<Row>> {
        self.error_code = None;
        let rows = self.driver.query_map(sql, |row| Row(cells(row)));
        let outcome = timeout(RESPONSE_TIMEOUT, rows).await.map_err(|_| timed_out())?;
        if let Err(mysql_async::Error::Server(error)) = &outcome {
            self.error_code = Some(error.code);
        }
        outcome.map_err(explain)
    }

    pub async fn query_one(&mut self, sql: &str) -> Result<Row> {
        self.query(sql).await?.pop().ok_or_else(|| malformed("a query has returned no row"))
    }

    /// Whether the last query has failed with one of these codes.
    pub fn has_failed_with(&self, codes: &[u16]) -> bool {
        self.error_code.is_some_and(|code| codes.contains(&code))
    }
}

impl Row {
    /// A cell's bytes; `None` for NULL.
    pub fn bytes(&self, index: usize) -> Option<&[u8]> {
        match self.0.get(index)? {
            Value::Bytes(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// A cell's text; empty for NULL.
    pub fn text(&self, index: usize) -> String {
        String::from_utf8_lossy(self.bytes(index).unwrap_or_default()).into_owned()
    }

    pub fn number<T: FromStr>(&self, index: usize) -> Result<T> {
        self.text(index).parse().map_err(|_| malformed("a query has returned no number"))
    }
}

pub fn cells(row: mysql_async::Row) -> Vec<Value> {
    row.unwrap_raw().into_iter().map(|cell| cell.unwrap_or(Value::NULL)).collect()
}

pub fn quote(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

pub fn quote_table(name: &TableName) -> String {
    format!("{}.{}", quote(&name.database), quote(&name.table))
}

/// A string literal, for a session whose `sql_mode` is empty.
pub fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

pub fn malformed(what: impl Display) -> Error {
    Error::failed(format_args!("the server's data is malformed: {what}"))
}

pub fn timed_out() -> Error {
    Error::unavailable("the server does not respond").with_remedy(OUTAGE_REMEDY)
}

/// Gives a driver's error its kind and its remedy.
pub fn explain(error: mysql_async::Error) -> Error {
    let mysql_async::Error::Server(error) = error else { return Error::unavailable(error).with_remedy(OUTAGE_REMEDY) };
    let cause = format!("{} (error {})", error.message, error.code);
    match (error.code, error.state.get(..2).unwrap_or_default()) {
        (code, _) if DENIED.contains(&code) => Error::config(cause).with_remedy(GRANT_REMEDY),
        (1040 | 1205 | 1317 | 1412 | 1927 | 4031, _) | (_, "08" | "40") => {
            Error::unavailable(cause).with_remedy(OUTAGE_REMEDY)
        }
        _ => Error::failed(cause),
    }
}

fn explain_login(error: mysql_async::Error) -> Error {
    match error {
        mysql_async::Error::Driver(DriverError::NoClientSslFlagFromServer) => {
            Error::config("the server does not offer TLS")
                .with_remedy("Enable TLS on the server, or set database.ssl.mode=preferred without a CA.")
        }
        mysql_async::Error::Io(IoError::Io(error)) if error.kind() == std::io::ErrorKind::InvalidData => {
            Error::unavailable(error).with_remedy(
                "Check the port, and that the CA in database.ssl.ca has signed the server's certificate. For \
                 verify_identity it must also name database.hostname.",
            )
        }
        mysql_async::Error::Server(error) if error.state == "28000" => {
            Error::config(error.message).with_remedy("Check database.user and database.password.")
        }
        other => explain(other),
    }
}
