//! The platform below the broker, except for the disk: threads, sockets, the object store and shutdown signals.
//!
//! Two implementations export the same names, so that the rest of the crate does not know where it runs. Normal builds
//! use the operating system. A build with `--cfg madsim` uses a simulated host without threads or descriptors, on which
//! `tests/faults/madsim` runs whole brokers and their clients in one thread.

use std::io;

#[cfg(madsim)]
mod simulated;
#[cfg(not(madsim))]
mod system;

#[cfg(madsim)]
pub use self::simulated::*;
#[cfg(not(madsim))]
pub use self::system::*;

/// Why a response cannot be sent.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// The connection is broken.
    #[error(transparent)]
    Socket(io::Error),
    /// A log cannot be read.
    #[error("cannot read a log: {0}")]
    File(io::Error),
}
