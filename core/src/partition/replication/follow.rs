//! What followers do with what their leaders send, and the fetches that they send out.
//!
//! A follower fetches from the end of its log, once all of it is synced: the leader takes what lies before for safe. So one answer is
//! one step, and what the answer says decides which:
//!
//! | the leader says | the follower |
//! |---|---|
//! | an error | tries again after a while |
//! | the log does not reach so far, or starts later | drops its own, and begins where the leader's starts |
//! | a batch that begins before the follower's empty log | the same |
//! | the logs part | cuts its own back to where they do ([`Follower::divergence`](super::follower::Follower::divergence)) |
//! | tombstones are gone that it may have | writes that down first, and fetches the same again when it is durable |
//! | records | appends them |
//! | a high watermark, a log start | follows them as far as its log goes |
//!
//! An answer to a fetch from elsewhere than the log's end is late, and changes nothing.

use bytes::Bytes;
use highwater_wire::fetch::{FetchResponse, PartitionData};
use highwater_wire::records::Batches;
use highwater_wire::{ErrorCode, Records};

use super::cuts::Cut;
use super::replica_fetcher::{FetchNumber, FetchedRow, Identity, Position, ReplicaFetch};
use super::{Partitions, Readiness};
use crate::event::Event;
use crate::ids::{BrokerId, LeaderEpoch, Offset, PartitionId};
use crate::limits;
use crate::log::{AppendError, Appended, History};
use crate::outbox::Outbox;
use crate::planted::{self, Bug};
use crate::time::Now;

impl Partitions {
    /// The fetches to send to leaders now. Each must be answered by [`Self::handle_fetched`] or
    /// [`Self::handle_fetch_failed`].
    pub fn poll_fetches(&mut self, now: Now) -> Vec<ReplicaFetch> {
        let broker = self.config.broker;
        let registered = self.image.as_ref().and_then(|image| image.broker(broker));
        let Some(registered) = registered.filter(|_| self.readiness == Readiness::Ready) else { return Vec::new() };
        let me = Identity { broker, broker_epoch: registered.epoch, wall: now.wall };
        #[cfg(planted)]
        let me = Identity { wall: super::planted::maybe_real(me.wall), ..me };
        let followers = &self.replicas.followers;
        self.fetchers.poll(now.mono, me, |id| followers.get(&id).and_then(|follower| follower.position()))
    }

    /// Takes the answer to a fetch.
    pub fn handle_fetched(
        &mut self,
        now: Now,
        leader: BrokerId,
        number: FetchNumber,
        response: FetchResponse,
        out: &mut Outbox,
    ) {
        #[cfg(planted)]
        self.maybe_apply_late(now, leader, &response, out);
        for row in self.fetchers.handle_response(now.mono, leader, number, response) {
            // After a failed write the log's tail is unknown: nothing may follow it.
            if out.halt.is_none() && self.readiness == Readiness::Ready {
                self.follow(now, row, out);
            }
        }
        self.answer_changed_watches(now, out);
    }

    /// A fetch will not be answered.
    pub fn handle_fetch_failed(&mut self, now: Now, leader: BrokerId, number: FetchNumber) {
        self.fetchers.handle_failure(now.mono, leader, number);
    }

    fn follow(&mut self, now: Now, row: FetchedRow, out: &mut Outbox) {
        let FetchedRow { partition: id, sent, data } = row;
        let Some(follower) = self.replicas.followers.get(&id) else { return };
        if sent.offset != follower.replica.log.end_offset() {
            return;
        }
        match ErrorCode::try_from(data.error_code).unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None => {}
            ErrorCode::OffsetOutOfRange if data.log_start_offset >= 0 => {
                return self.begin_cut(now, id, Cut::StartOver(Offset(data.log_start_offset)), out);
            }
            _ => return self.fetchers.back_off(now.mono, id),
        }
        if data.diverging_epoch.end_offset >= 0 {
            return self.follow_divergence(now, id, &sent, &data, out);
        }
        self.follow_records(now, id, &sent, data, out);
    }

    /// Cuts the log back to where it and the leader's part.
    fn follow_divergence(
        &mut self,
        now: Now,
        id: PartitionId,
        sent: &Position,
        data: &PartitionData,
        out: &mut Outbox,
    ) {
        let (epoch, end) = (LeaderEpoch(data.diverging_epoch.epoch), Offset(data.diverging_epoch.end_offset));
        if sent.last_fetched_epoch.is_none_or(|last| epoch > last) {
            let reason = format!("the leader finds a divergence in epoch {epoch}, where this replica has no record");
            return self.note_unusable(now, id, reason, out);
        }
        let follower = &self.replicas.followers[&id];
        let cut = follower.divergence(epoch, end);
        if cut < follower.replica.log.start_offset() && !planted::is(Bug::CutBelowStart) {
            return self.begin_cut(now, id, Cut::StartOver(Offset(data.log_start_offset.max(0))), out);
        }
        self.begin_cut(now, id, Cut::To(cut), out);
    }

    /// Takes over what the leader has.
    fn follow_records(&mut self, now: Now, id: PartitionId, sent: &Position, data: PartitionData, out: &mut Outbox) {
        let records = match data.records {
            Records::Inline(records) => records,
            Records::Null => Bytes::new(),
            Records::Gap { .. } => unreachable!("decoding makes no gaps"),
        };
        #[cfg(planted)]
        let records = super::planted::maybe_swap(records);
        // An empty log names no epoch, so no divergence is found for it. It may begin inside a batch that it never had.
        if sent.offset == sent.log_start_offset
            && let Some(Ok((first, _))) = Batches(records.clone()).next()
            && (0..sent.offset.0).contains(&first.base_offset)
        {
            let at = Offset(data.log_start_offset.clamp(0, first.base_offset));
            return self.begin_cut(now, id, Cut::StartOver(at), out);
        }
        let history = History::from_wire(data.history);
        if !records.is_empty() {
            let is_taken = self.follow_tombstones(now, id, sent, &history, out)
                && self.append_fetched(now, id, &records, &history, out);
            if !is_taken {
                return;
            }
        }
        self.note_taken(now, id, records.len() as u64);
        let follower = self.replicas.followers.get_mut(&id).expect("it was looked at");
        if follower.follow_high_watermark(Offset(data.high_watermark)) {
            self.watches.mark_changed(&follower.replica.watchers);
        }
        match follower.follow_log_start(&mut self.replicas.disk, Offset(data.log_start_offset)) {
            Ok(false) => {}
            Ok(true) => {
                self.replicas.lane.mark_awaited(id);
                self.apply_retention(now, id, out);
            }
            Err(error) => {
                // The start may have moved all the same, and nothing is fetched before that is durable.
                self.replicas.lane.mark_awaited(id);
                self.fetchers.back_off(now.mono, id);
                self.replicas.note_failure(id, "cannot delete records of", error, out);
            }
        }
    }

    /// Takes note of tombstones that the leader lacks. False if the records must be fetched again when that is durable.
    fn follow_tombstones(
        &mut self,
        now: Now,
        id: PartitionId,
        sent: &Position,
        history: &History,
        out: &mut Outbox,
    ) -> bool {
        let follower = self.replicas.followers.get_mut(&id).expect("it was looked at");
        match follower.follow_tombstones(&mut self.replicas.disk, sent.offset, history.tombstones_from) {
            Ok(false) => return true,
            Ok(true) => {}
            Err(error) => {
                self.fetchers.back_off(now.mono, id);
                self.replicas.note_failure(id, "cannot write down what is missing in", error, out);
            }
        }
        self.replicas.lane.mark_awaited(id);
        false
    }

    /// Appends what was fetched. False if the partition is left alone for now.
    pub(super) fn append_fetched(
        &mut self,
        now: Now,
        id: PartitionId,
        records: &Bytes,
        history: &History,
        out: &mut Outbox,
    ) -> bool {
        let follower = self.replicas.followers.get_mut(&id).expect("it was looked at");
        let before = follower.replica.log.end_offset();
        let appended = self.replicas.disk.growing(|disk| follower.append(disk, records, history));
        if follower.replica.log.end_offset() > before && !self.maybe_write_ahead(id) {
            self.replicas.lane.mark_awaited(id);
        }
        match appended {
            Ok(appended) => {
                self.note_fetched(now, id, &appended, out);
                true
            }
            Err(AppendError::Full(error)) => {
                self.note_failed_append(id, error, out);
                self.fetchers.back_off(now.mono, id);
                false
            }
            Err(AppendError::Io(error)) => {
                self.note_failed_append(id, error, out);
                false
            }
            Err(refused) => {
                self.note_unusable(now, id, refused.to_string(), out);
                false
            }
        }
    }

    fn note_fetched(&mut self, now: Now, id: PartitionId, appended: &Appended, out: &mut Outbox) {
        self.replicas.note_room(out);
        if let Some(base_offset) = appended.rolled {
            out.events.push(Event::SegmentRolled { partition: id, base_offset });
        }
        if self.replicas.followers[&id].replica.bytes_since_checkpoint >= limits::CHECKPOINT_BYTES {
            self.replicas.checkpoint(now, id, out);
        }
    }

    fn note_unusable(&mut self, now: Now, id: PartitionId, reason: String, out: &mut Outbox) {
        let topic = self.replicas.followers[&id].replica.state.topic.to_string();
        out.events.push(Event::ReplicationFailed { partition: id, topic, reason });
        self.fetchers.back_off(now.mono, id);
    }
}
