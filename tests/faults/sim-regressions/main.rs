//! The simulator's tests that take hundreds of runs.

#![allow(clippy::unwrap_used)]

mod histories;
mod scenarios;
mod seeds;
