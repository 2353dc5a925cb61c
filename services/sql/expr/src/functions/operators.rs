//! Operators, and the functions that choose among their arguments.
//!
//! A `strict` function returns NULL if any argument is NULL, a `Lenient` one is called with NULL too, and a `Lazy` one
//! evaluates its own arguments, so it can short-circuit.

use std::cmp::Ordering;

use highwater_sql_syntax::Result;

use super::Body::{Lazy, Lenient};
use super::{Function, function, strict};
use crate::compile::{Args, Frame};
use crate::value::{self, compare, is_null};
use crate::{Compiled, Value, cast};

const COMPARISON: &str = "T, T -> BOOLEAN";

pub(super) const TABLE: &[Function] = &[
    strict("=", COMPARISON, "Equal.", |a| ordered(a, Ordering::is_eq)),
    strict("<>", COMPARISON, "Not equal; also `!=`.", |a| ordered(a, Ordering::is_ne)),
    strict("<", COMPARISON, "Less.", |a| ordered(a, Ordering::is_lt)),
    strict("<=", COMPARISON, "Less or equal.", |a| ordered(a, Ordering::is_le)),
    strict(">", COMPARISON, "Greater.", |a| ordered(a, Ordering::is_gt)),
    strict(">=", COMPARISON, "Greater or equal.", |a| ordered(a, Ordering::is_ge)),
    function(
        "IS DISTINCT FROM",
        COMPARISON,
        "Not equal, where NULL equals NULL.",
        Lenient(|a| ordered(a, Ordering::is_ne)),
    ),
    function("IS NULL", "ANY -> BOOLEAN", "Whether it is NULL.", Lenient(|a| Ok(Value::Boolean(is_null(a.get(0)))))),
    function("BETWEEN", "T, T, T -> BOOLEAN", "`a BETWEEN b AND c`, with both ends.", Lenient(between)),
    function("IN", "T, T... -> BOOLEAN", "`a IN (b, c)`.", Lazy(is_in)),
    function("IN SELECT", "T, ARRAY<T> -> BOOLEAN", "`a IN (SELECT ...)`.", Lenient(is_in_sorted)),
    function(
        "AND",
        "BOOLEAN... -> BOOLEAN",
        "False if any is, and else NULL if any is.",
        Lazy(|a, at| logic(a, at, false)),
    ),
    function(
        "OR",
        "BOOLEAN... -> BOOLEAN",
        "True if any is, and else NULL if any is.",
        Lazy(|a, at| logic(a, at, true)),
    ),
    strict("NOT", "BOOLEAN -> BOOLEAN", "The opposite.", |a| Ok(Value::Boolean(*a.get(0) == Value::Boolean(false)))),
    function("CASE", "BOOLEAN, T, T -> T", "`CASE WHEN a THEN b ELSE c END`, with any number of `WHEN`.", Lazy(case)),
    function("CASE OF", "K, K, T, T -> T", "`CASE a WHEN b THEN c ELSE d END`.", Lazy(case_of)),
    strict("CAST", "ANY -> T", "`CAST(a AS type)` or `a::type`.", |a| {
        cast(a.get(0).clone(), &a.about.arg_types[0], &a.about.ty)
    }),
    function(
        "ARRAY",
        "T...? -> ARRAY<T>",
        "`ARRAY[a, b]`.",
        Lenient(|a| Ok(Value::Array(a.from(0).cloned().collect()))),
    ),
    function("MAP", "K, V -> MAP<K, V>", "`MAP(a := b, c := d)`.", Lenient(map)),
    function(
        "STRUCT",
        "ANY... -> T",
        "`STRUCT(name := a)`.",
        Lenient(|a| Ok(Value::Struct(a.from(0).cloned().collect()))),
    ),
    strict(
        "[]",
        "ARRAY<T>, BIGINT -> T | MAP<K, V>, K -> V",
        "An element, from 1 or from the end if negative, or a key's value.",
        element,
    ),
    strict("->", "ANY, INT -> T", "`a->name`: a field of a struct.", field),
    function("COALESCE", "T... -> T", "The first that is not NULL.", Lazy(coalesce)),
    function("IFNULL", "T, T? -> T", "The first, unless it is NULL.", Lazy(coalesce)),
    function("NULLIF", "T, T -> T", "NULL if both are equal, and else the first.", Lenient(null_if)),
    function("GREATEST", "T... -> T", "The greatest that is not NULL.", Lenient(|a| extreme(a, Ordering::Greater))),
    function("LEAST", "T... -> T", "The least that is not NULL.", Lenient(|a| extreme(a, Ordering::Less))),
    strict("AS_VALUE", "T -> T", "Copies a key column into the record's value.", |a| Ok(a.get(0).clone())),
];

fn ordered(args: &Args<'_>, test: fn(Ordering) -> bool) -> Result<Value> {
    Ok(Value::Boolean(test(compare(args.get(0), args.get(1)))))
}

/// Three-valued logic: `decided` if an operand has decided the result, else NULL if one was NULL, else `!decided`.
fn verdict(is_decided: bool, has_null: bool, decided: bool) -> Result<Value> {
    Ok(if is_decided || !has_null { Value::Boolean(is_decided == decided) } else { Value::Null })
}

fn between(args: &Args<'_>) -> Result<Value> {
    let exceeds = |a, b| !is_null(args.get(a)) && !is_null(args.get(b)) && compare(args.get(a), args.get(b)).is_gt();
    verdict(exceeds(1, 0) || exceeds(0, 2), args.from(0).any(is_null), false)
}

fn is_in(args: &[Compiled], frame: Frame<'_>) -> Result<Value> {
    let wanted = args[0].value(frame)?;
    let mut has_null = is_null(&wanted);
    for arg in &args[1..] {
        let other = arg.value(frame)?;
        has_null |= is_null(&other);
        if !is_null(&other) && compare(&wanted, &other).is_eq() {
            return Ok(Value::Boolean(true));
        }
    }
    verdict(false, has_null, true)
}

/// `IN` for the result of a subquery, which is sorted with NULL last.
fn is_in_sorted(args: &Args<'_>) -> Result<Value> {
    let wanted = args.get(0);
    let all = args.array(1);
    let is_found = !is_null(wanted) && all.binary_search_by(|candidate| compare(candidate, wanted)).is_ok();
    verdict(is_found, all.last().is_some_and(|last| is_null(last) || is_null(wanted)), true)
}

/// `AND` or `OR`. `decisive` is the operand that ends the evaluation: false for `AND`, true for `OR`.
fn logic(args: &[Compiled], frame: Frame<'_>, decisive: bool) -> Result<Value> {
    let mut has_null = false;
    for arg in args {
        match *arg.value(frame)? {
            Value::Boolean(truth) if truth == decisive => return Ok(Value::Boolean(truth)),
            ref other => has_null |= is_null(other),
        }
    }
    verdict(false, has_null, decisive)
}

fn case(args: &[Compiled], frame: Frame<'_>) -> Result<Value> {
    choose(&Value::Boolean(true), args, frame)
}

fn case_of(args: &[Compiled], frame: Frame<'_>) -> Result<Value> {
    choose(&*args[0].value(frame)?, &args[1..], frame)
}

fn choose(wanted: &Value, branches: &[Compiled], frame: Frame<'_>) -> Result<Value> {
    let (pairs, default) = branches.as_chunks();
    for [test, result] in pairs.iter().filter(|_| !is_null(wanted)) {
        if compare(&*test.value(frame)?, wanted).is_eq() {
            return result.owned(frame);
        }
    }
    default.first().map_or(Ok(Value::Null), |default| default.owned(frame))
}

fn map(args: &Args<'_>) -> Result<Value> {
    let entries = args.values.as_chunks().0.iter().filter(|[key, _]| !is_null(key));
    Ok(value::map(entries.map(|[key, value]| (key.clone().into_owned(), value.clone().into_owned())).collect()))
}

fn element(args: &Args<'_>) -> Result<Value> {
    let parts = args.array(0);
    let index = args.long(1);
    let position = if index < 0 { index.saturating_add(parts.len() as i64) } else { index - 1 };
    let by_key = || args.entries(0).iter().find(|(key, _)| compare(key, args.get(1)).is_eq()).map(|(_, value)| value);
    Ok(usize::try_from(position).ok().and_then(|at| parts.get(at)).or_else(by_key).cloned().unwrap_or(Value::Null))
}

fn field(args: &Args<'_>) -> Result<Value> {
    let Value::Struct(fields) = args.get(0) else { return Ok(Value::Null) };
    Ok(fields.get(args.long(1) as usize).cloned().unwrap_or(Value::Null))
}

fn coalesce(args: &[Compiled], frame: Frame<'_>) -> Result<Value> {
    args.iter()
        .map(|arg| arg.owned(frame))
        .find(|outcome| !matches!(outcome, Ok(Value::Null)))
        .unwrap_or(Ok(Value::Null))
}

fn null_if(args: &Args<'_>) -> Result<Value> {
    Ok(if compare(args.get(0), args.get(1)).is_eq() { Value::Null } else { args.get(0).clone() })
}

fn extreme(args: &Args<'_>, wanted: Ordering) -> Result<Value> {
    Ok(super::collections::extreme(args.from(0), wanted))
}
