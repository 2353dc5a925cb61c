//! The memory limit of one plain SELECT.

use std::cell::{Cell, RefCell};

use highwater_sql_syntax::{Result, fail};

use crate::Reservation;

pub(super) struct Memory {
    bytes: Cell<usize>,
    bytes_max: usize,
    reservation: RefCell<Reservation>,
}

/// The memory of one step, which is given back when this is dropped.
pub(super) struct Held<'a> {
    memory: &'a Memory,
    bytes: usize,
}

impl Memory {
    pub fn new(bytes_max: usize, reservation: Reservation) -> Self {
        Self { bytes: Cell::new(0), bytes_max, reservation: RefCell::new(reservation) }
    }

    pub fn hold(&self) -> Held<'_> {
        Held { memory: self, bytes: 0 }
    }

    /// Counts bytes as used, without checking the limit.
    pub fn charge(&self, bytes: usize) {
        self.bytes.update(|used| used + bytes);
    }
}

impl Held<'_> {
    pub fn add(&mut self, bytes: usize) -> Result<()> {
        self.bytes += bytes;
        self.memory.charge(bytes);

        if self.memory.bytes.get() > self.memory.bytes_max {
            let advice = "narrow it with WHERE or LIMIT, or raise highwater.query.memory.bytes";
            fail!("the query needs more than {} MiB: {advice}", self.memory.bytes_max >> 20);
        }
        self.memory.reservation.borrow_mut().resize(self.memory.bytes.get())
    }

    pub fn release(&mut self, bytes: usize) {
        self.bytes -= bytes;
        self.memory.bytes.update(|used| used - bytes);
    }
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        self.release(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_share_the_limit_and_give_their_memory_back() {
        let memory = Memory::new(100, Reservation::default());
        let mut first = memory.hold();
        first.add(60).unwrap();

        assert!(memory.hold().add(41).is_err());
        assert!(memory.hold().add(40).is_ok());
    }
}
