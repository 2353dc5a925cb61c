//! Dates and times.
//!
//! A `Timed` function gets a compiled pattern, made from its second argument and the optional zone in its third.

use highwater_calendar::DAY_MS;
use highwater_calendar_zoned::Purpose::{Parse, Print};
use highwater_calendar_zoned::{time_zone, zoned};
use highwater_sql_syntax::ast::unit_ms;
use highwater_sql_syntax::{Error, Result, Type};
use jiff::tz::TimeZone;

use super::Body::Timed;
use super::{Function, function, strict};
use crate::compile::Args;
use crate::decimal::overflow;
use crate::time::{at, milliseconds};
use crate::{DateFormat, Dialect, Expr, Purpose, Value};

const SHIFTED_TIMESTAMP: &str = "STRING, BIGINT, TIMESTAMP -> TIMESTAMP";
const SHIFTED_DATE: &str = "STRING, BIGINT, DATE -> DATE";
const SHIFTED_TIME: &str = "STRING, BIGINT, TIME -> TIME";

pub(super) const TABLE: &[Function] = &[
    strict(
        "UNIX_TIMESTAMP",
        "TIMESTAMP? -> BIGINT",
        "The milliseconds since the Unix epoch of a timestamp, or of now.",
        |args| Ok(Value::Int64(given_or_now(args))),
    ),
    strict("UNIX_DATE", "DATE? -> INT", "The days since the Unix epoch of a date, or of today.", |args| {
        Ok(Value::Int32(given_or_now(args).div_euclid(DAY_MS) as i32))
    }),
    strict("NOW", "-> TIMESTAMP", "The server's time.", |args| Ok(Value::Timestamp(given_or_now(args)))),
    strict("FROM_UNIXTIME", "BIGINT -> TIMESTAMP", "The timestamp of milliseconds.", |args| {
        Ok(Value::Timestamp(args.long(0)))
    }),
    strict("FROM_DAYS", "INT -> DATE", "The date of days.", |args| at(args.long(0) * DAY_MS, &Type::Date)),
    function(
        "FORMAT_TIMESTAMP",
        "TIMESTAMP, STRING, STRING? -> STRING",
        "Formats with a pattern, in UTC or a zone.",
        Timed(Print, format),
    ),
    function("FORMAT_DATE", "DATE, STRING -> STRING", "Formats with a pattern.", Timed(Print, format)),
    function("FORMAT_TIME", "TIME, STRING -> STRING", "Formats with a pattern.", Timed(Print, format)),
    function(
        "TIMESTAMPTOSTRING",
        "BIGINT, STRING, STRING? -> STRING",
        "`FORMAT_TIMESTAMP` for milliseconds.",
        Timed(Print, format),
    ),
    function("DATETOSTRING", "INT, STRING -> STRING", "`FORMAT_DATE` for days.", Timed(Print, format_days)),
    function(
        "PARSE_TIMESTAMP",
        "STRING, STRING, STRING? -> TIMESTAMP",
        "Parses with a pattern, in UTC or a zone.",
        Timed(Parse, parse),
    ),
    function("PARSE_DATE", "STRING, STRING -> DATE", "Parses with a pattern.", Timed(Parse, parse)),
    function("PARSE_TIME", "STRING, STRING -> TIME", "Parses with a pattern.", Timed(Parse, parse)),
    function(
        "STRINGTOTIMESTAMP",
        "STRING, STRING, STRING? -> BIGINT",
        "`PARSE_TIMESTAMP` for milliseconds.",
        Timed(Parse, parse),
    ),
    function("STRINGTODATE", "STRING, STRING -> INT", "`PARSE_DATE` for days.", Timed(Parse, parse_days)),
    strict(
        "CONVERT_TZ",
        "TIMESTAMP, STRING, STRING -> TIMESTAMP",
        "A local time of one zone as that of another.",
        convert,
    ),
    strict(
        "TIMESTAMPADD",
        SHIFTED_TIMESTAMP,
        "Adds `MILLISECONDS`, `SECONDS`, `MINUTES`, `HOURS` or `DAYS`.",
        |args| shift(args, 1),
    ),
    strict("TIMESTAMPSUB", SHIFTED_TIMESTAMP, "Subtracts them.", |args| shift(args, -1)),
    strict("DATEADD", SHIFTED_DATE, "Adds to a date.", |args| shift(args, 1)),
    strict("DATESUB", SHIFTED_DATE, "Subtracts from a date.", |args| shift(args, -1)),
    strict("TIMEADD", SHIFTED_TIME, "Adds to a time, around midnight.", |args| shift(args, 1)),
    strict("TIMESUB", SHIFTED_TIME, "Subtracts from a time.", |args| shift(args, -1)),
];

/// Refuses a constant pattern that cannot serve its purpose, or cannot print the name of a constant zone.
pub(super) fn check_pattern(args: &[Expr], purpose: Purpose) -> Result<()> {
    let Some(pattern) = constant_pattern(args) else { return Ok(()) };
    let pattern = DateFormat::new(&pattern, Dialect::DateTimeFormatter, purpose).map_err(Error::new)?;

    if purpose == Print
        && let Some(Value::String(zone)) = args.get(2).and_then(Expr::value)
        && let Ok(pattern) = pattern.in_zone_named(&zone)
    {
        pattern.format(0).map_err(Error::new)?;
    }
    Ok(())
}

/// What compiles the pattern of a call. A constant one was checked with its statement, maybe by an earlier release.
pub(crate) fn pattern_compiler(args: &[Expr], purpose: Purpose) -> fn(&Args<'_>) -> Result<DateFormat> {
    match purpose {
        _ if constant_pattern(args).is_some() => {
            |args| in_zone(args, DateFormat::stored(args.text(1)).map_err(Error::new)?)
        }
        Print => |args| computed_pattern(args, Print),
        Parse => |args| computed_pattern(args, Parse),
    }
}

fn constant_pattern(args: &[Expr]) -> Option<String> {
    let Value::String(pattern) = args.get(1)?.value()? else { return None };
    Some(pattern)
}

fn computed_pattern(args: &Args<'_>, purpose: Purpose) -> Result<DateFormat> {
    in_zone(args, DateFormat::new(args.text(1), Dialect::DateTimeFormatter, purpose).map_err(Error::new)?)
}

/// Without a zone a pattern has UTC, so that a result does not depend on the server.
fn in_zone(args: &Args<'_>, pattern: DateFormat) -> Result<DateFormat> {
    if args.has(2) { pattern.in_zone_named(args.text(2)).map_err(Error::new) } else { Ok(pattern) }
}

fn given_or_now(args: &Args<'_>) -> i64 {
    milliseconds(args.get(0)).unwrap_or_else(|| args.about.environment.now_ms())
}

fn format(args: &Args<'_>, pattern: &DateFormat) -> Result<Value> {
    format_at(args, pattern, given_or_now(args))
}

fn format_days(args: &Args<'_>, pattern: &DateFormat) -> Result<Value> {
    format_at(args, pattern, args.long(0) * DAY_MS)
}

fn format_at(args: &Args<'_>, pattern: &DateFormat, ms: i64) -> Result<Value> {
    let prints_brackets = args.about.environment.prints_brackets();
    let text = if prints_brackets { pattern.format_with_brackets(ms) } else { pattern.format(ms) };
    text.map(Value::String).map_err(Error::new)
}

fn parse(args: &Args<'_>, pattern: &DateFormat) -> Result<Value> {
    at(parse_ms(args, pattern)?, &args.about.ty)
}

fn parse_days(args: &Args<'_>, pattern: &DateFormat) -> Result<Value> {
    let days = parse_ms(args, pattern)?.div_euclid(DAY_MS);
    days.try_into().map(Value::Int32).map_err(|_| overflow())
}

fn parse_ms(args: &Args<'_>, pattern: &DateFormat) -> Result<i64> {
    let text = args.text(0);
    pattern.parse(text).map_err(|error| Error::new(format!("'{text:.60}': {error}")))
}

fn convert(args: &Args<'_>) -> Result<Value> {
    let local = zoned(args.long(0), TimeZone::UTC).map_err(Error::new)?.datetime();
    let from = time_zone(args.text(1)).map_err(Error::new)?;
    let instant = from.to_timestamp(local).map_err(Error::new)?;

    let to = time_zone(args.text(2)).map_err(Error::new)?;
    let offset_ms = i64::from(to.to_offset(instant).seconds()) * 1000;
    Ok(Value::Timestamp(instant.as_millisecond() + offset_ms))
}

fn shift(args: &Args<'_>, sign: i64) -> Result<Value> {
    let unit = unit_ms(&args.text(0).to_ascii_uppercase());
    let unit = unit.ok_or_else(|| Error::new("the unit must be MILLISECONDS, SECONDS, MINUTES, HOURS or DAYS"))?;
    let ms = args.long(1).checked_mul(unit * sign).and_then(|by| milliseconds(args.get(2))?.checked_add(by));
    at(ms.ok_or_else(overflow)?, &args.about.ty)
}
