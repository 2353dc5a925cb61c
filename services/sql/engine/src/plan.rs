//! A query as a tree of steps. A persistent query is stored in this form, so a new planner does not change what runs.

mod check;
mod old_rows;
mod over;
mod prune;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use highwater_sql_expr::{Aggregate, Expr};
use highwater_sql_syntax::Type;
use highwater_sql_syntax::ast::{JoinKind, SourceKind, Window, Within};
use serde::{Deserialize, Serialize};

pub(crate) use self::over::{Expiry, Ordering, Over, OverFunction, PRECEDING_ROWS_MAX, RANKS_MAX, SortKey, TopN};
use crate::partitioning::Partitioning;
use crate::topology::KeyEncoding;
use crate::{Columns, Source};

/// The version of the plans that this program writes. A server ignores fields that it does not know, so a field that
/// a query's state depends on needs a new version.
pub(crate) const PLAN_VERSION: u32 = 4;
/// The versions of the plans that this program reads.
pub(crate) const PLAN_VERSIONS: RangeInclusive<u32> = 1..=PLAN_VERSION;

/// See [`Layout::disorder_ms`]. It covers the batching of several producers, and a pause of a few seconds.
pub(crate) const DISORDER_MS: u32 = 5_000;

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
    /// Whether the `SUM` of `INT` in a `GROUP BY` is a `BIGINT`.
    #[serde(default)]
    pub widens_sums: bool,
    /// Whether its state cannot be from a version that went on with NULL where an expression failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_no_failed_rows: bool,
    #[serde(default)]
    pub null_groups: NullGroups,
    /// Whether the rows for final results are combined where they can be. A repartition then has partial aggregates.
    #[serde(default)]
    pub combines_rows: bool,
    /// Whether sums are combined too, which changes the result of one that overflows.
    #[serde(default)]
    pub combines_sums: bool,
    /// The disorder that an operator without a `GRACE PERIOD` tolerates. Plans before version 0.1.6 have 0.
    #[serde(default)]
    pub disorder_ms: u32,
    /// Whether an outer join without a `GRACE PERIOD` keeps its rows for as long as an inner one.
    #[serde(default)]
    pub keeps_outer_rows: bool,
    /// The topics of the tables whose keys may be in several partitions, if they have a `TIMESTAMP` column or are
    /// captured.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub scattered_tables: BTreeSet<String>,
    /// Whether it stores the rows of tables on Debezium's topics, for truncations and for values that are not repeated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_captured_rows: bool,
    /// For each of Debezium's topics: the timestamp of its newest event at the query's start. A later event must
    /// not seem to have renamed a column.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub checked_events: BTreeMap<String, i64>,
    /// Whether the rows in its repartitions name their source records, which are then their dead letters.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub traces_sources: bool,
}

/// Which of a query's groups may have NULL in their key. A row of any other such group fails.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum NullGroups {
    /// For the plans before version 4, whose state lacks the rows of those groups.
    #[default]
    Never,
    /// For an older query of a queries file. It may have such a state, and would take rows out of it that were never
    /// added.
    OfStreams,
    Always,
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
    /// Gives a stream a new key. It is null if a part is, unless the stream is only partitioned by it. An aggregation
    /// gives those rows the keys of their groups.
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
    /// Merges streams, each of which ends in a projection. With `repartitions`, each passes through a topic first.
    UnionAll {
        repartitions: bool,
    },
    TopN(TopN),
    Over(Over),
    WindowRows(WindowRows),
}

/// Stores a windowed table as a plain one, until `retention_ms` after the end of each window.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct WindowRows {
    /// If all windows have one size, their end is left out of the key.
    pub size_ms: Option<i64>,
    pub retention_ms: i64,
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
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Call {
    pub name: String,
    pub args: Vec<Expr>,
    pub ty: Type,
    pub is_distinct: bool,
    /// Whether it is `MIN` or `MAX` over a table, which keeps all values in their order.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_values: bool,
    /// The most values of `COLLECT_LIST` or `COLLECT_SET`, if the user has set a limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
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

impl Layout {
    /// That of a new query, before its session and its sources are considered.
    pub fn newest() -> Self {
        Self {
            key_encoding: KeyEncoding::Canonical,
            column_rules: ColumnRules::Revised,
            widens_sums: true,
            has_no_failed_rows: true,
            null_groups: NullGroups::Always,
            disorder_ms: DISORDER_MS,
            keeps_outer_rows: true,
            ..Self::default()
        }
    }

    /// That of a new query in a queries file. A file's columns have the same types on every cluster, however old.
    pub fn newest_of_file() -> Self {
        Self {
            column_rules: ColumnRules::Original,
            widens_sums: false,
            combines_rows: true,
            keeps_captured_rows: true,
            traces_sources: true,
            ..Self::newest()
        }
    }

    /// That of a query in a queries file that has run before layouts were stored. Tolerating more disorder does not
    /// change its state.
    pub fn oldest_of_file() -> Self {
        Self { disorder_ms: DISORDER_MS, null_groups: NullGroups::OfStreams, ..Self::default() }
    }
}

impl Plan {
    /// How much later its windows close while records arrive, because it has final results or an outer join without
    /// a grace period.
    pub fn delay_ms(&self) -> u32 {
        let lacks_grace = |step: &Step| match &step.operation {
            Operation::Join(Join { kind, within: Some(within), .. }) => {
                *kind != JoinKind::Inner && within.grace.is_none()
            }
            other => other.is_final_without_grace(),
        };
        if self.root.steps().into_iter().any(lacks_grace) { self.layout.disorder_ms } else { 0 }
    }

    /// Whether one of its sources is a table on Debezium's topic.
    pub(crate) fn reads_change_events(&self) -> bool {
        self.root.sources().iter().any(|source| source.value.encoding.is_debezium())
    }

    /// Its default for `partition.idle.ms`, if that differs. Results that wait anyway can wait for a paused producer.
    pub fn partition_idle_ms(&self) -> Option<u32> {
        let disorder_ms = self.layout.disorder_ms;
        let waits = |step: &Step| match &step.operation {
            Operation::Over(over) => !over.names_grace,
            other => other.is_final_without_grace(),
        };
        (disorder_ms > 0 && self.root.steps().into_iter().any(waits)).then_some(disorder_ms)
    }

    /// Whether an aggregation combines its rows into partial aggregates before they reach their windows.
    pub(crate) fn combines(&self, aggregation: &Aggregation) -> bool {
        let is_enabled = if aggregation.is_final { self.layout.combines_rows } else { self.coalesces_updates };
        let has_panes = aggregation.window.is_some() && aggregation.time_zone.is_none();
        is_enabled && has_panes && aggregation.calls.iter().all(|call| call.merges(&self.layout))
    }
}

impl Operation {
    fn is_final_without_grace(&self) -> bool {
        matches!(self, Self::Aggregate(Aggregation { is_final: true, window: Some(Window { grace: None, .. }), .. }))
    }

    /// Whether it removes old windows from its state, and leaves their rows in the result.
    pub fn forgets_windows(&self) -> bool {
        matches!(self, Self::WindowRows(_) | Self::TopN(TopN { expiry: Some(Expiry::Window { .. }), .. }))
    }
}

impl NullGroups {
    pub fn include(self, input: SourceKind) -> bool {
        self == Self::Always || self == Self::OfStreams && input == SourceKind::Stream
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
            Operation::TopN(_) => self.width + 1,
            Operation::Over(over) => self.width + over.functions.len(),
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

    /// Each source once, in the order of the scans.
    pub fn sources(&self) -> Vec<&Source> {
        let mut sources = Vec::new();
        for (source, _) in self.scans() {
            if !sources.contains(&source) {
                sources.push(source);
            }
        }
        sources
    }

    /// The topics with more than one scan.
    pub fn shared_topics(&self) -> BTreeSet<String> {
        let mut seen = BTreeSet::new();
        self.scans().map(|(source, _)| &source.topic).filter(|topic| !seen.insert(*topic)).cloned().collect()
    }

    /// The columns that any scan of a topic reads. Its records are decoded once for all of them.
    pub fn scanned_columns(&self, topic: &str) -> Vec<usize> {
        let scans = self.scans().filter(|(source, _)| source.topic == topic);
        let mut seen = BTreeSet::new();
        scans.flat_map(|(_, columns)| columns).copied().filter(|column| seen.insert(*column)).collect()
    }

    fn scans(&self) -> impl Iterator<Item = (&Source, &[usize])> {
        self.steps().into_iter().filter_map(|step| {
            let Operation::Scan(source, columns) = &step.operation else { return None };
            Some((&**source, &columns[..]))
        })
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
