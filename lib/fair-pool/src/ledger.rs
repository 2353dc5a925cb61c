//! What each user holds of a pool, who waits for it, and the rule that decides between them.

use std::collections::{BTreeMap, BTreeSet};
use std::task::Waker;

use highwater_security::Principal;

use crate::{FairPool, Holder, with_reserve};

/// The holders of a pool and its waiters.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    limit: usize,
    /// No amount is zero.
    held: BTreeMap<Principal, usize>,
    total: usize,
    /// In the order of arrival. A waiter is removed when its amount is booked.
    waiters: BTreeMap<Ticket, Waiter>,
    next_ticket: Ticket,
}

/// A place in the queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket(u64);

#[derive(Debug)]
struct Waiter {
    holder: Holder,
    amount: usize,
    waker: Waker,
}

impl Ledger {
    pub(crate) fn new(limit: usize) -> Self {
        Self { limit, ..Self::default() }
    }

    pub(crate) fn limit(&self) -> usize {
        self.limit
    }

    pub(crate) fn total(&self) -> usize {
        self.total
    }

    pub(crate) fn has_waiters(&self) -> bool {
        !self.waiters.is_empty()
    }

    pub(crate) fn held_by(&self, user: &Principal) -> usize {
        self.held.get(user).copied().unwrap_or(0)
    }

    pub(crate) fn allowance(&self, holder: &Holder, others: usize) -> usize {
        self.guaranteed(holder, others).max(self.limit.saturating_sub(others))
    }

    /// Books an amount if it needs no wait.
    pub(crate) fn try_book(&mut self, holder: &Holder, amount: usize) -> bool {
        if amount == 0 {
            return true;
        }

        let is_waiting = self.waiters.values().any(|waiter| waiter.holder.principal == holder.principal);
        if is_waiting || !self.fits(holder, amount, self.has_waiters()) {
            return false;
        }
        self.book(&holder.principal, amount);
        true
    }

    pub(crate) fn release(&mut self, user: &Principal, amount: usize) {
        if amount == 0 {
            return;
        }

        self.total -= amount;
        let held = self.held.get_mut(user).expect("only what was booked is released");
        *held -= amount;
        if *held == 0 {
            self.held.remove(user);
        }
        self.serve_waiters();
    }

    /// Queues for an amount, which is booked as soon as it fits.
    pub(crate) fn enqueue(&mut self, holder: &Holder, amount: usize) -> Ticket {
        let ticket = self.next_ticket;
        self.next_ticket.0 += 1;
        if !self.try_book(holder, amount) {
            self.waiters.insert(ticket, Waiter { holder: holder.clone(), amount, waker: Waker::noop().clone() });
        }
        ticket
    }

    /// Whether a ticket's amount is booked. If not, `waker` is woken when it is.
    pub(crate) fn poll_booked(&mut self, ticket: Ticket, waker: &Waker) -> bool {
        let Some(waiter) = self.waiters.get_mut(&ticket) else { return true };
        waiter.waker.clone_from(waker);
        false
    }

    /// Leaves the queue. Returns false if the ticket's amount is booked already.
    pub(crate) fn cancel(&mut self, ticket: Ticket) -> bool {
        let was_waiting = self.waiters.remove(&ticket).is_some();
        self.serve_waiters();
        was_waiting
    }

    fn serve_waiters(&mut self) {
        while let Some(ticket) = self.next_to_serve() {
            let waiter = self.waiters.remove(&ticket).expect("the ticket is from the queue");
            self.book(&waiter.holder.principal, waiter.amount);
            waiter.waker.wake();
        }
    }

    /// The oldest waiter that is its user's first, and fits.
    fn next_to_serve(&self) -> Option<Ticket> {
        let mut passed = BTreeSet::new();
        for (ticket, waiter) in &self.waiters {
            let overtakes = !passed.is_empty();
            if passed.insert(&waiter.holder.principal) && self.fits(&waiter.holder, waiter.amount, overtakes) {
                return Some(*ticket);
            }
        }
        None
    }

    /// A user overtakes the waiters of others only within its guaranteed share.
    fn fits(&self, holder: &Holder, amount: usize, overtakes: bool) -> bool {
        let held = self.held_by(&holder.principal);
        let others = self.total - held;
        let allowance = if overtakes { self.guaranteed(holder, others) } else { self.allowance(holder, others) };
        amount <= allowance.saturating_sub(held)
    }

    fn guaranteed(&self, holder: &Holder, others: usize) -> usize {
        let capacity = if holder.is_administrator { FairPool::total_max(self.limit) } else { with_reserve(self.limit) };
        capacity.saturating_sub(others).div_ceil(4)
    }

    fn book(&mut self, user: &Principal, amount: usize) {
        *self.held.entry(user.clone()).or_default() += amount;
        self.total += amount;
    }
}
