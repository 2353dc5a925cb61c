//! The gateway serves Kafka connections: it decodes frames into requests, routes them to the responsible shards, and
//! sends the responses in request order.
//!
//! A request in progress is a *call*. It passes through these modules:
//! 1. `admission` decodes the frame.
//! 2. `deferred` and `backpressure` may delay it, for a quota or under overload.
//! 3. `work` dispatches it to the handler of its API, such as `produce`.
//! 4. The handler sends requests to other shards, each with a *ticket* that leads the response back to the call.
//!    Meanwhile `waiting` counts the call's memory. `audit` holds those of a change until its record is durable.
//! 5. Once the handler is complete, `Gateway::finish` charges the quotas, and `connection` sends the response.
//!
//! Invariants, asserted by [`Gateway::check`]:
//! * Every call belongs to a live connection, or to the shard itself, or is a change whose client has gone.
//! * A call that waits for time to pass has exactly one deadline.
//!
//! Sources: Kafka's protocol guide, KIP-511 (ApiVersions), KIP-227 (fetch sessions).

mod access;
mod activity;
mod admission;
mod alarms;
mod api_versions;
mod audit;
mod authentication;
mod authorization;
mod backpressure;
mod call;
mod configs;
mod connection;
mod controller_port;
mod deferred;
mod describe;
mod envelope;
mod fair_queue;
mod fetch;
mod fetch_session;
mod find_coordinator;
mod foreign_text;
mod forwarding;
mod gather;
mod groups;
mod handover;
mod idle_partitions;
mod isolation;
mod log_dirs;
mod metadata;
mod new_leaders;
mod offsets;
mod produce;
mod producer_ids;
mod repeated;
mod restore_point;
mod rules;
mod share;
mod stale_image;
mod suspected_brokers;
mod throttle;
mod timing;
mod topics;
mod transactions;
mod usage;
mod validation;
mod waiting;
mod work;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use api_versions::{advertised, served};
use audit::{Audit, WriteAhead};
use authentication::Authenticator;
pub use authentication::{ListenerAccounts, identify};
use authorization::Denials;
use backpressure::Backpressure;
use call::{CallId, Caller, Completion, Context, Outcome, Tickets};
use connection::{Connection, Slot};
use deferred::Deferred;
pub use fair_queue::{FairQueue, QueuePosition};
use fetch_session::FetchSessions;
pub use highwater_base::frame::{FrameError, FrameReader};
use highwater_wire::describe_activity::ActivitySample;
use highwater_wire::{AnyRequest, AnyResponse};
use producer_ids::ProducerIds;
pub use share::ShareInput;
use share::ShareSessions;
use suspected_brokers::SuspectedBrokers;
use throttle::Throttle;
use validation::Validation;
use waiting::WaitingCalls;
use work::Work;

use crate::config::BrokerConfig;
use crate::controller::ControllerResponse;
use crate::event::{AccessEvent, Event};
use crate::group::GroupResponse;
use crate::ids::{BrokerId, ConnectionId, Offset, PartitionId, ShardId, Ticket};
use crate::measure::{Gauge, RequestTimes};
use crate::message::{PartitionResponse, SessionReply, SessionStep};
use crate::metadata::{Checked, Image, Memoized};
use crate::outbox::{CloseReason, ConnectionInput, Outbox, Reply};
use crate::rpc::BrokerRpc;
use crate::time::{Instant, Now, Reason};
use crate::timeouts::earliest;
use crate::txn::TxnResponse;
use crate::unconfirmed::UnconfirmedLeaders;
use crate::usage::UsageTable;

/// The connections of one shard and the requests in progress on them.
pub struct Gateway {
    shard: ShardId,
    shards: u16,
    config: Arc<BrokerConfig>,
    image: Arc<Image>,
    /// Whether the image is a committed one. Until then only other brokers are served.
    is_adopted: bool,
    /// Whether other brokers have taken over from this one, and the image cannot show it.
    is_image_stale: bool,
    /// The memo is the sum of their bytes in progress, for [`Self::check`].
    connections: Memoized<BTreeMap<ConnectionId, Connection>, usize>,
    /// The memo is the sum of their admitted bytes, for [`Self::check`].
    calls: Memoized<BTreeMap<CallId, Box<Call>>, usize>,
    next_call: CallId,
    tickets: Tickets,
    deadlines: Checked<BTreeSet<(Instant, CallId)>>,
    sessions: Checked<FetchSessions>,
    share_sessions: ShareSessions,
    /// Requests to other brokers that the shard has not taken yet.
    rpcs: Vec<BrokerRpc>,
    producer_ids: ProducerIds,
    authenticator: Authenticator,
    throttle: Throttle,
    deferred: Deferred,
    validation: Validation,
    fallbacks: controller_port::Fallbacks,
    suspected: SuspectedBrokers,
    unconfirmed: UnconfirmedLeaders,
    /// The unconfirmed leaders on other brokers.
    unconfirmed_elsewhere: Arc<BTreeSet<PartitionId>>,
    is_lease_expired: bool,
    requests: RequestTimes,
    usage: UsageTable,
    activity: Vec<Arc<ActivitySample>>,
    /// Bytes of all unanswered requests.
    bytes_in_progress: usize,
    /// Bytes of the calls whose sender is gone.
    orphan_bytes: usize,
    write_ahead: WriteAhead,
    backpressure: Backpressure,
    waiting: WaitingCalls,
    /// Responses to the shard itself that it has not taken yet.
    own_answers: Vec<(Ticket, AnyResponse)>,
    stopping: bool,
}

/// A request in progress.
struct Call {
    sender: Sender,
    caller: Caller,
    work: Work,
    audit: Option<Audit>,
    /// Whether the driver keeps an audit record of it in case of a crash.
    is_announced: bool,
    /// The deadline under which the call is entered in `Gateway::deadlines`.
    deadline: Option<Instant>,
}

/// Where a request's response goes.
#[derive(Clone, Copy)]
enum Sender {
    Connection(ConnectionId, Slot),
    Shard(Ticket),
    /// The client has disconnected, and only the audit log waits for the outcome.
    Gone,
}

impl Gateway {
    /// The gateway of `shard`, one of `shards` data shards. It serves nothing before it has an image. SASL nonces are
    /// derived from `seed`.
    pub fn new(shard: ShardId, shards: u16, config: Arc<BrokerConfig>, seed: &[u8]) -> Self {
        let slots = (config.max_incremental_fetch_session_cache_slots as usize).div_ceil(usize::from(shards));
        let sessions = FetchSessions::new(shard, shards, slots, config.waiting_request_bytes_max / 2);
        Self {
            shard,
            shards,
            image: Arc::new(Image::new(Arc::clone(&config))),
            is_adopted: false,
            is_image_stale: false,
            backpressure: Backpressure::new(config.queued_max_unsynced_bytes),
            waiting: WaitingCalls::new(config.waiting_request_bytes_max),
            config,
            connections: Memoized::default(),
            calls: Memoized::default(),
            next_call: CallId::default(),
            tickets: Tickets::default(),
            deadlines: Checked::default(),
            sessions: Checked::new(sessions),
            share_sessions: ShareSessions::new(shard),
            rpcs: Vec::new(),
            producer_ids: ProducerIds::default(),
            authenticator: Authenticator::new(seed),
            throttle: Throttle::new(shard, shards),
            deferred: Deferred::default(),
            validation: Validation::default(),
            fallbacks: controller_port::Fallbacks::new(),
            suspected: SuspectedBrokers::default(),
            unconfirmed: UnconfirmedLeaders::default(),
            unconfirmed_elsewhere: Arc::default(),
            is_lease_expired: false,
            requests: RequestTimes::default(),
            usage: UsageTable::default(),
            activity: Vec::new(),
            bytes_in_progress: 0,
            orphan_bytes: 0,
            write_ahead: WriteAhead::default(),
            own_answers: Vec::new(),
            stopping: false,
        }
    }

    /// Switches to a newer metadata image, and applies its changes of users, ACLs, quotas and leaders.
    pub fn adopt(&mut self, now: Now, image: Arc<Image>, out: &mut Outbox) {
        let has_other_quotas = !image.access().has_quotas_of(self.image.access());
        if self.is_first_shard() && authorization::is_unenforced(&image) && !authorization::is_unenforced(&self.image) {
            out.events.push(Event::Access(AccessEvent::Unenforced));
        }

        let before = std::mem::replace(&mut self.image, image);
        self.is_adopted = true;
        self.close_deleted_users(before.access(), out);

        // Unequal sets are slow to compare.
        let [acls, acls_before] = [&self.image, &before].map(|image| image.access().acls());
        if acls.count() != acls_before.count() || acls != acls_before {
            self.sessions.resume_consumers();
        }

        self.rpcs.extend(self.producer_ids.prefetch(self.config.node_id, &before, &self.image));

        if has_other_quotas {
            // The throttle times in force were computed from the old quotas.
            self.throttle.reset_accounts();
            self.unmute(now, Instant(u64::MAX), out);
        }

        // Metadata responses that would have named a suspected leader may be waiting for this image.
        if !self.suspected.handle_image(now.mono, &before, &self.image) {
            return;
        }
        let waiting = self.calls.iter().filter(|(_, call)| matches!(call.work, Work::Metadata(_)));
        for id in waiting.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.advance(now, id, out, |work, context| {
                if let Work::Metadata(call) = work {
                    call.handle_image(context);
                }
            });
        }
    }

    /// Handles a sign that a broker has failed.
    pub fn handle_suspected_broker(&mut self, now: Now, broker: BrokerId) {
        self.suspected.raise(now.mono, broker);
    }

    /// Handles an input from a client's or a node's connection.
    pub fn handle_connection(&mut self, now: Now, id: ConnectionId, input: ConnectionInput, out: &mut Outbox) {
        match input {
            ConnectionInput::Opened { listener, peer, certificate } => {
                let mut connection = Connection::new(id, listener, peer);
                connection.accepted_at = Some(now.mono);
                self.handle_opened(now, connection, certificate.as_deref(), out);
            }
            ConnectionInput::OpenedInProcess => self.handle_opened_in_process(now, id, out),
            ConnectionInput::Frame(frame, since) => {
                self.handle_frame(now, id, &frame, now.mono - since.unwrap_or(now.mono), out);
                self.evict_waiting(now, out);
            }
            ConnectionInput::Release => out.released.push((id, self.release_connection(id))),
            ConnectionInput::Adopt(released) => self.adopt_connection(released, out),
            ConnectionInput::Closed if self.backpressure.postpone_close(id) => {}
            ConnectionInput::Closed => self.handle_closed(now, &[id].into(), out),
        }
    }

    /// Serves a request of the shard itself as it would another broker's. The response comes out of
    /// [`Self::take_own_answer`].
    pub fn handle_own(&mut self, now: Now, ticket: Ticket, request: AnyRequest, out: &mut Outbox) {
        self.begin(now, Sender::Shard(ticket), Caller::own(now.mono, request.key()), request, out);
    }

    /// Takes the response to a request that was passed to [`Self::handle_own`].
    pub fn take_own_answer(&mut self) -> Option<(Ticket, AnyResponse)> {
        self.own_answers.pop()
    }

    /// Handles a response of a shard that owns partitions.
    pub fn handle_partitions(&mut self, now: Now, ticket: Ticket, response: PartitionResponse, out: &mut Outbox) {
        // The call is gone if its client has disconnected.
        let Some(call) = self.tickets.call(ticket) else { return };

        // A fetch's probe may report again under the same ticket, and the read that follows it reuses the ticket.
        if !matches!(response, PartitionResponse::Probed(_)) {
            self.tickets.redeem(ticket);
        }
        self.advance(now, call, out, |work, context| work.handle_partitions(context, ticket, response));
    }

    /// Resumes idle partitions of a fetch session, and adds them to its fetch if one waits.
    pub fn handle_session_woken(&mut self, now: Now, session: i32, partitions: &[PartitionId], out: &mut Outbox) {
        let Some((call, woken)) = self.sessions.wake(session, partitions) else { return };
        if self.calls.contains_key(&call) {
            self.advance(now, call, out, |work, context| {
                let Work::Fetch(fetch) = work else { unreachable!("only fetches use fetch sessions") };
                fetch.handle_woken(context, woken);
            });
        }
    }

    /// Handles a response of a group coordinator.
    pub fn handle_group(&mut self, now: Now, ticket: Ticket, response: GroupResponse, out: &mut Outbox) {
        let Some(call) = self.tickets.call(ticket) else { return };
        self.tickets.redeem(ticket);
        self.advance(now, call, out, |work, context| work.handle_group(context, ticket, response));
    }

    /// Handles a response that a share group's request has waited for.
    pub fn handle_share(&mut self, now: Now, ticket: Ticket, input: ShareInput, out: &mut Outbox) {
        let Some(call) = self.tickets.call(ticket) else { return };
        self.tickets.redeem(ticket);
        self.advance(now, call, out, |work, context| work.handle_share(context, ticket, input));
    }

    /// Applies a request of another gateway's connection to its share session, if that is here.
    pub fn handle_session_step(&mut self, step: &SessionStep) -> SessionReply {
        self.share_sessions.handle_step(step, &self.image)
    }

    /// A request to send to a broker. Its response goes to [`Self::handle_share`].
    pub fn take_rpc(&mut self) -> Option<BrokerRpc> {
        self.rpcs.pop()
    }

    /// Handles a response of a transaction coordinator.
    pub fn handle_txn(&mut self, now: Now, ticket: Ticket, response: TxnResponse, out: &mut Outbox) {
        let Some(call) = self.tickets.call(ticket) else { return };
        self.tickets.redeem(ticket);
        self.advance(now, call, out, |work, _| work.handle_txn(ticket, response));
    }

    /// Handles a response of the controller.
    pub fn handle_controller(
        &mut self,
        now: Now,
        ticket: Ticket,
        response: ControllerResponse,
        unadopted: Option<Offset>,
        out: &mut Outbox,
    ) {
        let Some(call) = self.tickets.call(ticket) else { return };
        self.tickets.redeem(ticket);
        self.advance(now, call, out, |work, context| work.handle_controller(context, response, unadopted));
    }

    /// The request was forwarded here, but this broker is not the active controller.
    pub fn handle_not_controller(&mut self, now: Now, ticket: Ticket, out: &mut Outbox) {
        let Some(call) = self.tickets.call(ticket) else { return };
        self.tickets.redeem(ticket);
        self.advance(now, call, out, |work, _| work.handle_not_controller());
    }

    /// Handles a response of this node's member of the quorum.
    pub fn handle_quorum(&mut self, now: Now, ticket: Ticket, response: Box<AnyResponse>, out: &mut Outbox) {
        let Some(call) = self.tickets.call(ticket) else { return };
        self.tickets.redeem(ticket);
        self.advance(now, call, out, |work, _| work.handle_quorum(response));
    }

    /// When [`Self::handle_timeout`] is due, and why.
    pub fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        let request = self.deadlines.first().map(|&(deadline, _)| (deadline, "deadline of a request"));
        let login = self.authenticator.poll_timeout().map(|at| (at, "deadline of a login"));
        let quota = self.throttle.poll_timeout().map(|at| (at, "quota"));
        let admission = self.backpressure.is_due().then_some((Instant(0), "queued produce request"));
        earliest(&[request, login, quota, admission])
    }

    /// Admits queued requests, and completes those whose deadline has passed.
    pub fn handle_timeout(&mut self, now: Now, out: &mut Outbox) {
        self.handle_alarms(now, out);
        self.admit_queued(now, out);
        self.evict_waiting(now, out);

        while let Some(&(deadline, call)) = self.deadlines.first() {
            if deadline > now.mono {
                return;
            }
            self.advance(now, call, out, |work, context| work.handle_deadline(context));
        }
    }

    /// Completes the requests in progress, accepts no new ones, and closes every connection.
    pub fn handle_stop(&mut self, now: Now, out: &mut Outbox) {
        self.stopping = true;
        self.cancel_orphans(now, out);
        self.admit_queued(now, out);

        // Requests that wait for a deadline, such as long polls, would delay the shutdown.
        for (_, call) in self.deadlines.clone() {
            self.advance(now, call, out, |work, context| work.handle_deadline(context));
        }

        for connection in self.connections.values_mut() {
            connection.close(CloseReason::Stopping, out);
        }
    }

    /// Whether this shard reports what concerns the whole node.
    fn is_first_shard(&self) -> bool {
        self.shard == ShardId(1)
    }

    /// The gateway's gauges, for the metrics.
    fn gauges(&self) -> [(Gauge, usize); 4] {
        [
            (Gauge::Connections, self.connections.len()),
            (Gauge::RequestBytesInProgress, self.bytes_in_progress),
            (Gauge::ShareSessions, self.share_sessions.len()),
            (Gauge::WaitingProducers, self.backpressure.waiting_connections()),
        ]
    }

    /// Asserts the invariants of the gateway and its parts.
    pub fn check(&self) {
        self.sessions.memoized(FetchSessions::check);
        self.deferred.check();
        if self.calls.is_changed() || self.connections.is_changed() || self.deadlines.is_changed() {
            self.check_calls();
            self.deadlines.memoized(|_| ());
        }

        let admitted = self.calls.memoized(|calls| calls.values().map(|call| call.caller.admitted_bytes).sum());
        self.backpressure.check(admitted);

        let bytes = self.connections.memoized(|connections| {
            connections.values().inspect(|connection| connection.check()).map(Connection::bytes_in_progress).sum()
        });
        assert_eq!(bytes, self.bytes_in_progress, "bytes in progress are those of all connections");
    }

    fn check_calls(&self) {
        self.waiting.check(&self.calls);
        for (id, call) in self.calls.iter() {
            if let Sender::Connection(connection, _) = call.sender {
                assert!(self.connections.contains_key(&connection), "a call belongs to a live connection");
            }
            assert_eq!(call.work.deadline(), call.deadline, "deadlines follow the work");
            assert!(call.deadline.is_none_or(|at| self.deadlines.contains(&(at, *id))), "a deadline is kept in order");
        }
    }

    /// Starts a call for an admitted request.
    fn begin(&mut self, now: Now, sender: Sender, caller: Caller, request: AnyRequest, out: &mut Outbox) {
        let id = self.next_call;
        self.next_call = CallId(id.0 + 1);
        let audit = self.begin_audit(&caller, &request);

        let first_message = out.shards.len();
        let mut context = self.context(now, id, &caller, out);
        let begun = Work::begin(&mut context, request);
        let denials = context.denials;
        match begun {
            Ok(work) => {
                let has_effects = out.shards.len() > first_message || !work.is_complete();
                let is_announced = has_effects && self.announce(id, &caller, audit.as_ref(), &work, out);
                self.write_ahead.maybe_hold(&caller, first_message, out);

                let call = Box::new(Call { sender, caller, work, audit, is_announced, deadline: None });
                self.waiting.maybe_insert(id, &call);
                self.finish_or_park(now, id, call, denials, out);
            }
            // Not necessarily a failure: the request had nothing to wait for.
            Err(outcome) => {
                self.end_audit(audit, &caller, &outcome, out);
                self.finish(now, sender, &caller, Completion::of(outcome), denials, out);
            }
        }
    }

    /// Drops the state of closed connections, and cancels their calls unless the audit log waits for the outcome.
    fn handle_closed(&mut self, now: Now, ids: &BTreeSet<ConnectionId>, out: &mut Outbox) {
        for &id in ids {
            let connection = self.connections.remove(&id);
            self.bytes_in_progress -= connection.as_ref().map_or(0, |connection| connection.bytes_in_progress());
            self.backpressure.close(id);
            if let Some((reason, connection)) = self.authenticator.unacknowledged_failure(id).zip(connection) {
                self.usage.note_failed_login(self.authenticator.client_id(id), &reason);
                out.events.push(self.authentication_failed(&connection, reason));
            }
            self.authenticator.close(id);
            self.throttle.close(id);
            self.deferred.take(id);
            self.validation.close(id);
        }

        let calls = self
            .calls
            .extract_if(.., |_, call| matches!(call.sender, Sender::Connection(from, _) if ids.contains(&from)))
            .collect::<Vec<_>>();
        for (call_id, call) in calls {
            self.backpressure.release(&call.caller);
            self.waiting.remove(call_id);
            // Its records are written whether or not the client waits for the response.
            self.throttle.charge_request(now.mono, self.image.access(), &call.caller, 0);
            self.orphan_or_cancel(now, call_id, call, out);
        }

        // After the calls, whose undelivered records do not count as failed deliveries.
        for &id in ids {
            self.share_sessions.close(id, self.shards, out);
        }
    }

    /// Advances a call, and responds if that completes it.
    fn advance(&mut self, now: Now, id: CallId, out: &mut Outbox, step: impl FnOnce(&mut Work, &mut Context<'_>)) {
        let mut call = self.calls.remove(&id).expect("tickets and deadlines end with their call");
        let first_message = out.shards.len();
        let mut context = self.context(now, id, &call.caller, out);
        step(&mut call.work, &mut context);
        let denials = context.denials;
        self.write_ahead.maybe_hold(&call.caller, first_message, out);

        let sender = call.sender;
        self.finish_or_park(now, id, call, denials, out);

        // Produce requests may have been held for schema validation behind this call.
        if let Sender::Connection(connection, _) = sender {
            self.release(now, connection, out);
        }
    }

    /// Responds to a complete call, or keeps an incomplete one.
    fn finish_or_park(&mut self, now: Now, id: CallId, mut call: Box<Call>, denials: Denials, out: &mut Outbox) {
        let deadline = call.work.deadline();
        if deadline != call.deadline {
            self.deadlines.extend(deadline.map(|at| (at, id)));
            if let Some(at) = std::mem::replace(&mut call.deadline, deadline) {
                self.deadlines.remove(&(at, id));
            }
        }

        if !call.work.is_complete() {
            denials.report(&call.caller, out);
            self.calls.insert(id, call);
            return;
        }

        self.waiting.remove(id);
        let Call { sender, caller, work, audit, is_announced, deadline } = *call;
        assert!(deadline.is_none(), "a complete call waits for nothing");
        let mut context = Context { denials, ..self.context(now, id, &caller, out) };
        let completion = work.end(&mut context);
        let denials = context.denials;
        self.end_audit(audit, &caller, &completion.outcome, out);
        if is_announced {
            audit::withdraw(id, out);
        }
        self.finish(now, sender, &caller, completion, denials, out);
    }

    /// Frees what a complete call holds, charges its quotas, and passes its response to the sender.
    fn finish(
        &mut self,
        now: Now,
        sender: Sender,
        caller: &Caller,
        completion: Completion,
        denials: Denials,
        out: &mut Outbox,
    ) {
        let Completion { mut outcome, throttle_time, latency, sole_owner } = completion;
        let (id, slot) = match sender {
            Sender::Connection(id, slot) => (id, slot),
            Sender::Gone => return self.release_orphan(caller),
            Sender::Shard(ticket) => {
                let Outcome::Answer(answer) = outcome else { unreachable!("a shard asks only what has an answer") };
                return self.own_answers.push((ticket, answer.response));
            }
        };

        self.backpressure.release(caller);
        denials.report(caller, out);
        let answered = Some(self.note_time(now.mono, caller, latency, throttle_time, out));
        if self.image.access().has_quotas() || !throttle_time.is_zero() {
            self.charge(now.mono, id, caller, throttle_time, &mut outcome, out);
        }

        if matches!(outcome, Outcome::BrokerIdentified) {
            self.admit_broker(id, out);
        }

        let redirect = self.should_ask_elsewhere(now.mono, id, &outcome).then_some(CloseReason::Isolated);
        let connection = self.connections.get_mut(&id).expect("calls end with their connection");
        if let Outcome::ActAs(identity, peer) = &outcome {
            connection.identity = Some(identity.clone());
            connection.peer = *peer;
            connection.has_agent = true;
        }

        // This response may unblock later ones, so more bytes than its own request's can be freed.
        let before = connection.bytes_in_progress();
        let (reply, closing) = outcome.into_reply(caller);
        self.usage.note_request(caller, reply.as_ref());
        connection.finish(slot, reply.map(|reply| Reply { answered, ..reply }), out);
        self.bytes_in_progress -= before - connection.bytes_in_progress();

        if let Some(reason) = closing.or(redirect) {
            self.close(id, reason, out);
        } else if let Some(owner) = connection.locality.note(caller, sole_owner) {
            self.maybe_propose_handover(id, owner, out);
        }
    }

    fn context<'a>(&'a mut self, now: Now, call: CallId, caller: &'a Caller, out: &'a mut Outbox) -> Context<'a> {
        Context {
            now,
            call,
            version: caller.version,
            caller,
            shards: self.shards,
            config: &self.config,
            image: &self.image,
            connections: &mut self.connections,
            tickets: &mut self.tickets,
            sessions: &mut self.sessions,
            share_sessions: &mut self.share_sessions,
            rpcs: &mut self.rpcs,
            producer_ids: &mut self.producer_ids,
            authenticator: &mut self.authenticator,
            throttle: &mut self.throttle,
            validation: &mut self.validation,
            fallbacks: &self.fallbacks,
            suspected: &self.suspected,
            unconfirmed: &self.unconfirmed,
            unconfirmed_elsewhere: &self.unconfirmed_elsewhere,
            usage: &mut self.usage,
            activity: &self.activity,
            denials: Denials::default(),
            out,
        }
    }
}
