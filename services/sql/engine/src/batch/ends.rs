//! The offsets at which the scans of a plain SELECT end.
//!
//! Partitions are asked one after the other, so a transaction that commits meanwhile would be seen in part. They are
//! therefore asked again until their ends stay the same. Busy topics never do, and get the ends of the last round.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use highwater_client_machine::Position;
use highwater_sql_syntax::Result;

use crate::Platform;
use crate::topics::partition_count;

const ROUNDS_MAX: usize = 5;

/// Partitions, by topic.
type Partitions = BTreeMap<String, Vec<i32>>;

/// The ends of the partitions that some scans read. Each is fixed by the first scan that could need it.
#[derive(Debug, Default)]
pub struct Ends(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    known: BTreeMap<String, BTreeMap<i32, i64>>,
    /// The topics that later scans will read.
    expected: BTreeSet<String>,
}

impl Ends {
    /// Announces a scan, so that its ends are looked up together with those of the others.
    pub(crate) fn expect(&self, topic: &str) {
        self.state().expected.insert(topic.to_owned());
    }

    /// The end of each of these partitions.
    pub(super) fn of(&self, platform: &dyn Platform, topic: &str, partitions: &[i32]) -> Result<Vec<i64>> {
        let mut state = self.state();
        let mut wanted = Partitions::from([(topic.to_owned(), partitions.to_vec())]);
        for other in std::mem::take(&mut state.expected) {
            // If that topic cannot be read, its own scan says so.
            if other != topic
                && let Ok(count) = partition_count(platform, &other)
            {
                wanted.insert(other, (0..count).collect());
            }
        }
        for (topic, partitions) in &mut wanted {
            let known = state.known.entry(topic.clone()).or_default();
            partitions.retain(|partition| !known.contains_key(partition));
        }

        let read = || wanted.iter().map(|(topic, all)| platform.offsets(topic, all, Position::Latest)).collect();
        let ends = stable(read)?;
        for ((topic, partitions), ends) in wanted.into_iter().zip(ends) {
            state.known.entry(topic).or_default().extend(partitions.into_iter().zip(ends));
        }
        Ok(partitions.iter().map(|partition| state.known[topic][partition]).collect())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Repeats `read`, which returns the ends of each topic, until two rounds agree.
fn stable(mut read: impl FnMut() -> Result<Vec<Vec<i64>>>) -> Result<Vec<Vec<i64>>> {
    let mut ends = read()?;
    if ends.iter().map(Vec::len).sum::<usize>() < 2 {
        return Ok(ends);
    }

    for _ in 1..ROUNDS_MAX {
        let again = read()?;
        if again == ends {
            break;
        }
        ends = again;
    }
    Ok(ends)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;

    #[test]
    fn a_transaction_that_commits_between_two_lookups_is_seen_whole() {
        let mut rounds = [[0, 2], [2, 2], [2, 2]].into_iter();
        let ends = stable(|| Ok(rounds.next().unwrap().map(|end| vec![end]).to_vec())).unwrap();
        assert_eq!(ends, [[2], [2]]);
    }

    #[test]
    fn the_first_scan_fixes_the_ends_of_the_later_ones() {
        let fixture = Fixture::default();
        let ends = Ends::default();
        for topic in ["a", "b"] {
            fixture.produce_values(topic, ["1"]);
            ends.expect(topic);
        }

        assert_eq!(ends.of(&fixture.sandbox, "a", &[0]).unwrap(), [1]);
        fixture.produce_values("b", ["2"]);
        assert_eq!(ends.of(&fixture.sandbox, "b", &[0]).unwrap(), [1]);
    }
}
