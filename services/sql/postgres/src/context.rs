//! Who runs a statement, with which settings and limits.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use highwater_sql_engine::Platform;

use crate::ReadView;

/// The name of the database that has this dialect.
pub const DATABASE: &str = "highwater_pg";

/// Creates a platform with the caller's credentials. Each thread of a statement needs its own.
pub type Caller = Arc<dyn Fn() -> Box<dyn Platform> + Send + Sync>;

/// What a statement is planned and run with.
#[derive(Clone)]
pub struct Context {
    /// Whose permissions it has.
    pub caller: Caller,
    /// The value of `current_user`. It grants nothing.
    pub user: String,
    /// The value of `pg_backend_pid`, if the session has a connection of PostgreSQL's protocol.
    pub process_id: Option<i32>,
    /// The session's run-time parameters, by their names in lower case.
    pub settings: Arc<BTreeMap<String, String>>,
    /// What it may use.
    pub limits: Limits,
    /// The earlier reads of its transaction, if that has `REPEATABLE READ`.
    pub view: Option<Arc<ReadView>>,
}

/// What the operator allows one statement.
#[derive(Clone, Debug)]
pub struct Limits {
    /// The memory of its operators.
    pub memory_bytes: usize,
    /// The size of its spill files.
    pub spill_bytes: u64,
    /// The folder for those files.
    pub spill_folder: PathBuf,
}

impl Context {
    /// Whether a statement goes on without a record that it cannot decode.
    pub(crate) fn skips_unreadable_records(&self) -> bool {
        self.settings.get("skip_unreadable_records").is_some_and(|value| value == "on")
    }

    /// The session's time zone: an IANA name, or an offset such as `+09:00`.
    pub(crate) fn time_zone(&self) -> &str {
        self.settings.get("timezone").map_or("UTC", String::as_str)
    }
}
