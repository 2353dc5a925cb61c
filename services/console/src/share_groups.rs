//! The offsets and the settings of share groups.

use highwater_client_machine::Isolation;
use highwater_client_machine::admin::configs::Resource;
use highwater_client_machine::admin::offsets::{EARLIEST, LATEST};
use highwater_client_machine::admin::share_groups::{self, Backlog};
use highwater_client_machine::admin::{self, error_of};
use highwater_metadata::{OFFSETS_TOPIC, features};
use highwater_rest::Failure;
use highwater_wire::ErrorCode;
use highwater_wire::describe_share_group_offsets::DescribeShareGroupOffsetsResponseGroup;
use highwater_wire::metadata::MetadataResponseTopic;
use highwater_wire::share_group_describe::DescribedGroup;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::call::{Call, Outcome, ok, only};
use crate::groups::locate;
use crate::offsets::{self, Offsets};
use crate::{configs, topics};

#[derive(Deserialize)]
struct ConfigChange {
    key: String,
    /// `None` restores the default.
    value: Option<String>,
}

/// Where a group's dead letters go.
#[derive(Serialize)]
pub(crate) struct DeadLetterTopic {
    name: String,
    /// Why it takes no letters, as far as the caller may know.
    obstacle: Option<&'static str>,
    /// The letters of all groups in it, if they can be counted.
    letters: Option<i64>,
}

/// The group with its members and the caller's permissions; `None` unless it is a share group.
pub(crate) async fn find(call: &Call, id: &str) -> Result<Option<DescribedGroup>, Failure> {
    let image = call.host().image();
    if !features::has_share_groups(&image) || image.topic(OFFSETS_TOPIC).is_none() {
        return Ok(None);
    }

    let target = locate(call, id).await?;
    let mut request = share_groups::describe([id]);
    request.include_authorized_operations = true;
    let group = only(call.session()?.call(target, request).await?.groups)?;
    match error_of(group.error_code) {
        None => Ok(Some(group)),
        Some(ErrorCode::GroupIdNotFound | ErrorCode::InvalidGroupId) => Ok(None),
        Some(code) => Err(Failure::of_kafka(code, group.error_message.as_deref())),
    }
}

/// The start offset and the backlog of each partition.
pub(crate) async fn partitions(call: &Call, id: &str) -> Result<Value, Failure> {
    let group = describe_offsets(call, id).await?;
    let mut rows: Vec<_> = share_groups::rows(&group).collect();
    rows.sort_by_key(|(topic, row)| (*topic, row.partition_index));

    let now_ms = call.host().now().wall.0;
    let described = rows.into_iter().map(|(topic, row)| {
        let backlog = Backlog::of(row, now_ms);
        json!({
            "topic": topic,
            "partition": row.partition_index,
            "start": (row.start_offset >= 0).then_some(row.start_offset),
            "lag": backlog.map(|backlog| backlog.lag),
            "retrying": backlog.map(|backlog| backlog.retrying),
            "pending_dead_letters": backlog.map(|backlog| backlog.pending_dead_letters),
            "age_ms": backlog.and_then(|backlog| backlog.age_ms),
        })
    });
    Ok(described.collect())
}

/// The group's dead-letter topic, if it has one. The caller must be permitted to describe the group's configuration.
pub(crate) async fn dead_letter_topic(call: &Call, id: &str) -> Result<Option<DeadLetterTopic>, Failure> {
    let configured = call.host().image().share_config(id).dead_letter_topic.clone();
    let Some(name) = configured.filter(|name| !name.is_empty()) else { return Ok(None) };

    let topics = [only(topics::metadata(call, admin::topics::describe([&name])).await?)?];
    let error = error_of(topics[0].error_code);
    let may_describe = error != Some(ErrorCode::TopicAuthorizationFailed);
    let obstacle = call.host().image().obstacle_to_letters(&name).filter(|_| may_describe);

    let starts = offsets::list(call, &topics, EARLIEST, Isolation::ReadUncommitted).await?;
    let ends = offsets::list(call, &topics, LATEST, Isolation::ReadUncommitted).await?;
    let sizes = topics[0].partitions.iter().map(|partition| {
        let key = (name.clone(), partition.partition_index);
        Some(ends.get(&key)? - starts.get(&key)?)
    });
    let letters = sizes.sum::<Option<i64>>().filter(|_| error.is_none());
    Ok(Some(DeadLetterTopic { name, obstacle, letters }))
}

/// The start offsets, with the metadata of the group's topics that the caller may describe.
pub(crate) async fn start_offsets(call: &Call, id: &str) -> Result<(Offsets, Vec<MetadataResponseTopic>), Failure> {
    let group = describe_offsets(call, id).await?;
    let request = admin::topics::describe_by_id(group.topics.iter().map(|topic| topic.topic_id));
    let mut topics = topics::metadata(call, request).await?;
    topics.retain(|topic| topic.error_code == 0);
    Ok((share_groups::start_offsets(&group), topics))
}

pub(crate) async fn reset(call: &Call, id: &str, start_offsets: &Offsets) -> Outcome {
    let target = locate(call, id).await?;
    let response = call.session()?.call(target, share_groups::alter_offsets(id, start_offsets)).await?;
    match share_groups::alter_error(&response) {
        None => ok(&()),
        Some(ErrorCode::NonEmptyGroup) => Err(offsets::has_members()),
        Some(code) => Err(Failure::of_kafka(code, response.error_message.as_deref())),
    }
}

pub(crate) async fn configs(call: &Call) -> Outcome {
    configs::describe(call, call.proxy.nearest_broker(), Resource::Group(call.name()?)).await
}

pub(crate) async fn set_config(call: &Call) -> Outcome {
    let ConfigChange { key, value } = call.body()?;
    let request = admin::configs::alter(vec![Resource::Group(call.name()?).alteration([(&*key, value)])]);
    let result = only(call.send(request).await?.responses)?;
    Failure::check(result.error_code, result.error_message.as_deref())?;
    ok(&())
}

async fn describe_offsets(call: &Call, id: &str) -> Result<DescribeShareGroupOffsetsResponseGroup, Failure> {
    let target = locate(call, id).await?;
    let group = only(call.session()?.call(target, share_groups::describe_offsets([id])).await?.groups)?;
    Failure::check(group.error_code, group.error_message.as_deref())?;
    Ok(group)
}
