//! A query as a tree of steps. A persistent query is stored in this form, so a new planner does not change what runs.

use highwater_sql_expr::Expr;
use highwater_sql_syntax::Type;
use highwater_sql_syntax::ast::{JoinKind, Window, Within};
use serde::{Deserialize, Serialize};

use crate::{Columns, Source};

/// A streaming query.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    pub(crate) root: Step,
    pub(crate) columns: Columns,
    /// For each part of the key, the column that has it. The bounds of a window come last.
    pub(crate) key: Vec<Option<usize>>,
    /// Where a persistent query writes.
    pub(crate) sink: Option<Sink>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Sink {
    pub source: Source,
    /// The column of each of the source's value columns.
    pub values: Vec<usize>,
    /// Whether the result is kept in a store of its own, for pull queries.
    pub is_materialized: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Step {
    pub operation: Operation,
    pub inputs: Vec<Step>,
    /// The number of its columns.
    pub width: usize,
    /// Its index among the steps of its plan, inputs first.
    pub id: usize,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Operation {
    /// With the positions in the source's layout of the columns in use.
    Scan(Box<Source>, Vec<usize>),
    Filter(Expr),
    Project(Vec<Expr>),
    /// Has the `kept` columns of its input, and an element of each array, in step.
    Explode {
        arrays: Vec<Expr>,
        kept: Vec<usize>,
    },
    /// Gives a stream a new key. It is null if a part is, unless the stream is only partitioned by it.
    Rekey {
        key: Vec<Expr>,
        keeps_nulls: bool,
    },
    /// Sends a table's rows to the partitions of their keys.
    Repartition,
    Aggregate(Aggregation),
    /// Has the columns of both inputs.
    Join(Join),
    Values(Vec<Vec<Expr>>),
    /// By columns, each with whether it is descending and has NULL first. Only the first `kept` rows are needed.
    Sort {
        keys: Vec<(usize, bool, bool)>,
        kept: Option<u64>,
    },
    Limit {
        offset: u64,
        count: Option<u64>,
    },
    Distinct,
    Union,
}

/// Its columns are the group, the bounds of the window if there is one, and the calls.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Aggregation {
    pub group: Vec<Expr>,
    pub calls: Vec<Call>,
    pub window: Option<Window>,
    /// A row's time, for windows in a plain SELECT.
    pub time: Option<Expr>,
    pub is_final: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Call {
    pub name: String,
    pub args: Vec<Expr>,
    pub ty: Type,
    pub is_distinct: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Join {
    pub kind: JoinKind,
    /// What must be equal, over the columns of the left and of the right input.
    pub keys: [Vec<Expr>; 2],
    /// What else must hold, over the columns of both.
    pub tests: Vec<Expr>,
    pub within: Option<Within>,
    /// Whether the left input is a table that has another key.
    pub is_foreign: bool,
}

impl Step {
    pub fn leaf(operation: Operation, width: usize) -> Self {
        Self { operation, inputs: Vec::new(), width, id: 0 }
    }

    /// The step that takes this one's rows.
    pub fn then(self, operation: Operation) -> Self {
        let width = match &operation {
            Operation::Project(columns) => columns.len(),
            Operation::Explode { arrays, kept } => kept.len() + arrays.len(),
            Operation::Aggregate(it) => it.group.len() + it.window.map_or(0, |_| 2) + it.calls.len(),
            _ => self.width,
        };
        Self { operation, inputs: vec![self], width, id: 0 }
    }

    pub fn filtered(self, test: Option<Expr>) -> Self {
        match test {
            Some(test) => self.then(Operation::Filter(test)),
            None => self,
        }
    }

    /// It and all steps before it, inputs first.
    pub fn steps(&self) -> Vec<&Self> {
        self.inputs.iter().flat_map(Self::steps).chain([self]).collect()
    }

    pub fn sources(&self) -> Vec<&Source> {
        self.steps()
            .into_iter()
            .filter_map(|it| if let Operation::Scan(source, _) = &it.operation { Some(&**source) } else { None })
            .collect()
    }

    /// Removes the columns that nothing uses, and numbers the steps from `next_id`.
    pub fn finish(mut self, next_id: &mut usize) -> Self {
        self.prune(vec![true; self.width]);
        self.number(next_id);
        self
    }

    fn number(&mut self, next_id: &mut usize) {
        self.inputs.iter_mut().for_each(|input| input.number(next_id));
        self.id = std::mem::replace(next_id, *next_id + 1);
    }

    /// Returns the new position of each column that is `needed`.
    fn prune(&mut self, mut needed: Vec<bool>) -> Vec<usize> {
        let kept = needed.iter().scan(0, |count, it| Some(std::mem::replace(count, *count + usize::from(*it))));
        let (compacted, unchanged): (Vec<_>, Vec<_>) = (kept.collect(), (0..self.width).collect());
        let (mut flags, Self { operation, inputs, width, .. }) = (needed.clone().into_iter(), self);
        match operation {
            Operation::Scan(_, columns) => {
                columns.retain(|_| flags.next() == Some(true));
                *width = columns.len();
                compacted
            }
            Operation::Project(columns) => {
                columns.retain(|_| flags.next() == Some(true));
                *width = columns.len();
                inputs[0].prune_for(Vec::new(), columns.iter_mut().collect());
                compacted
            }
            Operation::Aggregate(Aggregation { group, calls, time, .. }) => {
                let args = calls.iter_mut().flat_map(|call| &mut call.args);
                inputs[0].prune_for(Vec::new(), group.iter_mut().chain(args).chain(time).collect());
                unchanged
            }
            Operation::Filter(_) | Operation::Rekey { .. } | Operation::Repartition => {
                let exprs = match operation {
                    Operation::Filter(test) => vec![test],
                    Operation::Rekey { key, .. } => key.iter_mut().collect(),
                    _ => Vec::new(),
                };
                let positions = inputs[0].prune_for(needed, exprs);
                *width = inputs[0].width;
                positions
            }
            // Copying the arrays into each row would take quadratic time.
            Operation::Explode { arrays, kept } => {
                let (own, positions) = (kept.len(), inputs[0].prune_for(needed, arrays.iter_mut().collect()));
                *kept = kept.iter().filter(|_| flags.next() == Some(true)).map(|at| positions[*at]).collect();
                *width = kept.len() + arrays.len();
                compacted.into_iter().take(own).chain(kept.len()..*width).collect()
            }
            Operation::Join(Join { keys: [left_keys, right_keys], tests, .. }) => {
                tests.iter_mut().for_each(|test| test.columns(&mut |at| needed[*at] = true));
                let right_needed = needed.split_off(inputs[0].width);
                let mut positions = inputs[0].prune_for(needed, left_keys.iter_mut().collect());
                let right = inputs[1].prune_for(right_needed, right_keys.iter_mut().collect());
                positions.extend(right.into_iter().map(|at| inputs[0].width + at));
                tests.iter_mut().for_each(|test| test.columns(&mut |at| *at = positions[*at]));
                *width = inputs[0].width + inputs[1].width;
                positions
            }
            Operation::Values(_)
            | Operation::Sort { .. }
            | Operation::Limit { .. }
            | Operation::Distinct
            | Operation::Union => {
                inputs.iter_mut().for_each(|input| _ = input.prune(vec![true; input.width]));
                unchanged
            }
        }
    }

    /// Also keeps the columns of `exprs`, and moves them to their new positions.
    fn prune_for(&mut self, mut needed: Vec<bool>, mut exprs: Vec<&mut Expr>) -> Vec<usize> {
        needed.resize(self.width, false);
        exprs.iter_mut().for_each(|expr| expr.columns(&mut |at| needed[*at] = true));
        let positions = self.prune(needed);
        exprs.iter_mut().for_each(|expr| expr.columns(&mut |at| *at = positions[*at]));
        positions
    }
}
