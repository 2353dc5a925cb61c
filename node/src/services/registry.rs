//! Drives the registry's machine: requests from the listeners and the shards, images from the controller, and its connections.
//!
//! The machine has a thread of its own, and its jobs run on another.

mod backlog;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::panic::resume_unwind;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::Clock;
use highwater_core::Input as ShardInput;
use highwater_core::ids::{ShardId, Ticket};
use highwater_core::metadata::validation::ValidationRequest;
use highwater_http::{Request, Response};
use highwater_registry::{Event, Input, JobOutcome, Outbox, Registry, RequestId, api};
use highwater_rest::Transport as _;
use slog::{error, info, warn};
use tokio::sync::{Mutex, Notify, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::backlog::Backlog;
use super::connections::{Brokers, Connections, own_address};
use crate::audit::{self, AuditLog};
use crate::host;
use crate::repeats::Repeats;
use crate::shard::{Message, ValidationRequests, sleep_until};

/// Requests on their way to the machine; more make their connections wait.
const REQUESTS_MAX: usize = 64;

/// The wait after a panic, which may recur while the topic is read.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// Stands for the registry where the audit journal names a request by its shard.
const AUDIT_SHARD: u16 = u16::MAX;

/// A request, and where its response goes.
type Asked = (Request, oneshot::Sender<Response>);

/// Passes requests to the registry.
#[derive(Clone)]
pub(super) struct RegistryHandle {
    requests: mpsc::Sender<Asked>,
    caller_gone: Arc<Notify>,
}

/// The caller's end of a request. Dropping it before the response has arrived cancels the request.
struct Awaited<'a> {
    response: oneshot::Receiver<Response>,
    caller_gone: &'a Notify,
}

/// What outlives a registry that has panicked.
#[derive(Clone)]
struct Surroundings {
    queues: Rc<Mutex<Queues>>,
    caller_gone: Arc<Notify>,
    brokers: Brokers,
    clock: Clock,
    audit: AuditLog,
    /// The journal keeps the changes that a panic has interrupted, so their ids are not used again.
    last_request: Rc<Cell<u64>>,
}

struct Queues {
    requests: mpsc::Receiver<Asked>,
    validations: Backlog,
}

enum Arrival {
    Request(Box<Asked>),
    Validation(ShardId, ValidationRequest),
}

struct Driver {
    surroundings: Surroundings,
    connections: Connections,
    waiting: BTreeMap<RequestId, oneshot::Sender<Response>>,
    validating: BTreeMap<RequestId, (ShardId, Ticket)>,
    jobs: JoinSet<Box<JobOutcome>>,
    bad_records: Repeats,
}

impl RegistryHandle {
    /// Starts the registry's thread. Without a listener, the registry waits until a topic validates schemas.
    pub(super) fn start(
        brokers: Brokers,
        validations: ValidationRequests,
        has_listener: bool,
        clock: Clock,
        audit: AuditLog,
    ) -> io::Result<Self> {
        let (sender, requests) = mpsc::channel(REQUESTS_MAX);
        let handle = Self { requests: sender, caller_gone: Arc::default() };
        let caller_gone = Arc::clone(&handle.caller_gone);
        host::start_thread("registry", move || async move {
            let mut validations = Backlog::new(validations, brokers.shards.clone());
            if !has_listener {
                validations.fill().await;
            }

            let queues = Rc::new(Mutex::new(Queues { requests, validations }));
            let surroundings = Surroundings { queues, caller_gone, brokers, clock, audit, last_request: Rc::default() };
            while tokio::task::spawn_local(Driver::new(surroundings.clone()).run()).await.is_err() {
                error!(surroundings.brokers.log, "the schema registry has failed, and starts again");
                tokio::time::sleep(RESTART_DELAY).await;
            }
        })?;
        Ok(handle)
    }

    /// The registry's response. Dropping the future cancels the request.
    pub(super) async fn respond(&self, request: Request) -> Response {
        let (sender, response) = oneshot::channel();
        let mut awaited = Awaited { response, caller_gone: &self.caller_gone };
        // A failure drops the sender.
        let _ = self.requests.send((request, sender)).await;
        let response = (&mut awaited.response).await;
        response.unwrap_or_else(|_| api::error(500, 500, "The registry has failed; see the broker's log"))
    }
}

impl Drop for Awaited<'_> {
    fn drop(&mut self) {
        if !self.response.is_terminated() {
            self.response.close();
            self.caller_gone.notify_one();
        }
    }
}

impl Queues {
    /// Takes from both queues at random, so that neither starves the other.
    async fn next(&mut self) -> Option<Arrival> {
        tokio::select! {
            Some((shard, request)) = self.validations.next() => Some(Arrival::Validation(shard, request)),
            Some(asked) = self.requests.recv() => Some(Arrival::Request(Box::new(asked))),
            else => None,
        }
    }
}

impl Driver {
    fn new(surroundings: Surroundings) -> Self {
        let connections = Connections::new(&surroundings.brokers);
        let bad_records = Repeats::default();
        Self {
            surroundings,
            connections,
            waiting: BTreeMap::new(),
            validating: BTreeMap::new(),
            jobs: JoinSet::new(),
            bad_records,
        }
    }

    /// Runs the registry until the broker stops.
    async fn run(mut self) -> Option<()> {
        let image = self.surroundings.brokers.images.wait_for(Option::is_some).await.ok()?.clone()?;
        let seed = u64::from_ne_bytes(highwater_os::seed().expect("the shards have read entropy before"));
        let mut registry = Registry::new(image, own_address(), seed);

        // After a panic, the shards still have a validator that nobody would update.
        let mut out = Outbox { validator: Some(Arc::default()), ..Outbox::default() };
        let mut input = Input::Timeout;
        let clock = self.surroundings.clock;
        loop {
            registry.handle(clock.now(), input, &mut out);
            self.deliver(&mut out).await;
            let deadline = registry.poll_timeout().map(|at| clock.deadline(at));
            input = self.next(deadline).await?;
        }
    }

    async fn next(&mut self, deadline: Option<Instant>) -> Option<Input> {
        let queues = Rc::clone(&self.surroundings.queues);
        let mut queues = queues.lock().await;
        loop {
            let Surroundings { caller_gone, brokers: Brokers { images, .. }, .. } = &mut self.surroundings;
            let input = tokio::select! {
                biased;
                () = caller_gone.notified() => self.next_cancellation(),
                changed = images.changed() => {
                    changed.ok()?;
                    Some(Input::Image(Arc::clone(images.borrow_and_update().as_ref()?)))
                }
                (id, input) = poll_fn(|context| self.connections.poll_next(context)) => Some(Input::Connection(id, input)),
                Some(outcome) = self.jobs.join_next() => {
                    Some(Input::JobDone(outcome.unwrap_or_else(|error| resume_unwind(error.into_panic()))))
                }
                () = sleep_until(deadline) => Some(Input::Timeout),
                arrival = queues.next() => self.accept(arrival?),
            };
            if input.is_some() {
                return input;
            }
        }
    }

    /// Cancels a request whose caller has gone. The newest goes first,
    /// since cancelling a write lets the one behind it proceed.
    fn next_cancellation(&mut self) -> Option<Input> {
        let (&id, _) = self.waiting.iter().rfind(|(_, sender)| sender.is_closed())?;
        self.waiting.remove(&id);
        // One notification may stand for several callers.
        self.surroundings.caller_gone.notify_one();
        Some(Input::Cancel(id))
    }

    /// Gives a request its id. Returns `None` if the caller has gone already.
    fn accept(&mut self, arrival: Arrival) -> Option<Input> {
        let id = RequestId(self.surroundings.last_request.get() + 1);
        self.surroundings.last_request.set(id.0);
        match arrival {
            Arrival::Request(asked) => {
                let (request, sender) = *asked;
                if sender.is_closed() {
                    return None;
                }
                self.waiting.insert(id, sender);
                Some(Input::Request(id, Box::new(request)))
            }
            Arrival::Validation(shard, ValidationRequest { ticket, batches }) => {
                self.validating.insert(id, (shard, ticket));
                Some(Input::Validate(id, batches))
            }
        }
    }

    async fn deliver(&mut self, out: &mut Outbox) {
        // First, so that no response leaves before its audit record is stored.
        let has_new_change = !out.begun_changes.is_empty();
        self.report(out);

        for (id, response) in out.responses.drain(..) {
            let _ = self.waiting.remove(&id).expect("a request gets one response").send(response);
        }

        let shards = &self.surroundings.brokers.shards;
        if let Some(validator) = out.validator.take() {
            for shard in shards {
                shard.send(Message::Input(ShardInput::Validator(validator.clone())));
            }
        }
        for (id, verdicts) in out.verdicts.drain(..) {
            let (shard, ticket) = self.validating.remove(&id).expect("a request gets one response");
            shards[usize::from(shard.0) - 1].send(Message::Input(ShardInput::Validated(ticket, verdicts)));
        }

        if let Some(job) = out.job.take() {
            self.jobs.spawn_blocking(|| job.run());
        }

        // The effects may have the change's append.
        if has_new_change {
            self.surroundings.audit.durability.wait().await;
        }
        for effect in out.effects.drain(..) {
            self.connections.perform(effect);
        }
    }

    fn report(&self, out: &mut Outbox) {
        let journal = &self.surroundings.audit.journal;
        for (id, attempt) in out.begun_changes.drain(..) {
            journal.begin_request((AUDIT_SHARD, id.0), vec![audit::interrupted(attempt)]);
        }
        for event in out.events.drain(..) {
            self.log(event);
        }
        for id in out.ended_changes.drain(..) {
            journal.lock().end_request((AUDIT_SHARD, id.0));
        }
    }

    fn log(&self, event: Event) {
        let log = &self.surroundings.brokers.log;
        match event {
            Event::Audit(record) => self.surroundings.audit.journal.record(*record),
            Event::Loaded { end } => info!(log, "schemas loaded"; "end_offset" => end.0),
            Event::Reloading { reason } => warn!(log, "reading the topic _schemas again: {}", reason),
            Event::BadRecord { offset, reason } => {
                if let Some(left_out) = self.bad_records.count(Instant::now(), String::new()) {
                    warn!(log, "skipped an invalid record in the topic _schemas";
                        "offset" => offset.0, "reason" => reason, "left_out" => left_out);
                }
            }
        }
    }
}
