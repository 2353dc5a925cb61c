//! Which tables of keys apply to a connector's configuration.

use std::sync::Arc;

use highwater_connect_api::{Connector, Direction, Key, Plugin, Plugins, Properties, find_plugin};

use crate::keys::{COMMON_KEYS, SINK_KEYS, SOURCE_KEYS, STEP_KEYS};

/// The most transforms, and the most predicates, of one connector.
pub(crate) const STEPS_MAX: usize = 256;

/// The tables of keys that a configuration selects by its class names. The configuration need not be valid.
pub struct Outline {
    /// The connector, if its class is known.
    pub connector: Option<Arc<dyn Connector>>,
    /// The worker's tables, the connector's, and those of the converters, transforms and predicates that it names.
    pub sections: Vec<Section>,
}

/// A table of keys at a prefix.
#[derive(Clone, Debug)]
pub struct Section {
    /// The heading in a form, such as `Transforms: unwrap`.
    pub group: String,
    /// What is in front of each key's name, such as `transforms.unwrap.`.
    pub prefix: String,
    /// The keys.
    pub keys: &'static [Key],
}

impl Outline {
    /// The outline of `config`.
    pub fn of(plugins: &Plugins, config: &Properties) -> Self {
        let connector = config.get("connector.class").and_then(|class| plugins.connector(class)).cloned();
        let mut outline = Self { connector: connector.clone(), sections: Vec::new() };
        outline.add("Common", "", COMMON_KEYS);
        if let Some(connector) = connector {
            outline.add("Common", "", keys_of(connector.direction()));
            outline.add("Connector", "", connector.description().keys);
        }

        for (group, key) in [("Key Converter", "key.converter"), ("Value Converter", "value.converter")] {
            outline.add_plugin(group, &format!("{key}."), &plugins.converters, config.get(key));
        }
        let class = config.get("header.converter");
        outline.add_plugin("Header Converter", "header.converter.", &plugins.header_converters, class);
        outline.add_steps("Transforms", STEP_KEYS, &plugins.transforms, config);
        outline.add_steps("Predicates", &STEP_KEYS[..1], &plugins.predicates, config);
        outline
    }

    /// The row that describes a key of the configuration.
    pub fn key(&self, name: &str) -> Option<&'static Key> {
        self.sections.iter().find_map(|section| {
            let name = name.strip_prefix(&section.prefix)?;
            Key::find(section.keys, name)
        })
    }

    fn add(&mut self, group: &str, prefix: &str, keys: &'static [Key]) {
        self.sections.push(Section { group: group.to_owned(), prefix: prefix.to_owned(), keys });
    }

    fn add_plugin<T: ?Sized>(&mut self, group: &str, prefix: &str, plugins: &[Plugin<T>], class: Option<&String>) {
        if let Some(plugin) = class.and_then(|class| find_plugin(plugins, class, |plugin| &plugin.description)) {
            self.add(group, prefix, plugin.description.keys);
        }
    }

    fn add_steps<T: ?Sized>(&mut self, kind: &str, keys: &'static [Key], plugins: &[Plugin<T>], config: &Properties) {
        let list = kind.to_ascii_lowercase();
        let names = config.get(&list).into_iter().flat_map(|names| names.split(',')).map(str::trim);
        for name in names.filter(|name| !name.is_empty()).take(STEPS_MAX) {
            let group = format!("{kind}: {name}");
            let prefix = format!("{list}.{name}.");
            self.add(&group, &prefix, keys);
            self.add_plugin(&group, &prefix, plugins, config.get(&format!("{prefix}type")));
        }
    }
}

/// The worker's keys for connectors of one direction.
pub(crate) fn keys_of(direction: Direction) -> &'static [Key] {
    match direction {
        Direction::Source => SOURCE_KEYS,
        Direction::Sink => SINK_KEYS,
    }
}
