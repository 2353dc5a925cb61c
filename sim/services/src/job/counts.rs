//! Checks that a query says how many records it has dropped, whatever restarts it has had.

use std::collections::BTreeMap;

use highwater_streams_engine::{Deviations, DropReason};
use highwater_streams_sim::internal::InputRecord;

use super::{Job, Query, batch, events};

/// `counts` has those of Streams under an empty name, and those of SQL under the ids of the queries.
pub(crate) fn check(job: &Job, inputs: &[InputRecord], counts: &BTreeMap<String, Deviations>) -> Result<(), String> {
    let mut own = Deviations::default();
    for (_, found) in counts.iter().filter(|(id, _)| id.is_empty() || id.contains("RESULT") || id.contains("OWNERS")) {
        own.add(found);
    }
    let events = events(inputs);

    if !job.has_failing_results {
        // The records that overflow a sum fail too, and are judged by their dead letters.
        let failed = if job.oddities.has_large_values { 0 } else { dropped(&own, DropReason::Failed) };
        let skipped = dropped(&own, DropReason::Unreadable) + failed;
        compare("skipped", skipped, batch::unreadable(&events))?;
    }
    // Which records a pause makes late depends on timing, so only their dead letters are judged.
    if let Query::Windows { overlap, .. } = job.query
        && job.oddities.pause.is_none()
    {
        compare("late", dropped(&own, DropReason::Late), batch::late(job, &events, overlap))?;
    }
    Ok(())
}

pub(crate) fn dropped(counts: &Deviations, reason: DropReason) -> u64 {
    counts.dropped_by_reason().get(&reason).copied().unwrap_or(0)
}

pub(crate) fn compare(what: &str, found: u64, expected: usize) -> Result<(), String> {
    if found == expected as u64 { Ok(()) } else { Err(format!("{found} records count as {what}, and {expected} are")) }
}
