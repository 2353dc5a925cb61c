//! A second thread beside each thread that runs tasks, for what cannot wait until the application's code returns.
//!
//! A *slice* is the time for which tasks run before their thread serves its connections again.
//!
//! It advances the clock that ends slices, sends heartbeats during a long call, and reports that call.

use std::fmt::{self, Write as _};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Wake, Waker};
use std::time::Duration;

use highwater_base::time::{Instant, Now};
use highwater_client::{Clock, Connector};
use highwater_client_machine::ClientConfig;
use highwater_streams_engine::{Driver, Heartbeats, Input, Membership, Outbox, Stall};
use tokio::sync::Notify;

use crate::Result;
use crate::instance::{runtime, unavailable};
use crate::links::Links;

/// The resolution of the clock while the thread is busy, and otherwise.
const BUSY_TICK: Duration = Duration::from_millis(5);
const IDLE_TICK: Duration = Duration::from_millis(50);
/// After how long in one input other threads no longer wait for a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(250);
/// How often the warning about a blocked thread is repeated.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The handle of a watchdog thread, which ends when this is dropped.
pub struct Watchdog(Arc<Activity>);

/// What a thread is doing, as other threads see it.
pub struct Activity {
    pub(crate) clock: Clock,
    /// A recent reading of `clock`. Loading it after each record costs far less than the system's clock would.
    coarse_ns: AtomicU64,
    stall_timeout: Duration,
    work: Mutex<Work>,
    wakeup: Arc<Wakeup>,
    blocked: Notify,
    has_ended: AtomicBool,
}

#[derive(Default)]
struct Work {
    /// `None` between two inputs.
    since: Option<Instant>,
    memberships: Vec<Membership>,
    application: String,
    /// Empty until a task takes steps.
    task: String,
}

#[derive(Default)]
struct Wakeup(Notify);

/// The watchdog's own side.
struct Watcher<W> {
    activity: Arc<Activity>,
    client: ClientConfig,
    connector: Connector,
    warn: W,
    warned_at: Option<Instant>,
}

impl Watchdog {
    /// Starts its thread. `warn` gets its lines for the log.
    ///
    /// # Errors
    /// The system has no resources for it.
    pub fn start(
        client: &ClientConfig,
        connector: &Connector,
        stall_timeout: Duration,
        warn: impl Fn(&str) + Send + 'static,
    ) -> Result<Self> {
        let activity = Arc::new(Activity {
            clock: Clock::start(),
            coarse_ns: AtomicU64::new(0),
            stall_timeout,
            work: Mutex::default(),
            wakeup: Arc::default(),
            blocked: Notify::new(),
            has_ended: AtomicBool::new(false),
        });
        let watchdog = Self(Arc::clone(&activity));

        let watcher = Watcher { activity, client: client.clone(), connector: connector.clone(), warn, warned_at: None };
        let runtime = runtime()?;
        let thread = std::thread::Builder::new().name("streams-watchdog".to_owned());
        thread.spawn(move || runtime.block_on(watcher.run())).map_err(unavailable)?;
        Ok(watchdog)
    }

    /// The activity of the thread that it watches.
    pub fn activity(&self) -> Arc<Activity> {
        Arc::clone(&self.0)
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        self.0.has_ended.store(true, Relaxed);
    }
}

impl Activity {
    /// For how long the thread has been in its current input.
    pub fn blocked_for(&self) -> Duration {
        self.work().since.map_or(Duration::ZERO, |since| self.clock.mono().since(since))
    }

    /// The stall, once the thread has been blocked for `task.stall.timeout.ms`.
    pub fn stall(&self) -> Option<Stall> {
        let work = self.work();
        let duration = self.clock.mono().since(work.since?);
        if duration < self.stall_timeout {
            return None;
        }

        let task = Some(work.task.clone()).filter(|task| !task.is_empty());
        let reason = match task {
            Some(_) => format!("an operator of {} blocks the thread", work.application),
            None => "it is blocked, perhaps by its local disk".to_owned(),
        };
        Some(Stall { task, duration, reason, is_external: false })
    }

    /// Handles an input that may block.
    pub(crate) fn watch(&self, memberships: Vec<Membership>, handle: impl FnOnce(Now)) {
        let now = self.clock.now();
        self.coarse_ns.fetch_max(now.mono.0, Relaxed);
        {
            let mut work = self.work();
            work.since = Some(now.mono);
            work.memberships = memberships;
            work.task.clear();
        }

        handle(now);
        self.work().since = None;
    }

    /// Completes when an asynchronous call has ended.
    pub(crate) async fn woken(&self) {
        self.wakeup.0.notified().await;
    }

    /// Completes while the thread is too long in one input to wait for.
    pub(crate) async fn blocked(&self) {
        self.blocked.notified().await;
    }

    fn work(&self) -> MutexGuard<'_, Work> {
        self.work.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Driver for Activity {
    fn elapsed(&self) -> Duration {
        Duration::from_nanos(self.coarse_ns.load(Relaxed))
    }

    fn enter_task(&self, application: &str, task: &dyn fmt::Display) {
        let mut work = self.work();
        application.clone_into(&mut work.application);
        work.task.clear();
        _ = write!(work.task, "{task}");
    }

    fn waker(&self) -> Option<Waker> {
        Some(Arc::clone(&self.wakeup).into())
    }
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

impl<W: Fn(&str)> Watcher<W> {
    async fn run(mut self) {
        while !self.activity.has_ended.load(Relaxed) {
            let busy_since = self.tick();
            if let Some((since, memberships)) = self.sessions_at_risk() {
                self.send_heartbeats(since, memberships).await;
            }
            tokio::time::sleep(if busy_since.is_some() { BUSY_TICK } else { IDLE_TICK }).await;
        }
    }

    /// Advances the clock, and reports a stall. Returns since when the thread is in its current input.
    fn tick(&mut self) -> Option<Instant> {
        let now = self.activity.clock.mono();
        self.activity.coarse_ns.fetch_max(now.0, Relaxed);

        if self.activity.blocked_for() >= RESPONSE_TIMEOUT {
            self.activity.blocked.notify_waiters();
        }
        if let Some(stall) = self.activity.stall()
            && self.warned_at.is_none_or(|at| at + WARNING_INTERVAL <= now)
        {
            self.warned_at = Some(now);
            (self.warn)(&stall.to_string());
        }
        self.activity.work().since
    }

    /// The start of the current input and the thread's sessions, once one of them has missed a heartbeat.
    fn sessions_at_risk(&self) -> Option<(Instant, Vec<Membership>)> {
        let work = self.activity.work();
        let since = work.since?;
        let interval = work.memberships.iter().map(|membership| membership.heartbeat_interval).min()?;
        (since + interval <= self.activity.clock.mono()).then(|| (since, work.memberships.clone()))
    }

    /// Returns when the input has ended that began at `since`.
    async fn send_heartbeats(&mut self, since: Instant, memberships: Vec<Membership>) {
        let mut heartbeats = Heartbeats::new(&self.client, memberships, since);
        let mut links = Links::new(self.connector.clone());
        let mut out = Outbox::default();
        let mut input = Input::Timeout;

        while self.tick() == Some(since) && !self.activity.has_ended.load(Relaxed) {
            heartbeats.handle(self.activity.clock.now(), input, &mut out);
            links.perform(&mut out.effects);
            for (_, line) in out.lines.drain(..) {
                (self.warn)(&line);
            }
            input = tokio::time::timeout(IDLE_TICK, links.next()).await.unwrap_or(Input::Timeout);
        }
    }
}
