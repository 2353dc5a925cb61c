//! Authentication and authorization (SASL exchanges, principals, ACLs), and the keys for encryption at rest.
//!
//! This crate has no clock, socket or entropy: time and random bytes are arguments. So the broker's core can use all of
//! it, and a simulated authentication repeats bit for bit.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod acl;
pub mod encryption;
mod flaw;
mod principal;
pub mod sasl;
mod secret;

pub use flaw::Flaw;
pub use principal::Principal;
pub use secret::{HIDDEN, Secret};
