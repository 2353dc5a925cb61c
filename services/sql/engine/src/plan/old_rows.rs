//! What a query computes again for the old row of a table, in order to take that row out of its results.
//!
//! The outcome must be the same as when the row was new. The clock, random numbers and a replaced condition break that.

use highwater_sql_expr::{Expr, Function, Op};
use highwater_sql_syntax::ast::SourceKind;

use super::{Operation, Step};

impl Step {
    /// Whether it or an earlier step ranks rows or values. Unlike other queries, such a one is rejected if it could
    /// fail to take a row out.
    pub fn has_ranking(&self) -> bool {
        self.steps().iter().any(|step| match &step.operation {
            Operation::Aggregate(aggregation) => aggregation.calls.iter().any(|call| call.keeps_values),
            operation => matches!(operation, Operation::TopN(_)),
        })
    }

    /// Whether its rows are a table that comes from a Top-N, or from an aggregation of a table. If one of them cannot
    /// be written, skipping the update would leave an old row behind.
    pub fn has_retractions(&self) -> bool {
        let retracts = |step: &&Self| match &step.operation {
            Operation::Aggregate(_) => step.inputs[0].kind() == SourceKind::Table,
            operation => matches!(operation, Operation::TopN(_)),
        };
        self.kind() == SourceKind::Table && self.steps().iter().any(retracts)
    }

    /// The expressions of it and of earlier steps whose values for an old row decide what is taken out.
    pub fn recomputed(&self) -> Vec<&Expr> {
        let mut exprs = Vec::new();
        self.add_recomputed(false, &mut exprs);
        exprs
    }

    /// A description of the first of those expressions that differs between two evaluations.
    pub fn unrepeatable(&self) -> Option<String> {
        let mut differs = |expr: &Expr| {
            expr.args.is_empty()
                && matches!(&expr.op, Op::Call(name) if Function::is_volatile(name) || Function::reads_clock(name))
        };
        let expr = self.recomputed().into_iter().find(|expr| expr.any(&mut differs))?;
        Some(format!("{expr} differs each time, so an old row could not be taken out; store it in a table first"))
    }

    /// With `is_used`, a later step decides by the columns of this one's old rows.
    fn add_recomputed<'a>(&'a self, is_used: bool, exprs: &mut Vec<&'a Expr>) {
        let count_before = exprs.len();
        if self.inputs.first().is_some_and(|input| input.kind() == SourceKind::Table) {
            if let Operation::Filter(test) = &self.operation {
                exprs.push(test);
            } else if let (Operation::Project(columns), true) = (&self.operation, is_used) {
                exprs.extend(columns);
            } else if let Operation::Aggregate(aggregation) = &self.operation {
                exprs.extend(aggregation.calls.iter().flat_map(|call| &call.args).chain(&aggregation.group));
            } else if let Operation::TopN(top) = &self.operation {
                exprs.extend(top.ordering.order.iter().map(|key| &key.expr).chain(&top.ordering.partition));
            }
        }

        // A stream has no old rows, and only looks up the tables that it joins.
        let uses_inputs = self.kind() == SourceKind::Table && (is_used || exprs.len() > count_before);
        for input in &self.inputs {
            input.add_recomputed(uses_inputs, exprs);
        }
    }
}
