//! One broker's schema registry: queues calls, keeps up with the topic `_schemas`, and appends their records to it.
//!
//! A *call* is a parsed HTTP request. To *decide* it is to compute its response, and any records to append, from the
//! state.
//!
//! There is no leader among the registries. Each decides a write on its own state, and the partition's leader appends
//! the records only if its log ends where that state does. A registry that loses such a race reads the winner's records
//! and decides again. So every record in the log was decided with knowledge of all records before it.
//!
//! Calls are numbered as they arrive. The state is *confirmed* for a call once it has reached a log end that was
//! requested from the leader after the call arrived. A *step* is one request to a broker. A *job* decides a call with
//! much schema text on another thread. An append is *in doubt* from when it is sent until its outcome is known.
//! An *early* call needs no confirmed state: a static route, a denial, or a lookup by id or GUID that finds its schema.
//!
//! Invariants:
//! * The state is the result of the committed records below [`Replica::end`].
//! * A call is answered from a state that has every write which was acknowledged before the call arrived. The exception
//!   is a lookup by id that finds its schema: it needs no leader, and may miss the latest permanent deletions.
//! * Every call gets exactly one response, within [`CALL_TIMEOUT`] plus the time of its [`Job`]s, unless it is
//!   cancelled. No batch is sent for a call after its cancellation.
//! * Users take turns, for writes and for jobs. One user's writes are decided in their order.
//!
//! Deliberately absent: appending several decisions in one batch.

mod jobs;
mod link;
mod pending;
mod quotas;
mod replica;
mod steps;
mod validations;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use highwater_base::Address;
use highwater_base::ids::{BrokerId, ConnectionId, Offset, TopicId};
use highwater_base::time::{Instant, Now};
use highwater_client_machine::{Effect, PeerInput};
use highwater_fair_pool::{FairPool, Holder};
use highwater_http::{Request, Response};
use highwater_metadata::config::{BrokerConfig, SCHEMAS_TOPIC};
use highwater_metadata::validation::{ProducedBatch, Verdict};
use highwater_metadata::{Image, Topic};
use highwater_security::Principal;

pub use self::jobs::{Job, JobOutcome};
use self::link::Link;
use self::pending::{Pending, Stage, is_quick};
use self::quotas::Quotas;
use self::replica::{Append, Replica};
use self::steps::Step;
use self::validations::Validations;
use crate::api::{self, Attempt, Cache, Call, Context, Decision};
use crate::state::{Compatibility, State};
use crate::validation::Validator;

/// How long a call may wait for the topic.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The most calls of one user that wait at once.
const CALLS_MAX: usize = 4096;
/// How often an idle registry looks for new records, so that lookups by id reflect new and deleted schemas.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// Confluent's error codes for a failing store, a timeout, and a write that is not permitted.
const STORE_ERROR: u32 = 50001;
const TIMED_OUT: u32 = 50002;
const NOT_PERMITTED: u32 = 42205;

/// Identifies a request among those that have no response yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId(pub u64);

/// Everything that can happen to a registry.
#[derive(Debug)]
pub enum Input {
    /// A request, which ends in one of [`Outbox::responses`].
    Request(RequestId, Box<Request>),
    /// The caller of a request has gone. The request gets no response.
    Cancel(RequestId),
    /// The [`Outbox::job`] has ended.
    JobDone(Box<JobOutcome>),
    /// Batches of topics that validate schemas, which end in one of [`Outbox::verdicts`].
    Validate(RequestId, Vec<ProducedBatch>),
    /// The broker has adopted newer metadata.
    Image(Arc<Image>),
    /// Something happened on a connection that an [`Effect::Connect`] asked for.
    Connection(ConnectionId, PeerInput),
    /// The time of [`Registry::poll_timeout`] has come.
    Timeout,
}

/// The effects of a batch of inputs. The driver owns and reuses it.
#[derive(Debug, Default)]
pub struct Outbox {
    /// Operations on connections, to perform in this order. They authenticate as a node of the cluster.
    pub effects: Vec<Effect>,
    /// Responses to requests.
    pub responses: Vec<(RequestId, Response)>,
    /// Work for another thread, which ends in [`Input::JobDone`].
    pub job: Option<Job>,
    /// A verdict for each batch of an [`Input::Validate`].
    pub verdicts: Vec<(RequestId, Vec<Verdict>)>,
    /// The validator with which the broker's shards should check produced batches from now on.
    pub validator: Option<Arc<Validator>>,
    /// What an operator should know.
    pub events: Vec<Event>,
    /// The audit records of changes whose outcome is open. They must be durable before `effects` are performed.
    pub begun_changes: Vec<(RequestId, highwater_audit::Record)>,
    /// The begun changes whose outcome is in `events`.
    pub ended_changes: Vec<RequestId>,
}

/// What an operator should know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A change, a failed change or a denial.
    Audit(Box<highwater_audit::Record>),
    /// The topic has been read to its end for the first time.
    Loaded {
        /// The offset up to which it was read.
        end: Offset,
    },
    /// A record of the topic is invalid, and is skipped.
    BadRecord {
        /// Its offset.
        offset: Offset,
        /// What is wrong with it.
        reason: String,
    },
    /// The state is discarded, and the topic is read again.
    Reloading {
        /// Why.
        reason: &'static str,
    },
}

/// The schema registry of one broker.
pub struct Registry {
    image: Arc<Image>,
    default_compatibility: Compatibility,
    link: Link,
    replica: Replica,
    /// Parsed schemas, for the calls that are decided on this thread.
    cache: Cache,
    /// Parsed schemas for jobs. `None` while a job runs, so only one runs at a time.
    job_cache: Option<Cache>,
    /// Whose call the latest job was.
    job_user: Option<Principal>,
    quotas: Quotas,
    shares: FairPool,
    /// Oldest first, so their numbers ascend.
    calls: VecDeque<Pending>,
    /// What the audit log needs to know of each call.
    attempts: BTreeMap<RequestId, Attempt>,
    validations: Validations,
    next_call: u64,
    /// The state is new enough for the calls with a number below this.
    confirmed_calls: u64,
    /// The batch whose outcome is not known yet.
    append: Option<Append>,
    /// A log end, and the brokers found since then to coordinate no group of a Confluent registry or Karapace.
    cleared_brokers: (Offset, Vec<BrokerId>),
    refresh_at: Instant,
}

impl Registry {
    /// A registry that knows no schema yet. It reaches its own broker at `own_address`, and the others at their
    /// inter-broker listeners. The seed differs at every start.
    pub fn new(image: Arc<Image>, own_address: Address, seed: u64) -> Self {
        let config: &BrokerConfig = image.broker_config();
        Self {
            default_compatibility: Compatibility::parse(&config.http.compatibility_level).expect("it passed its check"),
            link: Link::new(config, own_address, seed),
            replica: Replica::new(seed),
            cache: Cache::default(),
            job_cache: Some(Cache::default()),
            job_user: None,
            quotas: Quotas::default(),
            shares: FairPool::new(CALLS_MAX),
            calls: VecDeque::new(),
            attempts: BTreeMap::new(),
            validations: Validations::default(),
            next_call: 0,
            confirmed_calls: 0,
            append: None,
            cleared_brokers: (Offset(0), Vec::new()),
            refresh_at: Instant::default(),
            image,
        }
    }

    /// Handles one input and adds its effects to `out`. The first should be [`Input::Timeout`].
    pub fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) {
        let cancelled = if let Input::Cancel(id) = input { Some((id, None)) } else { None };
        let earlier_responses = out.responses.len();
        self.dispatch(now, input, out);

        let answered = out.responses[earlier_responses..].iter().map(|(id, response)| (*id, Some(response)));
        for (id, response) in cancelled.into_iter().chain(answered) {
            let Some(attempt) = self.attempts.remove(&id) else { continue };
            if attempt.has_begun_change() {
                out.ended_changes.push(id);
            }
            out.events.extend(attempt.end(response).map(Box::new).map(Event::Audit));
        }
    }

    /// When [`Input::Timeout`] is due next; `None` if only another input can bring work.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let refresh = Some(self.refresh_at).filter(|_| self.link.is_idle() && self.topic().is_some());
        let call = self.calls.iter().map(Pending::deadline).min();
        [self.link.poll_timeout(), refresh, call, self.validations.deadline()].into_iter().flatten().min()
    }

    /// Asserts the invariants.
    pub fn check(&self) {
        self.link.check();
        self.replica.state().check();
        assert!(self.calls.iter().is_sorted_by_key(|pending| pending.number), "calls wait in their order");
        assert_eq!(self.attempts.len(), self.calls.len(), "an attempt ends with its call");
        let is_at_end = |append: &Append| append.base_offset == self.replica.end();
        assert!(self.append.as_ref().is_none_or(is_at_end), "reading past an append tells its outcome");
    }

    fn dispatch(&mut self, now: Now, input: Input, out: &mut Outbox) {
        match input {
            Input::Request(id, request) => {
                if let Some(response) = self.accept(now, id, *request) {
                    return out.responses.push((id, response));
                }
            }
            Input::Cancel(id) => self.cancel(now.mono, id),
            Input::JobDone(outcome) => self.handle_job_done(now.mono, *outcome, out),
            Input::Validate(id, batches) => self.accept_validation(now.mono, id, batches, out),
            Input::Image(image) => self.image = image,
            Input::Connection(connection, input) => self.link.handle(now.mono, connection, input),
            Input::Timeout => {}
        }
        self.advance(now, out);
    }

    /// Returns the response if the request need not wait.
    fn accept(&mut self, now: Now, id: RequestId, request: Request) -> Option<Response> {
        if let Some(rejection) = self.quotas.charge(now.mono, self.image.access(), &request) {
            return Some(rejection);
        }
        let holder = Holder::new(&request.caller.principal, request.caller.address, self.image.authorizer());
        let call = match Call::parse(request) {
            Ok(call) => call,
            Err(response) => return Some(response),
        };
        self.attempts.insert(id, Attempt::of(&call));

        let empty = State::default();
        let context = context(&self.image, self.default_compatibility, now);
        let state = self.replica.loaded_state().unwrap_or(&empty);

        // Some responses do not depend on the latest records, and so need no leader.
        let is_early = call.is_answered_early(state, &context);
        if is_early && let Some(decision) = call.try_decide(state, &mut self.cache, &context, &is_quick) {
            return Some(decision.response);
        }

        if let Some(problem) = self.problem(call.is_write()) {
            return Some(api::error(500, STORE_ERROR, &problem));
        }
        let Some(share) = self.shares.try_take(&holder, 1) else {
            let message = format!("This user's share of {CALLS_MAX} requests is waiting already; try again later");
            // The server audits what is throttled.
            self.attempts.remove(&id);
            return Some(api::error(503, 503, &message).with_header("retry-after", "1"));
        };

        self.calls.push_back(Pending {
            id,
            number: self.next_call,
            turn: self.next_turn(&holder.principal),
            share,
            may_append: call.is_write(),
            call,
            arrived_at: now.mono,
            job_time: Duration::ZERO,
            is_early,
            // An early call gets here only with too much schema text for this thread, so it is queued for a job.
            stage: if is_early { Stage::Queued } else { Stage::Inline },
        });
        self.next_call += 1;
        None
    }

    /// The turn of a user's new call. It follows the [`head`](Self::head), whose append may be in progress.
    fn next_turn(&self, user: &Principal) -> u64 {
        let current = self.head().map(|head| self.calls[head].turn);
        let own_last = self.calls.iter().rfind(|pending| pending.user() == user).map(|pending| pending.turn);
        current.max(own_last).map_or(0, |turn| turn + 1)
    }

    /// Forgets a call. A batch that has left for the leader cannot be taken back, but is not sent again.
    fn cancel(&mut self, now: Instant, id: RequestId) {
        self.calls.retain(|pending| pending.id != id);
        if self.append.as_ref().is_some_and(|append| append.request == id) {
            if self.link.has_unsent_append() {
                self.link.cancel(now);
            }
            self.append.take_if(|append| !append.is_in_doubt);
        }
    }

    /// What keeps the topic from being used until an operator acts.
    fn problem(&self, is_write: bool) -> Option<String> {
        let topic = self.image.topic(SCHEMAS_TOPIC)?;
        if topic.partition_count() != 1 {
            let count = topic.partition_count();
            return Some(format!("the topic {SCHEMAS_TOPIC} has {count} partitions, and must have one"));
        }
        (is_write && topic.config.cleanup_policy.delete).then(|| {
            format!("retention would delete schemas from the topic {SCHEMAS_TOPIC}; set its cleanup.policy to compact")
        })
    }

    /// The topic `_schemas`, if it exists and can be read.
    fn topic(&self) -> Option<&Topic> {
        self.image.topic(SCHEMAS_TOPIC).filter(|_| self.problem(false).is_none())
    }

    /// Takes the response that has arrived, responds to what can be answered, and sends the next request.
    fn advance(&mut self, now: Now, out: &mut Outbox) {
        let topic = self.topic().map(|topic| topic.id);
        if topic != self.replica.topic() {
            self.link.cancel(now.mono);
            self.restart(now.mono, topic, "the topic was deleted", out);
        }

        self.link.follow(now.mono, &self.image);
        if let Some((step, answer)) = self.link.take_answer() {
            self.finish(now.mono, step, &answer, out);
        }

        self.expire(now.mono, out);
        self.respond_to_reads(now, out);
        self.respond_to_validations(now.mono, out);

        if self.link.can_send(now.mono)
            && let Some(step) = self.next_step(now, out)
        {
            self.send(now.mono, step);
        }

        self.maybe_serve_stale(now);
        self.maybe_start_job(now, out);
        self.link.drive(now.mono, &mut out.effects);
    }

    /// Discards the state. The outcome of an append in progress stays unknown, and its call is decided again.
    fn restart(&mut self, now: Instant, topic: Option<TopicId>, reason: &'static str, out: &mut Outbox) {
        if self.replica.end() > Offset(0) {
            out.events.push(Event::Reloading { reason });
        }

        self.replica.reset(now, topic);
        self.append = None;
        self.confirmed_calls = 0;
        self.refresh_at = now;
        self.cleared_brokers.1.clear();

        // What a job has decided, or is deciding, rests on the discarded state.
        for pending in &mut self.calls {
            pending.stage = Stage::Inline;
            pending.is_early = false;
        }
    }

    /// Responds with an error to the calls whose deadline has passed.
    fn expire(&mut self, now: Instant, out: &mut Outbox) {
        self.calls.retain(|pending| {
            if pending.deadline() > now {
                return true;
            }

            let doubt = if pending.call.is_write() { "; the change may still take effect" } else { "" };
            let message = match self.link.last_error() {
                None if self.job_cache.is_none() => format!("The registry is busy with large schemas{doubt}"),
                cause => {
                    let cause = cause.unwrap_or("its leader is slow");
                    format!("The topic {SCHEMAS_TOPIC} is not available: {cause}{doubt}")
                }
            };
            out.responses.push((pending.id, api::error(500, TIMED_OUT, &message)));
            false
        });
    }

    /// Responds to the reads for which the state is confirmed, except those that need a job.
    fn respond_to_reads(&mut self, now: Now, out: &mut Outbox) {
        let context = context(&self.image, self.default_compatibility, now);
        let mut at = 0;
        while let Some(pending) = self.calls.get_mut(at).filter(|pending| pending.number < self.confirmed_calls) {
            let decision =
                if pending.call.is_write() { None } else { pending.decide(&self.replica, &mut self.cache, &context) };
            let Some(decision) = decision else {
                at += 1;
                continue;
            };

            assert!(decision.records.is_empty(), "a read writes nothing");
            out.responses.push((pending.id, decision.response));
            self.calls.remove(at);
        }
    }

    /// Makes some waiting lookups by id early while requests to brokers fail, so that consumers can keep decoding.
    fn maybe_serve_stale(&mut self, now: Now) {
        let Some(state) = self.replica.loaded_state().filter(|_| self.link.last_error().is_some()) else { return };
        let context = context(&self.image, self.default_compatibility, now);
        for pending in &mut self.calls {
            if !pending.awaits_job() && pending.call.is_answered_in_outage(state, &context) {
                pending.is_early = true;
                pending.stage = Stage::Queued;
            }
        }
    }

    /// The request that brings the waiting calls closest to their responses.
    fn next_step(&mut self, now: Now, out: &mut Outbox) -> Option<Step> {
        if let Some(step) = self.topic().and_then(|topic| self.replica.step_to_catch_up(topic)) {
            return Some(step);
        }
        if let Some(append) = &self.append {
            return Some(if append.is_in_doubt { Step::AwaitRecords } else { self.append_step() });
        }
        if let Some(step) = self.decide_write(now, out) {
            return Some(step);
        }

        // No write can proceed, so ask for a confirmation: for waiting calls, or as a periodic refresh. It will cover
        // the calls that have arrived so far.
        let calls = self.next_call;
        let is_waited_for = self.calls.back().is_some_and(|pending| pending.number >= self.confirmed_calls)
            || self.validations.deadline().is_some();
        match self.topic() {
            Some(_) if !is_waited_for && now.mono < self.refresh_at => None,
            Some(_) => Some(Step::ConfirmEnd { calls }),
            None => is_waited_for.then_some(Step::ConfirmAbsence { calls }),
        }
    }

    /// Decides writes in turn, until one has records to append.
    ///
    /// The state need not be confirmed for that, since the append fails if it is stale. A response without records does
    /// need a confirmed state.
    fn decide_write(&mut self, now: Now, out: &mut Outbox) -> Option<Step> {
        loop {
            let head = self.head()?;
            let pending = &mut self.calls[head];
            let is_confirmed = pending.number < self.confirmed_calls;
            let may_try_append = pending.may_append && self.replica.loaded_state().is_some();
            if !is_confirmed && !may_try_append {
                return None;
            }

            let context = context(&self.image, self.default_compatibility, now);
            let decision = pending.decide(&self.replica, &mut self.cache, &context)?;
            let id = pending.id;
            if !decision.records.is_empty() {
                return Some(self.step_towards_append(now, id, decision, out));
            }

            if !is_confirmed {
                // The write has no records on this state, so it is not decided again until the state is confirmed.
                pending.may_append = false;
                return None;
            }
            out.responses.push((id, decision.response));
            self.calls.remove(head);
        }
    }

    /// The append of a decision, or a step that must precede it. After such a step the call is decided again.
    fn step_towards_append(&mut self, now: Now, id: RequestId, decision: Decision, out: &mut Outbox) -> Step {
        if self.topic().is_none() {
            return Step::Create;
        }
        if let Some(broker) = self.unchecked_broker() {
            return Step::ListGroups(broker);
        }

        if let Some(record) = self.attempts.get_mut(&id).expect("every call has an attempt").begin_change() {
            out.begun_changes.push((id, record));
        }
        self.append = Some(self.replica.prepare(id, decision.records, decision.response, now.wall));
        self.append_step()
    }

    /// The position of the call whose turn it is, and that writes must wait for. A read that awaits a job has no turn.
    fn head(&self) -> Option<usize> {
        let waiting =
            self.calls.iter().enumerate().filter(|(_, pending)| pending.call.is_write() || !pending.awaits_job());
        waiting.min_by_key(|(_, pending)| pending.turn).map(|(position, _)| position)
    }

    fn append_step(&self) -> Step {
        Step::Append { calls: self.next_call }
    }

    /// The next broker to ask whether it coordinates the group of a Confluent registry or Karapace.
    ///
    /// Those expect no other writers, so Highwater's registry is read-only while one runs. They write a record when
    /// they start, so no broker is asked if the last record is Highwater's.
    fn unchecked_broker(&mut self) -> Option<BrokerId> {
        if self.replica.ends_with_own_record() {
            return None;
        }

        let (end, cleared) = &mut self.cleared_brokers;
        if *end != self.replica.end() {
            *end = self.replica.end();
            cleared.clear();
        }
        self.image.brokers().filter(|broker| !broker.is_fenced).map(|broker| broker.id).find(|id| !cleared.contains(id))
    }

    /// Responds to a call, unless it has timed out or was cancelled.
    fn respond(&mut self, id: RequestId, response: Response, out: &mut Outbox) {
        if let Some(at) = self.calls.iter().position(|pending| pending.id == id) {
            self.calls.remove(at);
            out.responses.push((id, response));
        }
    }
}

fn context(image: &Image, default_compatibility: Compatibility, now: Now) -> Context<'_> {
    Context {
        authorizer: image.authorizer(),
        cluster_id: image.cluster_id(),
        now: now.wall,
        default_compatibility,
        id_floor: image.last_restore().clock,
    }
}
