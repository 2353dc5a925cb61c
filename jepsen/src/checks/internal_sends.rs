//! Records that one operation sends to a partition must be stored in that order. Other records may be interleaved.

use super::logs::{Logs, Position};
use crate::history::{MessageId, OperationId, Outcome};
use crate::report::{Anomaly, Finding, Findings};

pub fn check(logs: &Logs<'_>, findings: &mut Findings<'_>) {
    let history = logs.history;
    let mut before: Vec<Option<(OperationId, MessageId, Position)>> = vec![None; history.names()];
    for (id, operation) in history.operations().filter(|(_, operation)| operation.outcome != Outcome::Fail) {
        for (send, position) in logs.sends_of(operation) {
            let (key, Some(position)) = (history.key_of(send.message), position) else { continue };
            let last = before[key.at()].replace((id, send.message, position));
            let Some((_, last, at)) = last.filter(|(by, ..)| *by == id) else { continue };
            let value = history.value(last);
            if position <= at {
                findings.add(Anomaly::IntNonmonotonicSend, Some(key), || {
                    let what =
                        format!("{} was sent after {value}, but is not stored after it", logs.describe(send.message));
                    Finding::new(what, vec![id]).about([last, send.message])
                });
            } else if position > at + 1 {
                findings.add_legal(Anomaly::IntSendSkip, || {
                    let what = format!("{} is stored between records of one operation", logs.describe(logs.at(at + 1)));
                    Finding::new(what, vec![id]).about([last, send.message])
                });
            }
        }
    }
}
