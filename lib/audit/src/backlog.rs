//! The records that wait for the brokers.
//!
//! A full backlog drops rejections before changes, and among those the newest of the user who has the most.

use std::collections::{BTreeMap, VecDeque};

use crate::{Outcome, Record};

/// The most records that wait.
const RECORDS_MAX: usize = 16_384;

/// A bounded queue of the audit records that wait for the brokers.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    records: BTreeMap<u64, Record>,
    /// The sequence numbers of each class, in order. No queue is empty.
    classes: BTreeMap<Class, VecDeque<u64>>,
    next_sequence: u64,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Class {
    is_rejection: bool,
    /// `None` if it is only claimed.
    principal: Option<String>,
}

impl Backlog {
    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    /// Adds a record, and returns the one that was dropped for it.
    pub(crate) fn push(&mut self, record: Record) -> Option<Record> {
        self.classes.entry(Class::of(&record)).or_default().push_back(self.next_sequence);
        self.records.insert(self.next_sequence, record);
        self.next_sequence += 1;
        if self.records.len() <= RECORDS_MAX {
            return None;
        }

        let (_, largest) = self.classes.iter().max_by_key(|(class, queue)| (class.is_rejection, queue.len()))?;
        let dropped = self.records.remove(largest.back()?)?;
        self.unlist(&dropped, VecDeque::pop_back);
        Some(dropped)
    }

    /// Takes the oldest record.
    pub(crate) fn pop(&mut self) -> Option<Record> {
        let (_, record) = self.records.pop_first()?;
        self.unlist(&record, VecDeque::pop_front);
        Some(record)
    }

    fn unlist(&mut self, record: &Record, pop: fn(&mut VecDeque<u64>) -> Option<u64>) {
        let class = Class::of(record);
        let queue = self.classes.get_mut(&class).expect("every record is listed in its class");
        pop(queue);
        if queue.is_empty() {
            self.classes.remove(&class);
        }
    }
}

impl Class {
    fn of(record: &Record) -> Self {
        let principal = (record.outcome != Outcome::Unauthenticated).then(|| record.principal.clone());
        Self { is_rejection: record.outcome.is_rejection(), principal }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::tests::sample;

    #[test]
    fn a_flood_displaces_only_its_own_records() {
        for outcome in [Outcome::Denied, Outcome::Succeeded] {
            let mut backlog = Backlog::default();
            let dropped = (0..RECORDS_MAX + 5).filter_map(|topic| backlog.push(sample("eve", outcome, topic)));
            assert_eq!(dropped.count(), 5);

            let others = [sample("bob", outcome, "a"), sample("root", Outcome::Succeeded, "b")];
            for record in others.clone() {
                assert_eq!(backlog.push(record).unwrap().principal, "User:eve");
            }

            let kept: Vec<_> = std::iter::from_fn(|| backlog.pop()).collect();
            assert_eq!(kept[RECORDS_MAX - 2..], others);
            assert!(backlog.classes.is_empty());
        }
    }

    #[test]
    fn a_denial_never_displaces_a_change() {
        let mut backlog = Backlog::default();
        for topic in 0..RECORDS_MAX {
            backlog.push(sample("root", Outcome::Succeeded, topic));
        }

        let denial = sample("eve", Outcome::Denied, "t");
        assert_eq!(backlog.push(denial.clone()), Some(denial));
    }
}
