//! Dates and times.

use highwater_sql_syntax::ast::unit_ms;
use highwater_sql_syntax::{Error, Result, Type};
use jiff::tz::TimeZone;

use super::Body::Timed;
use super::{Function, function, strict};
use crate::compile::Args;
use crate::decimal::overflow;
use crate::time::{DAY_MS, at, milliseconds, time_zone, zoned};
use crate::{TimePattern, Value};

const SHIFTED_TIMESTAMP: &str = "STRING, BIGINT, TIMESTAMP -> TIMESTAMP";
const SHIFTED_DATE: &str = "STRING, BIGINT, DATE -> DATE";
const SHIFTED_TIME: &str = "STRING, BIGINT, TIME -> TIME";

pub(super) const TABLE: &[Function] = &[
    strict(
        "UNIX_TIMESTAMP",
        "TIMESTAMP? -> BIGINT",
        "The milliseconds since the Unix epoch of a timestamp, or of now.",
        |a| Ok(Value::Int64(given_or_now(a))),
    ),
    strict("UNIX_DATE", "DATE? -> INT", "The days since the Unix epoch of a date, or of today.", |a| {
        Ok(Value::Int32(given_or_now(a).div_euclid(DAY_MS) as i32))
    }),
    strict("NOW", "-> TIMESTAMP", "The server's time.", |a| Ok(Value::Timestamp(given_or_now(a)))),
    strict("FROM_UNIXTIME", "BIGINT -> TIMESTAMP", "The timestamp of milliseconds.", |a| {
        Ok(Value::Timestamp(a.long(0)))
    }),
    strict("FROM_DAYS", "INT -> DATE", "The date of days.", |a| at(a.long(0) * DAY_MS, &Type::Date)),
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
    function(
        "DATETOSTRING",
        "INT, STRING -> STRING",
        "`FORMAT_DATE` for days.",
        Timed(|a, it| it.format(a.long(0) * DAY_MS).map(Value::String)),
    ),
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
    function(
        "STRINGTODATE",
        "STRING, STRING -> INT",
        "`PARSE_DATE` for days.",
        Timed(|a, it| Ok(Value::Int32(it.parse(a.text(0))?.div_euclid(DAY_MS) as i32))),
    ),
    strict(
        "CONVERT_TZ",
        "TIMESTAMP, STRING, STRING -> TIMESTAMP",
        "A local time of one zone as that of another.",
        convert,
    ),
    strict("TIMESTAMPADD", SHIFTED_TIMESTAMP, "Adds `MILLISECONDS`, `SECONDS`, `MINUTES`, `HOURS` or `DAYS`.", |a| {
        shift(a, 1)
    }),
    strict("TIMESTAMPSUB", SHIFTED_TIMESTAMP, "Subtracts them.", |a| shift(a, -1)),
    strict("DATEADD", SHIFTED_DATE, "Adds to a date.", |a| shift(a, 1)),
    strict("DATESUB", SHIFTED_DATE, "Subtracts from a date.", |a| shift(a, -1)),
    strict("TIMEADD", SHIFTED_TIME, "Adds to a time, around midnight.", |a| shift(a, 1)),
    strict("TIMESUB", SHIFTED_TIME, "Subtracts from a time.", |a| shift(a, -1)),
];

fn given_or_now(args: &Args<'_>) -> i64 {
    milliseconds(args.get(0)).unwrap_or_else(|| args.about.environment.now_ms())
}

fn format(args: &Args<'_>, pattern: &TimePattern) -> Result<Value> {
    pattern.format(given_or_now(args)).map(Value::String)
}

fn parse(args: &Args<'_>, pattern: &TimePattern) -> Result<Value> {
    at(pattern.parse(args.text(0))?, &args.about.ty)
}

fn convert(args: &Args<'_>) -> Result<Value> {
    let local = zoned(args.long(0), TimeZone::UTC)?.datetime();
    let instant = time_zone(args.text(1))?.to_timestamp(local).map_err(Error::new)?;
    Ok(Value::Timestamp(
        instant.as_millisecond() + i64::from(time_zone(args.text(2))?.to_offset(instant).seconds()) * 1000,
    ))
}

fn shift(args: &Args<'_>, sign: i64) -> Result<Value> {
    let unit = unit_ms(&args.text(0).to_ascii_uppercase());
    let unit = unit.ok_or_else(|| Error::new("the unit must be MILLISECONDS, SECONDS, MINUTES, HOURS or DAYS"))?;
    let ms = args.long(1).checked_mul(unit * sign).and_then(|by| milliseconds(args.get(2))?.checked_add(by));
    at(ms.ok_or_else(overflow)?, &args.about.ty)
}
