//! Binds the columns, `HAVING`, `ORDER BY` and `GROUP BY` of one `SELECT`.
//!
//! To *bind* an expression is to resolve its names to column positions, and to check its types.

use highwater_sql_expr::{Aggregate, Expr, Op};
use highwater_sql_syntax::ast::{self, ExprKind, Item, Name, Order, Select};
use highwater_sql_syntax::{Result, Span, Type, fail};

use super::{Binder, Column, Planner, Relation, UNSELECTED, reads_from};
use crate::plan::{Call, Operation, Over};
use crate::source::{COLUMNS_MAX, WINDOW_BOUNDS};

/// A column of the result.
pub(super) struct Selected {
    pub expr: Expr,
    pub name: String,
    pub span: Span,
}

/// The bound clauses, over the columns of `FROM` and those that follow them: the bounds of a window, and then the
/// aggregates, the elements of `EXPLODE` or the results of `OVER`.
#[derive(Default)]
pub(super) struct Clauses {
    /// The columns of the result, and then what is only sorted by.
    pub selected: Vec<Selected>,
    /// How many of `selected` are columns of the result.
    pub visible: usize,
    pub sort_keys: Vec<usize>,
    pub group: Vec<Expr>,
    pub having: Option<Selected>,
    pub calls: Option<Vec<Call>>,
    pub arrays: Vec<Expr>,
    pub over: Option<Over>,
}

/// Names the columns of a result as ksqlDB does.
struct Naming<'a> {
    scope: &'a [Column],
    /// In a streaming join, the columns of `*` and those whose name another source has too start with their source.
    is_prefixed: bool,
    unnamed: usize,
}

impl Clauses {
    pub fn bind<'a>(
        planner: &mut Planner<'a>,
        select: &'a Select,
        order: &'a [Order],
        input: &[Column],
    ) -> Result<Self> {
        let mut scope = input.to_vec();
        if select.window.is_some() {
            for name in WINDOW_BOUNDS {
                scope.push(Column { qualifier: None, name: name.to_owned(), ty: Type::BigInt, is_hidden: true });
            }
        }

        let is_streaming = planner.is_streaming();
        let mut binder = Binder::new(planner, &scope);
        if is_grouped(select, order) {
            binder.calls = Some(Vec::new());
        } else if select.has_over() {
            binder.allows_over = true;
        } else {
            binder.arrays = Some(Vec::new());
        }

        let naming = Naming { scope: &scope, is_prefixed: is_streaming && !select.joins.is_empty(), unnamed: 0 };
        let selected = bind_items(&mut binder, select, naming)?;
        binder.aliases = selected.iter().map(|column| (column.name.clone(), column.expr.clone())).collect();
        let mut clauses = Self { visible: selected.len(), selected, ..Self::default() };

        if let Some(test) = &select.having {
            clauses.having = Some(Selected { expr: binder.condition(test)?, name: String::new(), span: test.span });
        }
        for order in order {
            clauses.add_sort_key(&mut binder, &order.expr)?;
        }
        for expr in &select.group_by {
            // In a streaming query, `GROUP BY 1` is a constant.
            let is_ordinal = matches!(expr.kind, ExprKind::Number(_)) && !is_streaming;
            let part = if is_ordinal { clauses.bind_output(&mut binder, expr)? } else { binder.bind(expr)? };
            if reads_from(&part, input.len()) {
                fail!(expr.span => "GROUP BY cannot have an aggregate or the bounds of its own window");
            }
            clauses.group.push(part);
        }

        let reads_bounds = |call: &&Call| call.args.iter().any(|arg| reads_from(arg, input.len()));
        if let Some((_, span)) = select.window
            && let Some(Call { name, .. }) = binder.calls.iter().flatten().find(reads_bounds)
        {
            fail!(span => "{name} cannot aggregate the bounds of this window: use them outside of it");
        }

        Ok(Self { calls: binder.calls, over: binder.over, arrays: binder.arrays.unwrap_or_default(), ..clauses })
    }

    /// `*` includes a key that no column has.
    pub fn add_computed_key(&mut self, input: &Relation, name: &str) {
        let [part] = &input.key[..] else { return };
        let is_selected = self.selected.iter().any(|column| part.contains(&column.expr));
        if is_selected || part[0].is_call(UNSELECTED) || matches!(part[0].op, Op::Column(..)) {
            return;
        }

        self.selected.insert(0, Selected { expr: part[0].clone(), name: name.to_owned(), span: Span::default() });
        self.visible += 1;
    }

    /// Adds the projection, and restates each part of the key as the result columns that have its value.
    pub fn project(&self, input: Relation) -> Relation {
        let visible = &self.selected[..self.visible];
        let exprs = self.selected.iter().map(|column| column.expr.clone()).collect();
        let columns = visible.iter().map(|column| (column.name.clone(), column.expr.ty.clone())).collect();
        let mut output = Relation::new(input.step.then(Operation::Project(exprs)), columns);

        for part in &input.key {
            let positions = (0..visible.len()).filter(|at| part.contains(&visible[*at].expr));
            let mut copies: Vec<_> = positions.map(|at| output.columns[at].at(at)).collect();
            if copies.is_empty() {
                copies.push(Expr::apply(UNSELECTED, part[0].ty.clone(), vec![part[0].clone()]));
            }
            output.key.push(copies);
        }
        Relation { kind: input.kind, placement: input.placement, window: input.window, ..output }
    }

    fn add_sort_key<'a>(&mut self, binder: &mut Binder<'_, 'a>, key: &'a ast::Expr) -> Result<()> {
        let expr = self.bind_output(binder, key)?;
        let position = self.selected.iter().position(|column| column.expr == expr);

        self.sort_keys.push(position.unwrap_or(self.selected.len()));
        if position.is_none() {
            self.selected.push(Selected { expr, name: String::new(), span: key.span });
        }
        Ok(())
    }

    /// Binds an expression that may be the number or the name of a column of the result.
    fn bind_output<'a>(&self, binder: &mut Binder<'_, 'a>, expr: &'a ast::Expr) -> Result<Expr> {
        let names: Vec<_> = self.selected[..self.visible].iter().map(|column| column.name.as_str()).collect();
        match output_position(expr, &names)? {
            Some(at) => Ok(self.selected[at].expr.clone()),
            None => binder.bind(expr),
        }
    }
}

impl Naming<'_> {
    /// The columns of `*` or `qualifier.*`.
    fn all_columns(&self, qualifier: Option<&Name>, span: Span) -> Result<Vec<Selected>> {
        let mut selected = Vec::new();
        for (at, column) in self.scope.iter().enumerate() {
            if !column.is_hidden && column.is_of(qualifier) {
                selected.push(Selected { expr: column.at(at), name: self.prefixed(column), span });
            }
        }
        if selected.is_empty() {
            fail!(span => "this matches no column");
        }
        Ok(selected)
    }

    /// The name of a column without an alias.
    fn name_of(&mut self, written: &ast::Expr, bound: &Expr) -> String {
        match (&written.kind, &bound.op) {
            (ExprKind::Field(_, name), _) => name.text.clone(),
            (ExprKind::Column(..), Op::Column(at, name)) => {
                let is_ambiguous = self.scope.iter().filter(|column| column.name == *name).count() > 1;
                if is_ambiguous { self.prefixed(&self.scope[*at]) } else { name.clone() }
            }
            (ExprKind::Column(_, synthetic_key), _) => synthetic_key.text.clone(),
            _ => {
                self.unnamed += 1;
                format!("KSQL_COL_{}", self.unnamed - 1)
            }
        }
    }

    fn prefixed(&self, column: &Column) -> String {
        match &column.qualifier {
            Some(qualifier) if self.is_prefixed => format!("{qualifier}_{}", column.name),
            Some(_) | None => column.name.clone(),
        }
    }
}

fn bind_items<'a>(binder: &mut Binder<'_, 'a>, select: &'a Select, mut naming: Naming<'_>) -> Result<Vec<Selected>> {
    let mut selected = Vec::new();
    for item in &select.items {
        match item {
            Item::All(qualifier, span) => selected.extend(naming.all_columns(qualifier.as_ref(), *span)?),
            Item::Fields(value) => selected.extend(all_fields(&binder.bind(value)?, value.span)?),
            Item::Expr(value, alias) => {
                let expr = binder.bind(value)?;
                let name = alias.as_ref().map_or_else(|| naming.name_of(value, &expr), |alias| alias.text.clone());
                selected.push(Selected { expr, name, span: value.span });
            }
        }
        if selected.len() > COLUMNS_MAX {
            fail!(select.span => "a query has at most {COLUMNS_MAX} columns");
        }
    }
    Ok(selected)
}

/// The columns of `value->*`.
fn all_fields(value: &Expr, span: Span) -> Result<Vec<Selected>> {
    let Type::Struct(fields) = &value.ty else { fail!(span => "->* needs a STRUCT, and this is {}", value.ty) };
    fields.iter().map(|(name, _)| Ok(Selected { expr: value.clone().field(name)?, name: name.clone(), span })).collect()
}

fn is_grouped(select: &Select, order: &[Order]) -> bool {
    let is_aggregate = |item: &Item| match item {
        Item::Expr(expr, _) | Item::Fields(expr) => has_aggregate(expr),
        Item::All(..) => false,
    };
    !select.group_by.is_empty()
        || select.having.is_some()
        || select.window.is_some()
        || select.items.iter().any(is_aggregate)
        || order.iter().any(|order| has_aggregate(&order.expr))
}

/// The column of the result that a number or a bare name stands for.
pub(super) fn output_position(expr: &ast::Expr, names: &[&str]) -> Result<Option<usize>> {
    match &expr.kind {
        ExprKind::Number(digits) => match digits.parse::<usize>() {
            Ok(number) if (1..=names.len()).contains(&number) => Ok(Some(number - 1)),
            _ => fail!(expr.span => "the columns have the numbers 1 to {}", names.len()),
        },
        ExprKind::Column(None, name) => Ok(names.iter().position(|other| *other == name.text)),
        _ => Ok(None),
    }
}

fn has_aggregate(expr: &ast::Expr) -> bool {
    matches!(&expr.kind, ExprKind::Call { name, .. } if Aggregate::named(&name.text.to_uppercase()).is_some())
        || expr.kind.children().into_iter().any(has_aggregate)
}
