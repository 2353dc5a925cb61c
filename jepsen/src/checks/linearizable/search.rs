//! The linearizability search of Wing and Gong, with Lowe's linked list and memoization, as in Porcupine.
//!
//! Operations that may never have happened are tried only when no other can come next: orders that differ in nothing but those are
//! what makes such searches long.
//!
//! What was tried is remembered as 128 bits, made of the calls that were ordered and the state after them. That two of a billion
//! are equal by chance is less likely than 1 in 10^20.

use hashbrown::HashSet;

use crate::history::NEVER;
use crate::random::mix;

/// When an operation may take effect.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// After this line.
    pub invoked: u32,
    /// Before this line; if it is [`NEVER`], at any time or not at all.
    pub ended: u32,
}

/// The state of a thing, as a number.
pub type State = u64;

/// What operations do to a thing.
pub trait Model {
    /// The state before all operations.
    fn initial(&self) -> State;

    /// The state after a call, unless the call cannot have happened in this state.
    fn step(&mut self, state: State, call: usize) -> Option<State>;
}

/// What a search has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// There is an order.
    Ordered,
    /// No order gets beyond the end of this call.
    Stuck(usize),
    /// Undecided: the step limit is reached.
    GaveUp,
}

/// Looks for an order of calls, which are given in the order of their invocations.
pub fn search(calls: &[Call], model: &mut impl Model, steps_left: &mut u64) -> Verdict {
    let mut order = Order::new(calls, model.initial());
    let mut furthest = None;
    let mut last = None;
    while let Some(due) = order.first_due() {
        if let Some(call) = order.candidate_after(last, due) {
            if *steps_left == 0 {
                return Verdict::GaveUp;
            }
            *steps_left -= 1;
            let state = model.step(order.state, call);
            last = if state.is_some_and(|state| order.take(call, state)) { None } else { Some(call) };
            continue;
        }
        furthest = furthest.max(Some((calls[due].ended, due)));
        last = order.take_back();
        if let (None, Some((_, due))) = (last, furthest) {
            return Verdict::Stuck(due);
        }
    }
    Verdict::Ordered
}

/// Calls in the order that is tried, and events of all others in the order of time.
struct Order<'a> {
    calls: &'a [Call],
    /// The neighbours of each event: invocations by the number of their calls, then completions, then the sentinels of
    /// two circular lists: one of calls that have completed, one of invocations that have not.
    next: Vec<u32>,
    previous: Vec<u32>,
    /// What was taken, with the state before it.
    taken: Vec<(usize, State)>,
    tried: HashSet<u128>,
    /// Stands for the set of what was taken.
    set: u128,
    state: State,
}

impl<'a> Order<'a> {
    fn new(calls: &'a [Call], state: State) -> Self {
        let count = calls.len();
        let mut events: Vec<(u32, u32)> = Vec::with_capacity(count * 2);
        for (call, at) in calls.iter().zip(0..) {
            events.push((call.invoked, at));
            if call.ended != NEVER {
                events.push((call.ended, at + count as u32));
            }
        }
        events.sort_unstable();
        let ends: Vec<u32> = (0..count as u32 * 2 + 2).collect();
        let mut order =
            Self { calls, next: ends.clone(), previous: ends, taken: vec![], tried: HashSet::new(), set: 0, state };
        for (_, event) in events {
            let end = order.sentinel(event as usize % count);
            let before = order.previous[end as usize];
            (order.next[event as usize], order.previous[event as usize]) = (end, before);
            order.link(event);
        }
        order
    }

    /// The sentinel of the list that holds a call's events.
    fn sentinel(&self, call: usize) -> u32 {
        self.calls.len() as u32 * 2 + u32::from(self.calls[call].ended == NEVER)
    }

    fn completion(&self, call: usize) -> u32 {
        (self.calls.len() + call) as u32
    }

    /// The call whose completion comes first of all that are not taken.
    fn first_due(&self) -> Option<usize> {
        let count = self.calls.len() as u32;
        let mut event = self.next[count as usize * 2];
        while event < count {
            event = self.next[event as usize];
        }
        (event < count * 2).then(|| (event - count) as usize)
    }

    /// The next call to try, after one that was tried in the same place. It must have begun before the completion that is due.
    fn candidate_after(&self, last: Option<usize>, due: usize) -> Option<usize> {
        let count = self.calls.len() as u32;
        let (completed, open) = (count * 2, count * 2 + 1);
        let mut event = self.next[last.unwrap_or(completed as usize)];
        if last.is_none_or(|last| self.sentinel(last) == completed) {
            if event < count {
                return Some(event as usize);
            }
            event = self.next[open as usize];
        }
        (event < count && self.calls[event as usize].invoked < self.calls[due].ended).then_some(event as usize)
    }

    /// Orders a call next, unless the same calls have led to the same state before.
    fn take(&mut self, call: usize, state: State) -> bool {
        let set = self.set ^ spread(call as u64);
        if !self.tried.insert(set ^ spread(!state)) {
            return false;
        }
        self.taken.push((call, self.state));
        (self.set, self.state) = (set, state);
        self.unlink(call as u32);
        if self.calls[call].ended != NEVER {
            self.unlink(self.completion(call));
        }
        true
    }

    /// Backtracks over the last call that was ordered, and returns it.
    fn take_back(&mut self) -> Option<usize> {
        let (call, state) = self.taken.pop()?;
        (self.set, self.state) = (self.set ^ spread(call as u64), state);
        if self.calls[call].ended != NEVER {
            self.link(self.completion(call));
        }
        self.link(call as u32);
        Some(call)
    }

    fn unlink(&mut self, event: u32) {
        let (previous, next) = (self.previous[event as usize], self.next[event as usize]);
        (self.next[previous as usize], self.previous[next as usize]) = (next, previous);
    }

    /// Puts an event back between its neighbours.
    fn link(&mut self, event: u32) {
        let (previous, next) = (self.previous[event as usize], self.next[event as usize]);
        (self.next[previous as usize], self.previous[next as usize]) = (event, event);
    }
}

fn spread(number: u64) -> u128 {
    let low = mix(number.wrapping_add(0x9E37_79B9_7F4A_7C15));
    u128::from(low) << 64 | u128::from(mix(low ^ 0xD6E8_FEB8_6659_FD93))
}
