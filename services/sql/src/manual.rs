//! Holds the manual's tables of keys, metrics and functions to the code. `UPDATE_DOCS=1` rewrites them.

#[path = "../../../tests/support/manual.rs"]
mod tables;

use highwater_sql_expr::{AGGREGATES, FUNCTIONS};

use self::tables::check;
use crate::config::KEYS;
use crate::rest::METRICS;

#[test]
fn the_tables_of_servers_are_what_can_be_configured_and_is_served() {
    check("sql/servers.md", "Keys", &highwater_keys::manual::rows(KEYS));

    let metrics = METRICS.iter().map(|(name, help, _)| format!("| `highwater_sql_query_{name}` | {help} |\n"));
    check("sql/servers.md", "Metrics and probes", &metrics.collect::<String>());
}

#[test]
fn the_tables_of_functions_are_what_can_be_called() {
    let row = |name: &str, signature: &str, description: &str| {
        let signatures = signature.replace(" | ", "`, `");
        format!("| `{name}` | `{signatures}` | {description} ").replace("||", "\\|\\|") + "|\n"
    };
    for (heading, functions) in FUNCTIONS {
        let rows = functions.iter().map(|it| row(it.name, it.signature, it.description));
        check("sql/functions.md", heading, &rows.collect::<String>());
    }
    let rows = AGGREGATES.iter().map(|it| row(it.name, it.signature, it.description));
    check("sql/functions.md", "Aggregates", &rows.collect::<String>());
}
