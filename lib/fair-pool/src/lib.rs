//! Divides a pool of sessions, statements or bytes among users, so that none can take all of it.
//!
//! Up to the pool's limit, the first to come is served. Beyond it lies a reserve of half the limit, from which a user
//! gets a quarter of what the others have left. Administrators have a further eighth to themselves.
//!
//! Invariants:
//! * A user holds at most the limit, and can hold all of it while there is no other user. The callers of a service
//!   without authentication are one user.
//! * All users together hold at most [`FairPool::total_max`].
//! * A user's waiters are served in their order.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod ledger;

use std::future::poll_fn;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;

use highwater_security::Principal;
use highwater_security::acl::{Authorizer, Operation, Resource};

use self::ledger::{Ledger, Ticket};

/// A pool. Its clones are the same pool.
#[derive(Clone, Debug)]
pub struct FairPool(Arc<Mutex<Ledger>>);

/// A user of a pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// Who it is.
    pub principal: Principal,
    /// Whether it has AlterConfigs on the cluster.
    pub is_administrator: bool,
}

/// A part of a pool, which is returned when it is dropped.
#[derive(Debug)]
pub struct Share {
    pool: FairPool,
    holder: Holder,
    amount: usize,
    /// Set while [`FairPool::take`] waits for it.
    ticket: Option<Ticket>,
}

impl FairPool {
    /// A pool of which one user may hold `limit`.
    pub fn new(limit: usize) -> Self {
        Self(Arc::new(Mutex::new(Ledger::new(limit))))
    }

    /// The most that all users together hold of a pool with this limit.
    pub const fn total_max(limit: usize) -> usize {
        with_reserve(limit).saturating_add(limit.div_ceil(8))
    }

    /// Takes an amount, unless that exceeds the user's share.
    pub fn try_take(&self, holder: &Holder, amount: usize) -> Option<Share> {
        let mut share = Share { pool: self.clone(), holder: holder.clone(), amount: 0, ticket: None };
        share.try_grow(amount).then_some(share)
    }

    /// Waits for an amount. One above the limit never comes.
    pub async fn take(&self, holder: &Holder, amount: usize) -> Share {
        let ticket = self.ledger().enqueue(holder, amount);
        let mut share = Share { pool: self.clone(), holder: holder.clone(), amount, ticket: Some(ticket) };

        poll_fn(|context| match self.ledger().poll_booked(ticket, context.waker()) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        })
        .await;
        share.ticket = None;
        share
    }

    /// The most that one user holds.
    pub fn limit(&self) -> usize {
        self.ledger().limit()
    }

    /// The most that a user may hold while all other users hold `others`.
    pub fn allowance(&self, holder: &Holder, others: usize) -> usize {
        self.ledger().allowance(holder, others)
    }

    /// What all users hold.
    pub fn total(&self) -> usize {
        self.ledger().total()
    }

    /// What a user holds.
    pub fn held_by(&self, user: &Principal) -> usize {
        self.ledger().held_by(user)
    }

    /// Whether the limit is reached, or anybody waits.
    pub fn is_exhausted(&self) -> bool {
        let ledger = self.ledger();
        ledger.has_waiters() || ledger.total() >= ledger.limit()
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Holder {
    /// A broker's caller. Without an authorizer all users are equal.
    pub fn new(principal: &Principal, address: IpAddr, authorizer: Option<Authorizer<'_>>) -> Self {
        let is_administrator = authorizer.is_some_and(|authorizer| {
            authorizer.decide(principal, address, Operation::AlterConfigs, Resource::CLUSTER).is_allowed()
        });
        Self { principal: principal.clone(), is_administrator }
    }

    /// A user who is not an administrator.
    pub fn ordinary(principal: Principal) -> Self {
        Self { principal, is_administrator: false }
    }

    /// Any caller of a service without authentication.
    pub fn anonymous() -> Self {
        Self::ordinary(Principal::anonymous())
    }

    /// The callers at an address whose credentials are not checked yet. The names that they claim cannot be trusted.
    pub fn unauthenticated(address: IpAddr) -> Self {
        Self::ordinary(Principal::user(&address.to_string()))
    }
}

impl Share {
    /// How much it is.
    pub fn amount(&self) -> usize {
        self.amount
    }

    /// Who holds it.
    pub fn holder(&self) -> &Holder {
        &self.holder
    }

    /// Whether it is a part of this pool.
    pub fn is_of(&self, pool: &FairPool) -> bool {
        Arc::ptr_eq(&self.pool.0, &pool.0)
    }

    /// Takes more, unless that exceeds the user's share.
    #[must_use]
    pub fn try_grow(&mut self, more: usize) -> bool {
        let is_booked = self.pool.ledger().try_book(&self.holder, more);
        if is_booked {
            self.amount += more;
        }
        is_booked
    }

    /// Returns what exceeds `amount`.
    pub fn shrink_to(&mut self, amount: usize) {
        let returned = self.amount.saturating_sub(amount);
        self.amount -= returned;
        self.pool.ledger().release(&self.holder.principal, returned);
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let was_waiting = self.ticket.is_some_and(|ticket| self.pool.ledger().cancel(ticket));
        if !was_waiting {
            self.shrink_to(0);
        }
    }
}

const fn with_reserve(limit: usize) -> usize {
    limit.saturating_add(limit.div_ceil(2))
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::task::{Context, Waker};

    use super::*;

    /// A call of `take` that has begun to wait.
    fn waiting(pool: &FairPool, holder: Holder, amount: usize) -> Pin<Box<impl Future<Output = Share>>> {
        let mut taking = Box::pin(async move { pool.take(&holder, amount).await });
        assert!(poll(&mut taking).is_pending());
        taking
    }

    fn poll(taking: &mut Pin<Box<impl Future<Output = Share>>>) -> Poll<Share> {
        taking.as_mut().poll(&mut Context::from_waker(Waker::noop()))
    }

    fn user(number: usize) -> Holder {
        Holder::ordinary(Principal::user(&number.to_string()))
    }

    fn take_all(pool: &FairPool, holder: &Holder) -> Share {
        let mut share = pool.try_take(holder, 0).unwrap();
        while share.try_grow(1) {}
        share
    }

    #[test]
    fn the_first_user_gets_the_limit_and_later_ones_a_part_of_the_reserve() {
        let pool = FairPool::new(512);
        let shares = [0, 1, 2].map(|number| take_all(&pool, &user(number)));
        assert_eq!(shares.each_ref().map(Share::amount), [512, 64, 48]);

        drop(shares);
        assert_eq!(pool.total(), 0);
    }

    #[test]
    fn a_user_above_its_share_cannot_take_back_what_it_returns() {
        let pool = FairPool::new(512);
        let mut first = take_all(&pool, &user(0));
        let _second = take_all(&pool, &user(1));
        first.shrink_to(500);
        assert!(!first.try_grow(1));
    }

    #[test]
    fn a_user_overtakes_the_waiters_of_others_only_within_its_share_and_never_its_own() {
        let pool = FairPool::new(96);
        let held = pool.try_take(&user(0), 40).unwrap();
        let mut large = waiting(&pool, user(0), 64);
        assert!(pool.try_take(&user(0), 1).is_none());
        assert_eq!(take_all(&pool, &user(1)).amount(), 26);

        let mut later = waiting(&pool, user(1), 50);
        drop(held);
        assert!(poll(&mut later).is_pending());
        assert!(poll(&mut large).is_ready());
        assert!(poll(&mut later).is_ready());
    }

    #[test]
    fn a_cancelled_wait_holds_nothing_whether_or_not_its_turn_has_come() {
        let pool = FairPool::new(10);
        let _held = pool.try_take(&user(0), 5).unwrap();
        let first = waiting(&pool, user(0), 10);
        let second = waiting(&pool, user(0), 1);

        drop(first);
        assert_eq!(pool.total(), 6);
        drop(second);
        assert_eq!(pool.total(), 5);
    }

    #[test]
    fn an_administrator_gets_through_when_users_hold_everything() {
        for limit in [1, 4, 512] {
            let pool = FairPool::new(limit);
            let _held: Vec<_> = (0..100).map(|number| take_all(&pool, &user(number))).collect();
            assert!(pool.try_take(&user(100), 1).is_none());

            let administrators = (100..200).map(|number| Holder { is_administrator: true, ..user(number) });
            let shares: Vec<_> = administrators.map(|holder| take_all(&pool, &holder)).collect();
            assert!(shares[0].amount() > 0);
            assert_eq!(pool.total(), FairPool::total_max(limit));
        }
    }
}
