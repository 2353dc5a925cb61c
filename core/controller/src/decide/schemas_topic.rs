//! Keeps the topic `_schemas` usable for a schema registry: one partition, compacted, without schema validation, and
//! not deleted by accident.
//!
//! Confluent's registry and Karapace need the same, and may create the topic themselves.

use std::borrow::Cow;

use highwater_metadata::config::{Configs, SCHEMAS_TOPIC, SCHEMAS_TOPIC_CONFIGS};
use highwater_metadata::{Image, Topic};
use highwater_wire::ErrorCode;
use highwater_wire::create_topics::{CreatableTopic, CreatableTopicConfig};

use crate::error::ApiError;

const CLEANUP_POLICY: &str = "cleanup.policy";

/// Gives `_schemas` the registry's defaults instead of the brokers', which covers automatic creation too.
pub(super) fn with_defaults(topic: &CreatableTopic) -> Cow<'_, CreatableTopic> {
    if topic.name != SCHEMAS_TOPIC {
        return Cow::Borrowed(topic);
    }
    let mut topic = topic.clone();
    if topic.num_partitions == -1 && topic.assignments.is_empty() {
        topic.num_partitions = 1;
    }

    // A request with a policy comes from a registry or a migration, which chooses the other settings too.
    if topic.configs.iter().all(|config| config.name != CLEANUP_POLICY) {
        for (name, value) in SCHEMAS_TOPIC_CONFIGS {
            if topic.configs.iter().all(|config| config.name != name) {
                topic.configs.push(CreatableTopicConfig { name: name.into(), value: Some(value.into()) });
            }
        }
    }
    Cow::Owned(topic)
}

/// Checks the number of partitions that a topic is about to have.
pub(super) fn check_partitions(name: &str, count: usize) -> Result<(), ApiError> {
    if name == SCHEMAS_TOPIC && count != 1 {
        return Err(violation("it must have exactly one partition"));
    }
    Ok(())
}

/// Checks a change of a topic's overrides. A setting that is wrong already does not block changes of the others.
pub(super) fn check_configs(image: &Image, name: &str, before: &Configs, after: &Configs) -> Result<(), ApiError> {
    if name != SCHEMAS_TOPIC {
        return Ok(());
    }
    let old = image.topic_defaults().resolve(before);
    let new = image.topic_defaults().resolve(after);

    // An inherited policy would change with the brokers' default.
    let is_compacted = after.contains_key(CLEANUP_POLICY) && new.cleanup_policy.compact && !new.cleanup_policy.delete;
    if !is_compacted && before.get(CLEANUP_POLICY) != after.get(CLEANUP_POLICY) {
        return Err(violation("it must have cleanup.policy=compact"));
    }
    if new.schema_validation.is_some() && old.schema_validation.is_none() {
        return Err(violation("its records cannot pass schema validation"));
    }
    Ok(())
}

/// Checks that a topic may be deleted. No registry uses a `_schemas` with several partitions, so that one may.
pub(super) fn check_deletion(image: &Image, topic: &Topic) -> Result<(), ApiError> {
    let is_registrys = &*topic.name == SCHEMAS_TOPIC && topic.partition_count() == 1;
    if is_registrys && !image.broker_config().http.may_delete_schemas {
        return Err(violation(
            "deleting it would lose every schema and assign their ids again; to reset the registry, start the \
             controllers with schema.topic.delete.enable=true",
        ));
    }
    Ok(())
}

fn violation(consequence: &str) -> ApiError {
    let message = format!("{SCHEMAS_TOPIC} holds the state of the schema registry, so {consequence}");
    ApiError::new(ErrorCode::PolicyViolation, message)
}
