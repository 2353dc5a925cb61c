//! The operations of a [`Log`](super::Log), which compose its parts. Rules that concern only one part are in that part.

mod append;
mod clean;
mod read;
mod sync;
mod truncate;

pub use append::{Appended, EpochAhead};
pub use clean::{DeleteRecordsError, RemovedSegment};
