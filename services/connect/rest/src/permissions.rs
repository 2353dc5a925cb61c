//! What a caller must be permitted to do in the Kafka cluster.
//!
//! These checks work with any brokers. Those for owners are the worker's.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

use highwater_connect_api::{Direction, Pending, Plugins, Properties, Result};
use highwater_security::Principal;

/// The sender of a request.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    /// Who it is.
    pub principal: &'a Principal,
    /// Whether the brokers have named `principal`. Only then can it own connectors.
    pub is_identified: bool,
    /// The peer of its connection.
    pub address: IpAddr,
    /// That address, and those for which it has forwarded the request. A denial of any of them applies.
    pub origins: &'a [IpAddr],
    /// What it may do.
    pub permissions: &'a dyn Permissions,
}

/// The permissions of one caller.
pub trait Permissions {
    /// Whether the caller has a permission. An error means that it could not be found out, and the request gets a 503.
    fn allows<'a>(&'a self, permission: &'a Permission) -> Pending<'a, Result<bool>>;
}

/// The [`Permissions`] of every caller of a worker without authentication.
#[derive(Clone, Copy, Debug)]
pub struct AllowAll;

/// An operation of Kafka's ACLs on a resource.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Permission {
    /// `DescribeConfigs` on the cluster.
    DescribeClusterConfigs,
    /// `AlterConfigs` on the cluster.
    AlterClusterConfigs,
    /// `Read` on a topic, which need not exist.
    ReadTopic(String),
    /// `Write` on a topic, which need not exist.
    WriteTopic(String),
    /// `Read` on a topic whose name nobody can predict, and on each topic that the worker can list.
    ReadAllTopics,
    /// `Write` on a topic whose name nobody can predict, and on each topic that the worker can list.
    WriteAllTopics,
    /// `Read` on a consumer group, which need not exist.
    ReadGroup(String),
}

impl Permissions for AllowAll {
    fn allows<'a>(&'a self, _permission: &'a Permission) -> Pending<'a, Result<bool>> {
        Box::pin(async { Ok(true) })
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DescribeClusterConfigs => f.write_str("DescribeConfigs on the cluster"),
            Self::AlterClusterConfigs => f.write_str("AlterConfigs on the cluster"),
            Self::ReadTopic(topic) => write!(f, "Read on the topic {topic}"),
            Self::WriteTopic(topic) => write!(f, "Write on the topic {topic}"),
            Self::ReadAllTopics => f.write_str("Read on all topics"),
            Self::WriteAllTopics => f.write_str("Write on all topics"),
            Self::ReadGroup(group) => write!(f, "Read on the group {group}"),
        }
    }
}

/// The permissions for the topics and the group that a connector with this configuration can use. A group
/// from a provider is left out, and must be checked once it is resolved.
pub(crate) fn needed_for(plugins: &Plugins, config: &Properties) -> BTreeSet<Permission> {
    let value = |key: &str| config.get(key).map(|value| value.trim()).filter(|value| !value.is_empty());
    // A provider's value can change after the check.
    let is_literal = |value: &str| !value.contains("${");
    let direction =
        value("connector.class").and_then(|class| plugins.connector(class)).map(|connector| connector.direction());

    // An unknown class needs the permissions of both directions.
    let mut needed = BTreeSet::new();
    if direction != Some(Direction::Sink) {
        needed.insert(Permission::WriteAllTopics);
    }
    if direction == Some(Direction::Source) {
        return needed;
    }

    let topics = value("topics").unwrap_or_default();
    if is_literal(topics) && value("topics.regex").is_none() {
        let names = topics.split(',').map(str::trim).filter(|name| !name.is_empty());
        needed.extend(names.map(|name| Permission::ReadTopic(name.to_owned())));
    } else {
        needed.insert(Permission::ReadAllTopics);
    }

    if let Some(topic) = value("errors.deadletterqueue.topic.name") {
        let write =
            if is_literal(topic) { Permission::WriteTopic(topic.to_owned()) } else { Permission::WriteAllTopics };
        needed.insert(write);
    }
    if let Some(group) = config.get("consumer.override.group.id").filter(|group| is_literal(group)) {
        needed.insert(Permission::ReadGroup(group.clone()));
    }
    needed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{config, plugins};

    #[test]
    fn a_caller_needs_what_the_connector_could_use() {
        for (keys, expected) in [
            ("topics=a,b", "Read on the topic a; Read on the topic b"),
            ("topics.regex=a", "Read on all topics"),
            ("topics=${file:a:b}", "Read on all topics"),
            ("topics=a errors.deadletterqueue.topic.name=b", "Read on the topic a; Write on the topic b"),
            ("topics=a consumer.override.group.id=g", "Read on the topic a; Read on the group g"),
            ("topics=a connector.class=Missing", "Read on the topic a; Write on all topics"),
        ] {
            let needed: Vec<_> = needed_for(&plugins(), &config(keys)).iter().map(ToString::to_string).collect();
            assert_eq!(needed.join("; "), expected);
        }
    }
}
