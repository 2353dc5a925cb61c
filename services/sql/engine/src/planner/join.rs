//! Joins: their keys, and for streaming queries which side is repartitioned.

use highwater_sql_expr::{Expr, Function, Op, Value};
use highwater_sql_syntax::ast::{self, JoinKind, SourceKind, Within};
use highwater_sql_syntax::{Result, Type, fail};

use super::window_rows::align_expiry;
use super::{Binder, Column, Placement, Planner, Relation, key_text, reads_from};
use crate::explain::list;
use crate::partitioning::Partitioning;
use crate::plan::{Join, Operation, Step};

const LEFT: usize = 0;
const RIGHT: usize = 1;

impl<'a> Planner<'a> {
    pub(super) fn join(&mut self, left: Relation, written: &'a ast::Join) -> Result<Relation> {
        let right = self.relation(&written.right)?;
        let right = self.maybe_window_rows(right);
        let columns = [&left.columns[..], &right.columns].concat();

        let mut join = Join {
            kind: written.kind,
            keys: Default::default(),
            tests: Vec::new(),
            within: written.within,
            is_foreign: false,
        };
        if let Some(on) = &written.on {
            for test in Binder::new(self, &columns).condition(on)?.conjuncts() {
                join.add_test(test, left.step.width);
            }
        }

        self.synthetic_key = join.synthetic_key(left.step.width).map(|key| (synthetic_name(&columns), key));

        let joined =
            if self.is_streaming() { self.streaming_join(left, right, join) } else { batch_join(left, right, join) };
        let span = written.on.as_ref().map_or(written.right.span, |on| on.span);
        Ok(Relation { columns, ..joined.map_err(|error| error.at(span))? })
    }

    fn streaming_join(&mut self, mut left: Relation, mut right: Relation, mut join: Join) -> Result<Relation> {
        check_kinds(&left, &right, &join)?;
        if right.kind == SourceKind::Table {
            join.align_with_table(&right, left.step.width)?;
        }
        join.is_foreign = left.kind == SourceKind::Table && !left.is_keyed_by(&join.keys[LEFT]);
        join.check_outer(right.kind)?;
        if left.kind == SourceKind::Table {
            align_expiry([&mut left, &mut right], join.is_foreign);
        }

        // The sides of a foreign-key join exchange their rows through topics, so each has its own partitions.
        let right = self.place(right, &join.keys[RIGHT], Partitioning::Java, None)?;
        let partner = (!join.is_foreign).then_some(right.placement);
        let left = self.place(left, &join.keys[LEFT], Partitioning::Java, partner)?;
        let placement = partner.filter(|_| left.placement == Placement::Repartitioned).unwrap_or(left.placement);

        let key = join.result_key(&left, &right);
        let filter = if join.kind == JoinKind::Inner { Expr::all(std::mem::take(&mut join.tests)) } else { None };
        let step = join.into_step(left.step, right.step).filtered(filter);
        Ok(Relation { kind: left.kind, key, placement, ..Relation::new(step, Vec::new()) })
    }
}

impl Join {
    /// An equality between the two sides becomes a part of the key.
    fn add_test(&mut self, test: Expr, left_width: usize) {
        match (test.is_call("="), &test.args[..]) {
            (true, [left, right] | [right, left])
                if side_of(left, left_width) == Some(LEFT) && side_of(right, left_width) == Some(RIGHT) =>
            {
                self.keys[LEFT].push(left.clone());
                self.keys[RIGHT].push(moved(right, |at| at - left_width));
            }
            _ => self.tests.push(test),
        }
    }

    /// Orders the keys as those of the table on the right, and makes the other equalities tests.
    fn align_with_table(&mut self, table: &Relation, left_width: usize) -> Result<()> {
        let position = |part: &Vec<Expr>| self.keys[RIGHT].iter().position(|key| part.contains(key));
        let Some(order) = table.key.iter().map(position).collect::<Option<Vec<_>>>() else {
            if !table.window_bounds.is_empty() {
                let key = list(table.key.iter().map(|part| key_text(&part[0])));
                fail!("ON must compare the whole key of the windowed table on the right: {key}");
            }
            fail!("ON must compare the whole PRIMARY KEY of the right table, each part with a value of its own type")
        };

        for index in (0..self.keys[LEFT].len()).filter(|index| !order.contains(index)) {
            self.tests.push(Expr::apply("=", Type::Boolean, self.both_sides(index, left_width)));
        }
        for keys in &mut self.keys {
            *keys = order.iter().map(|index| keys[*index].clone()).collect();
        }
        Ok(())
    }

    fn check_outer(&self, right: SourceKind) -> Result<()> {
        let can_test = self.kind == JoinKind::Inner || self.kind == JoinKind::Left && right == SourceKind::Table;
        if !self.tests.is_empty() && !can_test {
            fail!("in this outer join, ON can only have the equalities of its key; move the rest to WHERE");
        }
        if self.is_foreign && self.kind.preserved()[RIGHT] {
            fail!("a join of tables that is not on both keys must be an INNER or LEFT join");
        }
        Ok(())
    }

    /// For each part of the joined rows' key, the expressions that have its value.
    fn result_key(&self, left: &Relation, right: &Relation) -> Vec<Vec<Expr>> {
        let mut key = left.key.clone();
        if self.is_foreign {
            return key;
        }

        let left_width = left.step.width;
        for (index, part) in key.iter_mut().enumerate() {
            if self.kind == JoinKind::Full {
                *part = vec![Expr::apply("COALESCE", part[0].ty.clone(), self.both_sides(index, left_width))];
            } else {
                part.extend(right.key[index].iter().map(|expr| moved(expr, |at| at + left_width)));
            }
        }
        key
    }

    /// The key of a full join, or of a join that compares no plain column.
    fn synthetic_key(&self, left_width: usize) -> Option<Expr> {
        let [key] = &self.keys[LEFT][..] else { return None };
        let mut sides = self.both_sides(0, left_width);
        if self.kind == JoinKind::Full {
            return Some(Expr::apply("COALESCE", key.ty.clone(), sides));
        }

        let has_column = sides.iter().any(|side| matches!(side.op, Op::Column(..)));
        let present = if self.kind.preserved()[RIGHT] { RIGHT } else { LEFT };
        (!has_column).then(|| sides.swap_remove(present))
    }

    /// The two operands of an equality of the key, over the joined columns.
    fn both_sides(&self, index: usize, left_width: usize) -> Vec<Expr> {
        vec![self.keys[LEFT][index].clone(), moved(&self.keys[RIGHT][index], |at| at + left_width)]
    }

    fn into_step(self, left: Step, right: Step) -> Step {
        Step { width: left.width + right.width, inputs: vec![left, right], operation: Operation::Join(self), id: 0 }
    }
}

/// Puts each condition of `WHERE` as close to its source as the joins allow.
pub(super) fn push_down(mut step: Step, tests: Vec<Expr>) -> Step {
    let Operation::Join(join) = &mut step.operation else { return step.filtered(Expr::all(tests)) };
    let left_width = step.inputs[LEFT].width;
    let preserved = join.kind.preserved();

    let mut below = [Vec::new(), Vec::new()];
    let mut above = Vec::new();
    for test in tests {
        match side_of(&test, left_width) {
            Some(LEFT) if !preserved[RIGHT] => below[LEFT].push(test),
            Some(RIGHT) if !preserved[LEFT] => below[RIGHT].push(moved(&test, |at| at - left_width)),
            None if join.kind == JoinKind::Inner => join.add_test(test, left_width),
            Some(_) | None => above.push(test),
        }
    }

    step.inputs = step.inputs.into_iter().zip(below).map(|(input, tests)| push_down(input, tests)).collect();
    step.filtered(Expr::all(above))
}

/// `WITHIN` becomes a test of the two times.
fn batch_join(left: Relation, right: Relation, mut join: Join) -> Result<Relation> {
    let right_time = right.time.map(|time| moved(&time, |at| at + left.step.width));
    let times = left.time.zip(right_time);

    if let Some(Within { before, after, .. }) = join.within.take() {
        let Some((left, right)) = times.clone() else {
            fail!("WITHIN needs the ROWTIME of streams, which a subquery does not pass on")
        };
        let shifted = |ms| Expr::call("+", vec![left.clone(), Expr::literal(&Value::Int64(ms), Type::BigInt)]);
        join.tests.push(Expr::call("BETWEEN", vec![right, shifted(-before)?, shifted(after)?])?);
    }

    let time = times.map(|(left_time, right_time)| match right.kind {
        SourceKind::Table => left_time,
        SourceKind::Stream => Expr::apply("GREATEST", Type::BigInt, vec![left_time, right_time]),
    });
    Ok(Relation { time, ..Relation::new(join.into_step(left.step, right.step), Vec::new()) })
}

fn check_kinds(left: &Relation, right: &Relation, join: &Join) -> Result<()> {
    use SourceKind::{Stream, Table};
    match (left.kind, right.kind, join.within) {
        _ if join.keys[0].is_empty() => fail!("a join of changes needs ON with an equality between its two sides"),
        (Table, Stream, _) => fail!("a stream must be on the left of a table that it joins"),
        (Stream, Stream, None) => fail!("a join of two streams needs WITHIN, such as WITHIN 1 HOUR"),
        (_, Table, Some(_)) => fail!("only a join of two streams has WITHIN"),
        (Stream, Table, None) if join.kind.preserved()[1] => {
            fail!("a stream joins a table only by an INNER or LEFT join")
        }
        (Stream, Stream, Some(_)) | (_, Table, None) => Ok(()),
    }
}

/// `ROWKEY`, with a number if a source has a column of that name.
fn synthetic_name(columns: &[Column]) -> String {
    let mut name = "ROWKEY".to_owned();
    let mut number = 0;
    while columns.iter().any(|column| column.name.eq_ignore_ascii_case(&name)) {
        number += 1;
        name = format!("ROWKEY_{number}");
    }
    name
}

/// The side that has all columns of an expression.
fn side_of(expr: &Expr, left_width: usize) -> Option<usize> {
    if expr.any(&mut |part| matches!(&part.op, Op::Call(name) if Function::is_volatile(name))) {
        return None;
    }

    let reads_left = expr.any(&mut |part| matches!(part.op, Op::Column(at, _) if at < left_width));
    match (reads_left, reads_from(expr, left_width)) {
        (true, false) => Some(LEFT),
        (false, true) => Some(RIGHT),
        (true, true) | (false, false) => None,
    }
}

/// An expression with its columns at other positions.
fn moved(expr: &Expr, to: impl Fn(usize) -> usize) -> Expr {
    let mut moved = expr.clone();
    moved.columns(&mut |at| *at = to(*at));
    moved
}
