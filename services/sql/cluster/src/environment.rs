//! What the functions of one persistent query know.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_sql_engine::Environment;

/// The server's environment, and whether the query prints the square brackets of a time pattern.
///
/// Version 0.1.0 has printed them, and such a text may be a key of the state. So they are printed for as long as the
/// query's checkpoints say that it has the keys of that version.
pub(crate) struct QueryEnvironment {
    server: Arc<dyn Environment>,
    is_legacy: AtomicBool,
}

impl QueryEnvironment {
    pub fn new(server: Arc<dyn Environment>) -> Self {
        Self { server, is_legacy: AtomicBool::new(false) }
    }

    /// The query's checkpoints say so after its expressions are compiled, but before its first record.
    pub fn set_legacy(&self, is_legacy: bool) {
        self.is_legacy.store(is_legacy, Ordering::Relaxed);
    }
}

impl Environment for QueryEnvironment {
    fn now_ms(&self) -> i64 {
        self.server.now_ms()
    }

    fn random(&self) -> u64 {
        self.server.random()
    }

    fn prints_brackets(&self) -> bool {
        self.is_legacy.load(Ordering::Relaxed)
    }
}
