//! Reads and changes the configuration overrides of topics, groups and brokers.

use std::collections::BTreeMap;
use std::fmt;

use clap::Args;
use highwater_base::ids::BrokerId;
use highwater_client::Session;
use highwater_client_machine::Target;
use highwater_terminal::table::print_line;
use highwater_wire::ErrorCode;
use highwater_wire::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
};
use highwater_wire::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use serde::Serialize;

use super::error::{CliError, error_of};
use super::options::parse_pair;

const SET: i8 = 0;
const DELETE: i8 = 1;

/// What has a configuration of its own.
#[derive(Clone, Copy, Debug)]
pub enum Resource<'a> {
    /// A topic, by its name.
    Topic(&'a str),
    /// A group, by its id.
    Group(&'a str),
    /// A broker, or with `None` the dynamic default of all brokers.
    Broker(Option<i32>),
}

/// Configuration overrides; a sensitive value is `None`.
pub type Configured = BTreeMap<String, Option<String>>;

/// How to change a configuration.
#[derive(Clone, Debug, Args)]
pub struct Changes {
    /// Set a configuration key; repeatable.
    #[arg(long, short, value_name = "KEY=VALUE", value_parser = parse_pair)]
    config: Vec<(String, String)>,
    /// Delete a configuration key, so that the broker's default applies; repeatable.
    #[arg(long, value_name = "KEY")]
    delete_config: Vec<String>,
}

/// The JSON form of the changes.
#[derive(Serialize)]
pub struct ChangedRow<'a> {
    config_set: BTreeMap<&'a str, &'a str>,
    config_deleted: &'a [String],
}

impl Resource<'_> {
    /// The part of a request that sets keys, and deletes those without a value.
    pub fn alteration<'k>(self, changes: impl IntoIterator<Item = (&'k str, Option<String>)>) -> AlterConfigsResource {
        let config = |(name, value): (&str, Option<String>)| AlterableConfig {
            name: name.to_owned(),
            config_operation: if value.is_some() { SET } else { DELETE },
            value,
        };
        let configs = changes.into_iter().map(config).collect();
        AlterConfigsResource { resource_type: self.code(), resource_name: self.name(), configs }
    }

    /// Its code in requests.
    pub fn code(self) -> i8 {
        match self {
            Self::Topic(_) => 2,
            Self::Group(_) => 32,
            Self::Broker(_) => 4,
        }
    }

    /// The config source that marks a value as an override on this resource.
    fn source(self) -> i8 {
        match self {
            Self::Topic(_) => 1,
            Self::Group(_) => 8,
            Self::Broker(Some(_)) => 2,
            Self::Broker(None) => 3,
        }
    }

    fn name(self) -> String {
        match self {
            Self::Topic(name) | Self::Group(name) => name.to_owned(),
            Self::Broker(id) => id.map(|id| id.to_string()).unwrap_or_default(),
        }
    }

    /// The broker that must get the requests about it, if it matters.
    fn owner(self) -> Option<Target> {
        match self {
            Self::Broker(id) => id.map(|id| Target::Broker(BrokerId(id))),
            Self::Topic(_) | Self::Group(_) => None,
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
        }
    }
}

impl Changes {
    /// Whether there is nothing to change.
    pub fn is_empty(&self) -> bool {
        self.config.is_empty() && self.delete_config.is_empty()
    }

    /// Changes the configuration of a resource.
    pub async fn apply(&self, session: &mut Session, resource: Resource<'_>) -> Result<(), CliError> {
        self.apply_through(session, resource.owner().unwrap_or(Target::Controller), resource).await
    }

    /// As [`apply`](Self::apply), with a request to `target`.
    pub async fn apply_through(
        &self,
        session: &mut Session,
        target: Target,
        resource: Resource<'_>,
    ) -> Result<(), CliError> {
        let set = self.config.iter().map(|(name, value)| (name.as_str(), Some(value.clone())));
        let altered = resource.alteration(set.chain(self.delete_config.iter().map(|name| (name.as_str(), None))));
        let request = IncrementalAlterConfigsRequest { resources: vec![altered], validate_only: false };
        let response = session.call(target, request).await?;
        for result in &response.responses {
            if let Some(code) = error_of(result.error_code) {
                let action = format!("configure {resource}");
                return Err(CliError::rejected(&action, code, result.error_message.as_deref()));
            }
        }
        Ok(())
    }

    /// The JSON form of the changes.
    pub fn row(&self) -> ChangedRow<'_> {
        ChangedRow {
            config_set: self.config.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect(),
            config_deleted: &self.delete_config,
        }
    }
}

/// The configuration overrides of a resource.
pub async fn configured(session: &mut Session, resource: Resource<'_>) -> Result<Configured, CliError> {
    let own = describe(session, resource).await?.into_iter().filter(|row| row.config_source == resource.source());
    Ok(own.map(|row| (row.name, row.value)).collect())
}

/// Every key of a resource, with its effective value and the source of that.
pub async fn describe(
    session: &mut Session,
    resource: Resource<'_>,
) -> Result<Vec<DescribeConfigsResourceResult>, CliError> {
    let described = DescribeConfigsResource {
        resource_type: resource.code(),
        resource_name: resource.name(),
        configuration_keys: None,
    };
    let request = DescribeConfigsRequest { resources: vec![described], ..Default::default() };
    let response = session.call(resource.owner().unwrap_or(Target::Any), request).await?;
    let mut rows = Vec::new();
    for result in response.results {
        match (error_of(result.error_code), resource) {
            (None, _) => {}
            // A broker that predates group configuration.
            (Some(ErrorCode::InvalidRequest), Resource::Group(_)) => continue,
            (Some(code), _) => {
                let action = format!("describe {resource}");
                return Err(CliError::rejected(&action, code, result.error_message.as_deref()));
            }
        }
        rows.extend(result.configs);
    }
    Ok(rows)
}

/// Prints overrides, one key per line.
pub fn print(config: &Configured) -> Result<(), CliError> {
    for (key, value) in config {
        print_line(&format!("  {key}={}", value.as_deref().unwrap_or("(hidden)")))?;
    }
    Ok(())
}
