//! Joins on Streams.

use highwater_sql_expr::Value;
use highwater_sql_syntax::ast::{JoinKind, SourceKind};
use highwater_sql_syntax::{Result, Type, fail};
use highwater_streams_engine::JoinWindow;

use super::aggregate::{DEFAULT_GRACE_MS, duration};
use super::{Assembly, Flow, Key, Row};
use crate::plan::{Join, Step};

impl Assembly {
    pub(super) fn join(&self, step: &Step, join: &Join, [left, right]: [&Step; 2]) -> Result<(Flow, Vec<Type>)> {
        let ((left_flow, key), (right_flow, _), name) =
            (self.step(left)?, self.step(right)?, step.store_name(&self.root));
        let (tests, widths) = (self.evaluator(step, &join.tests)?, (left.width, step.width));
        // Only a left join has tests here, and a row that fails them has no partner.
        let pair = move |left: Option<Row>, right: Option<Row>| {
            let mut row = left.map_or_else(|| vec![Value::Null; widths.0], |it| it.0);
            let has_partner = right.map(|right| row.extend(right.0)).is_some();
            if has_partner && !tests.holds(&row) {
                row.truncate(widths.0);
            }
            row.resize(widths.1, Value::Null);
            Row(row)
        };
        let flow = match (self.stored(left, left_flow), self.stored(right, right_flow), join.within) {
            (Flow::Table(left), Flow::Table(right), None) if join.is_foreign => {
                let parts = self.evaluator(step, &join.keys[0])?;
                let foreign = move |_: &Key, row: &Row| parts.key(row, false).map(Some);
                Flow::Table(match join.kind {
                    JoinKind::Inner => left.join_on(&name, &right, foreign, move |a, b| pair(Some(a), Some(b))),
                    JoinKind::Left | JoinKind::Right | JoinKind::Full => {
                        left.left_join_on(&name, &right, foreign, move |a, b| pair(Some(a), b))
                    }
                })
            }
            (Flow::Table(left), Flow::Table(right), None) => Flow::Table(match join.kind {
                JoinKind::Inner => left.join(&right, move |a, b| pair(Some(a), Some(b))),
                JoinKind::Left => left.left_join(&right, move |a, b| pair(Some(a), b)),
                JoinKind::Right => right.left_join(&left, move |b, a| pair(a, Some(b))),
                JoinKind::Full => left.outer_join(&right, pair),
            }),
            (left, Flow::Table(right), None) => {
                let joined = match join.kind {
                    JoinKind::Inner => left.stream()?.join_table(&name, &right, move |a, b| Some(pair(a, Some(b)))),
                    JoinKind::Left | JoinKind::Right | JoinKind::Full => {
                        left.stream()?.left_join_table(&name, &right, move |a, b| Some(pair(a, b)))
                    }
                };
                Flow::Changes(joined, SourceKind::Stream)
            }
            (left, right, Some(within)) => {
                // A row without a partner would otherwise come a day late.
                let grace =
                    duration(within.grace.unwrap_or(if join.kind == JoinKind::Inner { DEFAULT_GRACE_MS } else { 0 }));
                let window = |before, after| JoinWindow::between(duration(before), duration(after)).grace(grace);
                let (left, right, forward) = (left.stream()?, right.stream()?, window(within.before, within.after));
                let joined = match join.kind {
                    JoinKind::Inner => left.join(&name, &right, forward, move |a, b| Some(pair(a, b))),
                    JoinKind::Left => left.left_join(&name, &right, forward, move |a, b| Some(pair(a, b.flatten()))),
                    JoinKind::Right => {
                        right.left_join(&name, &left, window(within.after, within.before), move |b, a| {
                            Some(pair(a.flatten(), b))
                        })
                    }
                    JoinKind::Full => {
                        left.outer_join(&name, &right, forward, move |a, b| Some(pair(a.flatten(), b.flatten())))
                    }
                };
                Flow::Changes(joined, SourceKind::Stream)
            }
            (_, _, None) => fail!("the plan has a join that a streaming query cannot have"),
        };
        Ok((flow, key))
    }
}
