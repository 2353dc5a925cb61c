//! The steps of one `SELECT`.

use highwater_sql_expr::{Aggregate, Expr, Op, ZonedWindows};
use highwater_sql_syntax::ast::{Item, JoinKind, Order, Select, Shape, SourceKind};
use highwater_sql_syntax::{Result, Type, fail};

use super::clauses::Clauses;
use super::{Binder, Placement, Planner, Relation, join, over};
use crate::codec::{Coverage, has_struct};
use crate::partitioning::Partitioning;
use crate::plan::{Aggregation, Call, ColumnRules, NullGroups, Operation, Step};
use crate::source::{KeyWindow, WINDOW_BOUNDS};

impl<'a> Planner<'a> {
    /// Also returns the positions of what `order` sorts by, which may lie beyond the relation's columns.
    pub(super) fn select(
        &mut self,
        select: &'a Select,
        order: &'a [Order],
        is_final: bool,
    ) -> Result<(Relation, Vec<usize>)> {
        let outer_key = self.synthetic_key.take();
        let upper_bounds = std::mem::take(&mut self.upper_bounds);
        let mut input = self.input(select)?;
        let partition_key = self.partition_key(select, &input)?;
        let mut clauses = Clauses::bind(self, select, order, &input.columns)?;
        if select.window.is_none() && is_final {
            fail!(select.span => "EMIT FINAL needs a WINDOW");
        }

        let has_star = select.items.iter().any(|item| matches!(item, Item::All(..)));
        let arguments = clauses.calls.iter().flatten().flat_map(|call| &call.args);
        if has_star {
            require_coverage(&mut input.step, Coverage::Records);
        } else if clauses.selected.iter().map(|column| &column.expr).chain(arguments).any(uses_whole_struct) {
            require_coverage(&mut input.step, Coverage::Structs);
        }

        if clauses.calls.is_some() {
            input = self.aggregate(select, input, &mut clauses, is_final)?;
        } else if let Some(over) = clauses.over.take() {
            input = self.over(input, over, &clauses.selected, &upper_bounds).map_err(|error| error.at(select.span))?;
            if partition_key.is_some() && input.kind == SourceKind::Table {
                fail!(select.span => "a Top-N is a table, so its SELECT cannot have a PARTITION BY outside of OVER");
            }
        } else if !clauses.arrays.is_empty() {
            if self.is_streaming() && input.kind == SourceKind::Table {
                fail!(select.span => "EXPLODE needs a stream, since a table has one row for each key");
            }
            let arrays = std::mem::take(&mut clauses.arrays);
            let kept = (0..input.step.width).collect();
            input.step = input.step.then(Operation::Explode { arrays, kept });
        }
        if let Some(key) = partition_key {
            input = input.rekeyed(&key, true);
        }

        let synthetic_key = std::mem::replace(&mut self.synthetic_key, outer_key);
        if has_star && self.is_streaming() {
            let name = match &synthetic_key {
                Some((name, _)) if self.layout.column_rules == ColumnRules::Revised => name,
                None if select.joins.is_empty() => "KSQL_COL_0",
                Some(_) | None => "ROWKEY",
            };
            clauses.add_computed_key(&input, name);
        }
        let mut output = clauses.project(input);

        if select.is_distinct {
            self.require_batch("DISTINCT", select.span)?;
            if let Some(extra) = clauses.selected.get(clauses.visible) {
                fail!(extra.span => "with DISTINCT, ORDER BY takes only the selected columns");
            }
            output.step = output.step.then(Operation::Distinct);
        }
        Ok((output, clauses.sort_keys))
    }

    /// `FROM` and `WHERE`.
    fn input(&mut self, select: &'a Select) -> Result<Relation> {
        let mut input = match &select.from {
            Some(from) => {
                self.upper_bounds = over::upper_bounds(select, from);
                self.relation(from)?
            }
            None => {
                self.require_batch("a query without FROM", select.span)?;
                Relation::new(Step::leaf(Operation::Values(vec![Vec::new()]), 0), Vec::new())
            }
        };
        self.upper_bounds.clear();

        if !select.joins.is_empty() || !select.group_by.is_empty() || select.has_over() {
            input = self.maybe_window_rows(input);
        }
        let is_plain_table = input.kind == SourceKind::Table && input.window.is_none();
        if select.joins.is_empty() && self.is_streaming() && is_plain_table && !is_top_n(&input.step) {
            // A key in two partitions would be two rows. A join places its inputs itself.
            input = self.place(input, &[], Partitioning::Consistent, None)?;
        }
        for join in &select.joins {
            input = self.join(input, join)?;
        }

        let test = select.filter.as_ref().map(|test| Binder::new(self, &input.columns).condition(test)).transpose()?;
        input.step = match test {
            Some(test) if !self.is_streaming() => join::push_down(input.step, test.conjuncts()),
            test => input.step.filtered(test),
        };
        Ok(input)
    }

    fn partition_key(&mut self, select: &'a Select, input: &Relation) -> Result<Option<Vec<Expr>>> {
        let Some(first) = select.partition_by.first() else { return Ok(None) };
        if !self.is_streaming() || input.kind == SourceKind::Table || !select.group_by.is_empty() {
            fail!(first.span => "PARTITION BY needs a stream, in a persistent or push query without GROUP BY");
        }

        let mut key = Binder::new(self, &input.columns).all(&select.partition_by)?;
        key.retain(|part| part.ty != Type::Null);
        Ok(Some(key))
    }

    /// Adds the aggregation and `HAVING`, and rewrites the clauses to read the aggregation's columns.
    fn aggregate(
        &mut self,
        select: &Select,
        mut input: Relation,
        clauses: &mut Clauses,
        is_final: bool,
    ) -> Result<Relation> {
        let group = std::mem::take(&mut clauses.group);
        let mut calls = clauses.calls.take().unwrap_or_default();
        let window = select.window.map(|(window, _)| window);
        if let Some((_, span)) = select.window.filter(|_| input.time.is_none() && !self.is_streaming()) {
            fail!(span => "WINDOW needs the ROWTIME of a stream, which a subquery does not pass on");
        }

        for column in clauses.selected.iter_mut().chain(&mut clauses.having) {
            regroup(&mut column.expr, &group, input.columns.len(), true).map_err(|error| error.at(column.span))?;
        }

        let time = input.time.take().filter(|_| window.is_some() && !self.is_streaming());
        if self.is_streaming() {
            for call in &mut calls {
                call.keeps_values = input.kind == SourceKind::Table && matches!(call.name.as_str(), "MIN" | "MAX");
            }
            check_streaming(select, &input, &calls)?;
            if self.layout.null_groups == NullGroups::Always && has_outer_join(&input.step) {
                // A row without a partner is not in the partition of the NULL that stands for the partner's key.
                input.placement = Placement::Elsewhere;
            }
            input = match input.kind {
                SourceKind::Stream => self.place(input, &group, Partitioning::Consistent, None)?,
                SourceKind::Table => Relation { placement: Placement::Repartitioned, ..input },
            };
        }

        let time_zone = self.time_zone(select)?;
        let key = group_key(&group, window.is_some());
        let step =
            input.step.then(Operation::Aggregate(Aggregation { group, calls, window, time, is_final, time_zone }));
        let step = step.filtered(clauses.having.take().map(|having| having.expr));
        Ok(Relation {
            kind: SourceKind::Table,
            key,
            placement: input.placement,
            window: window.map(|window| key_window(window.shape, select.time_zone.is_some())),
            ..Relation::new(step, Vec::new())
        })
    }

    fn time_zone(&self, select: &Select) -> Result<Option<String>> {
        let Some(((window, span), zone)) = select.window.zip(select.time_zone.clone()) else { return Ok(None) };
        if !self.is_streaming() {
            fail!(span => "TIME ZONE needs a persistent or push query; in PostgreSQL's dialect, group by date_trunc");
        }
        ZonedWindows::new(window.shape, &zone).map_err(|error| error.at(span))?;
        Ok(Some(zone))
    }
}

/// Whether the rows are those of a Top-N, which has each key in only one task.
fn is_top_n(step: &Step) -> bool {
    matches!(step.operation, Operation::TopN(_))
        || matches!(step.operation, Operation::Filter(_) | Operation::Project(_)) && is_top_n(&step.inputs[0])
}

/// Makes the undeclared topics in a `FROM` fail for a field that their samples lack. A subquery decides for itself.
fn require_coverage(step: &mut Step, coverage: Coverage) {
    match &mut step.operation {
        Operation::Scan(source, _) if source.is_inferred() => source.value.coverage = coverage,
        Operation::Project(_) => {}
        _ => {
            for input in &mut step.inputs {
                require_coverage(input, coverage);
            }
        }
    }
}

fn uses_whole_struct(expr: &Expr) -> bool {
    let takes_part = expr.is_call("->") || expr.is_call("IS NULL");
    has_struct(&expr.ty) || !takes_part && expr.args.iter().any(uses_whole_struct)
}

fn has_outer_join(step: &Step) -> bool {
    step.steps().iter().any(|step| matches!(&step.operation, Operation::Join(join) if join.kind != JoinKind::Inner))
}

/// The key of an aggregation's rows, which is their first columns.
fn group_key(group: &[Expr], has_window: bool) -> Vec<Vec<Expr>> {
    let mut parts: Vec<_> = group.iter().map(|part| (part.to_string(), part.ty.clone())).collect();
    if has_window {
        parts.extend(WINDOW_BOUNDS.map(|name| (name.to_owned(), Type::BigInt)));
    }
    parts.into_iter().enumerate().map(|(at, (name, ty))| vec![Expr::leaf(Op::Column(at, name), ty)]).collect()
}

fn key_window(shape: Shape, has_time_zone: bool) -> KeyWindow {
    match shape {
        // Their sizes vary, so the key needs both bounds.
        Shape::Hopping { .. } if has_time_zone => KeyWindow::Session,
        Shape::Hopping { size, advance } if size == advance => KeyWindow::Tumbling { size },
        Shape::Hopping { size, .. } => KeyWindow::Hopping { size },
        Shape::Session { .. } => KeyWindow::Session,
    }
}

/// Moves an expression from an input of `width` columns onto its aggregation. A literal inside it stays one.
fn regroup(expr: &mut Expr, group: &[Expr], width: usize, is_whole: bool) -> Result<()> {
    if let Some(at) = group.iter().position(|part| part == expr && (is_whole || !matches!(part.op, Op::Literal(_)))) {
        *expr = Expr::leaf(Op::Column(at, expr.to_string()), expr.ty.clone());
        return Ok(());
    }

    match &mut expr.op {
        // Window bounds and aggregates are bound after the input's columns, and now follow the group's.
        Op::Column(at, _) if *at >= width => *at = *at - width + group.len(),
        Op::Column(_, name) => {
            fail!("{name} must be in GROUP BY, or inside an aggregate such as LATEST_BY_OFFSET({name})")
        }
        _ => {}
    }
    for arg in &mut expr.args {
        regroup(arg, group, width, false)?;
    }
    Ok(())
}

fn check_streaming(select: &Select, input: &Relation, calls: &[Call]) -> Result<()> {
    if select.group_by.is_empty() {
        let advice = "for one group, use a constant as in GROUP BY 1";
        fail!(select.span => "an aggregation of changes needs GROUP BY; {advice}");
    }
    if input.kind == SourceKind::Stream {
        return Ok(());
    }

    if select.window.is_some() {
        fail!(select.span => "a table is aggregated without windows; declare a stream over its topic");
    }

    let can_subtract =
        |call: &Call| call.keeps_values || Aggregate::named(&call.name).is_none_or(Aggregate::can_subtract);
    match calls.iter().find(|call| !can_subtract(call)) {
        Some(call) => fail!(select.span => "{} cannot take a row out again, so it cannot aggregate a table", call.name),
        None => Ok(()),
    }
}
