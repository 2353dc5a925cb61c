//! The history of client operations, recorded for the black-box checkers of `jepsen`.
//!
//! * Nothing is recorded unless requested, and recording does not change the run.
//! * An indeterminate response is left out, so the operation stays open: it may have taken effect.
//! * A partition is a key, with the name that it has in the event log.

mod allowed;
mod groups;
mod readers;

use highwater_jepsen::History;
use highwater_jepsen::history::{Action, Messages, Name, OperationId, Outcome, Step, Value};

use self::groups::Questions;
use self::readers::Readers;
use crate::clock::SimTime;
use crate::oracle::Place;
use crate::records::RecordId;

/// The recorder of client operations for the black-box checkers.
#[derive(Debug, Default)]
pub struct Notes(Option<Box<Book>>);

/// A recorded operation; `None` if recording is off.
pub type Noted = Option<OperationId>;

#[derive(Debug, Default)]
struct Book {
    history: History,
    readers: Readers,
    questions: Questions,
}

impl Notes {
    /// An empty history, with recording on or off.
    pub fn new(are_wanted: bool) -> Self {
        Self(are_wanted.then(Box::default))
    }

    /// Records the start of an operation.
    pub fn asks<'a>(&mut self, now: SimTime, who: &str, what: impl FnOnce() -> Action<'a>) -> Noted {
        Some(self.0.as_mut()?.asks(now, who, &what()))
    }

    /// Records a successful completion and its result.
    pub fn is_done<'a>(&mut self, now: SimTime, noted: Noted, answer: impl FnOnce() -> Action<'a>) {
        if let Some((book, id)) = self.0.as_mut().zip(noted) {
            book.hears(now, id, Outcome::Ok, Some(&answer()));
        }
    }

    /// Records a definite failure.
    pub fn is_refused(&mut self, now: SimTime, noted: Noted) {
        self.ends(now, noted, Outcome::Fail);
    }

    /// Records a completion without a result.
    fn ends(&mut self, now: SimTime, noted: Noted, outcome: Outcome) {
        if let Some((book, id)) = self.0.as_mut().zip(noted) {
            book.hears(now, id, outcome, None);
        }
    }

    /// Records a new batch. `keeps_order` names what guarantees the order of the writer's batches, if anything does.
    pub fn sends(
        &mut self,
        now: SimTime,
        (who, keeps_order): (&str, Option<(i64, i16)>),
        place: Place,
        ids: &[RecordId],
    ) -> Noted {
        let book = self.0.as_mut()?;
        let process = match keeps_order {
            Some((id, epoch)) => format!("{who} as {id}/{epoch}"),
            None => format!("{who} with {}", ids[0]),
        };
        Some(book.asks(now, &process, &records(place, ids, None)))
    }

    /// Records the acknowledgement of a batch at this offset.
    pub fn are_sent(&mut self, now: SimTime, noted: Noted, place: Place, ids: &[RecordId], base_offset: i64) {
        self.is_done(now, noted, || records(place, ids, Some(base_offset)));
    }

    /// Takes the recorded history.
    pub fn take(&mut self) -> Option<History> {
        self.0.take().map(|book| book.history)
    }
}

impl Book {
    fn asks(&mut self, now: SimTime, who: &str, what: &Action<'_>) -> OperationId {
        self.history.invoke(who, Some(now.0 as i64), what).expect("clients send each record once")
    }

    fn hears(&mut self, now: SimTime, id: OperationId, outcome: Outcome, answer: Option<&Action<'_>>) {
        let completed = self.history.complete(id, Some(now.0 as i64), outcome, answer);
        completed.expect("every request gets at most one response");
    }
}

fn records(place: Place, ids: &[RecordId], base_offset: Option<i64>) -> Action<'static> {
    let send = |(id, at): (&RecordId, i64)| {
        let offset = base_offset.filter(|offset| *offset >= 0).map(|offset| offset + at);
        Step::Send { key: key(place), value: value(*id), offset }
    };
    Action::Messages(Messages { steps: ids.iter().zip(0..).map(send).collect(), ..Messages::default() })
}

fn key(place: Place) -> Name<'static> {
    place.to_string().into()
}

fn value(id: RecordId) -> Value<'static> {
    Value::Text(format!("{}.{}", id.writer, id.number).into())
}
