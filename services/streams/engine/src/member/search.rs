//! Finds the records at fault in a list that the brokers have rejected, by sending parts of it.
//!
//! A broker rejects a whole batch. Only some codes come with the index of a record, and only on some brokers.

use std::collections::VecDeque;

pub(super) struct Search<T> {
    /// The records that are neither accepted nor rejected by themselves.
    suspects: VecDeque<T>,
    /// How many of them the next trial has.
    width: usize,
    /// How many of them are left of the last trial that was rejected.
    rejected: usize,
}

impl<T> Search<T> {
    pub fn new(suspects: Vec<T>) -> Self {
        Self { width: suspects.len().div_ceil(2), rejected: suspects.len(), suspects: suspects.into() }
    }

    /// The records to send next.
    pub fn trial(&self) -> impl ExactSizeIterator<Item = &T> {
        self.suspects.iter().take(self.width)
    }

    pub fn is_over(&self) -> bool {
        self.suspects.is_empty()
    }

    /// Returns true if all parts of a rejected trial have now been accepted, so that only their sum was at fault.
    pub fn handle_accepted(&mut self) -> bool {
        let count = self.trial().len();
        self.suspects.drain(..count);

        let is_last_part = self.rejected == count;
        self.rejected = self.rejected.saturating_sub(count);
        self.width = if self.rejected > 0 { self.rejected.div_ceil(2) } else { 2 * count };
        is_last_part
    }

    /// Returns the record if the trial had only one.
    pub fn handle_rejected(&mut self) -> Option<T> {
        let count = self.trial().len();
        self.width = count.div_ceil(2);
        self.rejected = if count == 1 { 0 } else { count };
        self.suspects.pop_front_if(|_| count == 1)
    }

    /// Removes the records that need no trial.
    pub fn remove(&mut self, is_known: impl Fn(&T) -> bool) {
        self.suspects.retain(|suspect| !is_known(suspect));
        self.rejected = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_the_records_at_fault_are_found_with_few_aborts() {
        let all: Vec<_> = (0..1000).collect();
        for (culprits, aborts_max) in [(&[0][..], 10), (&[999], 10), (&[3, 4, 700], 30), (&all, 1010)] {
            let mut search = Search::new(all.clone());
            let mut found = Vec::new();
            let mut aborts = 0;

            while !search.is_over() {
                if search.trial().any(|record| culprits.contains(record)) {
                    found.extend(search.handle_rejected());
                    aborts += 1;
                } else {
                    assert!(!search.handle_accepted());
                }
            }
            assert_eq!(found, culprits);
            assert!(aborts <= aborts_max, "{aborts} aborts for {culprits:?}");
        }
    }

    #[test]
    fn a_batch_that_is_too_large_blames_no_record() {
        let mut search = Search::new(vec![(); 4]);
        assert_eq!(search.handle_rejected(), None);
        assert!(!search.handle_accepted());
        assert!(search.handle_accepted());
    }
}
