//! The configuration of topics, brokers and groups.

use std::collections::BTreeSet;

use highwater_client_machine::Target;
use highwater_client_machine::admin::configs::{self, Resource};
use highwater_program::terminal::sanitize::one_line;
use highwater_program::terminal::table::print_line;
use highwater_wire::ListConfigResourcesRequest;
use highwater_wire::describe_configs::DescribeConfigsResourceResult;

use super::changes::Changes;
use super::entity::{Entity, Kind, Name};
use crate::cluster::{Cluster, config_target};
use crate::error::{Result, check, single, usage};
use crate::groups::all_groups;
use crate::java::{join, or_null};

/// The `resource_type` of a group.
const GROUP_TYPE: i8 = 32;

/// Java's names for the values of `config_source`.
const SOURCES: &[(i8, &str)] = &[
    (1, "DYNAMIC_TOPIC_CONFIG"),
    (2, "DYNAMIC_BROKER_CONFIG"),
    (3, "DYNAMIC_DEFAULT_BROKER_CONFIG"),
    (4, "STATIC_BROKER_CONFIG"),
    (5, "DEFAULT_CONFIG"),
    (8, "DYNAMIC_GROUP_CONFIG"),
];

pub async fn describe(cluster: &mut Cluster, entity: &Entity, shows_all: bool) -> Result<()> {
    let kind = entity.kind;
    match &entity.name {
        Name::Any => {
            for name in names(cluster, kind).await? {
                print(cluster, kind, Some(&name), shows_all).await?;
            }
            if kind == Kind::Broker {
                print(cluster, kind, None, shows_all).await?;
            }
            Ok(())
        }
        Name::Exact(name) if !shows_all && is_missing(cluster, kind, name).await? => {
            Ok(print_line(&format!("The {} '{name}' doesn't exist and doesn't have dynamic config.", kind.noun()))?)
        }
        Name::Exact(_) | Name::Default => print(cluster, kind, entity.name.exact(), shows_all).await,
    }
}

pub async fn alter(cluster: &mut Cluster, entity: &Entity, changes: &Changes) -> Result<()> {
    let resource = resource(entity.kind, entity.name.exact())?;
    let deleted = changes.deleted.iter().map(|key| (key.as_str(), None));
    let added = changes.added.iter().map(|(key, value)| (key.as_str(), Some(value.clone())));
    let request = configs::alter(vec![resource.alteration(deleted.chain(added))]);

    let target = config_target(resource);
    let response = cluster.call(target, request, |response| Some(response.responses.first()?.error_code)).await?;
    let result = single(response.responses)?;
    check(result.error_code, &result.error_message)
}

/// Without a name, it is the default of all brokers.
fn resource(kind: Kind, name: Option<&str>) -> Result<Resource<'_>> {
    Ok(match (kind, name) {
        (Kind::Topic, Some(name)) => Resource::Topic(name),
        (Kind::Group, Some(name)) => Resource::Group(name),
        (_, id) => Resource::Broker(id.map(str::parse).transpose().map_err(|_| usage("a broker's name is its id"))?),
    })
}

async fn names(cluster: &mut Cluster, kind: Kind) -> Result<Vec<String>> {
    Ok(match kind {
        Kind::Topic => cluster.topics().await?.into_keys().collect(),
        Kind::Group => {
            let mut groups = configured_groups(cluster).await.unwrap_or_default();
            groups.extend(all_groups(cluster).await?.into_keys());
            groups.into_iter().collect()
        }
        Kind::Broker => cluster.brokers.iter().map(|broker| broker.node_id.to_string()).collect(),
        Kind::Client | Kind::User | Kind::Ip => unreachable!("these kinds have quotas instead"),
    })
}

async fn is_missing(cluster: &mut Cluster, kind: Kind, name: &str) -> Result<bool> {
    // A group can be configured before it exists.
    if let Resource::Group(_) = resource(kind, Some(name))? {
        let may_be_configured = configured_groups(cluster).await.is_none_or(|groups| groups.contains(name));
        return Ok(!may_be_configured && !all_groups(cluster).await?.contains_key(name));
    }
    Ok(!names(cluster, kind).await?.iter().any(|existing| existing == name))
}

/// The groups that have a configuration. `None` if the broker is too old to list them, or the user may not.
async fn configured_groups(cluster: &mut Cluster) -> Option<BTreeSet<String>> {
    let request = ListConfigResourcesRequest { resource_types: vec![GROUP_TYPE] };
    let response = cluster.call(Target::Any, request, |_| None).await.ok()?;
    check(response.error_code, &None).ok()?;
    Some(response.config_resources.into_iter().map(|group| group.resource_name).collect())
}

async fn print(cluster: &mut Cluster, kind: Kind, name: Option<&str>, shows_all: bool) -> Result<()> {
    let resource = resource(kind, name)?;
    print_line(&one_line(&match name {
        None => "Default configs for brokers in the cluster are:".to_owned(),
        Some(_) if shows_all => format!("All configs for {resource} are:"),
        Some(_) => format!("Dynamic configs for {resource} are:"),
    }))?;

    let mut configs = cluster.configs(resource).await?;
    configs.retain(|config| shows_all || config.config_source == resource.source());
    configs.sort_by(|left, right| left.name.cmp(&right.name));
    Ok(configs.iter().try_for_each(|config| print_line(&one_line(&line(config))))?)
}

fn line(config: &DescribeConfigsResourceResult) -> String {
    let synonyms = config.synonyms.iter().map(|synonym| {
        let source = SOURCES.iter().find(|(code, _)| *code == synonym.source).map_or("UNKNOWN", |(_, name)| name);
        format!("{source}:{}={}", synonym.name, or_null(&synonym.value))
    });
    let synonyms = join(synonyms, ", ");
    format!("  {}={} sensitive={} synonyms={{{synonyms}}}", config.name, or_null(&config.value), config.is_sensitive)
}
