//! The proxy between one instance and the brokers. It has a port for each broker, so the port names the instance.
//!
//! Like Kafka, it handles one request of a connection at a time.

mod responses;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use bytes::Bytes;
use highwater_base::limits::REQUEST_BYTES_MAX;
use highwater_client_machine::Address;
use highwater_wire::{AnyRequest, AnyResponse, ApiKey, Decoder, RequestHeader, decode_request};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::cluster::HOST;
use crate::history::{Actor, Event, Fate};
use crate::injector::{Action, Injector};
use crate::process::Process;
use crate::schedule::Fault;
use crate::traffic::{Hazard, Traffic};
use crate::{Result, Undecided};

/// A rejection takes this long, so that the producer has later batches in flight.
const REJECTION_DELAY: Duration = Duration::from_millis(100);
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// What the proxies and the round share.
#[derive(Default)]
pub struct Shared {
    pub traffic: RefCell<Traffic>,
    pub injector: RefCell<Injector>,
}

pub struct Proxy {
    instance: usize,
    /// By a broker's own port, the one that this instance uses for it.
    ports: BTreeMap<i32, i32>,
    /// The owner of new connections.
    pub process: RefCell<Weak<Process>>,
    shared: Rc<Shared>,
}

struct Connection {
    proxy: Rc<Proxy>,
    process: Rc<Process>,
    client: TcpStream,
    broker: TcpStream,
}

impl Shared {
    pub fn note(&self, actor: Actor, event: Event) {
        self.traffic.borrow_mut().history.add(actor, event);
    }

    pub fn kill(&self, instance: usize, process: &Process) {
        if !process.is_killed() {
            process.kill();
            self.note(Actor::Instance(instance), Event::Fault("is killed".to_owned()));
        }
    }

    /// Sends the signal of a fault that follows a fetch, unless that is done.
    fn maybe_signal(&self, instance: usize, process: &Process) {
        let Some(fault) = self.injector.borrow_mut().take_signal(instance) else { return };
        let text = if fault == Fault::Zombie {
            process.pause();
            "is paused, as by a long garbage collection"
        } else {
            process.terminate();
            "gets SIGTERM"
        };
        self.note(Actor::Instance(instance), Event::Fault(text.to_owned()));
    }
}

impl Proxy {
    /// Serves until the round's tasks are dropped. The first broker gets `first_port`, if there is one.
    pub async fn start(
        instance: usize,
        brokers: &[Address],
        mut first_port: Option<u16>,
        shared: Rc<Shared>,
    ) -> Result<Rc<Self>> {
        let mut listeners = Vec::new();
        let mut ports = BTreeMap::new();
        for broker in brokers {
            let port = first_port.take().unwrap_or(0);
            let listener = TcpListener::bind((HOST, port)).await;
            let listener = listener.map_err(|error| Undecided(format!("Cannot listen on port {port}: {error}.")))?;
            ports.insert(broker.port.into(), listener.local_addr()?.port().into());
            listeners.push((listener, broker.port));
        }

        let proxy = Rc::new(Self { instance, ports, process: RefCell::default(), shared });
        for (listener, broker_port) in listeners {
            spawn_local(Rc::clone(&proxy).accept(listener, broker_port));
        }
        Ok(proxy)
    }

    /// The address under which the instance reaches a broker.
    pub fn address_of(&self, broker: &Address) -> String {
        format!("{HOST}:{}", self.ports[&broker.port.into()])
    }

    async fn accept(self: Rc<Self>, listener: TcpListener, broker_port: u16) {
        loop {
            match listener.accept().await {
                Ok((client, _)) => drop(spawn_local(Rc::clone(&self).serve(client, broker_port))),
                Err(_) => sleep(ACCEPT_RETRY).await,
            }
        }
    }

    async fn serve(self: Rc<Self>, client: TcpStream, broker_port: u16) -> Option<()> {
        self.shared.traffic.borrow_mut().has_connections = true;
        let process = self.process.borrow().upgrade()?;
        let broker = TcpStream::connect((HOST, broker_port)).await.ok()?;
        client.set_nodelay(true).and(broker.set_nodelay(true)).ok()?;

        let mut connection = Connection { proxy: self, process, client, broker };
        loop {
            connection.serve_request().await?;
        }
    }
}

/// `None` closes the connection.
impl Connection {
    async fn serve_request(&mut self) -> Option<()> {
        let length = tokio::select! {
            length = self.client.read_u32() => length.ok()?,
            // A broker sends nothing unasked, so it has closed the connection.
            _ = self.broker.read_u8() => return None,
        };
        if length > REQUEST_BYTES_MAX {
            return self.close_as_foreign();
        }
        let frame = read_body(&mut self.client, length).await.filter(|_| !self.process.is_killed())?;

        match decode_request(&frame) {
            Ok((header, request)) => self.handle(&frame, &header, &request).await,
            // A newer client learns from the broker's response which versions there are.
            Err(_)
                if RequestHeader::decode(&mut Decoder::new(&frame)).is_ok_and(|it| it.api == ApiKey::ApiVersions) =>
            {
                let response = self.call(&frame).await?;
                write_frame(&mut self.client, &response).await
            }
            Err(_) => self.close_as_foreign(),
        }
    }

    async fn handle(&mut self, frame: &Bytes, header: &RequestHeader, request: &AnyRequest) -> Option<()> {
        let shared = Rc::clone(&self.proxy.shared);
        let instance = self.proxy.instance;
        let writes = shared.traffic.borrow_mut().handle_request(instance, request);
        let action = shared.injector.borrow_mut().handle_writes(instance, &writes);
        // A fast application would otherwise finish its records before the signal.
        if !writes.is_empty() {
            shared.maybe_signal(instance, &self.process);
        }

        let expects_response = !matches!(request, AnyRequest::Produce(produce) if produce.acks == 0);
        let (response, fate) = match action {
            Action::Hold | Action::KillBefore => (None, Fate::Withheld),
            Action::Reject(code) => {
                let code = responses::possible_error(request, code);
                sleep(REJECTION_DELAY).await;
                (responses::rejection(request, code).filter(|_| expects_response), Fate::Rejected(code))
            }
            Action::Forward | Action::KillAfter | Action::LoseResponse if !expects_response => {
                write_frame(&mut self.broker, frame).await?;
                (None, Fate::Unknown)
            }
            Action::Forward | Action::KillAfter => self.forward(frame, header, Fate::Done).await,
            Action::LoseResponse => self.forward(frame, header, Fate::ResponseLost).await,
        };
        shared.traffic.borrow_mut().record(instance, writes, response.as_ref(), fate);

        match action {
            Action::Forward if !expects_response => return Some(()),
            Action::Forward | Action::Reject(_) => return self.respond(header, request, response?).await,
            Action::KillBefore | Action::KillAfter => shared.kill(instance, &self.process),
            Action::Hold => self.hold().await?,
            Action::LoseResponse => {}
        }
        None
    }

    /// Returns the broker's response, and `fate` if there is one.
    async fn forward(&mut self, frame: &Bytes, header: &RequestHeader, fate: Fate) -> (Option<AnyResponse>, Fate) {
        let response = self.call(frame).await;
        match response.and_then(|frame| AnyResponse::decode_frame(&frame, header.api, header.version).ok()) {
            Some((_, response)) => (Some(response), fate),
            None => (None, Fate::Unknown),
        }
    }

    async fn respond(&mut self, header: &RequestHeader, request: &AnyRequest, mut response: AnyResponse) -> Option<()> {
        if self.process.is_killed() {
            return None;
        }
        let shared = Rc::clone(&self.proxy.shared);
        let instance = self.proxy.instance;
        let fetched = shared.traffic.borrow_mut().handle_response(instance, request, &response);

        responses::rewrite_addresses(&mut response, &self.proxy.ports);
        responses::start_groups_at_zero(request, &mut response, &shared.traffic.borrow().groups);
        let frame = response.encode_frame(header.version, header.correlation_id).ok()?.into_bytes();
        self.client.write_all(&frame).await.ok()?;

        let triggered = shared.injector.borrow_mut().handle_fetch(instance, &fetched);
        if let Some(step) = triggered {
            let process = Rc::clone(&self.process);
            spawn_local(async move {
                sleep(Duration::from_millis(step.variant.into())).await;
                shared.maybe_signal(instance, &process);
            });
        }
        Some(())
    }

    /// Records the further requests as withheld, until the client closes the connection.
    async fn hold(&mut self) -> Option<()> {
        loop {
            let length = self.client.read_u32().await.ok().filter(|length| *length <= REQUEST_BYTES_MAX)?;
            let (_, request) = decode_request(&read_body(&mut self.client, length).await?).ok()?;
            if let AnyRequest::Produce(_) = request {
                let mut traffic = self.proxy.shared.traffic.borrow_mut();
                let writes = traffic.handle_request(self.proxy.instance, &request);
                traffic.record(self.proxy.instance, writes, None, Fate::Withheld);
            }
        }
    }

    async fn call(&mut self, request: &Bytes) -> Option<Bytes> {
        write_frame(&mut self.broker, request).await?;
        let length = self.broker.read_u32().await.ok()?;
        read_body(&mut self.broker, length).await
    }

    fn close_as_foreign(&self) -> Option<()> {
        self.proxy.shared.traffic.borrow_mut().note_hazard(Hazard::NotPlaintext);
        None
    }
}

/// Allocates only for the bytes that arrive.
async fn read_body(stream: &mut TcpStream, length: u32) -> Option<Bytes> {
    let mut body = Vec::new();
    let read = stream.take(length.into()).read_to_end(&mut body).await.ok()?;
    (read == length as usize).then(|| body.into())
}

async fn write_frame(stream: &mut TcpStream, body: &[u8]) -> Option<()> {
    stream.write_all(&[&(body.len() as u32).to_be_bytes(), body].concat()).await.ok()
}
