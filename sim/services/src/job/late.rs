//! A producer that pauses, and the rule for the records that this makes late: the output and the dead letters together
//! equal the batch evaluation. In SQL, each letter is a record of a source.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_serdes::Data;
use highwater_sim::rng::Stream;
use highwater_streams_engine::{Partial, RawRecord};
use highwater_streams_sim::internal::{Burst, InputRecord, Outcome};

use super::batch::Event;
use super::{By, Job, JoinKind, Query, batch, counts, evaluate, events};

/// The partition whose producer pauses, and then sends what it has buffered, in order.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pause {
    pub topic: &'static str,
    pub partition: i32,
}

/// What a dead letter has of its records: one number, or a partial aggregate.
#[derive(Debug)]
struct Letter {
    count: usize,
    sum: i64,
    /// The lowest and the highest timestamp of a partial aggregate.
    times: Option<(i64, i64)>,
    /// The group of a partial aggregate. Records of two groups can have the same sum and timestamps.
    group: Option<String>,
}

impl Pause {
    /// Moves the partition's records of some bursts behind the last of those, which may be the closing one. Returns
    /// the number of bursts from there on.
    pub fn apply(self, bursts: &mut Vec<Burst>, rng: &mut Stream) -> usize {
        let start = rng.index(bursts.len() / 2);
        let end = if rng.chance(400) { bursts.len() } else { start + 1 + rng.index(bursts.len() - start) };

        let mut buffered = Vec::new();
        for burst in &mut bursts[start..end] {
            buffered.extend(burst.records.extract_if(.., |input| self.is_of(&input.topic, input.partition)));
        }
        bursts.insert(end, Burst { pause: Duration::from_millis(rng.between(1_000, 4_000)), records: buffered });
        bursts.len() - end
    }

    fn is_of(self, topic: &str, partition: i32) -> bool {
        topic == self.topic && partition == self.partition
    }
}

/// Checks the dead letters of late records, and takes those records out of the expected output.
pub(super) fn reconcile(
    job: &Job,
    inputs: &[InputRecord],
    letters: &[RawRecord],
    outcome: &mut Outcome,
) -> Result<(), String> {
    let late: Vec<_> = letters.iter().filter(|letter| header(letter, "records").is_some()).collect();
    if job.is_sql {
        for letter in &late {
            check_whole(letter, inputs)?;
        }
    }

    let events = events(inputs);
    let Some(pause) = job.oddities.pause else {
        let found = late.iter().filter_map(|letter| header(letter, "records")?.parse::<u64>().ok()).sum();
        let expected =
            if let Query::Windows { overlap, .. } = job.query { batch::late(job, &events, overlap) } else { 0 };
        return counts::compare("dead letters", found, expected).map_err(|problem| format!("{problem}: {late:?}"));
    };

    // No record of another partition is late.
    let paused: Vec<_> = events.iter().filter(|event| pause.is_of(event.topic, event.partition)).copied().collect();
    let mut numbers = BTreeSet::new();
    for raw in late {
        let letter = Letter::parse(raw).ok_or_else(|| format!("a dead letter is unreadable: {raw:?}"))?;
        let records = letter.records_among(&paused, job.by, &numbers);
        numbers.extend(records.ok_or_else(|| format!("{letter:?} is repeated, or not from the paused producer"))?);
    }

    let is_in_time = |event: &Event<'_>| number_of(event).is_none_or(|number| !numbers.contains(&number));
    outcome.expected = evaluate(inputs, |all| {
        let in_time: Vec<_> = all.iter().copied().filter(is_in_time).collect();
        batch::result(job, &in_time)
    });
    if let Query::Pairs(kind) = job.query {
        reconcile_pairs(job, kind, inputs, &numbers, outcome)?;
    }
    Ok(())
}

/// Checks that a letter names a record of a source, and has all of it.
fn check_whole(letter: &RawRecord, inputs: &[InputRecord]) -> Result<(), String> {
    let number = |name| header(letter, name)?.parse::<i64>().ok();
    let place = (header(letter, "topic"), number("partition"), number("offset"));
    let is_named =
        |input: &&InputRecord| place == (Some(&*input.topic), Some(input.partition.into()), Some(input.record.offset));
    let Some(InputRecord { record, .. }) = inputs.iter().find(is_named) else {
        return Err(format!("a dead letter names no record of a source: {letter:?}"));
    };

    let is_whole = letter.key == record.key
        && letter.value == record.value
        && letter.headers.starts_with(&record.headers)
        && number("timestamp") == Some(record.timestamp);
    if is_whole { Ok(()) } else { Err(format!("the dead letter of {record:?} is {letter:?}")) }
}

/// A late record is still joined with the partners that are left, and these then do not count as unmatched.
fn reconcile_pairs(
    job: &Job,
    kind: JoinKind,
    inputs: &[InputRecord],
    late: &BTreeSet<i64>,
    outcome: &mut Outcome,
) -> Result<(), String> {
    let has_late_side = |row: &mut RawRecord| sides(row).iter().any(|number| late.contains(number));
    let late_rows: Vec<_> = outcome.found.extract_if(.., has_late_side).collect();

    let mut right = evaluate(inputs, |events| batch::result(job, events));
    right.retain(|row| sides(row).len() == 2);
    let mut partners = BTreeSet::new();
    for row in &late_rows {
        let place = right.iter().position(|other| other.key == row.key && other.value == row.value);
        right.swap_remove(place.ok_or_else(|| format!("{row:?} is repeated, or no result of the {kind:?} join"))?);
        partners.extend(sides(row));
    }

    // Such a partner has been emitted as unmatched if its window had closed by then.
    let found = &outcome.found;
    outcome.expected.retain(|row| {
        let is_rescued = matches!(sides(row)[..], [only] if partners.contains(&only));
        !is_rescued || found.iter().any(|other| other.value == row.value)
    });
    Ok(())
}

impl Letter {
    fn parse(letter: &RawRecord) -> Option<Self> {
        let value = letter.value.as_deref()?;
        let topic = header(letter, "topic")?;
        let single = |number| Self { count: 1, sum: number, times: None, group: None };
        if !topic.ends_with("-repartition") {
            return number_in(str::from_utf8(value).ok()?).map(single);
        }

        // The letters of Streams have the bytes of the repartition.
        if topic.ends_with("-partials-repartition") {
            let partial = Partial::<(i64, i64)>::decode(value).ok()?;
            let (count, sum) = partial.aggregate?;
            let group = str::from_utf8(letter.key.as_deref()?).ok()?.to_owned();
            Some(Self { count: count as usize, sum, times: Some((partial.first, partial.last)), group: Some(group) })
        } else {
            i64::decode(value).ok().map(single)
        }
    }

    /// The numbers of its records. Those of a partial aggregate follow one another among the records of their key.
    fn records_among(&self, events: &[Event<'_>], by: By, taken: &BTreeSet<i64>) -> Option<Vec<i64>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for event in events {
            let Some(number) = number_of(event).filter(|number| !taken.contains(number)) else { continue };
            if self.times.is_none_or(|(first, last)| (first..=last).contains(&event.time)) {
                let key = if by == By::Key { event.key } else { event.value?.split(',').next()? };
                groups.entry(key).or_default().push((number, event.time));
            }
        }
        groups.retain(|key, _| self.group.as_deref().is_none_or(|group| group == *key));

        let is_match = |run: &&[(i64, i64)]| {
            let times = run.iter().map(|(_, time)| *time);
            let bounds = times.clone().min().zip(times.max());
            run.iter().map(|(number, _)| number).sum::<i64>() == self.sum
                && (self.times.is_none() || self.times == bounds)
        };
        let run = groups.values().flat_map(|group| group.windows(self.count)).find(is_match)?;
        Some(run.iter().map(|(number, _)| *number).collect())
    }
}

fn header<'a>(letter: &'a RawRecord, name: &str) -> Option<&'a str> {
    let (_, value) = letter.headers.iter().find(|(key, _)| key.strip_prefix("__streams.errors.") == Some(name))?;
    str::from_utf8(value.as_deref()?).ok()
}

fn number_of(event: &Event<'_>) -> Option<i64> {
    number_in(event.value?)
}

fn number_in(value: &str) -> Option<i64> {
    value.split_once(',')?.1.parse().ok()
}

/// The numbers of the one or two records in a result of a join.
fn sides(row: &RawRecord) -> Vec<i64> {
    let text = str::from_utf8(row.value.as_deref().unwrap_or_default()).unwrap_or_default();
    text.split(',').filter_map(|side| side.parse().ok()).collect()
}
