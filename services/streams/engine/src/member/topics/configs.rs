//! Checks the configuration that the topics with state really have, whoever has created or altered them.
//!
//! A *linked input* is a topic whose writers are other applications that report their event time in a progress topic.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client_machine::admin::configs::Resource;
use highwater_client_machine::{Answer, admin};
use highwater_wire::describe_configs::DescribeConfigsRequest;

use crate::layout::Layout;
use crate::member::{Level, Outbox, permanent};
use crate::topology::{Graph, TopicId, TopicRole};
use crate::{Bug, Error, Fault, Remedy, Result, Settings};

const POLICY: &str = "cleanup.policy";
const TOMBSTONE_RETENTION: &str = "delete.retention.ms";
const TIMESTAMP_TYPE: &str = "message.timestamp.type";
const RETENTION_LIMITS: [&str; 2] = ["retention.ms", "retention.bytes"];
/// With less, a copy that follows its topic would be too old between two reviews.
const COPY_AGE_MIN_MS: i64 = 500;

/// What the member has learned of its topics' configuration.
pub(super) struct Configs {
    /// By [`TopicId`]: for how long a local copy may not have followed the topic.
    pub copy_ages_max_ms: Vec<i64>,
    /// The linked inputs whose timestamps the brokers overwrite.
    pub append_time_topics: BTreeSet<TopicId>,
    /// The topics that a warning has named.
    warned: BTreeSet<TopicId>,
}

/// The keys of one topic.
struct TopicConfig<'a> {
    name: &'a str,
    keys: BTreeMap<&'a str, &'a str>,
}

impl Configs {
    pub fn new(graph: &Graph, settings: &Settings) -> Self {
        Self {
            copy_ages_max_ms: vec![settings.state_age_max_ms(); graph.topics.len()],
            append_time_topics: BTreeSet::new(),
            warned: BTreeSet::new(),
        }
    }

    /// Returns false if the request must be repeated, as for a broker that does not know a new topic yet.
    pub fn handle_response(
        &mut self,
        answer: &Answer,
        graph: &Graph,
        layout: &Layout,
        out: &mut Outbox,
    ) -> Result<bool> {
        let Ok(response) = answer.decode::<DescribeConfigsRequest>() else { return Ok(false) };
        for result in &response.results {
            let name = result.resource_name.as_str();
            let Some(topic) = layout.names.iter().position(|known| **known == *name) else { continue };

            // An application runs without the permission to describe configurations.
            if let Err(error) = permanent(result.error_code, format_args!("cannot check the configuration of {name}")) {
                self.warn_once(topic, error.to_string(), out);
                continue;
            }
            if result.error_code != 0 {
                return Ok(false);
            }

            let keys = result.configs.iter().filter_map(|key| Some((key.name.as_str(), key.value.as_deref()?)));
            let config = TopicConfig { name, keys: keys.collect() };
            if is_linked_input(graph, topic) {
                self.append_time_topics.remove(&topic);
                self.append_time_topics.extend(config.has_append_time().then_some(topic));
                continue;
            }
            config.check(graph.topics[topic].role)?;
            if let Some(age_ms) = config.copy_age_max_ms() {
                self.copy_ages_max_ms[topic] = age_ms;
            }
            if config.expires() && graph.topics[topic].role != TopicRole::SharedProgress {
                self.warn_once(topic, format!("topic {name} deletes old records, which may still be needed"), out);
            }
        }
        Ok(true)
    }

    fn warn_once(&mut self, topic: TopicId, warning: String, out: &mut Outbox) {
        if self.warned.insert(topic) {
            out.lines.push((Level::Warn, warning));
        }
    }
}

impl TopicConfig<'_> {
    /// A repartition may have a retention: unlike compaction, its reader notices what that deletes.
    fn check(&self, role: TopicRole) -> Result<()> {
        let name = self.name;
        let is_repartition = matches!(role, TopicRole::Repartition(_));

        if is_repartition && self.has_policy("compact") {
            let problem = format!("topic {name} is compacted, and may have lost records that were not read");
            return Err(Error::diagnosed(Fault::RepartitionLost, Remedy::Reset, problem));
        }
        if has_no_keys(role) && self.has_policy("compact") {
            return Err(self.misconfigured(POLICY, "delete", "rejects its records, since they have no keys"));
        }
        if matches!(role, TopicRole::Changelog | TopicRole::CheckpointLog) && self.expires() {
            return Err(self.misconfigured(POLICY, "compact", "deletes state by age or size"));
        }
        if (is_repartition || role == TopicRole::Changelog) && self.has_append_time() {
            return Err(self.misconfigured(TIMESTAMP_TYPE, "CreateTime", "overwrites the times of events"));
        }
        Ok(())
    }

    /// Half of a tombstone's life is left for catching up.
    fn copy_age_max_ms(&self) -> Option<i64> {
        let retention_ms: i64 = self.keys.get(TOMBSTONE_RETENTION)?.parse().ok()?;
        Some((retention_ms / 2).max(COPY_AGE_MIN_MS))
    }

    /// Whether the brokers delete records by their age or by the size of the log.
    fn expires(&self) -> bool {
        let is_limited = |key| self.keys.get(key).is_some_and(|limit| !limit.starts_with('-'));
        self.has_policy("delete") && RETENTION_LIMITS.into_iter().any(is_limited)
    }

    fn has_append_time(&self) -> bool {
        self.keys.get(TIMESTAMP_TYPE) == Some(&"LogAppendTime")
    }

    fn has_policy(&self, policy: &str) -> bool {
        self.keys.get(POLICY).is_some_and(|list| list.split(',').any(|listed| listed.trim() == policy))
    }

    fn misconfigured(&self, key: &str, value: &str, effect: &str) -> Error {
        let problem = format!("topic {} has {key}={}, which {effect}", self.name, self.keys[key]);
        let remedy = Remedy::Configure { topic: self.name.to_owned(), key: key.to_owned(), value: value.to_owned() };
        Error::diagnosed(Fault::TopicMisconfigured, remedy, problem)
    }
}

fn is_linked_input(graph: &Graph, topic: TopicId) -> bool {
    let has_progress = graph.channels.iter().any(|channel| channel.topic == topic && channel.reader.is_some());
    has_progress && graph.topics[topic].role == TopicRole::External
}

fn has_no_keys(role: TopicRole) -> bool {
    matches!(role, TopicRole::Progress | TopicRole::SharedProgress | TopicRole::Ticks)
}

/// The request for the internal topics, the global tables and the linked inputs, if the topology has any.
pub(super) fn request(graph: &Graph, layout: &Layout, settings: &Settings) -> Option<DescribeConfigsRequest> {
    let stores = graph.stores.iter().map(|store| store.topic).filter(|_| !settings.has(Bug::NoChangelogChecks));
    let is_checked = |topic: &TopicId| {
        graph.is_repartition(*topic) || is_linked_input(graph, *topic) || has_no_keys(graph.topics[*topic].role)
    };
    let others = (0..graph.topics.len()).filter(is_checked);
    let keys: Vec<_> = [POLICY, TOMBSTONE_RETENTION, TIMESTAMP_TYPE].into_iter().chain(RETENTION_LIMITS).collect();

    let resource = |topic: TopicId| Resource::Topic(&layout.names[topic]);
    let resources: Vec<_> = stores.chain(others).chain(graph.checkpoint_log).map(resource).collect();
    (!resources.is_empty()).then(|| admin::configs::describe(resources, Some(&keys)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(role: TopicRole, keys: &str, expected: Option<Fault>) {
        let config = TopicConfig { name: "t", keys: keys.split(' ').filter_map(|key| key.split_once('=')).collect() };
        assert_eq!(config.check(role).err().and_then(|error| error.fault()), expected, "{keys}");
    }

    #[test]
    fn only_a_configuration_that_loses_records_unnoticed_is_refused() {
        let misconfigured = Some(Fault::TopicMisconfigured);
        check(TopicRole::Changelog, "cleanup.policy=compact retention.ms=1", None);
        check(TopicRole::Changelog, "cleanup.policy=delete retention.ms=-1 retention.bytes=-1", None);
        check(TopicRole::Changelog, "cleanup.policy=compact,delete retention.ms=-1 retention.bytes=9", misconfigured);
        check(TopicRole::Repartition(None), "cleanup.policy=delete retention.ms=1", None);
        check(TopicRole::Repartition(None), "cleanup.policy=compact", Some(Fault::RepartitionLost));
        check(TopicRole::Repartition(None), "message.timestamp.type=LogAppendTime", misconfigured);
        check(TopicRole::Progress, "cleanup.policy=compact", misconfigured);
        check(TopicRole::External, "cleanup.policy=delete retention.ms=1", None);
    }
}
