//! Plain SELECT in PostgreSQL's dialect, on DataFusion.
//!
//! * `syntax` parses a statement within its limits, and `planning` turns it into a [`Query`].
//! * `dialect` and `functions` give PostgreSQL's meaning to what DataFusion lacks or does differently.
//! * `relations` and `scan` read streams, tables and topics into Arrow. `catalog` describes them.
//! * `execution` runs a query as a [`Cursor`], within its memory and spill limits.
//! * `session` has the state of a connection, and `types` the formats of values.
//!
//! Invariants:
//! * A statement has PostgreSQL's result or fails, apart from the differences that the manual lists.
//! * A statement reaches the outside only through its caller's `Platform`, and through its own spill files.

mod catalog;
mod context;
mod dialect;
mod error;
mod execution;
mod functions;
mod notices;
mod planning;
mod relations;
mod scan;
mod session;
mod syntax;
mod types;

pub use self::context::{Caller, Context, DATABASE, Limits};
pub use self::error::{Error, Result, SqlState};
pub use self::execution::Cursor;
pub use self::functions::function_names;
pub use self::planning::Query;
pub use self::scan::ReadView;
pub use self::session::{
    Binding, Client, Column, Completion, CopyMessage, Scope, Session, Status, check_planning, is_complete, split,
};
pub use self::syntax::parse;
pub use self::types::{PgType, ksql};
