//! Requests that arrive twice, or outlive the process that sent them.
//!
//! A broker retries a request to the controller on a new connection when the response is late. The first attempt may
//! sit in a proxy or a socket buffer, and be read after its sender has restarted. Other faults rarely produce that, so
//! this one sends the duplicate itself.

use std::time::Duration;

use bytes::Bytes;
use highwater_core::ids::{BrokerId, ConnectionId, PartitionId, PartitionIndex, ShardId, TopicId};
use highwater_wire::{AnyRequest, ApiKey, decode_request};

use super::peers::api_of;
use super::{Event, OnConnection, Simulation};
use crate::network::Dialler;

/// The requests that are duplicated. Heartbeats are not, because they would make a dead broker look alive.
const REPEATED: [ApiKey; 4] =
    [ApiKey::JoinQuorum, ApiKey::BrokerRegistration, ApiKey::AlterPartition, ApiKey::AllocateProducerIds];

/// The delay between the successor's request and the stale one.
const AFTER_US: (u64, u64) = (100, 300_000);

/// The delay between a running broker's request and its duplicate.
const REPEATED_AFTER_US: (u64, u64) = (500, 3_000_000);

/// A request, the incarnation that sent it, and its destination broker and listener.
#[derive(Debug)]
pub(super) struct Echo {
    frame: Bytes,
    broker: usize,
    incarnation: u64,
    to: (usize, usize),
}

impl Simulation {
    /// A broker sends a request. The last requests of its earlier incarnations may follow, since they do most harm
    /// while it takes over.
    pub(super) fn maybe_echo(&mut self, broker: usize, id: ConnectionId, frame: &Bytes) {
        let is_to_controller = |api: &ApiKey| REPEATED.contains(api) || *api == ApiKey::BrokerHeartbeat;
        let Some(api) = api_of(frame).filter(is_to_controller) else { return };
        let (present, per_mille) = (self.brokers[broker].incarnation, self.brokers[broker].echo_per_mille);
        self.last_requests.insert((broker, api, present), frame.clone());
        let Some(connection) = self.network.find(id).filter(|_| per_mille > 0) else { return };
        let to = (connection.broker, connection.listener);
        for api in REPEATED {
            let last = self.last_requests.range((broker, api, 0)..(broker, api, present)).next_back();
            let Some((&(_, _, incarnation), frame)) = last.filter(|_| self.fault_rng.chance(per_mille)) else {
                continue;
            };
            let at = self.queue.now() + Duration::from_micros(self.fault_rng.skewed(AFTER_US.0, AFTER_US.1));
            self.queue.schedule(at, Event::Echo(Echo { frame: frame.clone(), broker, incarnation, to }));
            if api == ApiKey::BrokerRegistration {
                // A registration also renews the session, so it is replayed only once.
                self.last_requests.remove(&(broker, api, incarnation));
            }
        }
    }

    /// A broker sends a request, which may be one that it has sent before and given up: that one arrives later.
    pub(super) fn maybe_repeat(&mut self, broker: usize, id: ConnectionId, frame: &Bytes) {
        let is_repeated = self.repeats_per_mille > 0
            && matches!(
                api_of(frame),
                Some(
                    ApiKey::RaftMessages
                        | ApiKey::AlterPartition
                        | ApiKey::AddPartitionsToTxn
                        | ApiKey::WriteTxnMarkers
                )
            )
            && self.fault_rng.chance(self.repeats_per_mille);
        let Some(connection) = self.network.find(id).filter(|_| is_repeated) else { return };
        // No process has incarnation 0, so the response is dropped.
        let echo = Echo { frame: frame.clone(), broker, incarnation: 0, to: (connection.broker, connection.listener) };
        let after = Duration::from_micros(self.fault_rng.skewed(REPEATED_AFTER_US.0, REPEATED_AFTER_US.1));
        let incarnation = self.brokers[broker].incarnation;
        self.queue.schedule(self.before_heal(self.queue.now() + after), Event::Repeat { broker, incarnation, echo });
    }

    /// Whether a request proposes an ISR that the controller could still accept. Such a request is not duplicated: a
    /// leader knows when its own attempt may be in flight, and only then keeps waiting for a rejected member.
    pub(super) fn is_open_proposal(&self, echo: &Echo) -> bool {
        let Ok((_, AnyRequest::AlterPartition(request))) = decode_request(&echo.frame.slice(size_of::<i32>()..)) else {
            return false;
        };
        let Some(image) = self.oracle.newest_image() else { return false };
        let runs_in = |broker, epoch| image.broker(BrokerId(broker)).is_some_and(|broker| broker.epoch == epoch);
        request.topics.iter().any(|topic| {
            topic.partitions.iter().any(|proposal| {
                let id =
                    PartitionId { topic: TopicId(topic.topic_id.0), index: PartitionIndex(proposal.partition_index) };
                image.partition(id).is_some_and(|row| row.partition_epoch.0 == proposal.partition_epoch)
                    && proposal.new_isr_with_epochs.iter().all(|member| runs_in(member.broker_id, member.broker_epoch))
            })
        })
    }

    pub(super) fn echo(&mut self, Echo { frame, broker, incarnation, to }: Echo) {
        self.connections_made += 1;
        let id = ConnectionId(self.connections_made);
        // Shards count the names of their connections up, so these are free.
        let name = ConnectionId(u64::MAX - id.0);
        let at = self.network.dial(
            id,
            Dialler::Shard { broker, incarnation, shard: ShardId::CONTROLLER, name },
            to,
            self.queue.now(),
        );
        self.queue.schedule(at, Event::Connection { id, what: OnConnection::Dialled });
        self.send(id, frame);
    }
}
