//! The host that a simulated broker runs on: its disk, its clocks and its random streams.
//!
//! It is a crate of its own because `tests/faults/madsim` runs whole brokers on the same disk as the
//! [simulator](../highwater_sim/index.html).

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod clock;
pub mod digest;
pub mod disk;
pub mod rng;
