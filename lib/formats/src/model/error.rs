//! The error of every codec.

use std::fmt::Display;

use super::Value;
use crate::DEPTH_MAX;

/// Why a payload or a value does not fit its schema, and where in the value.
///
/// The path is built while the error travels outwards, so a codec pays nothing for it on success.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}{}{path}", if .path.is_empty() { "" } else { " at $" })]
pub struct CodecError {
    /// The place in the value, such as `.lines[2].price`. Empty if the value as a whole is meant.
    pub path: String,
    /// What is wrong.
    pub message: String,
}

impl CodecError {
    /// An error about the value at hand.
    pub fn new(message: impl Into<String>) -> Self {
        Self { path: String::new(), message: message.into() }
    }

    /// The error for a value of the wrong type.
    pub fn mismatch(expected: impl Display, found: &Value) -> Self {
        Self::new(format!("expected {expected}, found {}", found.kind_name()))
    }

    /// The error for a value that is nested more deeply than [`DEPTH_MAX`].
    pub fn too_deep() -> Self {
        Self::new(format!("the value is nested more than {DEPTH_MAX} levels deep"))
    }

    /// The same error, seen from the struct or map that has the value under `name`.
    #[must_use]
    pub fn in_field(mut self, name: impl Display) -> Self {
        self.path = format!(".{name}{}", self.path);
        self
    }

    /// The same error, seen from the array that has the value at `index`.
    #[must_use]
    pub fn in_element(mut self, index: usize) -> Self {
        self.path = format!("[{index}]{}", self.path);
        self
    }
}
