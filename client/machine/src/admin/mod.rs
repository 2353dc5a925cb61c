//! The admin API: builds administrative requests, and reads their responses.
//!
//! A machine sends a request with [`Operation::Call`](crate::Operation::Call), and `async` code through its session.
//! Topics and partitions keep the order in which they are given. An option without a parameter, such as
//! `validate_only`, has the protocol's default, and can be set on the request:
//!
//! ```
//! use highwater_client_machine::admin::topics;
//!
//! let topic = topics::new_topic("orders", 6, 3, [("cleanup.policy", "compact")]);
//! let mut request = topics::create(vec![topic], 30_000);
//! request.validate_only = true;
//! ```
//!
//! Deliberately absent: routing, retries and error messages, which depend on the caller's deadlines and users.
//! `async` callers share the retry loop of `highwater-client-session`.

pub mod acls;
pub mod busiest;
pub mod cluster;
pub mod configs;
pub mod coordinators;
pub mod group_offsets;
pub mod groups;
pub mod offsets;
pub mod partitions;
pub mod quotas;
pub mod share_groups;
pub mod topics;
pub mod transactions;
pub mod users;

use std::collections::BTreeMap;

use highwater_wire::ErrorCode;

use crate::TopicPartition;

/// Parses an error code: `None` for success. Codes that Kafka 4.3 does not define become unknown errors.
pub fn error_of(code: i16) -> Option<ErrorCode> {
    (code != 0).then(|| ErrorCode::try_from(code).unwrap_or(ErrorCode::UnknownServerError))
}

/// Groups rows about partitions by topic, as requests carry them.
pub fn by_topic<'a, T>(rows: impl IntoIterator<Item = (&'a TopicPartition, T)>) -> BTreeMap<String, Vec<T>> {
    let mut topics: BTreeMap<String, Vec<T>> = BTreeMap::new();
    for (partition, row) in rows {
        topics.entry(partition.topic.clone()).or_default().push(row);
    }
    topics
}

fn strings(names: impl IntoIterator<Item = impl AsRef<str>>) -> Vec<String> {
    names.into_iter().map(|name| name.as_ref().to_owned()).collect()
}

#[cfg(test)]
mod tests;
