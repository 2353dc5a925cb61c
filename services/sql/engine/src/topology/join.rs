//! Joins on Streams.

use highwater_sql_expr::Value;
use highwater_sql_syntax::ast::{JoinKind, Within};
use highwater_sql_syntax::{Result, fail};
use highwater_streams_engine::{JoinWindow, Table};

use super::rows::has_null_part;
use super::{Assembly, Changes, DEFAULT_GRACE_MS, Evaluator, Flow, Key, Row, duration};
use crate::plan::{Join, Step};

type Rows = Table<Key, Row>;

/// Builds the operators of one join.
struct Joiner {
    kind: JoinKind,
    /// Only a left join has tests here. A row that fails them has no partner.
    tests: Evaluator,
    /// The number of the key's parts.
    key_width: usize,
    left_width: usize,
    width: usize,
    /// Whether an outer join without a grace period keeps its rows for late partners.
    keeps_rows: bool,
}

impl Assembly<'_> {
    pub(super) fn join(&self, step: &Step, join: &Join, left: &Step, right: &Step) -> Result<Flow> {
        let name = step.store_name(&self.plan.root);
        let tests = self.evaluator(step, &join.tests)?;
        // A push query has its state in memory.
        let keeps_rows = self.plan.layout.keeps_outer_rows && self.plan.sink.is_some();
        let key_width = join.keys[0].len();
        let joiner =
            Joiner { kind: join.kind, tests, key_width, left_width: left.width, width: step.width, keeps_rows };

        let left_rows = self.step(left)?;
        let right_rows = self.step(right)?;
        Ok(match (self.with_store(left, left_rows), self.with_store(right, right_rows), join.within) {
            (Flow::Table(left), Flow::Table(right), None) if join.is_foreign => {
                Flow::Table(joiner.by_foreign_key(&name, &left, &right, self.evaluator(step, &join.keys[0])?))
            }
            (Flow::Table(left), Flow::Table(right), None) => Flow::Table(joiner.tables(&left, &right)),
            (left, Flow::Table(right), None) => {
                Flow::stream(joiner.stream_with_table(&name, &self.rows_of(step, left)?, &right))
            }
            (left, right, Some(within)) => {
                Flow::stream(joiner.streams(&name, &self.rows_of(step, left)?, &self.rows_of(step, right)?, within))
            }
            (_, _, None) => fail!("the plan has a join that a streaming query cannot have"),
        })
    }
}

impl Joiner {
    fn by_foreign_key(self, name: &str, left: &Rows, right: &Rows, key: Evaluator) -> Rows {
        let foreign_key = move |_: &Key, row: &Row| key.key(row, false).map(Some);
        if self.kind == JoinKind::Inner {
            left.join_on(name, right, foreign_key, move |left, right| self.pair(Some(left), Some(right)))
        } else {
            left.left_join_on(name, right, foreign_key, move |left, right| self.pair(Some(left), right))
        }
    }

    fn tables(self, left: &Rows, right: &Rows) -> Rows {
        match self.kind {
            JoinKind::Inner => left.join(&self.matchable(right), move |left, right| self.pair(Some(left), Some(right))),
            JoinKind::Left => left.left_join(&self.matchable(right), move |left, right| self.pair(Some(left), right)),
            JoinKind::Right => right.left_join(&self.matchable(left), move |right, left| self.pair(left, Some(right))),
            JoinKind::Full => self.full_join(left, right),
        }
    }

    /// Rows with NULL in their key are no partners, and two of them would be two results with one key.
    fn full_join(self, left: &Rows, right: &Rows) -> Rows {
        let key_width = self.key_width;
        let observer = self.tests.observer.clone();

        // The last column says whether both sides have a row.
        let marked = left.outer_join(right, move |left, right| {
            let has_both = left.is_some() && right.is_some();
            let mut row = self.pair(left, right);
            row.0.push(Value::Boolean(has_both));
            row
        });
        _ = marked.to_stream().peek(move |key, row| {
            let has_both = row.as_ref().and_then(|row| row.0.last()) == Some(&Value::Boolean(true));
            if has_both && has_null_part(key, key_width) {
                observer.fail(
                    &"both tables of a FULL JOIN have a row with NULL in its key, and the result can have only one; \
                      filter it out of one table",
                );
            }
        });
        marked.map_values(|_, mut row| {
            row.0.pop();
            row
        })
    }

    /// The rows that can have a partner, since NULL equals nothing.
    fn matchable(&self, table: &Rows) -> Rows {
        let key_width = self.key_width;
        table.filter(move |key, _| !has_null_part(key, key_width))
    }

    fn stream_with_table(self, name: &str, left: &Changes, right: &Rows) -> Changes {
        // A stream's key of one part is null for NULL, and is not looked up.
        let right = &if self.key_width > 1 { self.matchable(right) } else { right.clone() };
        if self.kind == JoinKind::Inner {
            left.join_table(name, right, move |left, right| Some(self.pair(left, Some(right))))
        } else {
            left.left_join_table(name, right, move |left, right| Some(self.pair(left, right)))
        }
    }

    fn streams(self, name: &str, left: &Changes, right: &Changes, within: Within) -> Changes {
        // A row without a partner would otherwise come a day late.
        let default_grace = if self.kind == JoinKind::Inner { DEFAULT_GRACE_MS } else { 0 };
        let grace = duration(within.grace.unwrap_or(default_grace));
        let lateness = duration(if self.keeps_rows && within.grace.is_none() { DEFAULT_GRACE_MS } else { 0 });
        let between = |before, after| {
            JoinWindow::between(duration(before), duration(after)).grace(grace).allowing_lateness(lateness)
        };
        let window = between(within.before, within.after);
        let mirrored = between(within.after, within.before);

        let kind = self.kind;
        let pair = move |left, right| Some(self.pair(left, right));
        match kind {
            JoinKind::Inner => left.join(name, right, window, pair),
            JoinKind::Left => left.left_join(name, right, window, move |left, right| pair(left, right.flatten())),
            JoinKind::Right => right.left_join(name, left, mirrored, move |right, left| pair(left.flatten(), right)),
            JoinKind::Full => {
                left.outer_join(name, right, window, move |left, right| pair(left.flatten(), right.flatten()))
            }
        }
    }

    /// The columns of both sides, with NULL for a side that is missing.
    fn pair(&self, left: Option<Row>, right: Option<Row>) -> Row {
        let mut row = left.unwrap_or_else(|| Row(vec![Value::Null; self.left_width]));
        if let Some(right) = right {
            row.0.extend(right.0);
            if !self.tests.holds(&row) {
                row.0.truncate(self.left_width);
            }
        }

        row.0.resize(self.width, Value::Null);
        row
    }
}
