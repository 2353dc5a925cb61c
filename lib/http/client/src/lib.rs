//! The HTTP client of all programs and libraries, with its authentication.
//!
//! There are two transports, and neither follows redirects:
//! * [`Endpoint`] and [`get`] block, need no runtime, and use the environment's proxy for hosts other than loopback.
//! * [`Pool`] runs on Tokio, over connections that its caller opens, so the caller controls which hosts are reached.
//!
//! [`Credentials`] is the `Authorization` header for both, and [`oauth`] requests bearer tokens.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod blocking;
mod credentials;
mod endpoint;
mod fetch;
mod https;
pub mod oauth;
mod origin;
mod pool;

pub use crate::blocking::FetchError;
pub use crate::credentials::Credentials;
pub use crate::endpoint::{Endpoint, NoResponse};
pub use crate::fetch::{get, is_private, path_of, post_form};
pub use crate::origin::{Origin, OriginError, in_origin_form};
pub use crate::pool::{Pool, SendError};

/// Whether a status says that the same request may succeed later.
pub fn is_transient(status: http::StatusCode) -> bool {
    status.is_server_error() || matches!(status.as_u16(), 408 | 425 | 429)
}
