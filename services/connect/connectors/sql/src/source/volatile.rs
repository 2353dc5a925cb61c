//! Rejects *volatile* rows, whose values change with the clock, where late rows are looked for by their values.
//!
//! All columns identify such a row, so each of its values would look like another late row. The rows are read twice to
//! show that. For values that change slowly, MySQL has its session's clock set ahead, and PostgreSQL shows its plan.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_connect_api::{Error, Result};
use tokio::time::sleep;

use super::sent::Fingerprint;
use crate::database::Connection;
use crate::dialect::Dialect;

/// After this long, `NOW()` has another value.
const CLOCK_TICK: Duration = Duration::from_millis(1100);
/// How far MySQL's clock is set ahead: by over an hour, a day and a year. A condition may hide the rows at one.
const CLOCK_LEAPS_SECONDS: [u32; 3] = [3660, 25 * 3600, 400 * 86_400];

/// As PostgreSQL's plans print them. Those in lower case are followed by parentheses.
const CLOCK_FUNCTIONS: [&str; 10] = [
    "CURRENT_DATE",
    "CURRENT_TIME",
    "CURRENT_TIMESTAMP",
    "LOCALTIME",
    "LOCALTIMESTAMP",
    "clock_timestamp",
    "now",
    "statement_timestamp",
    "timeofday",
    "transaction_timestamp",
];

/// Whether the `unsent` rows change with the clock. `read_unsent` finds them again.
pub async fn follows_clock(
    relation: &str,
    unsent: &BTreeSet<Fingerprint>,
    read_unsent: impl AsyncFn(&mut Connection) -> Result<BTreeSet<Fingerprint>>,
    connection: &mut Connection,
) -> Result<bool> {
    let has_changed = |later: BTreeSet<_>| is_replaced(unsent.difference(&later), later.difference(unsent));
    sleep(CLOCK_TICK).await;
    if has_changed(read_unsent(connection).await?) {
        return Ok(true);
    }

    match connection.dialect() {
        Dialect::MySql => {
            for leap in CLOCK_LEAPS_SECONDS {
                connection.query(&format!("SET timestamp = UNIX_TIMESTAMP() + {leap}")).await?;
                let later = read_unsent(connection).await?;
                connection.query("SET timestamp = DEFAULT").await?;
                if has_changed(later) {
                    return Ok(true);
                }
            }
            Ok(false)
        }
        Dialect::Postgres => {
            // A plan has the expressions of views, and of the functions that are inlined.
            let plan = connection.query(&format!("EXPLAIN (VERBOSE, COSTS OFF) SELECT * FROM {relation}")).await?;
            Ok(plan.iter().filter_map(|row| row.text(0)).any(selects_time))
        }
    }
}

/// Whether a row that is gone has given way to a new one with its timestamp.
pub fn is_replaced<'a>(
    gone: impl Iterator<Item = &'a Fingerprint>,
    mut new: impl Iterator<Item = &'a Fingerprint>,
) -> bool {
    let timestamps: BTreeSet<_> = gone.map(|row| row.timestamp).collect();
    new.any(|row| timestamps.contains(&row.timestamp))
}

pub fn error() -> Error {
    Error::config("its rows change with the time, so one that commits late cannot be recognized").with_remedy(
        "Remove the columns that use the time, or use mode=timestamp+incrementing with a timestamp that has \
         milliseconds, or read a primary, on MySQL with the PROCESS privilege. To accept the loss of such rows, set \
         open.transactions=ignore.",
    )
}

/// Whether a line of a plan has the time in a column. A condition may use it.
fn selects_time(line: &str) -> bool {
    let Some(columns) = line.trim_start().strip_prefix("Output:") else { return false };
    let mut words = columns.split_inclusive(|symbol: char| !symbol.is_alphanumeric() && !matches!(symbol, '_' | '"'));
    words.any(|word| {
        let name = word.trim_end_matches(|symbol: char| !symbol.is_alphanumeric());
        CLOCK_FUNCTIONS.contains(&name) && (word.ends_with('(') || name.starts_with(char::is_uppercase))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_selected_time_is_rejected() {
        for (line, expected) in [
            ("  Output: t.now, current_timezone, snow(t.at)", false),
            ("  Filter: (t.at < now())", false),
            ("  Output: t.note, (CURRENT_DATE - (t.at)::date)", true),
            ("  Output: date_trunc('hour'::text, now())", true),
        ] {
            assert_eq!(selects_time(line), expected, "{line}");
        }
    }
}
