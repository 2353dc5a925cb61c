//! Highwater's services in the deterministic simulator, while the broker's faults are injected: a schema registry on
//! every simulated broker with callers that use all of them at once, three Connect workers with model connectors,
//! three instances of a Streams application, or three SQL servers.
//!
//! Deliberately absent: pausing a registry together with its broker, and corrupting responses in transit.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod callers;
mod case;
mod connect;
mod failover;
mod job;
mod planted;
mod registries;
mod sql;
mod streams;

pub use self::case::{Service, ServiceCase};
pub use self::planted::Bug;
