//! The consumer's background task, which moves events and operations between the session and the shared state.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Context, Poll};

use highwater_client_machine::{ClientConfig, Event, Target, admin};
use tokio::sync::Notify;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::state::State;
use crate::typed::shutdown;
use crate::{Connector, Error, Session, SessionError};

/// The state of a consumer, for the application's calls and for the task.
#[derive(Debug)]
pub(super) struct Shared {
    state: Mutex<State>,
    work: Notify,
    /// Set when the task is gone.
    ended: OnceLock<()>,
}

pub(super) struct Driver {
    shared: Arc<Shared>,
    session: Session,
    config: ClientConfig,
    connector: Connector,
    /// Only the first of a run of the session's errors is reported.
    is_failing: bool,
}

impl Shared {
    pub fn new(state: State) -> Arc<Self> {
        Arc::new(Self { state: Mutex::new(state), work: Notify::new(), ended: OnceLock::new() })
    }

    /// Destructors lock too, so a panic elsewhere must not become a second one here.
    pub fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the state, and wakes the task if that gives it work.
    pub fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.lock();
        let result = change(&mut state);
        if self.ended.get().is_some() {
            state.abandon_commits();
            state.membership.report_closed(Ok(()));
        } else if state.has_work() {
            self.work.notify_one();
        }
        result
    }

    /// Polls until `attempt` has a result.
    pub fn poll<T>(
        &self,
        context: &Context<'_>,
        attempt: impl FnOnce(&mut State) -> Option<Result<T, Error>>,
    ) -> Poll<Result<T, Error>> {
        self.update(|state| match attempt(state) {
            Some(result) => Poll::Ready(result),
            None if self.ended.get().is_some() => Poll::Ready(Err(super::ended())),
            None => {
                state.waker = Some(context.waker().clone());
                Poll::Pending
            }
        })
    }

    pub fn wake_application(&self) {
        let waker = self.lock().waker.take();
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl Driver {
    pub fn new(shared: Arc<Shared>, config: ClientConfig, connector: Connector) -> Self {
        Self {
            shared,
            session: Session::with_connector(&config, connector.clone()),
            config,
            connector,
            is_failing: false,
        }
    }

    pub async fn run(mut self) {
        let mut ticks = interval(self.shared.lock().settings.tick());
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let event = tokio::select! {
                event = self.session.next_event() => Some(event),
                () = self.shared.work.notified() => None,
                _ = ticks.tick() => {
                    self.shared.lock().handle_tick(Instant::now());
                    None
                }
            };
            if !self.exchange(event) {
                return;
            }
            self.shared.wake_application();
        }
    }

    /// Passes on all events and operations. Returns whether the consumer goes on.
    fn exchange(&mut self, mut first: Option<Result<Event, SessionError>>) -> bool {
        let mut state = self.shared.lock();
        loop {
            while let Some(event) = first.take().or_else(|| self.session.try_next_event()) {
                match event {
                    Ok(Event::Unreachable { .. }) => {}
                    Ok(event) => {
                        self.is_failing = false;
                        if let Event::ConsumeFailed { partition, .. } = &event
                            && let Some(end) = self.session.restored_end(partition)
                        {
                            state.rewind_to_restored(partition, end);
                            continue;
                        }
                        state.handle(event, |partition| self.session.client.position_topic_id(partition));
                    }
                    Err(_) if self.is_failing => {}
                    Err(error) => {
                        self.is_failing = true;
                        state.notices.push_back(Err(error.into()));
                    }
                }
            }
            let operations = state.take_operations();
            if operations.is_empty() {
                break;
            }
            self.session.operate(operations);
        }

        state.adopt_positions(|partition| self.session.client.position(partition));
        state.membership.identity = self.session.client.group_offsets();
        if cfg!(debug_assertions) {
            state.check();
        }
        !state.membership.has_ended()
    }

    /// Sends the LeaveGroup of a member whose runtime shuts down, as at the end of `main`.
    fn leave_at_shutdown(&self) -> Option<()> {
        let identity = self.session.client.group_offsets()?;
        let coordinator = Target::Broker(self.session.client.coordinator()?);
        let request = admin::groups::leave(&identity.group, &identity.member_id);
        shutdown::send_leave(&self.config, &self.connector, coordinator, request)
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        let is_static = self.shared.lock().settings.group.as_ref().is_some_and(|group| group.instance_id.is_some());
        if !is_static {
            self.leave_at_shutdown();
        }
        self.shared.update(|_| _ = self.shared.ended.set(()));
        self.shared.wake_application();
    }
}
