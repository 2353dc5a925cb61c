//! The keys of TLS and the security protocols, which brokers and clients share.
//!
//! The broker's own tables are in `highwater-metadata`.

mod protocol;
mod tls;
mod tls_keys;

pub use protocol::SecurityProtocol;
pub use tls::{ClientAuth, Keystore, Store, TlsConfig};
pub use tls_keys::TLS_KEYS;

/// The unparsed keys and values of one topic, group, broker or client.
pub type Configs = highwater_keys::Properties;
