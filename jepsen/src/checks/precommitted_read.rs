//! A transaction reads its own write, which must be invisible until it commits. Readers must be `read_committed`.

use super::logs::Logs;
use crate::report::{Anomaly, Finding, Findings};

pub fn check(logs: &Logs<'_>, findings: &mut Findings<'_>) {
    let history = logs.history;
    for read in history.reads.iter().filter(|read| history.writer(read.message) == Some(read.operation)) {
        findings.add(Anomaly::PrecommittedRead, Some(history.key_of(read.message)), || {
            let what = format!("a transaction reads {}, which it has sent itself", logs.describe(read.message));
            Finding::new(what, vec![read.operation]).about([read.message])
        });
    }
}
