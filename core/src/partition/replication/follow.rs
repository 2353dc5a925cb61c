//! Applies fetch responses to the followers' logs.
//!
//! A follower fetches from its log end offset. Each response is one step:
//!
//! | the response has | the follower |
//! |---|---|
//! | an error | retries after a backoff |
//! | OFFSET_OUT_OF_RANGE with a log start offset | discards its log, and restarts at that offset |
//! | OFFSET_MOVED_TO_TIERED_STORAGE | does the same, with the producers' state that comes with it |
//! | a batch that begins before the follower's empty log | does the same |
//! | dropped tombstones or markers ahead of an empty log that has producer state | does the same |
//! | a diverging epoch | truncates to the [divergence](crate::partition::follower::Follower::divergence) |
//! | newly dropped tombstones | records that, and fetches the same offset again once it is durable |
//! | records | appends them |
//! | a high watermark and a log start offset | adopts them as far as its log reaches |
//!
//! A response to a fetch from another offset than the log end is stale, and is ignored.

use bytes::Bytes;
use highwater_wire::fetch::PartitionData;
use highwater_wire::records::Batches;
use highwater_wire::{ErrorCode, Records};

use super::Throttles;
use super::fetchers::{FetchedRow, Position, ReplicaFetchers};
use crate::disk::space::Purpose;
use crate::event::Event;
use crate::ids::{BrokerId, LeaderEpoch, Offset, PartitionId};
use crate::limits;
use crate::log::{AppendError, Appended, History, LogStart};
use crate::metadata::is_internal;
use crate::outbox::Outbox;
use crate::partition::durability::Wal;
use crate::partition::replica::{Counting, PartitionState};
use crate::partition::replicas::Replicas;
use crate::partition::requests::Watches;
use crate::planted::{self, Bug};
use crate::time::Now;

/// Applies fetch responses to the followers' logs.
pub(in crate::partition) struct FetchApplier<'a> {
    pub(super) broker: BrokerId,
    pub(super) fetchers: &'a mut ReplicaFetchers,
    pub(super) throttles: &'a mut Throttles,
    pub(super) replicas: &'a mut Replicas,
    pub(super) wal: &'a mut Wal,
    pub(super) watches: &'a mut Watches,
}

/// What a fetch response requires of another part of the shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::partition) enum FollowUp {
    /// Truncate the log to this offset, or to the start of the batch that contains it.
    Truncate(Offset),
    /// Replace the log with an empty one that starts at this offset.
    Restart(LogStart),
    /// The log start offset has advanced: delete the segments below it.
    DeleteSegments,
}

impl FetchApplier<'_> {
    /// Applies one partition of a response.
    pub(in crate::partition) fn apply(&mut self, now: Now, row: FetchedRow, out: &mut Outbox) -> Option<FollowUp> {
        let FetchedRow { partition: id, sent, data } = row;
        let follower = self.replicas.followers.get(&id)?;
        if sent.offset != follower.replica.log.end_offset() {
            return None;
        }

        match ErrorCode::try_from(data.error_code).unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None => {}
            ErrorCode::OffsetOutOfRange if data.log_start_offset >= 0 => {
                return Some(FollowUp::Restart(Offset(data.log_start_offset).into()));
            }
            ErrorCode::OffsetMovedToTieredStorage if data.log_start_offset >= 0 => {
                let producers = History::from_wire(data.history).producers;
                return Some(FollowUp::Restart(LogStart { offset: Offset(data.log_start_offset), producers }));
            }
            _ => {
                self.fetchers.back_off(now.mono, id);
                return None;
            }
        }

        if data.diverging_epoch.end_offset >= 0 {
            return self.follow_divergence(now, id, &sent, &data, out);
        }
        self.follow_records(now, id, &sent, data, out)
    }

    /// Finds the offset at which the log diverges from the leader's.
    fn follow_divergence(
        &mut self,
        now: Now,
        id: PartitionId,
        sent: &Position,
        data: &PartitionData,
        out: &mut Outbox,
    ) -> Option<FollowUp> {
        let epoch = LeaderEpoch(data.diverging_epoch.epoch);
        let end = Offset(data.diverging_epoch.end_offset);
        if sent.last_fetched_epoch.is_none_or(|last| epoch > last) {
            let reason =
                format!("the leader reports a divergence in epoch {epoch}, in which this replica has no records");
            self.report_unusable(now, id, reason, out);
            return None;
        }

        let follower = &self.replicas.followers[&id];
        let offset = follower.divergence(epoch, end);
        let log = &follower.replica.log;

        // The state before a dropped tombstone or marker cannot be restored. Only an unclean election goes back so far.
        if offset < log.tombstones_from() || offset < log.start_offset() && !planted::is(Bug::CutBelowStart) {
            return Some(FollowUp::Restart(Offset(data.log_start_offset.max(0)).into()));
        }
        Some(FollowUp::Truncate(offset))
    }

    /// Appends the leader's records, and adopts its high watermark and log start offset.
    fn follow_records(
        &mut self,
        now: Now,
        id: PartitionId,
        sent: &Position,
        data: PartitionData,
        out: &mut Outbox,
    ) -> Option<FollowUp> {
        let records = match data.records {
            Records::Inline(records) => records,
            Records::Null => Bytes::new(),
            Records::Gap { .. } => unreachable!("decoding makes no gaps"),
        };
        #[cfg(planted)]
        let records = crate::partition::planted::maybe_swap(records);

        // An empty log has no epoch, so the leader detects no divergence. Yet it may start inside one of the leader's
        // batches.
        if sent.offset == sent.log_start_offset
            && let Some(Ok((first, _))) = Batches(records.clone()).next()
            && (0..sent.offset.0).contains(&first.base_offset)
        {
            let at = Offset(data.log_start_offset.clamp(0, first.base_offset));
            return Some(FollowUp::Restart(at.into()));
        }

        let history = History::from_wire(data.history);
        // The leader takes an empty log for a new one, which needs none of the markers that it has dropped.
        if sent.offset < history.tombstones_from
            && self.replicas.followers[&id].replica.log.has_only_producer_state()
            && !planted::is(Bug::EmptyLogCountsAsNew)
        {
            return Some(FollowUp::Restart(sent.offset.into()));
        }

        if !records.is_empty() {
            let is_usable = self.follow_tombstones(now, id, sent, &history, out)
                && self.append_fetched(now, id, &records, &history, out);
            if !is_usable {
                return None;
            }
        }

        // The throttle comes after this, since a change of lane ends a pause.
        let follower = self.replicas.followers.get_mut(&id).expect("checked by the caller");
        self.fetchers.set_lane(id, follower.choose_lane(self.broker, Offset(data.high_watermark)), sent.leader_epoch);
        let received = (records.len() as u64, Offset(data.high_watermark));
        self.throttles.record_received(now.mono, id, received, self.replicas, self.fetchers);

        let follower = self.replicas.followers.get_mut(&id).expect("checked by the caller");
        if follower.follow_high_watermark(Offset(data.high_watermark)) {
            self.watches.mark_changed(&follower.replica.watchers);
        }
        self.follow_log_start(now, id, Offset(data.log_start_offset), out)
    }

    /// Adopts the leader's log start offset, up to the follower's high watermark.
    fn follow_log_start(&mut self, now: Now, id: PartitionId, start: Offset, out: &mut Outbox) -> Option<FollowUp> {
        let follower = self.replicas.followers.get_mut(&id).expect("checked by the caller");
        match self.replicas.disk.for_purpose(Purpose::Cleanup, |disk| follower.follow_log_start(disk, start)) {
            Ok(false) => None,
            Ok(true) => {
                self.replicas.syncs.mark_dirty(id);
                Some(FollowUp::DeleteSegments)
            }
            Err(error) => {
                // The log start offset may have advanced anyway, and fetching waits until that is durable.
                self.replicas.syncs.mark_dirty(id);
                self.fetchers.back_off(now.mono, id);
                self.replicas.handle_io_error(id, "cannot delete records of", error, out);
                None
            }
        }
    }

    /// Records that the leader has dropped tombstones. Returns false if the records must be fetched again once that is
    /// durable.
    fn follow_tombstones(
        &mut self,
        now: Now,
        id: PartitionId,
        sent: &Position,
        history: &History,
        out: &mut Outbox,
    ) -> bool {
        let follower = self.replicas.followers.get_mut(&id).expect("checked by the caller");
        match follower.follow_tombstones(&mut self.replicas.disk, sent.offset, history.tombstones_from) {
            Ok(false) => return true,
            Ok(true) => {}
            Err(error) => {
                self.fetchers.back_off(now.mono, id);
                self.replicas.handle_io_error(id, "cannot record the dropped tombstones of", error, out);
            }
        }
        self.replicas.syncs.mark_dirty(id);
        false
    }

    /// Appends fetched records. Returns whether the rest of the response applies. It does on a full disk, where the
    /// log start offset frees space.
    pub(in crate::partition) fn append_fetched(
        &mut self,
        now: Now,
        id: PartitionId,
        records: &Bytes,
        history: &History,
        out: &mut Outbox,
    ) -> bool {
        let follower = self.replicas.followers.get_mut(&id).expect("checked by the caller");
        let before = follower.replica.log.end_offset();
        let purpose = purpose_of(records, &follower.replica.state, self.broker);
        let appended = self.replicas.disk.for_purpose(purpose, |disk| follower.append(disk, records, history));

        // An append that fails may still have added some of its batches, so the log end offset decides.
        let needs_sync = follower.replica.log.end_offset() > before && follower.replica.counting() == Counting::Synced;
        if needs_sync {
            self.wal.schedule_fetched(now.mono, id, records.len() as u64, self.replicas);
        }

        match appended {
            Ok(appended) => {
                self.after_append(now, id, &appended, out);
                true
            }
            Err(AppendError::Full(error)) => {
                self.wal.handle_failed_append(id, error, self.replicas, out);
                self.fetchers.back_off(now.mono, id);
                true
            }
            Err(AppendError::Io(error)) => {
                self.wal.handle_failed_append(id, error, self.replicas, out);
                false
            }
            Err(rejected) => {
                self.report_unusable(now, id, rejected.to_string(), out);
                false
            }
        }
    }

    fn after_append(&mut self, now: Now, id: PartitionId, appended: &Appended, out: &mut Outbox) {
        self.replicas.clear_shortage(out);
        if let Some(base_offset) = appended.rolled {
            out.events.push(Event::SegmentRolled { partition: id, base_offset });
        }
        if self.replicas.followers[&id].replica.bytes_since_checkpoint >= limits::CHECKPOINT_BYTES {
            self.replicas.checkpoint(now, id, out);
        }
    }

    fn report_unusable(&mut self, now: Now, id: PartitionId, reason: String, out: &mut Outbox) {
        let topic = self.replicas.followers[&id].replica.state.topic.to_string();
        out.events.push(Event::ReplicationFailed { partition: id, topic, reason });
        self.fetchers.back_off(now.mono, id);
    }
}

/// How urgently fetched batches need disk space on `broker`.
fn purpose_of(records: &Bytes, state: &PartitionState, broker: BrokerId) -> Purpose {
    let are_markers = || Batches(records.clone()).flatten().all(|(header, _)| header.is_control());
    if !state.needs(broker) {
        Purpose::Records
    } else if is_internal(&state.topic) || are_markers() {
        Purpose::Coordination
    } else {
        Purpose::Maintenance
    }
}
