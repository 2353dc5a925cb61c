//! The current failures of tiered storage: one for each task, so that an outage does not flood the log.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Host;
use crate::event::{Event, TieringEvent, TieringTask};
use crate::ids::PartitionId;
use crate::time::Instant;

/// How often a task's failures are logged.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

/// A failure that has not recurred for so long is over. That is longer than a request with its retries takes by default.
const EXPIRY: Duration = Duration::from_secs(150);

/// The current failure of each task of tiered storage that has one.
#[derive(Default)]
pub(super) struct Problems(BTreeMap<TieringTask, Problem>);

struct Problem {
    partition: Option<PartitionId>,
    text: String,
    failed_at: Instant,
    logged_at: Instant,
}

impl Problems {
    pub fn record(
        &mut self,
        host: &mut Host<'_>,
        task: TieringTask,
        partition: Option<PartitionId>,
        outcome: Result<(), String>,
    ) {
        match outcome {
            Ok(()) => self.clear(host, task, partition),
            Err(reason) => self.raise(host, task, partition, &reason),
        }
    }

    pub fn raise(&mut self, host: &mut Host<'_>, task: TieringTask, partition: Option<PartitionId>, reason: &str) {
        let now = host.now.mono;
        let named = partition.and_then(|id| Some((host.image.topic_by_id(id.topic)?, id.index)));
        let reason =
            named.map_or_else(|| reason.to_owned(), |(topic, index)| format!("{}-{index}: {reason}", topic.name));
        let event = TieringEvent::Failed { task, reason };

        let logged_at = self.0.get(&task).map(|known| known.logged_at).filter(|at| now < *at + REPEAT_INTERVAL);
        self.0.insert(
            task,
            Problem { partition, text: event.to_string(), failed_at: now, logged_at: logged_at.unwrap_or(now) },
        );
        if logged_at.is_none() {
            host.out.events.push(Event::Tiering(event));
        }
    }

    /// Records that a task has succeeded.
    pub fn clear(&mut self, host: &mut Host<'_>, task: TieringTask, partition: Option<PartitionId>) {
        if self.forget(task, partition) {
            host.out.events.push(Event::Tiering(TieringEvent::Recovered(task)));
        }
    }

    /// Drops a task's failure if it concerns this partition. Returns whether it did.
    pub fn forget(&mut self, task: TieringTask, partition: Option<PartitionId>) -> bool {
        self.0.extract_if(task..=task, |_, problem| problem.partition == partition).count() > 0
    }

    pub fn expire(&mut self, now: Instant) {
        self.0.retain(|_, problem| now < problem.failed_at + EXPIRY);
    }

    pub fn texts(&self) -> Vec<String> {
        self.0.values().map(|problem| problem.text.clone()).collect()
    }
}
