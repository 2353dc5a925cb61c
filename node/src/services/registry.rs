//! Drives the registry's machine: requests from the listeners, images from the controller, and its connections.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::{Clock, Connector};
use highwater_core::client::{Address, Effect};
use highwater_core::ids::ConnectionId;
use highwater_core::outbox::PeerInput;
use highwater_environment::entropy;
use highwater_http::{Request, Response};
use highwater_registry::{ConnectionInput, Event, Input, Outbox, Registry, RequestId, api};
use slog::{Logger, error, info, warn};
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::time::Instant;

use crate::repeats::Repeats;
use crate::shard::{Images, InProcessLink, InboxSender, PeerConnections, sleep_until};

/// Requests on their way to the machine; more make their connections wait.
const REQUESTS_MAX: usize = 64;

/// The wait after a panic, which may recur while the topic is read.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// The host by which the machine asks for a connection to its own broker. No real host has an empty name.
const IN_PROCESS: &str = "";

type Asked = (Request, oneshot::Sender<Response>);

/// Passes requests to the registry.
#[derive(Clone)]
pub(super) struct RegistryHandle(mpsc::Sender<Asked>);

/// What outlives a registry that has panicked.
#[derive(Clone)]
struct Surroundings {
    requests: Rc<Mutex<mpsc::Receiver<Asked>>>,
    images: Images,
    shard: InboxSender,
    connector: Connector,
    clock: Clock,
    log: Logger,
}

struct Driver {
    surroundings: Surroundings,
    peers: PeerConnections,
    in_process: Option<(ConnectionId, InProcessLink)>,
    waiting: BTreeMap<RequestId, oneshot::Sender<Response>>,
    next_request: u64,
    bad_records: Repeats,
}

impl RegistryHandle {
    /// Starts the registry on this thread.
    pub(super) fn start(images: Images, shard: InboxSender, connector: Connector, clock: Clock, log: Logger) -> Self {
        let (sender, requests) = mpsc::channel(REQUESTS_MAX);
        let surroundings =
            Surroundings { requests: Rc::new(Mutex::new(requests)), images, shard, connector, clock, log };
        tokio::task::spawn_local(async move {
            while tokio::task::spawn_local(Driver::new(surroundings.clone()).run()).await.is_err() {
                error!(surroundings.log, "the schema registry has failed, and starts again");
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
        let peers = PeerConnections::new(surroundings.connector.clone(), surroundings.log.clone());
        let bad_records = Repeats::default();
        Self { surroundings, peers, in_process: None, waiting: BTreeMap::new(), next_request: 0, bad_records }
    }

    /// Ends with the broker.
    async fn run(mut self) -> Option<()> {
        let image = self.surroundings.images.wait_for(Option::is_some).await.ok()?.clone()?;
        let seed = u64::from_ne_bytes(entropy::seed().expect("the shards have read entropy before"));
        let mut registry = Registry::new(image, Address { host: IN_PROCESS.to_owned(), port: 0 }, seed);
        let (mut input, mut out, clock) = (Input::Timeout, Outbox::default(), self.surroundings.clock);
        loop {
            registry.handle(clock.now(), input, &mut out);
            input = match self.deliver(&mut out) {
                Some(input) => input,
                None => self.next(registry.poll_timeout().map(|at| clock.deadline(at))).await?,
            };
        }
    }

    async fn next(&mut self, deadline: Option<Instant>) -> Option<Input> {
        let Surroundings { requests, images, .. } = &mut self.surroundings;
        let mut requests = requests.lock().await;
        let reply = async {
            let (id, link) = self.in_process.as_mut()?;
            Some((*id, link.receive().await))
        };
        Some(tokio::select! {
            biased;
            changed = images.changed() => {
                changed.ok()?;
                Input::Image(Arc::clone(images.borrow_and_update().as_ref()?))
            }
            Some((id, reply)) = reply => Input::Connection(id, match reply {
                Ok(frame) => ConnectionInput::Frame(frame),
                Err(error) => {
                    self.in_process = None;
                    ConnectionInput::Disconnected(error.to_string())
                }
            }),
            (id, input) = self.peers.next() => Input::Connection(id, connection_input(input)),
            () = sleep_until(deadline) => Input::Timeout,
            asked = requests.recv() => {
                let (request, sender) = asked?;
                self.next_request += 1;
                self.waiting.insert(RequestId(self.next_request), sender);
                Input::Request(RequestId(self.next_request), Box::new(request))
            }
        })
    }

    /// Returns the input for an in-process connection that it has opened.
    fn deliver(&mut self, out: &mut Outbox) -> Option<Input> {
        for (id, response) in out.responses.drain(..) {
            let _ = self.waiting.remove(&id).expect("a request gets one response").send(response);
        }
        out.events.drain(..).for_each(|event| self.log(event));
        let mut opened = None;
        for effect in out.effects.drain(..) {
            match (effect, &self.in_process) {
                (Effect::Connect { connection, address }, _) if address.host == IN_PROCESS => {
                    self.in_process = Some((connection, InProcessLink::open(self.surroundings.shard.clone())));
                    opened = Some(Input::Connection(connection, ConnectionInput::Connected));
                }
                (Effect::Send { connection, frame }, Some((id, link))) if connection == *id => link.send(&frame),
                (Effect::Close { connection }, Some((id, _))) if connection == *id => self.in_process = None,
                (effect, _) => self.peers.carry_out(effect),
            }
        }
        opened
    }

    fn log(&self, event: Event) {
        let log = &self.surroundings.log;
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

fn connection_input(input: PeerInput) -> ConnectionInput {
    match input {
        PeerInput::Connected => ConnectionInput::Connected,
        PeerInput::Frame(frame) => ConnectionInput::Frame(frame),
        PeerInput::Progress => ConnectionInput::Progress,
        PeerInput::Disconnected(reason) => ConnectionInput::Disconnected(reason),
    }
}
