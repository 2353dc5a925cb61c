//! An acknowledged record is never read, although a client later read its partition to the end.
//!
//! The history marks operations that read to the end as `final`. They cover every partition assigned to their process.

use super::logs::Logs;
use crate::history::{Detail, History, MessageId, OperationId, Outcome};
use crate::report::{Anomaly, Finding, Findings};

pub fn check(logs: &Logs<'_>, findings: &mut Findings<'_>) {
    let history = logs.history;
    let ends = ends(history);
    for message in (0..history.messages() as u32).map(MessageId).filter(|message| logs.reader(*message).is_none()) {
        let key = history.key_of(message);
        let (Some(writer), Some(reader)) = (history.writer(message), ends[key.at()]) else { continue };
        if history[writer].ended() >= history[reader].invoked {
            continue;
        }
        findings.add(Anomaly::Unseen, Some(key), || {
            let what = format!("{} was acknowledged, but is missing from the final read", logs.describe(message));
            Finding::new(what, vec![writer, reader]).about([message])
        });
    }
}

/// By partition: the last operation that has read it to its end.
fn ends(history: &History) -> Vec<Option<OperationId>> {
    let mut ends = vec![None; history.names()];
    let mut assigned = vec![None; history.processes()];
    for (id, operation) in history.operations().filter(|(_, operation)| operation.outcome == Outcome::Ok) {
        match operation.detail {
            Detail::Assign { keys, .. } => assigned[operation.process.at()] = Some(keys),
            Detail::Subscribe { .. } | Detail::Crash => assigned[operation.process.at()] = None,
            Detail::Messages { is_final: true, .. } => {
                let keys = assigned[operation.process.at()].map_or(&[][..], |keys| history.keys_in(keys));
                keys.iter().for_each(|key| ends[key.at()] = Some(id));
                history.reads_of(operation).iter().for_each(|read| ends[history.key_of(read.message).at()] = Some(id));
            }
            Detail::Messages { is_final: false, .. }
            | Detail::Commit(_)
            | Detail::FetchOffsets(_)
            | Detail::Own(_)
            | Detail::Topic(_)
            | Detail::Share(_) => {}
        }
    }
    ends
}
