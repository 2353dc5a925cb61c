//! G1a: an `ok` operation reads a record whose send has certainly failed. Readers must be `read_committed`.

use super::logs::Logs;
use crate::history::Outcome;
use crate::report::{Anomaly, Finding, Findings};

pub fn check(logs: &Logs<'_>, findings: &mut Findings<'_>) {
    let history = logs.history;
    for read in history.reads.iter().filter(|read| history[read.operation].outcome == Outcome::Ok) {
        let Some(writer) = history.writer(read.message).filter(|writer| history[*writer].outcome == Outcome::Fail)
        else {
            continue;
        };
        findings.add(Anomaly::AbortedRead, Some(history.key_of(read.message)), || {
            let what = format!("{} is read although its send failed", logs.describe(read.message));
            Finding::new(what, vec![writer, read.operation]).about([read.message])
        });
    }
}
