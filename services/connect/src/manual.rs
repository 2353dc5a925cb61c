//! Holds the manual's tables of keys and metrics to the code. `UPDATE_DOCS=1` rewrites them.

#[path = "../../../tests/support/manual.rs"]
mod tables;

use std::collections::BTreeSet;

use highwater_connect_api::Description;
use highwater_connect_worker::{COMMON_KEYS, SINK_KEYS, SOURCE_KEYS, STEP_KEYS};
use highwater_keys::manual::typed_rows;

use self::tables::check;
use crate::config::keys::WORKER_KEYS;
use crate::server::metrics::METRICS;

#[test]
fn the_tables_of_keys_are_what_can_be_configured() {
    for (heading, keys) in [
        ("Workers", WORKER_KEYS),
        ("All connectors", COMMON_KEYS),
        ("Sources", SOURCE_KEYS),
        ("Sinks", SINK_KEYS),
        ("Transforms and predicates", STEP_KEYS),
    ] {
        check("connect/keys.md", heading, &typed_rows(keys));
    }
}

#[test]
fn every_connector_has_its_table_of_keys() {
    let mut listed = BTreeSet::new();
    for connector in crate::plugins().connectors {
        let Description { classes, keys, .. } = connector.description();
        // Classes with the same keys share the table of the first.
        if listed.insert(typed_rows(keys)) {
            check("connect/connector-keys.md", &format!("`{}`", classes[0]), &typed_rows(keys));
        }
    }
}

#[test]
fn the_table_of_metrics_is_what_is_served() {
    let rows = METRICS.iter().map(|metric| format!("| `highwater_connect_{}` | {} |\n", metric.name, metric.help));
    check("connect/workers.md", "Metrics and probes", &rows.collect::<String>());
}
