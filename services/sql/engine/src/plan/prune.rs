//! Removes the columns that no later step uses, so that they are neither decoded nor stored.

use highwater_sql_expr::Expr;

use super::{Aggregation, Join, Operation, Step};

impl Step {
    /// Returns the new position of each column that is `needed`.
    pub(super) fn prune(&mut self, needed: Vec<bool>) -> Vec<usize> {
        assert_eq!(needed.len(), self.width, "each column is needed or not");
        let unchanged = (0..self.width).collect();
        let inputs = &mut self.inputs;

        let (positions, width) = match &mut self.operation {
            Operation::Scan(_, columns) => (retain(columns, &needed), columns.len()),
            Operation::Project(columns) => {
                let positions = retain(columns, &needed);
                inputs[0].prune_for(Vec::new(), columns.iter_mut());
                (positions, columns.len())
            }
            Operation::Aggregate(Aggregation { group, calls, time, .. }) => {
                let args = calls.iter_mut().flat_map(|call| &mut call.args);
                inputs[0].prune_for(Vec::new(), group.iter_mut().chain(args).chain(time));
                (unchanged, self.width)
            }
            Operation::Filter(test) => (inputs[0].prune_for(needed, [test]), inputs[0].width),
            Operation::Rekey { key, .. } => (inputs[0].prune_for(needed, key), inputs[0].width),
            Operation::Repartition | Operation::WindowRows(_) => (inputs[0].prune(needed), inputs[0].width),
            Operation::Explode { arrays, kept } => {
                (prune_explode(arrays, kept, &mut inputs[0], needed), kept.len() + arrays.len())
            }
            Operation::Join(join) => (prune_join(join, inputs, needed), inputs[0].width + inputs[1].width),
            Operation::TopN(top) => inputs[0].prune_before_appended(needed, top.ordering.exprs_mut()),
            Operation::Over(over) => inputs[0].prune_before_appended(needed, over.exprs_mut()),
            Operation::UnionAll { .. } => {
                for input in &mut inputs[1..] {
                    input.prune(needed.clone());
                }
                (inputs[0].prune(needed), inputs[0].width)
            }
            Operation::Values(_)
            | Operation::Sort { .. }
            | Operation::Limit { .. }
            | Operation::Distinct
            | Operation::Union => {
                for input in inputs {
                    input.prune(vec![true; input.width]);
                }
                (unchanged, self.width)
            }
        };

        self.width = width;
        positions
    }

    /// Prunes the input of a step that appends columns. Returns that step's positions and width.
    fn prune_before_appended(&mut self, needed: Vec<bool>, exprs: Vec<&mut Expr>) -> (Vec<usize>, usize) {
        let appended = needed.len() - self.width;
        let mut positions = self.prune_for(needed, exprs);
        positions.extend(self.width..self.width + appended);
        (positions, self.width + appended)
    }

    /// Also keeps the columns of `exprs`, and moves them to their new positions.
    fn prune_for<'a>(&mut self, mut needed: Vec<bool>, exprs: impl IntoIterator<Item = &'a mut Expr>) -> Vec<usize> {
        let mut exprs: Vec<_> = exprs.into_iter().collect();
        needed.resize(self.width, false);
        for expr in &mut exprs {
            expr.columns(&mut |at| needed[*at] = true);
        }

        let positions = self.prune(needed);
        for expr in exprs {
            expr.columns(&mut |at| *at = positions[*at]);
        }
        positions
    }
}

/// An array is kept only if a later step needs it, since copying it into each of its rows takes quadratic time.
fn prune_explode(arrays: &mut [Expr], kept: &mut Vec<usize>, input: &mut Step, needed: Vec<bool>) -> Vec<usize> {
    let mut positions = retain(kept, &needed);
    positions.extend(kept.len()..kept.len() + arrays.len());

    let input_positions = input.prune_for(needed, arrays);
    for column in kept {
        *column = input_positions[*column];
    }
    positions
}

fn prune_join(join: &mut Join, inputs: &mut [Step], mut needed: Vec<bool>) -> Vec<usize> {
    for test in &mut join.tests {
        test.columns(&mut |at| needed[*at] = true);
    }

    let right_needed = needed.split_off(inputs[0].width);
    let mut positions = inputs[0].prune_for(needed, &mut join.keys[0]);
    let right_positions = inputs[1].prune_for(right_needed, &mut join.keys[1]);
    positions.extend(right_positions.into_iter().map(|at| inputs[0].width + at));

    for test in &mut join.tests {
        test.columns(&mut |at| *at = positions[*at]);
    }
    positions
}

/// Keeps the `needed` columns, and returns their new positions by their old ones.
fn retain<T>(columns: &mut Vec<T>, needed: &[bool]) -> Vec<usize> {
    let mut positions = Vec::new();
    for (column, is_needed) in std::mem::take(columns).into_iter().zip(needed) {
        positions.push(columns.len());
        if *is_needed {
            columns.push(column);
        }
    }
    positions
}
