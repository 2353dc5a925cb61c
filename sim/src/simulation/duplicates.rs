//! Requests that arrive twice, or outlive the process that sent them.
//!
//! A broker retries a request to the controller on a new connection when the response is late. The first attempt may
//! sit in a proxy or a socket buffer, and be read after its sender has restarted. Other faults rarely produce that, so
//! this one sends the duplicate itself.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use highwater_core::ids::{BrokerId, PartitionId, PartitionIndex, TopicId};
use highwater_wire::{AnyRequest, ApiKey, decode_request};

use super::Event;
use super::peers::api_of;
use crate::broker::Broker;
use crate::oracle::Oracle;
use crate::queue::EventQueue;
use crate::rng::Stream;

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
    pub frame: Bytes,
    pub broker: usize,
    pub incarnation: u64,
    pub to: (usize, usize),
}

/// Decides which inter-broker requests arrive a second time, and when.
#[derive(Default)]
pub(super) struct Duplicates {
    /// Each broker's last request to a controller, by API and incarnation.
    last_requests: BTreeMap<(usize, ApiKey, u64), Bytes>,
    /// How many of a thousand requests among brokers arrive once more.
    repeats_per_mille: u32,
}

impl Duplicates {
    pub fn set_repeats_per_mille(&mut self, per_mille: u32) {
        self.repeats_per_mille = per_mille;
    }

    /// A broker sends a request. The last requests of its earlier incarnations may follow, since they do most harm
    /// while it takes over.
    pub fn maybe_echo(
        &mut self,
        broker: usize,
        sender: &Broker,
        to: Option<(usize, usize)>,
        frame: &Bytes,
        rng: &mut Stream,
        queue: &mut EventQueue<Event>,
    ) {
        let is_to_controller = |api: &ApiKey| REPEATED.contains(api) || *api == ApiKey::BrokerHeartbeat;
        let Some(api) = api_of(frame).filter(is_to_controller) else { return };
        let present = sender.incarnation;
        let per_mille = sender.echo_per_mille;
        self.last_requests.insert((broker, api, present), frame.clone());

        let Some(to) = to.filter(|_| per_mille > 0) else { return };
        for api in REPEATED {
            let last = self.last_requests.range((broker, api, 0)..(broker, api, present)).next_back();
            let Some((&(_, _, incarnation), frame)) = last.filter(|_| rng.chance(per_mille)) else {
                continue;
            };
            let at = queue.now() + Duration::from_micros(rng.skewed(AFTER_US.0, AFTER_US.1));
            queue.schedule(at, Event::Echo(Echo { frame: frame.clone(), broker, incarnation, to }));
            if api == ApiKey::BrokerRegistration {
                // A registration also renews the session, so it is replayed only once.
                self.last_requests.remove(&(broker, api, incarnation));
            }
        }
    }

    /// A broker sends a request, which may be one that it has sent before and given up: that one arrives later.
    /// Returns the duplicate with its delay.
    pub fn draw_repeat(
        &self,
        broker: usize,
        to: Option<(usize, usize)>,
        frame: &Bytes,
        rng: &mut Stream,
    ) -> Option<(Duration, Echo)> {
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
            && rng.chance(self.repeats_per_mille);
        let to = to.filter(|_| is_repeated)?;

        // No process has incarnation 0, so the response is dropped.
        let echo = Echo { frame: frame.clone(), broker, incarnation: 0, to };
        let after = Duration::from_micros(rng.skewed(REPEATED_AFTER_US.0, REPEATED_AFTER_US.1));
        Some((after, echo))
    }
}

impl Echo {
    /// Whether a request proposes an ISR that the controller could still accept. Such a request is not duplicated: a
    /// leader knows when its own attempt may be in flight, and only then keeps waiting for a rejected member.
    pub fn is_open_proposal(&self, oracle: &Oracle) -> bool {
        let Ok((_, AnyRequest::AlterPartition(request))) = decode_request(&self.frame.slice(size_of::<i32>()..)) else {
            return false;
        };
        let Some(image) = oracle.newest_image() else { return false };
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
}
