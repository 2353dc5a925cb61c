//! A process must continue reading where it stopped, until its assignment changes or it restarts.
//!
//! Under `subscribe`, rebalances assign and revoke partitions and reset positions, so skips and repetitions are legal
//! and only counted.

use hashbrown::{HashMap, HashSet};

use super::internal_polls::witness;
use super::logs::{Logs, Position};
use crate::history::{Detail, History, KeyId, MessageId, OperationId, Outcome};
use crate::report::{Anomaly, Finding, Findings};

/// Where a process is.
#[derive(Clone, Default)]
struct Reader {
    /// What it has read last of each partition, and when.
    last: HashMap<KeyId, Read>,
    /// Whether its group decides what it reads.
    is_subscribed: bool,
}

#[derive(Clone, Copy)]
struct Read {
    operation: OperationId,
    message: MessageId,
    position: Position,
}

pub fn check(logs: &Logs<'_>, findings: &mut Findings<'_>) {
    let history = logs.history;
    let mut readers = vec![Reader::default(); history.processes()];
    // By partition: the last operation that has read it, so that only its first read is compared.
    let mut seen_in: Vec<Option<OperationId>> = vec![None; history.names()];
    for (id, operation) in history.operations() {
        let reader = &mut readers[operation.process.at()];
        for (read, position) in logs.reads_of(operation) {
            let (key, Some(position)) = (history.key_of(read.message), position) else { continue };
            let read = Read { operation: id, message: read.message, position };
            if seen_in[key.at()].replace(id) != Some(id)
                && let Some(last) = reader.last.get(&key)
                && position != last.position + 1
            {
                misplaced(logs, (key, reader.is_subscribed), *last, read, findings);
            }
            if operation.outcome == Outcome::Ok {
                reader.last.insert(key, read);
            }
        }
        if operation.outcome != Outcome::Fail {
            reader.turn(operation.detail, history);
        }
    }
}

impl Reader {
    /// Positions are kept only for partitions that stay assigned.
    fn turn(&mut self, detail: Detail, history: &History) {
        match detail {
            Detail::Assign { from_beginning: true, .. } | Detail::Crash => *self = Self::default(),
            Detail::Assign { keys, .. } | Detail::Subscribe { keys } => {
                self.is_subscribed = matches!(detail, Detail::Subscribe { .. });
                let keys: HashSet<&KeyId> = history.keys_in(keys).iter().collect();
                self.last.retain(|key, _| keys.contains(key));
            }
            Detail::Messages { .. }
            | Detail::Commit(_)
            | Detail::FetchOffsets(_)
            | Detail::Own(_)
            | Detail::Topic(_)
            | Detail::Share(_) => {}
        }
    }
}

fn misplaced(logs: &Logs<'_>, (key, is_legal): (KeyId, bool), last: Read, next: Read, findings: &mut Findings<'_>) {
    let value = |message| logs.history.value(message);
    let both = vec![last.operation, next.operation];
    let (anomaly, finding): (_, Box<dyn FnOnce() -> Finding>) = if next.position <= last.position {
        let what = || format!("a process reads {} after {}", logs.describe(next.message), value(last.message));
        (Anomaly::NonmonotonicPoll, Box::new(move || Finding::new(what(), both).about([last.message, next.message])))
    } else {
        let skipped = logs.at(last.position + 1);
        let what = move || {
            let (from, to) = (value(last.message), value(next.message));
            format!("a process skips {}, from {from} to {to}", logs.describe(skipped))
        };
        let records = [last.message, next.message, skipped];
        let finding =
            move || Finding::new(what(), both.into_iter().chain(witness(logs, skipped)).collect()).about(records);
        (Anomaly::PollSkip, Box::new(finding))
    };
    if is_legal { findings.add_legal(anomaly, finding) } else { findings.add(anomaly, Some(key), finding) }
}
