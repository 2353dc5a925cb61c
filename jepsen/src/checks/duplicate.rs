//! One record appears at two offsets of its partition.

use super::logs::Logs;
use crate::report::{Anomaly, Finding, Findings};

pub fn check(logs: &Logs<'_>, findings: &mut Findings<'_>) {
    let mut first_of = vec![None; logs.history.messages()];
    for sighting in &logs.sightings {
        let message = sighting.message;
        if logs.first(message) == logs.last(message) {
            continue;
        }
        let Some((offset, operation)) = first_of[message.at()].replace((sighting.offset, sighting.operation)) else {
            continue;
        };
        findings.add(Anomaly::Duplicate, Some(sighting.key), || {
            let what = format!("{} appears at {offset} and at {}", logs.describe(message), sighting.offset);
            let operations = logs.history.writer(message).into_iter().chain([operation, sighting.operation]);
            Finding::new(what, operations.collect()).about([message])
        });
    }
}
