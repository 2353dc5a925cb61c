//! Who somebody is, and what they may do: SASL exchanges, principals, access control lists; and the keys that keep records secret.
//!
//! Nothing in here has a clock, a socket or entropy: time and random bytes are arguments. So the broker's core can use all of it, and a
//! simulated login repeats bit for bit.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod acl;
pub mod encryption;
mod mapping;
mod principal;
pub mod sasl;
mod secret;

pub use mapping::MappingRules;
pub use principal::Principal;
pub use secret::{HIDDEN, Secret};
