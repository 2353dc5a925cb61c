//! What the tests of several packages share: a minimal blocking Kafka [`client`], and the check for retired [`words`].
//!
//! The suites that use real clients and clusters are scripts; `tests/README.md` lists them.

#![allow(clippy::unwrap_used)]

pub mod client;
pub mod words;
