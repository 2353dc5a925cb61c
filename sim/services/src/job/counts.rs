//! Checks that a query says how many records it has dropped or altered, whatever restarts it has had.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use highwater_streams_engine::{Deviations, DropReason};
use highwater_streams_sim::internal::InputRecord;

use super::batch::Event;
use super::{By, Job, Query, batch, events};

/// `counts` has those of Streams under an empty name, and those of SQL under the ids of the queries.
pub(crate) fn check(job: &Job, inputs: &[InputRecord], counts: &BTreeMap<String, Deviations>) -> Result<(), String> {
    let mut own = Deviations::default();
    for (_, found) in counts.iter().filter(|(id, _)| id.is_empty() || id.contains("RESULT") || id.contains("OWNERS")) {
        own.add(found);
    }
    let events = events(inputs);

    if !job.has_failing_results {
        let skipped = dropped(&own, DropReason::Unreadable) + dropped(&own, DropReason::Failed);
        compare("skipped", skipped, batch::unreadable(&events))?;
    }
    // Which records a pause makes late depends on timing, so only their dead letters are judged.
    if let Query::Windows { overlap, .. } = job.query
        && job.oddities.pause.is_none()
    {
        compare("late", dropped(&own, DropReason::Late), batch::late(job, &events, overlap))?;
    }
    if job.query == Query::Totals {
        let altered = own.altered.values().sum::<u64>() as usize;
        let expected = overflowing_records(job, &events);
        if !expected.contains(&altered) {
            return Err(format!("{altered} records count as altered, and {expected:?} are"));
        }
    }
    Ok(())
}

/// How many records leave their total NULL. That is a range if the partitions of a group interleave in any order.
fn overflowing_records(job: &Job, events: &[Event<'_>]) -> RangeInclusive<usize> {
    let overflows = |events: &[Event<'_>]| -> Vec<_> {
        batch::result(job, events).into_iter().filter(|row| row.value.ends_with(',')).map(|row| row.key).collect()
    };
    let partitions: BTreeSet<_> = events.iter().map(|event| event.partition).collect();
    let keys = overflows(events);
    if job.by == By::Key || partitions.len() == 1 {
        return keys.len()..=keys.len();
    }

    let mut within_partitions = 0;
    for partition in partitions {
        let own: Vec<_> = events.iter().filter(|event| event.partition == partition).copied().collect();
        within_partitions += overflows(&own).len();
    }
    let groups = BTreeSet::from_iter(keys);
    let members = batch::result(job, events).iter().filter(|row| groups.contains(&row.key)).count();
    within_partitions.max(groups.len())..=members - groups.len()
}

pub(crate) fn dropped(counts: &Deviations, reason: DropReason) -> u64 {
    counts.dropped_by_reason().get(&reason).copied().unwrap_or(0)
}

pub(crate) fn compare(what: &str, found: u64, expected: usize) -> Result<(), String> {
    if found == expected as u64 { Ok(()) } else { Err(format!("{found} records count as {what}, and {expected} are")) }
}
