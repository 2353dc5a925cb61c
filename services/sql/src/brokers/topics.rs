//! Describes, creates and deletes topics. Creating a topic that exists succeeds, as does deleting one that does not.

use std::collections::BTreeMap;

use highwater_client_machine::admin::configs::Resource;
use highwater_client_machine::{Target, admin};
use highwater_sql_engine::{DEFAULT_RETENTION_MS, NewTopic, Result, TopicInfo};
use highwater_wire::ErrorCode;
use highwater_wire::metadata::MetadataResponseTopic;

use super::Brokers;
use super::session::{Attempt, retry};

const ADMIN_TIMEOUT_MS: i32 = 10_000;

/// Describes one topic if it exists, or with `None` all that have no error.
pub(super) fn describe(brokers: &Brokers, only: Option<&str>) -> Result<BTreeMap<String, TopicInfo>> {
    let about = format!("cannot describe the topic {}", only.unwrap_or_default());
    let topics = retry(&about, || try_describe(brokers, only))?;

    for (name, info) in &topics {
        brokers.session.update_partition_count(name, info.partitions);
    }
    Ok(topics)
}

pub(super) fn id(brokers: &Brokers, name: &str) -> Result<u128> {
    retry(&format!("cannot describe the topic {name}"), || {
        let Some(topic) = brokers.call(Target::Any, admin::topics::describe([name]))?.topics.pop() else {
            return Ok(Attempt::Rejected(ErrorCode::UnknownTopicOrPartition, None));
        };
        Ok(match admin::error_of(topic.error_code) {
            None => Attempt::Done(topic.topic_id.0),
            Some(code) => Attempt::Rejected(code, None),
        })
    })
}

/// A topic's own retention, if that is longer than the brokers' default. Unlimited retention is `i64::MAX`.
pub(super) fn longer_retention_ms(brokers: &Brokers, name: &str) -> Option<i64> {
    let mut request = admin::configs::describe([Resource::Topic(name)], Some(&["retention.ms"]));
    request.include_synonyms = true;
    let config = brokers.call(Target::Any, request).ok()?.results.pop()?.configs.pop()?;
    if config.config_source != Resource::Topic(name).source() {
        return None;
    }

    let own = retention_in_ms(&config.name, config.value.as_deref()?)?;
    let default = config.synonyms.get(1).and_then(|synonym| retention_in_ms(&synonym.name, synonym.value.as_deref()?));
    (own > default.unwrap_or(DEFAULT_RETENTION_MS)).then_some(own)
}

fn retention_in_ms(key: &str, value: &str) -> Option<i64> {
    let unit_ms = match key {
        "log.retention.hours" => 3_600_000,
        "log.retention.minutes" => 60_000,
        _ => 1,
    };
    let count: i64 = value.trim().parse().ok()?;
    Some(if count < 0 { i64::MAX } else { count.saturating_mul(unit_ms) })
}

/// Fails if the brokers would not create the topic.
pub(super) fn validate(brokers: &Brokers, topic: &NewTopic) -> Result<()> {
    retry(&format!("cannot create the topic {}", topic.name), || try_create(brokers, topic, true))
}

/// Creates a topic, and returns when a broker describes it.
pub(super) fn create(brokers: &Brokers, topic: &NewTopic) -> Result<()> {
    retry(&format!("cannot create the topic {}", topic.name), || {
        let attempt = try_create(brokers, topic, false)?;
        if matches!(attempt, Attempt::Done(())) && describe(brokers, Some(&topic.name))?.is_empty() {
            return Ok(Attempt::Rejected(ErrorCode::LeaderNotAvailable, None));
        }
        Ok(attempt)
    })
}

pub(super) fn delete(brokers: &Brokers, name: &str) -> Result<()> {
    retry(&format!("cannot delete the topic {name}"), || {
        let request = admin::topics::delete([name], ADMIN_TIMEOUT_MS);
        let Some(result) = brokers.call(Target::Controller, request)?.responses.pop() else {
            return Ok(Attempt::Done(()));
        };

        Ok(match admin::error_of(result.error_code) {
            None | Some(ErrorCode::UnknownTopicOrPartition) => Attempt::Done(()),
            Some(code) => Attempt::Rejected(code, result.error_message),
        })
    })
}

fn try_describe(brokers: &Brokers, only: Option<&str>) -> Result<Attempt<BTreeMap<String, TopicInfo>>> {
    let request = match only {
        Some(name) => admin::topics::describe([name]),
        None => admin::topics::describe_all(),
    };

    let mut topics = BTreeMap::new();
    for topic in brokers.call(Target::Any, request)?.topics {
        match admin::error_of(topic.error_code) {
            None => topics.extend(named_info(topic)),
            Some(code) if only.is_some() && code != ErrorCode::UnknownTopicOrPartition => {
                return Ok(Attempt::Rejected(code, None));
            }
            Some(_) => {}
        }
    }
    Ok(Attempt::Done(topics))
}

fn named_info(topic: MetadataResponseTopic) -> Option<(String, TopicInfo)> {
    let partitions = topic.partitions.len() as i32;
    let replicas = topic.partitions.first()?.replica_nodes.len() as i32;
    Some((topic.name?, TopicInfo { partitions, replicas }))
}

fn try_create(brokers: &Brokers, topic: &NewTopic, validate_only: bool) -> Result<Attempt<()>> {
    let replicas = topic.replicas.map_or(-1, |count| count.try_into().unwrap_or(i16::MAX));
    let configs = topic.configs.iter().map(|(key, value)| (*key, value.as_str()));
    let topic = admin::topics::new_topic(&topic.name, topic.partitions, replicas, configs);
    let mut request = admin::topics::create(vec![topic], ADMIN_TIMEOUT_MS);
    request.validate_only = validate_only;

    let Some(result) = brokers.call(Target::Controller, request)?.topics.pop() else { return Ok(Attempt::Done(())) };
    Ok(match admin::error_of(result.error_code) {
        None | Some(ErrorCode::TopicAlreadyExists) => Attempt::Done(()),
        Some(code) => Attempt::Rejected(code, result.error_message),
    })
}
