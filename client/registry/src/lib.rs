//! Avro, Protobuf and JSON Schema for `highwater-client` and `highwater-streams`, in Confluent's wire format.
//!
//! ```
//! use highwater_client::{Json, Topic};
//! use highwater_registry_serdes::Registry;
//!
//! #[derive(Clone, serde::Serialize, serde::Deserialize)]
//! struct Order {
//!     cents: i64,
//! }
//!
//! impl Json for Order {}
//!
//! let schema = r#"{"type": "record", "name": "Order", "fields": [{"name": "cents", "type": "long"}]}"#;
//! let registry = Registry::mock();
//! let orders = Topic::<String, Order>::new("orders").values(registry.avro("orders-value", schema)?);
//!
//! let mut bytes = Vec::new();
//! orders.encode_value(&Order { cents: 250 }, &mut bytes)?;
//! assert_eq!(orders.decode_value(Some(&bytes))?.cents, 250);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! A type is converted by way of its serde form, whose fields have the schema's names. A record is read with the schema that
//! it names, so a field that older schemas lack needs `#[serde(default)]`. It is a crate of its own because the three
//! languages take long to compile.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod connection;
mod format;
mod mapping;
mod mock;
mod retries;

use std::sync::Arc;

use highwater_client::{Config, Error};
use highwater_formats::SchemaType;
use highwater_formats::registry_client::RegistryClient;

pub use self::connection::Connection;
pub use self::format::Format;

/// A schema registry. Each schema is registered or fetched once, when it is first needed, and the thread waits for that.
///
/// # Examples
/// ```no_run
/// # use highwater_client::{Config, Topic};
/// # use highwater_registry_serdes::Registry;
/// let config = Config::default().set("schema.registry.url", "http://localhost:8081");
/// let registry = Registry::new(&config)?;
/// let prices = Topic::<String, i64>::new("prices").values(registry.avro("prices-value", r#""long""#)?);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct Registry {
    client: Arc<RegistryClient<Connection>>,
    connection: Connection,
    registers: bool,
}

impl Registry {
    /// Takes `schema.registry.url`, `basic.auth.user.info` as `USER:PASSWORD`, `bearer.auth.token`,
    /// `auto.register.schemas` and `schema.registry.ssl.*`. The URL `mock://NAME` is a [mock](Self::mock) that the
    /// whole process shares.
    ///
    /// # Errors
    /// A key is missing or invalid, or credentials would be sent without TLS beyond this machine.
    pub fn new(config: &Config) -> Result<Self, Error> {
        let auto_register = config.keys().get("auto.register.schemas");
        let registers = auto_register.is_none_or(|value| !value.trim().eq_ignore_ascii_case("false"));
        Ok(Self::over(Connection::new(config)?, registers))
    }

    /// An empty registry in memory, for tests. Its clones share its schemas. Like a real one by default, it rejects a
    /// schema that is not backward compatible with the latest of its subject.
    pub fn mock() -> Self {
        Self::over(Connection::mock(), true)
    }

    /// Avro. The subject is usually the topic's name with `-key` or `-value`.
    ///
    /// # Errors
    /// The schema is invalid.
    pub fn avro(&self, subject: &str, schema: &str) -> Result<Format, Error> {
        Format::new(self, subject, SchemaType::Avro, schema)
    }

    /// The first message of a Protobuf file.
    ///
    /// # Errors
    /// The schema is invalid.
    ///
    /// # Examples
    /// ```
    /// # use highwater_registry_serdes::Registry;
    /// # use highwater_client::Serde;
    /// #[derive(serde::Serialize, serde::Deserialize)]
    /// struct Order {
    ///     cents: i64,
    /// }
    ///
    /// let schema = r#"syntax = "proto3"; message Order { int64 cents = 1; }"#;
    /// let format = Registry::mock().protobuf("orders-value", schema)?;
    ///
    /// let mut bytes = Vec::new();
    /// format.encode(&Order { cents: 250 }, &mut bytes)?;
    /// let order: Order = format.decode(&bytes)?;
    /// assert_eq!(order.cents, 250);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn protobuf(&self, subject: &str, schema: &str) -> Result<Format, Error> {
        Format::new(self, subject, SchemaType::Protobuf, schema)
    }

    /// JSON that is validated when it is written.
    ///
    /// # Errors
    /// The schema is invalid.
    ///
    /// # Examples
    /// ```
    /// # use highwater_client::Topic;
    /// # use highwater_registry_serdes::Registry;
    /// let format = Registry::mock().json_schema("prices-value", r#"{"type": "integer", "minimum": 0}"#)?;
    /// let prices = Topic::<String, i64>::new("prices").values(format);
    ///
    /// assert!(prices.encode_value(&250, &mut Vec::new()).is_ok());
    /// assert!(prices.encode_value(&-1, &mut Vec::new()).is_err());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn json_schema(&self, subject: &str, schema: &str) -> Result<Format, Error> {
        Format::new(self, subject, SchemaType::Json, schema)
    }

    /// For SQL's statements, which are in no group: it waits longer for a response, and retries transient failures.
    #[doc(hidden)]
    pub fn retrying(config: &Config) -> Result<Self, Error> {
        Ok(Self::over(Connection::retrying(config)?, true))
    }

    /// For SQL, which has formats of its own.
    #[doc(hidden)]
    pub fn client(&self) -> &RegistryClient<Connection> {
        &self.client
    }

    /// For SQL: the same registry and sockets with a caller's `Authorization` header. No credentials leave this machine
    /// without TLS, so such requests are anonymous.
    #[doc(hidden)]
    #[must_use]
    pub fn with_authorization(&self, header: &str) -> Self {
        Self::over(self.connection.with_authorization(header), self.registers)
    }

    fn over(connection: Connection, registers: bool) -> Self {
        Self { client: Arc::new(RegistryClient::new(connection.clone())), connection, registers }
    }
}
