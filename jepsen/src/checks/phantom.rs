//! A record is read that was never sent.

use super::logs::Logs;
use crate::report::{Anomaly, Finding, Findings};

pub fn check(logs: &Logs<'_>, findings: &mut Findings<'_>) {
    let history = logs.history;
    for read in history.reads.iter().filter(|read| history.writer(read.message).is_none()) {
        findings.add(Anomaly::Phantom, Some(history.key_of(read.message)), || {
            let what = format!("{} was never sent", logs.describe(read.message));
            Finding::new(what, vec![read.operation]).about([read.message])
        });
    }
}
