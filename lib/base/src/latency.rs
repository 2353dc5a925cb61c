//! The latency breakdown of a produce request, which a broker measures and a client can ask for.

use std::fmt;
use std::time::Duration;

/// The latency breakdown of a produce request. With several batches, each stage ends with the last one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProduceLatency {
    /// From its first byte until a gateway took it.
    pub read: Duration,
    /// From then until the shard that owns the partition took the batch.
    pub queue: Duration,
    /// From then until the batch was checked and written.
    pub log: Duration,
    /// From then until it was durable on this broker.
    pub sync: Duration,
    /// From then until the followers had it too, and the response was built.
    pub replication: Duration,
}

impl ProduceLatency {
    /// The stages' names, as shown to users.
    pub const NAMES: [&str; 5] = ["read", "queue", "log", "sync", "replication"];

    /// In the order of their names.
    pub fn times(self) -> [Duration; Self::NAMES.len()] {
        [self.read, self.queue, self.log, self.sync, self.replication]
    }

    /// The reverse of [`Self::times`].
    pub fn of([read, queue, log, sync, replication]: [Duration; Self::NAMES.len()]) -> Self {
        Self { read, queue, log, sync, replication }
    }

    /// All of them together.
    pub fn total(self) -> Duration {
        self.times().into_iter().sum()
    }
}

impl fmt::Display for ProduceLatency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let named = Self::NAMES.iter().zip(self.times()).map(|(name, took)| format!("{name} {took:.1?}"));
        f.write_str(&named.collect::<Vec<_>>().join(", "))
    }
}
