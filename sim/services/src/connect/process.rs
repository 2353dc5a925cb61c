//! A worker's process: its threads and their futures, polled in an order that the seed decides.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::rc::{Rc, Weak};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use highwater_client_machine::{Address, ClientConfig, Effect};
use highwater_connect_api::{Access, Pending, Properties, Result};
use highwater_connect_worker::{Bug, Host, Isolated, Level, Runtime, Scope, Transport};
use highwater_core::Now;
use highwater_core::ids::ConnectionId;
use highwater_core::outbox::PeerInput;
use highwater_core::time::Instant;
use highwater_sim::rng::Stream;

/// The thread that the worker is started on.
pub(super) const MAIN_THREAD: u64 = 0;
/// More polls at one instant mean that futures wake each other for ever.
const POLLS_MAX: usize = 1_000_000;
/// The simulator's faults are short, so clients give up on a connection sooner than by default.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// One simulated process of a Connect worker.
pub(super) struct Process {
    pub now: Cell<Now>,
    /// With the ids that the simulated network knows.
    pub effects: RefCell<Vec<Effect>>,
    pub lines: RefCell<Vec<String>>,
    /// The threads that do not run.
    pub paused: RefCell<BTreeSet<u64>>,
    rng: RefCell<Stream>,
    plant: Option<Bug>,
    bootstrap: Vec<Address>,
    next_id: Cell<u64>,
    futures: RefCell<BTreeMap<FutureKey, Pending<'static, ()>>>,
    ready: Arc<Mutex<BTreeSet<FutureKey>>>,
    timers: RefCell<BTreeMap<(Instant, u64), Waker>>,
    /// By the network's id.
    connections: RefCell<BTreeMap<ConnectionId, Owner>>,
}

/// Identifies a future. A thread ends with the future whose id is its own.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct FutureKey {
    thread: u64,
    id: u64,
}

/// A connection's client, and its own id for the connection.
type Owner = (Weak<RefCell<Inbox>>, ConnectionId);

/// The host of one thread.
struct Thread {
    process: Rc<Process>,
    id: u64,
}

struct Wakeup {
    future: FutureKey,
    ready: Arc<Mutex<BTreeSet<FutureKey>>>,
}

/// Cancels its timer when it is dropped.
struct Timer {
    process: Rc<Process>,
    key: (Instant, u64),
}

struct Sockets {
    process: Rc<Process>,
    inbox: Rc<RefCell<Inbox>>,
    /// The network's id of each open connection.
    open: BTreeMap<ConnectionId, ConnectionId>,
}

#[derive(Default)]
struct Inbox {
    inputs: VecDeque<(ConnectionId, PeerInput)>,
    reader: Option<Waker>,
}

impl Process {
    /// Its connections get ids from `first_id` on.
    pub fn new(now: Now, rng: Stream, plant: Option<Bug>, bootstrap: Vec<Address>, first_id: u64) -> Rc<Self> {
        Rc::new(Self {
            now: Cell::new(now),
            effects: RefCell::default(),
            lines: RefCell::default(),
            paused: RefCell::default(),
            rng: RefCell::new(rng),
            plant,
            bootstrap,
            next_id: Cell::new(first_id),
            futures: RefCell::default(),
            ready: Arc::default(),
            timers: RefCell::default(),
            connections: RefCell::default(),
        })
    }

    pub fn main_thread(self: &Rc<Self>) -> Rc<dyn Host> {
        Rc::new(Thread { process: Rc::clone(self), id: MAIN_THREAD })
    }

    pub fn threads(&self) -> BTreeSet<u64> {
        self.futures.borrow().keys().map(|key| key.thread).collect()
    }

    pub fn connections(&self) -> Vec<ConnectionId> {
        self.connections.borrow().keys().copied().collect()
    }

    pub fn receive(&self, id: ConnectionId, input: PeerInput) {
        let found = self.connections.borrow().get(&id).and_then(|(inbox, own)| Some((inbox.upgrade()?, *own)));
        if let Some((inbox, own)) = found {
            let mut inbox = inbox.borrow_mut();
            inbox.inputs.push_back((own, input));
            if let Some(reader) = inbox.reader.take() {
                reader.wake();
            }
        }
    }

    /// Polls futures until none can go on.
    pub fn run(&self) {
        let now = self.now.get().mono;
        while let Some(timer) = self.timers.borrow_mut().first_entry().filter(|timer| timer.key().0 <= now) {
            timer.remove().wake();
        }

        for _ in 0..POLLS_MAX {
            let Some(key) = self.take_ready() else { return };
            let Some(mut future) = self.futures.borrow_mut().remove(&key) else { continue };
            let waker = Waker::from(Arc::new(Wakeup { future: key, ready: Arc::clone(&self.ready) }));
            if future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
                self.futures.borrow_mut().insert(key, future);
            } else if key.id == key.thread {
                drop(future);
                self.drop_futures(|thread| thread == key.thread);
            }
        }
        panic!("a worker is busy without waiting for anything");
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        self.timers.borrow().first_key_value().map(|((at, _), _)| *at)
    }

    /// Ends the process at once, and returns the connections that the kernel closes.
    pub fn kill(&self) -> Vec<ConnectionId> {
        let open = self.connections();
        self.drop_futures(|_| true);
        self.effects.take();
        open
    }

    /// Draws one of the woken futures whose threads are not paused.
    fn take_ready(&self) -> Option<FutureKey> {
        let mut ready = self.ready.lock().expect("it is one thread");
        let paused = self.paused.borrow();
        let runnable: Vec<_> = ready.iter().filter(|key| !paused.contains(&key.thread)).copied().collect();
        if runnable.is_empty() {
            return None;
        }
        ready.take(self.rng.borrow_mut().pick(&runnable))
    }

    fn drop_futures(&self, is_ended: impl Fn(u64) -> bool) {
        // The futures are dropped only after the borrow has ended, since their destructors use the process.
        let ended: Vec<_> = self.futures.borrow_mut().extract_if(.., |key, _| is_ended(key.thread)).collect();
        drop(ended);
    }

    fn add(&self, key: FutureKey, future: Pending<'static, ()>) {
        self.futures.borrow_mut().insert(key, future);
        self.ready.lock().expect("it is one thread").insert(key);
    }

    fn next_id(&self) -> u64 {
        self.next_id.replace(self.next_id.get() + 1)
    }
}

impl Runtime for Thread {
    fn now(&self) -> Now {
        self.process.now.get()
    }

    fn random(&self) -> u64 {
        self.process.rng.borrow_mut().bits()
    }

    fn sleep_until(&self, at: Instant) -> Pending<'static, ()> {
        let timer = Timer { process: Rc::clone(&self.process), key: (at, self.process.next_id()) };
        Box::pin(poll_fn(move |context| timer.poll(context)))
    }

    fn spawn(&self, future: Pending<'static, ()>) {
        self.process.add(FutureKey { thread: self.id, id: self.process.next_id() }, future);
    }
}

impl Host for Thread {
    fn isolate(&self, _name: &str, work: Isolated) {
        let id = self.process.next_id();
        self.process.add(FutureKey { thread: id, id }, work(Rc::new(Self { process: Rc::clone(&self.process), id })));
    }

    fn client(&self, keys: &Properties, _: &Properties, _: &Access) -> Result<(ClientConfig, Box<dyn Transport>)> {
        let mut config = ClientConfig::new(self.process.bootstrap.clone());
        config.client_id.clone_from(&keys["client.id"]);
        config.request_timeout = REQUEST_TIMEOUT;
        config.connect_timeout = REQUEST_TIMEOUT;
        config.producer.linger = Duration::ZERO;
        config.producer.ack_timeout = REQUEST_TIMEOUT / 2;
        config.retry_backoff = Duration::from_millis(20);

        let sockets = Sockets { process: Rc::clone(&self.process), inbox: Rc::default(), open: BTreeMap::new() };
        Ok((config, Box::new(sockets)))
    }

    fn resolve(&self, config: &Properties, _: &Scope) -> Result<Properties> {
        Ok(config.clone())
    }

    fn log(&self, _: Level, message: &str) {
        self.process.lines.borrow_mut().push(message.to_owned());
    }

    fn planted_bug(&self) -> Option<Bug> {
        self.process.plant
    }
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.ready.lock().expect("it is one thread").insert(self.future);
    }
}

impl Timer {
    fn poll(&self, context: &Context<'_>) -> Poll<()> {
        if self.key.0 <= self.process.now.get().mono {
            return Poll::Ready(());
        }
        self.process.timers.borrow_mut().insert(self.key, context.waker().clone());
        Poll::Pending
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.process.timers.borrow_mut().remove(&self.key);
    }
}

impl Transport for Sockets {
    fn perform(&mut self, effect: Effect) {
        let mut connections = self.process.connections.borrow_mut();
        let effect = match effect {
            Effect::Connect { connection: own, address } => {
                let connection = ConnectionId(self.process.next_id());
                self.open.insert(own, connection);
                connections.insert(connection, (Rc::downgrade(&self.inbox), own));
                Some(Effect::Connect { connection, address })
            }
            Effect::Send { connection, frame } => {
                self.open.get(&connection).map(|connection| Effect::Send { connection: *connection, frame })
            }
            Effect::Close { connection } => self.open.remove(&connection).map(|connection| {
                connections.remove(&connection);
                Effect::Close { connection }
            }),
        };
        self.process.effects.borrow_mut().extend(effect);
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<(ConnectionId, PeerInput)> {
        let mut inbox = self.inbox.borrow_mut();
        inbox.reader = Some(context.waker().clone());
        inbox.inputs.pop_front().map_or(Poll::Pending, Poll::Ready)
    }
}

impl Drop for Sockets {
    fn drop(&mut self) {
        let open: Vec<_> = self.open.keys().copied().collect();
        for connection in open {
            self.perform(Effect::Close { connection });
        }
    }
}
