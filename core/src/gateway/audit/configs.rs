//! The changes of configurations.

use highwater_wire::describe_topic_rules::RESOURCE_TYPE as RULES;
use highwater_wire::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};

use super::changes::{Changes, Codes};
use super::groups::GROUP;
use super::topics::TOPIC;
use crate::config::{Key, group_key, key_of, rule_key, topic_key};
use crate::event::AccessEvent;
use crate::gateway::authorization::{GROUP_CONFIGS, TOPIC_CONFIGS};

/// The operations of IncrementalAlterConfigs, by their codes.
const OPERATIONS: [&str; 4] = ["set", "delete", "append", "subtract"];

type FindKey = fn(&str) -> Option<&'static Key>;

pub(super) fn replace(request: &AlterConfigsRequest, response: &AlterConfigsResponse, changes: &mut Changes<'_>) {
    let codes =
        Codes::new(response.responses.iter().map(|row| ((row.resource_type, &row.resource_name), row.error_code)));
    for resource in &request.resources {
        let (kind, find_key) = owner(resource.resource_type);
        let code = codes.of((resource.resource_type, &resource.resource_name));

        changes.add(kind, &resource.resource_name, code, "replace all");
        for config in &resource.configs {
            changes.add(kind, &resource.resource_name, code, setting(find_key, &config.name, config.value.as_deref()));
        }
    }
}

pub(super) fn alter(
    request: &IncrementalAlterConfigsRequest,
    response: &IncrementalAlterConfigsResponse,
    changes: &mut Changes<'_>,
) {
    let codes =
        Codes::new(response.responses.iter().map(|row| ((row.resource_type, &row.resource_name), row.error_code)));
    for resource in &request.resources {
        let (kind, find_key) = owner(resource.resource_type);
        let code = codes.of((resource.resource_type, &resource.resource_name));

        for config in &resource.configs {
            let operation = *OPERATIONS.get(usize::from(config.config_operation.cast_unsigned())).unwrap_or(&"?");
            let value = config.value.as_deref().filter(|_| operation != "delete");
            let setting = setting(find_key, &config.name, value);
            changes.add(kind, &resource.resource_name, code, format_args!("{operation} {setting}"));
        }
    }
}

/// A key with its value. An unknown key or an invalid value may be a misplaced secret, so neither is shown.
pub(super) fn setting(find_key: FindKey, name: &str, value: Option<&str>) -> String {
    let Some(key) = find_key(name) else { return "[unknown key]".to_owned() };
    let name = AccessEvent::shortened(name);
    match value {
        None => name,
        Some(value) if key.is_sensitive() || key.parse(value).is_err() => format!("{name}=[hidden]"),
        Some(value) => format!("{name}={}", AccessEvent::shortened(value.trim())),
    }
}

fn owner(resource_type: i8) -> (&'static str, FindKey) {
    match resource_type {
        TOPIC_CONFIGS => (TOPIC, topic_key),
        GROUP_CONFIGS => (GROUP, group_key),
        RULES => ("TopicRules", rule_key),
        _ => ("Broker", key_of),
    }
}
