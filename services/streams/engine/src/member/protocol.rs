//! What members tell their leader, and what it assigns. Both are JSON inside the consumer protocol's user data, so that
//! Kafka's tools show the group with its partitions and its lag.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, BufMut, Bytes};
use highwater_client_machine::partition_of_key;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::fail;
use crate::layout::TaskId;
use crate::state::Shape;
use crate::{Query, Result, Topology};

/// Members of different versions cannot run tasks at the same time. Those of version 0 write no progress.
pub(super) const VERSION: u32 = 1;

/// Where a member answers queries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    /// Identifies one run of its process.
    pub instance: u64,
    /// The process's `application.server`, or empty.
    pub server: String,
    /// Its number among the threads.
    pub thread: usize,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Subscription {
    /// The member's [`VERSION`].
    pub version: u32,
    /// Task ids mean the same only to members with the same topology.
    pub topology: u32,
    /// A hash of the types in its repartitions. Members with other types cannot read each other's records.
    pub types: Option<u32>,
    pub process: String,
    pub endpoint: Endpoint,
    /// It differs in each request, so that the coordinator always starts a rebalance.
    pub nonce: u64,
    pub owned: BTreeSet<TaskId>,
    /// The copies that are close enough to their changelogs' ends to take over.
    pub warm: BTreeSet<TaskId>,
    /// The sum of the changelog offsets of each copy.
    pub positions: Vec<(TaskId, i64)>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Assignment {
    /// The leader's [`VERSION`].
    pub version: u32,
    pub active: BTreeSet<TaskId>,
    pub standbys: BTreeSet<TaskId>,
    /// The standbys that take over once they are warm. Their member then starts a rebalance.
    pub warm_ups: BTreeSet<TaskId>,
    pub owners: Vec<(Endpoint, BTreeSet<TaskId>)>,
}

/// Who has which part of the stores, as of a rebalance.
#[derive(Clone, Default)]
pub struct Routes {
    /// By [`StoreId`](crate::topology::StoreId); `None` for a global table.
    pub(super) stores: Vec<Option<StoreRoute>>,
    pub(super) owners: Vec<(Endpoint, BTreeSet<TaskId>)>,
}

/// The tasks that have a store.
#[derive(Clone, Copy)]
pub(super) struct StoreRoute {
    pub part: usize,
    /// The number of partitions that its keys are hashed to.
    pub key_partitions: i32,
    pub tasks: i32,
}

impl Routes {
    /// The partitions that a query reads, each with its owner. A global table has none, since every member has it.
    ///
    /// # Errors
    /// The query does not fit the store, or a partition has no owner at present.
    pub fn find(&self, topology: &Topology, query: &Query) -> Result<Vec<(i32, Option<&Endpoint>)>> {
        let store = query.store_in(&topology.0)?;
        if topology.0.stores[store].shape == Shape::Global {
            return Ok(vec![(0, None)]);
        }
        let Some(Some(route)) = self.stores.get(store).copied() else {
            fail!(Unavailable, "no task has store {} yet", query.store)
        };

        let partitions = match &query.key {
            Some(key) => {
                let partition = partition_of_key(key, route.key_partitions as usize) as i32;
                partition..partition + 1
            }
            None => 0..route.tasks,
        };

        let mut found = Vec::new();
        for partition in partitions {
            let task = TaskId { part: route.part, partition };
            let Some((endpoint, _)) = self.owners.iter().find(|(_, tasks)| tasks.contains(&task)) else {
                fail!(Unavailable, "partition {partition} of store {} is moving", query.store)
            };
            found.push((partition, Some(endpoint)));
        }
        Ok(found)
    }
}

/// Fails if another member of the group has a lower [`VERSION`].
pub(super) fn check_version(version: u32) -> Result<()> {
    if version < VERSION {
        fail!(
            Config,
            "the group has an instance of an older version of Streams, which cannot share tasks with this one: stop \
             all older instances, and then start this one again"
        );
    }
    Ok(())
}

/// Writes version 0 of the consumer protocol. A subscription has only topics, and an assignment also their partitions.
pub(super) fn encode(topics: &BTreeMap<&str, Vec<i32>>, has_partitions: bool, data: &impl Serialize) -> Bytes {
    let mut out = vec![0, 0];
    out.put_u32(topics.len() as u32);
    for (topic, partitions) in topics {
        out.put_u16(topic.len() as u16);
        out.put_slice(topic.as_bytes());
        if has_partitions {
            out.put_u32(partitions.len() as u32);
            for partition in partitions {
                out.put_i32(*partition);
            }
        }
    }

    let data = serde_json::to_vec(data).expect("it has no map");
    out.put_u32(data.len() as u32);
    out.put_slice(&data);
    out.into()
}

/// Reads the user data of a subscription or an assignment.
pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8], has_partitions: bool) -> Option<T> {
    let mut rest = bytes.get(2..)?;
    for _ in 0..rest.try_get_u32().ok()? {
        let name_bytes = rest.try_get_u16().ok()?;
        rest = rest.get(name_bytes.into()..)?;
        let partitions = if has_partitions { rest.try_get_u32().ok()? } else { 0 };
        rest = rest.get(4 * partitions as usize..)?;
    }
    serde_json::from_slice(rest.get(4..)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_assignment_without_a_version_is_rejected_and_a_truncated_one_is_unreadable() {
        let bytes = encode(&[("in", vec![0, 3])].into(), true, &serde_json::json!({ "active": [[0, 3]] }));

        let assignment: Assignment = decode(&bytes, true).unwrap();
        let error = check_version(assignment.version).unwrap_err();
        assert!(error.to_string().contains("stop all older instances"), "{error}");
        assert_eq!(check_version(VERSION), Ok(()));
        assert_eq!(assignment.active, [TaskId { part: 0, partition: 3 }].into());

        for len in 0..bytes.len() {
            assert_eq!(decode::<Assignment>(&bytes[..len], true), None);
        }
    }
}
