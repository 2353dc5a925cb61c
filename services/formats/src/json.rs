//! JSON text: a tree that keeps what `serde_json::Value` loses.

mod tree;

pub use self::tree::{Json, JsonError, Number, Object};

#[cfg(test)]
mod tests;
