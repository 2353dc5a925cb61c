//! The API with which Connect's workers and SQL servers join a cluster, and with which others find them. Brokers serve
//! it on their HTTPS listeners.
//!
//! A *member* is a worker or a server that has joined. It has a user of its own, and a certificate for its hosts.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod client;
mod client_file;
pub mod messages;
mod token;
pub mod trust;

pub use self::client::{Platform, PlatformError};
pub use self::client_file::{ClientFile, property_line};
pub use self::messages::Kind;
pub use self::token::Token;

/// The client key with the HTTP listeners of a cluster's brokers. They get the client's Kafka credentials.
pub const URL_KEY: &str = "highwater.http.url";

/// The base URL of an HTTPS listener.
pub fn https_url(host: &str, port: u16) -> String {
    format!("https://{}", highwater_base::Address { host: host.to_owned(), port })
}

/// Whether a host's name or address always means the local machine.
pub fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|address: std::net::IpAddr| address.is_loopback())
}
