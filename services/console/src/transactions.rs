//! Open transactions, and the partitions in which they hold `read_committed` consumers back.

use std::collections::BTreeMap;

use highwater_base::ids::BrokerId;
use highwater_client_machine::admin::offsets::LATEST;
use highwater_client_machine::admin::topics::name_of;
use highwater_client_machine::admin::{coordinators, error_of, transactions};
use highwater_client_machine::{Isolation, Target};
use highwater_rest::{Failure, Lease};
use highwater_wire::ErrorCode;
use highwater_wire::metadata::{MetadataResponsePartition, MetadataResponseTopic};
use serde_json::{Value, json};

use crate::call::{Call, Outcome, ok};
use crate::{offsets, topics};

/// The states in which a transaction has not written all its markers.
const OPEN: [&str; 4] = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"];
/// The most transactions of one coordinator, and the most partitions, that are described.
const LISTED_MAX: usize = 500;

pub(crate) async fn list(call: &Call) -> Outcome {
    // Partitions are read before transactions, so a transaction that holds one back is listed unless it has ended.
    let (held, has_all_partitions) = held_back(call, &topics::all(call).await?).await?;

    let request = transactions::list(OPEN.map(String::from).into(), Vec::new());
    // `silent` has the ids of the brokers that have not responded, whose transactions are missing from the list.
    let (responses, silent) = call.send_to_all(request).await?;
    let mut has_all_coordinators =
        coordinators::check_coverage(responses.iter().map(|(_, list)| &list.coverage)).is_ok();

    let mut lengths = responses.iter().map(|(_, list)| list.transaction_states.len());
    let is_truncated = held.len() >= LISTED_MAX || lengths.any(|length| length > LISTED_MAX);

    let mut open = Vec::new();
    for (broker, listed) in responses {
        Failure::check(listed.error_code, None)?;
        let ids =
            listed.transaction_states.into_iter().take(LISTED_MAX).map(|transaction| transaction.transactional_id);
        let request = transactions::describe(ids);
        let described = call.session()?.call(Target::Broker(BrokerId(broker)), request).await?.transaction_states;
        // A coordinator may have moved between the two requests.
        let has_moved = |code| error_of(code).is_some_and(ErrorCode::retriable);
        has_all_coordinators &= !described.iter().any(|transaction| has_moved(transaction.error_code));
        open.extend(
            described
                .into_iter()
                .filter(|transaction| transaction.error_code == 0 && OPEN.contains(&&*transaction.transaction_state)),
        );
    }

    let open = open.iter().map(|transaction| {
        let topics: BTreeMap<_, _> = transaction.topics.iter().map(|topic| (&topic.topic, &topic.partitions)).collect();
        json!({
            "id": transaction.transactional_id,
            "state": transaction.transaction_state,
            "producer_id": transaction.producer_id,
            "since": transaction.transaction_start_time_ms,
            "timeout_ms": transaction.transaction_timeout_ms,
            "topics": topics,
        })
    });
    ok(&json!({
        "open": open.collect::<Value>(),
        "held_back": held,
        "now": call.host().now().wall.0,
        "silent": silent,
        "is_incomplete": !(has_all_coordinators && has_all_partitions),
        "is_truncated": is_truncated,
    }))
}

/// The partitions whose last stable offset is below their high watermark. `producer_id` is null if the caller lacks
/// the Read permission on the topic, which `DescribeProducers` needs. Also returns whether every partition was checked.
async fn held_back(call: &Call, topics: &[MetadataResponseTopic]) -> Result<(Vec<Value>, bool), Failure> {
    // The end is read first, or every partition that is written to meanwhile would seem held back.
    let ends = offsets::list(call, topics, LATEST, Isolation::ReadUncommitted).await?;
    let stable = offsets::list(call, topics, LATEST, Isolation::ReadCommitted).await?;
    let partitions: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
    let has_all_partitions = ends.len() == partitions && stable.len() == partitions;

    let mut session = call.session()?;
    let mut rows = Vec::new();
    for topic in topics {
        let name = name_of(topic);
        for partition in &topic.partitions {
            let key = (name.to_owned(), partition.partition_index);
            let Some(stable) = stable.get(&key) else { continue };
            let Some(end) = ends.get(&key).filter(|&end| stable < end) else { continue };

            let producer_id = oldest_open_producer(&mut session, name, partition).await?;
            rows.push(json!({
                "topic": name,
                "partition": partition.partition_index,
                "stable": stable,
                "end": end,
                "producer_id": producer_id,
            }));
            if rows.len() == LISTED_MAX {
                return Ok((rows, has_all_partitions));
            }
        }
    }
    Ok((rows, has_all_partitions))
}

/// The id of the producer whose open transaction begins first in a partition.
async fn oldest_open_producer(
    session: &mut Lease,
    topic: &str,
    partition: &MetadataResponsePartition,
) -> Result<Option<i64>, Failure> {
    let request = transactions::describe_producers(topic, vec![partition.partition_index]);
    let response = session.call(Target::Broker(BrokerId(partition.leader_id)), request).await?;

    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let oldest = partitions
        .flat_map(|partition| &partition.active_producers)
        .filter(|producer| producer.current_txn_start_offset >= 0)
        .min_by_key(|producer| producer.current_txn_start_offset);
    Ok(oldest.map(|producer| producer.producer_id))
}
