//! Typed topics, and the bytes of keys and values. The client and Streams re-export all of it.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod collections;
mod data;
#[doc(hidden)]
pub mod json;
mod topic;
mod writable;

use std::fmt;

pub use self::collections::AsJson;
pub use self::data::{Data, Form, Json};
pub use self::topic::{Serde, Topic};
pub use self::writable::Writable;

/// Why a key or a value cannot be converted.
///
/// # Examples
/// ```
/// # use highwater_serdes::SerdeError;
/// assert!(!SerdeError::new("the price is not a number").is_transient());
/// assert!(SerdeError::transient("the key service is down").is_transient());
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SerdeError {
    message: String,
    is_transient: bool,
}

impl SerdeError {
    /// The data is at fault.
    pub fn new(message: impl fmt::Display) -> Self {
        Self { message: message.to_string(), is_transient: false }
    }

    /// Something else is at fault, such as a registry that is down. The record is never skipped for it.
    pub fn transient(message: impl fmt::Display) -> Self {
        Self { is_transient: true, ..Self::new(message) }
    }

    /// Whether another attempt may succeed.
    pub fn is_transient(&self) -> bool {
        self.is_transient
    }
}

impl fmt::Display for SerdeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for SerdeError {}
