//! Rejects *volatile* rows, whose values change with the clock, where late rows are looked for and there is no key.
//!
//! All columns identify such a row, so each of its values would look like another late row. The rows are read twice to
//! show that. For values that change slowly, MySQL has its session's clock set ahead, and PostgreSQL shows its plan.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_connect_api::{Error, Result};
use tokio::time::sleep;

use super::cursor::Place;
use crate::database::Connection;
use crate::dialect::Dialect;

/// After this long, `NOW()` has another value.
const CLOCK_TICK: Duration = Duration::from_millis(1100);
/// How far MySQL's clock is set ahead: by a little over an hour, a day and a year. A condition may hide the rows at one.
const CLOCK_LEAPS_SECONDS: [u32; 3] = [3660, 25 * 3600, 400 * 86_400];

/// As PostgreSQL's plans print them, in lower case.
const CLOCK_FUNCTIONS: [&str; 8] = [
    "clock_timestamp(",
    "current_date",
    "current_time",
    "localtime",
    "now(",
    "statement_timestamp(",
    "timeofday(",
    "transaction_timestamp(",
];

/// Fails if the rows at the `unsent` places change with the clock. `read_unsent` finds those places again.
pub async fn check(
    relation: &str,
    unsent: &[Place],
    read_unsent: impl AsyncFn(&mut Connection) -> Result<Vec<Place>>,
    connection: &mut Connection,
) -> Result<()> {
    sleep(CLOCK_TICK).await;
    check_places(unsent, &read_unsent(connection).await?)?;

    match connection.dialect() {
        Dialect::MySql => {
            for leap in CLOCK_LEAPS_SECONDS {
                connection.query(&format!("SET timestamp = UNIX_TIMESTAMP() + {leap}")).await?;
                check_places(unsent, &read_unsent(connection).await?)?;
                connection.query("SET timestamp = DEFAULT").await?;
            }
            Ok(())
        }
        Dialect::Postgres => {
            // A plan has the expressions of views, and of the functions that are inlined.
            let plan = connection.query(&format!("EXPLAIN (VERBOSE, COSTS OFF) SELECT * FROM {relation}")).await?;
            if plan.iter().filter_map(|row| row.text(0)).any(selects_time) { Err(volatile_rows()) } else { Ok(()) }
        }
    }
}

/// Whether a line of a plan has the time in a column. A condition may use it.
fn selects_time(line: &str) -> bool {
    let Some(columns) = line.trim_start().strip_prefix("Output:") else { return false };
    let columns = columns.to_lowercase();
    let is_name = |symbol: char| symbol.is_alphanumeric() || matches!(symbol, '_' | '.' | '"');
    let mut calls = CLOCK_FUNCTIONS.iter().flat_map(|function| columns.match_indices(function));
    calls.any(|(start, _)| !columns[..start].ends_with(is_name))
}

/// Takes the places that were not sent, of two reads. Fails if one has given way to another of its timestamp.
fn check_places(earlier: &[Place], later: &[Place]) -> Result<()> {
    let [earlier, later] = [earlier, later].map(BTreeSet::from_iter);
    let changed: BTreeSet<_> = earlier.difference(&later).map(|place| place.timestamp).collect();
    if later.difference(&earlier).any(|place| changed.contains(&place.timestamp)) {
        return Err(volatile_rows());
    }
    Ok(())
}

fn volatile_rows() -> Error {
    Error::config("its rows have no key and change with the time, so one that commits late cannot be recognized")
        .with_remedy(
            "Remove the columns that use the time, or use mode=timestamp+incrementing, or read a primary, on MySQL with \
             the PROCESS privilege. To accept the loss of such rows, set open.transactions=ignore.",
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_selected_time_is_rejected() {
        for (line, expected) in [
            ("  Output: t.note, t.current_date_set, snow(t.at)", false),
            ("  Filter: (t.at < now())", false),
            ("  Output: t.note, (CURRENT_DATE - (t.at)::date)", true),
            ("  Output: date_trunc('hour'::text, now())", true),
        ] {
            assert_eq!(selects_time(line), expected, "{line}");
        }
    }
}
