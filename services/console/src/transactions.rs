//! Open transactions, and the partitions in which they hold `read_committed` consumers back.

use std::collections::BTreeMap;

use highwater_base::ids::BrokerId;
use highwater_client_machine::{Isolation, Target};
use highwater_rest::Failure;
use highwater_wire::describe_producers::{DescribeProducersRequest, TopicRequest};
use highwater_wire::metadata::MetadataResponseTopic;
use highwater_wire::{DescribeTransactionsRequest, ListTransactionsRequest};
use serde_json::{Value, json};

use crate::call::{Call, Outcome, ok};
use crate::offsets::{self, LATEST};
use crate::topics::{self, name_of};

/// The states in which a transaction has not written all its markers.
const OPEN: [&str; 4] = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"];
/// The most transactions of one coordinator, and the most partitions, that are described.
const LISTED_MAX: usize = 500;

pub(crate) async fn list(call: &Call) -> Outcome {
    // In this order, a transaction that holds a partition back is listed unless it has ended meanwhile.
    let held = held_back(call, &topics::metadata(call, None).await?).await?;
    let request = ListTransactionsRequest { state_filters: OPEN.map(Into::into).into(), ..Default::default() };
    let (responses, silent) = call.send_to_all(request).await?;
    let mut open = Vec::new();
    for (broker, listed) in responses {
        Failure::check(listed.error_code, None)?;
        let ids = listed.transaction_states.into_iter().take(LISTED_MAX).map(|it| it.transactional_id);
        let request = DescribeTransactionsRequest { transactional_ids: ids.collect() };
        let described = call.session()?.call(Target::Broker(BrokerId(broker)), request).await?.transaction_states;
        open.extend(described.into_iter().filter(|it| it.error_code == 0 && OPEN.contains(&&*it.transaction_state)));
    }
    let open = open.iter().map(|it| {
        json!({
            "id": it.transactional_id, "state": it.transaction_state, "producer_id": it.producer_id,
            "since": it.transaction_start_time_ms, "timeout_ms": it.transaction_timeout_ms,
            "topics": it.topics.iter().map(|it| (&it.topic, &it.partitions)).collect::<BTreeMap<_, _>>(),
        })
    });
    ok(&json!({"open": open.collect::<Value>(), "held_back": held, "now": call.host().now().wall.0, "silent": silent}))
}

/// The partitions whose last stable offset is below their high watermark. The producer is unknown without Read.
async fn held_back(call: &Call, topics: &[MetadataResponseTopic]) -> Result<Vec<Value>, Failure> {
    // The end is read first, or every partition that is written to meanwhile would seem held back.
    let ends = offsets::list(call, topics, LATEST, Isolation::ReadUncommitted).await?;
    let stable = offsets::list(call, topics, LATEST, Isolation::ReadCommitted).await?;
    let held =
        topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it))).filter_map(|(topic, it)| {
            let key = (name_of(topic).to_owned(), it.partition_index);
            let (stable, end) = (*stable.get(&key)?, *ends.get(&key)?);
            (stable < end).then_some((key, it.leader_id, stable, end))
        });
    let (mut rows, mut session) = (Vec::new(), call.session()?);
    for ((topic, partition), leader, stable, end) in held.take(LISTED_MAX) {
        let topics = vec![TopicRequest { name: topic.clone(), partition_indexes: vec![partition] }];
        let response = session.call(Target::Broker(BrokerId(leader)), DescribeProducersRequest { topics }).await?;
        let producers = response.topics.into_iter().flat_map(|it| it.partitions).flat_map(|it| it.active_producers);
        let oldest =
            producers.filter(|it| it.current_txn_start_offset >= 0).min_by_key(|it| it.current_txn_start_offset);
        rows.push(json!({
            "topic": topic, "partition": partition, "stable": stable, "end": end,
            "producer_id": oldest.map(|it| it.producer_id),
        }));
    }
    Ok(rows)
}
