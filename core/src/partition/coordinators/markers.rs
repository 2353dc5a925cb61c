//! Brings the markers of decided transactions to their partitions, whichever broker leads those by then.
//!
//! A delivery goes in rounds: one request to each leader of a partition that still lacks the marker. When none is left, the
//! coordinator hears of it. A delivery ends with its coordinator; the next one finds the decision in the log and begins again.
//!
//! Invariants:
//! * No marker leaves before its decision is committed.
//! * A delivery is due at some time, or has requests on their way.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_wire::records::ControlType;
use highwater_wire::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic};
use highwater_wire::{ErrorCode, WriteTxnMarkersRequest, WriteTxnMarkersResponse};

use super::{AllCoordinators, Occasion};
use crate::ids::{BrokerId, LeaderEpoch, Offset, PartitionId};
use crate::limits::COORDINATOR_RETRY;
use crate::metadata::Image;
use crate::metadata::features::TRANSACTIONS_BUMP_EPOCHS;
use crate::outbox::Outbox;
use crate::partition::Partitions;
use crate::partition::errands::{Errand, Purpose};
use crate::planted::{self, Bug};
use crate::time::{Instant, Now, Reason};
use crate::txn::{PartitionNames, TxnCoordinator, TxnRequest};

/// The pause after a first round that has failed; it doubles up to [`COORDINATOR_RETRY`].
const BACKOFF: Duration = Duration::from_millis(10);

/// A coordinator's partition, and the offset of a decision in it.
type Key = (PartitionId, Offset);

/// Names a delivery across the coordinators that a partition has had.
#[derive(Clone, Copy, Debug)]
pub struct DeliveryId(Key, LeaderEpoch);

/// The deliveries of one shard's coordinators.
#[derive(Default)]
pub(super) struct Deliveries {
    all: BTreeMap<Key, Delivery>,
    due: BTreeSet<(Instant, Key)>,
}

struct Delivery {
    lacking: PartitionNames,
    /// Requests of this round without an answer.
    unanswered: usize,
    backoff: Duration,
}

impl AllCoordinators {
    /// Begins to deliver what a coordinator has decided, as far as that is committed.
    pub(super) fn begin_deliveries(&mut self, id: PartitionId) {
        let Some(hosting) = self.transactions.by_partition.get(&id).filter(|hosting| hosting.is_live()) else { return };
        let (machine, committed) = (hosting.hosted.machine(), hosting.hosted.committed());
        for decision in
            machine.decisions().take_while(|decision| *decision < committed || planted::is(Bug::MarkersBeforeDecision))
        {
            if let Entry::Vacant(place) = self.deliveries.all.entry((id, decision)) {
                let (state, _) = machine.decided_at(decision).expect("it was listed");
                place.insert(Delivery { lacking: state.partitions.clone(), unanswered: 0, backoff: BACKOFF });
                self.deliveries.due.insert((Instant(0), (id, decision)));
            }
        }
    }
}

impl Partitions {
    /// Begins the rounds that are due, and completes the transactions that need none.
    pub(in crate::partition) fn deliver_markers(&mut self, now: Now, errands: &mut Vec<Errand>, out: &mut Outbox) {
        while out.halt.is_none()
            && let Some(key) = self.coordinators.deliveries.take_due(now.mono)
        {
            let id = DeliveryId(key, self.replicas.leaders[&key.0].state().leader_epoch);
            let marker = self.marker_of(id);
            let image = self.image.as_ref().expect("partitions are led by what an image says");
            let delivery = self.coordinators.deliveries.all.get_mut(&key).expect("it was due");
            // A topic that was deleted needs no marker.
            delivery.lacking = delivery.lacking.iter().filter(|name| image.partition_named(*name).is_some()).collect();
            for (to, topics) in by_leader(image, &delivery.lacking) {
                let request = WriteTxnMarkersRequest { markers: vec![WritableTxnMarker { topics, ..marker.clone() }] };
                errands.push(Errand { to, request: request.into(), purpose: Purpose::Markers(id) });
                delivery.unanswered += 1;
            }
            if delivery.is_done() {
                self.complete(now, key, out);
            } else if delivery.unanswered == 0 {
                self.coordinators.deliveries.put_off(now.mono, key);
            }
        }
    }

    /// Takes a leader's answer, or its loss.
    pub(in crate::partition) fn handle_delivered(
        &mut self,
        now: Now,
        DeliveryId(key, epoch): DeliveryId,
        response: Option<WriteTxnMarkersResponse>,
    ) {
        let is_current = self.replicas.leaders.get(&key.0).is_some_and(|leader| leader.state().leader_epoch == epoch);
        let deliveries = &mut self.coordinators.deliveries;
        let Some(delivery) = deliveries.all.get_mut(&key).filter(|_| is_current) else { return };
        let settled = response.as_ref().map(settled).unwrap_or_default();
        delivery.lacking = delivery.lacking.iter().filter(|name| !settled.contains(*name)).collect();
        delivery.unanswered -= 1;
        if delivery.unanswered > 0 {
            return;
        }
        if !delivery.is_done() && !planted::is(Bug::MarkersNotRetried) {
            return deliveries.put_off(now.mono, key);
        }
        delivery.lacking = PartitionNames::default();
        deliveries.due.insert((now.mono, key));
    }

    fn marker_of(&self, DeliveryId((partition, decision), epoch): DeliveryId) -> WritableTxnMarker {
        let decided = self.coordinators.live_txn(partition).and_then(|machine| machine.decided_at(decision));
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

    fn complete(&mut self, now: Now, key @ (partition, decision): Key, out: &mut Outbox) {
        self.decide::<TxnCoordinator>(now, partition, Occasion::Own, TxnRequest::MarkersWritten(decision), out);
        let is_unwritten =
            self.coordinators.live_txn(partition).is_some_and(|machine| machine.decided_at(decision).is_some());
        if is_unwritten {
            return self.coordinators.deliveries.put_off(now.mono, key);
        }
        self.coordinators.deliveries.all.remove(&key);
        self.release_early_calls(now, partition, decision, out);
    }
}

impl Deliveries {
    pub(super) fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        self.due.first().map(|(at, _)| (*at, "markers"))
    }

    /// The coordinator in a partition has ended.
    pub(super) fn call_off(&mut self, id: PartitionId) {
        self.all.retain(|key, _| key.0 != id);
        self.due.retain(|(_, key)| key.0 != id);
    }

    fn take_due(&mut self, now: Instant) -> Option<Key> {
        self.due.first().filter(|(at, _)| *at <= now)?;
        self.due.pop_first().map(|(_, key)| key)
    }

    fn put_off(&mut self, now: Instant, key: Key) {
        let delivery = self.all.get_mut(&key).expect("the caller has it");
        self.due.insert((now + delivery.backoff, key));
        delivery.backoff = (delivery.backoff * 2).min(COORDINATOR_RETRY);
    }
}

impl Delivery {
    fn is_done(&self) -> bool {
        self.lacking.iter().next().is_none()
    }
}

/// What to ask of each broker. Partitions without a leader wait for another round.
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

/// The partitions that have taken the marker, or in which the producer is past it.
fn settled(response: &WriteTxnMarkersResponse) -> PartitionNames {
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
