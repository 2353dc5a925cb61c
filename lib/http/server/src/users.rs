//! The connections of authenticated users.
//!
//! A connection counts for the first user who authenticates on it, and then frees its anonymous slot. So however long
//! the requests of users take, a probe or another user can connect.
//!
//! Invariant: a connection is evicted only if no other user has more of them.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_fair_pool::{FairPool, Holder, Share};
use highwater_security::Principal;
use tokio::time::{Instant, sleep, timeout};

use crate::Failure;
use crate::slots::{EVICTION_INTERVAL, Slot, evict_oldest};

/// The connection slots of authenticated users.
pub(crate) struct UserSlots {
    shares: FairPool,
    taken: RefCell<Vec<Weak<Slot>>>,
    evicted_at: Cell<Instant>,
}

impl UserSlots {
    pub(crate) fn new(connections_max: usize) -> Self {
        Self {
            shares: FairPool::new(connections_max),
            taken: RefCell::default(),
            evicted_at: Cell::new(Instant::now()),
        }
    }

    /// Counts a connection for a user. It waits for a share until `wait_max` is over, or its anonymous slot is needed.
    pub(crate) async fn admit(&self, slot: &Arc<Slot>, holder: &Holder, wait_max: Duration) -> Result<(), Failure> {
        if slot.user().is_some() || holder.principal == Principal::anonymous() {
            return Ok(());
        }

        let exceeded = || Failure::new(429, "this user has its share of the server's connections");
        let share = tokio::select! {
            biased;
            share = self.take(holder) => share,
            () = slot.evicted() => return Err(exceeded()),
            () = sleep(wait_max) => return Err(exceeded()),
        };

        if slot.assign(share) {
            let mut taken = self.taken.borrow_mut();
            taken.retain(|slot| slot.strong_count() > 0);
            taken.push(Arc::downgrade(slot));
        }
        Ok(())
    }

    async fn take(&self, holder: &Holder) -> Share {
        if let Some(share) = self.shares.try_take(holder, 1) {
            return share;
        }

        self.evict();
        let mut taking = pin!(self.shares.take(holder, 1));
        loop {
            if let Ok(share) = timeout(EVICTION_INTERVAL, taking.as_mut()).await {
                return share;
            }
            // An evicted connection takes a while to close, so many waiters must not evict faster than one.
            if self.evicted_at.get().elapsed() >= EVICTION_INTERVAL {
                self.evict();
            }
        }
    }

    fn evict(&self) {
        let slots: Vec<_> = self.taken.borrow().iter().filter_map(Weak::upgrade).collect();
        let users_count = |slot: &Arc<Slot>| slot.user().map(|user| self.shares.held_by(user));
        let most = slots.iter().filter_map(users_count).max();

        evict_oldest(slots.into_iter().filter(|slot| users_count(slot) == most));
        self.evicted_at.set(Instant::now());
    }
}
