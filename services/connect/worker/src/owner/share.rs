//! How much of the workers a user who is no administrator can take.

use highwater_connect_api::{Problem, Properties};
use highwater_security::Principal;

use crate::store::Configs;

/// The most references in a configuration. Each may read a file whenever a task starts or a status is requested.
const REFERENCES_MAX: usize = 64;
/// The most names in `topics`. Each task keeps checking all of them.
const TOPICS_MAX: usize = 1000;
/// How the keys end that size a task's buffers.
const BUFFER_KEYS: [&str; 4] = ["buffer.memory", "fetch.max.bytes", "max.partition.fetch.bytes", "buffer.bytes.max"];
const BUFFER_BYTES_MAX: u64 = 256 << 20;

/// Checks a configuration before it is resolved. Sizes must be literal, since a user's secret can change.
pub(crate) fn check_written(config: &Properties) -> Result<(), Vec<Problem>> {
    let mut problems = Vec::new();
    if config.values().map(|value| value.matches("${").count()).sum::<usize>() > REFERENCES_MAX {
        problems.push(Problem::new("name", format_args!("the configuration has over {REFERENCES_MAX} references")));
    }

    for (key, value) in config {
        let is_buffer = BUFFER_KEYS.iter().any(|ending| key.ends_with(ending));
        if (is_buffer || key == "tasks.max") && value.contains("${") {
            problems.push(Problem::new(key, "must be a number, unless an administrator owns the connector"));
        } else if is_buffer && value.trim().parse().is_ok_and(|bytes: u64| bytes > BUFFER_BYTES_MAX) {
            let why = format_args!("must be at most {BUFFER_BYTES_MAX}, unless an administrator owns the connector");
            problems.push(Problem::new(key, why));
        }
    }
    if problems.is_empty() { Ok(()) } else { Err(problems) }
}

/// Checks a configuration once it is resolved.
pub(crate) fn check_resolved(config: &Properties) -> Result<(), Problem> {
    if config.get("topics").is_some_and(|topics| topics.split(',').count() > TOPICS_MAX) {
        return Err(Problem::new("topics", format_args!("must have at most {TOPICS_MAX} names; use a pattern")));
    }
    Ok(())
}

/// Fails if storing `config` as `name` adds to the tasks of an owner, and takes them beyond `limit`.
pub(crate) fn check_tasks(
    configs: &Configs,
    owner: &Principal,
    name: &str,
    config: &Properties,
    limit: usize,
) -> Result<(), Problem> {
    let mut before = 0;
    let mut after = tasks_max(config);
    for (other, stored) in configs.connectors() {
        if stored.ownership.as_ref().is_some_and(|ownership| ownership.owner == *owner) {
            before += tasks_max(&stored.config);
            after += if other == name { 0 } else { tasks_max(&stored.config) };
        }
    }

    if after > limit.max(before) {
        let why = format_args!(
            "the connectors of {owner} would have {after} tasks, and the worker's connect.owner.tasks.max is {limit}"
        );
        return Err(Problem::new("tasks.max", why));
    }
    Ok(())
}

fn tasks_max(config: &Properties) -> usize {
    config.get("tasks.max").and_then(|value| value.trim().parse::<u16>().ok()).map_or(1, usize::from)
}
