//! A record that must have been written is never read, although a later record of its partition is.
//!
//! A record counts as lost if even its last position is not after the first position of a record that was read.

use super::logs::{Logs, Position};
use crate::history::MessageId;
use crate::report::{Anomaly, Finding, Findings};

pub fn check(logs: &Logs<'_>, findings: &mut Findings<'_>) {
    let history = logs.history;
    let mut furthest: Vec<Option<(Position, MessageId)>> = vec![None; history.names()];
    let messages = || (0..history.messages() as u32).map(MessageId);
    for message in messages().filter(|message| logs.reader(*message).is_some()) {
        let furthest = &mut furthest[history.key_of(message).at()];
        *furthest = (*furthest).max(logs.first(message).map(|position| (position, message)));
    }
    for message in messages().filter(|message| logs.reader(*message).is_none()) {
        let key = history.key_of(message);
        let (Some(last), Some((bound, later))) = (logs.last(message), furthest[key.at()]) else { continue };
        let Some(writer) = history.writer(message) else { continue };
        if last > bound || !logs.must_have_committed(&history[writer]) {
            continue;
        }
        findings.add(Anomaly::LostWrite, Some(key), || {
            let what = format!("{} was never read, although {} was", logs.describe(message), history.value(later));
            let operations = [writer].into_iter().chain(logs.reader(later));
            Finding::new(what, operations.collect()).about([message, later])
        });
    }
}
