//! A minimal blocking Kafka [`client`], shared by the tests of the `highwater` package and by the differential tester.
//!
//! The suites that use real clients and clusters are scripts; `tests/README.md` lists them.

#![allow(clippy::unwrap_used)]

pub mod client;
