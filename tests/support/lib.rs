//! Scenarios, real clients and real processes.
//!
//! Here: the smallest client that can talk to a broker ([`client`]). What is tested with it lies beside it and in the
//! tests of `highwater`'s own package, what needs other languages' clients in the directories beside this one.

#![allow(clippy::unwrap_used)]

pub mod client;
