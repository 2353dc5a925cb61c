//! Authorizes the settings of dead letters. The broker writes those itself, within the permissions of a [`Configurer`].

use std::collections::BTreeMap;

use highwater_security::acl::{Operation, Resource};
use highwater_wire::{ErrorCode, alter_configs, incremental_alter_configs};

use crate::config::{Configurer, DEAD_LETTER_COPY, DEAD_LETTER_TOPIC};
use crate::controller::ApiError;
use crate::gateway::authorization::GROUP_CONFIGS;
use crate::gateway::call::Context;
use crate::metadata::Image;

/// The code of IncrementalAlterConfigs' operation.
const SET: i8 = 0;

/// The groups that `cluster health` names.
const WARNINGS_MAX: usize = 10;

/// Authorizes a resource of AlterConfigs, and adds its configurer.
pub(in crate::gateway) fn sign_replacement(
    context: &mut Context<'_>,
    resource: &mut alter_configs::AlterConfigsResource,
) -> Result<(), ApiError> {
    if resource.resource_type == GROUP_CONFIGS {
        let set: Vec<_> = resource.configs.iter().map(|config| (&*config.name, config.value.as_deref())).collect();
        if let value @ Some(_) = configurer(context, &resource.resource_name, &set)? {
            resource.configs.push(alter_configs::AlterableConfig { name: Configurer::KEY.to_owned(), value });
        }
    }
    Ok(())
}

/// Authorizes a resource of IncrementalAlterConfigs, and adds its configurer.
pub(in crate::gateway) fn sign_change(
    context: &mut Context<'_>,
    resource: &mut incremental_alter_configs::AlterConfigsResource,
) -> Result<(), ApiError> {
    if resource.resource_type == GROUP_CONFIGS {
        let changes = resource.configs.iter();
        let set: Vec<_> = changes
            .map(|config| (&*config.name, config.value.as_deref().filter(|_| config.config_operation == SET)))
            .collect();
        if let value @ Some(_) = configurer(context, &resource.resource_name, &set)? {
            let name = Configurer::KEY.to_owned();
            resource.configs.push(incremental_alter_configs::AlterableConfig { name, config_operation: SET, value });
        }
    }
    Ok(())
}

/// The entry to store with these `changes` of a group, if they concern its dead letters.
fn configurer(
    context: &mut Context<'_>,
    group: &str,
    changes: &[(&str, Option<&str>)],
) -> Result<Option<String>, ApiError> {
    let change_of = |key| changes.iter().find(|(name, _)| *name == key).map(|(_, value)| *value);
    if change_of(Configurer::KEY).is_some() {
        return Err(ApiError::new(ErrorCode::InvalidConfig, format!("only brokers set {}", Configurer::KEY)));
    }
    let is_concerned = [DEAD_LETTER_TOPIC, DEAD_LETTER_COPY].into_iter().any(|key| change_of(key).flatten().is_some());
    if !is_concerned || context.image.authorizer().is_none() {
        return Ok(None);
    }

    let current = context.image.share_config(group).dead_letter_topic.as_deref();
    if let Some(topic) = change_of(DEAD_LETTER_TOPIC).unwrap_or(current).map(str::trim).filter(|name| !name.is_empty())
    {
        let rejected = |code, reason: &str| ApiError::new(code, format!("dead-letter topic {topic}: {reason}"));
        let permitted = context.require(Operation::Write, Resource::topic(topic));
        permitted.map_err(|code| rejected(code, "whoever configures it needs Write on it"))?;
        let named = context.image.share_settings().check_prefix(topic, true);
        named.map_err(|reason| rejected(ErrorCode::InvalidConfig, &reason))?;
    }

    let configurer = Configurer { principal: context.caller.principal().clone(), host: context.caller.peer };
    Ok(Some(configurer.to_string()))
}

/// What `cluster health` says about dead letters. `problems` has the groups whose letters wait on this broker.
pub(in crate::gateway) fn warnings(context: &Context<'_>, mut problems: BTreeMap<String, String>) -> Vec<String> {
    let image = context.image;
    if image.authorizer().is_some() && context.reports_for_cluster() {
        let of_settings =
            image.configured_groups().filter_map(|group| Some((group.to_owned(), problem_of(image, group)?)));
        problems.extend(of_settings.take(WARNINGS_MAX));
    }

    let warning = |(group, problem): (&String, &String)| match context.may(Operation::Describe, Resource::group(group))
    {
        true => format!("dead letters of group {group}: {problem}"),
        false => "the dead letters of a group that you may not describe need attention".to_owned(),
    };
    problems.iter().map(warning).take(WARNINGS_MAX).collect()
}

/// Why a group's dead letters bypass the ACLs, or will be blocked by them.
fn problem_of(image: &Image, group: &str) -> Option<String> {
    let topic = image.share_config(group).dead_letter_topic.as_ref()?;
    match Configurer::of(&image.group_configs(group)) {
        Some(configurer) => configurer.require(image, Operation::Write, topic).err(),
        None => Some(format!(
            "no ACL applies to their topic {topic} until the group's own user sets {DEAD_LETTER_TOPIC} again"
        )),
    }
}
