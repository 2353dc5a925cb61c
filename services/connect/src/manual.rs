//! Holds the manual's tables of keys and metrics to the code. `UPDATE_DOCS=1` rewrites them.

#[path = "../../../tests/support/manual.rs"]
mod tables;

use std::collections::BTreeSet;

use highwater_connect_api::Description;
use highwater_connect_worker::{COMMON_KEYS, SINK_KEYS, SOURCE_KEYS, STEP_KEYS};
use highwater_keys::Key;
use highwater_keys::manual::typed_rows;

use self::tables::check;
use crate::config::keys::WORKER_KEYS;
use crate::server::metrics::METRICS;

const CONNECTORS_PAGE: &str = "connect/connector-keys.md";

/// The families of connectors whose common keys are listed once: the heading of that table, and their packages.
const FAMILIES: &[(&str, &[&str])] = &[
    ("Common keys of change data capture", &["io.debezium.connector.postgresql", "io.debezium.connector.mysql"]),
    ("Common keys of the folder sources", &["com.github.jcustenborder.kafka.connect.spooldir"]),
    ("Common keys of the mirror", &["org.apache.kafka.connect.mirror"]),
];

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
    let mut connectors: Vec<Description> =
        crate::plugins().connectors.iter().map(|connector| *connector.description()).collect();

    // Classes with the same keys share the table of the first.
    let mut listed = BTreeSet::new();
    connectors.retain(|connector| listed.insert(typed_rows(connector.keys)));

    for (heading, packages) in FAMILIES {
        let is_member = |connector: &Description| packages.iter().any(|package| connector.class().starts_with(package));
        let members: Vec<Description> = connectors.iter().copied().filter(is_member).collect();
        connectors.retain(|connector| !is_member(connector));

        let mut common_keys = members[0].keys.to_vec();
        common_keys.retain(|key| members.iter().all(|member| has_same_row(member.keys, key)));
        check(CONNECTORS_PAGE, heading, &typed_rows(&common_keys));
        for member in &members {
            check_own_keys(member, &common_keys);
        }
    }

    for connector in &connectors {
        check_own_keys(connector, &[]);
    }
}

#[test]
fn the_table_of_metrics_is_what_is_served() {
    let rows = METRICS.iter().map(|metric| format!("| `highwater_connect_{}` | {} |\n", metric.name, metric.help));
    check("connect/workers.md", "Metrics and probes", &rows.collect::<String>());
}

fn check_own_keys(connector: &Description, common_keys: &[Key]) {
    let mut own_keys = connector.keys.to_vec();
    own_keys.retain(|key| !has_same_row(common_keys, key));
    if !own_keys.is_empty() {
        check(CONNECTORS_PAGE, &format!("`{}`", connector.class()), &typed_rows(&own_keys));
    }
}

fn has_same_row(keys: &[Key], key: &Key) -> bool {
    let row = typed_rows(&[*key]);
    keys.iter().any(|other| typed_rows(&[*other]) == row)
}
