//! Divides a pool of sessions, statements or bytes among users, so that none can take all of it.
//!
//! Up to the pool's limit, the first to come is served. Beyond it lies a reserve of half the limit, from which a user
//! gets a quarter of what the others have left. Administrators have a further eighth to themselves.
//!
//! Invariants:
//! * A user holds at most the limit, and can hold all of it while there is no other user. The callers of a service
//!   without authentication are one user.
//! * All users together hold at most [`Shares::total_max`].

#![cfg_attr(test, allow(clippy::unwrap_used))]

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use highwater_security::Principal;

/// A pool. Its clones are the same pool.
#[derive(Clone, Debug)]
pub struct Shares {
    limit: usize,
    holdings: Arc<Mutex<Holdings>>,
}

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
    pool: Shares,
    holder: Holder,
    amount: usize,
}

#[derive(Debug, Default)]
struct Holdings {
    /// No amount is zero.
    by_user: BTreeMap<Principal, usize>,
    total: usize,
}

impl Shares {
    /// A pool of which one user may hold `limit`.
    pub fn new(limit: usize) -> Self {
        Self { limit, holdings: Arc::default() }
    }

    /// The most that all users together hold of a pool with this limit.
    pub const fn total_max(limit: usize) -> usize {
        with_reserve(limit).saturating_add(limit.div_ceil(8))
    }

    /// Takes an amount, unless that exceeds the user's share.
    pub fn try_take(&self, holder: &Holder, amount: usize) -> Option<Share> {
        let mut share = Share { pool: self.clone(), holder: holder.clone(), amount: 0 };
        share.try_grow(amount).then_some(share)
    }

    /// What all users hold.
    pub fn total(&self) -> usize {
        self.holdings().total
    }

    /// The most that a user may hold while all other users hold `others`.
    fn allowance(&self, holder: &Holder, others: usize) -> usize {
        let capacity = if holder.is_administrator { Self::total_max(self.limit) } else { with_reserve(self.limit) };
        let guaranteed = capacity.saturating_sub(others).div_ceil(4);
        self.limit.saturating_sub(others).max(guaranteed)
    }

    fn holdings(&self) -> MutexGuard<'_, Holdings> {
        self.holdings.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Holder {
    /// Any caller of a service without authentication.
    pub fn anonymous() -> Self {
        Self { principal: Principal::anonymous(), is_administrator: false }
    }
}

impl Share {
    /// How much it is.
    pub fn amount(&self) -> usize {
        self.amount
    }

    /// Takes more, unless that exceeds the user's share.
    #[must_use]
    pub fn try_grow(&mut self, more: usize) -> bool {
        let mut holdings = self.pool.holdings();
        let held = holdings.of(&self.holder.principal);
        if more > self.pool.allowance(&self.holder, holdings.total - held).saturating_sub(held) {
            return false;
        }

        holdings.set(&self.holder.principal, held + more);
        self.amount += more;
        true
    }

    /// Returns what exceeds `amount`.
    pub fn shrink_to(&mut self, amount: usize) {
        let returned = self.amount.saturating_sub(amount);
        self.amount -= returned;

        let mut holdings = self.pool.holdings();
        let held = holdings.of(&self.holder.principal);
        holdings.set(&self.holder.principal, held - returned);
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

impl Holdings {
    fn of(&self, user: &Principal) -> usize {
        self.by_user.get(user).copied().unwrap_or(0)
    }

    fn set(&mut self, user: &Principal, amount: usize) {
        let before = match amount {
            0 => self.by_user.remove(user),
            _ => self.by_user.insert(user.clone(), amount),
        };
        self.total = self.total - before.unwrap_or(0) + amount;
    }
}

const fn with_reserve(limit: usize) -> usize {
    limit.saturating_add(limit.div_ceil(2))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(number: usize) -> Holder {
        Holder { principal: Principal::user(&number.to_string()), is_administrator: false }
    }

    fn take_all(pool: &Shares, holder: &Holder) -> Share {
        let mut share = pool.try_take(holder, 0).unwrap();
        while share.try_grow(1) {}
        share
    }

    #[test]
    fn the_first_user_gets_the_limit_and_later_ones_a_part_of_the_reserve() {
        let pool = Shares::new(512);
        let shares = [0, 1, 2].map(|number| take_all(&pool, &user(number)));
        assert_eq!(shares.each_ref().map(Share::amount), [512, 64, 48]);

        drop(shares);
        assert_eq!(pool.total(), 0);
        assert!(pool.holdings().by_user.is_empty());
    }

    #[test]
    fn a_user_above_its_share_cannot_take_back_what_it_returns() {
        let pool = Shares::new(512);
        let mut first = take_all(&pool, &user(0));
        let _second = take_all(&pool, &user(1));
        first.shrink_to(500);
        assert!(!first.try_grow(1));
    }

    #[test]
    fn an_administrator_gets_through_when_users_hold_everything() {
        for limit in [1, 4, 512] {
            let pool = Shares::new(limit);
            let _held: Vec<_> = (0..100).map(|number| take_all(&pool, &user(number))).collect();
            assert!(pool.try_take(&user(100), 1).is_none());

            let administrators = (100..200).map(|number| Holder { is_administrator: true, ..user(number) });
            let shares: Vec<_> = administrators.map(|holder| take_all(&pool, &holder)).collect();
            assert!(shares[0].amount() > 0);
            assert_eq!(pool.total(), Shares::total_max(limit));
        }
    }
}
