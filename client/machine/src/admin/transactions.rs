//! Inspects transactions and their producers.

use highwater_wire::describe_producers::{DescribeProducersRequest, TopicRequest};
use highwater_wire::{DescribeTransactionsRequest, InitProducerIdRequest, ListTransactionsRequest};

use super::strings;

/// Lists one coordinator's transactions in these states, and of these producers. An empty filter matches all.
pub fn list(states: Vec<String>, producer_ids: Vec<i64>) -> ListTransactionsRequest {
    ListTransactionsRequest {
        state_filters: states,
        producer_id_filters: producer_ids,
        wants_coverage: true,
        ..Default::default()
    }
}

/// Describes transactions of one coordinator.
pub fn describe(transactional_ids: impl IntoIterator<Item = impl AsRef<str>>) -> DescribeTransactionsRequest {
    DescribeTransactionsRequest { transactional_ids: strings(transactional_ids) }
}

/// Describes the producers of partitions that have the same leader.
pub fn describe_producers(topic: &str, partition_indexes: Vec<i32>) -> DescribeProducersRequest {
    DescribeProducersRequest { topics: vec![TopicRequest { name: topic.to_owned(), partition_indexes }] }
}

/// Obtains a producer id and epoch. With a transactional id, it fences that id's producer and aborts its transaction.
pub fn init_producer(transactional_id: Option<String>, transaction_timeout_ms: i32) -> InitProducerIdRequest {
    InitProducerIdRequest { transactional_id, transaction_timeout_ms, ..Default::default() }
}
