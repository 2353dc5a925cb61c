//! Reads and changes the configuration overrides of topics, groups and brokers.

use std::collections::BTreeMap;

use clap::Args;
use highwater_base::ids::BrokerId;
use highwater_client::Session;
use highwater_client_machine::admin::configs::Resource;
use highwater_client_machine::{Target, admin};
use highwater_program::terminal::table::print_line;
use highwater_wire::ErrorCode;
use highwater_wire::describe_configs::DescribeConfigsResourceResult;
use serde::Serialize;

use super::error::{CliError, error_of};
use super::options::parse_pair;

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

impl Changes {
    /// Sets some keys, and deletes others.
    pub fn new(config: Vec<(String, String)>, delete_config: Vec<String>) -> Self {
        Self { config, delete_config }
    }

    /// Whether there is nothing to change.
    pub fn is_empty(&self) -> bool {
        self.config.is_empty() && self.delete_config.is_empty()
    }

    /// Changes the configuration of a resource.
    pub async fn apply(&self, session: &mut Session, resource: Resource<'_>) -> Result<(), CliError> {
        self.apply_through(session, owner(resource).unwrap_or(Target::Controller), resource).await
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
        let request = admin::configs::alter(vec![altered]);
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
    Ok(overrides(resource, describe(session, resource).await?))
}

/// Every key of a resource, with its effective value and the source of that.
pub async fn describe(
    session: &mut Session,
    resource: Resource<'_>,
) -> Result<Vec<DescribeConfigsResourceResult>, CliError> {
    describe_unless(session, resource, None).await
}

/// A group's overrides; none for a caller without DescribeConfigs.
pub async fn visible_of_group(session: &mut Session, group: &str) -> Result<Configured, CliError> {
    let resource = Resource::Group(group);
    Ok(overrides(resource, describe_unless(session, resource, Some(ErrorCode::GroupAuthorizationFailed)).await?))
}

fn overrides(resource: Resource<'_>, rows: Vec<DescribeConfigsResourceResult>) -> Configured {
    let own = rows.into_iter().filter(|row| row.config_source == resource.source());
    own.map(|row| (row.name, row.value)).collect()
}

/// The `tolerated` error gives no rows.
async fn describe_unless(
    session: &mut Session,
    resource: Resource<'_>,
    tolerated: Option<ErrorCode>,
) -> Result<Vec<DescribeConfigsResourceResult>, CliError> {
    let request = admin::configs::describe([resource], None);
    let response = session.call(owner(resource).unwrap_or(Target::Any), request).await?;
    let mut rows = Vec::new();
    for result in response.results {
        match (error_of(result.error_code), resource) {
            (None, _) => {}
            // A broker that predates group configuration.
            (Some(ErrorCode::InvalidRequest), Resource::Group(_)) => continue,
            (Some(code), _) if Some(code) == tolerated => continue,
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

/// The broker that must get the requests about a resource, if it matters.
fn owner(resource: Resource<'_>) -> Option<Target> {
    let Resource::Broker(Some(id)) = resource else { return None };
    Some(Target::Broker(BrokerId(id)))
}
