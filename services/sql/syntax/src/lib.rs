//! The text of SQL: scripts, statements, and errors that point into them.
//!
//! `sqlparser` makes the tokens. Its expression parser is not used: it hands subqueries to its own grammar, reads `->`
//! and `=>` otherwise than ksqlDB, and has no position for a missing token.
//!
//! Invariant: a statement has at most [`STATEMENT_BYTES_MAX`] bytes and [`DEPTH_MAX`] levels, so its users may recurse.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod ast;
mod error;
mod parser;
mod script;
mod tokens;
mod types;

pub use self::error::{Error, ErrorKind, Result, Span, did_you_mean};
pub use self::parser::{parse, parse_type};
pub use self::script::{Piece, is_complete, parameter_count, split, substitute};
pub use self::types::{DECIMAL_DIGITS_MAX, Quoted, Type};

/// The longest statement.
pub const STATEMENT_BYTES_MAX: usize = 256 << 10;
/// The most levels of expressions, types and subqueries.
pub const DEPTH_MAX: usize = 100;
