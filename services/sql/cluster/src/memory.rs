//! Divides a user's part of a thread's memory budget among its queries.

/// The least memory of a query on a thread.
const SHARE_BYTES_MIN: usize = 1 << 20;
/// An estimate of what a task takes without any record: its open file, its inputs, and a queue for each writer.
const TASK_BYTES: usize = 64 << 10;

/// The memory that each query may fill with records and state. `tasks` are those of all these queries.
pub(crate) fn share(budget_bytes: usize, queries: usize, tasks: usize) -> usize {
    let after_tasks = budget_bytes.saturating_sub(tasks * TASK_BYTES);

    // Half is left for what a query does not count: spare capacity, and the allocator's fragments.
    (after_tasks / 2 / queries.max(2)).max(SHARE_BYTES_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_reduce_a_share_down_to_its_minimum() {
        for (tasks, share_mib) in [(0, 8), (2048, 4), (100_000, 1)] {
            assert_eq!(share(256 << 20, 16, tasks), share_mib << 20, "{tasks} tasks");
        }
    }
}
