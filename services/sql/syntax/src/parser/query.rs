//! `SELECT` and its clauses.

use super::Parser;
use crate::ast::{Emit, Item, Join, JoinKind, Name, Order, Origin, Query, Relation, Select, Shape, Window, Within};
use crate::{Result, Span, fail};

/// The most hopping windows that one record may be in.
const OVERLAP_MAX: i64 = 10_000;
const JOINS: &[(&str, JoinKind)] =
    &[("INNER", JoinKind::Inner), ("LEFT", JoinKind::Left), ("RIGHT", JoinKind::Right), ("FULL", JoinKind::Full)];

impl Parser<'_> {
    pub(super) fn query(&mut self) -> Result<Query> {
        let named = |parser: &mut Self| {
            let name = parser.name()?;
            parser.expect("AS (")?;
            Ok((name, *parser.subquery()?.ok_or_else(|| parser.expected("SELECT"))?))
        };
        let with = self.after("WITH", |parser| parser.list(named))?.unwrap_or_default();

        let first = self.select()?;
        let mut unions = Vec::new();
        while let Some(is_all) = self.choose(&[("UNION ALL", true), ("UNION", false)]) {
            unions.push((self.select()?, is_all));
        }

        Ok(Query {
            with,
            first,
            unions,
            order_by: self.after("ORDER BY", |parser| parser.list(Self::order))?.unwrap_or_default(),
            emit: self.choose(&[("EMIT CHANGES", Emit::Changes), ("EMIT FINAL", Emit::Final)]),
            limit: self.after("LIMIT", Self::expr)?,
            offset: self.after("OFFSET", Self::expr)?,
        })
    }

    fn select(&mut self) -> Result<Select> {
        let span = self.span();
        self.expect("SELECT")?;
        let is_distinct = self.take("DISTINCT");
        let items = self.list(Self::item)?;
        let from = self.after("FROM", Self::relation)?;

        let mut joins = Vec::new();
        while from.is_some()
            && let Some(join) = self.join()?
        {
            joins.push(join);
        }

        let mut time_zone = None;
        let window = self.after("WINDOW", |parser| parser.window(&mut time_zone))?;
        let filter = self.after("WHERE", Self::expr)?;
        let group_by = self.after("GROUP BY", |parser| parser.list(Self::expr))?.unwrap_or_default();
        let partition_by = self.after("PARTITION BY", |parser| parser.list(Self::expr))?.unwrap_or_default();
        let having = self.after("HAVING", Self::expr)?;
        Ok(Select { span, is_distinct, items, from, joins, window, time_zone, filter, group_by, partition_by, having })
    }

    fn item(&mut self) -> Result<Item> {
        let start = self.span();
        let qualifier = (self.peek(1).is(".") && self.peek(2).is("*")).then(|| self.name()).transpose()?;
        if self.take("*") || qualifier.is_some() && self.take(". *") {
            return Ok(Item::All(qualifier, self.since(start)));
        }
        let expr = self.expr()?;
        Ok(if self.take("-> *") { Item::Fields(expr) } else { Item::Expr(expr, self.alias()?) })
    }

    fn alias(&mut self) -> Result<Option<Name>> {
        if self.take("AS") {
            return self.word().map(Some);
        }
        // PARTITION and OFFSET are not reserved, and would otherwise be taken for an alias.
        let is_clause = self.peek(1).is("BY") || self.peek(0).is("OFFSET");
        (self.is_name(0) && !is_clause).then(|| self.name()).transpose()
    }

    fn relation(&mut self) -> Result<Relation> {
        let start = self.span();
        let origin = if self.take("(") {
            Origin::Subquery(self.subquery()?.ok_or_else(|| self.expected("SELECT"))?)
        } else {
            let schema = self.peek(1).is(".").then(|| self.name()).transpose()?;
            self.take(".");
            Origin::Named { schema, name: self.name()? }
        };
        let span = self.since(start);
        Ok(Relation { origin, span, alias: self.alias()? })
    }

    fn join(&mut self) -> Result<Option<Join>> {
        if self.take(",") || self.take("CROSS JOIN") {
            return Ok(Some(Join { kind: JoinKind::Inner, right: self.relation()?, within: None, on: None }));
        }

        let kind = self.choose(JOINS);
        if kind.is_some() {
            self.take("OUTER");
            self.expect("JOIN")?;
        } else if !self.take("JOIN") {
            return Ok(None);
        }

        let right = self.relation()?;
        let within = self.after("WITHIN", Self::within)?;
        self.expect("ON")?;
        Ok(Some(Join { kind: kind.unwrap_or(JoinKind::Inner), right, within, on: Some(self.expr()?) }))
    }

    fn within(&mut self) -> Result<Within> {
        let has_two = self.take("(");
        let before = self.duration()?;
        let mut after = before;
        if has_two {
            self.expect(",")?;
            after = self.duration()?;
            self.expect(")")?;
        }
        Ok(Within { before, after, grace: self.after("GRACE PERIOD", Self::duration)? })
    }

    fn window(&mut self, time_zone: &mut Option<String>) -> Result<(Window, Span)> {
        let start = self.span();
        let shape = if self.take("SESSION (") {
            Shape::Session { gap: self.duration()? }
        } else if let Some(hops) = self.choose(&[("TUMBLING", false), ("HOPPING", true)]) {
            let size = self.expect("( SIZE").and_then(|()| self.duration())?;
            let advance = if hops { self.expect(", ADVANCE BY").and_then(|()| self.duration())? } else { size };
            if !(1..=size).contains(&advance) || size / advance > OVERLAP_MAX {
                fail!(self.since(start) => "windows must advance by 1 ms to their size, and overlap at most {OVERLAP_MAX} times");
            }
            Shape::Hopping { size, advance }
        } else {
            return Err(self.expected("TUMBLING, HOPPING or SESSION"));
        };

        *time_zone = self.after(", TIME ZONE", Self::string)?;
        let retention = self.after(", RETENTION", Self::duration)?;
        let grace = self.after(", GRACE PERIOD", Self::duration)?;
        self.expect(")").map(|()| (Window { shape, retention, grace }, self.since(start)))
    }

    /// NULL sorts after every value, as in PostgreSQL.
    pub(super) fn order(&mut self) -> Result<Order> {
        let expr = self.expr()?;
        let is_descending = self.choose(&[("DESC", true), ("ASC", false)]).unwrap_or(false);
        let has_nulls_first = self.choose(&[("NULLS FIRST", true), ("NULLS LAST", false)]).unwrap_or(is_descending);
        Ok(Order { expr, is_descending, has_nulls_first })
    }
}
