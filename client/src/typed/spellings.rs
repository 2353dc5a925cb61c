//! librdkafka's names and values of keys, translated to Java's for the typed clients.
//!
//! Streams, SQL and Connect set these keys for their guarantees under Java's names, so they take no other spelling.

use std::collections::BTreeMap;

use super::Error;

/// Pairs of librdkafka's name and Java's.
const ALIASES: [(&str, &str); 9] = [
    ("metadata.broker.list", "bootstrap.servers"),
    ("request.required.acks", "acks"),
    ("message.timeout.ms", "delivery.timeout.ms"),
    ("message.send.max.retries", "retries"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("queue.buffering.max.kbytes", "buffer.memory"),
    ("compression.codec", "compression.type"),
    ("fetch.message.max.bytes", "max.partition.fetch.bytes"),
    ("auto.commit.enable", "enable.auto.commit"),
];

/// The same configuration in Java's spelling.
///
/// # Errors
/// The two names of a key have different values.
pub(super) fn translate(keys: &BTreeMap<String, String>) -> Result<BTreeMap<String, String>, Error> {
    let mut translated = keys.clone();
    for (key, value) in &mut translated {
        if let Some(javas) = translate_value(key, &value.trim().to_ascii_lowercase()) {
            *value = javas;
        }
    }

    for (alias, key) in ALIASES {
        let Some(value) = translated.remove(alias) else { continue };
        if translated.get(key).is_some_and(|other| !other.trim().eq_ignore_ascii_case(value.trim())) {
            return Err(Error::Config(format!("{alias} and {key} are one setting, and their values differ")));
        }
        translated.insert(key.to_owned(), value);
    }

    // librdkafka has both keys, and refreshes at this one.
    if let Some(interval) = translated.remove("topic.metadata.refresh.interval.ms") {
        translated.insert("metadata.max.age.ms".to_owned(), interval);
    }
    Ok(translated)
}

/// A key that shows that the configuration was written for librdkafka.
pub(super) fn librdkafka_key(keys: &BTreeMap<String, String>) -> Option<&'static str> {
    ALIASES.into_iter().map(|(alias, _)| alias).find(|alias| keys.contains_key(*alias))
}

/// `None` leaves the value as it is, for its parser to accept or refuse.
fn translate_value(key: &str, value: &str) -> Option<String> {
    Some(match (key, value) {
        ("acks" | "request.required.acks", "-1") => "all".to_owned(),
        ("auto.offset.reset", "smallest" | "beginning") => "earliest".to_owned(),
        ("auto.offset.reset", "largest" | "end") => "latest".to_owned(),
        ("auto.offset.reset", "error") => "none".to_owned(),
        // These values mean "never".
        ("message.timeout.ms" | "delivery.timeout.ms" | "auto.commit.interval.ms", "0")
        | ("topic.metadata.refresh.interval.ms", "0" | "-1") => i32::MAX.to_string(),
        ("linger.ms" | "queue.buffering.max.ms", _) => value.parse::<f64>().ok()?.ceil().to_string(),
        ("queue.buffering.max.kbytes", _) => value.parse::<u64>().ok()?.saturating_mul(1024).to_string(),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(line: &str) -> BTreeMap<String, String> {
        line.split(' ').filter_map(|pair| pair.split_once('=')).map(|(key, value)| (key.into(), value.into())).collect()
    }

    #[test]
    fn names_and_values_are_translated() {
        let check = |given, expected| assert_eq!(translate(&keys(given)), Ok(keys(expected)));
        check("message.timeout.ms=0", "delivery.timeout.ms=2147483647");
        check("queue.buffering.max.ms=0.5 queue.buffering.max.kbytes=2", "linger.ms=1 buffer.memory=2048");
        check("request.required.acks=-1 acks=all", "acks=all");
        check("auto.offset.reset=Largest sasl.password=Secret", "auto.offset.reset=latest sasl.password=Secret");
    }

    #[test]
    fn two_spellings_must_agree() {
        assert!(matches!(translate(&keys("request.required.acks=1 acks=all")), Err(Error::Config(_))));
    }
}
