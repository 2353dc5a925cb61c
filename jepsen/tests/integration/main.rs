//! The integration tests of the checkers and the file format, linked as one binary.

#![allow(clippy::unwrap_used)]

mod anomalies;
mod files;
mod naive;
mod orders;
