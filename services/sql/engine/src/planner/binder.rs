//! Gives an expression its columns, functions and types.
//!
//! The *scope* is the list of input columns that a name can refer to. A bound expression reads them by position.

mod over;

use highwater_sql_expr::{Aggregate, Expr, Op, Value, common_type};
use highwater_sql_syntax::ast::{self, ExprKind, Name, Query, unit_ms};
use highwater_sql_syntax::{DEPTH_MAX, Result, Type, did_you_mean, fail};

use super::{Column, Planner, Wanted, operators, reads_from};
use crate::catalog::TYPE_PARTS_MAX;
use crate::plan::{Call, ColumnRules, Operation, Over};

/// The most levels of expressions with those of the `WITH` queries that they use, which the parser counts apart.
const EXPANDED_DEPTH_MAX: usize = 2 * DEPTH_MAX;
/// The functions whose first argument is a unit of time, as a keyword.
const WITH_UNIT: [&str; 6] = ["TIMESTAMPADD", "TIMESTAMPSUB", "DATEADD", "DATESUB", "TIMEADD", "TIMESUB"];

/// The result of an aggregate, of `EXPLODE` or of `OVER` is a column that follows those of the scope.
pub(crate) struct Binder<'p, 'a> {
    planner: &'p mut Planner<'a>,
    scope: &'p [Column],
    /// Of the enclosing lambdas.
    variables: Vec<(String, Type)>,
    /// `None` where there can be no aggregate.
    pub(super) calls: Option<Vec<Call>>,
    /// `None` where there can be no `EXPLODE`.
    pub(super) arrays: Option<Vec<Expr>>,
    pub(super) allows_over: bool,
    /// The calls with `OVER` so far.
    pub(super) over: Option<Over>,
    /// What a name means if no column has it.
    pub(super) aliases: Vec<(String, Expr)>,
}

impl<'p, 'a> Binder<'p, 'a> {
    pub fn new(planner: &'p mut Planner<'a>, scope: &'p [Column]) -> Self {
        Self {
            planner,
            scope,
            variables: Vec::new(),
            calls: None,
            arrays: None,
            allows_over: false,
            over: None,
            aliases: Vec::new(),
        }
    }

    pub fn bind(&mut self, expr: &'a ast::Expr) -> Result<Expr> {
        if self.planner.depth == EXPANDED_DEPTH_MAX {
            fail!(expr.span => "with its subqueries, the expression has more than {EXPANDED_DEPTH_MAX} levels");
        }

        self.planner.depth += 1;
        let bound = self.bind_kind(&expr.kind);
        self.planner.depth -= 1;
        bound.map_err(|error| error.at(expr.span))
    }

    pub(super) fn condition(&mut self, test: &'a ast::Expr) -> Result<Expr> {
        self.bind(test)?.coerce(&Type::Boolean).map_err(|error| error.at(test.span))
    }

    pub(super) fn all(&mut self, exprs: &'a [ast::Expr]) -> Result<Vec<Expr>> {
        exprs.iter().map(|expr| self.bind(expr)).collect()
    }

    fn bind_kind(&mut self, kind: &'a ExprKind) -> Result<Expr> {
        match kind {
            ExprKind::Null => Ok(Expr::literal(&Value::Null, Type::Null)),
            ExprKind::Boolean(truth) => Ok(Expr::literal(&Value::Boolean(*truth), Type::Boolean)),
            ExprKind::Number(digits) => Expr::number(digits),
            ExprKind::Text(text) => Ok(text_literal(text)),
            ExprKind::Parameter(index) => match self.planner.parameters.get(*index) {
                Some((value, ty)) => Ok(Expr::literal(value, ty.clone())),
                None => fail!("the parameter has no value"),
            },
            ExprKind::Column(qualifier, name) => self.column(qualifier.as_ref(), name),
            ExprKind::Operator(name, operands) => self.operator(name, operands),
            ExprKind::Call { name, args, is_distinct } => self.call(&name.text.to_uppercase(), args, *is_distinct),
            ExprKind::Over(over) => self.over_call(over),
            ExprKind::Cast(value, ty) => self.bind(value)?.cast(&self.planner.catalog.resolve(ty)?),
            ExprKind::Field(value, name) => self.bind(value)?.field(&name.text).map_err(|error| error.at(name.span)),
            ExprKind::Struct(fields) => self.structure(fields),
            ExprKind::Lambda(..) => fail!("only TRANSFORM, FILTER and REDUCE take a lambda"),
            ExprKind::Subquery(query) => self.subquery(query, Wanted::One, None),
            ExprKind::Exists(query) => self.subquery(query, Wanted::Exists, None),
            ExprKind::InQuery(value, query) => {
                let value = self.bind(value)?;
                let all = self.subquery(query, Wanted::All, Some(&value.ty))?;
                Expr::call("IN SELECT", vec![value, all])
            }
        }
    }

    fn operator(&mut self, name: &str, operands: &'a [ast::Expr]) -> Result<Expr> {
        let applied = operators::apply(name, self.all(operands)?, operands)?;
        // Each subquery could otherwise deepen or double the type of the one before.
        if matches!(name, "ARRAY" | "MAP") {
            check_size(&applied.ty, 0, &mut 0)?;
        }
        Ok(applied)
    }

    fn structure(&mut self, fields: &'a [(Name, ast::Expr)]) -> Result<Expr> {
        let values = fields.iter().map(|(_, value)| self.bind(value)).collect::<Result<Vec<_>>>()?;
        let types = fields.iter().zip(&values).map(|((name, _), value)| (name.text.clone(), value.ty.clone()));
        Ok(Expr::apply("STRUCT", self.planner.catalog.resolve(&Type::Struct(types.collect()))?, values))
    }

    fn column(&self, qualifier: Option<&Name>, name: &Name) -> Result<Expr> {
        if let Some(at) = self.variables.iter().rposition(|(other, _)| *other == name.text && qualifier.is_none()) {
            return Ok(Expr::leaf(Op::Variable(at), self.variables[at].1.clone()));
        }

        let candidates = || self.scope.iter().enumerate().filter(|(_, column)| column.is_of(qualifier));
        let mut found: Vec<_> = candidates().filter(|(_, column)| column.name == name.text).collect();
        if found.is_empty() {
            found.extend(candidates().filter(|(_, column)| column.name.eq_ignore_ascii_case(&name.text)));
        }

        // A constant, as in VALUES or LIMIT, has no scope.
        let synthetic_key = self.planner.synthetic_key.as_ref().filter(|_| !self.scope.is_empty());
        let alias =
            self.aliases.iter().chain(synthetic_key).find(|(alias, _)| *alias == name.text && qualifier.is_none());
        match (&found[..], alias, qualifier) {
            ([(at, column)], ..) => Ok(column.at(*at)),
            // The bounds of the query's own window hide those of its source.
            ([.., (at, column)], ..) if column.qualifier.is_none() && column.is_hidden => Ok(column.at(*at)),
            ([_, ..], ..) => fail!("several columns are named {}: put the name of its source before it", name.text),
            ([], Some((_, expr)), _) => Ok(expr.clone()),
            ([], None, Some(qualifier)) if candidates().next().is_none() => {
                let Name { text, span } = qualifier;
                let hint = did_you_mean(text, self.scope.iter().filter_map(|column| column.qualifier.as_deref()));
                fail!(*span => "FROM has no {text}, and a subquery cannot refer to an outer query{hint}")
            }
            ([], None, _) => {
                let hint = did_you_mean(&name.text, candidates().map(|(_, column)| column.name.as_str()));
                fail!("there is no column {}{hint}", name.text)
            }
        }
    }

    fn call(&mut self, name: &str, args: &'a [ast::Expr], is_distinct: bool) -> Result<Expr> {
        if let Some(aggregate) = Aggregate::named(name) {
            return self.aggregate(aggregate, args, is_distinct);
        }
        if is_distinct {
            fail!("only an aggregate takes DISTINCT");
        }

        let mut values = Vec::new();
        for arg in args {
            values.push(match &arg.kind {
                ExprKind::Lambda(..) => None,
                ExprKind::Column(None, unit)
                    if values.is_empty() && WITH_UNIT.contains(&name) && unit_ms(&unit.text).is_some() =>
                {
                    Some(text_literal(&unit.text))
                }
                _ => Some(self.bind(arg)?),
            });
        }

        let mut call = Expr::call_with_lambdas(name, values, &mut |index, types| self.lambda(&args[index], types))?;
        // A type that is built of itself again and again doubles each time.
        self.planner.catalog.resolve(&call.ty)?;

        let ty = call.ty.clone();
        match name {
            "EXPLODE" => self.explode(name, call.args.remove(0), ty),
            "CUBE_EXPLODE" => self.explode(name, Expr { ty: Type::Array(ty.clone().into()), ..call }, ty),
            "CEIL" | "FLOOR" | "ROUND" if self.planner.layout.column_rules == ColumnRules::Revised => {
                Ok(operators::widen_rounding(call))
            }
            _ => Ok(call),
        }
    }

    /// The column that has an element of type `ty` of an array.
    fn explode(&mut self, name: &str, array: Expr, ty: Type) -> Result<Expr> {
        if self.allows_over {
            fail!("{name} cannot be in a SELECT with OVER; use a subquery");
        }
        let is_nested = !self.variables.is_empty() || reads_from(&array, self.scope.len());
        let Some(arrays) = self.arrays.as_mut().filter(|_| !is_nested) else {
            fail!("{name} can only be in the columns of a SELECT without GROUP BY, and not in another {name}")
        };
        let text = format!("{name}({array})");
        Ok(Expr::leaf(Op::Column(self.scope.len() + position_or_push(arrays, array), text), ty))
    }

    fn lambda(&mut self, lambda: &'a ast::Expr, types: Vec<Type>) -> Result<Expr> {
        let ExprKind::Lambda(names, body) = &lambda.kind else { unreachable!("every other argument has a value") };
        if names.len() != types.len() {
            fail!(lambda.span => "this lambda needs {} parameters", types.len());
        }

        let outer = self.variables.len();
        self.variables.extend(names.iter().map(|name| name.text.clone()).zip(types));
        let body = self.bind(body);
        self.variables.truncate(outer);
        body
    }

    fn aggregate(&mut self, aggregate: &'static Aggregate, args: &'a [ast::Expr], is_distinct: bool) -> Result<Expr> {
        // `calls` stays `None` while the arguments are bound, which rejects a nested aggregate.
        let Some(mut calls) = self.calls.take().filter(|_| self.variables.is_empty()) else {
            fail!(
                "{} is an aggregate, which can only be in the columns, HAVING and ORDER BY, and not in another",
                aggregate.name
            )
        };
        let aliases = std::mem::take(&mut self.aliases);
        let args = self.all(args)?;
        self.aliases = aliases;

        let call = self.resolve_aggregate(aggregate.name, args, is_distinct)?;
        let position = self.scope.len() + position_or_push(&mut calls, call.clone());
        self.calls = Some(calls);
        Ok(Expr::leaf(Op::Column(position, call.to_string()), call.ty))
    }

    fn resolve_aggregate(&self, name: &str, mut args: Vec<Expr>, is_distinct: bool) -> Result<Call> {
        // A store holds the distinct values with the aggregate's state, and a plain SELECT in a set of its own.
        let is_streaming = self.planner.is_streaming();
        let limit = match name {
            "COLLECT_LIST" => self.planner.collection_limits.list,
            "COLLECT_SET" => self.planner.collection_limits.set,
            _ => None,
        };
        let (name, is_distinct) = match (name, is_distinct, is_streaming) {
            ("COUNT", true, true) => ("COUNT_DISTINCT", false),
            ("COUNT_DISTINCT", _, false) => ("COUNT", true),
            ("COLLECT_SET", _, false) => ("COLLECT_LIST", true),
            (_, true, true) => fail!("only a plain SELECT without EMIT can have {name}(DISTINCT ...)"),
            _ => (name, is_distinct),
        };

        match (name, &mut args[..]) {
            ("SUM", [arg]) if arg.ty == Type::Int && self.planner.layout.widens_sums => {
                *arg = arg.clone().cast(&Type::BigInt)?;
            }
            ("TOPK", _) => args = operators::pack_topk_columns(args)?,
            _ => {}
        }

        let (args, ty) = Aggregate::named(name).expect("it is in the table").resolve(args)?;
        check_size(&ty, 0, &mut 0)?;
        Ok(Call { name: name.to_owned(), args, ty, is_distinct, keeps_values: false, limit })
    }

    /// `compared` is the type of what its values are compared with.
    fn subquery(&mut self, query: &'a Query, wanted: Wanted, compared: Option<&Type>) -> Result<Expr> {
        self.planner.require_batch("a subquery in an expression", query.first.span)?;
        let relation = self.planner.query(query, false)?;

        let (columns, ty) = match (wanted, &relation.all_columns()[..]) {
            (Wanted::Exists, _) => (Vec::new(), Type::Boolean),
            (Wanted::One, [column]) => (vec![column.clone()], column.ty.clone()),
            (Wanted::All, [column]) => {
                let ty = compared.and_then(|compared| common_type(compared, &column.ty)).unwrap_or(column.ty.clone());
                (vec![column.clone().cast(&ty)?], Type::Array(ty.into()))
            }
            (Wanted::One | Wanted::All, _) => fail!("this subquery must have one column"),
        };

        self.planner.subqueries.push((relation.step.then(Operation::Project(columns)), wanted));
        Ok(Expr::leaf(Op::Subquery(self.planner.subqueries.len() - 1), ty))
    }
}

fn text_literal(text: &str) -> Expr {
    Expr::leaf(Op::Literal(Some(text.to_owned())), Type::String)
}

fn position_or_push<T: PartialEq>(all: &mut Vec<T>, one: T) -> usize {
    all.iter().position(|known| *known == one).unwrap_or_else(|| {
        all.push(one);
        all.len() - 1
    })
}

fn check_size(ty: &Type, depth: usize, parts: &mut usize) -> Result<()> {
    *parts += 1;
    if depth > DEPTH_MAX || *parts > TYPE_PARTS_MAX {
        fail!("a value has at most {DEPTH_MAX} levels, and its type {TYPE_PARTS_MAX} parts");
    }
    for part in ty.parts() {
        check_size(part, depth + 1, parts)?;
    }
    Ok(())
}
