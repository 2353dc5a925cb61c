//! The key of a row's group in a `GROUP BY`, or of its partition in a Top-N with a single result.
//!
//! NULL is a group like any other, unless the query's state may lack earlier rows of that group.

use std::borrow::Cow;

use highwater_sql_expr::value::is_null;
use highwater_sql_expr::{Expr, Value};
use highwater_sql_syntax::{Result, fail};
use highwater_streams_engine::Table;
use smallvec::SmallVec;

use super::{Assembly, Changes, Evaluator, Key, Row};
use crate::plan::{Operation, Step};

#[derive(Clone)]
pub(super) struct Grouping {
    parts: Evaluator,
    /// Whether a group can have NULL in all parts of its key, and whether in only some.
    takes_all_null: bool,
    takes_some_null: bool,
}

impl Assembly<'_> {
    pub(super) fn grouping(&self, step: &Step, parts: &[Expr]) -> Result<Grouping> {
        let takes_all_null = self.plan.layout.null_groups.include(step.inputs[0].kind());
        let takes_some_null = takes_all_null || matches!(step.operation, Operation::TopN(_));
        Ok(Grouping { parts: self.evaluator(step, parts)?, takes_all_null, takes_some_null })
    }
}

impl Grouping {
    /// The key of a new row. If there is none, the record fails.
    pub fn key_of_new(&self, row: &Row) -> Key {
        self.parts.observer.ok(self.try_key(row)).flatten()
    }

    /// The key of a table's new or old row, which is null if the row is in no group. See [`checked`](Self::checked).
    pub fn key(&self, row: &Row) -> Key {
        self.try_key(row).ok().flatten()
    }

    /// Fails each update of a table whose new row can be in no group.
    pub fn checked(&self, table: &Table<Key, Row>) -> Table<Key, Row> {
        let grouping = self.clone();
        table.checked(move |row| _ = grouping.key_of_new(row))
    }

    /// Gives a stream's rows with NULL in their group a key. All others must have that of their group already.
    pub fn with_null_groups(self, rows: &Changes) -> Changes {
        rows.fill_null_keys(move |row, partition| {
            // Producers put records without a key anywhere, and a group must be in one task.
            if row.is_some() && self.takes_all_null && partition.is_some_and(|partition| partition != 0) {
                self.parts.observer.fail(
                    &"the key is NULL, and the query groups by it without a repartition; create it again after SET \
                      'highwater.repartition.sources' = 'true'",
                );
            }
            self.key_of_new(row.as_ref()?)
        })
    }

    fn try_key(&self, row: &Row) -> Result<Key> {
        let parts = self.parts.exprs.iter().map(|part| part.eval(&row.0).map(Cow::into_owned));
        let parts = parts.collect::<Result<SmallVec<[Value; 2]>>>()?;

        let nulls = parts.iter().filter(|part| is_null(part)).count();
        let is_taken = if nulls == parts.len() { self.takes_all_null } else { nulls == 0 || self.takes_some_null };
        if !is_taken {
            fail!(
                "the row's group is NULL, and the query's state may lack such rows because earlier versions dropped \
                 them; create the query anew, in a queries file with another name and topic"
            );
        }
        Ok(self.parts.key_encoding.row_key_of(&parts))
    }
}

#[cfg(test)]
mod tests;
