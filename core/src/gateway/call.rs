//! A request in progress, and the context in which its handler runs.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_security::Principal;
use highwater_security::sasl::Identity;
use highwater_wire::describe_activity::ActivitySample;
use highwater_wire::list_groups::Coverage;
use highwater_wire::{
    ActAsResponse, AnyResponse, ApiKey, DescribeBacklogRequest, IdentifyBrokerResponse, Piece,
    StartSharePartitionsRequest,
};

use super::authentication::Authenticator;
use super::authorization::{Denials, ForwardedFor};
use super::connection::Connection;
use super::controller_port::Fallbacks;
use super::fetch_session::FetchSessions;
use super::producer_ids::ProducerIds;
use super::share::ShareSessions;
use super::suspected_brokers::SuspectedBrokers;
use super::throttle::Throttle;
use super::validation::Validation;
use crate::config::BrokerConfig;
use crate::controller::ControllerRequest;
use crate::disk::FileSlice;
use crate::event::Requester;
use crate::group::{Client, GroupCall, GroupClientRequest};
use crate::ids::{BrokerId, ConnectionId, PartitionId, ShardId, Ticket};
use crate::measure::ProduceLatency;
use crate::message::{PartitionRequest, QuorumRequest, ShardMessage};
use crate::metadata::{Image, Memoized, coordinator_coverage};
use crate::outbox::{CloseReason, Outbox, Part, Reply};
use crate::replicated::Asker;
use crate::rpc::{BrokerRpc, RpcPurpose};
use crate::time::{Instant, Now};
use crate::txn::TxnCall;
use crate::unconfirmed::UnconfirmedLeaders;
use crate::usage::UsageTable;

/// Names a request in progress within its gateway.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CallId(pub(super) u64);

/// Who a request comes from, and what its header says.
#[derive(Debug)]
pub(super) struct Caller {
    pub(super) api: ApiKey,
    /// The version of the request.
    pub(super) version: i16,
    pub(super) correlation_id: i32,
    /// The length of the frame.
    pub(super) request_bytes: usize,
    /// The memory that the request holds while it waits, as all limits on requests in progress count it.
    pub(super) memory_bytes: usize,
    /// The bytes that count towards `queued.max.unsynced.bytes`.
    pub(super) admitted_bytes: usize,
    /// None for the gateway's own shard.
    pub(super) connection: Option<ConnectionId>,
    /// Which listener the client came through.
    pub(super) listener: usize,
    /// The `client.id` in the request's header.
    pub(super) client_id: Option<String>,
    /// The client's address.
    pub(super) peer: IpAddr,
    /// The addresses of the caller for whom the client connects.
    pub(super) forwarded_for: ForwardedFor,
    /// The client's authenticated identity.
    pub(super) identity: Identity,
    /// Whether a node acts for it, after ActAs.
    pub(super) has_agent: bool,
    /// Whether an earlier request of the connection is still in progress.
    pub(super) is_behind: bool,
    /// When the gateway got its request.
    pub(super) began: Instant,
    /// The time that the driver took to read the frame, before `began`.
    pub(super) read: Duration,
}

impl Caller {
    /// The caller for a request of the gateway's own shard, which uses the newest version.
    pub(super) fn own(now: Instant, api: ApiKey) -> Self {
        Self {
            api,
            version: *api.versions().end(),
            correlation_id: 0,
            request_bytes: 0,
            memory_bytes: 0,
            admitted_bytes: 0,
            connection: None,
            listener: 0,
            client_id: None,
            peer: Ipv4Addr::LOCALHOST.into(),
            forwarded_for: ForwardedFor::default(),
            identity: Identity::of(Principal::Node),
            has_agent: false,
            is_behind: false,
            began: now,
            read: Duration::ZERO,
        }
    }

    /// The principal that ACLs and quotas apply to.
    pub(super) fn principal(&self) -> &Principal {
        &self.identity.principal
    }

    /// Whether the caller is a node of the cluster, and so may use the inter-broker APIs.
    pub(super) fn is_node(&self) -> bool {
        *self.principal() == Principal::Node
    }

    /// The client id of the node that acts for it, if one does.
    pub(super) fn agent(&self) -> Option<&str> {
        self.client_id.as_deref().filter(|_| self.has_agent)
    }

    /// The caller, as the audit log names it.
    pub(super) fn requester(&self) -> Requester {
        let agent = self.agent().map(str::to_owned);
        Requester { principal: self.principal().clone(), peer: self.peer, api: self.api, agent }
    }

    /// The client, as groups know it.
    fn client(&self) -> Client {
        Client { id: self.client_id.clone().unwrap_or_default(), peer: self.peer, principal: self.principal().clone() }
    }
}

/// The outcome of a request, with what the gateway needs besides for its quotas, metrics and handovers.
pub(super) struct Completion {
    pub(super) outcome: Outcome,
    /// The throttle time for the partitions that it has created or deleted, or whose commits lag behind its writes.
    pub(super) throttle_time: Duration,
    /// The latency breakdown, if the request wrote records.
    pub(super) latency: Option<ProduceLatency>,
    /// The shard that owns all partitions which the request wrote to, if one does.
    pub(super) sole_owner: Option<ShardId>,
}

impl Completion {
    /// The completion of a request that has nothing but its outcome.
    pub(super) fn of(outcome: impl Into<Outcome>) -> Self {
        Self { outcome: outcome.into(), throttle_time: Duration::ZERO, latency: None, sole_owner: None }
    }
}

/// The outcome of a request.
pub(super) enum Outcome {
    /// A response is sent.
    Answer(Box<Answer>),
    /// A response is sent, and then the connection is closed.
    Last(Box<AnyResponse>, CloseReason),
    /// A raw SASL message without Kafka's header is sent, in response to one.
    Bare(Vec<u8>),
    /// ActAs has succeeded: from now on the connection is this user's, from this address.
    ActAs(Identity, IpAddr),
    /// IdentifyBroker has succeeded: from now on the connection is a node's.
    BrokerIdentified,
    /// The request is complete, and the protocol has no response.
    Silent,
    /// No response is possible, so the connection is closed.
    Close(CloseReason),
}

impl Outcome {
    /// The response, if the connection stays open after it.
    pub(super) fn response(&self) -> Option<&AnyResponse> {
        if let Self::Answer(answer) = self { Some(&answer.response) } else { None }
    }

    /// The encoded response, if any, and the reason to close the connection after it, if any.
    pub(super) fn into_reply(self, caller: &Caller) -> (Option<Reply>, Option<CloseReason>) {
        let encode = |answer: Answer| Some(answer.into_reply(caller.version, caller.correlation_id));
        match self {
            Self::Answer(answer) => (encode(*answer), None),
            Self::Last(response, reason) => (encode(Answer::without_records(*response)), Some(reason)),
            Self::Bare(message) => {
                let len = u32::try_from(message.len()).expect("a message of a login is short");
                (Some(vec![Part::Bytes([&len.to_be_bytes(), &message[..]].concat().into())].into()), None)
            }
            Self::ActAs(..) => (encode(Answer::without_records(ActAsResponse::default().into())), None),
            Self::BrokerIdentified => (encode(Answer::without_records(IdentifyBrokerResponse::default().into())), None),
            Self::Silent => (None, None),
            Self::Close(reason) => (None, Some(reason)),
        }
    }
}

impl<R: Into<AnyResponse>> From<R> for Outcome {
    fn from(response: R) -> Self {
        Self::Answer(Box::new(Answer::without_records(response.into())))
    }
}

/// A response, with the records that lie in files.
pub(super) struct Answer {
    /// The message. Its gaps stand for `records`, in order.
    pub(super) response: AnyResponse,
    /// One run of file slices for each gap.
    pub(super) records: Vec<Vec<FileSlice>>,
    /// Instead of those, the batches in memory for each gap.
    pub(super) batches: Vec<Vec<Bytes>>,
    /// Whether they go to a follower.
    pub(super) is_for_replica: bool,
}

impl Answer {
    pub(super) fn without_records(response: AnyResponse) -> Self {
        Self { response, records: Vec::new(), batches: Vec::new(), is_for_replica: false }
    }

    /// How many bytes of records it has.
    pub(super) fn records_bytes(&self) -> u64 {
        let in_memory = self.batches.iter().flatten().map(|batch| batch.len() as u64);
        self.records.iter().flatten().map(|slice| slice.len).chain(in_memory).sum()
    }

    /// The response as a frame.
    fn into_reply(self, version: i16, correlation_id: i32) -> Reply {
        let encoded = self.response.encode_frame(version, correlation_id);
        let encoded = encoded.expect("the gateway makes only responses that the version can represent");
        let error_code = encoded.error_code;

        // The encoder leaves a gap for each partition's records, so that they are sent without being copied.
        let mut records = self.records.into_iter();
        let mut batches = self.batches.into_iter();
        let mut parts = Vec::with_capacity(2 * records.len() + 1);
        for piece in encoded.into_pieces() {
            match piece {
                Piece::Bytes(bytes) => parts.push(Part::Bytes(bytes)),
                Piece::Gap(_) if batches.len() > 0 => {
                    parts.extend(batches.next().into_iter().flatten().map(Part::Bytes))
                }
                Piece::Gap(len) => {
                    let slices = records.next().expect("one run of slices for each gap");
                    let held: u64 = slices.iter().map(|slice| slice.len).sum();
                    assert_eq!(held, len as u64, "a gap is as long as its slices");
                    parts.extend(slices.into_iter().map(Part::File));
                }
            }
        }

        Reply { is_for_replica: self.is_for_replica, error_code, ..parts.into() }
    }
}

/// The parts of the gateway that a request's handler may use.
pub(super) struct Context<'a> {
    pub(super) now: Now,
    pub(super) call: CallId,
    /// The version of the request.
    pub(super) version: i16,
    /// The request's sender and header.
    pub(super) caller: &'a Caller,
    pub(super) shards: u16,
    pub(super) config: &'a BrokerConfig,
    pub(super) image: &'a Image,
    pub(super) connections: &'a mut Memoized<BTreeMap<ConnectionId, Connection>, usize>,
    pub(super) tickets: &'a mut Tickets,
    pub(super) sessions: &'a mut FetchSessions,
    pub(super) share_sessions: &'a mut ShareSessions,
    pub(super) rpcs: &'a mut Vec<BrokerRpc>,
    pub(super) producer_ids: &'a mut ProducerIds,
    pub(super) authenticator: &'a mut Authenticator,
    pub(super) throttle: &'a mut Throttle,
    pub(super) validation: &'a mut Validation,
    pub(super) fallbacks: &'a Fallbacks,
    pub(super) suspected: &'a SuspectedBrokers,
    pub(super) unconfirmed: &'a UnconfirmedLeaders,
    pub(super) unconfirmed_elsewhere: &'a BTreeSet<PartitionId>,
    pub(super) usage: &'a mut UsageTable,
    pub(super) activity: &'a [Arc<ActivitySample>],
    /// What the caller was denied. The gateway takes it when the handler returns.
    pub(super) denials: Denials,
    pub(super) out: &'a mut Outbox,
}

impl<'a> Context<'a> {
    /// The name of the client's listener, which determines the addresses advertised to it.
    pub(super) fn listener_name(&self) -> &'a str {
        &self.config.listeners[self.caller.listener].name
    }

    /// Whether this broker reports the problems in the metadata. All brokers know them, so only one does.
    pub(super) fn reports_for_cluster(&self) -> bool {
        self.image.brokers().find(|broker| !broker.is_fenced).is_some_and(|broker| broker.id == self.config.node_id)
    }

    /// Asks the owner of some partitions. The response comes to this call.
    pub(super) fn ask(&mut self, shard: ShardId, request: PartitionRequest) -> Ticket {
        let ticket = self.tickets.issue(self.call);
        self.out.shards.push((shard, ShardMessage::PartitionRequest { ticket, request }));
        ticket
    }

    /// Asks the group coordinator in a partition. The response comes to this call.
    pub(super) fn ask_group(&mut self, shard: ShardId, partition: PartitionId, call: GroupCall) -> Ticket {
        let ticket = self.tickets.issue(self.call);
        let ask =
            GroupClientRequest { client: self.caller.client(), is_behind: self.caller.is_behind, call: Box::new(call) };
        self.out.shards.push((shard, ShardMessage::GroupRequest { ticket, partition, ask }));
        ticket
    }

    /// Asks the transaction coordinator in a partition. The response comes to this call.
    pub(super) fn ask_txn(&mut self, partition: PartitionId, id: &str, call: TxnCall) -> Ticket {
        let ticket = self.tickets.issue(self.call);
        let message = ShardMessage::TxnRequest { ticket, partition, ask: Box::new((id.into(), call)) };
        self.out.shards.push((ShardId::owner_of(partition, self.shards), message));
        ticket
    }

    /// Asks a leader, which may be this broker, for the backlog of share groups. The response comes to this call.
    pub(super) fn ask_backlog(&mut self, to: BrokerId, request: DescribeBacklogRequest) -> Ticket {
        let ticket = self.tickets.issue(self.call);
        self.rpcs.push(BrokerRpc { to, request: request.into(), purpose: RpcPurpose::Backlog(ticket) });
        ticket
    }

    /// Asks a leader, which may be this broker, for a share group's start offsets. The response comes to this call.
    pub(super) fn ask_start(&mut self, to: BrokerId, request: StartSharePartitionsRequest) {
        let ticket = self.tickets.issue(self.call);
        self.rpcs.push(BrokerRpc { to, request: request.into(), purpose: RpcPurpose::ShareStart(Some(ticket)) });
    }

    /// The partitions of a topic that this broker leads.
    pub(super) fn led_here(&self, topic: &str) -> Vec<PartitionId> {
        let Some(topic) = self.image.topic(topic) else { return Vec::new() };
        let led = topic.partitions().filter(|(_, partition)| partition.leader == Some(self.config.node_id));
        led.map(|(index, _)| PartitionId { topic: topic.id, index }).collect()
    }

    /// The same partitions, in the form in which a list of groups or transactions names them.
    pub(super) fn coverage(&self, topic: &str) -> Coverage {
        coordinator_coverage(self.image, topic, &self.led_here(topic))
    }

    /// Asks the controller. The response comes to this call.
    pub(super) fn ask_controller(&mut self, request: ControllerRequest) {
        let ticket = self.tickets.issue(self.call);
        // A client's API that arrives on the inter-node listener without an envelope has not been forwarded yet,
        // and neither has what this broker asks in order to serve another request.
        let is_peers = self.caller.api == request.api() && !request.is_client_api();
        let is_forwarded = self.caller.is_node() && (self.caller.api == ApiKey::Envelope || is_peers);

        let asker = Asker::Gateway(ticket);
        let message = ShardMessage::ControllerRequest { asker, request: Box::new(request), is_forwarded };
        self.out.shards.push((ShardId::CONTROLLER, message));
    }

    /// Asks this node's member of the quorum. The response comes to this call.
    pub(super) fn ask_quorum(&mut self, request: QuorumRequest) {
        let ticket = self.tickets.issue(self.call);
        self.out.shards.push((ShardId::CONTROLLER, ShardMessage::QuorumRequest { ticket, request: Box::new(request) }));
    }

    /// Sends a further message under an existing ticket, such as the read that follows a probe.
    pub(super) fn follow_up(&mut self, shard: ShardId, ticket: Ticket, request: PartitionRequest) {
        self.out.shards.push((shard, ShardMessage::PartitionRequest { ticket, request }));
    }
}

/// Maps each outstanding request to another shard to its call.
#[derive(Debug, Default)]
pub(super) struct Tickets {
    calls: BTreeMap<Ticket, CallId>,
    next: Ticket,
}

impl Tickets {
    /// Issues the ticket for a request that `call` sends.
    pub(super) fn issue(&mut self, call: CallId) -> Ticket {
        let ticket = self.next;
        self.next = Ticket(ticket.0 + 1);
        self.calls.insert(ticket, call);
        ticket
    }

    /// The call that a response belongs to, if it still wants it.
    pub(super) fn call(&self, ticket: Ticket) -> Option<CallId> {
        self.calls.get(&ticket).copied()
    }

    /// Invalidates a ticket. Any further response to it is dropped.
    pub(super) fn redeem(&mut self, ticket: Ticket) {
        self.calls.remove(&ticket);
    }

    /// Invalidates all tickets of a call. They are interleaved with those of other calls, hence the scan.
    pub(super) fn forget(&mut self, call: CallId) {
        self.calls.retain(|_, owner| *owner != call);
    }
}
