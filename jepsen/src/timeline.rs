//! Adds the operations of a history, and its first anomaly, to a timeline.

use std::collections::{BTreeMap, BTreeSet};

pub use highwater_timeline::*;

use crate::history::{self, Detail, History, NEVER, Operation};
use crate::report::{Example, Report, Tally};

/// How long an event takes where a history does not say when anything was.
const EVENT_NS: i64 = 1_000_000;

/// Adds the client operations of a history, and the first anomaly of its report.
///
/// The run began at `began`, by the clock of the history. `client_of` maps a process to its client, since some
/// clients take a new process name after a failure.
pub fn add_history(
    timeline: &mut Timeline,
    (history, report): (&History, &Report),
    began: i64,
    client_of: impl Fn(&str) -> &str,
) {
    let wrong = report.anomalies.first().and_then(|tally| Some((tally, tally.examples.first()?)));
    let proof: BTreeSet<u32> = wrong
        .iter()
        .flat_map(|(_, example)| &example.operations)
        .flat_map(|operation| operation.lines.first().copied())
        .collect();

    let mut lanes = BTreeMap::new();
    let mut ends_at = 0;
    let mut concerned = BTreeSet::new();
    let mut subjects = BTreeSet::new();
    for (id, operation) in history.operations() {
        if operation.completed == NEVER && is_read_only(operation) {
            continue;
        }
        let name = client_of(history.process(operation.process));
        let lane =
            *lanes.entry(name).or_insert_with(|| timeline.add_lane(Lane { name: name.to_owned(), of: Who::Client }));
        let mut event = event_of(history, operation, lane, began);
        event.text = history.describe(id, &[]).what;
        if proof.contains(&operation.invoked) {
            ends_at = ends_at.max(event.until.unwrap_or(event.at));
            concerned.insert(lane);
            subjects.extend(event.subjects.iter().cloned());
            timeline.add_evidence(event);
        } else {
            timeline.add(event);
        }
    }

    if let Some((tally, example)) = wrong {
        timeline.violated(Violation {
            lanes: concerned.into_iter().collect(),
            subjects: subjects.into_iter().collect(),
            ..violation_of(ends_at, tally, example)
        });
    }
}

fn event_of(history: &History, operation: &Operation, lane: LaneId, began: i64) -> Event {
    let (invoked, completed) = match history.has_times() {
        true => (operation.invoked_at(), operation.completed_at()),
        false => (i64::from(operation.invoked) * EVENT_NS, i64::from(operation.completed) * EVENT_NS),
    };
    let since = |time: i64| u64::try_from(time.saturating_sub(began)).unwrap_or(0);
    let result = match operation.outcome {
        history::Outcome::Ok => Outcome::Ok,
        history::Outcome::Fail => Outcome::Failed,
        history::Outcome::Info => Outcome::Unclear,
    };
    let at = since(invoked);
    // An operation without a response has no known duration.
    let until = if operation.completed == NEVER { at } else { since(completed).max(at) };
    let event = Event::lasting_from(at, lane, Kind::Operation, "");
    let subjects = history.partitions_of(operation).into_iter().map(str::to_owned).collect();
    Event { until: Some(until), result: Some(result), subjects, ..event }
}

/// Whether an operation only reads, and so has no effect without a response.
fn is_read_only(operation: &Operation) -> bool {
    match operation.detail {
        Detail::Messages { sends, .. } => sends.is_empty(),
        Detail::FetchOffsets(_) => true,
        _ => false,
    }
}

fn violation_of(at: u64, tally: &Tally, example: &Example) -> Violation {
    let operations: Vec<String> = example.operations.iter().map(ToString::to_string).collect();
    Violation {
        at,
        property: tally.anomaly.name().to_owned(),
        meaning: tally.anomaly.meaning().to_owned(),
        witness: example.what.clone(),
        details: operations.join("\n"),
        lanes: Vec::new(),
        subjects: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_of_a_history_opens_at_its_first_anomaly() {
        let history = r#"
        {"process":"writer 1.0","type":"invoke","f":"send","value":[["send","a",1]],"time":1000}
        {"process":"writer 1.0","type":"ok","f":"send","value":[["send","a",[0,1]]],"time":1010}
        {"process":"writer 1.1","type":"invoke","f":"send","value":[["send","b",7]],"time":1015}
        {"process":"reader","type":"invoke","f":"poll","value":[["poll"]],"time":1020}
        {"process":"reader","type":"ok","f":"poll","value":[["poll",{"a":[[0,2]]}]],"time":1030}
        {"process":"reader","type":"invoke","f":"poll","value":[["poll"]],"time":1040}
    "#;
        let history = crate::format::read(history.as_bytes()).unwrap();
        let report = crate::check(&history, crate::Options::default());
        let mut timeline = Timeline::new("a run");
        add_history(&mut timeline, (&history, &report), 1000, |process| {
            process.trim_end_matches(".0").trim_end_matches(".1")
        });
        let mut page = Vec::new();
        timeline.write_html(&mut page).unwrap();
        let page = String::from_utf8(page).unwrap();
        for expected in [
            r#""lanes":[["writer 1","client"],["reader","client"]]"#,
            // The poll without a response is omitted.
            r#""at":[0,15,5],"lasting":[10,0,10],"lane":[0,0,1]"#,
            r#""result":[1,3,1]"#,
            r#""violation":{"at":30,"property":"inconsistent-offsets""#,
        ] {
            assert!(page.contains(expected), "{expected}: {page}");
        }
    }
}
