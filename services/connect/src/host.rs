//! The worker's [`Host`] on Tokio: one single-threaded runtime for each thread.

use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::panic::{self, AssertUnwindSafe};
use std::rc::Rc;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::thread;

use highwater_audit::{Interface, Outcome, Record};
use highwater_base::ids::ConnectionId;
use highwater_base::time::{Instant, Now};
use highwater_client::{Clock, Connector, Event, Link};
use highwater_client_machine::{ClientConfig, Effect, PeerInput};
use highwater_connect_api::{Access, Pending, Properties, Result};
use highwater_connect_net::kafka;
use highwater_connect_worker::{Denial, Host, Isolated, Level, Runtime, Scope, Transport};
use highwater_http_access::Reporter;
use slog::Logger;
use tokio::sync::{Notify, mpsc};
use tokio::task::{LocalSet, spawn_local};

use crate::providers::Providers;
use highwater_program::terminal::sanitize::one_line;

/// The stack size of a plug-in's thread. It equals the main thread's, so that a value that can be validated can also be
/// converted.
const STACK_BYTES: usize = 8 << 20;
/// The events of one client's connections that wait for it. When there are more, its sockets are not read.
const EVENTS_MAX: usize = 16;

/// What the hosts of all threads share.
#[derive(Clone)]
pub(crate) struct Process {
    pub clock: Clock,
    pub log: Logger,
    pub providers: Arc<Providers>,
    /// Set once the listeners are bound. A trial has none.
    pub audit: Arc<OnceLock<Reporter>>,
}

struct ThreadHost {
    process: Process,
    panicked: Rc<Notify>,
}

impl Process {
    /// Runs work on this thread. Returns `None` if it or anything that it has spawned panics. Blocking work that is
    /// left is not waited for.
    pub fn block_on<T>(&self, work: impl FnOnce(Rc<dyn Host>) -> Pending<'static, T>) -> io::Result<Option<T>> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let panicked = Rc::new(Notify::new());
        let host = Rc::new(ThreadHost { process: self.clone(), panicked: Rc::clone(&panicked) });

        let outcome = panic::catch_unwind(AssertUnwindSafe(|| {
            // Destructors may need the runtime.
            let _entered = runtime.enter();
            LocalSet::new().block_on(&runtime, async {
                tokio::select! {
                    biased;
                    () = panicked.notified() => None,
                    result = work(host) => Some(result),
                }
            })
        }));
        runtime.shutdown_background();
        Ok(outcome.unwrap_or(None))
    }
}

impl Runtime for ThreadHost {
    fn now(&self) -> Now {
        self.process.clock.now()
    }

    fn random(&self) -> u64 {
        u64::from_le_bytes(highwater_os::seed().expect("getrandom works once the kernel runs processes"))
    }

    fn sleep_until(&self, at: Instant) -> Pending<'static, ()> {
        Box::pin(tokio::time::sleep_until(self.process.clock.deadline(at)))
    }

    fn spawn(&self, future: Pending<'static, ()>) {
        // Tokio swallows a panic, and whoever depends on the future would wait forever.
        let spawned = spawn_local(future);
        let panicked = Rc::clone(&self.panicked);
        spawn_local(async move {
            if spawned.await.is_err() {
                panicked.notify_one();
            }
        });
    }
}

impl Host for ThreadHost {
    fn isolate(&self, name: &str, work: Isolated) {
        let process = self.process.clone();
        let name = one_line(name);
        let builder = thread::Builder::new().name(name.clone()).stack_size(STACK_BYTES);
        let started = builder.spawn(move || {
            if let Err(error) = process.block_on(work) {
                slog::error!(process.log, "cannot start a runtime for {}: {}", name, error);
            }
        });
        if let Err(error) = started {
            slog::error!(self.process.log, "cannot start a thread: {}", error);
        }
    }

    fn client(
        &self,
        keys: &Properties,
        overrides: &Properties,
        access: &Access,
    ) -> Result<(ClientConfig, Box<dyn Transport>)> {
        let (config, connector) = kafka::client(&Access::OPERATOR, &kafka::with_overrides(keys, overrides, access)?)?;
        let (sender, events) = mpsc::channel(EVENTS_MAX);
        Ok((config, Box::new(Links { links: BTreeMap::new(), connector, events, sender })))
    }

    fn resolve(&self, config: &Properties, scope: &Scope) -> Result<Properties> {
        self.process.providers.resolve(config, scope)
    }

    fn audit_pause(&self, connector: &str, denial: &Denial) {
        let Some(audit) = self.process.audit.get() else { return };
        let address = Ipv4Addr::UNSPECIFIED.into();
        let record = Record::new(Interface::Connect, &denial.user, address, "RunConnector", Outcome::Denied);
        let detail = format!("paused, because {denial}");
        audit.record(record.on("Connector", connector).lacking(denial.need.operation).with_detail(detail));
    }

    fn log(&self, level: Level, message: &str) {
        let log = &self.process.log;
        let message = one_line(message);
        match level {
            Level::Off => {}
            Level::Fatal | Level::Error => slog::error!(log, "{}", message),
            Level::Warn => slog::warn!(log, "{}", message),
            Level::Info => slog::info!(log, "{}", message),
            Level::Debug | Level::Trace => slog::debug!(log, "{}", message),
        }
    }
}

/// One client's connections.
struct Links {
    links: BTreeMap<ConnectionId, Link>,
    connector: Connector,
    events: mpsc::Receiver<(ConnectionId, Event)>,
    sender: mpsc::Sender<(ConnectionId, Event)>,
}

impl Transport for Links {
    fn perform(&mut self, effect: Effect) {
        match effect {
            Effect::Connect { connection, address } => {
                let link = Link::open(connection, address, self.connector.clone(), self.sender.clone());
                self.links.insert(connection, link);
            }
            // A closed connection reports itself with an event, so its frames can be dropped.
            Effect::Send { connection, frame } => {
                if let Some(link) = self.links.get(&connection) {
                    link.send(frame);
                }
            }
            Effect::Close { connection } => _ = self.links.remove(&connection),
        }
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<(ConnectionId, PeerInput)> {
        let (connection, event) = std::task::ready!(self.events.poll_recv(context)).expect("a sender is kept here");
        let input = match event {
            Event::Connected => PeerInput::Connected,
            Event::Frame(frame) => PeerInput::Frame(frame),
            Event::Progress => PeerInput::Progress,
            Event::Closed(reason) | Event::Refused(reason) => {
                self.links.remove(&connection);
                PeerInput::Disconnected(reason)
            }
        };
        Poll::Ready((connection, input))
    }
}

/// The worker's state is on this thread. After a bug there, its tasks must not go on.
pub(crate) fn abort_on_panic_of_this_thread() {
    let report = panic::take_hook();
    let main = thread::current().id();
    panic::set_hook(Box::new(move |panic| {
        report(panic);
        if thread::current().id() == main {
            std::process::abort();
        }
    }));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process() -> Process {
        Process {
            clock: Clock::start(),
            log: Logger::root(slog::Discard, slog::o!()),
            providers: Arc::default(),
            audit: Arc::default(),
        }
    }

    #[test]
    fn a_panic_in_the_background_ends_the_work_that_waits_for_it() {
        let outcome = process().block_on(|host| {
            host.spawn(Box::pin(async { panic!("planted") }));
            Box::pin(std::future::pending::<()>())
        });
        assert_eq!(outcome.unwrap(), None);
    }

    #[test]
    fn blocking_work_that_is_stuck_is_not_waited_for() {
        let (_held, never) = std::sync::mpsc::channel::<()>();
        let (begin, begun) = tokio::sync::oneshot::channel();
        let outcome = process().block_on(|_| {
            tokio::task::spawn_blocking(move || begin.send(()).map(|()| never.recv()));
            Box::pin(begun)
        });
        assert_eq!(outcome.unwrap(), Some(Ok(())));
    }
}
