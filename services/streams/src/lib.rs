//! Stateful stream processing with the semantics of Kafka Streams, exactly once, on Highwater or Apache Kafka.
//!
//! ```no_run
//! use highwater_streams::{Builder, Config, Error, Streams};
//!
//! fn main() -> Result<(), Error> {
//!     let builder = Builder::new();
//!     builder
//!         .stream::<(), String>("lines")
//!         .flat_map_values(|_, line| line.split_whitespace().map(str::to_lowercase).collect::<Vec<_>>())
//!         .group_by(|_, word| word.clone())
//!         .count("counts")
//!         .to("word-counts");
//!     let config = Config::new("localhost:9092").set("application.id", "word-count");
//!     Streams::run(&builder.build()?, &config)
//! }
//! ```
//!
//! A [`Builder`] makes a [`Topology`] of [`Stream`]s and [`Table`]s. [`Streams`] runs it, and [`TestDriver`] runs it without a
//! broker. The crate `highwater-streams-sim` runs it on simulated brokers, with faults. The log goes to the `log` crate.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod calls;
mod files;
mod instance;
mod links;
mod metrics;
mod queries;
mod server;
mod status;
mod thread;
mod watchdog;

pub use highwater_client::{AsJson, Config, Data, Json, Serde, SerdeError, Topic, Writable};
pub use highwater_streams_engine::{
    Builder, Combined, Description, DropReason, Dropped, Either, Error, ErrorKind, Fault, GlobalTable, Grouped,
    GroupedTable, JoinWindow, KeyValueStore, Processor, ProcessorContext, Record, Remedy, Result, Schedule, Session,
    SessionGrouped, SessionStore, Sessions, Store, Stream, Table, TestDriver, Topology, VersionedStore, WindowGrouped,
    WindowStore, Windowed, Windows,
};

pub use self::calls::Calls;
pub use self::instance::Streams;
pub use self::queries::Queries;

/// For the SQL server, which drives many members on each thread.
#[doc(hidden)]
pub mod internal {
    pub use crate::files::{Folder, StateDir};
    pub use crate::instance::{CLIENT_KEYS, STACK_BYTES, runtime};
    pub use crate::thread::{REQUESTS_MAX, Request, Thread};
    pub use crate::watchdog::{Activity, Watchdog};
}
