//! Why one operation of a cycle comes before the next, in words.

use super::graph::Node;
use crate::checks::logs::{Logs, Position};
use crate::history::{Entry, MessageId, OperationId};
use crate::report::Finding;

/// Describes a cycle of operations.
pub fn cycle(logs: &Logs<'_>, cycle: Vec<Node>) -> Finding {
    let operations: Vec<OperationId> = cycle.into_iter().map(OperationId).collect();
    let what = format!("each of {} operations comes before the next, and the last before the first", operations.len());
    let (mut reasons, mut records) = (Vec::new(), Vec::new());
    for (at, one) in operations.iter().enumerate() {
        let (next, name) = operations.get(at + 1).map_or((operations[0], "the first"), |next| (*next, "the next"));
        let (reason, about) = edge(logs, *one, next, name);
        reasons.push(reason);
        records.extend(about);
    }
    Finding::new(what, operations).about(records).because(reasons)
}

fn edge(logs: &Logs<'_>, one: OperationId, other: OperationId, name: &str) -> (String, Vec<MessageId>) {
    let history = logs.history;
    let describe = |record| logs.describe(record);
    if let Some(read) = history.reads_of(&history[other]).iter().find(|read| history.writer(read.message) == Some(one))
    {
        return (format!("it has sent {}, which {name} has read (wr)", describe(read.message)), vec![read.message]);
    }
    // A record of `one`, and the record of `other` that follows it.
    let neighbours = |(_, position): (&Entry, Option<Position>)| {
        let (record, next) = (logs.at(position?), logs.after(position?)?);
        (history.writer(next) == Some(other)).then_some((record, next))
    };
    if let Some((record, next)) = logs.sends_of(&history[one]).find_map(neighbours) {
        let what = format!("it has sent {}, and {name} {} after it (ww)", describe(record), history.value(next));
        return (what, vec![record, next]);
    }
    if history[one].ended() < history[other].invoked {
        return (format!("it has ended before {name} began (time)"), vec![]);
    }
    match logs.reads_of(&history[one]).filter_map(neighbours).last() {
        Some((record, next)) => {
            let next_value = history.value(next);
            let what =
                format!("it has read up to {}, and {name} has sent {next_value} after it (rw)", describe(record));
            (what, vec![record, next])
        }
        // A record that appears at several offsets.
        None => (format!("one of its records precedes one of {name}"), vec![]),
    }
}
