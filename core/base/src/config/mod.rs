//! What a table of configuration keys is made of, and the keys that brokers and clients share: those of TLS.
//!
//! The broker's own tables are in `highwater-metadata`.

mod amount;
pub mod error;
pub mod key;
mod protocol;
pub mod reader;
mod tls;
mod tls_keys;

pub use error::{ConfigError, ConfigErrors, Refusal};
pub use key::{Check, Key, Kind, Synonym, Update, Value};
pub use protocol::SecurityProtocol;
pub use tls::{ClientAuth, Keystore, Store, TlsConfig};
pub use tls_keys::TLS_KEYS;

/// Keys and values of one topic, group, broker or client, as they were given.
pub type Configs = std::collections::BTreeMap<String, String>;
