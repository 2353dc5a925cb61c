//! PostgreSQL's types of expressions, and its meaning of numbers and casts.
//!
//! Invariants:
//! * Exact arithmetic never wraps. A result that does not fit its type is an error.
//! * A `numeric` expression has one scale for all rows, and at most 38 digits.
//!
//! Source: the chapters "Type Conversion" and "Functions and Operators" of PostgreSQL's manual.

pub(crate) mod arithmetic;
pub(crate) mod casts;
pub(crate) mod lists;
pub(crate) mod math;
pub(crate) mod moving_sum;
pub(crate) mod numeric;
pub(crate) mod summaries;
pub(crate) mod type_names;
mod typed;

use std::fmt::Display;

pub(crate) use self::typed::{Type, Typed, Typing};
use crate::{Error, Result, SqlState};

/// The size of the arrays, rows or texts that one expression creates for a batch.
const BATCH_BYTES_MAX: usize = 64 << 20;

pub(crate) fn unsupported(what: impl Display) -> Error {
    SqlState::FEATURE_NOT_SUPPORTED.error(format_args!("{what} is not supported"))
}

/// Its error lets the statement start again with smaller batches.
fn check_batch_bytes(bytes: usize) -> Result<()> {
    if bytes > BATCH_BYTES_MAX {
        let message = format!("the values of an expression need more than {} MiB", BATCH_BYTES_MAX >> 20);
        return Err(SqlState::OUT_OF_MEMORY.error(message));
    }
    Ok(())
}

fn out_of_range(ty: &Type) -> Error {
    SqlState::NUMERIC_VALUE_OUT_OF_RANGE.error(format_args!("{ty} out of range"))
}

fn division_by_zero() -> Error {
    SqlState::DIVISION_BY_ZERO.error("division by zero")
}
