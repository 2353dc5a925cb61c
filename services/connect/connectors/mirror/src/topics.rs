//! Creates the target's topics, and keeps their partition counts and configurations like the source's.
//!
//! Several tasks may do the same at once. A key that the target rejects is left out with a warning, because a cluster
//! of another vendor or version has keys without a meaning here.

use std::collections::BTreeMap;

use highwater_client_machine::Target;
use highwater_connect_api::{Config, Error, Pattern, Result, WarningKind};
use highwater_wire::ErrorCode;
use highwater_wire::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use highwater_wire::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use highwater_wire::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
};
use highwater_wire::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use crate::cluster::{Cluster, check};
use crate::naming::Filter;

const TOPIC_RESOURCE: i8 = 2;
/// The source of a key that is set on the topic itself.
const SET_ON_TOPIC: i8 = 1;
const SET: i8 = 0;
const DELETE: i8 = 1;
const CREATE_TIMEOUT_MS: i32 = 10_000;

/// The value of each key; `None` for the target's default.
pub(crate) type Settings = BTreeMap<String, Option<String>>;

/// An error code and its message.
type Verdict = (i16, Option<String>);

/// Decides which of a topic's keys are copied.
#[derive(Debug)]
pub(crate) struct ConfigRules {
    exclude: Option<Pattern>,
    copies_defaults: bool,
}

impl ConfigRules {
    pub fn new(config: &Config) -> Result<Self> {
        let exclude = Filter::patterns(config, "config.properties.exclude")?;
        Ok(Self { exclude, copies_defaults: config.string("use.defaults.from") == "source" })
    }

    /// What the copy of a topic with this configuration should have.
    pub fn settings(&self, source: Vec<DescribeConfigsResourceResult>) -> Settings {
        let is_excluded = |name| self.exclude.as_ref().is_some_and(|pattern| pattern.matches(name));
        let copied = source.iter().filter(|row| !row.read_only && !row.is_sensitive && !is_excluded(&row.name));
        let is_explicit =
            |row: &DescribeConfigsResourceResult| self.copies_defaults || row.config_source == SET_ON_TOPIC;
        copied.map(|row| (row.name.clone(), row.value.clone().filter(|_| is_explicit(row)))).collect()
    }
}

/// Those of the `wanted` settings that a topic with this configuration lacks.
pub(crate) fn changes(mut wanted: Settings, current: &[DescribeConfigsResourceResult]) -> Settings {
    wanted.retain(|name, value| {
        let own = current.iter().find(|row| row.name == *name && row.config_source == SET_ON_TOPIC);
        own.and_then(|row| row.value.as_ref()) != value.as_ref()
    });
    wanted
}

impl Cluster {
    pub async fn describe(&mut self, topic: &str) -> Result<Vec<DescribeConfigsResourceResult>> {
        let resource_name = topic.to_owned();
        let resource =
            DescribeConfigsResource { resource_type: TOPIC_RESOURCE, resource_name, configuration_keys: None };
        let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        let attempt = async |cluster: &mut Self| {
            let result = cluster.call(Target::Any, request.clone()).await?.results.pop().ok_or_else(no_result)?;
            check(result.error_code, result.error_message.as_deref()).map_err(|error| about(topic, error))?;
            Ok(result.configs)
        };
        self.retry(attempt).await
    }

    /// Creates a topic, unless it exists.
    pub async fn create(
        &mut self,
        topic: &str,
        partitions: usize,
        replicas: i16,
        mut settings: Settings,
    ) -> Result<()> {
        settings.retain(|_, value| value.is_some());
        let send = async |cluster: &mut Self, settings: Settings, validate_only| {
            let creatable = CreatableTopic {
                name: topic.to_owned(),
                num_partitions: i32::try_from(partitions).unwrap_or(i32::MAX),
                replication_factor: replicas,
                assignments: Vec::new(),
                configs: settings.into_iter().map(|(name, value)| CreatableTopicConfig { name, value }).collect(),
            };
            let request = CreateTopicsRequest { topics: vec![creatable], timeout_ms: CREATE_TIMEOUT_MS, validate_only };
            let result = cluster.call(Target::Controller, request).await?.topics.pop().ok_or_else(no_result)?;
            let exists = result.error_code == ErrorCode::TopicAlreadyExists.code();
            Ok(if exists { (0, None) } else { (result.error_code, result.error_message) })
        };
        self.retry(async |cluster| cluster.apply_accepted(topic, settings.clone(), &send).await).await
    }

    /// Creates a compacted topic with one partition, unless it exists.
    pub async fn ensure_internal(&mut self, topic: &str, replicas: i16) -> Result<()> {
        if self.list().await?.topics.contains_key(topic) {
            return Ok(());
        }
        // The active segment is never compacted, and a reader has to get through it.
        let settings = [("cleanup.policy", "compact"), ("segment.bytes", "16777216")];
        self.create(topic, 1, replicas, settings.map(|(key, value)| (key.into(), Some(value.into()))).into()).await
    }

    /// Gives a topic at least this many partitions.
    pub async fn grow(&mut self, topic: &str, partitions: usize) -> Result<()> {
        let count = i32::try_from(partitions).unwrap_or(i32::MAX);
        let topics = vec![CreatePartitionsTopic { name: topic.to_owned(), count, assignments: None }];
        let request = CreatePartitionsRequest { topics, timeout_ms: CREATE_TIMEOUT_MS, validate_only: false };
        let attempt = async |cluster: &mut Self| {
            let result =
                cluster.call(Target::Controller, request.clone()).await?.results.pop().ok_or_else(no_result)?;
            let has_enough = result.error_code == ErrorCode::InvalidPartitions.code();
            let code = if has_enough { 0 } else { result.error_code };
            check(code, result.error_message.as_deref()).map_err(|error| about(topic, error))
        };
        self.retry(attempt).await
    }

    /// Changes those of a topic's keys that differ from `wanted`.
    pub async fn configure(&mut self, topic: &str, wanted: Settings) -> Result<()> {
        let changes = changes(wanted, &self.describe(topic).await?);
        if changes.is_empty() {
            return Ok(());
        }
        let send = async |cluster: &mut Self, settings: Settings, validate_only| {
            let change = |(name, value): (String, Option<String>)| AlterableConfig {
                name,
                config_operation: if value.is_some() { SET } else { DELETE },
                value,
            };
            let (resource_name, configs) = (topic.to_owned(), settings.into_iter().map(change).collect());
            let resources = vec![AlterConfigsResource { resource_type: TOPIC_RESOURCE, resource_name, configs }];
            let request = IncrementalAlterConfigsRequest { resources, validate_only };
            let result = cluster.call(Target::Any, request).await?.responses.pop().ok_or_else(no_result)?;
            Ok((result.error_code, result.error_message))
        };
        self.retry(async |cluster| cluster.apply_accepted(topic, changes.clone(), &send).await).await
    }

    /// Sends settings, and if they are rejected, those of them that are valid on their own.
    async fn apply_accepted(
        &mut self,
        topic: &str,
        mut settings: Settings,
        send: &impl AsyncFn(&mut Self, Settings, bool) -> Result<Verdict>,
    ) -> Result<()> {
        let subject = |key: &str| format!("{key} of topic {topic}");
        let mut verdict = send(self, settings.clone(), false).await?;
        if verdict.0 == ErrorCode::InvalidConfig.code() {
            for (key, value) in settings.clone() {
                let (code, message) = send(self, Settings::from([(key.clone(), value)]), true).await?;
                if code == ErrorCode::InvalidConfig.code() {
                    let message = format!("{key} of topic {topic} is not copied: {}", message.unwrap_or_default());
                    self.warnings.raise(WarningKind::Other, &subject(&key), message);
                    settings.remove(&key);
                }
            }
            verdict = send(self, settings.clone(), false).await?;
        }
        check(verdict.0, verdict.1.as_deref()).map_err(|error| about(topic, error))?;

        for key in settings.keys() {
            self.warnings.clear(WarningKind::Other, &subject(key));
        }
        Ok(())
    }
}

fn about(topic: &str, error: Error) -> Error {
    error.about(format_args!("topic {topic}"))
}

pub(crate) fn no_result() -> Error {
    Error::failed("the broker's response has no result")
}
