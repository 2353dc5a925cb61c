//! How plug-ins reach files and hosts. Every path and address that comes from a configuration passes through here, so
//! that the operator's [`Access`](highwater_connect_api::Access) applies to what it resolves to.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod authorization;
pub mod http;
pub mod kafka;
pub mod mock;
mod path;
pub mod postgres;
mod socket;
mod stall;
mod tls;

pub use highwater_http_client::oauth::Grant;

pub use self::authorization::Authorization;
pub use self::path::allowed_path;
pub use self::socket::{Stream, connect, resolve};
pub use self::stall::warn_while_stalled;
pub use self::tls::Tls;
