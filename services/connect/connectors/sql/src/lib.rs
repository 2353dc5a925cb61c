//! A source and a sink for PostgreSQL, MySQL and MariaDB.
//!
//! Both exchange values with the server as text, so they share one connection type for all databases. Every name and
//! value enters a statement through the quoting functions of `dialect`.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod database;
mod dialect;
mod keys;
pub mod mysql_login;
mod sink;
mod source;
mod url;

use std::sync::Arc;

use highwater_connect_api::Connector;

/// The source, the sink under Confluent's and Aiven's names, and the sink under Debezium's.
pub fn connectors() -> Vec<Arc<dyn Connector>> {
    vec![Arc::new(source::SqlSource), Arc::new(sink::SqlSink::Confluent), Arc::new(sink::SqlSink::Debezium)]
}
