//! Joins: their keys, and for streaming queries which side is repartitioned.

use highwater_sql_expr::{Expr, Function, Op, Value};
use highwater_sql_syntax::ast::{self, JoinKind, SourceKind, Within};
use highwater_sql_syntax::{Result, Type, fail};

use super::{Binder, Placement, Planner, Relation};
use crate::plan::{Join, Operation, Step};

impl<'a> Planner<'a> {
    pub(super) fn join(&mut self, left: Relation, join: &'a ast::Join) -> Result<Relation> {
        let (right, span) = (self.relation(&join.right)?, join.on.as_ref().map_or(join.right.span, |on| on.span));
        let (columns, width) = ([&left.columns[..], &right.columns].concat(), left.step.width);
        let mut planned = Join {
            kind: join.kind,
            keys: Default::default(),
            tests: Vec::new(),
            within: join.within,
            is_foreign: false,
        };
        let on = join.on.as_ref().map(|on| Binder::new(self, &columns).condition(on)).transpose()?;
        on.into_iter().flat_map(Expr::conjuncts).for_each(|test| planned.add(test, width));
        let joined = if self.is_streaming() { streaming(left, right, planned) } else { batch(left, right, planned) };
        Ok(Relation { columns, ..joined.map_err(|error| error.at(span))? })
    }
}

impl Join {
    /// `width` is that of the left input.
    fn add(&mut self, test: Expr, width: usize) {
        match (test.is_call("="), &test.args[..]) {
            (true, [left, right] | [right, left]) if side(left, width) == Some(0) && side(right, width) == Some(1) => {
                self.keys[0].push(left.clone());
                self.keys[1].push(moved(right, |at| at - width));
            }
            _ => self.tests.push(test),
        }
    }

    /// Orders the keys as those of a table on one side, and makes the other equalities tests. Returns false if it lacks
    /// a part.
    fn align(&mut self, side: usize, table: &Relation, width: usize) -> bool {
        let position = |part: &Vec<Expr>| self.keys[side].iter().position(|it| part.contains(it));
        let Some(order) = table.key.iter().map(position).collect::<Option<Vec<_>>>() else { return false };
        let [left, right] = std::mem::take(&mut self.keys);
        for (_, (a, b)) in left.iter().zip(&right).enumerate().filter(|(at, _)| !order.contains(at)) {
            self.tests.push(Expr::apply("=", Type::Boolean, vec![a.clone(), moved(b, |at| at + width)]));
        }
        self.keys = [left, right].map(|keys| order.iter().map(|at| keys[*at].clone()).collect());
        true
    }

    fn of(self, left: Step, right: Step) -> Step {
        Step { width: left.width + right.width, inputs: vec![left, right], operation: Operation::Join(self), id: 0 }
    }
}

/// The input, 0 or 1, that has all columns of an expression.
fn side(expr: &Expr, width: usize) -> Option<usize> {
    let uses = |is_left| expr.any(&mut |it| matches!(it.op, Op::Column(at, _) if (at < width) == is_left));
    let is_volatile = expr.any(&mut |it| matches!(&it.op, Op::Call(name) if Function::is_volatile(name)));
    (uses(true) != uses(false) && !is_volatile).then(|| uses(false).into())
}

fn moved(expr: &Expr, to: impl Fn(usize) -> usize) -> Expr {
    let mut moved = expr.clone();
    moved.columns(&mut |at| *at = to(*at));
    moved
}

fn batch(left: Relation, right: Relation, mut join: Join) -> Result<Relation> {
    let times = left.time.zip(right.time.map(|it| moved(&it, |at| at + left.step.width)));
    if let Some(Within { before, after, .. }) = join.within.take() {
        let Some((left, right)) = times.clone() else {
            fail!("WITHIN needs the ROWTIME of streams, which a subquery does not pass on")
        };
        let shifted = |by| Expr::call("+", vec![left.clone(), Expr::literal(&Value::Int64(by), Type::BigInt)]);
        join.tests.push(Expr::call("BETWEEN", vec![right, shifted(-before)?, shifted(after)?])?);
    }
    let time = match times {
        Some((left, _)) if right.kind == SourceKind::Table => Some(left),
        times => times.map(|(left, right)| Expr::apply("GREATEST", Type::BigInt, vec![left, right])),
    };
    Ok(Relation { time, ..Relation::new(join.of(left.step, right.step), Vec::new()) })
}

/// Puts each condition of `WHERE` as close to its source as the joins allow.
pub(super) fn push_down(mut step: Step, tests: Vec<Expr>) -> Step {
    let Operation::Join(join) = &mut step.operation else { return step.filtered(Expr::all(tests)) };
    let (width, preserved) = (step.inputs[0].width, join.kind.preserved());
    let (mut below, mut above) = ([Vec::new(), Vec::new()], Vec::new());
    for test in tests {
        match side(&test, width) {
            Some(side) if !preserved[1 - side] => below[side].push(moved(&test, |at| at - side * width)),
            None if join.kind == JoinKind::Inner => join.add(test, width),
            Some(_) | None => above.push(test),
        }
    }
    step.inputs = step.inputs.into_iter().zip(below).map(|(input, tests)| push_down(input, tests)).collect();
    step.filtered(Expr::all(above))
}

fn streaming(mut left: Relation, mut right: Relation, mut join: Join) -> Result<Relation> {
    check(&left, &right, &join)?;
    let width = left.step.width;
    if right.kind == SourceKind::Table && !join.align(1, &right, width) {
        fail!("ON must compare the whole PRIMARY KEY of the right table, each part with a value of its own type");
    }
    if !join.tests.is_empty()
        && join.kind != JoinKind::Inner
        && (join.kind != JoinKind::Left || right.kind == SourceKind::Stream)
    {
        fail!("in this outer join, ON can only have the equalities of its key; move the rest to WHERE");
    }
    join.is_foreign = left.kind == SourceKind::Table && !left.is_keyed_by(&join.keys[0]);
    if join.is_foreign && join.kind.preserved()[1] {
        fail!("a join of tables that is not on both keys must be an INNER or LEFT join");
    }
    right = right.placed(&join.keys[1], None);
    left = left.placed(&join.keys[0], Some(right.placement).filter(|_| !join.is_foreign));
    let right_key = right.key.iter().map(|part| part.iter().map(|it| moved(it, |at| at + width)).collect::<Vec<_>>());
    let key = match join.kind {
        _ if join.is_foreign => left.key,
        JoinKind::Full => {
            let either = |(a, b): (&Expr, &Expr)| {
                vec![Expr::apply("COALESCE", a.ty.clone(), vec![a.clone(), moved(b, |at| at + width)])]
            };
            join.keys[0].iter().zip(&join.keys[1]).map(either).collect()
        }
        JoinKind::Inner | JoinKind::Left | JoinKind::Right => {
            left.key.into_iter().zip(right_key).map(|(a, b)| [a, b].concat()).collect()
        }
    };
    let placement =
        if left.placement == Placement::Repartitioned && !join.is_foreign { right.placement } else { left.placement };
    let after = if join.kind == JoinKind::Inner { Expr::all(std::mem::take(&mut join.tests)) } else { None };
    Ok(Relation {
        kind: left.kind,
        key,
        placement,
        ..Relation::new(join.of(left.step, right.step).filtered(after), Vec::new())
    })
}

fn check(left: &Relation, right: &Relation, join: &Join) -> Result<()> {
    use SourceKind::{Stream, Table};
    match (left.kind, right.kind, join.within) {
        _ if join.keys[0].is_empty() => fail!("a join of changes needs ON with an equality between its two sides"),
        _ if [left, right].iter().any(|it| it.kind == Table && it.window.is_some()) => {
            fail!("a windowed table cannot be joined; declare a stream over its topic")
        }
        (Table, Stream, _) => fail!("a stream must be on the left of a table that it joins"),
        (Stream, Stream, None) => fail!("a join of two streams needs WITHIN, such as WITHIN 1 HOUR"),
        (_, Table, Some(_)) => fail!("only a join of two streams has WITHIN"),
        (Stream, Table, None) if join.kind.preserved()[1] => {
            fail!("a stream joins a table only by an INNER or LEFT join")
        }
        (Stream, Stream, Some(_)) | (_, Table, None) => Ok(()),
    }
}

impl Relation {
    /// The rows in the partitions of `key`, and in as many as a partner has. A table keeps its own key.
    fn placed(self, key: &[Expr], partner: Option<Placement>) -> Self {
        let differs =
            matches!((self.placement, partner), (Placement::Fixed(own), Some(Placement::Fixed(other))) if own != other);
        match self.kind {
            SourceKind::Stream if differs => self.rekeyed(key, false),
            SourceKind::Stream => self.keyed_by(key),
            SourceKind::Table if differs || self.placement == Placement::Elsewhere => {
                Self { step: self.step.then(Operation::Repartition), placement: Placement::Repartitioned, ..self }
            }
            SourceKind::Table => self,
        }
    }
}
