//! How a program ends: on a signal, or with a failure and its exit code.

pub mod exit;
pub mod failure;
#[cfg(not(madsim))]
pub mod signals;
