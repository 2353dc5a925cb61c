//! Within one operation, the records of a partition must come in the order of its log, without a gap.
//!
//! Partitions that were assigned or revoked during the operation are exempt.

use super::logs::{Logs, Position};
use crate::history::{KeyId, MessageId, OperationId};
use crate::report::{Anomaly, Finding, Findings};

pub fn check(logs: &Logs<'_>, findings: &mut Findings<'_>) {
    let history = logs.history;
    // By partition: the last operation that has read it, and what it has read last.
    let mut before: Vec<Option<(OperationId, MessageId, Position)>> = vec![None; history.names()];
    for (id, operation) in history.operations() {
        for (read, position) in logs.reads_of(operation) {
            let key = history.key_of(read.message);
            let Some(position) = position else { continue };
            let last = before[key.at()].replace((id, read.message, position));
            let Some((_, last, at)) = last.filter(|(by, ..)| *by == id) else { continue };
            if position != at + 1 && !history.is_rebalanced(id, key) {
                misplaced(logs, (id, key), (last, at), (read.message, position), findings);
            }
        }
    }
}

fn misplaced(
    logs: &Logs<'_>,
    (id, key): (OperationId, KeyId),
    (last, at): (MessageId, Position),
    (next, position): (MessageId, Position),
    findings: &mut Findings<'_>,
) {
    let value = |message| logs.history.value(message);
    if position <= at {
        return findings.add(Anomaly::IntNonmonotonicPoll, Some(key), || {
            let what = format!("one operation reads {} after {}", logs.describe(next), value(last));
            Finding::new(what, vec![id]).about([last, next])
        });
    }
    findings.add(Anomaly::IntPollSkip, Some(key), || {
        let skipped = logs.at(at + 1);
        let what = format!("one operation skips {}, from {} to {}", logs.describe(skipped), value(last), value(next));
        let operations = [id].into_iter().chain(witness(logs, skipped));
        Finding::new(what, operations.collect()).about([last, next, skipped])
    });
}

/// An operation that proves that a record exists.
pub(super) fn witness(logs: &Logs<'_>, record: MessageId) -> Option<OperationId> {
    let writer = logs.history.writer(record);
    writer.filter(|writer| logs.must_have_committed(&logs.history[*writer])).or_else(|| logs.reader(record))
}
