//! Calls of functions.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::functions::core::{greatest, least, nullif};
use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF, when};
use datafusion::sql::sqlparser::ast::{self, Function, FunctionArg, FunctionArgExpr, FunctionArguments};

use super::aggregates::is_aggregate;
use super::binder::Binder;
use super::expression::type_list;
use super::limits::check_size;
use super::preparation::{builtin_name, path_of};
use super::windows::is_window_function;
use crate::dialect::{Type, Typed, lists, math, numeric, unsupported};
use crate::types::PgType;
use crate::{Error, Result, SqlState};

impl Binder<'_> {
    pub fn call(&mut self, function: &Function) -> Result<Typed> {
        let name = builtin_name(&function.name);
        if function.null_treatment.is_some() || !matches!(function.parameters, FunctionArguments::None) {
            return Err(unsupported(function));
        }
        let list = match &function.args {
            FunctionArguments::None => return self.scalar_call(&name, Vec::new()),
            FunctionArguments::Subquery(query) if name == "array" => return self.array_subquery(query),
            FunctionArguments::Subquery(_) => return Err(unsupported(function)),
            FunctionArguments::List(list) => list,
        };

        let arguments = list.args.iter().map(|argument| self.argument(&name, argument)).collect::<Result<Vec<_>>>()?;
        if is_aggregate(&name) {
            return self.aggregate_call(&name, arguments, function, list);
        }
        let has_clause = list.duplicate_treatment.is_some()
            || !list.clauses.is_empty()
            || function.filter.is_some()
            || !function.within_group.is_empty();
        match (&function.over, is_window_function(&name)) {
            (None, false) if !has_clause => self.scalar_call(&name, arguments),
            (Some(window), true) if !has_clause => self.window_call(&name, arguments, window),
            (None, true) => {
                Err(SqlState::WRONG_OBJECT_TYPE.error(format_args!("the window function {name} needs OVER")))
            }
            _ => Err(SqlState::WRONG_OBJECT_TYPE.error(format_args!("{name} is not an aggregate"))),
        }
    }

    pub fn scalar_call(&mut self, name: &str, arguments: Vec<Typed>) -> Result<Typed> {
        match (name, &arguments[..]) {
            ("coalesce", [_, ..]) => self.coalesce(arguments),
            ("nullif", [_, _]) => self.null_if(arguments),
            ("greatest" | "least", [_, ..]) => self.extreme(name == "greatest", arguments),
            ("row", _) => Ok(lists::record((1..).map(|number| format!("f{number}")).zip(arguments).collect())),
            ("unnest", [array]) if array.ty.element().is_some_and(|element| !element.pg.is_array) => {
                Ok(self.elements(array.clone()))
            }
            ("generate_series", [_, _] | [_, _, _]) if Type::common(&arguments).is_some_and(|ty| ty.is_exact()) => {
                let with_step = arguments.into_iter().chain([Typed::constant(1_i32.into())]).take(3).collect();
                Ok(self.elements(lists::series(self.unify(with_step)?)))
            }
            _ => self.library_call(name, arguments),
        }
    }

    /// A function or operator of the module `functions`, if one fits.
    pub fn overload(&mut self, name: &str, arguments: &[Typed]) -> Result<Option<Typed>> {
        let given: Vec<_> =
            arguments.iter().map(|argument| (!argument.is_untyped()).then(|| field_of(argument))).collect();
        let Some(resolved) = self.environment.functions.resolve(name, &given)? else { return Ok(None) };

        let types: Vec<_> = resolved.parameters.iter().map(Type::of).collect();
        // A literal that becomes a `numeric` keeps its own digits, to which the other arguments are then widened.
        let needs_digits = |(argument, ty): (&Typed, &Type)| argument.is_untyped() && ty.pg.base.name == "numeric";
        if let Some(index) = arguments.iter().zip(&types).position(needs_digits) {
            let mut typed = arguments.to_vec();
            typed[index] =
                self.cast(arguments[index].clone(), &numeric::fitted(&types[index], &arguments[index..=index]))?;
            return self.overload(name, &typed);
        }

        let value = invoke(&resolved.function, self.cast_each(arguments.to_vec(), &types)?)?;
        Ok(Some(if resolved.returns_set { self.elements(value) } else { value }))
    }

    fn argument(&mut self, function: &str, argument: &FunctionArg) -> Result<Typed> {
        match argument {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => self.expression(expr),
            FunctionArg::Unnamed(FunctionArgExpr::Wildcard) if function == "count" => Ok(Typed::constant(1_i64.into())),
            FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(table)) if function != "row" => {
                self.whole_row(&path_of(table).pop().unwrap_or_default())
            }
            other => Err(unsupported(format_args!("the argument {other} of {function}"))),
        }
    }

    fn library_call(&mut self, name: &str, arguments: Vec<Typed>) -> Result<Typed> {
        if let Some(value) = math::plan(name, &arguments)? {
            return Ok(value);
        }
        if let Some(value) = self.overload(name, &arguments)? {
            return Ok(value);
        }
        if let Some(function) = self.environment.state.scalar_functions().get(name) {
            return self.system_call(function, arguments);
        }

        // The name of a type is also that of the cast to it.
        let (Some(named), [value]) = (PgType::named(name), &arguments[..]) else {
            return Err(undefined_function(name, &arguments));
        };
        let ty = Type::of(&named.field("", self.environment.context.time_zone()));
        self.cast(value.clone(), &numeric::fitted(&ty, &arguments))
    }

    /// A call of a function that the catalog has registered.
    fn system_call(&self, function: &ScalarUDF, arguments: Vec<Typed>) -> Result<Typed> {
        let given: Vec<_> = arguments.iter().map(field_of).collect();
        let wanted = fields_with_udf(&given, function).map_err(|_| undefined_function(function.name(), &arguments))?;
        let types: Vec<_> = wanted.iter().map(|field| Type::of(field)).collect();
        invoke(function, self.cast_each(arguments, &types)?)
    }

    fn null_if(&mut self, arguments: Vec<Typed>) -> Result<Typed> {
        let is_equal = self.operator("=", arguments.clone())?.expr;
        let first_type = arguments[0].ty.clone();
        let arguments = self.unify(arguments)?;
        let ty = arguments[0].ty.clone();

        let expr = if has_sort_key(&ty) {
            when(is_equal.is_not_true(), arguments[0].expr.clone()).end()?
        } else {
            nullif().call(Typed::exprs(arguments))
        };
        let keeps_type = first_type.pg == ty.pg || (first_type.is_integer() && ty.is_integer());
        let value = Typed::new(expr, ty);
        if keeps_type { self.cast(value, &first_type) } else { Ok(value) }
    }

    fn extreme(&mut self, is_greatest: bool, arguments: Vec<Typed>) -> Result<Typed> {
        for argument in &arguments {
            self.mark_ordered(argument);
        }

        let arguments = self.unify(arguments)?;
        let mut best = arguments[0].clone();
        if !has_sort_key(&best.ty) {
            let function = if is_greatest { greatest() } else { least() };
            return Ok(Typed::new(function.call(Typed::exprs(arguments)), best.ty));
        }

        for next in arguments.into_iter().skip(1) {
            let is_better = self.operator(if is_greatest { ">" } else { "<" }, vec![next.clone(), best.clone()])?.expr;
            best.expr = when(is_better.or(best.expr.clone().is_null()), next.expr).otherwise(best.expr)?;
            check_size(&best.expr, 1)?;
        }
        Ok(best)
    }
}

pub(super) fn positional(argument: &FunctionArg) -> Option<&ast::Expr> {
    if let FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) = argument { Some(expr) } else { None }
}

/// The arguments of a keyword such as ROW, which the parser takes for a function.
pub(crate) fn arguments_of<'a>(expr: &'a ast::Expr, keyword: &str) -> Option<Vec<&'a ast::Expr>> {
    let ast::Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = expr else { return None };
    if builtin_name(name) == keyword { list.args.iter().map(positional).collect() } else { None }
}

pub(super) fn undefined_function(name: &str, arguments: &[Typed]) -> Error {
    SqlState::UNDEFINED_FUNCTION.error(format_args!("function {name}({}) does not exist", type_list(arguments)))
}

/// Whether Arrow's order of a type's values is not PostgreSQL's.
fn has_sort_key(ty: &Type) -> bool {
    matches!(ty.data, DataType::Interval(_)) || matches!(ty.name(), "json" | "jsonb")
}

fn field_of(value: &Typed) -> FieldRef {
    Arc::new(value.ty.field(""))
}

fn invoke(function: &ScalarUDF, arguments: Vec<Typed>) -> Result<Typed> {
    let fields: Vec<_> = arguments.iter().map(field_of).collect();
    let constants: Vec<_> = arguments.iter().map(|argument| argument.expr.as_literal()).collect();
    let result =
        function.return_field_from_args(ReturnFieldArgs { arg_fields: &fields, scalar_arguments: &constants })?;
    Ok(Typed::new(function.call(arguments.into_iter().map(Typed::into_argument).collect()), Type::of(&result)))
}
