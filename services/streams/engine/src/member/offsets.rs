//! Reads the committed offsets of new tasks, and deletes what is committed of repartition topics.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::ids::CommandId;
use highwater_base::time::Now;
use highwater_client_machine::{Answer, Target};
use highwater_wire::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use highwater_wire::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use highwater_wire::{ErrorCode, Uuid};

use super::replica::{Committed, Role};
use super::{Member, permanent};
use crate::checkpoint::Checkpoint;
use crate::topology::TopicRole;
use crate::{Bug, Result};

/// The wait for a transaction of a task's last owner to end.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const PURGE_INTERVAL: Duration = Duration::from_secs(10);

impl Member {
    pub(super) fn review_offsets(&mut self, now: Now) {
        self.maybe_look_up(now);
        self.maybe_purge(now);
    }

    /// The producer starts first, since that ends the transaction of this member's predecessor.
    fn maybe_look_up(&mut self, now: Now) {
        let (graph, Some(layout)) = (&self.topology.0, &self.layout) else { return };
        let Some(coordinator) = self.group.coordinator.filter(|_| self.writer.has_started()) else { return };
        let waiting = self
            .replicas
            .iter_mut()
            .filter(|(_, it)| matches!(it.role, Role::Pending) && it.lookup.is_none() && it.retry_at <= now.mono);
        let (waiting, mut topics): (Vec<_>, BTreeMap<_, Vec<_>>) = (waiting.collect(), BTreeMap::new());
        for (task, _) in &waiting {
            layout.inputs(graph, **task).for_each(|topic| topics.entry(topic).or_default().push(task.partition));
        }
        if topics.is_empty() {
            return;
        }
        let topic = |(topic, partition_indexes): (usize, _)| OffsetFetchRequestTopics {
            name: layout.names[topic].to_string(),
            topic_id: Uuid(layout.ids[topic]),
            partition_indexes,
        };
        let topics = Some(topics.into_iter().map(topic).collect());
        let groups =
            vec![OffsetFetchRequestGroup { group_id: self.settings.application.clone(), topics, ..Default::default() }];
        let request = OffsetFetchRequest {
            groups,
            require_stable: !self.settings.has(Bug::UnstableOffsets),
            ..Default::default()
        };
        let id = self.requests.call(Target::Broker(coordinator), request);
        waiting.into_iter().for_each(|(_, replica)| replica.lookup = Some(id));
    }

    pub(super) fn handle_offsets(&mut self, now: Now, id: CommandId, answer: Option<Answer>) -> Result<()> {
        let mut waiting = Vec::new();
        for (task, replica) in self.replicas.iter_mut().filter(|(_, it)| it.lookup == Some(id)) {
            (replica.lookup, replica.retry_at) = (None, now.mono + RETRY_PAUSE);
            waiting.push(*task);
        }
        if waiting.is_empty() {
            return Ok(());
        }
        let group = answer.and_then(|it| it.decode::<OffsetFetchRequest>().ok()).and_then(|mut it| it.groups.pop());
        group.iter().try_for_each(|it| permanent(it.error_code, "cannot read the group's offsets"))?;
        let Some(group) = group.filter(|it| it.error_code == 0) else {
            self.group.distrust_coordinator();
            return Ok(());
        };
        'tasks: for task in waiting {
            let (graph, layout) = (&self.topology.0, self.layout.as_ref().expect("it has tasks"));
            let (mut positions, mut checkpoint) = (BTreeMap::new(), None);
            for topic in layout.inputs(graph, task) {
                let (name, id) = (&layout.names[topic], layout.ids[topic]);
                let rows = group.topics.iter().filter(|it| it.name == **name || id != 0 && it.topic_id.0 == id);
                let Some(row) = rows.flat_map(|it| &it.partitions).find(|it| it.partition_index == task.partition)
                else {
                    continue 'tasks;
                };
                permanent(row.error_code, format_args!("cannot read the offset of {name}"))?;
                if row.error_code != ErrorCode::None.code() {
                    continue 'tasks;
                }
                positions.extend((row.committed_offset >= 0).then_some((topic, row.committed_offset)));
                checkpoint = checkpoint.or_else(|| Checkpoint::parse(row.metadata.as_ref()?));
            }
            self.restore(now, task, Committed { positions, checkpoint })?;
        }
        Ok(())
    }

    /// Its responses are ignored: the next request deletes whatever this one has not.
    fn maybe_purge(&mut self, now: Now) {
        let (graph, Some(layout)) = (&self.topology.0, &self.layout) else { return };
        for (task, replica) in
            self.replicas.iter_mut().filter(|(_, it)| matches!(it.role, Role::Running(_)) && it.purge_at <= now.mono)
        {
            replica.purge_at = now.mono + PURGE_INTERVAL;
            let is_own = |(topic, _): &(&usize, &i64)| {
                matches!(graph.topics[**topic].role, TopicRole::Repartition(_) | TopicRole::Progress)
            };
            for (topic, offset) in replica.committed.positions.iter().filter(is_own).filter(|(_, offset)| **offset > 0)
            {
                let (partition, rows) = (
                    layout.partition(*topic, task.partition),
                    vec![DeleteRecordsPartition { partition_index: task.partition, offset: *offset }],
                );
                let topics = vec![DeleteRecordsTopic { name: partition.topic.clone(), partitions: rows }];
                // It would hold up the requests behind it while it waits for the followers.
                self.requests.call(Target::Leader(partition), DeleteRecordsRequest { topics, timeout_ms: 0 });
            }
        }
    }
}
