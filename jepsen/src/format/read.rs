//! Reads a history from a file.

use std::borrow::Cow;
use std::io::{BufRead, Read};

use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use highwater_text::without_bom;
use serde::Deserialize;
use thiserror::Error;

use super::line::{Allowance, Kind, Line, without_place};
use super::value::Named;
use crate::history::{EVENTS_MAX, History, HistoryError, OperationId, Outcome, ProcessId};
use crate::report::Anomaly;

/// How long a line may be.
const LINE_BYTES_MAX: u64 = 64 << 20;

/// The process that injects faults. Its events are ignored, since only what clients observed is checked.
const NEMESIS: &str = "nemesis";

/// Why a file is not a valid history.
#[derive(Debug, Error)]
pub enum Unreadable {
    /// A line is not what it should be.
    #[error("line {line}: {problem}")]
    Line {
        /// Its number, from 1 on.
        line: u32,
        /// What is wrong with it.
        problem: String,
    },
    /// The file cannot be read.
    #[error(transparent)]
    File(#[from] std::io::Error),
}

/// Reads a history, whatever its line ends, and with or without a byte order mark.
pub fn read(from: impl BufRead) -> Result<History, Unreadable> {
    let mut reader = Reader::default();
    each_line(from, |line, text| reader.line(line, text))?;
    Ok(reader.history)
}

/// Merges several histories in the order of their times, which must come from one clock. Their process names must be
/// distinct.
///
/// An error in an event is reported with the event's position in the merged order.
pub fn join(all: impl IntoIterator<Item = impl BufRead>) -> Result<History, Unreadable> {
    let mut events = Vec::new();
    for from in all {
        each_line(from, |_, text| {
            events.push((time_of(text)?, text.to_owned()));
            Ok(())
        })?;
    }
    events.sort_by_key(|(time, _)| *time);
    let mut reader = Reader::default();
    for (line, (_, text)) in (1..).zip(&events) {
        reader.line(line, text).map_err(|problem| Unreadable::Line { line, problem })?;
    }
    Ok(reader.history)
}

/// The time of an event. `allow` lines have none and come last.
fn time_of(text: &str) -> Result<i64, String> {
    #[derive(Deserialize)]
    struct When<'a> {
        #[serde(borrow)]
        f: Cow<'a, str>,
        time: Option<i64>,
    }
    let when: When<'_> = serde_json::from_str(text).map_err(|error| without_place(&error))?;
    match when.time {
        None if when.f == "allow" => Ok(i64::MAX),
        time => time.ok_or_else(|| "it has no `time`, by which histories are joined".to_owned()),
    }
}

/// Visits the non-empty lines, with their numbers.
fn each_line(mut from: impl BufRead, mut take: impl FnMut(u32, &str) -> Result<(), String>) -> Result<(), Unreadable> {
    let mut bytes = Vec::new();
    for line in 1..=EVENTS_MAX {
        bytes.clear();
        if (&mut from).take(LINE_BYTES_MAX).read_until(b'\n', &mut bytes)? == 0 {
            return Ok(());
        }
        let invalid = |problem| Unreadable::Line { line, problem };
        if bytes.len() as u64 == LINE_BYTES_MAX {
            return Err(invalid(format!("it is longer than {} MiB", LINE_BYTES_MAX >> 20)));
        }
        let text = without_bom(bytes.as_slice()).trim_ascii();
        if !text.is_empty() {
            let text = std::str::from_utf8(text).map_err(|_| invalid("it is not UTF-8".to_owned()))?;
            take(line, text).map_err(invalid)?;
        }
    }
    Err(Unreadable::Line { line: EVENTS_MAX, problem: HistoryError::TooLong.to_string() })
}

#[derive(Default)]
struct Reader {
    history: History,
    /// Operations that have not completed, by their process and number.
    open: HashMap<(ProcessId, Option<i64>), OperationId>,
}

impl Reader {
    fn line(&mut self, number: u32, text: &str) -> Result<(), String> {
        let line: Line<'_> = serde_json::from_str(text).map_err(|error| match error.classify() {
            serde_json::error::Category::Data => without_place(&error),
            _ => format!("not a JSON object: {} in column {}", without_place(&error), error.column()),
        })?;
        if line.f == "allow" {
            return self.allow(&line);
        }
        let Some(Named(name)) = &line.process else { return Err("it has no `process`".to_owned()) };
        if name == NEMESIS {
            return Ok(());
        }
        let process = self.history.number_process(name);
        self.history.skip_to(number);
        let outcome = match line.kind {
            None => return Err("it has no `type`: invoke, ok, fail or info".to_owned()),
            Some(Kind::Invoke) => return self.invoke(process, &line),
            Some(Kind::Ok) => Outcome::Ok,
            Some(Kind::Fail) => Outcome::Fail,
            Some(Kind::Info) => Outcome::Info,
        };
        let open = self.open.remove(&(process, line.op));
        let Some(operation) = open else {
            return Err(format!("process {name} has no open operation that this completes"));
        };
        let action = line.action()?;
        self.history.complete(operation, line.time, outcome, action.as_ref()).map_err(|error| error.to_string())
    }

    fn invoke(&mut self, process: ProcessId, line: &Line<'_>) -> Result<(), String> {
        let Some(action) = line.action()? else { return Err(format!("the {} has no `value`", line.f)) };
        match self.open.entry((process, line.op)) {
            Entry::Occupied(open) => {
                let (name, since) = (self.history.process(process), self.history[*open.get()].invoked);
                Err(format!(
                    "process {name} has not completed what it invoked in line {since}: concurrent operations need an `op`"
                ))
            }
            Entry::Vacant(place) => {
                let invoked = self.history.invoke_by(process, line.time, &action);
                place.insert(invoked.map_err(|error| error.to_string())?);
                Ok(())
            }
        }
    }

    fn allow(&mut self, line: &Line<'_>) -> Result<(), String> {
        let Some(allowance) = line.value::<Allowance<'_>>()? else { return Err("the allow has no `value`".to_owned()) };
        let anomaly: Anomaly = allowance.anomaly.parse()?;
        let Some(keys) = allowance.keys else {
            self.history.allow(anomaly, None, &allowance.because);
            return Ok(());
        };
        for key in keys {
            self.history.allow(anomaly, Some(&key.0), &allowance.because);
        }
        Ok(())
    }
}
