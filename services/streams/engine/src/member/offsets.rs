//! Finds the last commit of each new task, and deletes what is committed of repartition topics.
//!
//! A *checkpoint* is the metadata committed with a task's offsets, such as its stream time and changelog ends. The
//! *checkpoint log* is a compacted topic with a copy of each task's last commit.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::ids::CommandId;
use highwater_base::time::Now;
use highwater_client_machine::{Answer, Target, admin};
use highwater_wire::Uuid;
use highwater_wire::offset_fetch::{OffsetFetchRequest, OffsetFetchResponseGroup};

use super::checkpoint_log::LogState;
use super::replica::{Replica, Role};
use super::replicas::Replicas;
use super::{Level, Member, Outbox, Requests, permanent, shared_of};
use crate::checkpoint::{Checkpoint, GroupOffset, Resumption};
use crate::context::Shared;
use crate::layout::TaskId;
use crate::topology::TopicId;
use crate::{Bug, Result};

/// The wait for a transaction of a task's last owner to end.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const PURGE_INTERVAL: Duration = Duration::from_secs(10);

/// How far the search for a task's last commit has got.
#[derive(Default)]
pub(super) struct Lookup {
    /// The OffsetFetch in flight.
    pub request: Option<CommandId>,
    pub log: LogState,
    /// Whether the offsets did not fit the state, and are read a second time.
    pub is_repeated: bool,
}

impl Member {
    pub(super) fn review_offsets(&mut self, now: Now) {
        let shared = shared_of(&self.topology, self.layout.as_ref(), &self.settings);
        self.checkpoint_log.maybe_read(shared, &mut self.replicas, &mut self.requests);
        self.maybe_look_up(now);

        let shared = shared_of(&self.topology, self.layout.as_ref(), &self.settings);
        maybe_purge(now, shared, &mut self.replicas, &mut self.requests);
    }

    pub(super) fn handle_offsets(
        &mut self,
        now: Now,
        id: CommandId,
        answer: Option<&Answer>,
        out: &mut Outbox,
    ) -> Result<()> {
        if self.leftovers.waits_for(id) {
            let shared = shared_of(&self.topology, self.layout.as_ref(), &self.settings);
            return self.leftovers.handle_response(now.mono, answer, shared, &mut self.group, &mut self.requests);
        }

        let mut waiting = Vec::new();
        for (task, replica) in self.replicas.iter_mut().filter(|(_, replica)| replica.lookup.request == Some(id)) {
            replica.lookup.request = None;
            replica.retry_at = now.mono + RETRY_PAUSE;
            waiting.push(*task);
        }
        if waiting.is_empty() {
            return Ok(());
        }

        let Some(group) = self.group.decode_offsets(answer)? else { return Ok(()) };
        for task in waiting {
            let shared = shared_of(&self.topology, self.layout.as_ref(), &self.settings);
            if let Some(offsets) = offsets_of(shared, task, &group)? {
                self.resume(now, task, offsets, out)?;
            }
        }
        Ok(())
    }

    /// The producer starts first, since that ends the transaction of this member's predecessor.
    fn maybe_look_up(&mut self, now: Now) {
        let Some(coordinator) = self.group.coordinator().filter(|_| self.writer.has_started()) else { return };
        let is_due = |replica: &Replica| {
            let is_waiting = replica.lookup.request.is_some() || replica.lookup.log.is_awaited();
            matches!(replica.role, Role::Pending) && !is_waiting && replica.retry_at <= now.mono
        };
        if !self.replicas.values().any(is_due) {
            return;
        }

        let shared = shared_of(&self.topology, self.layout.as_ref(), &self.settings);
        if !self.leftovers.is_cleared() {
            return self.leftovers.maybe_search(now.mono, coordinator, shared, &mut self.requests);
        }

        let due = self.replicas.iter().filter(|(_, replica)| is_due(replica));
        let request = offsets_request(shared, due.map(|(task, _)| *task));
        let id = self.requests.call(Target::Broker(coordinator), request);
        for replica in self.replicas.values_mut().filter(|replica| is_due(replica)) {
            replica.lookup.request = Some(id);
        }
    }

    /// Begins to restore a task, unless more must be read first.
    fn resume(
        &mut self,
        now: Now,
        task: TaskId,
        offsets: BTreeMap<TopicId, GroupOffset>,
        out: &mut Outbox,
    ) -> Result<()> {
        let shared = shared_of(&self.topology, self.layout.as_ref(), &self.settings);
        let replica = self.replicas.get_mut(&task).expect("it has asked");

        let log = replica.lookup.log.commits();
        let resumption = Resumption { shared, task, offsets, log: log.unwrap_or_default() };
        if log.is_none() && resumption.needs_log() {
            replica.lookup.log = LogState::Wanted;
            return Ok(());
        }

        let mut warnings = Vec::new();
        match resumption.decide(&mut warnings) {
            Ok(committed) => {
                out.lines.extend(warnings.into_iter().map(|warning| (Level::Warn, warning)));
                // After the group's offsets have expired, only the checkpoint log has this.
                self.settings.has_legacy_keys |= committed.checkpoint.as_ref().is_some_and(|last| last.legacy_keys);
                replica.committed = committed;
                replica.take_role(Role::Restoring, now.mono, &mut self.requests);
            }
            // A deposed coordinator lacks the commits of this member's successor, which the log may have.
            Err(_) if log.is_some() && !replica.lookup.is_repeated => {
                replica.lookup.is_repeated = true;
                self.group.distrust_coordinator();
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

/// The checkpoints among a group's offsets.
pub(super) fn checkpoints(group: &OffsetFetchResponseGroup) -> impl Iterator<Item = Checkpoint> {
    let rows = group.topics.iter().flat_map(|topic| &topic.partitions);
    rows.filter_map(|row| Checkpoint::parse(row.metadata.as_ref()?))
}

fn offsets_request(shared: Shared<'_>, tasks: impl Iterator<Item = TaskId>) -> OffsetFetchRequest {
    let layout = shared.layout;
    let mut partitions = BTreeMap::<TopicId, Vec<_>>::new();
    for task in tasks {
        for topic in layout.inputs(shared.graph, task) {
            partitions.entry(topic).or_default().push(task.partition);
        }
    }

    let topics = partitions
        .into_iter()
        .map(|(topic, indexes)| (layout.names[topic].to_string(), Uuid(layout.ids[topic]), indexes));
    let mut request = admin::group_offsets::fetch(&shared.settings.application, topics);
    request.require_stable = !shared.settings.has(Bug::UnstableOffsets);
    request
}

/// A task's offsets in a response. `None` if one of them is not stable yet.
fn offsets_of(
    shared: Shared<'_>,
    task: TaskId,
    group: &OffsetFetchResponseGroup,
) -> Result<Option<BTreeMap<TopicId, GroupOffset>>> {
    let layout = shared.layout;
    let mut offsets = BTreeMap::new();
    for topic in layout.inputs(shared.graph, task) {
        let listed = group.topics.iter().filter(|listed| layout.is_named(topic, &listed.name, listed.topic_id));
        let mut rows = listed.flat_map(|listed| &listed.partitions);
        let Some(row) = rows.find(|row| row.partition_index == task.partition) else { return Ok(None) };

        permanent(row.error_code, format_args!("cannot read the offset of {}", layout.names[topic]))?;
        if row.error_code != 0 {
            return Ok(None);
        }
        if row.committed_offset >= 0 {
            let checkpoint = row.metadata.as_deref().and_then(Checkpoint::parse);
            offsets.insert(topic, GroupOffset { offset: row.committed_offset, checkpoint });
        }
    }
    Ok(Some(offsets))
}

/// Its responses are ignored: the next request deletes whatever this one has not.
fn maybe_purge(now: Now, shared: Shared<'_>, replicas: &mut Replicas, requests: &mut Requests) {
    for (task, replica) in replicas.iter_mut() {
        if !matches!(replica.role, Role::Running(_)) || now.mono < replica.purge_at {
            continue;
        }
        replica.purge_at = now.mono + PURGE_INTERVAL;

        for (topic, offset) in &replica.committed.positions {
            if *offset == 0 || !shared.graph.is_queue(*topic) {
                continue;
            }
            let partition = shared.layout.partition(*topic, task.partition);
            // The timeout is 0: waiting for the followers would hold up the requests behind this one.
            let request = admin::partitions::delete_records([(&partition, *offset)], 0);
            requests.call(Target::Leader(partition), request);
        }
    }
}
