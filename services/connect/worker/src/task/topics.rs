//! The topics that a source's records go to, and how they are created (KIP-158).

use highwater_connect_api::{Config, Error, Pattern, Problem, Properties, with_prefix};

use crate::StorageTopic;

/// The most groups in `topic.creation.groups`.
const GROUPS_MAX: usize = 256;

/// The `topic.creation.*` keys of a connector.
pub(crate) struct TopicRules {
    /// In order, with the default last. Empty if the broker creates topics.
    groups: Vec<Group>,
}

struct Group {
    include: Vec<Pattern>,
    exclude: Vec<Pattern>,
    /// The template for the group's topics. Its name is empty.
    topic: StorageTopic,
}

impl TopicRules {
    pub fn new(config: &Config) -> Result<Self, Problem> {
        let mut names = config.list("topic.creation.groups");
        names.retain(|name| *name != "default");
        if names.len() > GROUPS_MAX {
            return Err(Problem::new("topic.creation.groups", format_args!("must have at most {GROUPS_MAX} names")));
        }

        let keys_of = |name: &str| with_prefix(config.properties(), &format!("topic.creation.{name}."));
        if names.is_empty() && keys_of("default").is_empty() {
            return Ok(Self { groups: Vec::new() });
        }

        // The default group takes every topic that no other group includes.
        let mut default_keys = keys_of("default");
        default_keys.insert("include".to_owned(), ".*".to_owned());
        default_keys.remove("exclude");
        let default = Group::new("default", default_keys, None)?;

        let named = names.into_iter().map(|name| Group::new(name, keys_of(name), Some(&default.topic)));
        let mut groups = named.collect::<Result<Vec<_>, _>>()?;
        groups.push(default);
        Ok(Self { groups })
    }

    /// How to create a topic; `None` if that is left to the broker.
    pub fn topic(&self, name: &str) -> Result<Option<StorageTopic>, Error> {
        let any = |patterns: &[Pattern]| patterns.iter().any(|pattern| pattern.selects(name));
        for group in &self.groups {
            let is_selected = any(&group.include) && !any(&group.exclude);
            group.include.iter().chain(&group.exclude).try_for_each(Pattern::check)?;
            if is_selected {
                return Ok(Some(StorageTopic { name: name.to_owned(), ..group.topic.clone() }));
            }
        }
        Ok(None)
    }
}

impl Group {
    fn new(name: &str, mut keys: Properties, default: Option<&StorageTopic>) -> Result<Self, Problem> {
        let problem =
            |key: &str, why: &dyn std::fmt::Display| Problem::new(format!("topic.creation.{name}.{key}"), why);
        let mut patterns = |key: &str| {
            let list = keys.remove(key).unwrap_or_default();
            let patterns = list.split(',').map(str::trim).filter(|pattern| !pattern.is_empty()).map(Pattern::new);
            patterns.collect::<Result<Vec<_>, _>>().map_err(|error| problem(key, &error))
        };
        let include = patterns("include")?;
        let exclude = patterns("exclude")?;

        let mut count = |key: &str| match keys.remove(key).map(|value| value.trim().parse::<i16>()) {
            None => Ok(None),
            Some(Ok(count)) if count == -1 || count > 0 => Ok(Some(count)),
            Some(_) => Err(problem(key, &"must be a positive integer, or -1 for the broker's default")),
        };
        let partitions = count("partitions")?.map(i32::from).or(default.map(|group| group.partitions)).unwrap_or(-1);
        let replication_factor =
            count("replication.factor")?.or(default.map(|group| group.replication_factor)).unwrap_or(-1);

        let mut configs = default.map(|group| group.configs.clone()).unwrap_or_default();
        configs.extend(keys);
        Ok(Self {
            include,
            exclude,
            topic: StorageTopic { name: String::new(), partitions, replication_factor, configs },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SOURCE_KEYS;

    fn rules(keys: &[(&str, &str)]) -> Result<TopicRules, Problem> {
        let keys = keys.iter().map(|(key, value)| (format!("topic.creation.{key}"), (*value).to_owned()));
        TopicRules::new(&Config::new(keys.collect(), SOURCE_KEYS).unwrap())
    }

    #[test]
    fn the_first_group_that_selects_a_topic_adds_to_the_default() {
        let keys = [
            ("groups", "compacted"),
            ("default.partitions", "3"),
            ("compacted.include", "db\\..*"),
            ("compacted.exclude", ".*log"),
            ("compacted.cleanup.policy", "compact"),
        ];
        let topic =
            |name| rules(&keys).unwrap().topic(name).unwrap().map(|topic| (topic.partitions, topic.configs.len()));
        assert_eq!([topic("db.users"), topic("db.log"), topic("other")], [Some((3, 1)), Some((3, 0)), Some((3, 0))]);
        assert!(rules(&[]).unwrap().topic("other").unwrap().is_none());
        assert_eq!(rules(&[("default.partitions", "0")]).err().unwrap().key, "topic.creation.default.partitions");
    }
}
