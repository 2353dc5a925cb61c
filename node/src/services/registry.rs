//! Drives the registry's machine: requests from the listeners and the shards, images from the controller, and its connections.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::Clock;
use highwater_core::Input as ShardInput;
use highwater_core::ids::{ShardId, Ticket};
use highwater_core::metadata::validation::ValidationRequest;
use highwater_environment::entropy;
use highwater_http::{Request, Response};
use highwater_registry::{Event, Input, Outbox, Registry, RequestId, api};
use highwater_rest::Transport as _;
use slog::{error, info, warn};
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::time::Instant;

use super::connections::{Brokers, Connections, own_address};
use crate::repeats::Repeats;
use crate::shard::{Message, ValidationRequests, sleep_until};

/// Requests on their way to the machine; more make their connections wait.
const REQUESTS_MAX: usize = 64;

/// The wait after a panic, which may recur while the topic is read.
const RESTART_DELAY: Duration = Duration::from_secs(1);

type Asked = (Request, oneshot::Sender<Response>);

/// Passes requests to the registry.
#[derive(Clone)]
pub(super) struct RegistryHandle(mpsc::Sender<Asked>);

/// What outlives a registry that has panicked.
#[derive(Clone)]
struct Surroundings {
    queues: Rc<Mutex<Queues>>,
    brokers: Brokers,
    clock: Clock,
}

struct Queues {
    requests: mpsc::Receiver<Asked>,
    /// One that was taken from the queue before the registry started.
    first_validation: Option<(ShardId, ValidationRequest)>,
    validations: ValidationRequests,
}

struct Driver {
    surroundings: Surroundings,
    connections: Connections,
    waiting: BTreeMap<RequestId, oneshot::Sender<Response>>,
    validating: BTreeMap<RequestId, (ShardId, Ticket)>,
    next_request: u64,
    bad_records: Repeats,
}

impl RegistryHandle {
    /// Starts the registry on this thread.
    pub(super) fn start(
        brokers: Brokers,
        first_validation: Option<(ShardId, ValidationRequest)>,
        validations: ValidationRequests,
        clock: Clock,
    ) -> Self {
        let (sender, requests) = mpsc::channel(REQUESTS_MAX);
        let surroundings = Surroundings {
            queues: Rc::new(Mutex::new(Queues { requests, first_validation, validations })),
            brokers,
            clock,
        };
        tokio::task::spawn_local(async move {
            while tokio::task::spawn_local(Driver::new(surroundings.clone()).run()).await.is_err() {
                error!(surroundings.brokers.log, "the schema registry has failed, and starts again");
                tokio::time::sleep(RESTART_DELAY).await;
            }
        });
        Self(sender)
    }

    pub(super) async fn respond(&self, request: Request) -> Response {
        let (sender, response) = oneshot::channel();
        // A failure drops the sender.
        let _ = self.0.send((request, sender)).await;
        response.await.unwrap_or_else(|_| api::error(500, 500, "The registry has failed; see the broker's log"))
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
            next_request: 0,
            bad_records,
        }
    }

    /// Ends with the broker.
    async fn run(mut self) -> Option<()> {
        let image = self.surroundings.brokers.images.wait_for(Option::is_some).await.ok()?.clone()?;
        let seed = u64::from_ne_bytes(entropy::seed().expect("the shards have read entropy before"));
        let mut registry = Registry::new(image, own_address(), seed);
        // After a panic, the shards still have a validator that nobody would update.
        let mut out = Outbox { validator: Some(Arc::default()), ..Outbox::default() };
        let (mut input, clock) = (Input::Timeout, self.surroundings.clock);
        loop {
            registry.handle(clock.now(), input, &mut out);
            self.deliver(&mut out);
            input = self.next(registry.poll_timeout().map(|at| clock.deadline(at))).await?;
        }
    }

    async fn next(&mut self, deadline: Option<Instant>) -> Option<Input> {
        let Surroundings { queues, brokers: Brokers { images, .. }, .. } = &mut self.surroundings;
        let Queues { requests, first_validation, validations } = &mut *queues.lock().await;
        let validation =
            async { if first_validation.is_some() { first_validation.take() } else { validations.recv().await } };
        Some(tokio::select! {
            biased;
            changed = images.changed() => {
                changed.ok()?;
                Input::Image(Arc::clone(images.borrow_and_update().as_ref()?))
            }
            (id, input) = poll_fn(|context| self.connections.poll_next(context)) => Input::Connection(id, input),
            () = sleep_until(deadline) => Input::Timeout,
            Some((shard, ValidationRequest { ticket, batches })) = validation => {
                self.next_request += 1;
                self.validating.insert(RequestId(self.next_request), (shard, ticket));
                Input::Validate(RequestId(self.next_request), batches)
            }
            asked = requests.recv() => {
                let (request, sender) = asked?;
                self.next_request += 1;
                self.waiting.insert(RequestId(self.next_request), sender);
                Input::Request(RequestId(self.next_request), Box::new(request))
            }
        })
    }

    fn deliver(&mut self, out: &mut Outbox) {
        for (id, response) in out.responses.drain(..) {
            let _ = self.waiting.remove(&id).expect("a request gets one response").send(response);
        }
        let shards = &self.surroundings.brokers.shards;
        if let Some(validator) = out.validator.take() {
            shards.iter().for_each(|shard| shard.send(Message::Input(ShardInput::Validator(validator.clone()))));
        }
        for (id, verdicts) in out.verdicts.drain(..) {
            let (shard, ticket) = self.validating.remove(&id).expect("a request gets one response");
            shards[usize::from(shard.0) - 1].send(Message::Input(ShardInput::Validated(ticket, verdicts)));
        }
        out.events.drain(..).for_each(|event| self.log(event));
        out.effects.drain(..).for_each(|effect| self.connections.perform(effect));
    }

    fn log(&self, event: Event) {
        let log = &self.surroundings.brokers.log;
        match event {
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
