//! Turns a query into steps: resolves its names, and checks its types.
//!
//! A streaming query also has a *key* at each step, which decides about repartitions and about the key of its sink.
//!
//! Invariant: the depth of a plan and of the planner's own recursion is bounded, whatever the length of the statement.

mod binder;
mod clauses;
mod join;
mod operators;
mod over;
mod placement;
mod relation;
mod select;
#[cfg(test)]
mod tests;
mod union;
mod window_rows;

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_sql_expr::{Expr, Op, Value, value};
use highwater_sql_syntax::ast::{self, Emit, Name, Origin, Query, Select, SourceKind};
use highwater_sql_syntax::{Result, Span, Type, fail};

pub(crate) use self::binder::Binder;
pub(crate) use self::placement::Evidence;
use self::relation::{Column, Placement, Relation};
use crate::plan::{ColumnRules, Layout, Operation, Plan, Step};
use crate::source::KeyWindow;
use crate::{Catalog, Columns, Parameter, Platform, inference, information_schema};

/// The most sources of a statement, counted at each use. It bounds the depth of plans, and the copies of `WITH`
/// queries.
const SCANS_MAX: usize = 40;

/// Wraps a part of the key that no column has any more, so that it equals no expression and still has a text.
const UNSELECTED: &str = "UNSELECTED";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Batch,
    Push,
    Persistent,
}

pub(crate) struct Planner<'a> {
    platform: &'a dyn Platform,
    catalog: &'a Catalog,
    parameters: &'a [Parameter],
    mode: Mode,
    /// The `WITH` queries in scope, the innermost last.
    named: Vec<&'a (Name, Query)>,
    subqueries: Vec<(Step, Wanted)>,
    scans: usize,
    /// The expressions that enclose the current one, also through subqueries and `WITH`.
    depth: usize,
    layout: Layout,
    evidence: Evidence,
    /// The name and value of the key of the current SELECT's last join, if no source has it as a column.
    synthetic_key: Option<(String, Expr)>,
    /// For the next SELECT, from the one that has it in `FROM`.
    upper_bounds: over::UpperBounds,
    /// The topics that a streaming query scans more than once.
    shared_topics: BTreeSet<String>,
    /// The session's time to live for state.
    ttl_ms: Option<i64>,
    collection_limits: CollectionLimits,
}

/// The session's limits on the values of `COLLECT_LIST` and `COLLECT_SET`.
#[derive(Clone, Copy, Default)]
pub(crate) struct CollectionLimits {
    pub list: Option<u32>,
    pub set: Option<u32>,
}

/// What a subquery in an expression yields.
#[derive(Clone, Copy)]
pub(crate) enum Wanted {
    /// The value of its only row.
    One,
    Exists,
    /// The sorted array of its values.
    All,
}

/// A plain SELECT. Its subqueries run first, in their order.
pub(crate) struct BatchPlan {
    pub subqueries: Vec<(Step, Wanted)>,
    pub root: Step,
    pub columns: Columns,
}

/// A streaming query, with what its sink inherits.
pub(crate) struct StreamingPlan {
    pub plan: Plan,
    pub kind: SourceKind,
    pub window: Option<KeyWindow>,
    /// The texts of the key's parts, for messages.
    pub key_texts: Vec<String>,
    pub key_types: Vec<Type>,
    /// Whether each row is in the partition that its internal key has.
    pub is_placed: bool,
    pub limit: Option<u64>,
}

impl<'a> Planner<'a> {
    pub fn new(platform: &'a dyn Platform, catalog: &'a Catalog, parameters: &'a [Parameter], mode: Mode) -> Self {
        Self {
            platform,
            catalog,
            parameters,
            mode,
            named: Vec::new(),
            subqueries: Vec::new(),
            scans: 0,
            depth: 0,
            layout: Layout::newest(),
            evidence: Evidence::Layout,
            synthetic_key: None,
            upper_bounds: over::UpperBounds::new(),
            shared_topics: BTreeSet::new(),
            ttl_ms: None,
            collection_limits: CollectionLimits::default(),
        }
    }

    /// For a persistent query. With a layout, it may continue from state that exists.
    pub fn with_layout(self, layout: Option<Layout>, evidence: Evidence) -> Self {
        Self { layout: layout.unwrap_or(self.layout), evidence, ..self }
    }

    pub fn with_ttl(self, ttl_ms: Option<i64>) -> Self {
        Self { ttl_ms, ..self }
    }

    pub fn with_collection_limits(self, collection_limits: CollectionLimits) -> Self {
        Self { collection_limits, ..self }
    }

    pub fn with_column_rules(mut self, rules: ColumnRules) -> Self {
        self.layout.column_rules = rules;
        self.layout.widens_sums &= rules != ColumnRules::Original;
        self
    }

    pub fn batch(mut self, query: &'a Query) -> Result<BatchPlan> {
        let relation = self.query(query, true)?;

        let mut next_id = 0;
        let subqueries =
            self.subqueries.into_iter().map(|(step, wanted)| (step.finish(&mut next_id), wanted)).collect();
        Ok(BatchPlan { subqueries, columns: relation.result_columns(), root: relation.step.finish(&mut next_id) })
    }

    pub fn streaming(mut self, query: &'a Query) -> Result<StreamingPlan> {
        let mut relation = self.query(query, true)?;

        // Only a whole plan shows which topics are shared, and that changes their repartitions.
        self.shared_topics = relation.step.shared_topics();
        if !self.shared_topics.is_empty() {
            self.scans = 0;
            relation = self.query(query, true)?;
        }

        let limit = self.count(query.limit.as_ref())?;
        if let Some(limit) = query.limit.as_ref().filter(|_| self.mode == Mode::Persistent) {
            fail!(limit.span => "a persistent query has no LIMIT");
        }

        let plan = Plan {
            columns: relation.result_columns(),
            key: relation.key.iter().map(|part| part.iter().find_map(column_position)).collect(),
            root: relation.step.finish(&mut 0),
            sink: None,
            layout: self.layout,
            coalesces_updates: false,
        };
        if let Some(problem) = plan.root.unrepeatable().filter(|_| plan.root.has_ranking()) {
            fail!("{problem}");
        }

        Ok(StreamingPlan {
            plan,
            kind: relation.kind,
            window: relation.window,
            key_texts: relation.key.iter().map(|part| key_text(&part[0])).collect(),
            key_types: relation.key.iter().map(|part| part[0].ty.clone()).collect(),
            is_placed: relation.placement != Placement::Elsewhere,
            limit,
        })
    }

    fn is_streaming(&self) -> bool {
        self.mode != Mode::Batch
    }

    /// Refuses what a streaming query cannot do.
    fn require_batch(&self, what: &str, span: Span) -> Result<()> {
        if self.is_streaming() {
            fail!(span => "{what} needs all rows, so only a plain SELECT without EMIT can have it");
        }
        Ok(())
    }

    fn query(&mut self, query: &'a Query, is_outermost: bool) -> Result<Relation> {
        self.check_clauses(query, is_outermost)?;

        let outer = self.named.len();
        self.named.extend(&query.with);
        let (relation, sort_keys) = if query.unions.is_empty() {
            self.select(&query.first, &query.order_by, query.emit == Some(Emit::Final))?
        } else if self.is_streaming() {
            (self.union_all(query)?, Vec::new())
        } else {
            self.union(query)?
        };
        self.named.truncate(outer);

        if self.is_streaming() { Ok(relation) } else { self.arrange(relation, query, sort_keys) }
    }

    /// Refuses the clauses that a query cannot have in this mode or place.
    fn check_clauses(&self, query: &Query, is_outermost: bool) -> Result<()> {
        if let Some(limit) = query.limit.as_ref().filter(|_| !is_outermost) {
            self.require_batch("LIMIT in a subquery", limit.span)?;
        }
        if let Some((select, _)) = query.unions.iter().find(|(_, is_all)| !is_all) {
            self.require_batch("UNION without ALL", select.span)?;
        }
        if let Some(order) = query.order_by.first() {
            self.require_batch("ORDER BY", order.expr.span)?;
        }
        if let Some(offset) = &query.offset {
            self.require_batch("OFFSET", offset.span)?;
        }
        if query.emit.is_some() && !is_outermost {
            fail!(query.first.span => "only the outermost query can have EMIT");
        }
        Ok(())
    }

    /// Also returns the positions of the columns to sort by.
    fn union(&mut self, query: &'a Query) -> Result<(Relation, Vec<usize>)> {
        // The last UNION without ALL removes the duplicates of all before it, so any chain needs only two levels.
        let distinct_end = query.unions.iter().rposition(|(_, is_all)| !is_all).map_or(0, |last| last + 1);
        let (distinct, appended) = query.unions.split_at(distinct_end);

        let (mut relation, _) = self.select(&query.first, &[], false)?;
        if !distinct.is_empty() {
            relation = relation.union(self.union_parts(distinct)?)?;
            relation.step = relation.step.then(Operation::Distinct);
        }
        if !appended.is_empty() {
            relation = relation.union(self.union_parts(appended)?)?;
        }

        let names: Vec<_> = relation.columns.iter().map(|column| column.name.as_str()).collect();
        let mut sort_keys = Vec::new();
        for order in &query.order_by {
            let Some(at) = clauses::output_position(&order.expr, &names)? else {
                fail!(order.expr.span => "after UNION, ORDER BY takes the names or numbers of its columns")
            };
            sort_keys.push(at);
        }
        Ok((relation, sort_keys))
    }

    fn union_parts(&mut self, parts: &'a [(Select, bool)]) -> Result<Vec<(Relation, Span)>> {
        parts.iter().map(|(select, _)| Ok((self.select(select, &[], false)?.0, select.span))).collect()
    }

    /// Sorts and limits the rows, and drops the columns that only the sort has needed.
    fn arrange(&mut self, mut relation: Relation, query: &'a Query, keys: Vec<usize>) -> Result<Relation> {
        let count = self.count(query.limit.as_ref())?;
        let offset = self.count(query.offset.as_ref())?.unwrap_or(0);

        if !keys.is_empty() {
            let keys = keys
                .into_iter()
                .zip(&query.order_by)
                .map(|(at, order)| (at, order.is_descending, order.has_nulls_first));
            let kept = count.map(|count| count.saturating_add(offset));
            relation.step = relation.step.then(Operation::Sort { keys: keys.collect(), kept });
        }
        if count.is_some() || offset > 0 {
            relation.step = relation.step.then(Operation::Limit { offset, count });
        }
        if relation.step.width > relation.columns.len() {
            let columns = relation.all_columns();
            relation.step = relation.step.then(Operation::Project(columns));
        }
        Ok(relation)
    }

    /// The number of `LIMIT` or `OFFSET`.
    fn count(&mut self, count: Option<&'a ast::Expr>) -> Result<Option<u64>> {
        let Some(count) = count else { return Ok(None) };
        match Binder::new(self, &[]).bind(count)?.cast(&Type::BigInt).ok().and_then(|bound| bound.value()) {
            Some(Value::Null) => Ok(None),
            Some(number) if let Some(number @ 0..) = value::integer(&number) => Ok(Some(number.cast_unsigned())),
            _ => fail!(count.span => "expected a number that is not negative"),
        }
    }

    fn relation(&mut self, relation: &'a ast::Relation) -> Result<Relation> {
        self.scans += 1;
        if self.scans > SCANS_MAX {
            fail!(relation.span => "a statement reads at most {SCANS_MAX} streams, tables and subqueries");
        }

        let (mut planned, name) = match &relation.origin {
            Origin::Subquery(query) => (self.query(query, false)?, None),
            Origin::Named { schema, name } => (self.named(schema.as_ref(), name)?, Some(name)),
        };
        let qualifier = relation.alias.as_ref().or(name).map(|name| name.text.clone());
        for column in &mut planned.columns {
            column.qualifier.clone_from(&qualifier);
        }
        Ok(planned)
    }

    fn named(&mut self, schema: Option<&Name>, name: &Name) -> Result<Relation> {
        if let Some(schema) = schema.filter(|schema| !schema.text.eq_ignore_ascii_case("public")) {
            self.require_batch("the information schema", schema.span)?;
            let (columns, rows) = information_schema::view(&self.catalog.visible(self.platform)?, schema, name)?;
            return Ok(Relation::new(Step::leaf(Operation::Values(rows), columns.len()), columns));
        }

        if let Some(at) = self.named.iter().rposition(|(other, _)| other.text == name.text) {
            // A `WITH` query sees only those before it.
            let hidden = self.named.split_off(at);
            let planned = self.query(&hidden[0].1, false);
            self.named.extend(hidden);
            return planned;
        }

        let source = match self.catalog.visible_source(self.platform, name) {
            // Another user's source does not hide a topic of the same name.
            Err(unknown)
                if self.mode != Mode::Persistent && (unknown.is_denial() || self.catalog.source(name).is_err()) =>
            {
                Arc::new(inference::of_topic(self.platform, name)?.ok_or(unknown)?)
            }
            Ok(source) if source.yields_to_topic(self.platform)? => {
                if self.mode == Mode::Persistent {
                    fail!(name.span => "{} has another user's columns: declare its topic under another name", source.name);
                }
                inference::of_topic(self.platform, name)?.map_or_else(|| Arc::clone(source), Arc::new)
            }
            found => Arc::clone(found?),
        };

        // Every use of a shared topic is repartitioned, since a task cannot wait for the results of its own input.
        let mut rows = Relation::scan(&source);
        if self.shared_topics.contains(&source.topic) {
            rows.placement = Placement::Elsewhere;
        }
        Ok(rows)
    }
}

fn column_position(expr: &Expr) -> Option<usize> {
    if let Op::Column(at, _) = expr.op { Some(at) } else { None }
}

/// Whether an expression reads a column from `first` on.
fn reads_from(expr: &Expr, first: usize) -> bool {
    expr.any(&mut |part| column_position(part).is_some_and(|at| at >= first))
}

fn key_text(part: &Expr) -> String {
    if part.is_call(UNSELECTED) { key_text(&part.args[0]) } else { part.to_string() }
}
