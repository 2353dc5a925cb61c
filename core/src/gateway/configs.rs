//! DescribeConfigs: every key of a topic, group or broker with its value, its type, where the value is from, and what
//! it does.
//!
//! Sources: KIP-133, KIP-226 (synonyms), KIP-569 (types and documentation).

use highwater_security::acl::Operation;
use highwater_wire::ErrorCode;
use highwater_wire::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResponse,
    DescribeConfigsResult,
};

use super::authorization::{BROKER_CONFIGS, GROUP_CONFIGS, TOPIC_CONFIGS};
use super::call::Context;
use crate::config::describe::{Detail, all_brokers_rows, broker_rows, group_rows, topic_rows};
use crate::controller::check_topic_name;

/// Handles DescribeConfigs.
pub(super) fn describe(context: &Context<'_>, request: &DescribeConfigsRequest) -> DescribeConfigsResponse {
    let describe = |resource: &DescribeConfigsResource| {
        let detail = Detail {
            keys: resource.configuration_keys.as_deref().filter(|keys| !keys.is_empty()),
            synonyms: request.include_synonyms,
            documentation: request.include_documentation,
        };
        let (code, error_message, configs) = match rows(context, resource, detail) {
            Ok(rows) => (ErrorCode::None, None, rows),
            Err((code, message)) => (code, Some(message), Vec::new()),
        };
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

fn rows(
    context: &Context<'_>,
    resource: &DescribeConfigsResource,
    detail: Detail<'_>,
) -> Result<Vec<DescribeConfigsResourceResult>, (ErrorCode, String)> {
    let (image, name) = (context.image, resource.resource_name.as_str());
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
