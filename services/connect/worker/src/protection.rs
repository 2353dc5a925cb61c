//! Finds keys that seem to restrict, mask or secure, and that nothing would obey.
//!
//! Such a key is called *protective*, for example `column.exclude.list`. Other unknown keys only cause a warning, but
//! ignoring a protective one could expose data, so it makes the configuration invalid.

use highwater_connect_api::{Key, Problem, Properties, asks_for_protection, is_protective};
use highwater_keys::nearest;
use highwater_keys::secrets::shown_name;

/// What is in front of client keys, in a connector's configuration and in the worker's.
const CLIENT_PREFIXES: [&str; 6] =
    ["producer.override.", "consumer.override.", "admin.override.", "producer.", "consumer.", "admin."];
/// The prefixes of the client keys that the client checks itself, or whose effect it always has.
const OBEYED_BY_CLIENTS: [&str; 5] = ["security.protocol", "ssl.", "sasl.", "enable.ssl.", "exclude.internal.topics"];
/// The prefixes of keys that are safe to ignore: those of components that a worker lacks and that handle no records,
/// and `_` and `#`, with which a key is commented out in JSON.
const WITHOUT_DATA: &[&str] = &[
    "confluent.controlcenter.",
    "confluent.license",
    "confluent.metrics.",
    "confluent.monitoring.",
    "confluent.telemetry.",
    "confluent.topic.",
    "database.history.",
    "kafka.auth.",
    "kafkastore.",
    "log4j.",
    "metrics.",
    "prometheus.",
    "reporter.",
    "schema.history.",
    "security.inter.broker.",
    "signal.",
    "zookeeper.",
    "_",
    "#",
];
/// The most by which the length of a mistyped key differs from that of the intended one.
const TYPO_BYTES_MAX: usize = 2;
/// The most unknown keys that are compared with all known ones.
const COMPARED_MAX: usize = 100;

/// A problem for each of these properties that asks for protection and is not among `keys`.
pub fn unknown_protections(properties: &Properties, keys: &[Key]) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut compared = 0;
    for (name, value) in properties {
        let is_ignored = match Key::find(keys, name) {
            Some(key) => key.has_effect() && key.name.ends_with('*') && is_ignored_by_clients(name, value),
            None => {
                compared += 1;
                asks_for_protection(name, value) || compared <= COMPARED_MAX && is_mistyped(name, value, keys)
            }
        };
        if is_ignored && !is_without_data(name) {
            let why = "would have no effect, but seems to restrict, mask or secure; correct or remove it";
            problems.push(Problem::new(shown_name(name), why));
        }
    }
    problems
}

fn is_without_data(name: &str) -> bool {
    let name = client_key(name).unwrap_or(name);
    WITHOUT_DATA.iter().any(|prefix| name.starts_with(prefix))
}

fn client_key(name: &str) -> Option<&str> {
    CLIENT_PREFIXES.iter().find_map(|prefix| name.strip_prefix(prefix))
}

fn is_ignored_by_clients(name: &str, value: &str) -> bool {
    match client_key(name) {
        // No Java class is loaded, and some encrypt or mask records.
        Some("interceptor.classes" | "key.serializer" | "value.serializer") => is_protective(value),
        Some(name) => asks_for_protection(name, value) && !OBEYED_BY_CLIENTS.iter().any(|own| name.starts_with(own)),
        None => false,
    }
}

/// Whether one word of the name is a misspelling of the word that makes a known key protective.
fn is_mistyped(name: &str, value: &str, keys: &[Key]) -> bool {
    let is_meant = |known: &str| {
        let mut differing = name.split('.').zip(known.split('.')).filter(|(typed, word)| typed != word);
        let (Some((typed, word)), None) = (differing.next(), differing.next()) else { return false };
        // Short words such as `ssl` are near to too many others.
        word.len() > 2 * TYPO_BYTES_MAX && nearest(typed, [word]).is_some() && asks_for_protection(known, value)
    };
    keys.iter().flat_map(Key::names).filter(|known| known.len().abs_diff(name.len()) <= TYPO_BYTES_MAX).any(is_meant)
}

#[cfg(test)]
mod tests {
    use highwater_connect_api::KeyType;

    use super::*;

    #[test]
    fn only_a_protective_key_that_nothing_obeys_is_a_problem() {
        let keys = ["column.exclude.list", "producer.override.*"].map(|name| Key::new(name, KeyType::String, ""));
        for (name, value, is_rejected) in [
            ("column.exclude.list", "a", false),
            ("column.exlude.list", "a", true),
            ("column.rename.list", "a", false),
            ("field.blacklist", "a", true),
            ("owner", "a", false),
            ("_field.blacklist", "a", false),
            ("schema.history.internal.consumer.sasl.mechanism", "PLAIN", false),
            ("producer.override.confluent.monitoring.interceptor.sasl.mechanism", "PLAIN", false),
            ("producer.override.security.protocol", "SSL", false),
            ("producer.override.security.protocl", "SSL", true),
            ("producer.override.interceptor.classes", "com.example.EncryptingInterceptor", true),
            ("producer.override.interceptor.classes", "com.example.MonitoringInterceptor", false),
        ] {
            let problems = unknown_protections(&[(name.to_owned(), value.to_owned())].into(), &keys);
            assert_eq!(problems.len(), usize::from(is_rejected), "{name}={value}");
        }
    }
}
