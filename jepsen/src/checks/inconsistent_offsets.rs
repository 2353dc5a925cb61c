//! One offset of a partition shows two different records.

use super::logs::Logs;
use crate::report::{Anomaly, Finding, Findings};

pub fn check(logs: &Logs<'_>, findings: &mut Findings<'_>) {
    for pair in logs.sightings.windows(2) {
        let [one, other] = pair else { continue };
        if (one.key, one.offset) != (other.key, other.offset) {
            continue;
        }
        findings.add(Anomaly::InconsistentOffsets, Some(one.key), || {
            let (history, key) = (logs.history, logs.history.key(one.key));
            let (first, second) = (history.value(one.message), history.value(other.message));
            let what = format!("offset {} of {key} holds both {first} and {second}", one.offset);
            Finding::new(what, vec![one.operation, other.operation]).about([one.message, other.message])
        });
    }
}
