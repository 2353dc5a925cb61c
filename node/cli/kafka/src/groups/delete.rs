//! `kafka-consumer-groups --delete` and `--delete-offsets`.

use std::collections::BTreeMap;

use highwater_base::ids::PartitionIndex;
use highwater_client_machine::{TopicPartition, admin};
use highwater_program::terminal::sanitize::one_line;
use highwater_program::terminal::table::print_line;
use highwater_wire::ErrorCode;

use super::columns::{Columns, or_dash};
use super::{announce, connect, partitions_of, scopes, selected_groups};
use crate::cluster::Cluster;
use crate::error::{Result, ToolError, check, single, usage};
use crate::flags::Arguments;

pub async fn groups(arguments: &Arguments) -> Result<()> {
    let mut cluster = connect(arguments).await?;
    let mut deleted = Vec::new();
    let mut failures = Vec::new();
    for group in selected_groups(&mut cluster, arguments).await? {
        let quoted = format!("'{}'", one_line(&group));
        match rejection(delete_group(&mut cluster, &group).await)? {
            None => deleted.push(quoted),
            Some(error) => {
                failures.push(format!("* Group {quoted} could not be deleted due to: {}", error.with_class()))
            }
        }
    }

    let deleted = deleted.join(", ");
    if failures.is_empty() {
        return Ok(print_line(&format!("Deletion of requested consumer groups ({deleted}) was successful."))?);
    }
    announce("Error", "Deletion of some consumer groups failed:");
    print_line(&failures.join("\n"))?;
    if !deleted.is_empty() {
        print_line(&format!("\nThese consumer groups were deleted successfully: {deleted}"))?;
    }
    Ok(())
}

pub async fn offsets(arguments: &Arguments) -> Result<()> {
    let [group] = arguments.values("group")[..] else { return Err(usage("--delete-offsets needs one --group")) };
    let scopes = scopes(arguments)?;
    let mut cluster = connect(arguments).await?;
    let topics = cluster.topics().await?;

    let mut errors = BTreeMap::new();
    for scope in scopes {
        let Some(partitions) = partitions_of(&scope, &topics) else {
            errors.insert((scope.topic, None), Some(ToolError::of(ErrorCode::UnknownTopicOrPartition)));
            continue;
        };
        for (topic, index) in partitions {
            let outcome = delete_offset(&mut cluster, group, &TopicPartition::new(&topic, PartitionIndex(index))).await;
            errors.insert((topic, Some(index)), rejection(outcome)?);
        }
    }

    // Kafka's summary disregards the topics that do not exist.
    match errors.iter().find_map(|((_, index), error)| index.and(error.as_ref())) {
        None => print_line(&format!("Request succeeded for deleting offsets from group {group}."))?,
        Some(ToolError::Rejected(
            ErrorCode::GroupSubscribedToTopic
            | ErrorCode::TopicAuthorizationFailed
            | ErrorCode::UnknownTopicOrPartition,
            _,
        )) => announce("Error", "Encountered some partition-level error, see the follow-up details."),
        Some(error) => announce("Error", &error.to_string()),
    }

    let rows = Vec::from_iter(errors);
    let mut table = Columns::new(&rows);
    table.fitted("TOPIC", 15, |((topic, _), _)| topic.clone());
    table.fixed("PARTITION", 10, |((_, index), _)| or_dash(*index));
    table.fixed("STATUS", 15, |(_, error)| {
        error.as_ref().map_or("Successful".to_owned(), |error| format!("Error: {}", error.with_class()))
    });
    table.print_after_blank_line()
}

async fn delete_group(cluster: &mut Cluster, group: &str) -> Result<()> {
    let request = admin::groups::delete(group);
    let response = cluster.call_coordinator(group, request, |done| Some(done.results.first()?.error_code)).await?;
    check(single(response.results)?.error_code, &None)
}

async fn delete_offset(cluster: &mut Cluster, group: &str, partition: &TopicPartition) -> Result<()> {
    let request = admin::group_offsets::delete(group, partition);
    let response = cluster.call_coordinator(group, request, |done| Some(done.error_code)).await?;
    check(response.error_code, &None)?;
    check(single(single(response.topics)?.partitions)?.error_code, &None)
}

/// Separates a broker's rejection, after which the tool goes on, from other errors.
fn rejection(outcome: Result<()>) -> Result<Option<ToolError>> {
    match outcome {
        Err(error @ ToolError::Rejected(..)) => Ok(Some(error)),
        outcome => outcome.map(|()| None),
    }
}
