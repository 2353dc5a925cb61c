//! What a shard can tell of its state, in numbers.
//!
//! A driver asks with [`Input::Measure`](crate::Input::Measure) and finds the values in [`Outbox::gauges`](crate::Outbox::gauges).
//! They are counted when asked for, so they cost nothing before, and asking changes nothing. A broker's value is the sum over its shards.

/// One such number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Gauge {
    /// Open connections of clients and of other brokers.
    Connections,
    /// Bytes of requests that are not answered yet.
    RequestBytesInProgress,
    /// Copies of partitions, led or followed.
    Replicas,
    /// Partitions that are led.
    Leaders,
    /// Those of them with a replica that is not in sync.
    UnderReplicated,
    /// Those of them with too few replicas in sync for `acks=all`.
    UnderMinIsr,
    /// 1 on the node that leads the metadata's quorum, else 0.
    ActiveController,
}
