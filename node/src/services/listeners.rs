//! Binds the HTTP listeners.
//!
//! The default address is that of Confluent's registry. A broker that is upgraded on such a registry's machine must not
//! take the port while that restarts, so the default applies only to a data directory that has a marker file, which a
//! broker writes into a new one.

use std::fs::File;
use std::net::TcpListener;

use highwater_core::config::{BrokerConfig, HttpListener};
use slog::{Logger, warn};

use crate::data_dir::DataDir;
use crate::listeners::{self, BindError};

/// The marker file.
const FILE: &str = "http-by-default";

/// An address on which HTTP is served.
#[derive(Debug)]
pub struct HttpSocket {
    pub(super) listener: TcpListener,
    pub(super) has_tls: bool,
    pub(super) url: String,
}

/// An address in `http.listeners` cannot be bound.
#[derive(Debug, thiserror::Error)]
#[error("{} (http.listeners)", describe(.0))]
pub struct HttpBindError(BindError);

/// Binds `http.listeners`, or the default if that applies and is free.
///
/// # Errors
/// An explicitly configured address cannot be bound.
pub fn bind(config: &BrokerConfig, directory: &DataDir, log: &Logger) -> Result<Vec<HttpSocket>, HttpBindError> {
    let marker = directory.path().join(FILE);
    // Whatever keeps it from being written also keeps the broker from starting, with a better message.
    let is_marked = if directory.owner().is_none() { File::create(marker).is_ok() } else { marker.exists() };
    if config.http.is_default && !is_marked {
        return Ok(Vec::new());
    }

    let mut sockets = Vec::new();
    for listener in &config.http.listeners {
        match bind_one(listener) {
            Ok(bound) => sockets.extend(bound),
            Err(error) if config.http.is_default => {
                let reason = describe(&error);
                warn!(log, "the schema registry is not served: {}; set http.listeners to another address", reason);
            }
            Err(error) => return Err(HttpBindError(error)),
        }
    }
    Ok(sockets)
}

fn bind_one(&HttpListener { has_tls, ref host, port }: &HttpListener) -> Result<Vec<HttpSocket>, BindError> {
    let sockets = listeners::bind_host(host, port)?;
    let scheme = if has_tls { "https" } else { "http" };
    let socket = |(listener, address)| HttpSocket { listener, has_tls, url: format!("{scheme}://{address}") };
    Ok(sockets.into_iter().map(socket).collect())
}

/// The message of an error, without the advice that applies only to Kafka listeners.
fn describe(error: &BindError) -> String {
    match error {
        BindError::InUse(address) => format!("{address} is in use"),
        error => error.to_string(),
    }
}
