//! Computes the columns of a step in the row that it gets. Those that are only passed on are not copied.

use highwater_sql_expr::{Expr, Op, Value};
use highwater_sql_syntax::Result;

use super::{Assembly, Evaluator, Row};
use crate::plan::Step;
use crate::selection::Selection;

pub(super) struct Projection {
    input_width: usize,
    /// The columns that are appended to the input.
    computed: Evaluator,
    /// Picks the result from both.
    selection: Selection,
    /// Whether it leaves every row as it is.
    pub is_identity: bool,
}

impl Assembly<'_> {
    pub(super) fn projection(&self, step: &Step, columns: &[Expr], input_width: usize) -> Result<Projection> {
        let mut computed = Vec::new();
        let mut positions = Vec::new();
        for column in columns {
            if let Op::Column(at, _) = column.op
                && at < input_width
                && !positions.contains(&at)
            {
                positions.push(at);
            } else {
                positions.push(input_width + computed.len());
                computed.push(column.clone());
            }
        }

        Ok(Projection {
            input_width,
            computed: self.evaluator(step, &computed)?,
            selection: Selection::new(&positions).expect("a repeated column is computed"),
            is_identity: positions.into_iter().eq(0..input_width),
        })
    }
}

impl Projection {
    pub fn apply(&self, mut row: Row) -> Row {
        // A stored row may be from a query that this one has replaced.
        if row.0.len() != self.input_width {
            row.0.resize(self.input_width, Value::Null);
        }
        self.computed.append_values(&mut row);
        self.selection.apply(&mut row.0);
        row
    }
}
