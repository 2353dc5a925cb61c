//! Drives the registry's machine: requests from the listeners, images from the controller, and its connections.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::Clock;
use highwater_environment::entropy;
use highwater_http::{Request, Response};
use highwater_registry::{Event, Input, Outbox, Registry, RequestId, api};
use highwater_rest::Transport as _;
use slog::{error, info, warn};
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::time::Instant;

use super::connections::{Brokers, Connections, own_address};
use crate::repeats::Repeats;
use crate::shard::sleep_until;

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
    requests: Rc<Mutex<mpsc::Receiver<Asked>>>,
    brokers: Brokers,
    clock: Clock,
}

struct Driver {
    surroundings: Surroundings,
    connections: Connections,
    waiting: BTreeMap<RequestId, oneshot::Sender<Response>>,
    next_request: u64,
    bad_records: Repeats,
}

impl RegistryHandle {
    /// Starts the registry on this thread.
    pub(super) fn start(brokers: Brokers, clock: Clock) -> Self {
        let (sender, requests) = mpsc::channel(REQUESTS_MAX);
        let surroundings = Surroundings { requests: Rc::new(Mutex::new(requests)), brokers, clock };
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
        Self { surroundings, connections, waiting: BTreeMap::new(), next_request: 0, bad_records }
    }

    /// Ends with the broker.
    async fn run(mut self) -> Option<()> {
        let image = self.surroundings.brokers.images.wait_for(Option::is_some).await.ok()?.clone()?;
        let seed = u64::from_ne_bytes(entropy::seed().expect("the shards have read entropy before"));
        let mut registry = Registry::new(image, own_address(), seed);
        let (mut input, mut out, clock) = (Input::Timeout, Outbox::default(), self.surroundings.clock);
        loop {
            registry.handle(clock.now(), input, &mut out);
            self.deliver(&mut out);
            input = self.next(registry.poll_timeout().map(|at| clock.deadline(at))).await?;
        }
    }

    async fn next(&mut self, deadline: Option<Instant>) -> Option<Input> {
        let Surroundings { requests, brokers: Brokers { images, .. }, .. } = &mut self.surroundings;
        let mut requests = requests.lock().await;
        Some(tokio::select! {
            biased;
            changed = images.changed() => {
                changed.ok()?;
                Input::Image(Arc::clone(images.borrow_and_update().as_ref()?))
            }
            (id, input) = poll_fn(|context| self.connections.poll_next(context)) => Input::Connection(id, input),
            () = sleep_until(deadline) => Input::Timeout,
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
