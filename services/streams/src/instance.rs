//! One process of an application: its threads, its state folder and its server.

use std::net::TcpListener;
use std::sync::Arc;
use std::thread::JoinHandle;

use highwater_streams_engine::{Endpoint, Level, Member, Routes, Settings};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};

use crate::files::StateDir;
use crate::queries::Inner;
use crate::status::{MemberHandle, Snapshots};
use crate::thread::{REQUESTS_MAX, Thread};
use crate::watchdog::Watchdog;
use crate::{Config, Error, ErrorKind, Queries, Result, Topology, server};

/// The client keys that differ from Kafka's defaults. Records are submitted in batches, so lingering would only add latency.
/// A partition that is resumed waits for the fetch in flight.
pub const CLIENT_KEYS: [(&str, &str); 5] = [
    ("linger.ms", "0"),
    ("batch.size", "262144"),
    ("retry.backoff.ms", "20"),
    ("fetch.max.wait.ms", "100"),
    ("request.timeout.ms", "15000"),
];
/// As much as the main thread has, since a record passes through its operators by recursion.
pub const STACK_BYTES: usize = 8 << 20;

/// A running instance of an application. All instances with one `application.id` share its tasks.
///
/// It has threads of its own, so it needs no runtime. Dropping it stops it like [`close`](Self::close).
///
/// # Examples
/// ```no_run
/// # use highwater_streams::{Builder, Config, Streams};
/// # let topology = Builder::new().build()?;
/// let config = Config::new("localhost:9092").set("application.id", "billing");
/// let streams = Streams::start(&topology, &config)?;
///
/// // It runs until Enter is pressed.
/// std::io::stdin().read_line(&mut String::new())?;
/// streams.close()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Streams {
    queries: Queries,
    stop: watch::Sender<bool>,
    threads: Vec<JoinHandle<Result<()>>>,
    /// Holds the lock of the folder.
    _state: StateDir,
}

/// Stops the other threads when one ends, also by a panic.
struct StopOthers(watch::Sender<bool>);

impl Streams {
    /// Runs an instance until SIGINT or SIGTERM, and then closes it. It must not be called from `async` code.
    ///
    /// # Errors
    /// It cannot start, or has failed.
    pub fn run(topology: &Topology, config: &Config) -> Result<()> {
        runtime()?.block_on(async {
            let mut interrupt = signal(SignalKind::interrupt()).map_err(unavailable)?;
            let mut terminate = signal(SignalKind::terminate()).map_err(unavailable)?;

            let streams = Self::start(topology, config)?;
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
                () = streams.stopped() => {}
            }
            streams.close()
        })
    }

    /// Starts an instance. It waits for the brokers for as long as it takes, and creates its internal and output topics.
    ///
    /// # Errors
    /// A key is invalid, or `state.dir` or `application.server` cannot be used.
    pub fn start(topology: &Topology, config: &Config) -> Result<Self> {
        let settings = Settings::parse(config.keys())?;
        let usual = CLIENT_KEYS.into_iter().chain([("client.id", settings.application.as_str())]);
        let keys: Config =
            usual.chain(config.keys().iter().map(|(key, value)| (key.as_str(), value.as_str()))).collect();
        let resolve = || keys.resolve().map_err(|error| Error::new(ErrorKind::Config, error));

        let instance = resolve()?.0.seed;
        let listener = server::listen(&settings)?;
        let state = StateDir::open(&settings, instance)?;
        let address = advertised(&settings, listener.as_ref())?;
        let stop = watch::Sender::new(false);
        let (routes, known_routes) = watch::channel(Arc::default());

        let mut handles = Vec::new();
        let mut threads = Vec::new();
        for number in 0..settings.threads {
            let (client, connector) = resolve()?;
            let warn = move |line: &str| log::warn!("thread {number}: {line}");
            let watchdog = Watchdog::start(&client, &connector, settings.stall_timeout, warn)?;
            let (sender, requests) = mpsc::channel(REQUESTS_MAX);
            let (handle, snapshots) = MemberHandle::new(sender, watchdog.activity());
            handles.push(handle);

            let thread = Thread { connector, requests, stop: stop.subscribe(), watchdog };
            let observe = observer(number, routes.clone(), snapshots);
            let endpoint = Endpoint { instance, server: address.clone(), thread: number };
            let directory = Box::new(state.of_thread(number));
            let topology = topology.clone();
            let settings = settings.clone();
            let process = state.process.clone();
            threads.push(move || {
                let member = Member::new(&topology, settings, client, directory, &process, endpoint);
                runtime()?.block_on(thread.run(member, observe))
            });
        }

        let inner = Inner::new(topology, instance, handles, known_routes, &settings.secret);
        let mut streams = Self { queries: Queries(Arc::new(inner)), stop, threads: Vec::new(), _state: state };
        for (number, work) in threads.into_iter().enumerate() {
            streams.spawn(&format!("streams-{number}"), work)?;
        }
        if let Some(listener) = listener {
            let queries = streams.queries();
            let stop = streams.stop.subscribe();
            streams.spawn("streams-server", move || {
                tokio::task::LocalSet::new().block_on(&runtime()?, server::serve(listener, queries, stop))
            })?;
        }
        Ok(streams)
    }

    /// A handle for reading the application's stores, and this instance's metrics.
    pub fn queries(&self) -> Queries {
        self.queries.clone()
    }

    /// Completes when it has begun to stop by itself, after an error. [`close`](Self::close) returns that error.
    ///
    /// # Examples
    /// ```no_run
    /// # use highwater_streams::Streams;
    /// # async fn example(streams: Streams) -> Result<(), Box<dyn std::error::Error>> {
    /// tokio::select! {
    ///     () = streams.stopped() => {}
    ///     signal = tokio::signal::ctrl_c() => signal?,
    /// }
    /// tokio::task::spawn_blocking(move || streams.close()).await??;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn stopped(&self) {
        _ = self.stop.subscribe().wait_for(|stop| *stop).await;
    }

    /// Commits, hands its tasks to the other instances, and ends its threads. It blocks, for 15 s at most without brokers.
    ///
    /// # Errors
    /// The error that has stopped it before.
    pub fn close(mut self) -> Result<()> {
        self.join()
    }

    fn spawn(&mut self, name: &str, work: impl FnOnce() -> Result<()> + Send + 'static) -> Result<()> {
        let others = StopOthers(self.stop.clone());
        let thread = std::thread::Builder::new().name(name.to_owned()).stack_size(STACK_BYTES).spawn(move || {
            let _others = others;
            work().inspect_err(|error| log::error!("the application stops: {error}"))
        });
        thread.map(|thread| self.threads.push(thread)).map_err(unavailable)
    }

    fn join(&mut self) -> Result<()> {
        self.stop.send_replace(true);
        let outcomes = self
            .threads
            .drain(..)
            .map(|thread| thread.join().unwrap_or_else(|_| Err(unavailable("a thread has panicked"))));
        // The first `collect` joins every thread, even after one has failed.
        outcomes.collect::<Vec<_>>().into_iter().collect()
    }
}

impl Drop for Streams {
    fn drop(&mut self) {
        // Each thread has logged its error.
        _ = self.join();
    }
}

impl Drop for StopOthers {
    fn drop(&mut self) {
        self.0.send_replace(true);
    }
}

/// Logs a member's lines, and publishes its state and its routes.
fn observer(
    thread: usize,
    routes: watch::Sender<Arc<Routes>>,
    mut snapshots: Snapshots,
) -> impl FnMut(&mut Member, Vec<(Level, String)>) {
    let mut published = None;
    move |member, lines| {
        snapshots.maybe_take(member);
        if published.replace(Arc::clone(member.routes())).is_some_and(|old| !Arc::ptr_eq(&old, member.routes())) {
            routes.send_replace(Arc::clone(member.routes()));
        }
        for (level, line) in lines {
            log::log!(
                if level == Level::Warn { log::Level::Warn } else { log::Level::Info },
                "thread {thread}: {line}"
            );
        }
    }
}

/// `application.server` with the port that the listener has got.
fn advertised(settings: &Settings, listener: Option<&TcpListener>) -> Result<String> {
    let Some(((host, _), listener)) = settings.server.rsplit_once(':').zip(listener) else { return Ok(String::new()) };
    let address = format!("{host}:{}", listener.local_addr().map_err(unavailable)?.port());
    log::info!("metrics on http://{address}/metrics");
    Ok(address)
}

/// A single-threaded runtime, whose blocking threads flush state and resolve names.
///
/// # Errors
/// The system has no resources for it.
pub fn runtime() -> Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().max_blocking_threads(2).build().map_err(unavailable)
}

pub(crate) fn unavailable(error: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Unavailable, error)
}
