//! Reads records as a caller, within the memory budget that all HTTP requests of a broker share.
//!
//! 1. Create a [`Fetcher`] from [`client_config`], and submit an `Assign` command for each partition.
//! 2. Poll it for a [`FetchEvent`]. Records arrive as a [`Backlog`], which decompresses one batch at a time.
//! 3. Before each record, call [`Fetcher::wait_for_client`], so that a slow HTTP client holds no scarce memory.
//! 4. Convert each [`Part`] with a [`Decoder`], and then call [`Decoder::finish_record`].
//! 5. Attach a [`Reservation`] from [`Proxy::reserve_response`](crate::Proxy::reserve_response) to the bytes to send.

pub use crate::consume::{Backlog, FetchEvent, Fetcher};
pub use crate::memory::Reservation;
pub use crate::records::{Decoder, Format, Inspection, Part};
pub use crate::session::client_config;
