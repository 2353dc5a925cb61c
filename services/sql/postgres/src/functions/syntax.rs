//! Turns the functions that have a syntax of their own into plain calls.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    AccessExpr, BinaryOperator, CastKind, DataType, Expr, Function, FunctionArg, FunctionArguments, Interval,
    Statement, Subscript, TrimWhereField, Value, visit_expressions_mut,
};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

use super::date_parts::extract_function;
use crate::syntax::tree::{call, call_with, object_name, take, unnamed};
use crate::{Result, SqlState};

const MAKE_INTERVAL_PARAMETERS: [&str; 7] = ["years", "months", "weeks", "days", "hours", "mins", "secs"];

/// Inserts the default characters into `TRIM(BOTH FROM text)`, because the parser requires them.
pub(crate) fn complete_trim(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut completed = Vec::with_capacity(tokens.len());
    let mut follows_parenthesis = false;
    let mut follows_side = false;
    for token in tokens {
        let keyword = if let Token::Word(word) = &token.token { word.keyword } else { Keyword::NoKeyword };
        if follows_side && keyword == Keyword::FROM {
            completed.push(TokenWithSpan::new(Token::SingleQuotedString(" ".to_owned()), token.span));
        }
        if !matches!(token.token, Token::Whitespace(_)) {
            follows_side =
                follows_parenthesis && matches!(keyword, Keyword::BOTH | Keyword::LEADING | Keyword::TRAILING);
            follows_parenthesis = token.token == Token::LParen;
        }
        completed.push(token);
    }
    completed
}

/// Rewrites every expression of a statement. The names of its columns must have been derived before.
pub(crate) fn rewrite(statement: &mut Statement) -> Result<()> {
    let outcome = visit_expressions_mut(statement, |expression| match plain(take(expression)) {
        Ok(rewritten) => {
            *expression = rewritten;
            ControlFlow::Continue(())
        }
        Err(error) => ControlFlow::Break(error),
    });
    outcome.break_value().map_or(Ok(()), Err)
}

fn plain(mut expression: Expr) -> Result<Expr> {
    apply_defaults(&mut expression);
    Ok(match expression {
        Expr::Extract { field, expr, .. } => {
            let unit = field.to_string().replace('\'', "").to_lowercase();
            call(extract_function(&unit)?, vec![string(unit), *expr])
        }
        Expr::Substring { expr, substring_from, substring_for, .. } => {
            let start = substring_from.map_or_else(|| integer(1), |start| *start);
            call("substring", with_optional(vec![*expr, start], substring_for))
        }
        Expr::Overlay { expr, overlay_what, overlay_from, overlay_for } => {
            call("overlay", with_optional(vec![*expr, *overlay_what, *overlay_from], overlay_for))
        }
        Expr::Trim { expr, trim_where, trim_what, trim_characters } => {
            let mut arguments = with_optional(vec![*expr], trim_what);
            arguments.extend(trim_characters.unwrap_or_default());
            call(trim_function(trim_where), arguments)
        }
        Expr::Position { expr, r#in } => call("strpos", vec![*r#in, *expr]),
        Expr::AtTimeZone { timestamp, time_zone } => call("timezone", vec![*time_zone, *timestamp]),
        Expr::SimilarTo { negated, expr, pattern, escape_char } => {
            let arguments = with_optional(vec![*pattern], escape_char.map(Expr::Value).map(Box::new));
            let op = if negated { BinaryOperator::PGRegexNotMatch } else { BinaryOperator::PGRegexMatch };
            Expr::BinaryOp { left: expr, op, right: Box::new(call("_similar_to_regex", arguments)) }
        }
        Expr::Interval(interval) => interval_cast(interval)?,
        Expr::Function(function) => plain_function(function)?,
        other => other,
    })
}

/// Gives `LIKE` the default escape character, and a slice both of its bounds.
fn apply_defaults(expression: &mut Expr) {
    match expression {
        Expr::Like { pattern, escape_char, .. } | Expr::ILike { pattern, escape_char, .. }
            if escape_char.is_some() || ends_with_backslash(pattern) =>
        {
            // This also rejects a backslash at the end, which DataFusion takes literally.
            let escape = escape_char.take().map_or_else(|| string("\\".to_owned()), Expr::Value);
            **pattern = call("like_escape", vec![take(pattern), escape]);
        }
        Expr::CompoundFieldAccess { access_chain, .. } => {
            for access in access_chain {
                if let AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, .. }) = access {
                    lower_bound.get_or_insert_with(|| integer(1));
                    upper_bound.get_or_insert_with(|| integer(i32::MAX));
                }
            }
        }
        _ => {}
    }
}

fn ends_with_backslash(pattern: &Expr) -> bool {
    matches!(pattern, Expr::Value(value) if value.clone().into_string().is_some_and(|text| text.ends_with('\\')))
}

fn trim_function(side: Option<TrimWhereField>) -> &'static str {
    match side {
        Some(TrimWhereField::Leading) => "ltrim",
        Some(TrimWhereField::Trailing) => "rtrim",
        Some(TrimWhereField::Both) | None => "btrim",
    }
}

fn interval_cast(interval: Interval) -> Result<Expr> {
    let unsupported = || {
        SqlState::FEATURE_NOT_SUPPORTED.error("write an interval as INTERVAL '1 day 2 hours' or as INTERVAL '26' HOUR")
    };
    let Interval {
        value,
        leading_field,
        last_field: None,
        fractional_seconds_precision: None,
        leading_precision: None,
    } = interval
    else {
        return Err(unsupported());
    };
    let Expr::Value(value) = *value else { return Err(unsupported()) };

    let text = match (value.into_string(), leading_field) {
        (Some(text), None) => text,
        (Some(count), Some(unit)) if count.parse::<i64>().is_ok() => format!("{count} {unit}"),
        _ => return Err(unsupported()),
    };
    let data_type = DataType::Interval { fields: None, precision: None };
    Ok(Expr::Cast { kind: CastKind::Cast, expr: Box::new(string(text)), data_type, array: false, format: None })
}

/// The aggregates of JSON are `array_agg` with a conversion of its result.
fn plain_function(mut function: Function) -> Result<Expr> {
    let name = function.name.to_string().to_lowercase();
    let name = name.trim_start_matches("pg_catalog.");
    let FunctionArguments::List(list) = &mut function.args else { return Ok(Expr::Function(function)) };

    match name {
        "json_agg" | "jsonb_agg" => {}
        "json_object_agg" | "jsonb_object_agg" if list.args.len() == 2 => {
            list.args = vec![unnamed(call_with("json_build_object", std::mem::take(&mut list.args)))];
        }
        "make_interval" => {
            list.args = interval_arguments(std::mem::take(&mut list.args))?;
            return Ok(Expr::Function(function));
        }
        _ => return Ok(Expr::Function(function)),
    }
    function.name = object_name("array_agg");
    Ok(call(&format!("_{name}"), vec![Expr::Function(function)]))
}

/// Puts the named arguments of `make_interval` in their positions.
fn interval_arguments(given: Vec<FunctionArg>) -> Result<Vec<FunctionArg>> {
    let mut slots = MAKE_INTERVAL_PARAMETERS.map(|_| None);
    let position_of = |name: String| MAKE_INTERVAL_PARAMETERS.iter().position(|known| name.eq_ignore_ascii_case(known));
    for (position, argument) in given.into_iter().enumerate() {
        let (position, value) = match argument {
            FunctionArg::Named { name, arg, .. } => (position_of(name.value), arg),
            FunctionArg::ExprNamed { name, arg, .. } => (position_of(name.to_string()), arg),
            FunctionArg::Unnamed(arg) => (Some(position), arg),
        };
        let Some(slot @ None) = position.and_then(|position| slots.get_mut(position)) else {
            let message = format!("the parameters of make_interval are {}", MAKE_INTERVAL_PARAMETERS.join(", "));
            return Err(SqlState::UNDEFINED_FUNCTION.error(message));
        };
        *slot = Some(FunctionArg::Unnamed(value));
    }
    Ok(slots.into_iter().map(|slot| slot.unwrap_or_else(|| unnamed(integer(0)))).collect())
}

fn with_optional(mut arguments: Vec<Expr>, last: Option<Box<Expr>>) -> Vec<Expr> {
    arguments.extend(last.map(|last| *last));
    arguments
}

fn string(text: String) -> Expr {
    Expr::value(Value::SingleQuotedString(text))
}

fn integer(number: i32) -> Expr {
    Expr::value(Value::Number(number.to_string(), false))
}
