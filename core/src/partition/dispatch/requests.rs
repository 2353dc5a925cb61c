//! Requests from gateways.

use bytes::Bytes;
use highwater_wire::ErrorCode;
use highwater_wire::records::{BatchHeader, verify_crc};

use crate::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, Producer};
use crate::limits::TRANSACTION_WRITE_WAIT_MAX;
use crate::log::{EarlierBatches, TransactionEnd};
use crate::message::{
    Acks, FetchTarget, FetchingReplica, InTransaction, ListOffsetsTarget, PartitionRequest, PartitionResponse,
    ProduceOutcome,
};
use crate::outbox::Outbox;
use crate::partition::damage::WHOLE_LOG;
use crate::partition::leader::repair::RepairStep;
use crate::partition::requests::{self, Batch, Caller, ProduceId, TxnBatch, TxnWrite, Watch, respond};
use crate::partition::{Hooks, Partitions};
use crate::planted::{self, Bug};
use crate::time::{Instant, Now, WallMs};

type Marker = (PartitionId, Option<LeaderEpoch>, TransactionEnd);

impl Partitions {
    /// Handles a gateway's request for replicas.
    pub(crate) fn handle_request(
        &mut self,
        now: Now,
        caller: Caller,
        request: PartitionRequest,
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) {
        match request {
            PartitionRequest::Produce { acks, deadline, batches, transaction, earlier } => {
                self.handle_produce(now, caller, (acks, deadline, earlier), (batches, transaction), hooks, out);
            }
            PartitionRequest::ProduceAt { deadline, batches } => {
                self.handle_produce_at(now, caller, deadline, &batches, hooks, out);
            }
            PartitionRequest::WriteMarkers(markers) => self.handle_markers(now, caller, &markers, hooks, out),
            PartitionRequest::DescribeProducers(ids) => {
                let describe = |id| {
                    let producers = self.replicas.get_mut(id).map(|replica| replica.log.describe_producers());
                    producers.ok_or_else(|| self.replicas.error_for_absent(id))
                };
                respond(caller, PartitionResponse::Producers(ids.into_iter().map(describe).collect()), out);
            }
            PartitionRequest::Probe { targets, watch, budget } => {
                self.handle_probe(now, caller, Watch { targets, budget }, watch, hooks, out);
            }
            PartitionRequest::ExtendWatch(targets) => self.extend_watch(now, caller, targets, hooks, out),
            PartitionRequest::UpdateSession(update) => {
                if let Some((broker, wall)) = update.clock {
                    self.record_clock(now, broker, wall);
                }
                let (from, _) = caller;
                self.requests.watches.idle.handle_update(from, *update, &mut self.replicas);
            }
            PartitionRequest::Unwatch => self.requests.watches.unwatch(caller, &mut self.replicas),
            PartitionRequest::SyncReport(targets) => self.handle_sync_report(now, &targets, hooks, out),
            PartitionRequest::Scrub { partition, from } => self.replicas.suspect(partition, from..WHOLE_LOG.end),
            PartitionRequest::Read { targets } => {
                self.requests.watches.unwatch(caller, &mut self.replicas);
                let (_, mut reader) = self.watches();
                reader.handle_read(now, caller, &targets, out);
            }
            PartitionRequest::ListOffsets { targets } => {
                self.requests.searches.handle_request(
                    now.mono,
                    caller,
                    &targets,
                    &mut self.replicas,
                    &mut self.jobs,
                    out,
                );
            }
            PartitionRequest::ConfirmLatest(target) => self.handle_confirm_latest(now, caller, target, out),
            PartitionRequest::EpochEnds { targets } => {
                let ends = targets.iter().map(|target| requests::epoch_end(target, &self.replicas)).collect();
                respond(caller, PartitionResponse::EpochEnds(ends), out);
            }
            PartitionRequest::DeleteRecords { deadline, targets } => {
                self.handle_delete_records(now, caller, deadline, &targets, hooks, out);
            }
            PartitionRequest::Share(_) | PartitionRequest::RestorePoint(_) | PartitionRequest::DescribeLogDirs => {
                unreachable!("the data plane handles what concerns more than the replicas")
            }
        }
    }

    /// Reports to the fetch sessions which of their idle partitions have changed. Must follow every input.
    pub(crate) fn wake_idle_readers(&mut self, now: Now, out: &mut Outbox) {
        let (watches, mut reader) = self.watches();
        watches.idle.wake_changed(now, &mut reader, out);
    }

    /// Records when the driver finished the last input, for the metrics of the produce requests in it.
    pub(crate) fn note_handled(&mut self, now: Instant) {
        self.requests.produces.note_written(now);
    }

    fn handle_produce(
        &mut self,
        now: Now,
        caller: Caller,
        (acks, deadline, earlier): (Acks, Instant, EarlierBatches),
        (batches, transaction): (Vec<(PartitionId, Bytes)>, Option<InTransaction>),
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) {
        // Only the wait for other replicas can time out. Otherwise a client would resend what the leader has stored.
        let deadline = Some(deadline).filter(|_| acks == Acks::All);
        let produce = self.requests.produces.begin(caller, batches.len(), deadline);

        for (index, (partition, bytes)) in batches.into_iter().enumerate() {
            let waiter = (produce, index);
            let header =
                BatchHeader::parse(&bytes).ok().filter(|header| header.is_transactional() && header.has_producer_id());
            let outcome = match (header, &transaction) {
                (None, _) => self.append(now, Batch { partition, bytes: &bytes, acks, earlier, waiter }, hooks, out),
                (Some(_), None) if verify_crc(&bytes).is_err() => {
                    self.requests.appender.note_rejection(now.mono, partition, &mut self.replicas);
                    Some(Err(ErrorCode::CorruptMessage.into()))
                }
                (Some(_), None) => Some(Err(ErrorCode::TransactionalIdAuthorizationFailed.into())),
                (Some(header), Some(transaction)) => {
                    let producer = Producer::new(header.producer_id, header.producer_epoch);
                    let sequence = header.base_sequence;
                    let write = TxnWrite::Batch(TxnBatch { bytes, sequence, acks, earlier, waiter });
                    self.write_in_transaction(now, (partition, producer), transaction.clone(), write, hooks, out);
                    None
                }
            };

            // A batch without an outcome is parked in its leader, or was passed to `write_in_transaction`.
            if let Some(outcome) = outcome {
                self.requests.produces.complete(produce, index, outcome, out);
            }
        }
    }

    fn handle_produce_at(
        &mut self,
        now: Now,
        caller: Caller,
        deadline: Instant,
        batches: &[(PartitionId, Bytes, Offset)],
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) {
        let produce = self.requests.produces.begin(caller, batches.len(), Some(deadline));
        for (index, &(partition, ref bytes, offset)) in batches.iter().enumerate() {
            let outcome = match self.replicas.leader(partition) {
                Ok(leader) if leader.replica.log.end_offset() != offset => {
                    Some(Err(ErrorCode::OffsetOutOfRange.into()))
                }
                Ok(_) | Err(_) => {
                    let earlier = EarlierBatches::Unknown;
                    let batch = Batch { partition, bytes, acks: Acks::All, earlier, waiter: (produce, index) };
                    self.append(now, batch, hooks, out)
                }
            };
            if let Some(outcome) = outcome {
                self.requests.produces.complete(produce, index, outcome, out);
            }
        }
    }

    fn handle_confirm_latest(&mut self, now: Now, caller: Caller, target: ListOffsetsTarget, out: &mut Outbox) {
        self.requests.confirmations.begin(now.mono, caller, target, &mut self.replicas, out);
        if let Ok(leader) = self.replicas.leader(target.partition) {
            self.requests.watches.mark_appended(&leader.replica.watchers);
        }
        self.requests.confirmations.release(target.partition, &self.replicas, out);
    }

    /// Appends one batch. Returns `None` if its outcome has to wait.
    pub(super) fn append(
        &mut self,
        now: Now,
        batch: Batch<'_>,
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) -> Option<ProduceOutcome> {
        let Self { requests, replicas, durability, traffic, .. } = self;
        let result = requests.appender.append(now, batch, replicas, durability.wal_mut(), traffic, out);
        if result.is_ok() {
            self.after_append(now, batch.partition, batch.bytes.len(), hooks, out);
        }
        result.transpose()
    }

    /// Appends transaction markers, and responds as to a produce request with `acks=all`.
    fn handle_markers(
        &mut self,
        now: Now,
        caller: Caller,
        markers: &[Marker],
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) {
        let produce = self.requests.produces.begin(caller, markers.len(), Some(now.mono + TRANSACTION_WRITE_WAIT_MAX));
        for (index, marker) in markers.iter().enumerate() {
            if let Some(outcome) = self.append_marker(now, marker, (produce, index), hooks, out) {
                self.requests.produces.complete(produce, index, outcome, out);
            }
        }
    }

    fn append_marker(
        &mut self,
        now: Now,
        marker: &Marker,
        waiter: (ProduceId, usize),
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) -> Option<ProduceOutcome> {
        let &(id, _, ref end) = marker;
        let is_blocked = out.halt.is_some() || hooks.blocks_markers(id);
        let appended = match requests::append_marker(now, marker, waiter, is_blocked, &mut self.replicas) {
            Ok(appended) => appended,
            Err(code) => return Some(Err(code.into())),
        };

        if let Some(offset) = appended.offset {
            self.requests.verifications.note_marker(id, end);
            self.traffic.entry(id).or_default().markers_in += 1;
            hooks.handle_marker(id, offset, end, out);
        }

        let result = requests::finish_append(id, appended.accepted, &mut self.replicas, self.durability.wal_mut(), out);
        if result.is_ok() {
            self.after_append(now, id, BatchHeader::LEN, hooks, out);
        }
        result.transpose()
    }

    fn handle_probe(
        &mut self,
        now: Now,
        caller: Caller,
        watch: Watch,
        stays: bool,
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) {
        // A follower's fetch is also its acknowledgement. It counts first, so that the probe sees the new high
        // watermark.
        for target in watch.targets.iter().filter(|target| target.replica.is_some()) {
            self.handle_follower_fetch(now, target, hooks, out);
        }

        let (watches, mut reader) = self.watches();
        watches.handle_probe(now, caller, watch, stays, &mut reader, out);
    }

    fn extend_watch(
        &mut self,
        now: Now,
        caller: Caller,
        targets: Vec<FetchTarget>,
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) {
        if !self.requests.watches.contains(caller) {
            return;
        }
        for target in targets.iter().filter(|target| target.replica.is_some()) {
            self.handle_follower_fetch(now, target, hooks, out);
        }
        self.requests.watches.extend(caller, targets, &mut self.replicas);
    }

    /// Records the wall clock time of another node.
    pub(crate) fn record_clock(&mut self, now: Now, node: BrokerId, wall: WallMs) {
        // A broker that has taken over a leader's address gets its own fetches. Its clock must not count twice.
        if node != self.config.broker || planted::is(Bug::OwnClockCountedTwice) {
            self.cleaning.clocks_mut().record(now.mono, node, wall);
        }
    }

    /// Records a follower's progress from its fetch.
    fn handle_follower_fetch(&mut self, now: Now, target: &FetchTarget, hooks: &mut dyn Hooks, out: &mut Outbox) {
        let id = target.partition;
        if let Some(FetchingReplica { broker, wall: Some(wall), .. }) = target.replica {
            self.record_clock(now, broker, wall);
        }
        self.advance_repairs(now, target);

        // The position of a log that is about to be discarded must not count.
        if requests::must_start_over(target, self.image.as_deref(), &self.replicas) {
            return;
        }
        let Some(leader) = self.replicas.leaders.get_mut(&id) else { return };
        let Some(image) = &self.image else { return };
        if !leader.handle_follower_fetch(now.mono, image, target) {
            return;
        }
        self.replication.isr_changes_mut().handle_follower_progress(now.mono, id, image, leader);

        // The running compaction could drop tombstones that this follower has yet to fetch.
        if leader.replica.log.drops_tombstones_from(target.offset) {
            self.cleaning.stop_compaction_of(id, &mut self.replicas, out);
        }

        self.advance_leader(now, id, hooks, out);
        self.respond_to_deletions(now, out);
    }

    /// Records that a follower has synced more of what it had at its last fetch.
    fn handle_sync_report(&mut self, now: Now, targets: &[FetchTarget], hooks: &mut dyn Hooks, out: &mut Outbox) {
        for target in targets {
            if requests::must_start_over(target, self.image.as_deref(), &self.replicas) {
                continue;
            }
            let id = target.partition;
            let Some(leader) = self.replicas.leaders.get_mut(&id) else { continue };
            let Some(image) = &self.image else { continue };
            if leader.handle_sync_report(target) {
                self.replication.isr_changes_mut().handle_follower_progress(now.mono, id, image, leader);
                self.advance_leader(now, id, hooks, out);
            }
        }
    }

    fn advance_repairs(&mut self, now: Now, target: &FetchTarget) {
        let id = target.partition;
        let Some(leader) = self.replicas.leaders.get_mut(&id) else { return };
        let Some(image) = &self.image else { return };
        match leader.handle_damage_report(now.mono, image, target) {
            None => {}
            Some(RepairStep::Verify) => self.replicas.suspect(id, WHOLE_LOG),
            Some(RepairStep::Propose) => self.replication.isr_changes_mut().mark_due(id),
        }
    }

    fn handle_delete_records(
        &mut self,
        now: Now,
        caller: Caller,
        deadline: Instant,
        targets: &[(PartitionId, Option<Offset>)],
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) {
        let delete = |&(id, offset): &(PartitionId, Option<Offset>)| {
            let start = requests::delete_records(id, offset, &mut self.replicas, &mut self.requests.watches, out);
            match start {
                Ok(start) if self.replicas.state_of(id).tier.is_some() => {
                    hooks.handle_tiered_deletion(now, id, start, self, out);
                }
                Ok(_) => self.apply_retention(now, id, out),
                Err(_) => {}
            }
            (id, start)
        };
        let rows = targets.iter().map(delete).collect();

        self.requests.deletions.insert(caller, deadline, rows);
        self.replicas.syncs.notify_after_sync(caller);
    }
}
