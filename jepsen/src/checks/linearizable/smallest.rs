//! The fewest operations that prove that there is no order.
//!
//! A call is tested by weakening it: if there is still no order when it may take effect at any time after its
//! invocation, or never, its response is not needed for the proof. A weakened read observes nothing.

use super::search::{Call, Model, Verdict, search};
use crate::history::NEVER;

/// How many searches may be spent, and how many steps on each.
const SEARCHES_MAX: usize = 400;
const STEPS_MAX: u64 = 50_000;

/// Calls that prove that no order gets beyond the end of `last`.
pub fn witness(calls: &[Call], last: usize, model: &mut impl Model) -> Vec<usize> {
    let end = calls[last].ended;
    // What ended later may as well have been open at that time; what began later does not matter.
    let mut open: Vec<Call> = calls.iter().take_while(|call| call.invoked < end).copied().collect();
    open.iter_mut().filter(|call| call.ended > end).for_each(|call| call.ended = NEVER);
    let mut needed: Vec<usize> = (0..open.len()).filter(|call| open[*call].ended != NEVER).collect();
    let mut searches = 0;
    let mut length = needed.len().div_ceil(2).max(1);
    loop {
        let mut at = 0;
        while at < needed.len() && searches < SEARCHES_MAX {
            let part = at..(at + length).min(needed.len());
            let mut fewer = open.clone();
            needed[part.clone()].iter().for_each(|call| fewer[*call].ended = NEVER);
            searches += 1;
            if let Verdict::Stuck(_) = search(&fewer, model, &mut STEPS_MAX.clone()) {
                open = fewer;
                needed.drain(part);
            } else {
                at += length;
            }
        }
        if length == 1 || searches == SEARCHES_MAX {
            return needed;
        }
        length = length.div_ceil(2);
    }
}
