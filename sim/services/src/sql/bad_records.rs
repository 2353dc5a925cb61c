//! The records that a query cannot take, and the person who lets it continue.
//!
//! The rule: such a record is missing from a result only if a statement has named it, or if it is a dead letter, whole
//! and once. A count excuses nothing.

use std::collections::{BTreeMap, BTreeSet};

use highwater_sim::rng::{Concern, Stream};
use highwater_sql_cluster::{Node, application};
use highwater_sql_engine::{Catalog, ON_ERROR, PersistentQuery, dead_letter_topic};
use highwater_streams_engine::{Culprit, RawRecord};
use highwater_streams_sim::internal::{InputRecord, Scenario};

use super::latest::{Ends, RECENT};
use super::script::Statement;
use super::{SERVICE, evolution};
use crate::job::batch;

const STREAM: u64 = 64_001;

/// The topic, partition and offset of a record.
type Place = (String, i32, i64);

/// How the queries of a run get past their bad records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Handling {
    /// They stop. The operator skips so many records of each, one by one, and then asks for dead letters.
    Operator { skips: usize },
    /// The servers have `highwater.on.error=dead-letter`.
    DeadLetters,
    /// The servers have `highwater.on.error=skip`, since the administrator's changes move the records' offsets.
    Skip,
}

impl Handling {
    /// Also sets the servers' keys.
    pub fn draw(seed: u64, is_headless: bool, scenario: &mut Scenario) -> Self {
        let mut rng = Stream::new(seed, Concern::Client, STREAM);
        scenario.keys.remove("processing.exception.handler");

        let (handling, value) = if scenario.intervention.is_some() {
            (Self::Skip, "skip")
        } else if is_headless {
            (Self::DeadLetters, "dead-letter")
        } else {
            return Self::Operator { skips: rng.skewed(1, 9) as usize - 1 };
        };
        scenario.keys.insert(ON_ERROR.to_owned(), value.to_owned());
        handling
    }

    /// The statement that a server advises for one of its queries.
    pub fn advice(self, node: &Node) -> Option<Statement> {
        let Self::Operator { skips } = self else { return None };
        node.catalog()?.queries.values().find_map(|query| {
            let culprit = node.status(&query.id).culprit?;
            let culprit = if query.skipped_records.len() < skips { culprit } else { Culprit::Result };
            Some(Statement::way_on(query, culprit))
        })
    }

    /// Checks the rule. Returns the input of the job's query, without the records that have overflowed its sums.
    pub fn check(
        self,
        catalog: &Catalog,
        ends: &Ends,
        inputs: &[InputRecord],
        letters: &[InputRecord],
    ) -> Result<Vec<InputRecord>, String> {
        let mut taken = inputs.to_vec();
        if self == Self::Skip {
            return Ok(taken);
        }

        for query in catalog.queries.values() {
            let excused = excused(query, inputs, letters)?;
            let is_lost = |input: &&InputRecord| is_bad(query, ends, input) && !excused.contains(&place_of(input));
            if let Some(lost) = inputs.iter().find(is_lost) {
                return Err(format!("{} has passed {:?}, unasked and without a dead letter", query.id, place_of(lost)));
            }

            if query.sink == "RESULT" {
                taken.retain(|input| !(crate::job::is_large(input) && excused.contains(&place_of(input))));
            }
        }
        Ok(taken)
    }
}

/// The records that a query was told to skip, and those that it has kept as dead letters.
fn excused(
    query: &PersistentQuery,
    inputs: &[InputRecord],
    letters: &[InputRecord],
) -> Result<BTreeSet<Place>, String> {
    let by_place: BTreeMap<_, _> = inputs.iter().map(|input| (place_of(input), &input.record)).collect();
    let topic = dead_letter_topic(&application(SERVICE, &query.id));

    let mut places = BTreeSet::new();
    for letter in letters.iter().filter(|letter| letter.topic == topic).map(|letter| &letter.record) {
        // The others are results, which no single record has caused.
        let Some((place, original)) = origin_of(letter).and_then(|place| by_place.get_key_value(&place)) else {
            continue;
        };
        if letter.key != original.key || letter.value != original.value {
            return Err(format!("the dead letter of {place:?} is not the whole record: {letter:?}"));
        }
        if !places.insert(place.clone()) {
            return Err(format!("{} has two dead letters of {place:?}", query.id));
        }
    }

    places.extend(query.skipped_records.iter().map(|place| (place.topic.clone(), place.partition, place.offset)));
    Ok(places)
}

/// Whether a query reads a record, and has no result for it.
fn is_bad(query: &PersistentQuery, ends: &Ends, input: &InputRecord) -> bool {
    let is_read = query.sources.iter().any(|source| source.eq_ignore_ascii_case(&input.topic));
    if !is_read || query.sink.eq_ignore_ascii_case(RECENT) && !ends.is_after(input) {
        return false;
    }
    if input.topic == evolution::SALES {
        return !evolution::is_whole(&input.record);
    }

    let Some(value) = input.record.value.as_deref().and_then(|value| str::from_utf8(value).ok()) else { return false };
    match value.rsplit(',').next().and_then(|number| number.parse().ok()) {
        Some(number) => query.statement.contains("quotient") && batch::quotient(number).is_none(),
        None => true,
    }
}

fn place_of(input: &InputRecord) -> Place {
    (input.topic.clone(), input.partition, input.record.offset)
}

fn origin_of(letter: &RawRecord) -> Option<Place> {
    let header = |name: &str| {
        let (_, value) = letter.headers.iter().rfind(|(key, _)| key.strip_prefix("__streams.errors.") == Some(name))?;
        String::from_utf8(value.as_deref()?.to_vec()).ok()
    };
    Some((header("topic")?, header("partition")?.parse().ok()?, header("offset")?.parse().ok()?))
}
