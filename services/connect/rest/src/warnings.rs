//! Keys of a configuration that have no effect.

use highwater_connect_api::{Plugins, Presence, Problem, Properties};
use highwater_connect_worker::Outline;
use highwater_keys::nearest_in_sections;
use serde_json::{Value, json};

/// The most warnings about one configuration.
const WARNINGS_MAX: usize = 100;
const CONVERTERS: [&str; 3] = ["key.converter", "value.converter", "header.converter"];

/// The keys of a connector's configuration that are unknown or have no effect, each with the reason or with the known
/// key that is nearest to it. The messages contain no value.
pub fn warnings(plugins: &Plugins, config: &Properties) -> Vec<Problem> {
    let outline = Outline::of(plugins, config);
    // Without its table every key would be unknown, and the class is an error already.
    if outline.connector.is_none() {
        return Vec::new();
    }

    let warning = |key: &String| Some(Problem::new(key, reason(&outline, config, key)?));
    config.keys().filter_map(warning).take(WARNINGS_MAX).collect()
}

/// Adds the field `warnings` to a response, if there are any.
pub(crate) fn add_to(body: &mut Value, plugins: &Plugins, config: &Properties) {
    let warnings = warnings(plugins, config);
    if !warnings.is_empty() {
        body["warnings"] =
            warnings.iter().map(|warning| json!({ "key": warning.key, "message": warning.message })).collect();
    }
}

/// Why the key `name` has no effect; `None` if it has one.
fn reason(outline: &Outline, config: &Properties, name: &str) -> Option<String> {
    if let Some(key) = outline.key(name) {
        return (key.presence == Presence::Ignored).then(|| format!("has no effect. {}", key.doc));
    }

    let is_below = |parent: &str| name.strip_prefix(parent).is_some_and(|rest| rest.starts_with('.'));
    let is_unset = |key: &str| config.get(key).is_none_or(|value| value.trim().is_empty());
    if let Some(converter) = CONVERTERS.into_iter().find(|converter| is_below(converter) && is_unset(converter)) {
        return Some(format!("has no effect, because the connector does not set {converter}"));
    }

    let has_section =
        outline.sections.iter().any(|section| !section.prefix.is_empty() && name.starts_with(&section.prefix));
    if let Some(list) = ["transforms", "predicates"].into_iter().find(|list| is_below(list) && !has_section) {
        return Some(format!("has no effect, because {list} does not list this name"));
    }

    let sections = outline.sections.iter().map(|section| (section.prefix.as_str(), section.keys));
    Some(match nearest_in_sections(name, sections) {
        Some(known) => format!("is unknown; did you mean {known}?"),
        None => "is unknown".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{config, plugins};

    #[test]
    fn a_key_without_an_effect_gets_the_reason_or_the_nearest_key() {
        for (key, expected) in [
            ("topics", None),
            ("consumer.override.anything", None),
            ("topic", Some("is unknown; did you mean topics?")),
            ("TASKS_MAX", Some("is unknown; did you mean tasks.max?")),
            ("hots", Some("is unknown; did you mean host?")),
            ("consumer.overide.group.id", Some("is unknown; did you mean consumer.override.group.id?")),
            ("owner", Some("is unknown")),
            ("tasks.max.enforce", Some("has no effect. `tasks.max` is always enforced.")),
            ("key.converter.a", Some("has no effect, because the connector does not set key.converter")),
            ("transforms.a.type", Some("has no effect, because transforms does not list this name")),
        ] {
            let found = warnings(&plugins(), &config(&format!("{key}=1")));
            assert_eq!(found, Vec::from_iter(expected.map(|message| Problem::new(key, message))));
        }
    }
}
