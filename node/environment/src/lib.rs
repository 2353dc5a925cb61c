//! What the broker and the command line both take from, or return to, the environment of the process: text files,
//! URLs, random bytes, signals, join tokens and exit codes.
//!
//! It is a crate so that neither of the two has to depend on the other's internals.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod entropy;
pub mod exit;
pub mod failure;
#[cfg(not(madsim))]
pub mod http;
#[cfg(not(madsim))]
mod https;
pub mod join_token;
pub mod logging;
#[cfg(not(madsim))]
pub mod login;
pub mod properties;
#[cfg(not(madsim))]
pub mod signals;
pub mod text;
