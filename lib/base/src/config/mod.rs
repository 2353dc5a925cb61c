//! The types that tables of configuration keys are built from, and the TLS keys, which brokers and clients share.
//!
//! The broker's own tables are in `highwater-metadata`.

mod amount;
pub mod error;
pub mod key;
mod protocol;
pub mod reader;
pub mod secrets;
mod tls;
mod tls_keys;

pub use error::{ConfigError, ConfigErrors, Refusal};
pub use key::{Check, Key, Kind, Synonym, Update, Value};
pub use protocol::SecurityProtocol;
pub use tls::{ClientAuth, Keystore, Store, TlsConfig};
pub use tls_keys::TLS_KEYS;

/// The unparsed keys and values of one topic, group, broker or client.
pub type Configs = std::collections::BTreeMap<String, String>;
