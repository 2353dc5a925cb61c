//! The memory budgets of a shard for requests that its machine has not admitted yet.
//!
//! A frame reserves its full length before more of it is read, so that every started frame can finish. Otherwise many
//! half-read frames could deadlock. A frame that has to wait stays in its socket, where TCP slows its sender down.
//!
//! Invariants:
//! * Produce requests, other requests of clients and requests of nodes never wait for each other's memory.
//! * Reservations are granted in the order of a [`FairQueue`], and only their connections are woken.
//! * No frame takes more than half of a budget: a larger one counts as that much.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::task::Waker;

use highwater_core::gateway::{FairQueue, QueuePosition};
use tokio::time::Instant;

/// Frames up to this length need no reservation, except produce requests under overload.
const SMALL_FRAME_BYTES: usize = 64 * 1024;

/// The size of each budget. That of produce requests grows with `queued.max.unsynced.bytes`.
const BUDGET_BYTES: usize = 64 * 1024 * 1024;

/// The budgets of one shard. A clone is another handle to them.
#[derive(Clone, Debug)]
pub struct FrameBudgets {
    /// For produce requests.
    pub produce: Rc<FrameBudget>,
    clients: Rc<FrameBudget>,
    nodes: Rc<FrameBudget>,
}

/// One budget.
#[derive(Debug, Default)]
pub struct FrameBudget {
    capacity: usize,
    /// Bytes of the frames that are arriving.
    reserved: Cell<usize>,
    /// Bytes of the frames that have arrived and wait for admission.
    queued: Cell<usize>,
    waiting: RefCell<FairQueue<(usize, Waker)>>,
}

/// Memory for one frame, or a place in the queue for it. Released on drop.
#[derive(Debug)]
pub struct Reservation {
    budget: Rc<FrameBudget>,
    len: usize,
    /// `None` if it did not have to wait.
    position: Option<QueuePosition>,
    granted_at: Option<Instant>,
}

impl FrameBudgets {
    /// The budgets of a shard with this `queued.max.unsynced.bytes`.
    pub fn new(unsynced_bytes_max: u64) -> Self {
        let produce_bytes = usize::try_from(unsynced_bytes_max).unwrap_or(usize::MAX).max(BUDGET_BYTES);
        Self {
            produce: FrameBudget::new(produce_bytes),
            clients: FrameBudget::new(BUDGET_BYTES),
            nodes: FrameBudget::new(BUDGET_BYTES),
        }
    }

    /// The budget in which a frame of `len` bytes needs a reservation, if any.
    pub fn for_frame(&self, len: usize, is_produce: bool, is_from_node: bool) -> Option<&Rc<FrameBudget>> {
        if len <= SMALL_FRAME_BYTES {
            (is_produce && !is_from_node && self.produce.is_overloaded()).then_some(&self.produce)
        } else if is_produce {
            Some(&self.produce)
        } else if is_from_node {
            Some(&self.nodes)
        } else {
            Some(&self.clients)
        }
    }
}

impl FrameBudget {
    fn new(capacity: usize) -> Rc<Self> {
        Rc::new(Self { capacity, ..Self::default() })
    }

    /// Requests `len` bytes. Unless they are granted at once, `waker` is woken when they are.
    pub fn reserve(self: &Rc<Self>, len: usize, waker: &Waker) -> Reservation {
        let len = len.min(self.capacity / 2);
        let must_wait = self.waiting() > 0 || !self.try_take(len);
        let position = must_wait.then(|| self.waiting.borrow_mut().push(len, (len, waker.clone())));

        // A small frame may have become the first, and fit.
        self.grant();
        Reservation { budget: Rc::clone(self), len, position, granted_at: None }
    }

    /// Counts a frame that has arrived, until the next [`Self::set_queued`].
    pub fn add_queued(&self, len: usize) {
        self.queued.set(self.queued.get() + len);
    }

    /// Updates the bytes of the frames that wait for admission.
    pub fn set_queued(&self, bytes: usize) {
        self.queued.set(bytes);
        self.grant();
    }

    /// The number of connections that wait for memory.
    pub fn waiting(&self) -> usize {
        self.waiting.borrow().len()
    }

    /// Whether a new frame is likely to have to wait.
    pub fn is_scarce(&self) -> bool {
        self.is_overloaded() || self.waiting() > 0
    }

    /// Only whole frames count, so that slow senders of large frames do not hold up small ones.
    fn is_overloaded(&self) -> bool {
        self.queued.get() >= self.capacity / 2
    }

    fn try_take(&self, len: usize) -> bool {
        let fits = self.reserved.get() + self.queued.get() + len <= self.capacity;
        if fits {
            self.reserved.set(self.reserved.get() + len);
        }
        fits
    }

    fn grant(&self) {
        let mut waiting = self.waiting.borrow_mut();
        while let Some((len, waker)) = waiting.first()
            && self.try_take(*len)
        {
            waker.wake_by_ref();
            waiting.pop();
        }
    }
}

impl Reservation {
    /// Whether the memory may be used. The first call that says so starts the clock of [`Self::blocks_others_since`].
    pub fn poll_granted(&mut self) -> bool {
        let is_waiting = self.position.is_some_and(|position| self.budget.waiting.borrow().contains(position));
        if !is_waiting {
            self.granted_at.get_or_insert_with(Instant::now);
        }
        !is_waiting
    }

    /// Whether it was granted before `limit`, and other connections wait for the same budget.
    pub fn blocks_others_since(&self, limit: Instant) -> bool {
        self.granted_at.is_some_and(|at| at < limit) && self.budget.waiting() > 0
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let withdrawn = self.position.and_then(|position| self.budget.waiting.borrow_mut().remove(position));
        if withdrawn.is_none() {
            self.budget.reserved.set(self.budget.reserved.get() - self.len);
        }
        self.budget.grant();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const LARGE: usize = SMALL_FRAME_BYTES + 1;

    fn granted(reservations: &mut [Reservation]) -> Vec<bool> {
        reservations.iter_mut().map(Reservation::poll_granted).collect()
    }

    fn may_read(budgets: &FrameBudgets, len: usize, is_produce: bool, is_from_node: bool) -> bool {
        let budget = budgets.for_frame(len, is_produce, is_from_node);
        budget.is_none_or(|budget| budget.reserve(len, Waker::noop()).poll_granted())
    }

    #[test]
    fn memory_goes_to_the_longest_waiter_once_the_machine_has_admitted_a_frame() {
        let budget = FrameBudget::new(100);
        let mut reservations: Vec<_> = (0..5).map(|_| budget.reserve(40, Waker::noop())).collect();
        reservations.remove(2);
        assert_eq!(granted(&mut reservations), [true, true, false, false]);

        budget.add_queued(40);
        reservations.remove(0);
        assert_eq!(granted(&mut reservations), [true, false, false]);

        budget.set_queued(0);
        assert_eq!(granted(&mut reservations), [true, true, false]);
    }

    #[test]
    fn queued_produce_requests_hold_up_only_producers() {
        let budgets = FrameBudgets::new(0);
        budgets.produce.set_queued(BUDGET_BYTES);
        for len in [100, LARGE] {
            assert!(!may_read(&budgets, len, true, false));
            assert!(may_read(&budgets, len, false, false));
            assert!(may_read(&budgets, len, false, true));
        }
    }

    #[test]
    fn slow_clients_hold_up_neither_nodes_nor_small_requests() {
        let budgets = FrameBudgets::new(0);
        let huge = |budget: &Rc<FrameBudget>| budget.reserve(2 * BUDGET_BYTES, Waker::noop());
        let _first = [&budgets.produce, &budgets.clients].map(huge);
        assert!(may_read(&budgets, LARGE, true, false), "one connection does not take all");

        let _second = [&budgets.produce, &budgets.clients].map(huge);
        assert!(!may_read(&budgets, LARGE, false, false));
        assert!(may_read(&budgets, LARGE, false, true));
        assert!(may_read(&budgets, 100, true, false));
    }

    #[test]
    fn only_a_granted_reservation_with_waiters_blocks_others() {
        let budget = FrameBudget::new(100);
        let later = Instant::now() + Duration::from_secs(3600);
        let mut holders = [50, 50].map(|len| budget.reserve(len, Waker::noop()));
        assert!(holders[0].poll_granted() && !holders[0].blocks_others_since(later));

        let waiter = budget.reserve(50, Waker::noop());
        assert!(holders[0].blocks_others_since(later) && !waiter.blocks_others_since(later));
    }
}
