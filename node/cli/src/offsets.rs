//! Looks up offsets by timestamp at the partitions' leaders.

use std::collections::BTreeMap;

use highwater_base::ids::BrokerId;
use highwater_client::Session;
use highwater_client_machine::{Isolation, Target, admin};
use highwater_metadata::lag::RECORDS_END;
use highwater_wire::metadata::MetadataResponsePartition;

use crate::error::CliError;

/// Resolves a timestamp to an offset in each partition whose leader responds without an error.
pub async fn offsets(
    session: &mut Session,
    topic: &str,
    partitions: &[MetadataResponsePartition],
    timestamp: i64,
) -> Result<BTreeMap<i32, i64>, CliError> {
    isolated_offsets(session, topic, partitions, timestamp, Isolation::ReadUncommitted).await
}

/// As [`offsets`], in each of `partitions` and for a reader with this isolation level. Fails if one has no result.
pub async fn required_offsets(
    session: &mut Session,
    topic: &str,
    partitions: &[MetadataResponsePartition],
    timestamp: i64,
    isolation: Isolation,
) -> Result<BTreeMap<i32, i64>, CliError> {
    let found = isolated_offsets(session, topic, partitions, timestamp, isolation).await?;
    match partitions.iter().map(|partition| partition.partition_index).find(|index| !found.contains_key(index)) {
        None => Ok(found),
        Some(index) => Err(CliError::Failed(format!(
            "cannot look up the offsets of {topic}-{index}: its leader is not available; see `highwater cluster health`"
        ))),
    }
}

async fn isolated_offsets(
    session: &mut Session,
    topic: &str,
    partitions: &[MetadataResponsePartition],
    timestamp: i64,
    isolation: Isolation,
) -> Result<BTreeMap<i32, i64>, CliError> {
    let led = partitions.iter().filter(|partition| partition.leader_id >= 0);
    let queries = led.map(|partition| {
        (BrokerId(partition.leader_id), topic, admin::offsets::at(partition.partition_index, timestamp))
    });

    let mut found = BTreeMap::new();
    for (leader, request) in admin::offsets::list_by_leader(queries, isolation) {
        let response = session.call(Target::Broker(leader), request).await?;
        let rows = admin::offsets::rows(&response).map(|(_, row)| row);
        let rows = rows.filter(|row| timestamp != RECORDS_END || row.timestamp == RECORDS_END);
        found.extend(rows.filter(|row| row.error_code == 0).map(|row| (row.partition_index, row.offset)));
    }
    Ok(found)
}
