//! The right results of `sql-operators`, by sorting whole groups. A key of several columns has commas between them.

use std::collections::BTreeMap;

use super::{Aggregate, Event, Fact, Row, field, final_windows, last_time, pairs, stream, table, window_rows, windows};
use crate::job::{By, Job, JoinKind, Operator};

pub(super) fn result(job: &Job, operator: Operator, events: &[Event<'_>]) -> Vec<Row> {
    let facts = sorted(stream(events, "a", job.by));
    let others = sorted(stream(events, "b", job.by));
    match operator {
        Operator::Union => window_rows(final_windows(job, &sorted([facts, others].concat()), 1)),
        Operator::SelfJoin => pairs(job, JoinKind::Inner, &facts, &facts),
        Operator::FirstRow => over(job, events, first_row),
        Operator::Rows => over(job, events, rows_frame),
        Operator::Range => over(job, events, range_frame),
        Operator::LastRow => facts.iter().map(|fact| fact.row(fact.number.to_string())).collect(),
        Operator::TopOfStream => {
            top(3, facts.iter().map(|fact| (fact.key.to_owned(), (-score(fact), fact.number, fact.number))))
        }
        Operator::TopOfTable => {
            top(2, table(events, "t").values().map(|row| (parity(row), (-score(row), row.key, row.number))))
        }
        Operator::TopOfWindows => {
            let totals = tumbling(job, &facts).into_iter();
            top(2, totals.map(|((key, start), total)| (start.to_string(), (-total.count, key, total.sum))))
        }
        Operator::Extremes => extremes(events),
        Operator::JoinOfWindows => join_of_windows(job, &facts, &others),
        Operator::AggregateOfWindows => aggregate_of_windows(job, &facts),
    }
}

/// `value` gets a sorted partition and an index. The records that time has not passed are still pending.
fn over(job: &Job, events: &[Event<'_>], value: fn(&Job, &[Fact<'_>], usize) -> Option<String>) -> Vec<Row> {
    let facts = sorted(stream(events, "a", By::Key));
    let watermark = last_time(&facts) - job.grace_ms;

    let mut rows = Vec::new();
    for partition in grouped(facts.iter().map(|fact| (fact.keyed(job.by).key.to_owned(), *fact))).values() {
        for (index, fact) in partition.iter().enumerate().filter(|(_, fact)| fact.time < watermark) {
            rows.extend(value(job, partition, index).map(|value| fact.row(value)));
        }
    }
    rows
}

fn first_row(job: &Job, partition: &[Fact<'_>], index: usize) -> Option<String> {
    let is_first = index == 0 || partition[index].time - partition[index - 1].time > job.size_ms;
    is_first.then(|| partition[index].number.to_string())
}

fn rows_frame(_: &Job, partition: &[Fact<'_>], index: usize) -> Option<String> {
    let earlier = index.checked_sub(2).map(|earlier| partition[earlier].number);
    let sum: i64 = partition[index.saturating_sub(3)..=index].iter().map(|fact| fact.number).sum();
    Some(format!("{sum},{}", field(earlier)))
}

fn range_frame(job: &Job, partition: &[Fact<'_>], index: usize) -> Option<String> {
    let times = partition[index].time - job.size_ms..=partition[index].time;
    let scores: Vec<_> = partition.iter().filter(|fact| times.contains(&fact.time)).map(score).collect();
    Some(format!("{},{}", scores.len(), scores.iter().max()?))
}

/// A candidate is its partition, two things to sort by, and its value.
fn top<T: Ord>(limit: usize, candidates: impl Iterator<Item = (String, (i64, T, i64))>) -> Vec<Row> {
    let mut rows = Vec::new();
    for (partition, mut members) in grouped(candidates) {
        members.sort();
        for ((.., value), place) in members.iter().zip(1..=limit) {
            rows.push(table_row(format!("{partition},{place}"), value.to_string()));
        }
    }
    rows
}

fn extremes(events: &[Event<'_>]) -> Vec<Row> {
    let mut rows = Vec::new();
    for (key, members) in grouped(table(events, "t").into_values().map(|row| (parity(&row), row))) {
        let least = field(members.iter().map(|row| row.number).min());
        let highest = field(members.iter().map(score).max());
        rows.push(table_row(key, format!("{least},{highest}")));
    }
    rows
}

fn join_of_windows(job: &Job, lefts: &[Fact<'_>], rights: &[Fact<'_>]) -> Vec<Row> {
    let rights = tumbling(job, rights);
    let mut rows = Vec::new();
    for ((key, start), left) in tumbling(job, lefts) {
        // An empty key is NULL, which equals nothing.
        if let Some(right) = rights.get(&(key, start)).filter(|_| !key.is_empty()) {
            rows.push(table_row(format!("{key},{start}"), format!("{},{}", left.sum, right.sum)));
        }
    }
    rows
}

fn aggregate_of_windows(job: &Job, facts: &[Fact<'_>]) -> Vec<Row> {
    let mut rows = Vec::new();
    for (key, sums) in grouped(tumbling(job, facts).into_iter().map(|((key, _), total)| (key.to_owned(), total.sum))) {
        rows.push(table_row(key, format!("{},{}", sums.len(), field(sums.iter().copied().min()))));
    }
    rows
}

fn tumbling<'a>(job: &Job, facts: &[Fact<'a>]) -> BTreeMap<(&'a str, i64), Aggregate> {
    let mut last = BTreeMap::new();
    last.extend(windows(facts, job.size_ms, 1, job.grace_ms));
    last
}

fn grouped<T>(members: impl Iterator<Item = (String, T)>) -> BTreeMap<String, Vec<T>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (key, member) in members {
        groups.entry(key).or_default().push(member);
    }
    groups
}

fn sorted(mut facts: Vec<Fact<'_>>) -> Vec<Fact<'_>> {
    facts.sort_by_key(|fact| (fact.time, fact.number));
    facts
}

fn score(fact: &Fact<'_>) -> i64 {
    fact.number % 7
}

fn parity(fact: &Fact<'_>) -> String {
    (fact.number % 2).to_string()
}

/// The times of a table's rows are not compared.
fn table_row(key: String, value: String) -> Row {
    Row { key: key.into(), value, time: 0 }
}
