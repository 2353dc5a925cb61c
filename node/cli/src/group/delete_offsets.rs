//! `group delete-offsets`: removes a group's position in some topics.

use highwater_base::ids::PartitionIndex;
use highwater_client::Session;
use highwater_client_machine::{Target, TopicPartition, admin};
use highwater_program::terminal::table::print_line;
use highwater_wire::ErrorCode;
use serde::Serialize;

use super::{committed, find_coordinator, rejected, share};
use crate::error::{CliError, error_of};
use crate::json;
use crate::options::ClientOptions;

#[derive(Serialize)]
struct DeletedRow<'a> {
    group: &'a str,
    topic: &'a str,
}

/// Deletes the offsets topic by topic, and stops at the first error.
pub async fn run(options: &ClientOptions, group: &str, topics: &[String]) -> Result<(), CliError> {
    let mut session = options.session();
    let coordinator = find_coordinator(&mut session, options, group).await?;
    let is_share = share::find(&mut session, options, &coordinator, group).await?.is_some();

    for topic in topics {
        let error = if is_share {
            delete_share_state(&mut session, &coordinator, group, topic).await?
        } else {
            delete_committed(&mut session, options, &coordinator, group, topic).await?
        };
        match error {
            None if options.json => json::print(&DeletedRow { group, topic })?,
            None => print_line(&format!("Deleted the offsets of group {group} in topic {topic}"))?,
            Some(ErrorCode::UnknownTopicOrPartition) => {
                return Err(CliError::NotFound(format!("group {group} has no offsets in topic {topic}")));
            }
            Some(code) => return Err(rejected(&format!("delete the offsets of group {group} in topic {topic}"), code)),
        }
    }
    Ok(())
}

async fn delete_share_state(
    session: &mut Session,
    coordinator: &Target,
    group: &str,
    topic: &str,
) -> Result<Option<ErrorCode>, CliError> {
    let response = session.call(coordinator.clone(), admin::share_groups::delete_offsets(group, [topic])).await?;
    Ok(error_of(response.error_code).or_else(|| response.responses.iter().find_map(|row| error_of(row.error_code))))
}

async fn delete_committed(
    session: &mut Session,
    options: &ClientOptions,
    coordinator: &Target,
    group: &str,
    topic: &str,
) -> Result<Option<ErrorCode>, CliError> {
    let mut offsets = committed(session, options, coordinator, group).await?;
    offsets.retain(|(name, _), _| name == topic);
    if offsets.is_empty() {
        return Ok(Some(ErrorCode::UnknownTopicOrPartition));
    }

    for (_, index) in offsets.into_keys() {
        let request = admin::group_offsets::delete(group, &TopicPartition::new(topic, PartitionIndex(index)));
        let response = session.call(coordinator.clone(), request).await?;
        let mut rows = response.topics.iter().flat_map(|topic| &topic.partitions);
        if let Some(code) = error_of(response.error_code).or_else(|| rows.find_map(|row| error_of(row.error_code))) {
            return Ok(Some(code));
        }
    }
    Ok(None)
}
