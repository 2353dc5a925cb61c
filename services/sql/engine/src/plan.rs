//! A query as a tree of steps. A persistent query is stored in this form, so a new planner does not change what runs.

mod check;
mod prune;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use highwater_sql_expr::{Aggregate, Expr};
use highwater_sql_syntax::Type;
use highwater_sql_syntax::ast::{JoinKind, Window, Within};
use serde::{Deserialize, Serialize};

use crate::partitioning::Partitioning;
use crate::topology::KeyEncoding;
use crate::{Columns, Source};

const FIRST_VERSION: u32 = 1;
const VERSION_WITH_PARTIALS: u32 = 2;
/// The versions of the plans that this program reads.
pub(crate) const PLAN_VERSIONS: RangeInclusive<u32> = FIRST_VERSION..=VERSION_WITH_PARTIALS;

/// A streaming query.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    pub(crate) root: Step,
    pub(crate) columns: Columns,
    /// For each part of the key, the column that has it. The bounds of a window come last.
    pub(crate) key: Vec<Option<usize>>,
    /// Where a persistent query writes.
    pub(crate) sink: Option<Sink>,
    #[serde(default)]
    pub(crate) layout: Layout,
    /// Whether an aggregation may leave out an update that another one replaces before the commit.
    #[serde(default)]
    pub(crate) coalesces_updates: bool,
}

/// The planner's decisions that a query's state depends on. `CREATE OR REPLACE` takes them from the old plan.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Layout {
    pub key_encoding: KeyEncoding,
    /// By topic, for the sources that a join or an aggregation could read without a repartition.
    pub partitionings: BTreeMap<String, Partitioning>,
    #[serde(default)]
    pub column_rules: ColumnRules,
    /// Whether the rows for final results are combined where they can be. A repartition then has partial aggregates.
    #[serde(default)]
    pub combines_rows: bool,
    /// Whether sums are combined too, which changes the result of one that overflows.
    #[serde(default)]
    pub combines_sums: bool,
}

/// How computed columns get their types and names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) enum ColumnRules {
    /// A rounded decimal keeps its precision, and `*` always calls a synthetic key `ROWKEY`.
    #[default]
    Original,
    /// A rounded decimal gains a digit, and a synthetic key avoids the names of the sources' columns.
    Revised,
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

impl Plan {
    /// Whether an aggregation combines its rows into partial aggregates before they reach their windows.
    pub(crate) fn combines(&self, aggregation: &Aggregation) -> bool {
        let is_enabled = if aggregation.is_final { self.layout.combines_rows } else { self.coalesces_updates };
        is_enabled && aggregation.window.is_some() && aggregation.calls.iter().all(|call| call.merges(&self.layout))
    }

    /// The lowest version that has all that its state depends on. An older server would ignore a field of the layout.
    pub(crate) fn version(&self) -> u32 {
        let has_partials = |step: &&Step| {
            let Operation::Aggregate(aggregation) = &step.operation else { return false };
            aggregation.is_final && self.combines(aggregation)
        };
        if self.root.steps().iter().any(has_partials) { VERSION_WITH_PARTIALS } else { FIRST_VERSION }
    }
}

impl Call {
    fn merges(&self, layout: &Layout) -> bool {
        let Some(aggregate) = Aggregate::named(&self.name).filter(|_| !self.is_distinct) else { return false };
        aggregate.merges_exactly(&self.ty) || layout.combines_sums && aggregate.merges_unless_it_overflows(&self.ty)
    }
}

impl Aggregation {
    fn width(&self) -> usize {
        self.group.len() + self.window.map_or(0, |_| 2) + self.calls.len()
    }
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
            Operation::Aggregate(aggregation) => aggregation.width(),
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
            .filter_map(|step| if let Operation::Scan(source, _) = &step.operation { Some(&**source) } else { None })
            .collect()
    }

    /// Removes the columns that nothing uses, and numbers the steps from `next_id`.
    pub fn finish(mut self, next_id: &mut usize) -> Self {
        self.prune(vec![true; self.width]);
        self.number(next_id);
        self
    }

    fn number(&mut self, next_id: &mut usize) {
        for input in &mut self.inputs {
            input.number(next_id);
        }
        self.id = *next_id;
        *next_id += 1;
    }
}
