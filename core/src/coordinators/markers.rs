//! Delivers the markers of decided transactions to the current leaders of their partitions.
//!
//! Each attempt sends one request to every leader of a partition that still lacks the marker. When none is left, the
//! coordinator completes the transaction. A delivery ends with its coordinator; the next coordinator finds the decision
//! in the log and starts again.
//!
//! Invariants:
//! * No marker is sent before its decision is committed.
//! * A delivery is scheduled, or has requests in flight.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use highwater_base::Backoff;
use highwater_wire::records::ControlType;
use highwater_wire::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic};
use highwater_wire::{ErrorCode, WriteTxnMarkersRequest, WriteTxnMarkersResponse};

use super::{EarlyCall, HostedCoordinators, Trigger};
use crate::ids::{BrokerId, Offset, PartitionId};
use crate::limits::COORDINATOR_RETRY;
use crate::metadata::Image;
use crate::metadata::features::TRANSACTIONS_BUMP_EPOCHS;
use crate::outbox::Outbox;
use crate::partition::LocalReplicas;
use crate::planted::{self, Bug};
use crate::rpc::{BrokerRpc, DeliveryId, RpcPurpose};
use crate::time::{Instant, Now, Reason};
use crate::txn::{PartitionNames, TxnCoordinator, TxnRequest};

/// The pauses after failed attempts.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), COORDINATOR_RETRY);

/// A coordinator's partition, and the offset of a decision in it.
type Key = (PartitionId, Offset);

/// The deliveries of one shard's coordinators.
#[derive(Default)]
pub(super) struct Deliveries {
    all: BTreeMap<Key, Delivery>,
    due: BTreeSet<(Instant, Key)>,
}

struct Delivery {
    remaining: PartitionNames,
    /// The requests of this attempt that are in flight.
    pending: usize,
    retries: u32,
}

impl HostedCoordinators {
    /// Starts the deliveries for a coordinator's committed decisions.
    pub(super) fn begin_deliveries(&mut self, id: PartitionId) {
        let Some(hosting) = self.transactions.by_partition.get(&id).filter(|hosting| hosting.is_live()) else { return };
        let machine = hosting.hosted.machine();
        let committed = hosting.hosted.committed();

        // Deliveries begin in log order, so those that wait for a leader are not visited again.
        let newest = self.deliveries.all.range((id, Offset(0))..=(id, Offset(i64::MAX))).next_back();
        let from = newest.map_or(Offset(0), |((_, decision), _)| Offset(decision.0 + 1));
        let may_begin = |decision: &Offset| *decision < committed || planted::is(Bug::MarkersBeforeDecision);
        for decision in machine.decisions_from(from).take_while(may_begin) {
            let (state, control) = machine.decided_at(decision).expect("it was listed");
            self.hold.commits_begun += u64::from(control == ControlType::Commit);
            let delivery = Delivery { remaining: state.partitions.clone(), pending: 0, retries: 0 };
            self.deliveries.all.insert((id, decision), delivery);
            self.deliveries.due.insert((Instant(0), (id, decision)));
        }
    }

    /// Takes the next delivery that is due, for [`Self::deliver`].
    pub(crate) fn take_due_delivery(&mut self, now: Instant) -> Option<Key> {
        self.deliveries.take_due(now)
    }

    /// Sends the markers that a delivery still lacks. If there are none, completes its transaction, and returns the
    /// calls that waited for that.
    pub(crate) fn deliver(
        &mut self,
        now: Now,
        key: Key,
        rpcs: &mut Vec<BrokerRpc>,
        replicas: &mut dyn LocalReplicas,
        out: &mut Outbox,
    ) -> VecDeque<EarlyCall> {
        let id = DeliveryId(key, replicas.expect_leader(key.0).state().leader_epoch);
        let marker = self.marker_of(id);
        let image = self.image.as_ref().expect("leadership comes from an image");
        let delivery = self.deliveries.all.get_mut(&key).expect("it was due");

        // A topic that was deleted needs no marker.
        delivery.remaining = delivery.remaining.iter().filter(|name| image.partition_named(*name).is_some()).collect();
        for (to, topics) in by_leader(image, &delivery.remaining) {
            let request = WriteTxnMarkersRequest { markers: vec![WritableTxnMarker { topics, ..marker.clone() }] };
            rpcs.push(BrokerRpc { to, request: request.into(), purpose: RpcPurpose::Markers(id) });
            delivery.pending += 1;
        }

        if delivery.is_done() {
            return self.complete(now, key, replicas, out);
        }
        if delivery.pending == 0 {
            self.deliveries.postpone(now.mono, key);
        }
        VecDeque::new()
    }

    /// Handles a leader's response. `None` if the request has failed.
    pub(crate) fn handle_delivered(
        &mut self,
        now: Now,
        DeliveryId(key, epoch): DeliveryId,
        response: Option<WriteTxnMarkersResponse>,
        replicas: &dyn LocalReplicas,
    ) {
        let is_current = replicas.leader(key.0).is_some_and(|leader| leader.state().leader_epoch == epoch);
        let deliveries = &mut self.deliveries;
        let Some(delivery) = deliveries.all.get_mut(&key).filter(|_| is_current) else { return };

        let completed = response.as_ref().map(completed).unwrap_or_default();
        delivery.remaining = delivery.remaining.iter().filter(|name| !completed.contains(*name)).collect();
        delivery.pending -= 1;
        if delivery.pending > 0 {
            return;
        }

        if !delivery.is_done() && !planted::is(Bug::MarkersNotRetried) {
            return deliveries.postpone(now.mono, key);
        }
        delivery.remaining = PartitionNames::default();
        deliveries.due.insert((now.mono, key));
    }

    fn marker_of(&self, DeliveryId((partition, decision), epoch): DeliveryId) -> WritableTxnMarker {
        let decided = self.live_txn(partition).and_then(|machine| machine.decided_at(decision));
        let (state, control) = decided.expect("a delivery ends with its transaction or its coordinator");
        WritableTxnMarker {
            producer_id: state.producer.id.0,
            producer_epoch: state.producer.epoch.0,
            transaction_result: control == ControlType::Commit,
            topics: Vec::new(),
            coordinator_epoch: epoch.0,
            transaction_version: if state.bumps_epoch { TRANSACTIONS_BUMP_EPOCHS as i8 } else { 0 },
            decision: decision.0,
        }
    }

    fn complete(
        &mut self,
        now: Now,
        key @ (partition, decision): Key,
        replicas: &mut dyn LocalReplicas,
        out: &mut Outbox,
    ) -> VecDeque<EarlyCall> {
        self.decide::<TxnCoordinator>(
            now,
            partition,
            Trigger::Own,
            TxnRequest::MarkersWritten(decision),
            replicas,
            out,
        );
        let is_unwritten = self.live_txn(partition).is_some_and(|machine| machine.decided_at(decision).is_some());
        if is_unwritten {
            self.deliveries.postpone(now.mono, key);
            return VecDeque::new();
        }
        self.deliveries.all.remove(&key);
        self.take_early_calls(partition, decision)
    }
}

impl Deliveries {
    pub(super) fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        self.due.first().map(|(at, _)| (*at, "markers"))
    }

    /// Cancels the deliveries of a coordinator that has ended.
    pub(super) fn cancel(&mut self, id: PartitionId) {
        self.all.retain(|key, _| key.0 != id);
        self.due.retain(|(_, key)| key.0 != id);
    }

    fn take_due(&mut self, now: Instant) -> Option<Key> {
        self.due.first().filter(|(at, _)| *at <= now)?;
        self.due.pop_first().map(|(_, key)| key)
    }

    fn postpone(&mut self, now: Instant, key: Key) {
        let delivery = self.all.get_mut(&key).expect("the caller has it");
        self.due.insert((now + BACKOFF.delay(delivery.retries), key));
        delivery.retries = delivery.retries.saturating_add(1);
    }
}

impl Delivery {
    fn is_done(&self) -> bool {
        self.remaining.iter().next().is_none()
    }
}

/// The partitions to request from each broker. Partitions without a leader wait for the next attempt.
fn by_leader(image: &Image, partitions: &PartitionNames) -> BTreeMap<BrokerId, Vec<WritableTxnMarkerTopic>> {
    let mut leaders = BTreeMap::<_, Vec<WritableTxnMarkerTopic>>::new();
    for (name, index) in partitions.iter() {
        let Some((Some(leader), epoch)) =
            image.partition_named((name, index)).map(|(_, row)| (row.leader, row.leader_epoch))
        else {
            continue;
        };
        let topics = leaders.entry(leader).or_default();
        let mut topic = topics
            .pop_if(|last| last.name == name)
            .unwrap_or_else(|| WritableTxnMarkerTopic { name: name.to_owned(), ..Default::default() });
        topic.partition_indexes.push(index);
        topic.leader_epochs.push(epoch.0);
        topics.push(topic);
    }
    leaders
}

/// The partitions that have written the marker, or in which the producer already has a newer epoch.
fn completed(response: &WriteTxnMarkersResponse) -> PartitionNames {
    let codes = [ErrorCode::None, ErrorCode::InvalidProducerEpoch].map(ErrorCode::code);
    let topics = response.markers.iter().flat_map(|marker| &marker.topics);
    topics
        .flat_map(|topic| {
            topic
                .partitions
                .iter()
                .filter(|row| codes.contains(&row.error_code))
                .map(|row| (topic.name.as_str(), row.partition_index))
        })
        .collect()
}
