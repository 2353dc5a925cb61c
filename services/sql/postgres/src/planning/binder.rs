//! The scopes of a statement, and the columns that stand for what an expression cannot compute by itself.
//!
//! An aggregate, a window function, a set-returning function and a correlated subquery each need a node in the plan.
//! In an expression each is a column that is *deferred* until its clause has been planned.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::common::{Column, ScalarValue};
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{Expr, LogicalPlan, SortExpr, ident, when};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::sql::sqlparser::ast::{TableAlias, WindowSpec};
use highwater_sql_engine::Platform;

use super::environment::Environment;
use super::{Materialized, nodes};
use crate::dialect::{Type, Typed, lists, unsupported};
use crate::scan::UntypedField;
use crate::syntax::tree::fold;
use crate::{Result, SqlState};

/// The nodes that may be added to a plan as copies of others. Copies of copies would grow exponentially.
const COPIED_NODES_MAX: usize = 5000;

/// Plans one statement.
pub(super) struct Binder<'a> {
    pub environment: &'a Environment,
    pub platform: Option<&'a dyn Platform>,
    pub parameters: &'a [Typed],
    /// The scope of the present clause.
    pub scope: Scope,
    /// The scopes around it, the outermost first.
    pub enclosing: Vec<Scope>,
    pub named_queries: Vec<NamedQuery>,
    /// The queries that have been bound.
    pub query_count: usize,
    pub window_count: usize,
    /// The recursive terms around the present clause.
    pub recursion_depth: usize,
    /// The columns whose text comes from a field of unknown type, by their names in the plan.
    pub untyped_fields: BTreeMap<String, Arc<UntypedField>>,
    /// The stream, table or topic of each scanned column, by its name in the plan.
    pub origins: BTreeMap<String, Arc<highwater_sql_engine::Relation>>,
    column_count: usize,
    copied_nodes: usize,
}

/// What the expressions of one SELECT can name, and what they have deferred.
#[derive(Default)]
pub(super) struct Scope {
    pub columns: Vec<Named>,
    pub windows: BTreeMap<String, WindowSpec>,
    /// The order of the input, if that is a sorted subquery.
    pub order: Vec<SortExpr>,
    pub deferred: Vec<(String, Deferred)>,
    /// The keys of GROUP BY whose equal values can differ in Arrow, such as `1 day` and `24 hours`.
    pub inexact_keys: Vec<Typed>,
}

/// How a deferred column is computed.
#[derive(Clone, PartialEq)]
pub(super) enum Deferred {
    Aggregate(Expr),
    Window(Expr),
    /// Each element of an array.
    Set(Expr),
    /// An operand that a subquery refers to.
    Value(Expr),
    /// An expression of the columns of an aggregation without keys.
    Subquery(Arc<LogicalPlan>, Expr),
}

/// A query of a WITH clause.
pub(super) struct NamedQuery {
    pub name: String,
    pub relation: Relation,
    pub uses: usize,
}

/// A plan, and the names of its columns. The plan may have more columns, and another order of them.
#[derive(Clone)]
pub(super) struct Relation {
    pub plan: LogicalPlan,
    pub columns: Vec<Named>,
    pub order: Vec<SortExpr>,
}

/// A value as a statement names it.
#[derive(Clone)]
pub(super) struct Named {
    pub table: Option<String>,
    pub name: String,
    pub value: Typed,
    pub visibility: Visibility,
    /// An outer join may have found no row of its table.
    pub is_optional: bool,
    /// The untyped constant that is in every row. A set operation chooses its type.
    pub constant: Option<Typed>,
    /// The columns of its table's primary key, if it comes directly from a table.
    pub table_key: Option<Arc<[Expr]>>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Visibility {
    Always,
    /// A column that USING has merged with another.
    Qualified,
    /// A pseudocolumn.
    ByName,
    /// The result of a function in FROM, which the name of the table stands for too.
    AsTable,
}

/// A plan to which the deferred columns are added as they are needed.
pub(super) struct Stage {
    pub plan: LogicalPlan,
    /// The same rows without the joins of subqueries.
    pub base: LogicalPlan,
    /// The keys of GROUP BY, and their columns.
    pub keys: Vec<(Expr, Expr)>,
}

impl<'a> Binder<'a> {
    pub fn new(environment: &'a Environment, platform: Option<&'a dyn Platform>, parameters: &'a [Typed]) -> Self {
        Self {
            environment,
            platform,
            parameters,
            scope: Scope::default(),
            enclosing: Vec::new(),
            named_queries: Vec::new(),
            query_count: 0,
            window_count: 0,
            recursion_depth: 0,
            untyped_fields: BTreeMap::new(),
            origins: BTreeMap::new(),
            column_count: 0,
            copied_nodes: 0,
        }
    }

    /// Opens a scope. An error ends the statement, so only success must [`leave`](Self::leave) it.
    pub fn enter(&mut self, columns: Vec<Named>) {
        let outer = std::mem::replace(&mut self.scope, Scope { columns, ..Scope::default() });
        self.enclosing.push(outer);
    }

    pub fn leave(&mut self) {
        self.scope = self.enclosing.pop().expect("a scope has been entered");
    }

    /// A name that no other column has. The hint is for readers of EXPLAIN.
    pub fn new_name(&mut self, hint: &str) -> String {
        self.column_count += 1;
        format!("{hint}#{}", self.column_count)
    }

    pub fn defer(&mut self, hint: &str, deferred: Deferred, ty: Type) -> Typed {
        let is_volatile = matches!(&deferred, Deferred::Aggregate(expr) | Deferred::Value(expr) if expr.is_volatile());
        if let Some((name, _)) = self.scope.deferred.iter().find(|(_, known)| *known == deferred && !is_volatile) {
            return Typed::new(ident(name), ty);
        }
        let name = self.new_name(hint);
        self.scope.deferred.push((name.clone(), deferred));
        Typed::new(ident(name), ty)
    }

    /// Copies a plan that will be run once more.
    pub fn copy(&mut self, plan: &LogicalPlan) -> Result<LogicalPlan> {
        let mut count = |node: &LogicalPlan| {
            self.copied_nodes += 1;
            self.copied_nodes > COPIED_NODES_MAX
                || Materialized::plan_of(node).is_some_and(|query| self.copy(&query).is_err())
        };
        if nodes::any_node(plan, &mut count) {
            return Err(SqlState::STATEMENT_TOO_COMPLEX.error("the statement has too many nested subqueries"));
        }
        Ok(plan.clone())
    }

    /// Computes values and sort keys into columns with new names.
    pub fn materialize(&mut self, relation: Relation) -> Result<Relation> {
        let Relation { plan, mut columns, mut order } = relation;
        let mut exprs = Vec::new();
        let mut names = Vec::new();
        for column in &mut columns {
            let name = self.new_name(&column.name);
            let stored = Typed::new(ident(&name), column.value.ty.clone());
            let value = std::mem::replace(&mut column.value, stored);
            column.constant = value.is_untyped().then(|| value.clone());
            if let Some(field) = self.untyped_field(&value) {
                self.untyped_fields.insert(name.clone(), field);
            }
            exprs.push(value.expr);
            names.push(name);
        }

        for key in &mut order {
            let position = exprs.iter().position(|expr| *expr == key.expr).unwrap_or(exprs.len());
            if position == exprs.len() {
                exprs.push(key.expr.clone());
                names.push(self.new_name("order"));
            }
            key.expr = ident(&names[position]);
        }
        let exprs = exprs.into_iter().zip(names).map(|(expr, name)| expr.alias(name)).collect();
        Ok(Relation { plan: nodes::project(plan, exprs)?, columns, order })
    }

    /// Records that the result depends on the order of a value.
    pub fn mark_ordered(&self, value: &Typed) {
        if let Some(field) = self.untyped_field(value) {
            field.mark_ordered();
        }
    }

    /// Records that the result depends on all fields of the records that these columns come from.
    pub fn mark_expanded(&self, columns: &[Named]) {
        for column in columns.iter().filter_map(|column| column.value.expr.try_as_col()) {
            if let Some(relation) = self.origins.get(&column.name) {
                relation.require_all_fields();
            }
        }
    }

    /// Only a bare column counts: any cast or function may be the query's way to deal with the text.
    fn untyped_field(&self, value: &Typed) -> Option<Arc<UntypedField>> {
        self.untyped_fields.get(&value.expr.try_as_col()?.name).cloned()
    }

    /// The column, or else the whole row, of a name that may be qualified.
    pub fn resolve(&self, path: &[String]) -> Result<Typed> {
        let (name, qualifiers) = path.split_last().expect("a name has a part");
        let table = qualifiers.last();
        for (depth, scope) in self.scopes().enumerate() {
            if let Some(column) = find(&scope.columns, table, name)? {
                return Ok(if depth == 0 { column.value.clone() } else { outer_reference(&column.value) });
            }
            if table.is_some() && scope.columns.iter().any(|column| column.table.as_ref() == table) {
                return Err(self.with_spelling_hint(undefined_column(&path.join(".")), name));
            }
        }
        match table {
            Some(table) => Err(missing_table(table)),
            None => self.whole_row(name).map_err(|_| self.with_spelling_hint(undefined_column(name), name)),
        }
    }

    /// Names a column that differs only in case, such as a JSON field in camel case.
    fn with_spelling_hint(&self, mut error: crate::Error, name: &str) -> crate::Error {
        let mut names = self.scopes().flat_map(|scope| &scope.columns).map(|column| &column.name);
        if let Some(other) = names.find(|other| *other != name && other.eq_ignore_ascii_case(name)) {
            error.message += &format!("; did you mean \"{other}\", in double quotes?");
        }
        error
    }

    pub fn whole_row(&self, table: &str) -> Result<Typed> {
        let mut columns = self.table_columns(table)?;
        if let [Named { visibility: Visibility::AsTable, .. }] = columns[..] {
            return Ok(columns.remove(0).value);
        }

        let mut row = lists::record(columns.iter().map(|column| (column.name.clone(), column.value.clone())).collect());
        if columns.iter().all(|column| column.is_optional) {
            let present = columns.into_iter().map(|column| column.value.expr.is_not_null()).collect();
            row.expr = when(nodes::combine(present, Expr::or).expect("the table has a column"), row.expr).end()?;
        }
        Ok(row)
    }

    /// The columns of `table.*`.
    pub fn table_columns(&self, table: &str) -> Result<Vec<Named>> {
        let belongs =
            |column: &&Named| column.table.as_deref() == Some(table) && column.visibility != Visibility::ByName;
        for (depth, scope) in self.scopes().enumerate() {
            let mut columns: Vec<_> = scope.columns.iter().filter(belongs).cloned().collect();
            self.mark_expanded(&columns);
            for column in columns.iter_mut().filter(|_| depth > 0) {
                column.value = outer_reference(&column.value);
            }
            if !columns.is_empty() {
                return Ok(columns);
            }
        }
        Err(missing_table(table))
    }

    /// Adds the subqueries of an expression to a stage, and returns it in terms of the stage's columns.
    pub fn compute(&mut self, stage: &mut Stage, expr: Expr) -> Result<Expr> {
        let expr = stage.with_key_columns(expr)?;
        for name in nodes::references(&expr) {
            self.provide(stage, &name)?;
        }
        Ok(expr)
    }

    /// Makes sure that a stage has a column.
    pub fn provide(&mut self, stage: &mut Stage, name: &str) -> Result<()> {
        if nodes::has_column(&stage.plan, name) {
            return Ok(());
        }
        match self.scope.definition(name).cloned() {
            Some(Deferred::Subquery(plan, value)) => self.join_value(stage, &plan, value.alias(name)),
            Some(Deferred::Value(expr)) => {
                let expr = self.compute(stage, expr)?;
                stage.plan = nodes::extend(stage.plan.clone(), vec![expr.alias(name)])?;
                Ok(())
            }
            Some(Deferred::Aggregate(_)) => Err(SqlState::GROUPING_ERROR.error("an aggregate is not allowed here")),
            Some(Deferred::Window(_)) => Err(SqlState::WINDOWING_ERROR.error("a window function is not allowed here")),
            Some(Deferred::Set(_)) => Err(unsupported("a set-returning function in this place")),
            None => {
                let hint = name.rsplit_once('#').map_or(name, |(hint, _)| hint);
                Err(SqlState::GROUPING_ERROR
                    .error(format_args!("column \"{hint}\" must be in GROUP BY or in an aggregate")))
            }
        }
    }

    fn scopes(&self) -> impl Iterator<Item = &Scope> {
        std::iter::once(&self.scope).chain(self.enclosing.iter().rev())
    }
}

impl Scope {
    pub fn definition(&self, name: &str) -> Option<&Deferred> {
        self.deferred.iter().find(|(known, _)| known == name).map(|(_, deferred)| deferred)
    }

    /// Its columns that a subquery refers to.
    pub fn inputs_of(&self, subquery: &LogicalPlan) -> Vec<String> {
        let is_own = |name: &String| {
            let column = ident(name);
            self.definition(name).is_some() || self.columns.iter().any(|own| own.value.expr == column)
        };
        nodes::outer_references(subquery).into_iter().filter(is_own).collect()
    }
}

impl Relation {
    pub fn new(plan: LogicalPlan, columns: Vec<Named>) -> Self {
        Self { plan, columns, order: Vec::new() }
    }

    pub fn values(&self) -> Vec<Typed> {
        self.columns.iter().map(|column| column.value.clone()).collect()
    }
}

impl Named {
    pub fn new(name: &str, value: Typed) -> Self {
        Self {
            table: None,
            name: name.to_owned(),
            value,
            visibility: Visibility::Always,
            is_optional: false,
            constant: None,
            table_key: None,
        }
    }

    /// Whether it is a part of `*`.
    pub fn is_listed(&self) -> bool {
        matches!(self.visibility, Visibility::Always | Visibility::AsTable)
    }
}

impl Stage {
    pub fn new(plan: LogicalPlan) -> Self {
        Self { base: plan.clone(), plan, keys: Vec::new() }
    }

    /// Replaces the keys of GROUP BY in an expression with their columns.
    pub fn with_key_columns(&self, expr: Expr) -> Result<Expr> {
        nodes::replace(expr, &|part| self.keys.iter().find(|(key, _)| key == part).map(|(_, column)| column.clone()))
    }
}

/// Gives columns the table name and the column names of an alias.
pub(super) fn apply_alias(columns: &mut Vec<Named>, alias: &TableAlias) -> Result<()> {
    let table = fold(&alias.name);
    if alias.at.is_some() || alias.columns.iter().any(|column| column.data_type.is_some()) {
        return Err(unsupported(format_args!("the alias {alias}")));
    }
    columns.retain(|column| column.visibility != Visibility::Qualified);

    let mut names = alias.columns.iter();
    for column in columns {
        column.table = Some(table.clone());
        if column.is_listed()
            && let Some(given) = names.next()
        {
            column.name = fold(&given.name);
        }
    }
    if names.next().is_some() {
        return Err(SqlState::INVALID_COLUMN_REFERENCE.error(format_args!("\"{table}\" has more names than columns")));
    }
    Ok(())
}

pub(super) fn find<'a>(columns: &'a [Named], table: Option<&String>, name: &str) -> Result<Option<&'a Named>> {
    let mut matching = columns.iter().filter(|column| column.name == name).filter(|column| match table {
        Some(_) => column.table.as_ref() == table,
        None => column.visibility != Visibility::Qualified,
    });
    let first = matching.next();
    if matching.any(|other| first.is_some_and(|first| first.value.expr != other.value.expr)) {
        return Err(SqlState::AMBIGUOUS_COLUMN.error(format_args!("column reference \"{name}\" is ambiguous")));
    }
    Ok(first)
}

/// A column as a subquery refers to it.
pub(super) fn outer_reference(column: &Typed) -> Typed {
    let name = nodes::name_of(&column.expr);
    let field = Arc::new(column.ty.field(&name));
    Typed::new(Expr::OuterReferenceColumn(field, Column::new_unqualified(name)), column.ty.clone())
}

/// The value of an expression, if it is a constant.
pub(super) fn evaluate(expr: &Expr) -> Result<Option<ScalarValue>> {
    if expr.any_column_refs() || expr.contains_outer() {
        return Ok(None);
    }
    let simplified = ExprSimplifier::new(SimplifyContext::default()).simplify(expr.clone())?;
    Ok(simplified.as_literal().cloned())
}

pub(super) fn undefined_column(name: &str) -> crate::Error {
    SqlState::UNDEFINED_COLUMN.error(format_args!("column \"{name}\" does not exist"))
}

fn missing_table(table: &str) -> crate::Error {
    SqlState::UNDEFINED_TABLE.error(format_args!("table \"{table}\" is not in FROM"))
}
