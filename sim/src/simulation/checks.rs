//! The checks that need more of a run than the oracle sees: disks, processes, the network and the clients' history.
//!
//! They report violations to the oracle, and schedule no events.

pub mod availability;
pub mod crash_copies;
pub mod encryption;
pub mod growth;
pub mod history;
pub mod leaks;
pub mod leftovers;
pub mod membership;
pub mod retention;
pub mod shutdown;
