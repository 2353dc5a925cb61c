//! Warnings about keys that have no effect, and suggestions for mistyped ones.

use crate::secrets::shown_name;
use crate::{Key, Presence, Properties, nearest};

/// The longest name for which [`nearest_in_sections`] searches, since the search is quadratic.
const NAME_BYTES_MAX: usize = 128;
/// The most edits between a name and the result of [`nearest_in_sections`].
const EDITS_MAX: usize = 3;

/// A log line for each property that the table lacks or ignores.
///
/// `suggest` returns the end of the line about an unknown name, as [`did_you_mean`] does.
pub fn warnings(properties: &Properties, keys: &[Key], suggest: impl Fn(&str, &[Key]) -> String) -> Vec<String> {
    let mut lines = Vec::new();
    for (name, value) in properties {
        match Key::find(keys, name) {
            // It may be a password that has slipped onto a line of its own.
            None if value.is_empty() && !name.contains('.') => {
                lines.push("a line without a value is ignored".to_owned())
            }
            None => lines.push(format!("unknown key {} is ignored{}", shown_name(name), suggest(name, keys))),
            Some(key) if key.presence == Presence::Ignored => lines.push(format!("{name} has no effect. {}", key.doc)),
            Some(_) => {}
        }
    }
    lines
}

/// `; did you mean KEY?` with the name or alias that is nearest by the broker's rule. Empty if none is near.
pub fn did_you_mean(name: &str, keys: &[Key]) -> String {
    let candidates = keys.iter().flat_map(Key::names).filter(|known| !known.ends_with('*'));
    nearest(name, candidates).map_or_else(String::new, |known| format!("; did you mean {known}?"))
}

/// The key that is nearest to `name` in several tables, each of which applies below a prefix.
///
/// Unlike [`did_you_mean`], it ignores case and the choice of separator, completes wildcards, and suggests only keys
/// that have an effect.
pub fn nearest_in_sections<'a>(name: &str, sections: impl IntoIterator<Item = (&'a str, &'a [Key])>) -> Option<String> {
    if name.len() > NAME_BYTES_MAX {
        return None;
    }
    let typed = normalized(name.trim());

    let mut candidates = Vec::new();
    for (prefix, keys) in sections {
        for known in keys.iter().filter(|key| key.has_effect()).flat_map(Key::names) {
            // The prefix does not count, or all short keys below a long prefix would be near each other.
            let edits_max = (known.len() / 3).clamp(1, EDITS_MAX);
            let candidate = completed(&format!("{prefix}{known}"), &typed);
            if candidate.len().abs_diff(typed.len()) > edits_max {
                continue;
            }

            let edits = strsim::osa_distance(&typed, &normalized(&candidate));
            if edits <= edits_max {
                candidates.push((edits, candidate));
            }
        }
    }
    candidates.into_iter().min().map(|(_, candidate)| candidate)
}

fn normalized(name: &str) -> String {
    name.to_ascii_lowercase().replace(['_', '-'], ".")
}

/// A key's name, in which a final `*` is replaced by the corresponding parts of `typed`.
fn completed(known: &str, typed: &str) -> String {
    let Some(prefix) = known.strip_suffix('*') else { return known.to_owned() };
    let prefix_parts = prefix.matches('.').count();
    let rest = typed.splitn(prefix_parts + 1, '.').nth(prefix_parts).unwrap_or("*");
    format!("{prefix}{rest}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::KeyType;
    use crate::properties::tests::properties;

    const KEYS: &[Key] = &[
        Key::new("group.id", KeyType::String, ""),
        Key::new("consumer.*", KeyType::String, ""),
        Key::ignored("heap", "There is no JVM."),
    ];

    #[test]
    fn only_unknown_and_ignored_keys_get_a_warning() {
        let written = properties(&["consumer", "consumer.a", "group.id", "group.idd", "heap"].map(|name| (name, "1")));
        let expected = [
            "unknown key consumer is ignored",
            "unknown key group.idd is ignored; did you mean group.id?",
            "heap has no effect. There is no JVM.",
        ];
        assert_eq!(warnings(&written, KEYS, did_you_mean), expected);
    }

    #[test]
    fn a_suggestion_has_the_prefix_of_its_section() {
        for (name, expected) in [
            ("SOURCE_GROUP_ID", Some("source.group.id")),
            ("source.consmuer.a.b", Some("source.consumer.a.b")),
            ("source.heaps", None),
            ("group.id", None),
        ] {
            assert_eq!(nearest_in_sections(name, [("source.", KEYS)]).as_deref(), expected, "{name}");
        }
    }
}
