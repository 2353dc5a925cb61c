//! Limits the number of connections, and decides when each one closes.

use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use highwater_fair_pool::Share;
use highwater_security::Principal;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, timeout, timeout_at};

use crate::Config;

/// The time between evictions while a new client waits.
pub(crate) const EVICTION_INTERVAL: Duration = Duration::from_millis(50);
/// The time that a new connection has for its first request before it can be evicted.
const EVICTION_GRACE: Duration = Duration::from_millis(500);
/// The time that a connection has to close in order, after its last response.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The connections of a listener on which no user has authenticated.
pub(crate) struct Slots {
    free: Arc<Semaphore>,
    taken: Vec<Weak<Slot>>,
}

impl Slots {
    pub(crate) fn new(connections_max: usize) -> Self {
        Self { free: Arc::new(Semaphore::new(connections_max)), taken: Vec::new() }
    }

    /// A slot for a new connection. While none is free, the least recently used connections are told to close.
    pub(crate) async fn acquire(&mut self) -> Arc<Slot> {
        let permit = loop {
            if self.free.available_permits() == 0 {
                self.evict();
            }
            if let Ok(permit) = timeout(EVICTION_INTERVAL, Arc::clone(&self.free).acquire_owned()).await {
                break permit.expect("the semaphore is never closed");
            }
        };

        let activity = Activity { since: Instant::now(), is_new: true, is_closing: false, working: 0, sending: 0 };
        let slot = Arc::new(Slot {
            activity: watch::Sender::new(activity),
            permit: Mutex::new(Some(permit)),
            share: OnceLock::new(),
        });
        self.taken.retain(|slot| slot.strong_count() > 0);
        self.taken.push(Arc::downgrade(&slot));
        slot
    }

    fn evict(&self) {
        evict_oldest(self.taken.iter().filter_map(Weak::upgrade).filter(|slot| slot.user().is_none()));
    }
}

/// Tells the least recently used of some connections to close.
pub(crate) fn evict_oldest(slots: impl Iterator<Item = Arc<Slot>>) {
    let candidates = slots.filter(|slot| slot.activity().is_evictable());
    if let Some(slot) = candidates.min_by_key(|slot| slot.activity().since) {
        slot.close();
    }
}

/// One connection. The slot is free again when the connection has closed and the service has finished its requests.
pub(crate) struct Slot {
    activity: watch::Sender<Activity>,
    /// Its place in [`Slots`], until it has a `share`.
    permit: Mutex<Option<OwnedSemaphorePermit>>,
    share: OnceLock<Share>,
}

impl Slot {
    /// The user against whose share the connection counts.
    pub(crate) fn user(&self) -> Option<&Principal> {
        self.share.get().map(|share| &share.holder().principal)
    }

    /// Counts the connection against a user's share instead of [`Slots`]. Returns false if it has a user already.
    pub(crate) fn assign(&self, share: Share) -> bool {
        self.permit.lock().unwrap_or_else(PoisonError::into_inner).take();
        self.share.set(share).is_ok()
    }

    /// Counts a request as being in a phase, until the result is dropped.
    pub(crate) fn enter(self: &Arc<Self>, phase: Phase) -> InPhase {
        self.activity.send_modify(|activity| *activity.touch(phase) += 1);
        InPhase { slot: Arc::clone(self), phase }
    }

    /// Bytes of a response that count as [`Phase::Sending`] until hyper has written and dropped them.
    pub(crate) fn sending(self: &Arc<Self>, bytes: Bytes) -> Bytes {
        Bytes::from_owner(Unsent { bytes, _sending: self.enter(Phase::Sending) })
    }

    /// How many requests are in [`Phase::Working`].
    pub(crate) fn working(&self) -> usize {
        self.activity().working
    }

    /// Completes when the connection should take no further request: it is evicted, or it has timed out.
    pub(crate) async fn closing(&self, config: &Config) {
        self.wait(|activity| match activity {
            Activity { is_closing: true, .. } => Some(Duration::ZERO),
            Activity { is_new: true, .. } => Some(config.head_timeout),
            _ => activity.timeout(config, config.idle_timeout),
        })
        .await;
        self.close();
    }

    /// Completes when the connection is evicted. While it works on a request, nothing else makes it close.
    pub(crate) async fn evicted(&self) {
        self.wait(|activity| activity.is_closing.then_some(Duration::ZERO)).await;
    }

    /// Completes when a closing connection has had its time.
    pub(crate) async fn overdue(&self, config: &Config) {
        let start = Instant::now();
        self.wait(|activity| activity.timeout(config, start.saturating_duration_since(activity.since) + CLOSE_TIMEOUT))
            .await;
    }

    /// Waits until the connection has been unchanged for the time that `limit` allows in its state.
    async fn wait(&self, limit: impl Fn(Activity) -> Option<Duration>) {
        let mut changes = self.activity.subscribe();
        loop {
            let activity = *changes.borrow_and_update();
            let changed = async { changes.changed().await.expect("the slot owns the sender") };
            let Some(limit) = limit(activity) else {
                changed.await;
                continue;
            };
            if limit.is_zero() || timeout_at(activity.since + limit, changed).await.is_err() {
                return;
            }
        }
    }

    fn close(&self) {
        self.activity.send_modify(|activity| activity.is_closing = true);
    }

    fn activity(&self) -> Activity {
        *self.activity.borrow()
    }
}

/// What a request is waiting for.
#[derive(Clone, Copy)]
pub(crate) enum Phase {
    /// For its body or for the service, which have their own timeouts.
    Working,
    /// For the client to read the response.
    Sending,
}

/// See [`Slot::enter`].
pub(crate) struct InPhase {
    slot: Arc<Slot>,
    phase: Phase,
}

impl Drop for InPhase {
    fn drop(&mut self) {
        self.slot.activity.send_modify(|activity| *activity.touch(self.phase) -= 1);
    }
}

/// See [`Slot::sending`].
struct Unsent {
    bytes: Bytes,
    _sending: InPhase,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[derive(Clone, Copy)]
struct Activity {
    /// When a request last entered or left a phase.
    since: Instant,
    /// Whether there has been no request yet.
    is_new: bool,
    is_closing: bool,
    working: usize,
    sending: usize,
}

impl Activity {
    /// Records progress, and returns the counter of a phase.
    fn touch(&mut self, phase: Phase) -> &mut usize {
        self.since = Instant::now();
        self.is_new = false;
        match phase {
            Phase::Working => &mut self.working,
            Phase::Sending => &mut self.sending,
        }
    }

    fn timeout(&self, config: &Config, when_idle: Duration) -> Option<Duration> {
        (self.working == 0).then_some(if self.sending > 0 { config.send_timeout } else { when_idle })
    }

    fn is_evictable(&self) -> bool {
        !self.is_closing && (!self.is_new || self.since.elapsed() >= EVICTION_GRACE)
    }
}
