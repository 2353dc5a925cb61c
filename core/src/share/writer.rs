//! Loads queues from their groups' coordinators, and sends them their changes.
//!
//! Each group has one request in flight, for all its queues on this shard. What happens meanwhile goes into the next.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_base::Backoff;
use highwater_wire::update_share_state::{StateResult, StateUpdate};
use highwater_wire::{AnyResponse, ErrorCode, UpdateShareStateRequest, Uuid};

use super::{Host, QueueId, SharePartitions, Timer};
use crate::event::ShareWarning;
use crate::group::GroupId;
use crate::ids::LeaderEpoch;
use crate::limits::COORDINATOR_RETRY;
use crate::metadata::{OFFSETS_TOPIC, coordinator_partition};
use crate::planted::{self, Bug};
use crate::rpc::{BrokerRpc, RpcPurpose};
use crate::time::Instant;

/// The changes and loads of one request. Each may rewrite a page or two, and all must fit into one batch. If the
/// coordinator's topic allows less, the limit is halved until they do.
const CHANGES_MAX: usize = 512;

/// The pauses after failed requests.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), COORDINATOR_RETRY);

/// So many failures in a row are more than a failover.
const FAILURES_BEFORE_WARNING: u32 = 16;

/// One group's requests to its coordinator.
#[derive(Default)]
pub(super) struct Writer {
    /// The queues that have something to send.
    due: BTreeSet<QueueId>,
    /// The next request begins after this queue, so that all get their turn.
    last_sent: Option<QueueId>,
    /// Whether a request is scheduled or in flight.
    is_active: bool,
    failures: u32,
    halvings: u32,
}

impl SharePartitions {
    pub(super) fn maybe_schedule_write(&mut self, now: Instant, id: QueueId) {
        let hosted = &self.queues[&id];
        if hosted.state_id != 0 && !hosted.queue.journal.has_unsent() {
            return;
        }
        let writer = &mut self.groups.get_mut(&hosted.group).expect("a group outlives its queues").writer;
        writer.due.insert(id);
        if !std::mem::replace(&mut writer.is_active, true) {
            self.timers.insert((now, Timer::Writer(hosted.group.clone())));
        }
    }

    pub(super) fn leave_group(&mut self, name: &GroupId, id: QueueId) {
        let group = self.groups.get_mut(name).expect("a group outlives its queues");
        group.queues.remove(&id.0);
        group.writer.due.remove(&id);
        if group.queues.is_empty() && !group.writer.is_active {
            self.groups.remove(name);
        }
    }

    /// Sends a group's next request, if it has anything to send.
    pub(super) fn send_state(&mut self, host: &mut Host<'_>, name: &GroupId) {
        let (ids, partitions) = self.take_due(host, name);
        if ids.is_empty() {
            self.writer(name).is_active = false;
            if self.groups[name].queues.is_empty() {
                self.groups.remove(name);
            }
            return;
        }

        let coordinator = coordinator_partition(host.image, OFFSETS_TOPIC, name);
        let Some(to) = coordinator.and_then(|partition| host.image.partition(partition)?.leader) else {
            return self.handle_state_response(host, name, &ids, None);
        };
        self.sequence += 1;
        let request = UpdateShareStateRequest { group_id: name.to_string(), sequence: self.sequence, partitions };
        self.rpcs.push(BrokerRpc { to, request: request.into(), purpose: RpcPurpose::ShareState(name.clone(), ids) });
    }

    /// Handles a coordinator's response. `None` if the request has failed.
    pub fn handle_state_response(
        &mut self,
        host: &mut Host<'_>,
        name: &GroupId,
        ids: &[QueueId],
        response: Option<AnyResponse>,
    ) {
        let results = match response {
            Some(AnyResponse::UpdateShareState(response)) => response.partitions,
            _ => Vec::new(),
        };
        let mut failure = None;
        for (row, &id) in ids.iter().enumerate() {
            let code = results.get(row).and_then(|result| ErrorCode::try_from(result.error_code).ok());
            match code.unwrap_or(ErrorCode::CoordinatorNotAvailable) {
                _ if !self.queues.contains_key(&id) => {}
                ErrorCode::None if self.queues[&id].state_id == 0 => self.handle_loaded(host, id, &results[row]),
                ErrorCode::None => {
                    let queue = &mut self.touch(id).queue;
                    queue.handle_stored(host.now.mono);
                    queue.handle_removed(host.now, &results[row].removed_members);
                }
                ErrorCode::FencedStateEpoch => self.close(host, id, None),
                ErrorCode::FencedLeaderEpoch => self.close(host, id, Some(ErrorCode::NotLeaderOrFollower)),
                ErrorCode::GroupIdNotFound | ErrorCode::UnknownTopicOrPartition => {
                    self.close(host, id, Some(ErrorCode::UnknownTopicOrPartition));
                }
                error => {
                    self.retry(host.now.mono, name, id, error);
                    failure = Some(error);
                }
            }
        }

        let backoff = self.writer(name).note_outcome(failure);
        self.timers.insert((host.now.mono + backoff, Timer::Writer(name.clone())));
    }

    fn writer(&mut self, name: &GroupId) -> &mut Writer {
        &mut self.groups.get_mut(name).expect("a group outlives its requests").writer
    }

    fn take_due(&mut self, host: &Host<'_>, name: &GroupId) -> (Vec<QueueId>, Vec<StateUpdate>) {
        let mut budget = CHANGES_MAX >> self.writer(name).halvings;
        let mut ids = Vec::new();
        let mut updates = Vec::new();
        while budget > 0
            && let Some(id) = self.writer(name).take_next()
        {
            let hosted = self.hosted(id);
            let changes = if hosted.state_id == 0 { Vec::new() } else { hosted.queue.journal.send(budget) };
            budget -= changes.len().max(1);

            ids.push(id);
            updates.push(StateUpdate {
                topic_id: Uuid(id.0.topic.0),
                partition_index: id.0.index.0,
                leader_epoch: host.replicas.expect_leader(id.0).state().leader_epoch.0,
                state_id: hosted.state_id,
                changes,
                silent_members: std::mem::take(&mut hosted.silent_members),
            });
        }
        (ids, updates)
    }

    fn retry(&mut self, now: Instant, name: &GroupId, id: QueueId, error: ErrorCode) {
        let is_lasting = self.writer(name).failures >= FAILURES_BEFORE_WARNING;
        let queue = &mut self.touch(id).queue;
        if is_lasting {
            queue.warnings.raise(now, ShareWarning::Unstored(error));
        }
        if planted::is(Bug::ShareWriteNotRetried) {
            while queue.journal.take_confirmed().is_some() {}
        }
        queue.journal.retry();
    }

    fn handle_loaded(&mut self, host: &Host<'_>, id: QueueId, state: &StateResult) {
        self.sequence = self.sequence.max(state.sequence);
        let hosted = self.touch(id);
        hosted.state_id = state.state_id;
        let end_epoch = Some(LeaderEpoch(state.end_epoch)).filter(|epoch| epoch.0 >= 0);
        if state.end_offset < 0 {
            hosted.owed_after = end_epoch;
            return;
        }

        // After an unclean election or a restore, offsets that the group has finished are given to other records.
        let replica = &host.replicas.expect_leader(id.0).replica;
        let epoch = end_epoch.filter(|_| !planted::is(Bug::ShareTruncationIgnored));
        let epoch_end = epoch.and_then(|epoch| replica.end_offset_for_epoch(epoch)).map(|(_, end)| end);
        let end = state.end_offset.min(epoch_end.unwrap_or(replica.log.end_offset()).max(replica.start_offset()).0);
        hosted.queue.load(host.now, end, &state.unfinished);
        if end < state.end_offset {
            hosted.queue.warnings.raise(host.now.mono, ShareWarning::Truncated(end));
            hosted.queue.restart_at(end);
        }
    }
}

impl Writer {
    fn take_next(&mut self) -> Option<QueueId> {
        let later = self.last_sent.and_then(|last| self.due.range(last..).find(|id| **id != last));
        let next = *later.or(self.due.first())?;
        self.last_sent = Some(next);
        self.due.take(&next)
    }

    /// Returns how long the next request must wait.
    fn note_outcome(&mut self, failure: Option<ErrorCode>) -> Duration {
        let Some(error) = failure else {
            self.failures = 0;
            self.halvings = self.halvings.saturating_sub(1);
            return Duration::ZERO;
        };
        if error == ErrorCode::MessageTooLarge {
            self.halvings = (self.halvings + 1).min(CHANGES_MAX.ilog2());
        }
        self.failures = self.failures.saturating_add(1);
        BACKOFF.delay(self.failures - 1)
    }
}
