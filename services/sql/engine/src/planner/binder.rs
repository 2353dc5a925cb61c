//! Gives an expression its columns, functions and types.

use highwater_sql_expr::{Aggregate, Expr, Op, Value, common_type};
use highwater_sql_syntax::ast::{self, ExprKind, Name, Query, unit_ms};
use highwater_sql_syntax::{Result, Type, did_you_mean, fail};

use super::{Column, Planner, Wanted};
use crate::plan::{Call, Operation};

/// The functions whose first argument is a unit of time, as a keyword.
const WITH_UNIT: [&str; 6] = ["TIMESTAMPADD", "TIMESTAMPSUB", "DATEADD", "DATESUB", "TIMEADD", "TIMESUB"];

/// The result of an aggregate or of `EXPLODE` is a column that follows those of the scope.
pub(crate) struct Binder<'p, 'a> {
    planner: &'p mut Planner<'a>,
    scope: &'p [Column],
    /// Of the enclosing lambdas.
    variables: Vec<(String, Type)>,
    /// `None` where there can be no aggregate.
    pub(super) calls: Option<Vec<Call>>,
    /// `None` where there can be no `EXPLODE`.
    pub(super) arrays: Option<Vec<Expr>>,
    /// What a name means if no column has it.
    pub(super) aliases: Vec<(String, Expr)>,
}

impl<'p, 'a> Binder<'p, 'a> {
    pub fn new(planner: &'p mut Planner<'a>, scope: &'p [Column]) -> Self {
        Self { planner, scope, variables: Vec::new(), calls: None, arrays: None, aliases: Vec::new() }
    }

    pub fn bind(&mut self, expr: &'a ast::Expr) -> Result<Expr> {
        self.bind_kind(&expr.kind).map_err(|error| error.at(expr.span))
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
            ExprKind::Operator(name, operands) => operator(name, self.all(operands)?),
            ExprKind::Call { name, args, is_distinct } => self.call(&name.text.to_uppercase(), args, *is_distinct),
            ExprKind::Cast(value, ty) => self.bind(value)?.cast(&self.planner.catalog.resolve(ty)?),
            ExprKind::Field(value, name) => self.bind(value)?.field(&name.text).map_err(|error| error.at(name.span)),
            ExprKind::Struct(fields) => {
                let values = fields.iter().map(|(_, value)| self.bind(value)).collect::<Result<Vec<_>>>()?;
                let types = fields.iter().zip(&values).map(|((name, _), value)| (name.text.clone(), value.ty.clone()));
                Ok(Expr::apply("STRUCT", self.planner.catalog.resolve(&Type::Struct(types.collect()))?, values))
            }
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

    fn column(&self, qualifier: Option<&Name>, name: &Name) -> Result<Expr> {
        if let Some(at) = self.variables.iter().rposition(|(other, _)| *other == name.text && qualifier.is_none()) {
            return Ok(Expr::leaf(Op::Variable(at), self.variables[at].1.clone()));
        }
        let candidates = || self.scope.iter().enumerate().filter(|(_, it)| it.is_of(qualifier));
        let mut found: Vec<_> = candidates().filter(|(_, it)| it.name == name.text).collect();
        if found.is_empty() {
            found.extend(candidates().filter(|(_, it)| it.name.eq_ignore_ascii_case(&name.text)));
        }
        let alias = self.aliases.iter().find(|(alias, _)| *alias == name.text && qualifier.is_none());
        match (&found[..], alias, qualifier) {
            ([(at, column)], ..) => Ok(column.at(*at)),
            // The bounds of the query's own window hide those of its source.
            ([.., (at, column)], ..) if column.qualifier.is_none() && column.is_hidden => Ok(column.at(*at)),
            ([_, ..], ..) => fail!("several columns are named {}: put the name of its source before it", name.text),
            ([], Some((_, expr)), _) => Ok(expr.clone()),
            ([], None, Some(qualifier)) if candidates().next().is_none() => {
                let hint = did_you_mean(&qualifier.text, self.scope.iter().filter_map(|it| it.qualifier.as_deref()));
                fail!(qualifier.span => "FROM has no {}, and a subquery cannot refer to an outer query{hint}", qualifier.text)
            }
            ([], None, _) => {
                fail!(
                    "there is no column {}{}",
                    name.text,
                    did_you_mean(&name.text, candidates().map(|(_, it)| &*it.name))
                )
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
        let array = match name {
            "EXPLODE" => call.args.remove(0),
            "CUBE_EXPLODE" => Expr { ty: Type::Array(ty.clone().into()), ..call },
            _ => return Ok(call),
        };
        let mut is_nested = |it: &Expr| matches!(it.op, Op::Column(at, _) if at >= self.scope.len());
        let Some(arrays) = self.arrays.as_mut().filter(|_| self.variables.is_empty() && !array.any(&mut is_nested))
        else {
            fail!("{name} can only be in the columns of a SELECT without GROUP BY, and not in another {name}")
        };
        let text = format!("{name}({array})");
        Ok(Expr::leaf(Op::Column(self.scope.len() + position_or_push(arrays, array), text), ty))
    }

    fn lambda(&mut self, lambda: &'a ast::Expr, types: Vec<Type>) -> Result<Expr> {
        let (ExprKind::Lambda(names, body), outer) = (&lambda.kind, self.variables.len()) else {
            unreachable!("it had no value")
        };
        if names.len() != types.len() {
            fail!(lambda.span => "this lambda needs {} parameters", types.len());
        }
        self.variables.extend(names.iter().map(|name| name.text.clone()).zip(types));
        let body = self.bind(body);
        self.variables.truncate(outer);
        body
    }

    fn aggregate(
        &mut self,
        mut aggregate: &'static Aggregate,
        args: &'a [ast::Expr],
        mut is_distinct: bool,
    ) -> Result<Expr> {
        let Some(mut calls) = self.calls.take().filter(|_| self.variables.is_empty()) else {
            fail!(
                "{} is an aggregate, which can only be in the columns, HAVING and ORDER BY, and not in another",
                aggregate.name
            )
        };
        let aliases = std::mem::take(&mut self.aliases);
        let mut args = self.all(args)?;
        // A store holds the distinct values in the aggregate's state, and a plain SELECT in a set of its own.
        let renamed = match (aggregate.name, is_distinct, self.planner.is_streaming()) {
            ("COUNT", true, true) => Some(("COUNT_DISTINCT", false)),
            ("COUNT_DISTINCT", _, false) => Some(("COUNT", true)),
            (name, true, true) => fail!("only a plain SELECT without EMIT can have {name}(DISTINCT ...)"),
            _ => None,
        };
        if let Some((name, distinct)) = renamed {
            (aggregate, is_distinct) = (Aggregate::named(name).expect("it is in the table"), distinct);
        }
        if let ("SUM", [arg @ Expr { ty: Type::Int, .. }], false) =
            (aggregate.name, &mut args[..], self.planner.is_streaming())
        {
            *arg = arg.clone().cast(&Type::BigInt)?;
        }
        let (args, ty) = aggregate.resolve(args)?;
        let call = Call { name: aggregate.name.to_owned(), args, ty: ty.clone(), is_distinct };
        let column = Op::Column(self.scope.len() + position_or_push(&mut calls, call.clone()), call.to_string());
        (self.calls, self.aliases) = (Some(calls), aliases);
        Ok(Expr::leaf(column, ty))
    }

    /// `compared` is the type of what its values are compared with.
    fn subquery(&mut self, query: &'a Query, wanted: Wanted, compared: Option<&Type>) -> Result<Expr> {
        self.planner.require_batch("a subquery in an expression", query.first.span)?;
        let relation = self.planner.query(query, false)?;
        let (columns, ty) = match (wanted, &relation.all_columns()[..]) {
            (Wanted::Exists, _) => (Vec::new(), Type::Boolean),
            (Wanted::One, [column]) => (vec![column.clone()], column.ty.clone()),
            (Wanted::All, [column]) => {
                let ty = compared.and_then(|it| common_type(it, &column.ty)).unwrap_or(column.ty.clone());
                (vec![column.clone().cast(&ty)?], Type::Array(ty.into()))
            }
            (Wanted::One | Wanted::All, _) => fail!("this subquery must have one column"),
        };
        self.planner.subqueries.push((relation.step.then(Operation::Project(columns)), wanted));
        Ok(Expr::leaf(Op::Subquery(self.planner.subqueries.len() - 1), ty))
    }
}

impl Column {
    pub(super) fn is_of(&self, qualifier: Option<&Name>) -> bool {
        qualifier.is_none_or(|wanted| self.qualifier.as_ref().is_some_and(|own| own.eq_ignore_ascii_case(&wanted.text)))
    }
}

fn text_literal(text: &str) -> Expr {
    Expr::leaf(Op::Literal(Some(text.to_owned())), Type::String)
}

fn position_or_push<T: PartialEq>(all: &mut Vec<T>, one: T) -> usize {
    all.iter().position(|it| *it == one).unwrap_or_else(|| {
        all.push(one);
        all.len() - 1
    })
}

/// The operators whose operands alternate between two roles have no signature to match.
fn operator(name: &str, mut operands: Vec<Expr>) -> Result<Expr> {
    let (subject, roles) = match name {
        "CASE" => (None, ["the conditions", "the results of CASE"]),
        "CASE OF" => (Some(operands.remove(0)), ["the values of CASE", "the results of CASE"]),
        "MAP" => (None, ["the keys", "the values"]),
        _ => return Expr::call(name, operands),
    };
    let default = operands.pop_if(|_| name != "MAP");
    let (firsts, seconds): (Vec<_>, Vec<_>) = operands.into_iter().enumerate().partition(|(at, _)| at % 2 == 0);
    let unify = |what, all: Vec<Expr>| if all.is_empty() { Ok((all, Type::Null)) } else { Expr::unify(what, all) };
    let (firsts, first_type) = unify(roles[0], subject.into_iter().chain(firsts.into_iter().map(|it| it.1)).collect())?;
    let (seconds, second_type) = unify(roles[1], seconds.into_iter().map(|it| it.1).chain(default).collect())?;
    if name == "CASE" && !matches!(first_type, Type::Boolean | Type::Null) {
        fail!("WHEN needs a BOOLEAN, and this is {first_type}");
    }
    let mut firsts = firsts.into_iter();
    let mut args: Vec<_> = firsts.by_ref().take((name == "CASE OF").into()).collect();
    args.extend(seconds.into_iter().flat_map(|second| firsts.next().into_iter().chain([second])));
    Ok(Expr::apply(
        name,
        if name == "MAP" { Type::Map(first_type.into(), second_type.into()) } else { second_type },
        args,
    ))
}
