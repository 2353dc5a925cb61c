//! Turns casts to `regclass` and its kin, and the functions that are written without brackets, into calls.
//!
//! A value of such a type is held as its name, so it is right wherever it is shown or used as text. It is converted to
//! its oid where it is compared or cast to a number.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    ArrayElemTypeDef, BinaryOperator, DataType, Expr, Statement, visit_expressions_mut,
};

use super::binary_io;
use super::objects::Object;
use crate::syntax::tree::{call, called, fold, split, take, without_brackets};
use crate::{Result, SqlState};

pub(super) fn rewrite(statement: &mut Statement) -> Result<()> {
    let outcome = visit_expressions_mut(statement, |expr| {
        if is_array_cast(expr) {
            return ControlFlow::Break(());
        }
        rewrite_expr(expr);
        ControlFlow::Continue(())
    });
    if outcome.is_break() {
        return Err(SqlState::FEATURE_NOT_SUPPORTED.error("casts to arrays of object names are not supported"));
    }
    Ok(())
}

/// Whether an expression is a cast to a type such as `regtype[]`.
pub(super) fn is_array_cast(expr: &Expr) -> bool {
    let Expr::Cast { data_type: DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)), .. } = expr else {
        return false;
    };
    Object::of_type(&type_name(element)).is_some()
}

/// The function that gives the oid of a name.
pub(super) fn oid_function(object: Object) -> String {
    format!("{}_oid", object.type_name())
}

fn rewrite_expr(expr: &mut Expr) {
    match expr {
        Expr::Identifier(name) if name.quote_style.is_none() => {
            if let name @ ("current_schema" | "current_role") = fold(name).as_str() {
                *expr = call(name, Vec::new());
            }
        }
        Expr::TypedString(typed) => {
            if let Some(object) = Object::of_type(&type_name(&typed.data_type)) {
                *expr = call(object.type_name(), vec![Expr::Value(typed.value.clone())]);
            }
        }
        Expr::Cast { expr: operand, data_type, .. } => match type_name(data_type).as_str() {
            "oid" | "int" | "integer" | "int4" | "int8" | "bigint" => maybe_use_oids(vec![operand]),
            name if Object::of_type(name).is_some() => *expr = call(name, vec![take(operand)]),
            _ => {}
        },
        Expr::BinaryOp { left, op, right } if is_comparison(op) => maybe_use_oids(vec![left, right]),
        Expr::IsDistinctFrom(left, right) | Expr::IsNotDistinctFrom(left, right) => maybe_use_oids(vec![left, right]),
        Expr::InList { expr: operand, list, .. } => maybe_use_oids(list.iter_mut().chain([&mut **operand]).collect()),
        _ => {}
    }
}

/// Converts all operands to oids, if one of them is an object's name.
fn maybe_use_oids(operands: Vec<&mut Expr>) {
    let Some(common) = operands.iter().find_map(|operand| object_of(operand)) else { return };
    for operand in operands {
        let object = object_of(operand).unwrap_or(common);
        *operand = call(&oid_function(object), vec![take(operand)]);
    }
}

fn object_of(expr: &Expr) -> Option<Object> {
    if binary_io::is_column(without_brackets(expr)) {
        return Some(Object::Function);
    }
    match called(without_brackets(expr))?.as_str() {
        "pg_typeof" => Some(Object::Type),
        name => Object::of_type(name.trim_start_matches("to_")),
    }
}

fn is_comparison(operator: &BinaryOperator) -> bool {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    matches!(operator, Eq | NotEq | Lt | LtEq | Gt | GtEq)
}

fn type_name(data_type: &DataType) -> String {
    match data_type {
        DataType::Custom(name, _) => split(name).1,
        other => other.to_string().to_ascii_lowercase(),
    }
}
