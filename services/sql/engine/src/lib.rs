//! Plans and runs statements. It reaches brokers, the registry and other servers through a [`Platform`].
//!
//! * `planner` turns a query into a [`Plan`], which is the same for all kinds of queries and is what a cluster stores.
//! * `topology` runs a plan on Streams, for persistent and push queries. `batch` runs it up to the present end of its
//!   topics.
//! * [`Session`] executes statements, and changes the [`Catalog`] by [`Change`]s.
//! * A [`Relation`] lets another executor read a source.
//! * [`Sandbox`] is a platform in memory.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod access;
mod batch;
mod catalog;
mod chains;
mod codec;
mod entity;
mod explain;
#[cfg(test)]
mod fixture;
mod inference;
mod information_schema;
mod names;
mod observer;
mod on_error;
mod partitioning;
mod plan;
mod planner;
mod platform;
mod push;
mod records;
mod repairs;
mod reservation;
mod sandbox;
mod selection;
mod session;
mod source;
pub mod testing;
mod topics;
mod topology;

pub use highwater_sql_expr::{Environment, Value};
pub use highwater_sql_syntax::{Error, Piece, Result, Type};

pub use self::access::{Authority, Owner, Permission};
pub use self::batch::{
    Attribute, ChangeEvents, Comparison, CompletedRow, Decoder, Ends, Origin, RangeReader, Ranges, Relation,
    Restriction,
};
pub use self::catalog::{Catalog, Change, PersistentQuery};
pub use self::chains::Chain;
pub use self::codec::Registry;
pub use self::entity::Entity;
pub use self::observer::{Counts, LogEntry, Observer};
pub use self::on_error::{
    ERROR_KEYS, ErrorHandling, FAIL_ON_UNREADABLE, FAIL_ON_UNWRITABLE, ON_ERROR, dead_letter_topic,
};
pub use self::plan::Plan;
pub use self::platform::{
    Access, DEFAULT_RETENTION_MS, Feed, FileChoices, NewTopic, Output, Platform, Polled, QueryState, QueryStatus,
    ServerPlatform, Services, TopicInfo,
};
pub use self::records::has_connector_config;
pub use self::repairs::Repairs;
pub use self::reservation::Reservation;
pub use self::sandbox::Sandbox;
pub use self::session::{
    Action, Discard, IDLE_PROPERTY, Inserter, Outcome, PROPERTIES, Parameter, Session, Settings, TIME_AHEAD_KEY, Venue,
};
pub use self::source::Source;

/// The names and types of a result's columns.
pub type Columns = Vec<(String, Type)>;
