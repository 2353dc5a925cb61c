//! Dates and times.
//!
//! A `Timed` function gets a compiled pattern, made from its second argument and the optional zone in its third.

use highwater_calendar::DAY_MS;
use highwater_calendar_zoned::{time_zone, zoned};
use highwater_sql_syntax::ast::unit_ms;
use highwater_sql_syntax::{Error, Result, Type};
use jiff::tz::TimeZone;

use super::Body::Timed;
use super::{Function, function, strict};
use crate::compile::Args;
use crate::decimal::overflow;
use crate::time::{at, milliseconds};
use crate::{TimePattern, Value};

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
        Timed(format),
    ),
    function("FORMAT_DATE", "DATE, STRING -> STRING", "Formats with a pattern.", Timed(format)),
    function("FORMAT_TIME", "TIME, STRING -> STRING", "Formats with a pattern.", Timed(format)),
    function(
        "TIMESTAMPTOSTRING",
        "BIGINT, STRING, STRING? -> STRING",
        "`FORMAT_TIMESTAMP` for milliseconds.",
        Timed(format),
    ),
    function("DATETOSTRING", "INT, STRING -> STRING", "`FORMAT_DATE` for days.", Timed(format_days)),
    function(
        "PARSE_TIMESTAMP",
        "STRING, STRING, STRING? -> TIMESTAMP",
        "Parses with a pattern, in UTC or a zone.",
        Timed(parse),
    ),
    function("PARSE_DATE", "STRING, STRING -> DATE", "Parses with a pattern.", Timed(parse)),
    function("PARSE_TIME", "STRING, STRING -> TIME", "Parses with a pattern.", Timed(parse)),
    function(
        "STRINGTOTIMESTAMP",
        "STRING, STRING, STRING? -> BIGINT",
        "`PARSE_TIMESTAMP` for milliseconds.",
        Timed(parse),
    ),
    function("STRINGTODATE", "STRING, STRING -> INT", "`PARSE_DATE` for days.", Timed(parse_days)),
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

fn given_or_now(args: &Args<'_>) -> i64 {
    milliseconds(args.get(0)).unwrap_or_else(|| args.about.environment.now_ms())
}

fn format(args: &Args<'_>, pattern: &TimePattern) -> Result<Value> {
    format_at(args, pattern, given_or_now(args))
}

fn format_days(args: &Args<'_>, pattern: &TimePattern) -> Result<Value> {
    format_at(args, pattern, args.long(0) * DAY_MS)
}

fn format_at(args: &Args<'_>, pattern: &TimePattern, ms: i64) -> Result<Value> {
    pattern.format_with(ms, args.about.environment.prints_brackets()).map(Value::String).map_err(Error::new)
}

fn parse(args: &Args<'_>, pattern: &TimePattern) -> Result<Value> {
    let ms = pattern.parse(args.text(0)).map_err(Error::new)?;
    at(ms, &args.about.ty)
}

fn parse_days(args: &Args<'_>, pattern: &TimePattern) -> Result<Value> {
    let ms = pattern.parse(args.text(0)).map_err(Error::new)?;
    Ok(Value::Int32(ms.div_euclid(DAY_MS) as i32))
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
