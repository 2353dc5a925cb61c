//! Reads and changes the configuration of topics, groups and brokers.

use std::fmt;

use highwater_wire::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use highwater_wire::describe_topic_rules::{self, DescribeTopicRulesRequest};
use highwater_wire::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use super::strings;

/// Kafka's codes for the operations on a key.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// Something that has a configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Resource<'a> {
    /// A topic, by its name.
    Topic(&'a str),
    /// A group, by its id.
    Group(&'a str),
    /// A broker, or with `None` the dynamic default of all brokers.
    Broker(Option<i32>),
    /// The rules for the topics with a prefix, which may be empty. Only Highwater has them, and [`describe_rules`] reads
    /// them.
    Rules(&'a str),
}

impl Resource<'_> {
    /// This resource's part of [`alter`]: it sets the keys that have a value, and deletes the others.
    pub fn alteration<'k>(self, changes: impl IntoIterator<Item = (&'k str, Option<String>)>) -> AlterConfigsResource {
        let config = |(name, value): (&str, Option<String>)| AlterableConfig {
            name: name.to_owned(),
            config_operation: if value.is_some() { SET } else { DELETE },
            value,
        };
        self.operations(changes.into_iter().map(config).collect())
    }

    /// This resource's part of [`alter`], with an explicit operation for each key.
    pub fn operations(self, configs: Vec<AlterableConfig>) -> AlterConfigsResource {
        AlterConfigsResource { resource_type: self.code(), resource_name: self.name(), configs }
    }

    /// The `config_source` of a value that is set on this resource itself.
    pub fn source(self) -> i8 {
        match self {
            Self::Topic(_) | Self::Rules(_) => 1,
            Self::Broker(Some(_)) => 2,
            Self::Broker(None) => 3,
            Self::Group(_) => 8,
        }
    }

    fn code(self) -> i8 {
        match self {
            Self::Topic(_) => 2,
            Self::Broker(_) => 4,
            Self::Group(_) => 32,
            Self::Rules(_) => describe_topic_rules::RESOURCE_TYPE,
        }
    }

    fn name(self) -> String {
        match self {
            Self::Topic(name) | Self::Group(name) | Self::Rules(name) => name.to_owned(),
            Self::Broker(Some(id)) => id.to_string(),
            Self::Broker(None) => String::new(),
        }
    }
}

impl fmt::Display for Resource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(name) => write!(f, "topic {name}"),
            Self::Group(id) => write!(f, "group {id}"),
            Self::Broker(Some(id)) => write!(f, "broker {id}"),
            Self::Broker(None) => write!(f, "the default of all brokers"),
            Self::Rules("") => write!(f, "the rules for all topics"),
            Self::Rules(prefix) => write!(f, "the rules for the prefix {prefix}"),
        }
    }
}

/// Reads some keys of each resource, or all with `None`. A request about one broker must go to that broker.
pub fn describe<'a>(
    resources: impl IntoIterator<Item = Resource<'a>>,
    keys: Option<&[&str]>,
) -> DescribeConfigsRequest {
    let resources = resources.into_iter().map(|resource| DescribeConfigsResource {
        resource_type: resource.code(),
        resource_name: resource.name(),
        configuration_keys: keys.map(strings),
    });
    DescribeConfigsRequest { resources: resources.collect(), ..Default::default() }
}

/// Lists the rules for topics, and on request the topics that break them. Only Highwater has this API.
pub fn describe_rules(include_violations: bool) -> DescribeTopicRulesRequest {
    DescribeTopicRulesRequest { include_violations }
}

/// Changes the keys that each [`Resource::alteration`] names, and keeps the others.
pub fn alter(resources: Vec<AlterConfigsResource>) -> IncrementalAlterConfigsRequest {
    IncrementalAlterConfigsRequest { resources, validate_only: false }
}
