//! Deletes the records of a topic, and keeps the topic with its id, its configuration and its groups' offsets.

use std::collections::BTreeMap;

use highwater_base::ids::{BrokerId, PartitionIndex};
use highwater_client_machine::admin::error_of;
use highwater_client_machine::admin::partitions::delete_records;
use highwater_client_machine::{Target, TopicPartition};
use highwater_rest::Failure;
use highwater_wire::ErrorCode;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::call::{Call, Outcome, TIMEOUT_MS, ok, only};
use crate::topics;

/// In DeleteRecords, the offset that stands for the high watermark.
const HIGH_WATERMARK: i64 = -1;

#[derive(Deserialize)]
struct Scope {
    /// `None` stands for all.
    partition: Option<i32>,
}

/// Fails if no partition is emptied. Otherwise the response lists those that have failed.
pub(crate) async fn run(call: &Call) -> Outcome {
    let name = call.name()?;
    let topic = topics::narrowed(call, name, call.body::<Scope>()?.partition).await?;

    let mut by_leader: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for partition in &topic.partitions {
        let led = by_leader.entry(BrokerId(partition.leader_id)).or_default();
        led.push(TopicPartition::new(name, PartitionIndex(partition.partition_index)));
    }

    let mut failures = BTreeMap::new();
    for (leader, led) in by_leader {
        match empty_on(call, leader, &led).await {
            Ok(rejected) => failures.extend(rejected),
            Err(failure) => failures.extend(led.iter().map(|partition| (partition.index.0, failure.clone()))),
        }
    }

    let emptied = topic.partitions.len().saturating_sub(failures.len());
    if emptied == 0
        && let Some((_, failure)) = failures.pop_first()
    {
        return Err(failure);
    }
    let failures = failures.iter().map(|(index, failure)| json!({"partition": index, "message": failure.message}));
    ok(&json!({"emptied": emptied, "failures": failures.collect::<Value>()}))
}

/// Returns the partitions that their leader has rejected.
async fn empty_on(call: &Call, leader: BrokerId, led: &[TopicPartition]) -> Result<Vec<(i32, Failure)>, Failure> {
    if leader.0 < 0 {
        return Err(Failure::new(503, "The partition has no leader."));
    }
    let request = delete_records(led.iter().map(|partition| (partition, HIGH_WATERMARK)), TIMEOUT_MS);
    let response = call.session()?.call(Target::Broker(leader), request).await?;

    let rows = only(response.topics)?.partitions;
    Ok(rows.iter().filter_map(|row| Some((row.partition_index, failure_of(error_of(row.error_code)?)))).collect())
}

fn failure_of(code: ErrorCode) -> Failure {
    if code == ErrorCode::PolicyViolation {
        return Failure::new(409, "A compacted topic can be emptied only while its cleanup.policy includes delete.");
    }
    Failure::of_kafka(code, None)
}
