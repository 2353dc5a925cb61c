//! Reads and builds parts of statements.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList, FunctionArguments, Ident, ObjectName, Value,
    visit_expressions,
};

/// The name that an identifier stands for.
pub(crate) fn fold(identifier: &Ident) -> String {
    match identifier.quote_style {
        Some(_) => identifier.value.clone(),
        None => identifier.value.to_ascii_lowercase(),
    }
}

/// The schema, if any, and the last part of a name.
pub(crate) fn split(name: &ObjectName) -> (Option<String>, String) {
    let mut parts = name.0.iter().rev().filter_map(|part| part.as_ident()).map(fold);
    let last = parts.next().unwrap_or_default();
    (parts.next(), last)
}

/// The name of the function that an expression calls, without its schema.
pub(crate) fn called(expr: &Expr) -> Option<String> {
    let Expr::Function(function) = expr else { return None };
    Some(split(&function.name).1)
}

/// An expression without its brackets.
pub(crate) fn without_brackets(expr: &Expr) -> &Expr {
    match expr {
        Expr::Nested(inner) => without_brackets(inner),
        other => other,
    }
}

/// Whether any part of an expression passes a test, those in subqueries included. Outer parts are tested first.
pub(crate) fn contains(expr: &Expr, test: &mut dyn FnMut(&Expr) -> bool) -> bool {
    visit_expressions(expr, |part| if test(part) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        .is_break()
}

/// Takes an expression, and leaves NULL in its place.
pub(crate) fn take(expr: &mut Expr) -> Expr {
    std::mem::replace(expr, Expr::value(Value::Null))
}

pub(crate) fn call(name: &str, arguments: Vec<Expr>) -> Expr {
    call_with(name, arguments.into_iter().map(unnamed).collect())
}

pub(crate) fn call_with(name: &str, args: Vec<FunctionArg>) -> Expr {
    Expr::Function(Function {
        name: object_name(name),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(FunctionArgumentList { duplicate_treatment: None, args, clauses: Vec::new() }),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    })
}

pub(crate) fn object_name(name: &str) -> ObjectName {
    vec![Ident::new(name)].into()
}

pub(crate) fn unnamed(argument: Expr) -> FunctionArg {
    FunctionArg::Unnamed(FunctionArgExpr::Expr(argument))
}
