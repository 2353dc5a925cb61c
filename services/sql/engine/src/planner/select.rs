//! The clauses of one `SELECT`.

use highwater_sql_expr::{Aggregate, Expr, Op};
use highwater_sql_syntax::ast::{self, ExprKind, Item, Order, Select, Shape, SourceKind};
use highwater_sql_syntax::{Result, Span, Type, fail};

use super::{Binder, Column, Placement, Planner, Relation, UNSELECTED, join};
use crate::plan::{Aggregation, Call, Operation, Step};
use crate::source::{COLUMNS_MAX, KeyWindow, WINDOW_BOUNDS};

/// A column of the result.
struct Selected {
    expr: Expr,
    name: String,
    span: Span,
}

/// The bound clauses, over the columns of `FROM` and those that follow them: the bounds of a window, and then the
/// aggregates or the elements of `EXPLODE`.
struct Clauses {
    /// The columns of the result, and then what is only sorted by.
    selected: Vec<Selected>,
    visible: usize,
    sort_keys: Vec<usize>,
    group: Vec<Expr>,
    having: Option<Selected>,
    calls: Option<Vec<Call>>,
    arrays: Vec<Expr>,
}

impl<'a> Planner<'a> {
    /// Also returns the positions of what `order` sorts by, which may lie beyond the relation's columns.
    pub(super) fn select(
        &mut self,
        select: &'a Select,
        order: &'a [Order],
        is_final: bool,
    ) -> Result<(Relation, Vec<usize>)> {
        let mut input = self.input(select)?;
        let partition_key = self.partition_key(select, &input)?;
        let mut clauses = self.clauses(select, order, &input)?;
        if select.window.is_none() && is_final {
            fail!(select.span => "EMIT FINAL needs a WINDOW");
        }
        if clauses.calls.is_some() {
            input = self.aggregate(select, input, &mut clauses, is_final)?;
        } else if !clauses.arrays.is_empty() {
            if self.is_streaming() && input.kind == SourceKind::Table {
                fail!(select.span => "EXPLODE needs a stream, since a table has one row for each key");
            }
            let (arrays, kept) = (std::mem::take(&mut clauses.arrays), (0..input.step.width).collect());
            input.step = input.step.then(Operation::Explode { arrays, kept });
        }
        if let Some(key) = partition_key {
            input = input.rekeyed(&key, true);
        }
        if select.items.iter().any(|item| matches!(item, Item::All(..))) && self.is_streaming() {
            clauses.add_computed_key(&input, if select.joins.is_empty() { "KSQL_COL_0" } else { "ROWKEY" });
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
            Some(from) => self.relation(from)?,
            None => {
                self.require_batch("a query without FROM", select.span)?;
                Relation::new(Step::leaf(Operation::Values(vec![Vec::new()]), 0), Vec::new())
            }
        };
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

    fn clauses(&mut self, select: &'a Select, order: &'a [Order], input: &Relation) -> Result<Clauses> {
        let bound = |name: &str| Column { qualifier: None, name: name.to_owned(), ty: Type::BigInt, is_hidden: true };
        let scope =
            [&input.columns[..], &select.window.map_or(Vec::new(), |_| WINDOW_BOUNDS.map(bound).into())].concat();
        let items = select
            .items
            .iter()
            .filter_map(|item| if let Item::Expr(it, _) | Item::Fields(it) = item { Some(it) } else { None });
        let is_grouped = !select.group_by.is_empty()
            || select.having.is_some()
            || select.window.is_some()
            || items.chain(order.iter().map(|it| &it.expr)).any(has_aggregate);
        let is_streaming = self.is_streaming();
        let mut binder = Binder::new(self, &scope);
        (binder.calls, binder.arrays) = (is_grouped.then(Vec::new), (!is_grouped).then(Vec::new));
        let mut selected = columns(&mut binder, select, &scope, is_streaming)?;
        let visible = selected.len();
        binder.aliases = selected.iter().map(|it| (it.name.clone(), it.expr.clone())).collect();
        let unnamed = |expr, span| Selected { expr, name: String::new(), span };
        let having =
            select.having.as_ref().map(|test| binder.condition(test).map(|it| unnamed(it, test.span))).transpose()?;
        let mut sort_keys = Vec::new();
        for Order { expr, .. } in order {
            let names: Vec<_> = selected[..visible].iter().map(|it| &*it.name).collect();
            let bound =
                output_position(expr, &names)?.map_or_else(|| binder.bind(expr), |at| Ok(selected[at].expr.clone()))?;
            sort_keys.push(selected.iter().position(|it| it.expr == bound).unwrap_or(selected.len()));
            selected.extend((sort_keys.last() == Some(&selected.len())).then(|| unnamed(bound, expr.span)));
        }
        let mut group = Vec::new();
        for expr in &select.group_by {
            let is_ordinal = matches!(expr.kind, ExprKind::Number(_)) && !is_streaming;
            let ordinal = if is_ordinal { output_position(expr, &vec![""; visible])? } else { None };
            let bound = ordinal.map_or_else(|| binder.bind(expr), |at| Ok(selected[at].expr.clone()))?;
            if bound.any(&mut |it| matches!(it.op, Op::Column(at, _) if at >= input.columns.len())) {
                fail!(expr.span => "GROUP BY cannot have an aggregate or the bounds of its own window");
            }
            group.push(bound);
        }
        Ok(Clauses {
            selected,
            visible,
            sort_keys,
            group,
            having,
            calls: binder.calls,
            arrays: binder.arrays.unwrap_or_default(),
        })
    }

    /// Also moves the clauses onto the columns of the aggregation.
    fn aggregate(
        &self,
        select: &Select,
        mut input: Relation,
        clauses: &mut Clauses,
        is_final: bool,
    ) -> Result<Relation> {
        let (group, calls) = (std::mem::take(&mut clauses.group), clauses.calls.take().unwrap_or_default());
        let (width, window) = (input.columns.len(), select.window.map(|(window, _)| window));
        if let Some((_, span)) = select.window.filter(|_| input.time.is_none() && !self.is_streaming()) {
            fail!(span => "WINDOW needs the ROWTIME of a stream, which a subquery does not pass on");
        }
        for it in clauses.selected.iter_mut().chain(&mut clauses.having) {
            regroup(&mut it.expr, &group, width, true).map_err(|error| error.at(it.span))?;
        }
        let time = input.time.take().filter(|_| window.is_some() && !self.is_streaming());
        if self.is_streaming() {
            check_streaming(select, &input, &calls)?;
            input = match input.kind {
                SourceKind::Stream => input.keyed_by(&group),
                SourceKind::Table => Relation { placement: Placement::Repartitioned, ..input },
            };
        }
        let bounds = window.iter().flat_map(|_| WINDOW_BOUNDS.map(|name| (name.to_owned(), Type::BigInt)));
        let parts = group.iter().map(|it| (it.to_string(), it.ty.clone())).chain(bounds);
        let key = parts.enumerate().map(|(at, (name, ty))| vec![Expr::leaf(Op::Column(at, name), ty)]).collect();
        let step = input.step.then(Operation::Aggregate(Aggregation { group, calls, window, time, is_final }));
        let window = window.map(|it| match it.shape {
            Shape::Hopping { size, advance } if size == advance => KeyWindow::Tumbling { size },
            Shape::Hopping { size, .. } => KeyWindow::Hopping { size },
            Shape::Session { .. } => KeyWindow::Session,
        });
        let step = step.filtered(clauses.having.take().map(|it| it.expr));
        Ok(Relation {
            step,
            columns: Vec::new(),
            time: None,
            kind: SourceKind::Table,
            key,
            placement: input.placement,
            window,
        })
    }
}

impl Clauses {
    /// `*` includes a key that no column has.
    fn add_computed_key(&mut self, input: &Relation, name: &str) {
        if let [part] = &input.key[..]
            && let Some(expr) = part.first().filter(|_| !self.selected.iter().any(|it| part.contains(&it.expr)))
            && !matches!(expr.op, Op::Column(..))
        {
            self.selected.insert(0, Selected { expr: expr.clone(), name: name.to_owned(), span: Span::default() });
            self.visible += 1;
        }
    }

    fn project(&self, input: Relation) -> Relation {
        let step = input.step.then(Operation::Project(self.selected.iter().map(|it| it.expr.clone()).collect()));
        let output = Relation::new(
            step,
            self.selected[..self.visible].iter().map(|it| (it.name.clone(), it.expr.ty.clone())).collect(),
        );
        let moved = |part: &Vec<Expr>| {
            let copies = self.selected[..self.visible].iter().enumerate().filter(|(_, it)| part.contains(&it.expr));
            let copies: Vec<_> = copies.map(|(at, _)| output.columns[at].at(at)).collect();
            let lost = part
                .first()
                .filter(|_| copies.is_empty())
                .map(|it| Expr::apply(UNSELECTED, it.ty.clone(), vec![it.clone()]));
            copies.into_iter().chain(lost).collect()
        };
        let key = input.key.iter().map(moved).collect();
        Relation { kind: input.kind, key, placement: input.placement, window: input.window, ..output }
    }
}

/// In a streaming join, a column whose name another source has too starts with the name of its own, as do all of `*`.
fn columns<'a>(
    binder: &mut Binder<'_, 'a>,
    select: &'a Select,
    scope: &[Column],
    is_streaming: bool,
) -> Result<Vec<Selected>> {
    let (mut selected, mut unnamed, is_prefixed) = (Vec::new(), 0.., is_streaming && !select.joins.is_empty());
    let prefixed = |column: &Column| match column.qualifier.as_ref().filter(|_| is_prefixed) {
        Some(qualifier) => format!("{qualifier}_{}", column.name),
        None => column.name.clone(),
    };
    for item in &select.items {
        match item {
            Item::All(qualifier, span) => {
                let (all, before) = (scope.iter().enumerate(), selected.len());
                let all = all.filter(|(_, it)| !it.is_hidden && it.is_of(qualifier.as_ref()));
                selected.extend(all.map(|(at, it)| Selected { expr: it.at(at), name: prefixed(it), span: *span }));
                if selected.len() == before {
                    fail!(*span => "this matches no column");
                }
            }
            Item::Fields(value) => {
                let (bound, span) = (binder.bind(value)?, value.span);
                let Type::Struct(fields) = &bound.ty else {
                    fail!(span => "->* needs a STRUCT, and this is {}", bound.ty)
                };
                for (name, _) in fields {
                    selected.push(Selected { expr: bound.clone().field(name)?, name: name.clone(), span });
                }
            }
            Item::Expr(value, alias) => {
                let expr = binder.bind(value)?;
                let name = match (alias, &value.kind, &expr.op) {
                    (Some(name), ..) | (None, ExprKind::Field(_, name), _) => name.text.clone(),
                    (None, ExprKind::Column(..), Op::Column(at, name))
                        if scope.iter().filter(|it| it.name == *name).count() > 1 =>
                    {
                        prefixed(&scope[*at])
                    }
                    (None, ExprKind::Column(..), Op::Column(_, name)) => name.clone(),
                    (None, ..) => format!("KSQL_COL_{}", unnamed.next().unwrap_or(0)),
                };
                selected.push(Selected { expr, name, span: value.span });
            }
        }
        if selected.len() > COLUMNS_MAX {
            fail!(select.span => "a query has at most {COLUMNS_MAX} columns");
        }
    }
    Ok(selected)
}

/// The column of the result that a number or a bare name stands for.
pub(super) fn output_position(expr: &ast::Expr, names: &[&str]) -> Result<Option<usize>> {
    match &expr.kind {
        ExprKind::Number(digits) => match digits.parse::<usize>() {
            Ok(number) if (1..=names.len()).contains(&number) => Ok(Some(number - 1)),
            _ => fail!(expr.span => "the columns have the numbers 1 to {}", names.len()),
        },
        ExprKind::Column(None, name) => Ok(names.iter().position(|it| *it == name.text)),
        _ => Ok(None),
    }
}

fn has_aggregate(expr: &ast::Expr) -> bool {
    matches!(&expr.kind, ExprKind::Call { name, .. } if Aggregate::named(&name.text.to_uppercase()).is_some())
        || expr.kind.children().into_iter().any(has_aggregate)
}

/// Moves an expression from an input of `width` columns onto its aggregation. A literal inside it stays one.
fn regroup(expr: &mut Expr, group: &[Expr], width: usize, is_whole: bool) -> Result<()> {
    if let Some(at) = group.iter().position(|it| it == expr && (is_whole || !matches!(it.op, Op::Literal(_)))) {
        *expr = Expr::leaf(Op::Column(at, expr.to_string()), expr.ty.clone());
        return Ok(());
    }
    match &mut expr.op {
        Op::Column(at, _) if *at >= width => *at = *at - width + group.len(),
        Op::Column(_, name) => {
            fail!("{name} must be in GROUP BY, or inside an aggregate such as LATEST_BY_OFFSET({name})")
        }
        _ => {}
    }
    expr.args.iter_mut().try_for_each(|arg| regroup(arg, group, width, false))
}

fn check_streaming(select: &Select, input: &Relation, calls: &[Call]) -> Result<()> {
    if select.group_by.is_empty() {
        fail!(select.span => "an aggregation of changes needs GROUP BY; for one group, use a constant as in GROUP BY 1");
    }
    if input.kind == SourceKind::Stream {
        return Ok(());
    }
    if select.window.is_some() || input.window.is_some() {
        fail!(select.span => "a table is aggregated without windows; declare a stream over its topic");
    }
    match calls.iter().find(|call| Aggregate::named(&call.name).is_some_and(|it| !it.can_subtract())) {
        Some(call) => fail!(select.span => "{} cannot take a row out again, so it cannot aggregate a table", call.name),
        None => Ok(()),
    }
}
