//! Our side of `tests/compat/date-patterns`: one line out for each case on standard input.
//!
//! A case has a dialect, `print` or `parse`, a pattern, a zone, and milliseconds or a text, with U+001F between them.

use std::error::Error;
use std::io::{self, BufWriter, Write};

use highwater_calendar_zoned::{DateFormat, Dialect, Purpose};

fn main() -> Result<(), Box<dyn Error>> {
    let mut out = BufWriter::new(io::stdout().lock());
    for line in io::stdin().lines() {
        writeln!(out, "{}", outcome(&line?)?)?;
    }
    Ok(out.flush()?)
}

fn outcome(case: &str) -> Result<String, Box<dyn Error>> {
    let columns: Vec<_> = case.split('\u{1f}').collect();
    let [dialect, purpose, pattern, zone, input] = columns[..] else { return Err("a case has five columns".into()) };
    let dialect = match dialect {
        "DateTimeFormatter" => Dialect::DateTimeFormatter,
        "SimpleDateFormat" => Dialect::SimpleDateFormat,
        _ => Dialect::Joda,
    };
    let purpose = if purpose == "print" { Purpose::Print } else { Purpose::Parse };

    let format = match DateFormat::new(pattern, dialect, purpose) {
        Ok(format) => format.in_zone_named(zone)?,
        Err(error) => return Ok(format!("refused {error}")),
    };
    Ok(match purpose {
        Purpose::Print => {
            format.format(input.parse()?).map_or_else(|error| format!("failed {error}"), |text| format!("ok {text}"))
        }
        Purpose::Parse => format.parse(input).map_or_else(|error| format!("failed {error}"), |ms| format!("ok {ms}")),
    })
}
