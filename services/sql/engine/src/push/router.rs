//! Chooses the task for each record of a push query.
//!
//! Each task has its own stream time, so a partition that lags makes no record late if it has a task to itself. The
//! router therefore hashes keys as the producers do: with murmur2 as Java's, or with CRC-32 as librdkafka.
//!
//! Invariant: equal keys get the same task, whichever partitions they come from.

use highwater_client_machine::partition_of_key;

pub(super) struct Router {
    tasks: u32,
    /// `None` while the two partitioners have agreed about every key.
    uses_crc32: Option<bool>,
}

impl Router {
    pub fn new(tasks: i32) -> Self {
        Self { tasks: tasks.cast_unsigned(), uses_crc32: None }
    }

    /// The task for a key that was read from a partition. The first key that tells the partitioners apart chooses one.
    pub fn task_of(&mut self, key: Option<&[u8]>, partition: i32) -> i32 {
        let Some(key) = key.filter(|_| self.tasks > 1) else { return 0 };
        let by_murmur2 = partition_of_key(key, self.tasks as usize) as i32;
        let by_crc32 = (crc32fast::hash(key) % self.tasks).cast_signed();

        if by_murmur2 != by_crc32 && *self.uses_crc32.get_or_insert(by_crc32 == partition) {
            by_crc32
        } else {
            by_murmur2
        }
    }
}
