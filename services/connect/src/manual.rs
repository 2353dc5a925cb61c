//! Holds the manual's tables of keys and metrics to the code. `UPDATE_DOCS=1` rewrites them.

#[path = "../../../tests/support/manual.rs"]
mod tables;

use highwater_connect_api::{Description, Key, KeyType, Presence};
use highwater_connect_worker::{COMMON_KEYS, SINK_KEYS, SOURCE_KEYS, STEP_KEYS};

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
        check("connect/keys.md", heading, &keys.iter().map(key_row).collect::<String>());
    }
}

#[test]
fn every_connector_has_its_table_of_keys() {
    for connector in crate::plugins().connectors {
        let Description { classes, keys, .. } = connector.description();
        check("connect/connector-keys.md", &format!("`{}`", classes[0]), &keys.iter().map(key_row).collect::<String>());
    }
}

#[test]
fn the_table_of_metrics_is_what_is_served() {
    let rows = METRICS.iter().map(|metric| format!("| `highwater_connect_{}` | {} |\n", metric.name, metric.help));
    check("connect/workers.md", "Metrics and probes", &rows.collect::<String>());
}

fn key_row(key: &Key) -> String {
    let names = key.names().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ");
    let default = match key.presence {
        Presence::Optional => String::new(),
        Presence::Required => "required".to_owned(),
        Presence::Default(value) => format!("`{value}`"),
        Presence::Ignored => "ignored".to_owned(),
        Presence::Unsupported(_) => "rejected".to_owned(),
    };
    let values = match key.ty {
        KeyType::Integer(min, max) if max >= i32::MAX.into() => format!("from {min}"),
        KeyType::Integer(min, max) => format!("{min} to {max}"),
        KeyType::Choice(words) => words.join(", "),
        KeyType::String | KeyType::Password | KeyType::Boolean | KeyType::List | KeyType::Class => {
            format!("{:?}", key.ty).to_lowercase()
        }
    };
    format!("| {names} | {default} | {values} | {} |\n", key.doc)
}
