//! The events of the broker that coordinates restore points.

/// An event about restore points.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PointEvent {
    /// A restore point is in the bucket, and committed.
    #[error("stored restore point {number} of generation {generation:016x}")]
    Stored {
        /// The cluster's generation.
        generation: u64,
        /// The point's number.
        number: u64,
        /// Whether it is this coordinator's first, or the first after a delay.
        is_first: bool,
    },
    /// Several attempts in a row have failed, the last for this reason. Repeated only for another reason.
    #[error("the next restore point is delayed: {0}")]
    Delayed(String),
    /// The node has several master keys, and the stored points need only the first.
    #[error("all restore points are under the first master key")]
    Rewrapped,
    /// The same, except for the points with these numbers.
    #[error("the restore points {0:?} need a master key that this node lacks; the others are under the first one")]
    NotRewrapped(Vec<u64>),
    /// Expired points could not be deleted, for this reason.
    #[error("cannot delete expired restore points: {0}")]
    NotDeleted(String),
}
