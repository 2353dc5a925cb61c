//! HTTP requests and responses as values, route tables, OpenAPI and Prometheus's text format.
//!
//! A service is a function from a [`Request`] to a [`Response`], so it runs under `highwater-http-server` and in the
//! simulator alike. It declares its routes once, as an [`Api`]. [`Api::resolve`] checks a request against that table
//! and [`Api::openapi`] describes it, so the two cannot differ.
//!
//! Sources: RFC 9110 (semantics), RFC 3986 (percent-encoding), OpenAPI 3.1.
//! Deliberately absent: content codings.

mod api;
mod error;
mod media;
mod message;
mod openapi;
pub mod percent;
pub mod prometheus;
mod receipt;
mod resolve;
mod stream;
#[cfg(test)]
mod tests;

pub use self::api::{Api, Content, NamedSchema, Parameter, ParameterType, Reply, Route};
pub use self::error::RequestError;
pub use self::message::{Caller, Headers, Method, Request, Response, forwarded_for};
pub use self::receipt::{Delivery, Receipt};
pub use self::resolve::{Arguments, Resolved};
pub use self::stream::{Stream, StreamError};
