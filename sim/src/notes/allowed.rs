//! Anomalies that a run's topic configurations or faults permit.

use highwater_jepsen::report::Anomaly;

use super::{Notes, key};
use crate::oracle::{Oracle, Place};

/// The anomalies permitted where records are deleted.
const OF_DELETION: &[Anomaly] = &[Anomaly::LostWrite, Anomaly::Unseen];

/// The anomalies permitted where records are compacted.
const OF_COMPACTION: &[Anomaly] = &[Anomaly::LostWrite, Anomaly::Unseen, Anomaly::IntPollSkip, Anomaly::PollSkip];

/// The anomalies permitted where acknowledged records may be lost.
const OF_LOSS: &[Anomaly] = &[
    Anomaly::InconsistentOffsets,
    Anomaly::Duplicate,
    Anomaly::LostWrite,
    Anomaly::Unseen,
    Anomaly::IntPollSkip,
    Anomaly::IntNonmonotonicPoll,
    Anomaly::PollSkip,
    Anomaly::NonmonotonicPoll,
    Anomaly::IntNonmonotonicSend,
    Anomaly::NonmonotonicSend,
];

impl Notes {
    /// Adds to the history what the finished run permits.
    pub fn allow(&mut self, oracle: &Oracle) {
        let Some(book) = &mut self.0 else { return };
        for (number, topic) in oracle.topics().iter().enumerate() {
            for place in (0..topic.partitions).map(|partition| Place { topic: number, partition }) {
                let reasons = [
                    (topic.is_gone, OF_DELETION, "the topic is deleted"),
                    (topic.compact, OF_COMPACTION, "the topic is compacted"),
                    (oracle.loses_records(place), OF_DELETION, "records of the topic are deleted"),
                    (oracle.era(place) > 0, OF_LOSS, "an unclean election, or power lost under flush=page-cache"),
                ];
                for (_, anomalies, because) in reasons.into_iter().filter(|(holds, ..)| *holds) {
                    anomalies.iter().for_each(|anomaly| book.history.allow(*anomaly, Some(&key(place)), because));
                }
            }
        }
    }
}
