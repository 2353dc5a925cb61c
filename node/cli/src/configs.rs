//! Reads and changes the configuration overrides of topics and groups.

use std::collections::BTreeMap;
use std::fmt;

use clap::Args;
use highwater_client::Session;
use highwater_client_machine::Target;
use highwater_wire::ErrorCode;
use highwater_wire::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use highwater_wire::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use serde::Serialize;

use super::error::{CliError, error_of};
use super::options::parse_pair;
use super::table::print_line;

const SET: i8 = 0;
const DELETE: i8 = 1;

/// What has a configuration of its own.
#[derive(Clone, Copy, Debug)]
pub enum Resource<'a> {
    /// A topic, by its name.
    Topic(&'a str),
    /// A group, by its id.
    Group(&'a str),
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
    /// Its code in requests.
    fn code(self) -> i8 {
        match self {
            Self::Topic(_) => 2,
            Self::Group(_) => 32,
        }
    }

    /// The config source that marks a value as an override on this resource.
    fn source(self) -> i8 {
        match self {
            Self::Topic(_) => 1,
            Self::Group(_) => 8,
        }
    }

    fn name(self) -> String {
        match self {
            Self::Topic(name) | Self::Group(name) => name.to_owned(),
        }
    }
}

impl fmt::Display for Resource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(name) => write!(f, "topic {name}"),
            Self::Group(id) => write!(f, "group {id}"),
        }
    }
}

impl Changes {
    /// Whether there is nothing to change.
    pub fn is_empty(&self) -> bool {
        self.config.is_empty() && self.delete_config.is_empty()
    }

    /// Changes the configuration of a topic or group.
    pub async fn apply(&self, session: &mut Session, resource: Resource<'_>) -> Result<(), CliError> {
        let set = |(name, value): &(String, String)| AlterableConfig {
            name: name.clone(),
            config_operation: SET,
            value: Some(value.clone()),
        };
        let delete = |name: &String| AlterableConfig { name: name.clone(), config_operation: DELETE, value: None };
        let altered = AlterConfigsResource {
            resource_type: resource.code(),
            resource_name: resource.name(),
            configs: self.config.iter().map(set).chain(self.delete_config.iter().map(delete)).collect(),
        };
        let request = IncrementalAlterConfigsRequest { resources: vec![altered], validate_only: false };
        let response = session.call(Target::Controller, request).await?;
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

/// The configuration overrides of a topic or group.
pub async fn configured(session: &mut Session, resource: Resource<'_>) -> Result<Configured, CliError> {
    let described = DescribeConfigsResource {
        resource_type: resource.code(),
        resource_name: resource.name(),
        configuration_keys: None,
    };
    let request = DescribeConfigsRequest { resources: vec![described], ..Default::default() };
    let response = session.call(Target::Any, request).await?;
    let mut config = BTreeMap::new();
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
        let own = result.configs.into_iter().filter(|row| row.config_source == resource.source());
        config.extend(own.map(|row| (row.name, row.value)));
    }
    Ok(config)
}

/// Prints overrides, one key per line.
pub fn print(config: &Configured) -> Result<(), CliError> {
    for (key, value) in config {
        print_line(&format!("  {key}={}", value.as_deref().unwrap_or("(hidden)")))?;
    }
    Ok(())
}
