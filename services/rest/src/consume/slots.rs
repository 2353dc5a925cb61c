//! Limits the fetches in flight that are likely to be full. Their responses take memory before any budget sees them.
//!
//! A *slot* is a permit for one such fetch, from a pool that all of the proxy's readers share.
//! A reader at the end of its partitions needs no slot: its long polls would keep one without using memory.

use std::task::{Context, Poll, ready};
use std::time::Duration;

use highwater_client_session::Task;
use highwater_fair_pool::Share;

use crate::Proxy;
use crate::memory::FETCHES_MAX;

/// After this time a reader queues again, so that neither a busy one nor a hung broker keeps slots.
const TURN_MAX: Duration = Duration::from_secs(2);

/// One reader's slots.
pub(super) enum FetchSlots {
    None,
    Waiting(Task<'static, Share>),
    Held { _permit: Share, expiry: Task<'static, ()> },
}

impl FetchSlots {
    /// Ready while slots for this many fetches are held.
    pub(super) fn poll_acquire(&mut self, context: &mut Context<'_>, proxy: &Proxy, count: usize) -> Poll<()> {
        loop {
            *self = match self {
                Self::None => {
                    let slots = proxy.memory.fetch_slots.clone();
                    let holder = proxy.holder.clone();
                    Self::Waiting(Box::pin(async move { slots.take(&holder, count.clamp(1, FETCHES_MAX)).await }))
                }
                Self::Waiting(wait) => Self::Held {
                    _permit: ready!(wait.as_mut().poll(context)),
                    expiry: proxy.host.sleep_until(proxy.host.now().mono + TURN_MAX),
                },
                Self::Held { expiry, .. } => match expiry.as_mut().poll(context) {
                    Poll::Ready(()) => Self::None,
                    Poll::Pending => return Poll::Ready(()),
                },
            };
        }
    }

    /// Releases slots that no fetch uses, and leaves the queue unless `keeps_waiting`.
    pub(super) fn maybe_release(&mut self, context: &mut Context<'_>, is_in_flight: bool, keeps_waiting: bool) {
        let is_needed = match self {
            Self::None => false,
            Self::Waiting(_) => keeps_waiting,
            Self::Held { expiry, .. } => is_in_flight && expiry.as_mut().poll(context).is_pending(),
        };
        if !is_needed {
            *self = Self::None;
        }
    }
}
