//! Typed expressions: how they are made from calls, stored in plans, and evaluated.
//!
//! Every operator is a row of the table of [`FUNCTIONS`], which also makes the manual.
//!
//! Invariants:
//! * A value has the type of its expression. Conversions are explicit in an [`Expr`].
//! * One evaluation takes bounded time and memory, and reports an overflow instead of wrapping.
//! * The clock and random numbers come from an [`Environment`].

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod aggregates;
mod cast;
mod compile;
mod decimal;
mod expr;
mod functions;
pub mod json;
pub mod logical;
mod signature;
mod sortable;
mod time;
pub mod value;
mod zoned_windows;

pub use highwater_calendar_zoned::{DateFormat, Dialect, Purpose};
pub use highwater_formats::model::Value;

pub use self::aggregates::{AGGREGATES, Aggregate, Growth};
pub use self::cast::{cast, cast_exactly, common_type};
pub use self::compile::{Compiled, Context, Environment};
pub use self::expr::{Expr, Op};
pub use self::functions::{FUNCTIONS, Function};
pub use self::signature::BindLambda;
pub use self::sortable::encode_sortable;
pub use self::zoned_windows::ZonedWindows;
