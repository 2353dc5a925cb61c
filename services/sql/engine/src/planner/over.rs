//! Chooses the step for the calls with `OVER`.
//!
//! In the ascending order of a stream's event time, no later row changes a result, so the results are a stream. Any
//! other order makes a table, and needs a limit on the row number from the `WHERE` of the enclosing query.

use std::collections::BTreeMap;

use highwater_sql_expr::{Expr, value};
use highwater_sql_syntax::ast::{self, ExprKind, Origin, Select, SourceKind};
use highwater_sql_syntax::{Result, fail};

use super::clauses::Selected;
use super::{Placement, Planner, Relation, column_position};
use crate::plan::{Expiry, Operation, Ordering, Over, OverFunction, RANKS_MAX, SortKey, Step, TopN};
use crate::source::Slot;
use crate::topology::DEFAULT_GRACE_MS;

/// The time to live of a partition that has only `RANGE` frames. It matters only to rows beyond the grace period.
const RANGE_TTL_MS: i64 = 3_600_000;

/// The greatest value that the enclosing query accepts in a column, by the column's name.
pub(super) type UpperBounds = BTreeMap<String, usize>;

impl Planner<'_> {
    pub(super) fn over(
        &self,
        input: Relation,
        mut over: Over,
        selected: &[Selected],
        bounds: &UpperBounds,
    ) -> Result<Relation> {
        let first = &over.ordering.order[0];
        let is_by_time = input.kind == SourceKind::Stream && is_event_time(&input.step, &first.expr);
        let is_descending = first.is_descending;
        over.ordering.ties = tie_breakers(&input, &over.ordering, is_by_time && is_descending);

        if is_by_time && !is_descending {
            let has_only_ranges = over.functions.iter().all(|function| function.range_ms().is_some());
            over.ttl_ms = self.ttl_ms.or(has_only_ranges.then_some(RANGE_TTL_MS));
            if !over.names_grace {
                over.grace_ms = self.layout.disorder_ms.into();
            }
            let step = input.step.then(Operation::Over(over));
            return Ok(Relation { step, placement: Placement::Elsewhere, ..input });
        }

        if over.functions != [OverFunction::RowNumber] || over.grace_ms > 0 {
            fail!(
                "with LAG, an aggregate or a GRACE PERIOD, OVER needs a stream in the ascending order of its ROWTIME \
                 or its TIMESTAMP column"
            );
        }
        let mut numbers = selected.iter().filter(|column| column_position(&column.expr) == Some(input.step.width));
        match numbers.find_map(|column| Some((&column.expr, *bounds.get(&column.name)?))) {
            Some((number, limit @ 1..=RANKS_MAX)) => Ok(self.top_n(input, over.ordering, number, limit)),
            Some(_) | None => fail!(
                "in this order, ROW_NUMBER needs a limit from 1 to {RANKS_MAX}: \
                 SELECT ... FROM (SELECT ..., ROW_NUMBER() OVER (...) AS n FROM ...) WHERE n <= 10"
            ),
        }
    }

    fn top_n(&self, input: Relation, ordering: Ordering, number: &Expr, limit: usize) -> Relation {
        // A table's rows stay until it deletes them.
        let idle = self.ttl_ms.filter(|_| input.kind == SourceKind::Stream).map(|ttl_ms| Expiry::Idle { ttl_ms });
        let window = ordering.partition.iter().enumerate().find_map(|(at, part)| self.window_expiry(&input, at, part));
        let top = TopN { ordering, limit, expiry: window.or(idle) };

        let mut key: Vec<_> = top.ordering.partition.iter().map(|part| vec![part.clone()]).collect();
        let mut placement = Placement::Repartitioned;
        if top.has_number_in_key() {
            key.push(vec![number.clone()]);
            placement = Placement::Elsewhere;
        }
        let step = input.step.then(Operation::TopN(top));
        Relation { kind: SourceKind::Table, key, placement, ..Relation::new(step, Vec::new()) }
    }

    /// The expiry of a Top-N's partitions, if this part of `PARTITION BY` names a window.
    fn window_expiry(&self, input: &Relation, part: usize, expr: &Expr) -> Option<Expiry> {
        if let Some((_, after_ms)) = input.window_bounds.iter().find(|(bound, _)| bound == expr) {
            return Some(Expiry::Window { part, unit_ms: 1, after_ms: *after_ms });
        }

        // A stream's window is `time / size`, or `time / size * size`.
        let (quotient, factor) = with_constant(expr, "*").unwrap_or((expr, 1));
        let (time, size) = with_constant(quotient, "/")?;
        let is_window = input.kind == SourceKind::Stream && is_event_time(&input.step, time) && size % factor == 0;
        let after_ms = size.saturating_add(self.ttl_ms.unwrap_or(DEFAULT_GRACE_MS));
        is_window.then_some(Expiry::Window { part, unit_ms: size / factor, after_ms })
    }
}

/// The limits that `WHERE` puts on the columns of the first relation in `FROM`.
pub(super) fn upper_bounds(select: &Select, from: &ast::Relation) -> UpperBounds {
    let own_name = if let Origin::Named { name, .. } = &from.origin { Some(name) } else { None };
    let own_name = from.alias.as_ref().or(own_name).map(|name| &name.text);

    let mut bounds = UpperBounds::new();
    let mut tests = Vec::from_iter(&select.filter);
    while let Some(test) = tests.pop() {
        if let ExprKind::Operator("AND", operands) = &test.kind {
            tests.extend(operands);
        } else if let Some((ExprKind::Column(qualifier, name), limit)) = upper_bound(test)
            && qualifier.as_ref().is_none_or(|qualifier| Some(&qualifier.text) == own_name)
        {
            let lowest = bounds.entry(name.text.clone()).or_insert(limit);
            *lowest = limit.min(*lowest);
        }
    }
    bounds
}

/// What a comparison limits, and the greatest integer that passes.
fn upper_bound(test: &ast::Expr) -> Option<(&ExprKind, usize)> {
    let ExprKind::Operator(name, operands) = &test.kind else { return None };
    let operands: Vec<_> = operands.iter().map(|operand| &operand.kind).collect();
    match (*name, &operands[..]) {
        ("<=" | "=" | "BETWEEN", [value, .., ExprKind::Number(last)])
        | (">=" | "=", [ExprKind::Number(last), value]) => Some((value, last.parse().ok()?)),
        ("<", [value, ExprKind::Number(end)]) | (">", [ExprKind::Number(end), value]) => {
            Some((value, end.parse::<usize>().ok()?.checked_sub(1)?))
        }
        _ => None,
    }
}

/// The operands of an operator whose second one is a positive integer.
fn with_constant<'a>(expr: &'a Expr, operator: &str) -> Option<(&'a Expr, i64)> {
    let [operand, constant] = &expr.args[..] else { return None };
    let constant = value::integer(&constant.value()?)?;
    (expr.is_call(operator) && constant > 0).then_some((operand, constant))
}

/// The pseudocolumns of a stream: the time, the partition and the offset.
fn tie_breakers(input: &Relation, ordering: &Ordering, is_descending: bool) -> Vec<SortKey> {
    let mut ties = Vec::new();
    for (column, expr) in input.columns.iter().zip(input.all_columns()) {
        if input.kind == SourceKind::Stream && column.is_hidden && ordering.order.iter().all(|key| key.expr != expr) {
            ties.push(SortKey { expr, is_descending, has_nulls_first: is_descending });
        }
    }
    ties
}

/// Whether an expression is a column that has the timestamps of a stream's records.
fn is_event_time(step: &Step, expr: &Expr) -> bool {
    let Some(at) = column_position(expr) else { return false };
    let is_inherited = |input: &Step| at < input.width && is_event_time(input, expr);
    match &step.operation {
        Operation::Scan(source, columns) => {
            let declared = source.time_column().ok().flatten();
            source.layout()[columns[at]].2 == Slot::Time
                || matches!(declared, Some((time, None)) if time == columns[at])
        }
        Operation::Project(columns) => is_event_time(&step.inputs[0], &columns[at]),
        // A pair from two streams has the later of its two times.
        Operation::Join(join) => join.within.is_none() && is_inherited(&step.inputs[0]),
        Operation::Filter(_)
        | Operation::Explode { .. }
        | Operation::Rekey { .. }
        | Operation::Over(_)
        | Operation::UnionAll { .. } => step.inputs.iter().all(is_inherited),
        Operation::Repartition
        | Operation::Aggregate(_)
        | Operation::TopN(_)
        | Operation::WindowRows(_)
        | Operation::Values(_)
        | Operation::Sort { .. }
        | Operation::Limit { .. }
        | Operation::Distinct
        | Operation::Union => false,
    }
}
