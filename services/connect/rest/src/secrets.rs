//! Masking the secrets of a configuration, and keeping them when the masks are sent back.
//!
//! A secret is *kept* if a caller sends back its masked value, and the stored value takes its place. A *destination* is
//! a key that decides where or how secrets are sent, such as a host or a TLS setting. If one changes, the secrets of
//! its connection must be sent again, or callers could redirect them to servers of their own.
//!
//! Invariants:
//! * Restoring a masked configuration gives the stored one.
//! * A kept secret stays under its key, stays masked, and is sent to the same place in the same way.

mod text;

use std::collections::BTreeSet;
use std::ops::Range;

use highwater_connect_api::{KeyType, Plugins, Problem, Properties};
use highwater_connect_worker::{Outline, Rejection};
use highwater_security::HIDDEN;

use crate::failure::Failure;

/// A shorter secret is not removed from a message, since it would match by chance, and reveal itself by that.
const REDACTED_BYTES_MIN: usize = 8;
/// The prefixes of the keys that configure another connection than the connector's own.
const CLIENTS: [&str; 6] = [
    "key.converter",
    "value.converter",
    "header.converter",
    "producer.override.",
    "consumer.override.",
    "admin.override.",
];

/// The configuration with [`HIDDEN`] in the place of each secret.
pub(crate) fn mask(plugins: &Plugins, config: &Properties) -> Properties {
    let outline = Outline::of(plugins, config);
    config.iter().map(|(key, value)| (key.clone(), text::hide(value, &spans(&outline, key, value)))).collect()
}

/// The configuration that was sent, with the stored secrets in the place of their masks.
pub(crate) fn restore(
    plugins: &Plugins,
    mut sent: Properties,
    stored: Option<&Properties>,
) -> Result<Properties, Vec<Problem>> {
    let stored = stored.cloned().unwrap_or_default();
    let outline = Outline::of(plugins, &sent);
    let shown = mask(plugins, &stored);

    // A secret is kept if its key is sent back exactly as it was shown.
    let is_kept = |key: &&String| sent.get(*key) == shown.get(*key) && shown.get(*key) != stored.get(*key);
    let kept: BTreeSet<_> = stored.keys().filter(is_kept).collect();
    let moved = moved_destinations(&shown, &sent, &stored);

    let mut problems = Vec::new();
    for (key, value) in &sent {
        let has_mask = || spans(&outline, key, value).into_iter().any(|span| &value[span] == HIDDEN);
        let obstacle = match stored.get(key) {
            Some(secret) if kept.contains(key) => exposure(&outline, key, secret, value, &moved),
            Some(old) if old != value && has_mask() => Some("the rest of the value changes".to_owned()),
            None if has_mask() => Some("none is stored".to_owned()),
            Some(_) | None => None,
        };
        if let Some(why) = obstacle {
            problems.push(Problem::new(key, format_args!("send the secret itself, because {why}")));
        }
    }

    sent.extend(kept.into_iter().map(|key| (key.clone(), stored[key].clone())));
    if problems.is_empty() { Ok(sent) } else { Err(problems) }
}

/// How keeping a stored value could expose it to a caller who knows only its `masked` form, if it could. `outline` is
/// that of the new configuration, and `moved` are the keys of its changed destinations.
fn exposure(outline: &Outline, key: &str, stored: &str, masked: &str, moved: &[String]) -> Option<String> {
    if let Some(destination) = moved.iter().find(|destination| client_of(destination) == client_of(key)) {
        return Some(format!("{destination} changes where it goes"));
    }
    let newly_masked = text::hide(stored, &spans(outline, key, stored));
    (newly_masked != masked).then(|| "it would no longer be masked".to_owned())
}

/// A message without the secrets of `config`, and without passwords in URLs. Plug-ins must not put any there, but a
/// program or a Java worker may have.
pub(crate) fn redact(plugins: &Plugins, config: &Properties, message: &str) -> String {
    let outline = Outline::of(plugins, config);
    let shown = mask(plugins, config);

    // All secrets are located before any is replaced, since one may contain or overlap another.
    let mut found = text::embedded_secrets(message);
    for (key, value) in config {
        for secret in spans(&outline, key, value).into_iter().map(|span| &value[span]) {
            // Hiding a word that is also the user's name would tell that the two are equal.
            let is_public = || shown.values().any(|shown| shown.contains(secret));
            if secret.len() >= REDACTED_BYTES_MIN && message.contains(secret) && !is_public() {
                found.extend(message.match_indices(secret).map(|(start, _)| start..start + secret.len()));
            }
        }
    }

    found.sort_by_key(|span| span.start);
    text::hide(message, &found)
}

pub(crate) fn redact_failure(plugins: &Plugins, config: &Properties, rejection: Rejection) -> Failure {
    let failure = Failure::from(rejection);
    Failure { message: redact(plugins, config, &failure.message), ..failure }
}

/// The parts of a value that are secret.
fn spans(outline: &Outline, name: &str, value: &str) -> Vec<Range<usize>> {
    // A wildcard key or an ignored key declares no reliable type, so its name decides, as for an unknown key.
    let is_secret = match outline.key(name) {
        Some(key) if key.ty == KeyType::Password => true,
        Some(key) if key.has_effect() && key.names().all(|own| !own.ends_with('*')) => false,
        _ => text::is_secret_name(name),
    };
    match name.ends_with("sasl.jaas.config") {
        true if text::has_only_referenced_secrets(value) => Vec::new(),
        false if !is_secret => text::embedded_secrets(value),
        _ => text::whole_secret(value),
    }
}

/// The keys that say where secrets go, and whose values differ from the stored ones.
fn moved_destinations(shown: &Properties, sent: &Properties, stored: &Properties) -> Vec<String> {
    let is_moved = |key: &&String| {
        let old = stored.get(*key);
        let new = sent.get(*key);
        let is_destination =
            text::is_destination_name(key) || new.into_iter().chain(old).any(|value| value.contains("://"));
        is_destination && new != old && new != shown.get(*key)
    };
    stored.keys().chain(sent.keys()).filter(is_moved).cloned().collect()
}

/// The prefix of the keys that configure the same connection as this one; empty for the connector's own.
fn client_of(key: &str) -> &str {
    CLIENTS.into_iter().find(|prefix| key.starts_with(prefix)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{config, plugins};

    const STORED: &str = "host=db pin=1234 url=x://me:long-secret@db value.converter.token=t";

    /// What is stored after the masked [`STORED`] was sent back with `changes`, or why nothing is.
    fn send_back(changes: &str) -> Result<Properties, String> {
        let mut sent = mask(&plugins(), &config(STORED));
        sent.extend(config(changes));
        restore(&plugins(), sent, Some(&config(STORED))).map_err(|problems| problems[0].to_string())
    }

    #[test]
    fn a_key_is_masked_by_its_type_or_else_by_its_name() {
        let check = |given, expected| assert_eq!(mask(&plugins(), &config(given)), config(expected));
        check("pin=1234 host=db", "pin=[hidden] host=db");
        check("token.column=id other.token=t", "token.column=id other.token=[hidden]");
        check("consumer.override.ssl.key.password=p", "consumer.override.ssl.key.password=[hidden]");
        check("connector.class=Missing password=p", "connector.class=Missing password=[hidden]");
        check("pin= password=${file:a:b}", "pin= password=${file:a:b}");
        check("pin=${file:a:b}4", "pin=[hidden]");
        check("sasl.jaas.config=password='p'", "sasl.jaas.config=[hidden]");
        check("sasl.jaas.config=password='${env:P}'", "sasl.jaas.config=password='${env:P}'");
    }

    #[test]
    fn a_mask_that_is_sent_back_keeps_its_secret() {
        for changes in ["", "tasks.max=2", "pin=5678", "host=other pin=5678 url=x://me:new@other"] {
            assert_eq!(send_back(changes), Ok(config(&format!("{STORED} {changes}"))));
        }
    }

    #[test]
    fn a_kept_secret_cannot_be_redirected_or_copied() {
        for (changes, key, reason) in [
            ("host=other", "pin", "host changes where it goes"),
            ("sslmode=disable", "pin", "sslmode changes where it goes"),
            ("value.converter.url=x://other", "value.converter.token", "value.converter.url changes where it goes"),
            ("pin=5678 url=x://me:[hidden]@other", "url", "the rest of the value changes"),
            ("other.password=[hidden]", "other.password", "none is stored"),
        ] {
            let expected = Problem::new(key, format_args!("send the secret itself, because {reason}"));
            assert_eq!(send_back(changes), Err(expected.to_string()));
        }
    }

    #[test]
    fn a_message_loses_secrets_unless_that_would_reveal_them() {
        let check = |given, message, expected| assert_eq!(redact(&plugins(), &config(given), message), expected);
        check(STORED, "long-secret is wrong", "[hidden] is wrong");
        check(STORED, "cannot reach y://you:pw@db", "cannot reach y://you:[hidden]@db");
        check("a.password=long-secret pin=long-secret-too", "long-secret-too is wrong", "[hidden] is wrong");
        check(STORED, "offset 1234", "offset 1234");
        check("host=postgres pin=postgres", "cannot reach postgres", "cannot reach postgres");
    }
}
