//! Rejects *volatile* rows, whose values change with the clock, where late rows are looked for and there is no key.
//!
//! All columns identify such a row, so each of its values would look like another late row. A query's text shows most
//! volatile columns at once. Those of a view or a function show when two reads differ.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_connect_api::{Error, Result};

use super::cursor::Place;

/// After this long, `NOW()` has another value.
pub const CLOCK_TICK: Duration = Duration::from_millis(1100);

const CLOCK_FUNCTIONS: [&str; 15] = [
    "clock_timestamp",
    "curdate",
    "current_date",
    "current_time",
    "current_timestamp",
    "curtime",
    "localtime",
    "localtimestamp",
    "now",
    "statement_timestamp",
    "sysdate",
    "transaction_timestamp",
    "utc_date",
    "utc_time",
    "utc_timestamp",
];

/// Fails if a query selects the time. Its conditions may use it.
pub fn check_query(query: &str) -> Result<()> {
    let mut is_selected = false;
    for word in query.to_lowercase().split(|symbol: char| !symbol.is_alphanumeric() && symbol != '_') {
        match word {
            "select" => is_selected = true,
            "where" | "join" => is_selected = false,
            _ if is_selected && CLOCK_FUNCTIONS.contains(&word) => return Err(volatile_rows()),
            _ => {}
        }
    }
    Ok(())
}

/// Takes the places that were not sent, of two reads. Fails if one has given way to another of its timestamp.
pub fn check_places(earlier: &[Place], later: &[Place]) -> Result<()> {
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
        for (query, is_accepted) in [
            ("SELECT note, known FROM t WHERE at < NOW()", true),
            ("SELECT a FROM t JOIN u ON u.day = CURRENT_DATE", true),
            ("SELECT TIMESTAMPDIFF(MINUTE, born, NOW()) FROM t", false),
            ("select a from t where b union select extract(day from current_date)", false),
        ] {
            assert_eq!(check_query(query).is_ok(), is_accepted, "{query}");
        }
    }
}
