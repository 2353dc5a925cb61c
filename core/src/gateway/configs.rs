//! DescribeConfigs: every key of a topic, group or broker with its value, its type, where the value is from, and what
//! it does. ListConfigResources: the resources that have keys.
//!
//! Sources: KIP-133, KIP-226 (synonyms), KIP-569 (types and documentation), KIP-1142 (listing).

use highwater_security::acl::{Operation, Resource};
use highwater_wire::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResponse,
    DescribeConfigsResult, DescribeConfigsSynonym,
};
use highwater_wire::list_config_resources::ConfigResource;
use highwater_wire::{ErrorCode, ListConfigResourcesRequest, ListConfigResourcesResponse};

use super::authorization::{BROKER_CONFIGS, GROUP_CONFIGS, TOPIC_CONFIGS};
use super::call::Context;
use crate::config::describe::{Detail, all_brokers_rows, broker_rows, group_rows, topic_rows};
use crate::controller::check_topic_name;

/// The types of Kafka's loggers and telemetry subscriptions, of which Highwater has none.
const ABSENT_TYPES: [i8; 2] = [8, 16];

/// The memory for the keys in one response, as a multiple of the largest expanded request.
const RESPONSE_FACTOR: usize = 3;

/// Handles ListConfigResources.
pub(super) fn list(context: &mut Context<'_>, request: &ListConfigResourcesRequest) -> ListConfigResourcesResponse {
    let failure = |error: ErrorCode| ListConfigResourcesResponse { error_code: error.code(), ..Default::default() };
    if let Err(error) = context.require(Operation::DescribeConfigs, Resource::CLUSTER) {
        return failure(error);
    }
    let is_known = |kind| [TOPIC_CONFIGS, BROKER_CONFIGS, GROUP_CONFIGS].contains(kind) || ABSENT_TYPES.contains(kind);
    if !request.resource_types.iter().all(is_known) {
        return failure(ErrorCode::UnsupportedVersion);
    }

    let wanted: std::collections::BTreeSet<i8> = request.resource_types.iter().copied().collect();
    let groups = context.image.configured_groups().map(|group| (GROUP_CONFIGS, group.to_owned()));
    let brokers = context.image.brokers().map(|broker| (BROKER_CONFIGS, broker.id.to_string()));
    let topics = context.image.topics().map(|topic| (TOPIC_CONFIGS, topic.name.to_string()));
    let config_resources = groups
        .chain(brokers)
        .chain(topics)
        .filter(|(kind, _)| context.version > 0 && (wanted.is_empty() || wanted.contains(kind)))
        .map(|(resource_type, resource_name)| ConfigResource { resource_name, resource_type })
        .collect();
    ListConfigResourcesResponse { config_resources, ..Default::default() }
}

/// Handles DescribeConfigs. Every name is a group with all its defaults, so only a budget bounds the response.
pub(super) fn describe(context: &mut Context<'_>, request: &DescribeConfigsRequest) -> DescribeConfigsResponse {
    let mut bytes_left = context.config.request_expanded_bytes_max * RESPONSE_FACTOR;
    let describe = |resource: &DescribeConfigsResource| {
        let detail = Detail {
            keys: resource.configuration_keys.as_deref().filter(|keys| !keys.is_empty()),
            synonyms: request.include_synonyms,
            documentation: request.include_documentation,
        };
        let rows = match bytes_left {
            0 => Err((ErrorCode::InvalidRequest, "the response is full; describe fewer resources at once".to_owned())),
            _ => rows(context, resource, detail),
        };
        let (code, error_message, mut configs) = match rows {
            Ok(rows) => (ErrorCode::None, None, rows),
            Err((code, message)) => (code, Some(message), Vec::new()),
        };
        configs.shrink_to_fit();
        bytes_left = bytes_left.saturating_sub(configs.iter().map(memory_of).sum());

        DescribeConfigsResult {
            error_code: code.code(),
            error_message,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            configs,
        }
    };

    DescribeConfigsResponse { results: request.resources.iter().map(describe).collect(), ..Default::default() }
}

/// The memory of a key in the response. Its texts count twice, since they are also encoded.
fn memory_of(row: &DescribeConfigsResourceResult) -> usize {
    let len = |text: &Option<String>| text.as_ref().map_or(0, String::len);
    let synonyms: usize = row.synonyms.iter().map(|synonym| synonym.name.len() + len(&synonym.value)).sum();
    let texts = row.name.len() + len(&row.value) + len(&row.documentation) + synonyms;
    size_of_val(row) + row.synonyms.capacity() * size_of::<DescribeConfigsSynonym>() + 2 * texts
}

fn rows(
    context: &mut Context<'_>,
    resource: &DescribeConfigsResource,
    detail: Detail<'_>,
) -> Result<Vec<DescribeConfigsResourceResult>, (ErrorCode, String)> {
    let image = context.image;
    let name = resource.resource_name.as_str();
    let allowed = context.require_for_configs(Operation::DescribeConfigs, resource.resource_type, name);
    allowed.map_err(|code| (code, code.description().to_owned()))?;

    match resource.resource_type {
        TOPIC_CONFIGS => {
            check_topic_name(name).map_err(|error| (error.code, error.message))?;
            let topic = image
                .topic(name)
                .ok_or_else(|| (ErrorCode::UnknownTopicOrPartition, format!("topic {name:?} does not exist")))?;
            Ok(image.with_layers(|layers| topic_rows(&topic.configs, topic.isr_min(), layers, detail)))
        }
        BROKER_CONFIGS if name.is_empty() => Ok(all_brokers_rows(&image.dynamic_configs(None), detail)),
        BROKER_CONFIGS if name.parse() == Ok(context.config.node_id.0) => {
            Ok(image.with_layers(|layers| broker_rows(layers, detail)))
        }
        BROKER_CONFIGS => {
            let here = context.config.node_id;
            Err((ErrorCode::InvalidRequest, format!("this is broker {here}; it cannot describe broker {name:?}")))
        }
        GROUP_CONFIGS if name.is_empty() => {
            Err((ErrorCode::InvalidRequest, "describing a group's configuration requires a group id".to_owned()))
        }
        GROUP_CONFIGS => Ok(image.with_layers(|layers| group_rows(&image.group_configs(name), layers, detail))),
        other => Err((ErrorCode::InvalidRequest, format!("resource type {other} has no configuration on this broker"))),
    }
}
