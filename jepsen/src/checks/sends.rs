//! Records that a process sends to a partition must be stored in the order in which they were sent.
//!
//! This holds for idempotent producers, and for those that wait for each response and never retry.

use hashbrown::HashMap;

use super::logs::{Logs, Position};
use crate::history::{KeyId, MessageId, OperationId, Outcome, ProcessId};
use crate::report::{Anomaly, Finding, Findings};

pub fn check(logs: &Logs<'_>, findings: &mut Findings<'_>) {
    let history = logs.history;
    let mut before: HashMap<(ProcessId, KeyId), (OperationId, MessageId, Position)> = HashMap::new();
    for (id, operation) in history.operations().filter(|(_, operation)| operation.outcome != Outcome::Fail) {
        for (send, position) in logs.sends_of(operation) {
            let (key, Some(position)) = (history.key_of(send.message), position) else { continue };
            let last = before.insert((operation.process, key), (id, send.message, position));
            let Some((by, last, at)) = last.filter(|(by, ..)| *by != id) else { continue };
            if position > at {
                continue;
            }
            findings.add(Anomaly::NonmonotonicSend, Some(key), || {
                let (record, value) = (logs.describe(send.message), history.value(last));
                let what = format!("{record} is not stored after {value}, which the same process sent earlier");
                Finding::new(what, vec![by, id]).about([last, send.message])
            });
        }
    }
}
