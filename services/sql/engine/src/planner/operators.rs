//! The operators and calls that no signature describes.

use highwater_sql_expr::{Expr, Value, value};
use highwater_sql_syntax::ast::{self, ExprKind};
use highwater_sql_syntax::{DECIMAL_DIGITS_MAX, Result, Type, fail};

use crate::source::{ROWTIME, WINDOW_BOUNDS};

const COMPARISONS: [&str; 9] = ["=", "<>", "<", "<=", ">", ">=", "BETWEEN", "IN", "IS DISTINCT FROM"];

/// Applies an operator. `written` has its operands as they are in the statement.
pub(super) fn apply(name: &str, operands: Vec<Expr>, written: &[ast::Expr]) -> Result<Expr> {
    let is_time = |(operand, written): (&Expr, &ast::Expr)| operand.ty == Type::BigInt && has_time_column(written);
    match name {
        "CASE" | "CASE OF" => case(name, operands),
        "MAP" => map(operands),
        _ if COMPARISONS.contains(&name) && operands.iter().zip(written).any(is_time) => {
            Expr::call(name, operands.into_iter().map(text_as_milliseconds).collect::<Result<_>>()?)
        }
        _ => Expr::call(name, operands),
    }
}

/// Turns the arguments of `TOPK(a, b, c, k)` into a struct and `k`. Structs sort by their first field.
pub(super) fn pack_topk_columns(mut args: Vec<Expr>) -> Result<Vec<Expr>> {
    if args.len() <= 2 {
        return Ok(args);
    }
    let count = args.remove(args.len() - 1);
    let has_no_rank = Expr::call("IS NULL", vec![args[0].clone()])?;

    let names = std::iter::once("sort_col".to_owned()).chain((0..).map(|number| format!("col{number}")));
    let ty = Type::Struct(names.zip(&args).map(|(name, arg)| (name, arg.ty.clone())).collect());
    let branches = vec![has_no_rank, Expr::literal(&Value::Null, ty.clone()), Expr::apply("STRUCT", ty.clone(), args)];
    Ok(vec![Expr::apply("CASE", ty, branches), count])
}

/// Gives a rounded decimal a digit for the carry, unless no digit is dropped.
pub(super) fn widen_rounding(call: Expr) -> Expr {
    let Type::Decimal(precision, scale) = call.ty else { return call };
    let places = call.args.get(1).map_or(Some(0), |places| value::integer(&places.value()?));
    if places.is_some_and(|places| places >= i64::from(scale)) {
        return call;
    }
    Expr { ty: Type::Decimal((precision + 1).min(DECIMAL_DIGITS_MAX), scale), ..call }
}

/// The operands are a subject for `CASE OF`, then tests and results in turn, and last the default.
fn case(name: &str, mut operands: Vec<Expr>) -> Result<Expr> {
    let has_subject = name == "CASE OF";
    let default = operands.pop();
    let (tests, mut results) = deinterleave(operands.split_off(has_subject.into()));
    operands.extend(tests);
    results.extend(default);

    let (mut args, test_type) = unify(if has_subject { "the values of CASE" } else { "the conditions" }, operands)?;
    let (mut results, ty) = unify("the results of CASE", results)?;
    if !has_subject && !matches!(test_type, Type::Boolean | Type::Null) {
        fail!("WHEN needs a BOOLEAN, and this is {test_type}");
    }

    let tests = args.split_off(has_subject.into());
    let default = results.pop();
    args.extend(interleave(tests, results));
    args.extend(default);
    Ok(Expr::apply(name, ty, args))
}

/// The operands are keys and values in turn.
fn map(operands: Vec<Expr>) -> Result<Expr> {
    let (keys, values) = deinterleave(operands);
    let (keys, key_type) = unify("the keys", keys)?;
    let (values, value_type) = unify("the values", values)?;
    Ok(Expr::apply("MAP", Type::Map(key_type.into(), value_type.into()), interleave(keys, values)))
}

fn unify(what: &str, exprs: Vec<Expr>) -> Result<(Vec<Expr>, Type)> {
    if exprs.is_empty() { Ok((exprs, Type::Null)) } else { Expr::unify(what, exprs) }
}

fn deinterleave(operands: Vec<Expr>) -> (Vec<Expr>, Vec<Expr>) {
    let mut operands = operands.into_iter();
    std::iter::from_fn(|| operands.next().zip(operands.next())).unzip()
}

fn interleave(firsts: Vec<Expr>, seconds: Vec<Expr>) -> Vec<Expr> {
    firsts.into_iter().zip(seconds).flat_map(<[Expr; 2]>::from).collect()
}

fn has_time_column(expr: &ast::Expr) -> bool {
    match &expr.kind {
        ExprKind::Column(_, name) => {
            WINDOW_BOUNDS.iter().chain(&[ROWTIME]).any(|time| time.eq_ignore_ascii_case(&name.text))
        }
        kind => kind.children().into_iter().any(has_time_column),
    }
}

/// A literal time in ISO 8601 becomes its milliseconds. Four digits are a year, and other integers stay as they are.
fn text_as_milliseconds(operand: Expr) -> Result<Expr> {
    let is_year = |text: &str| text.len() == 4 && text.bytes().all(|byte| byte.is_ascii_digit());
    match operand.value() {
        Some(Value::String(text)) if is_year(&text) || text.trim().parse::<i64>().is_err() => {
            let ms = operand.coerce(&Type::Timestamp)?.value().as_ref().and_then(value::integer);
            Ok(Expr::literal(&ms.map_or(Value::Null, Value::Int64), Type::BigInt))
        }
        _ => Ok(operand),
    }
}
