//! Binds the calls with `OVER`. Those of one `SELECT` share their partitions and their order.

use highwater_sql_expr::{Aggregate, Expr, Op, Value, common_type, value};
use highwater_sql_syntax::ast::{self, Frame};
use highwater_sql_syntax::{Result, Type, fail};

use super::{Binder, position_or_push};
use crate::plan::{Ordering, Over, OverFunction, PRECEDING_ROWS_MAX, SortKey};
use crate::source::COLUMNS_MAX;

impl<'a> Binder<'_, 'a> {
    pub(super) fn over_call(&mut self, written: &'a ast::Over) -> Result<Expr> {
        if !self.planner.is_streaming() {
            fail!("OVER needs a persistent or push query, or PostgreSQL's dialect (the database highwater_pg)");
        }
        if !self.allows_over || !self.variables.is_empty() {
            fail!("OVER can only be in the columns of a SELECT without GROUP BY, and not in another; use a subquery");
        }

        self.allows_over = false;
        let ordering = self.ordering(written)?;
        let (function, ty) = self.over_function(written)?;
        self.allows_over = true;

        if !function.is_valid() {
            fail!("LAG reaches back at least one row, and LAG and ROWS at most {PRECEDING_ROWS_MAX}");
        }
        if function.range_ms().is_some() && ordering.order.len() > 1 {
            fail!("with a bounded RANGE, ORDER BY has only the event time");
        }

        let first = || Over {
            ordering: ordering.clone(),
            functions: Vec::new(),
            grace_ms: 0,
            names_grace: false,
            ttl_ms: None,
        };
        let over = self.over.get_or_insert_with(first);
        if over.ordering != ordering {
            fail!("each OVER of a SELECT must have the same PARTITION BY and ORDER BY; use a subquery for the others");
        }
        if over.functions.len() == COLUMNS_MAX {
            fail!("a SELECT has at most {COLUMNS_MAX} calls with OVER");
        }
        over.grace_ms = over.grace_ms.max(written.grace.unwrap_or(0));
        over.names_grace |= written.grace.is_some();

        let text = function.to_string();
        Ok(Expr::leaf(Op::Column(self.scope.len() + position_or_push(&mut over.functions, function), text), ty))
    }

    fn ordering(&mut self, written: &'a ast::Over) -> Result<Ordering> {
        if written.order_by.is_empty() {
            fail!("OVER needs an ORDER BY, such as ORDER BY ROWTIME");
        }

        let mut order = Vec::new();
        for key in &written.order_by {
            let expr = self.bind(&key.expr)?;
            order.push(SortKey { expr, is_descending: key.is_descending, has_nulls_first: key.has_nulls_first });
        }
        Ok(Ordering { partition: self.all(&written.partition_by)?, order, ties: Vec::new() })
    }

    fn over_function(&mut self, written: &'a ast::Over) -> Result<(OverFunction, Type)> {
        let args = self.all(&written.args)?;
        match written.name.text.to_uppercase().as_str() {
            "ROW_NUMBER" if args.is_empty() => Ok((OverFunction::RowNumber, Type::BigInt)),
            "LAG" => lag(&args),
            name if let Some(aggregate) = Aggregate::named(name) => self.framed(aggregate, args, written.frame),
            _ => fail!("OVER takes ROW_NUMBER(), LAG or an aggregate"),
        }
    }

    fn framed(&self, aggregate: &Aggregate, mut args: Vec<Expr>, frame: Frame) -> Result<(OverFunction, Type)> {
        if let ("SUM", [arg]) = (aggregate.name, &mut args[..])
            && arg.ty == Type::Int
        {
            *arg = arg.clone().cast(&Type::BigInt)?;
        }

        let call = self.resolve_aggregate(aggregate.name, args, false)?;
        if aggregate.growth(&call.args).is_some() {
            fail!("{call} collects values, so it cannot have OVER");
        }
        let ty = call.ty.clone();
        Ok((OverFunction::Aggregate { call, frame }, ty))
    }
}

fn lag(args: &[Expr]) -> Result<(OverFunction, Type)> {
    let offset = args.get(1).map_or(Some(1), |offset| value::integer(&offset.value()?));
    let (1..=3, Some(offset)) = (args.len(), offset) else {
        fail!("LAG takes a value, and optionally a literal number of rows and a default")
    };

    let default = args.get(2).cloned().unwrap_or_else(|| Expr::literal(&Value::Null, Type::Null));
    let ty = common_type(&args[0].ty, &default.ty).unwrap_or_else(|| args[0].ty.clone());
    Ok((OverFunction::Lag { value: args[0].clone().coerce(&ty)?, offset, default: default.coerce(&ty)? }, ty))
}
