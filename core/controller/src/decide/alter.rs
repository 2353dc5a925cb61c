//! Changing the configuration of topics, groups and brokers, and the rules for topics.

use std::collections::BTreeSet;

use highwater_base::ids::{BrokerId, TopicId};
use highwater_base::limits::TOPIC_RULES_MAX;
use highwater_base::planted::{self, Bug};
use highwater_metadata::config::{
    Configs, Configurer, DEAD_LETTER_TOPIC, ENCRYPTION, Flush, KEY_VERSION, KafkaType, Key, RULE_KEYS, Refusal,
    check_broker_value, check_group_configs, check_group_value, check_topic_configs, check_topic_value, describe,
    group_key, key_of, rule_key, topic_key,
};
use highwater_metadata::features::is_upgrade_complete;
use highwater_metadata::record::{ConfigOwner, ConfigRecord, Record};
use highwater_metadata::{Image, Partition, Topic};
use highwater_security::encryption::Seed;
use highwater_wire::ErrorCode;
use highwater_wire::alter_configs::{
    AlterConfigsRequest, AlterConfigsResource, AlterConfigsResourceResponse, AlterConfigsResponse,
};
use highwater_wire::describe_topic_rules::RESOURCE_TYPE as RULES_RESOURCE;
use highwater_wire::incremental_alter_configs::{
    self as incremental, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};

use super::draft::Draft;
use super::features::check_limit;
use super::rules::{self, Scope};
use super::topics::{check_topic_name, named_twice};
use super::transition::transition_within;
use super::{audit_topic, keys, schemas_topic};
use crate::error::ApiError;

/// Codes of resource types.
pub(super) const TOPIC_RESOURCE: i8 = 2;
pub(super) const BROKER_RESOURCE: i8 = 4;
const GROUP_RESOURCE: i8 = 32;

/// Topic keys, and their broker defaults, that affect leader election.
const LEADER_KEYS: [&str; 2] = ["min.insync.replicas", "unclean.leader.election.enable"];

/// Topic keys, and their broker defaults, that determine whether a record needs an fsync before it is acknowledged.
const FLUSH_KEYS: [&str; 2] = ["flush", "log.flush"];

/// Codes of IncrementalAlterConfigs' operations.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// The resource whose configuration changes.
#[derive(Clone, Copy, Debug)]
enum Owner<'a> {
    Topic(TopicId),
    /// A topic that does not exist. This is reported only if the change is otherwise valid.
    MissingTopic,
    Broker(Option<BrokerId>),
    /// A group, which need not exist.
    Group(&'a str),
    /// The rules for the topics with this prefix.
    Rules(&'a str),
}

/// Decides an AlterConfigs request. Keys that a resource omits are reset, except for a topic's encryption keys. Each
/// resource succeeds or fails independently.
pub(super) fn decide_replace(draft: &mut Draft, request: &AlterConfigsRequest, seed: &Seed) -> AlterConfigsResponse {
    let twice = named_twice(request.resources.iter().map(|one| (one.resource_type, one.resource_name.as_str())));
    let mut responses = Vec::new();
    for resource in &request.resources {
        let result = match twice.contains(&(resource.resource_type, resource.resource_name.as_str())) {
            true => Err(resource_twice()),
            false => replace(draft, resource, seed),
        };
        responses.push(replace_outcome(resource, result.as_ref().err()));
    }
    if request.validate_only {
        draft.discard();
    }
    AlterConfigsResponse { responses, ..AlterConfigsResponse::default() }
}

/// Rejects every resource of an AlterConfigs request with the same error.
pub(super) fn reject_replace(request: &AlterConfigsRequest, error: &ApiError) -> AlterConfigsResponse {
    let responses = request.resources.iter().map(|resource| replace_outcome(resource, Some(error))).collect();
    AlterConfigsResponse { responses, ..AlterConfigsResponse::default() }
}

/// Decides an IncrementalAlterConfigs request. Each resource succeeds or fails independently.
pub(super) fn decide_incremental(
    draft: &mut Draft,
    request: &IncrementalAlterConfigsRequest,
    seed: &Seed,
) -> IncrementalAlterConfigsResponse {
    let twice = named_twice(request.resources.iter().map(|one| (one.resource_type, one.resource_name.as_str())));
    let mut responses = Vec::new();
    for resource in &request.resources {
        let result = match twice.contains(&(resource.resource_type, resource.resource_name.as_str())) {
            true => Err(resource_twice()),
            false => change(draft, resource, seed),
        };
        responses.push(incremental_outcome(resource, result.as_ref().err()));
    }
    if request.validate_only {
        draft.discard();
    }
    IncrementalAlterConfigsResponse { responses, ..IncrementalAlterConfigsResponse::default() }
}

/// Rejects every resource of an IncrementalAlterConfigs request with the same error.
pub(super) fn reject_incremental(
    request: &IncrementalAlterConfigsRequest,
    error: &ApiError,
) -> IncrementalAlterConfigsResponse {
    let responses = request.resources.iter().map(|resource| incremental_outcome(resource, Some(error))).collect();
    IncrementalAlterConfigsResponse { responses, ..IncrementalAlterConfigsResponse::default() }
}

fn replace(draft: &mut Draft, resource: &AlterConfigsResource, seed: &Seed) -> Result<(), ApiError> {
    check_unique_keys(resource.configs.iter().map(|config| config.name.as_str()))?;
    let owner = find_owner(draft.image(), resource.resource_type, &resource.resource_name)?;
    let mut after = owner.current(draft.image());
    after.retain(|key, _| [ENCRYPTION, KEY_VERSION].contains(&key.as_str()));
    for config in &resource.configs {
        after.insert(config.name.clone(), required(&config.name, config.value.as_ref())?.to_owned());
    }
    commit(draft, owner, &resource.resource_name, after, seed)
}

fn change(draft: &mut Draft, resource: &incremental::AlterConfigsResource, seed: &Seed) -> Result<(), ApiError> {
    check_unique_keys(resource.configs.iter().map(|config| config.name.as_str()))?;
    let owner = find_owner(draft.image(), resource.resource_type, &resource.resource_name)?;
    let mut after = owner.current(draft.image());
    for config in &resource.configs {
        change_key(draft.image(), owner, &mut after, config)?;
    }
    commit(draft, owner, &resource.resource_name, after, seed)
}

fn change_key(
    image: &Image,
    owner: Owner<'_>,
    configs: &mut Configs,
    change: &incremental::AlterableConfig,
) -> Result<(), ApiError> {
    let name = &change.name;
    match change.config_operation {
        SET => {
            configs.insert(name.clone(), required(name, change.value.as_ref())?.to_owned());
        }
        DELETE => {
            configs.remove(name);
        }
        APPEND | SUBTRACT => {
            let elements = required(name, change.value.as_ref())?;
            let list = list_key(owner, name)?;
            let mut value = elements_of(&owner.effective(image, list, configs));
            if change.config_operation == SUBTRACT {
                let removed = BTreeSet::from_iter(elements_of(elements));
                value.retain(|element| !removed.contains(element));
            } else {
                let mut present = BTreeSet::from_iter(value.clone());
                value.extend(elements_of(elements).into_iter().filter(|element| present.insert(element.clone())));
            }
            configs.insert(name.clone(), value.join(","));
        }
        unknown => return Err(invalid_request(format!("unknown configuration operation {unknown}"))),
    }
    Ok(())
}

/// Replaces a resource's configuration, unless a topic would then break a rule.
fn commit(draft: &mut Draft, owner: Owner<'_>, name: &str, after: Configs, seed: &Seed) -> Result<(), ApiError> {
    let scope = match owner {
        Owner::Topic(_) => Scope::Topic(name),
        Owner::Broker(_) => Scope::All,
        Owner::Rules(_) => {
            draft.totals.clear();
            return push_changes(draft, owner, name, after, seed);
        }
        Owner::MissingTopic | Owner::Group(_) => return push_changes(draft, owner, name, after, seed),
    };
    rules::enforce(draft, scope, |draft| push_changes(draft, owner, name, after, seed))
}

/// Validates the changed keys and adds their records to the draft.
fn push_changes(
    draft: &mut Draft,
    owner: Owner<'_>,
    name: &str,
    mut after: Configs,
    seed: &Seed,
) -> Result<(), ApiError> {
    if matches!(owner, Owner::Group(_)) && !after.contains_key(DEAD_LETTER_TOPIC) {
        after.remove(Configurer::KEY);
    }
    if let Owner::MissingTopic = owner {
        check_topic_name(name)?;
    }

    let before = owner.current(draft.image());
    let changed: Configs = after
        .iter()
        .filter(|(key, value)| before.get(*key) != Some(value))
        .map(|(k, v)| (k.clone(), v.clone()))
        .collect();
    owner.check(draft.image(), &changed, &after)?;
    if let Owner::Topic(_) | Owner::MissingTopic = owner {
        super::remote::check_configs(draft.image(), name, &after)?;
    }
    if let Owner::Topic(id) = owner {
        audit_topic::check_configs(name, &before, &after)?;
        schemas_topic::check_configs(draft.image(), name, &before, &after)?;
        let topic = draft.image().topic_by_id(id).expect("it was found by its name");
        if let Some(key) = keys::next_key(draft.image(), topic, &after, seed)? {
            draft.push(key);
        }
    }

    let missing = || ApiError::new(ErrorCode::UnknownTopicOrPartition, format!("topic {name} does not exist"));
    let owner = owner.in_record().ok_or_else(missing)?;
    let removed = before.keys().filter(|key| !after.contains_key(*key)).map(|key| (key.clone(), None));
    let set = changed.into_iter().map(|(key, value)| (key, Some(value)));
    let unchanged = draft.image().clone();
    let only = if let ConfigOwner::Topic(id) = &owner { Some(TopicId::from(*id)) } else { None };

    let mut is_about_leaders = false;
    let mut is_about_flush = false;
    for (key, value) in removed.chain(set) {
        is_about_leaders |= LEADER_KEYS.contains(&key.as_str());
        is_about_flush |= FLUSH_KEYS.contains(&key.as_str());
        draft.push(Record::Config(ConfigRecord { owner: Some(owner.clone()), key, value }));
    }

    if is_about_leaders && !planted::is(Bug::MinimumSettledLater) {
        // This must be in the same decision: a leader must not use a new minimum with an ELR that stems from the old
        // one.
        transition_within(draft, only, |_, _| true, |_, transition| transition);
    }

    // Records that were acknowledged under `flush=page-cache` can still be lost until the ISR has fsynced them.
    if is_about_flush {
        let was_cached = |id| unchanged.topic_by_id(id).is_some_and(|topic| topic.config.flush == Flush::PageCache);
        let is_synced_now = |topic: &Topic| was_cached(topic.id) && topic.config.flush == Flush::Sync;
        let is_concerned = |topic: &Topic, partition: &Partition| is_synced_now(topic) && partition.replicas.len() > 1;
        transition_within(draft, only, is_concerned, |_, transition| transition.cached());
    }
    Ok(())
}

impl Owner<'_> {
    fn current(self, image: &Image) -> Configs {
        match self {
            Self::Topic(id) => image.topic_by_id(id).map(|topic| Configs::clone(&topic.configs)).unwrap_or_default(),
            Self::MissingTopic => Configs::new(),
            Self::Broker(id) => Configs::clone(&image.dynamic_configs(id)),
            Self::Group(id) => Configs::clone(&image.group_configs(id)),
            Self::Rules(prefix) => image.rules().configs(prefix),
        }
    }

    /// The effective value of `key`, given the resource's overrides `configs`.
    fn effective(self, image: &Image, key: &'static Key, configs: &Configs) -> String {
        image
            .with_layers(|layers| match (self, configs.get(key.name)) {
                (_, Some(value)) => Some(value.clone()),
                (Self::Topic(_) | Self::MissingTopic, None) => {
                    describe::shown(key, &layers.topic_settings(configs, key))
                }
                (Self::Broker(_), None) => describe::shown(key, &layers.broker_settings(key)),
                (Self::Group(_), None) => describe::shown(key, &layers.group_settings(configs, key)),
                (Self::Rules(_), None) => None,
            })
            .unwrap_or_default()
    }

    fn check(self, image: &Image, changed: &Configs, after: &Configs) -> Result<(), ApiError> {
        match self {
            Self::Topic(_) | Self::MissingTopic => {
                changed.iter().try_for_each(|(name, value)| check_topic_value(name, value))?;
                check_topic_configs(after, image.topic_defaults())?;
            }
            Self::Broker(_) => {
                for (name, value) in changed {
                    let is_read_only = key_of(name).is_some_and(|key| key.is_read_only);
                    if is_read_only {
                        return Err(invalid_request(format!(
                            "{name} cannot be updated dynamically; it is read at startup"
                        )));
                    }
                    check_broker_value(name, value).map_err(|refusal| match refusal {
                        Refusal::InvalidValue { .. } => invalid_request(refusal.to_string()),
                        refusal => refusal.into(),
                    })?;
                }
            }
            Self::Group(_) => image.with_layers(|layers| {
                for (name, value) in changed {
                    // The broker that forwards the request has set it, and rejects a client's.
                    if name != Configurer::KEY {
                        check_group_value(name, value, layers)?;
                    }
                }
                check_group_configs(after, layers)
            })?,
            Self::Rules(prefix) => {
                for (name, value) in changed {
                    Key::parse_in(RULE_KEYS, name, value)?;
                }
                let added = after.len().saturating_sub(image.rules().configs(prefix).len());
                check_limit("rules for topics", image.rules().iter().count(), added, TOPIC_RULES_MAX)?;
            }
        }
        Ok(())
    }

    fn in_record(self) -> Option<ConfigOwner> {
        match self {
            Self::Topic(id) => Some(ConfigOwner::Topic(id.into())),
            Self::MissingTopic => None,
            Self::Broker(Some(id)) => Some(ConfigOwner::Broker(id.0)),
            Self::Broker(None) => Some(ConfigOwner::AllBrokers(true)),
            Self::Group(id) => Some(ConfigOwner::Group(id.to_owned())),
            Self::Rules(prefix) => Some(ConfigOwner::Rules(prefix.to_owned())),
        }
    }
}

fn find_owner<'a>(image: &Image, resource_type: i8, name: &'a str) -> Result<Owner<'a>, ApiError> {
    match (resource_type, name) {
        (TOPIC_RESOURCE, "") => Err(invalid_request("a topic resource must have a name")),
        (TOPIC_RESOURCE, name) => match image.topic(name) {
            Some(topic) => Ok(Owner::Topic(topic.id)),
            None => Ok(Owner::MissingTopic),
        },
        (BROKER_RESOURCE, "") => Ok(Owner::Broker(None)),
        (BROKER_RESOURCE, id) => {
            let id =
                id.parse().map(BrokerId).map_err(|_| invalid_request(format!("{id:?} is not a valid broker id")))?;
            match image.broker(id) {
                Some(_) => Ok(Owner::Broker(Some(id))),
                None => Err(invalid_request(format!("broker {id} is not registered"))),
            }
        }
        (GROUP_RESOURCE, "") => Err(invalid_request("a group resource must have a group id")),
        (GROUP_RESOURCE, id) => Ok(Owner::Group(id)),
        (RULES_RESOURCE, _) if !is_upgrade_complete(image) => {
            Err(ApiError::new(ErrorCode::UnsupportedVersion, "rules for topics need this version on all nodes"))
        }
        (RULES_RESOURCE, "" | "." | "..") => Ok(Owner::Rules(name)),
        (RULES_RESOURCE, prefix) => check_topic_name(prefix).map(|()| Owner::Rules(prefix)),
        (other, _) => Err(invalid_request(format!("resource type {other} is not supported"))),
    }
}

fn list_key(owner: Owner<'_>, name: &str) -> Result<&'static Key, ApiError> {
    let key = match owner {
        Owner::Topic(_) | Owner::MissingTopic => topic_key(name),
        Owner::Broker(_) => key_of(name),
        Owner::Group(_) => group_key(name),
        Owner::Rules(_) => rule_key(name),
    };
    key.filter(|key| key.ty.in_kafka() == KafkaType::List).ok_or_else(|| {
        ApiError::new(ErrorCode::InvalidConfig, format!("{name} is not a list, so APPEND and SUBTRACT do not apply"))
    })
}

fn elements_of(list: &str) -> Vec<String> {
    list.split(',').map(str::trim).filter(|element| !element.is_empty()).map(str::to_owned).collect()
}

fn check_unique_keys<'a>(keys: impl Iterator<Item = &'a str>) -> Result<(), ApiError> {
    let mut seen = BTreeSet::new();
    for key in keys {
        if !seen.insert(key) {
            return Err(invalid_request(format!("the request names {key} twice")));
        }
    }
    Ok(())
}

fn required<'a>(name: &str, value: Option<&'a String>) -> Result<&'a str, ApiError> {
    value.map(String::as_str).ok_or_else(|| invalid_request(format!("{name} has no value")))
}

fn resource_twice() -> ApiError {
    invalid_request("the request names the resource twice")
}

fn invalid_request(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

fn replace_outcome(resource: &AlterConfigsResource, error: Option<&ApiError>) -> AlterConfigsResourceResponse {
    AlterConfigsResourceResponse {
        error_code: error.map_or(0, |error| error.code.code()),
        error_message: error.map(|error| error.message.clone()),
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.clone(),
    }
}

fn incremental_outcome(
    resource: &incremental::AlterConfigsResource,
    error: Option<&ApiError>,
) -> incremental::AlterConfigsResourceResponse {
    incremental::AlterConfigsResourceResponse {
        error_code: error.map_or(0, |error| error.code.code()),
        error_message: error.map(|error| error.message.clone()),
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.clone(),
    }
}
