//! Everything that a broker keeps in files: partition logs, the write-ahead log (WAL) and the encryption of batches.
//!
//! Files are reached only through [`disk::Disk`], so the same code recovers a real data directory and a simulated one.
//!
//! Deliberately absent: topics, brokers, replication and every other part of the cluster's metadata.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod directory;
pub mod disk;
pub mod encryption;
mod halt;
pub mod log;
pub mod wal;

pub use halt::Halt;
