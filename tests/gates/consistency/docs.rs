//! Holds the documents to what is true: tables that the code knows better are compared with it.
//!
//! `UPDATE_DOCS=1 cargo test --test consistency` writes the tables anew.

use std::path::PathBuf;

use highwater::config::{KAFKA_KEYS, KafkaKeys};
use highwater_core::config::{
    ACCESS_KEYS, BROKER_KEYS, COORDINATOR_KEYS, ENCRYPTION_KEYS, GROUP_KEYS, IGNORED_KEYS, Key, LOG_KEYS, TLS_KEYS,
    TOPIC_KEYS,
};
use highwater_core::gateway::served;
use highwater_wire::ApiKey;

#[test]
fn the_table_of_served_apis_is_what_the_gateway_serves() {
    let row = |api: &ApiKey| {
        let versions = served(*api)?;
        Some(format!("| {} | {} | {}–{} |\n", api.name(), *api as i16, versions.start(), versions.end()))
    };
    let rows: String = ApiKey::ALL.iter().filter_map(row).collect();
    check("protocol.md", "| API | key | versions |\n|---|---|---|\n", &rows);
}

#[test]
fn the_tables_of_keys_are_what_can_be_configured() {
    for (heading, keys) in [
        ("Brokers", BROKER_KEYS),
        ("Logs", LOG_KEYS),
        ("Coordinators of groups and transactions", COORDINATOR_KEYS),
        ("TLS", TLS_KEYS),
        ("Authentication and authorization", ACCESS_KEYS),
        ("Encryption at rest", ENCRYPTION_KEYS),
        ("Ignored Kafka keys", IGNORED_KEYS),
        ("Topics", TOPIC_KEYS),
        ("Groups", GROUP_KEYS),
    ] {
        let rows: String = keys.iter().filter(|key| !key.is_internal).map(key_row).collect();
        let head =
            format!("## {heading}\n\n| Key | Default | Values | Dynamic | Description |\n|---|---|---|---|---|\n");
        check("configuration.md", &head, &rows);
    }
}

#[test]
fn the_table_of_other_kafka_keys_is_what_is_accepted() {
    let quoted = |texts: &[&str]| texts.iter().map(|text| format!("`{text}`")).collect::<Vec<_>>();
    let row = |keys: &KafkaKeys| {
        let values = keys.harmless.map_or(vec!["any".to_owned()], |only| [vec!["empty".into()], quoted(only)].concat());
        format!("| {} | {} | {} |\n", quoted(keys.names).join(", "), values.join(", "), keys.reason)
    };
    let rows: String = KAFKA_KEYS.iter().map(row).collect();
    check("configuration.md", "| Keys | Accepted values | Reason |\n|---|---|---|\n", &rows);
}

/// Compares the rows of the table that begins with `head`, or writes them.
pub(crate) fn check(page: &str, head: &str, rows: &str) {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../docs").join(page);
    let text = std::fs::read_to_string(&path).unwrap();
    let (before, after) = text.split_once(head).unwrap_or_else(|| panic!("{page} has no table {head}"));
    let len: usize = after.split_inclusive('\n').take_while(|line| line.starts_with('|')).map(str::len).sum();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(path, format!("{before}{head}{rows}{}", &after[len..])).unwrap();
    } else {
        assert_eq!(
            &after[..len],
            rows,
            "docs/{page} is out of date; UPDATE_DOCS=1 cargo test --test consistency writes it"
        );
    }
}

fn key_row(key: &Key) -> String {
    let default = match key.default {
        None => String::new(),
        Some("") => "empty".to_owned(),
        Some(value) => format!("`{value}`"),
    };
    let runs = if key.is_read_only { "" } else { "yes" };

    // The documentation of these keys only repeats Kafka's.
    let is_ignored = IGNORED_KEYS.iter().any(|ignored| ignored.name == key.name);
    let description = if is_ignored { "Ignored.".to_owned() } else { key.documentation() };
    format!("| `{}` | {default} | {} | {runs} | {description} |\n", key.name, highwater_keys::manual::values(key))
}
