//! Keeps the status topic in line with what this worker runs.
//!
//! It compares instead of reacting to changes, so a record that was lost, or that a former owner has written late, is
//! put right at the next comparison.

use std::rc::Rc;
use std::time::Duration;

use highwater_connect_api::Result;

use crate::job::Job;
use crate::node::{Node, Shared};
use crate::store::{self, Entry};
use crate::waiting::{sleep, timeout};
use crate::{Level, State, Status};

/// How often a change of progress alone is written.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// The least time between two writes, which limits two workers that both believe they own a job.
const WRITE_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// Reports for as long as it is polled.
pub(crate) async fn keep_reporting(node: Rc<Node>) {
    let host = &*node.host;
    node.until(|shared| shared.is_member).await;
    loop {
        let is_outdated = |shared: &Shared| shared.owned.keys().any(|job| differs(shared, job, false));
        let is_periodic = timeout(host, PROGRESS_INTERVAL, node.until(is_outdated)).await.is_none();
        if let Err(error) = report(&node, is_periodic).await {
            node.log(Level::Warn, None, format_args!("cannot write the status topic: {error}"));
            sleep(host, PROGRESS_INTERVAL).await;
        }
        sleep(host, WRITE_INTERVAL_MIN).await;
    }
}

/// Writes the statuses and used topics that the status topic lacks. A change of a task's counters or lag alone is
/// written only `with_progress`.
pub(crate) async fn report(node: &Node, with_progress: bool) -> Result<()> {
    let wall_ms = node.host.now().wall.0;
    let mut entries = node.change(|shared| used_topics(shared, wall_ms));
    {
        let shared = node.read();
        let changed = shared.owned.iter().filter(|(job, _)| differs(&shared, job, with_progress));
        entries.extend(changed.map(|(job, owned)| Entry::status(job, Some(&owned.status()))));
        entries.extend(leftovers(&shared, &node.settings.worker_id));
    }
    if entries.is_empty() { Ok(()) } else { store::append(node, entries).await }
}

fn differs(shared: &Shared, job: &Job, with_progress: bool) -> bool {
    let own = shared.owned[job].status();
    let is_same =
        |stored: &Status| *stored == own || !with_progress && *stored == Status { progress: stored.progress, ..own };
    shared.stores.configs.has(job) && !shared.stores.statuses.jobs.get(job).is_some_and(is_same)
}

fn used_topics(shared: &mut Shared, wall_ms: i64) -> Vec<Entry> {
    let mut entries = Vec::new();
    for (job, owned) in &shared.owned {
        let known = shared.stores.statuses.topics.get(&job.connector);
        let new = owned.take_topics().into_iter().filter(|topic| known.is_none_or(|known| !known.contains(&**topic)));
        entries.extend(new.map(|topic| Entry::topic(&job.connector, &topic, job.task.map(|task| (task, wall_ms)))));
    }
    entries
}

/// Marks the jobs that this worker has given up, and deletes what it has written about jobs that no longer exist.
fn leftovers(shared: &Shared, worker_id: &str) -> Vec<Entry> {
    let leftover = |(job, status): (&Job, &Status)| match status.state {
        _ if !shared.stores.configs.has(job) => Some(Entry::status(job, None)),
        State::Unassigned => None,
        _ if shared.owned.contains_key(job) => None,
        _ => Some(Entry::status(job, Some(&Status { worker_id: worker_id.to_owned(), ..Status::default() }))),
    };
    let statuses = shared.stores.statuses.jobs.iter();
    statuses.filter(|(_, status)| status.worker_id == worker_id).filter_map(leftover).collect()
}
