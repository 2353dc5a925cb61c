//! Connections to PostgreSQL, for change data capture and for the SQL connectors.

use std::fmt;
use std::time::Duration;

use highwater_connect_api::{Access, Error, Properties, Result};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_postgres::{Client, NoTls};

use crate::{Stream, Tls, connect};

/// The message that asks a server for TLS: its length and the code 1234.5679.
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];
/// How long a server may take from accepting a connection to being ready for a query.
pub const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The values of `sslmode`.
pub const SSL_MODES: &[&str] = &["disable", "allow", "prefer", "require", "verify-ca", "verify-full"];

/// A database, and how to log in to it.
#[derive(Clone)]
pub struct Server {
    /// Its host's name or address.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// The role.
    pub user: String,
    /// The role's password.
    pub password: String,
    /// The database.
    pub database: String,
    /// One of [`SSL_MODES`].
    pub ssl_mode: String,
    /// The CA, and the client's certificate and key, as Kafka's `ssl.*` keys.
    pub ssl_keys: Properties,
}

impl Server {
    /// Connects and negotiates TLS. The next message on the stream is the startup message.
    pub async fn open(&self, access: &Access) -> Result<Box<dyn Stream>> {
        let mut socket = connect(access, &self.host, self.port).await?;
        if self.ssl_mode == "disable" {
            return Ok(Box::new(socket));
        }

        let ask = async { socket.write_all(&SSL_REQUEST).await.and(socket.read_u8().await) };
        let answer = tokio::time::timeout(LOGIN_TIMEOUT, ask).await.unwrap_or_else(|late| Err(late.into()));
        match answer.map_err(|error| Error::unavailable(format_args!("{self} closed the connection: {error}")))? {
            b'S' => self.tls(access)?.handshake(&self.host, socket).await,
            b'N' if ["allow", "prefer"].contains(&self.ssl_mode.as_str()) => Ok(Box::new(socket)),
            b'N' => Err(Error::config(format_args!("{self} does not offer TLS"))
                .with_remedy("Set ssl=on on the server, or use the SSL mode prefer.")),
            _ => Err(Error::config(format_args!("{self} does not speak PostgreSQL's protocol"))
                .with_remedy("Check the host and the port.")),
        }
    }

    /// Logs in. `options` are server settings for the session, such as `-c TimeZone=UTC`.
    pub async fn connect(&self, access: &Access, application_name: &str, options: &str) -> Result<Client> {
        let mut config = tokio_postgres::Config::new();
        config.user(&self.user).password(&self.password).dbname(&self.database);
        // `open` negotiates TLS, so the library must not ask for it again.
        config.application_name(application_name).ssl_mode(tokio_postgres::config::SslMode::Disable);
        // PgBouncer rejects this parameter even if it is empty.
        if !options.is_empty() {
            config.options(options);
        }

        let login = tokio::time::timeout(LOGIN_TIMEOUT, config.connect_raw(self.open(access).await?, NoTls)).await;
        let login = login.map_err(|_| Error::unavailable(format_args!("{self} did not complete the login in time")))?;
        let (client, driver) = login.map_err(|error| explain(&error).about(self))?;
        tokio::spawn(driver);
        Ok(client)
    }

    fn tls(&self, access: &Access) -> Result<Tls> {
        let mut keys = self.ssl_keys.clone();
        // As in libpq, a CA that is given is checked in every mode.
        match (self.ssl_mode.as_str(), keys.contains_key("ssl.ca.location")) {
            ("verify-full", _) => {}
            ("verify-ca", _) | (_, true) => {
                keys.insert("ssl.endpoint.identification.algorithm".to_owned(), String::new());
            }
            _ => return Tls::unverified(access, &keys),
        }
        Tls::for_database(access, &keys)
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PostgreSQL at {}:{}", self.host, self.port)
    }
}

/// Classifies an error of the client library or of the server, and adds a remedy.
pub fn explain(error: &tokio_postgres::Error) -> Error {
    match (error.as_db_error(), std::error::Error::source(error)) {
        (Some(error), _) => explain_state(error.code().code(), error.message()),
        (None, Some(source)) => Error::unavailable(format_args!("{error}: {source}")),
        (None, None) => Error::unavailable(error),
    }
}

/// Classifies a server's error by its SQLSTATE, and adds a remedy.
pub fn explain_state(state: &str, message: &str) -> Error {
    let cause = format!("{message} (SQLSTATE {state})");
    match (state, state.get(..2).unwrap_or_default()) {
        ("28P01", _) => Error::config(cause).with_remedy("Check the user and the password."),
        (_, "28") => Error::config(cause).with_remedy("Check the user, and the server's pg_hba.conf."),
        ("3D000", _) => Error::config(cause).with_remedy("Check the name of the database."),
        ("42P01", _) => Error::config(cause).with_remedy("Create the table, or correct its name."),
        ("42501", _) => Error::config(cause)
            .with_remedy("Grant this privilege to the connector's user; for row-level security it is BYPASSRLS."),
        (_, "22" | "23") => Error::data(cause),
        (_, "08" | "40" | "53" | "57") | ("55006" | "55P03", _) => Error::unavailable(cause),
        _ => Error::failed(cause),
    }
}

/// Quotes an identifier, so that no part of it is read as SQL.
pub fn quote(identifier: &str) -> String {
    format!("\"{}\"", identifier.replace('"', "\"\""))
}
