//! Looks up offsets by timestamp at the partitions' leaders.

use std::collections::BTreeMap;

use highwater_base::ids::BrokerId;
use highwater_client::Session;
use highwater_client_machine::{Isolation, Target};
use highwater_metadata::lag::RECORDS_END;
use highwater_wire::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use highwater_wire::metadata::MetadataResponsePartition;

use crate::error::CliError;

/// The timestamp that stands for the first offset that can be read.
pub const EARLIEST: i64 = -2;
/// The timestamp that stands for the offset after the last record that can be read.
pub const LATEST: i64 = -1;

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
    let isolation_level = i8::from(isolation == Isolation::ReadCommitted);
    let mut leaders: BTreeMap<i32, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for partition in partitions.iter().filter(|partition| partition.leader_id >= 0) {
        let asked =
            ListOffsetsPartition { partition_index: partition.partition_index, timestamp, ..Default::default() };
        leaders.entry(partition.leader_id).or_default().push(asked);
    }
    let mut found = BTreeMap::new();
    for (leader, partitions) in leaders {
        let topics = vec![ListOffsetsTopic { name: topic.to_owned(), partitions }];
        let request = ListOffsetsRequest { replica_id: -1, isolation_level, topics, ..Default::default() };
        let response = session.call(Target::Broker(BrokerId(leader)), request).await?;
        let rows = response.topics.iter().flat_map(|topic| &topic.partitions);
        let rows = rows.filter(|row| timestamp != RECORDS_END || row.timestamp == RECORDS_END);
        found.extend(rows.filter(|row| row.error_code == 0).map(|row| (row.partition_index, row.offset)));
    }
    Ok(found)
}
