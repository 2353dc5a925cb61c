//! A column that is `text` only because its field is null in the sample of an undeclared topic.
//!
//! Its numbers can be shown and cast, but as text 9 is greater than 50. So a scan that finds a number fails if the
//! statement depends on the column's order, and otherwise adds a notice.

use std::sync::atomic::{AtomicBool, Ordering};

use highwater_sql_engine::{Relation, Value};
use highwater_sql_expr::json::Cell;
use highwater_streams_engine::RawRecord;

use crate::notices::Notices;
use crate::{Result, SqlState};

/// The use of such a column in one statement.
#[derive(Debug)]
pub(crate) struct UntypedField {
    name: String,
    notices: Notices,
    is_ordered: AtomicBool,
    is_reported: AtomicBool,
}

impl UntypedField {
    pub fn new(name: &str, notices: Notices) -> Self {
        Self { name: name.to_owned(), notices, is_ordered: AtomicBool::new(false), is_reported: AtomicBool::new(false) }
    }

    /// Records that the statement depends on the order of its texts.
    pub fn mark_ordered(&self) {
        self.is_ordered.store(true, Ordering::Relaxed);
    }

    /// Checks the value that was decoded from a record.
    pub fn check(&self, cell: &Cell<'_>, record: &RawRecord) -> Result<()> {
        // Only a string of JSON is borrowed from its record.
        let Cell::Owned(value) = cell else { return Ok(()) };
        if self.is_reported.load(Ordering::Relaxed)
            || !may_be_number(value)
            || !Relation::has_number(record, &self.name)
        {
            return Ok(());
        }

        let message = format!(
            "the field {} has numbers, but is text because it is null in the sampled records: cast it to a number, or \
             declare the columns with CREATE STREAM",
            self.name
        );
        if self.is_ordered.load(Ordering::Relaxed) {
            return Err(SqlState::DATATYPE_MISMATCH.error(message));
        }
        self.notices.add(&message);
        self.is_reported.store(true, Ordering::Relaxed);
        Ok(())
    }
}

fn may_be_number(value: &Value) -> bool {
    if let Value::Array(elements) = value {
        return elements.iter().any(may_be_number);
    }
    matches!(value, Value::String(text) if text.parse::<f64>().is_ok())
}
