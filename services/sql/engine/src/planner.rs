//! Turns a query into steps: resolves its names, and checks its types.
//!
//! A streaming query also has a *key* at each step, which decides about repartitions and about the key of its sink.

mod binder;
mod join;
mod select;

use std::sync::Arc;

use highwater_sql_expr::{Expr, Op, Value, common_type, value};
use highwater_sql_syntax::ast::{self, Emit, Name, Origin, Query, SourceKind};
use highwater_sql_syntax::{Result, Span, Type, fail};

pub(crate) use self::binder::Binder;
use crate::plan::{Operation, Plan, Step};
use crate::source::{Encoding, KeyWindow, Slot};
use crate::{Catalog, Columns, Parameter, Platform, Source, inference};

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

/// Rows, with what is known about them.
struct Relation {
    step: Step,
    columns: Vec<Column>,
    /// A row's time, in a plain SELECT.
    time: Option<Expr>,
    kind: SourceKind,
    /// For each part of the key, the expressions that have its value.
    key: Vec<Vec<Expr>>,
    placement: Placement,
    /// The last two parts of the key are then its bounds.
    window: Option<KeyWindow>,
}

#[derive(Clone)]
pub(crate) struct Column {
    qualifier: Option<String>,
    name: String,
    ty: Type,
    /// Whether `*` leaves it out.
    is_hidden: bool,
}

/// Which partitions the rows are in.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Placement {
    /// Those of their internal keys, in a topic with this many.
    Fixed(i32),
    /// The same in a repartition topic, which gets as many as its partner in a join.
    Repartitioned,
    /// Those of other bytes.
    Elsewhere,
}

impl<'a> Planner<'a> {
    pub fn new(platform: &'a dyn Platform, catalog: &'a Catalog, parameters: &'a [Parameter], mode: Mode) -> Self {
        Self { platform, catalog, parameters, mode, named: Vec::new(), subqueries: Vec::new(), scans: 0 }
    }

    pub fn batch(mut self, query: &'a Query) -> Result<BatchPlan> {
        let (relation, mut next_id) = (self.query(query, true)?, 0);
        let subqueries =
            self.subqueries.into_iter().map(|(step, wanted)| (step.finish(&mut next_id), wanted)).collect();
        Ok(BatchPlan { subqueries, columns: relation.result_columns(), root: relation.step.finish(&mut next_id) })
    }

    pub fn streaming(mut self, query: &'a Query) -> Result<StreamingPlan> {
        let (relation, limit) = (self.query(query, true)?, self.count(query.limit.as_ref())?);
        if let Some(limit) = query.limit.as_ref().filter(|_| self.mode == Mode::Persistent) {
            fail!(limit.span => "a persistent query has no LIMIT");
        }
        let position =
            |part: &Vec<Expr>| part.iter().find_map(|it| if let Op::Column(at, _) = it.op { Some(at) } else { None });
        let text = |it: &Expr| if it.is_call(UNSELECTED) { it.args[0].to_string() } else { it.to_string() };
        let (key_texts, key_types) = relation.key.iter().map(|part| (text(&part[0]), part[0].ty.clone())).unzip();
        let (columns, key) = (relation.result_columns(), relation.key.iter().map(position).collect());
        let Relation { step, kind, window, placement, .. } = relation;
        let plan = Plan { root: step.finish(&mut 0), columns, key, sink: None };
        Ok(StreamingPlan {
            plan,
            kind,
            window,
            key_texts,
            key_types,
            is_placed: placement != Placement::Elsewhere,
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
        let outer = self.named.len();
        self.named.extend(&query.with);
        let limit = query.limit.as_ref().filter(|_| !is_outermost).map(|it| ("LIMIT in a subquery", it.span));
        let union = query.unions.first().map(|(it, _)| ("UNION", it.span));
        let order = query.order_by.first().map(|it| ("ORDER BY", it.expr.span));
        for (what, span) in
            [limit, union, order, query.offset.as_ref().map(|it| ("OFFSET", it.span))].into_iter().flatten()
        {
            self.require_batch(what, span)?;
        }
        if query.emit.is_some() && !is_outermost {
            fail!(query.first.span => "only the outermost query can have EMIT");
        }
        let own_order = if query.unions.is_empty() { &query.order_by[..] } else { &[] };
        let (mut relation, mut keys) = self.select(&query.first, own_order, query.emit == Some(Emit::Final))?;
        for (select, is_all) in &query.unions {
            relation = relation.union(self.select(select, &[], false)?.0, *is_all).map_err(|it| it.at(select.span))?;
        }
        for order in &query.order_by[own_order.len()..] {
            let names: Vec<_> = relation.columns.iter().map(|it| &*it.name).collect();
            let Some(at) = select::output_position(&order.expr, &names)? else {
                fail!(order.expr.span => "after UNION, ORDER BY takes the names or numbers of its columns")
            };
            keys.push(at);
        }
        self.named.truncate(outer);
        if self.is_streaming() { Ok(relation) } else { self.arrange(relation, query, keys) }
    }

    /// Sorts and limits the rows, and drops the columns that only the sort has needed.
    fn arrange(&mut self, mut relation: Relation, query: &'a Query, keys: Vec<usize>) -> Result<Relation> {
        let (count, offset) = (self.count(query.limit.as_ref())?, self.count(query.offset.as_ref())?.unwrap_or(0));
        if !keys.is_empty() {
            let keys = keys.into_iter().zip(&query.order_by).map(|(at, it)| (at, it.is_descending, it.has_nulls_first));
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

    fn count(&mut self, count: Option<&'a ast::Expr>) -> Result<Option<u64>> {
        let Some(count) = count else { return Ok(None) };
        match Binder::new(self, &[]).bind(count)?.cast(&Type::BigInt).ok().and_then(|it| it.value()) {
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
        let qualifier = relation.alias.as_ref().or(name).map(|it| it.text.clone());
        planned.columns.iter_mut().for_each(|column| column.qualifier.clone_from(&qualifier));
        Ok(planned)
    }

    fn named(&mut self, schema: Option<&Name>, name: &Name) -> Result<Relation> {
        if let Some(schema) = schema.filter(|it| !it.text.eq_ignore_ascii_case("public")) {
            self.require_batch("the information schema", schema.span)?;
            let (columns, rows) = inference::information_schema(self.catalog, schema, name)?;
            return Ok(Relation::new(Step::leaf(Operation::Values(rows), columns.len()), columns));
        }
        if let Some(at) = self.named.iter().rposition(|(other, _)| other.text == name.text) {
            // It sees only those before it.
            let hidden = self.named.split_off(at);
            let planned = self.query(&hidden[0].1, false);
            self.named.extend(hidden);
            return planned;
        }
        let source = match self.catalog.source(name) {
            Err(unknown) if self.mode != Mode::Persistent => {
                Arc::new(inference::of_topic(self.platform, name)?.ok_or(unknown)?)
            }
            found => Arc::clone(found?),
        };
        Ok(Relation::scan(&source))
    }
}

impl Relation {
    fn new(step: Step, columns: Columns) -> Self {
        let columns =
            columns.into_iter().map(|(name, ty)| Column { qualifier: None, name, ty, is_hidden: false }).collect();
        Self {
            step,
            columns,
            time: None,
            kind: SourceKind::Stream,
            key: Vec::new(),
            placement: Placement::Elsewhere,
            window: None,
        }
    }

    fn scan(source: &Source) -> Self {
        let layout = source.layout();
        let column = |(name, ty, slot): &(&str, &Type, Slot<'_>)| Column {
            qualifier: None,
            name: (*name).to_owned(),
            ty: (*ty).clone(),
            is_hidden: slot.is_pseudo(),
        };
        let columns: Vec<_> = layout.iter().map(column).collect();
        let is_native = source.key.encoding == Encoding::Kafka && source.window.is_none();
        Self {
            step: Step::leaf(Operation::Scan(source.clone().into(), (0..layout.len()).collect()), layout.len()),
            time: layout.iter().position(|(.., slot)| *slot == Slot::Time).map(|at| columns[at].at(at)),
            kind: source.kind,
            key: (0..source.key_types().len()).map(|at| vec![columns[at].at(at)]).collect(),
            placement: if is_native { Placement::Fixed(source.partitions) } else { Placement::Elsewhere },
            window: source.window,
            columns,
        }
    }

    fn result_columns(&self) -> Columns {
        self.columns.iter().map(|it| (it.name.clone(), it.ty.clone())).collect()
    }

    fn all_columns(&self) -> Vec<Expr> {
        self.columns.iter().enumerate().map(|(at, column)| column.at(at)).collect()
    }

    fn is_keyed_by(&self, exprs: &[Expr]) -> bool {
        self.key.len() == exprs.len() && self.key.iter().zip(exprs).all(|(part, expr)| part.contains(expr))
    }

    /// A stream with this key, unless it has it and is in its partitions.
    fn keyed_by(self, key: &[Expr]) -> Self {
        if self.is_keyed_by(key) && self.placement != Placement::Elsewhere { self } else { self.rekeyed(key, false) }
    }

    fn rekeyed(self, key: &[Expr], keeps_nulls: bool) -> Self {
        let step = self.step.then(Operation::Rekey { key: key.to_vec(), keeps_nulls });
        Self {
            step,
            key: key.iter().map(|it| vec![it.clone()]).collect(),
            placement: Placement::Repartitioned,
            window: None,
            ..self
        }
    }

    fn union(self, other: Self, is_all: bool) -> Result<Self> {
        if self.columns.len() != other.columns.len() {
            fail!("the queries of a UNION have {} and {} columns", self.columns.len(), other.columns.len());
        }
        let common = |(a, b): (&Column, &Column)| match common_type(&a.ty, &b.ty) {
            Some(ty) => Ok((a.name.clone(), ty)),
            None => fail!("the column {} of a UNION is {} and {}", a.name, a.ty, b.ty),
        };
        let columns = self.columns.iter().zip(&other.columns).map(common).collect::<Result<Columns>>()?;
        let convert = |side: Self| {
            let converted = side.all_columns().into_iter().zip(&columns).map(|(it, (_, ty))| it.cast(ty));
            Ok(side.step.then(Operation::Project(converted.collect::<Result<_>>()?)))
        };
        let inputs = [self, other].into_iter().map(convert).collect::<Result<_>>()?;
        let step = Step { inputs, ..Step::leaf(Operation::Union, columns.len()) };
        Ok(Self::new(if is_all { step } else { step.then(Operation::Distinct) }, columns))
    }
}

impl Column {
    fn at(&self, position: usize) -> Expr {
        Expr::leaf(Op::Column(position, self.name.clone()), self.ty.clone())
    }
}
