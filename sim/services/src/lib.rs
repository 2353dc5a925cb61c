//! Highwater's services in the deterministic simulator: a schema registry on every simulated broker, and callers that
//! use all of them at once while the broker's faults are injected.
//!
//! Deliberately absent: pausing a registry together with its broker, and corrupting responses in transit.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod callers;
mod case;
mod failover;
mod planted;
mod registries;

pub use self::case::ServiceCase;
pub use self::planted::Bug;
