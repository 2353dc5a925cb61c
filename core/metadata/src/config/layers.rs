//! The sources of configuration values and their precedence (KIP-226).

use std::borrow::Cow;
use std::time::Duration;

use highwater_keys::{Key, Value};

use super::Configs;
use super::broker_keys::broker_key;
use super::topic_keys::TOPIC_KEYS;
use crate::config::CleanerConfig;

/// Where a value was set, with DescribeConfigs' code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// On the topic.
    Topic = 1,
    /// Dynamically, on this broker.
    DynamicBroker = 2,
    /// Dynamically, as the default for all brokers.
    DynamicDefaultBroker = 3,
    /// Statically: in the broker's file, environment or arguments.
    StaticBroker = 4,
    /// Nowhere: the key's default.
    Default = 5,
    /// On the group.
    Group = 8,
}

/// A value, under the name by which it was set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting<'a> {
    /// The key: the topic's or group's, or one of its synonyms on the broker.
    pub name: &'static str,
    /// As it was written.
    pub value: &'a str,
    /// Where it was set.
    pub source: Source,
    /// The factor that converts it to the unit of the requested key.
    scale: i64,
}

/// The sources that set a broker's keys, highest precedence first.
#[derive(Clone, Copy, Debug)]
pub struct Layers<'a> {
    /// Dynamically, on this broker.
    pub dynamic: &'a Configs,
    /// Dynamically, as the default for all brokers.
    pub dynamic_default: &'a Configs,
    /// Statically: in this broker's file, environment or arguments.
    pub fixed: &'a Configs,
}

impl<'a> Layers<'a> {
    /// Every value of a broker key, highest precedence first.
    pub fn broker_settings(&self, key: &'static Key) -> Vec<Setting<'a>> {
        let mut settings: Vec<_> = self.set(key, 1).collect();
        settings.extend(default_of(key, 1));
        settings
    }

    /// The effective value of a broker key; `None` is null.
    pub fn broker_value(&self, key: &'static Key) -> Option<Value> {
        effective(key, &self.broker_settings(key))
    }

    /// The effective value of an integer broker key that has a default.
    pub fn integer(&self, name: &str) -> i64 {
        match self.value(name) {
            Value::Integer(value) => value,
            other => unreachable!("{name} is a number, not {other:?}"),
        }
    }

    /// The log cleaner settings for all of a broker's shards together.
    pub fn cleaner(&self) -> CleanerConfig {
        let integer = |name| u64::try_from(self.integer(name)).expect("it passed its check");
        let bytes_per_second = match self.value("log.cleaner.io.max.bytes.per.second") {
            Value::Double(bytes) => bytes,
            other => unreachable!("a rate is a number, not {other:?}"),
        };
        CleanerConfig {
            backoff: Duration::from_millis(integer("log.cleaner.backoff.ms").max(1)),
            dedupe_buffer_bytes: integer("log.cleaner.dedupe.buffer.size"),
            io_buffer_bytes: integer("log.cleaner.io.buffer.size"),
            io_bytes_per_second_max: bytes_per_second,
        }
    }

    fn value(&self, name: &str) -> Value {
        let key = broker_key(name).expect("the key is in the table");
        self.broker_value(key).expect("the key has a default")
    }

    /// Every value of a topic key, highest precedence first. Empty if only the topic key's built-in default applies.
    pub fn topic_settings(&self, topic: &'a Configs, key: &'static Key) -> Vec<Setting<'a>> {
        self.own_settings(topic, Source::Topic, key)
    }

    /// The effective value of a topic key, unless it is the built-in default.
    pub fn set_for_topic(&self, topic: &'a Configs, key: &'static Key) -> Option<Value> {
        let settings = self.own_settings(topic, Source::Topic, key);
        let mut set = settings.iter().filter(|setting| setting.source != Source::Default);
        set.find_map(|setting| key.parse(&setting.scaled()).ok())
    }

    /// What topics inherit from the broker, by topic key: the values that are set, and those that delete records.
    pub fn inherited_by_topics(&self) -> Configs {
        static NO_OVERRIDES: Configs = Configs::new();

        let mut inherited = Configs::new();
        for key in TOPIC_KEYS {
            let deletes = matches!(key.name, "cleanup.policy" | "retention.bytes" | "retention.ms");
            let settings = self.topic_settings(&NO_OVERRIDES, key);
            if let Some(setting) = settings.first().filter(|setting| deletes || setting.source != Source::Default) {
                inherited.insert(key.name.to_owned(), setting.scaled().trim().to_owned());
            }
        }
        inherited
    }

    /// Every value of a group key, highest precedence first.
    pub fn group_settings(&self, group: &'a Configs, key: &'static Key) -> Vec<Setting<'a>> {
        self.own_settings(group, Source::Group, key)
    }

    fn own_settings(&self, configs: &'a Configs, source: Source, key: &'static Key) -> Vec<Setting<'a>> {
        let own = setting(configs, key, source, 1);
        let synonyms = || {
            let broker = |name| broker_key(name).expect("a test finds every synonym in the broker's table");
            key.synonyms.iter().map(move |synonym| (broker(synonym.key), synonym.scale))
        };
        let set = synonyms().flat_map(|(key, scale)| self.set(key, scale));
        let defaults = synonyms().filter_map(|(key, scale)| default_of(key, scale));
        own.into_iter().chain(set).chain(defaults).collect()
    }

    fn set(&self, key: &'static Key, scale: i64) -> impl Iterator<Item = Setting<'a>> {
        [
            setting(self.dynamic, key, Source::DynamicBroker, scale),
            setting(self.dynamic_default, key, Source::DynamicDefaultBroker, scale),
            setting(self.fixed, key, Source::StaticBroker, scale),
        ]
        .into_iter()
        .flatten()
    }
}

impl Setting<'_> {
    /// The value in the unit of the requested key.
    pub fn scaled(&self) -> Cow<'_, str> {
        if self.scale == 1 {
            return Cow::Borrowed(self.value);
        }
        match self.value.trim().parse::<i64>() {
            Ok(number) if number < 0 => Cow::Borrowed("-1"),
            Ok(number) => Cow::Owned(number.saturating_mul(self.scale).to_string()),
            Err(_) => Cow::Borrowed(self.value),
        }
    }
}

/// The effective value: the first of `settings` that is valid, or else the key's default; `None` is null.
pub(super) fn effective(key: &Key, settings: &[Setting<'_>]) -> Option<Value> {
    let set = settings.iter().find_map(|setting| key.parse(&setting.scaled()).ok());
    set.or_else(|| key.default.map(|default| key.parse(default).expect("a test parses every default")))
}

fn setting<'a>(configs: &'a Configs, key: &'static Key, source: Source, scale: i64) -> Option<Setting<'a>> {
    let value = configs.get(key.name)?;
    Some(Setting { name: key.name, value, source, scale })
}

fn default_of(key: &'static Key, scale: i64) -> Option<Setting<'static>> {
    Some(Setting { name: key.name, value: key.default?, source: Source::Default, scale })
}
