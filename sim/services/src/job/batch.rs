//! The right result of each query, by loops over its whole input.
//!
//! It uses only the standard library, also to read values and to write keys, so it shares no mistake with the engines.

mod operators;

use std::collections::BTreeMap;

use super::{By, Job, JoinKind, Query};

/// A later timestamp is from a clock that is ahead of the brokers', and moves no time.
const PRESENT_MS: i64 = 1_000_000;

/// The key of the group NULL in SQL's format KAFKA.
const NULL_KEY: &[u8] = b"\xffNULL";

/// An input record. Those of one partition are in the order of its log.
#[derive(Clone, Copy)]
pub(crate) struct Event<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub time: i64,
    pub key: &'a str,
    pub value: Option<&'a str>,
}

/// An output record.
pub(crate) struct Row {
    pub key: Vec<u8>,
    pub value: String,
    pub time: i64,
}

/// An event with a readable value.
#[derive(Clone, Copy)]
struct Fact<'a> {
    partition: i32,
    time: i64,
    key: &'a str,
    reference: &'a str,
    number: i64,
}

#[derive(Clone, Copy, Default)]
struct Aggregate {
    count: i64,
    sum: i64,
    /// The time of its latest record.
    time: i64,
}

/// A key, the start of one of its windows, and the aggregate.
type WindowUpdate<'a> = ((&'a str, i64), Aggregate);

pub(crate) fn result(job: &Job, events: &[Event<'_>]) -> Vec<Row> {
    let mut rows = rows_of_query(job, events);

    // The keys of `sql-operators` are delimited, where NULL is an empty field.
    if job.oddities.has_null_group && !matches!(job.query, Query::Sql(_)) {
        for row in rows.iter_mut().filter(|row| !row.key.starts_with(b"k")) {
            row.key = [NULL_KEY, &row.key].concat();
        }
    }
    rows
}

fn rows_of_query(job: &Job, events: &[Event<'_>]) -> Vec<Row> {
    let facts = stream(events, "a", job.by);
    match job.query {
        Query::Totals => running_totals(&facts),
        Query::Windows { overlap, is_final: false } => window_rows(windows(&facts, job.size_ms, overlap, job.grace_ms)),
        Query::Windows { overlap, is_final: true } => window_rows(final_windows(job, &facts, overlap)),
        Query::Punctuated => window_rows(final_windows(job, &facts, 1)),
        Query::Sessions { is_final } => sessions(job, &facts, is_final),
        Query::Pairs(kind) => pairs(job, kind, &facts, &stream(events, "b", job.by)),
        Query::Lookup => facts.iter().map(|fact| joined(Some(fact), version(events, fact).as_ref())).collect(),
        Query::Chain => {
            let regrouped: Vec<_> = facts.iter().map(|fact| Fact { key: owner(events, fact), ..*fact }).collect();
            window_rows(final_windows(job, &regrouped, 1))
        }
        Query::Tables(kind) => table_join(events, kind, By::Key),
        Query::ForeignKey(kind) => table_join(events, kind, By::Reference),
        Query::Regrouped => {
            let rows: Vec<_> = table(events, "t").values().map(|row| row.keyed(By::Reference)).collect();
            running_totals(&rows)
        }
        Query::Rollup => rollup(job, &facts),
        Query::Sql(operator) => operators::result(job, operator, events),
    }
}

/// What the first query of a chain writes: `OWNER,NUMBER`.
pub(crate) fn owners(job: &Job, events: &[Event<'_>]) -> Vec<Row> {
    stream(events, "a", job.by)
        .iter()
        .map(|fact| fact.row(format!("{},{}", owner(events, fact), fact.number)))
        .collect()
}

/// `NUMBER,QUOTIENT` for each record of `a` that has one.
pub(crate) fn quotients(events: &[Event<'_>]) -> Vec<Row> {
    let row = |fact: &Fact<'_>| Some(fact.row(format!("{},{}", fact.number, quotient(fact.number)?)));
    stream(events, "a", By::Key).iter().filter_map(row).collect()
}

/// `None` for a division by zero.
pub(crate) fn quotient(number: i64) -> Option<i64> {
    100_i64.checked_div(number % 9)
}

/// The number of records with a value that cannot be read.
pub(crate) fn unreadable(events: &[Event<'_>]) -> usize {
    events.iter().filter(|event| event.value.is_some() && Fact::parse(event).is_none()).count()
}

/// The number of records that miss their earliest window.
pub(crate) fn late(job: &Job, events: &[Event<'_>], overlap: i64) -> usize {
    // That window ends with a tumbling one of the size of the advance.
    let facts = stream(events, "a", job.by);
    facts.len() - windows(&facts, job.size_ms / overlap, 1, job.grace_ms).len()
}

impl<'a> Fact<'a> {
    fn parse(event: &Event<'a>) -> Option<Self> {
        let (reference, number) = event.value?.split_once(',')?;
        let number = number.parse().ok()?;
        Some(Self { partition: event.partition, time: event.time, key: event.key, reference, number })
    }

    fn keyed(self, by: By) -> Self {
        match by {
            By::Key => self,
            By::Reference => Self { key: self.reference, ..self },
        }
    }

    fn row(&self, value: String) -> Row {
        Row { key: self.key.into(), value, time: self.time }
    }
}

impl Aggregate {
    fn add(&mut self, fact: &Fact<'_>) -> Self {
        self.count += 1;
        // No engine yields a saturated sum, so a record that should have failed shows as a difference.
        self.sum = self.sum.saturating_add(fact.number);
        self.time = self.time.max(fact.time);
        *self
    }

    fn fails(self, job: &Job) -> bool {
        job.has_failing_results && self.sum % 5 == 0
    }

    fn row(self, key: &str, bounds: &[i64]) -> Row {
        let key = key.bytes().chain(bounds.iter().flat_map(|bound| bound.to_be_bytes())).collect();
        Row { key, value: format!("{},{}", self.count, self.sum), time: self.time }
    }
}

fn stream<'a>(events: &[Event<'a>], topic: &str, by: By) -> Vec<Fact<'a>> {
    events.iter().filter(|event| event.topic == topic).filter_map(Fact::parse).map(|fact| fact.keyed(by)).collect()
}

fn table<'a>(events: &[Event<'a>], topic: &str) -> BTreeMap<&'a str, Fact<'a>> {
    let mut rows = BTreeMap::new();
    for event in events.iter().filter(|event| event.topic == topic) {
        match Fact::parse(event) {
            Some(row) => rows.insert(event.key, row),
            None => rows.remove(event.key),
        };
    }
    rows
}

/// The row of `t` that has the key of a record, at its time.
fn version<'a>(events: &[Event<'a>], fact: &Fact<'_>) -> Option<Fact<'a>> {
    Fact::parse(events.iter().rfind(|event| event.topic == "t" && event.key == fact.key && event.time <= fact.time)?)
}

fn owner<'a>(events: &[Event<'a>], fact: &Fact<'_>) -> &'a str {
    version(events, fact).map_or("nobody", |row| row.reference)
}

fn last_time(facts: &[Fact<'_>]) -> i64 {
    facts.iter().map(|fact| fact.time).filter(|time| *time <= PRESENT_MS).max().unwrap_or(0)
}

fn running_totals(facts: &[Fact<'_>]) -> Vec<Row> {
    let mut totals = BTreeMap::<_, Aggregate>::new();
    facts.iter().map(|fact| totals.entry(fact.key).or_default().add(fact).row(fact.key, &[])).collect()
}

/// Every update. A record misses only the windows that earlier records of its own source partition have closed.
fn windows<'a>(facts: &[Fact<'a>], size: i64, overlap: i64, grace: i64) -> Vec<WindowUpdate<'a>> {
    let advance = size / overlap;
    let mut partition_times = BTreeMap::new();
    let mut aggregates = BTreeMap::<_, Aggregate>::new();
    let mut updates = Vec::new();

    for fact in facts {
        let time = partition_times.entry(fact.partition).or_insert(0);
        *time = last_time(&[*fact]).max(*time);
        for back in 0..overlap {
            let start = (fact.time / advance - back) * advance;
            if *time < start + size + grace {
                updates.push(((fact.key, start), aggregates.entry((fact.key, start)).or_default().add(fact)));
            }
        }
    }
    updates
}

fn final_windows<'a>(job: &Job, facts: &[Fact<'a>], overlap: i64) -> Vec<WindowUpdate<'a>> {
    let mut last = BTreeMap::new();
    last.extend(windows(facts, job.size_ms, overlap, job.grace_ms));

    let time = last_time(facts);
    last.retain(|(_, start), aggregate| start + job.size_ms + job.grace_ms <= time && !aggregate.fails(job));
    last.into_iter().collect()
}

fn window_rows(updates: Vec<WindowUpdate<'_>>) -> Vec<Row> {
    updates.into_iter().map(|((key, start), aggregate)| aggregate.row(key, &[start])).collect()
}

fn rollup(job: &Job, facts: &[Fact<'_>]) -> Vec<Row> {
    let mut sums = Vec::new();
    for (_, aggregate) in final_windows(job, facts, 1) {
        sums.push(Fact { partition: 0, time: aggregate.time, key: "all", reference: "", number: aggregate.sum });
    }
    sums.sort_by_key(|fact| fact.time);
    window_rows(windows(&sums, 2 * job.size_ms, 1, 0))
}

fn sessions(job: &Job, facts: &[Fact<'_>], is_final: bool) -> Vec<Row> {
    let mut sorted = facts.to_vec();
    sorted.sort_by_key(|fact| (fact.key, fact.time));

    let mut rows = Vec::new();
    for session in sorted.chunk_by(|one, next| one.key == next.key && next.time - one.time <= job.size_ms) {
        let aggregate = session.iter().fold(Aggregate::default(), |mut aggregate, fact| aggregate.add(fact));
        let is_closed = aggregate.time + job.size_ms + job.grace_ms < last_time(facts);
        if !is_final || is_closed && !aggregate.fails(job) {
            rows.push(aggregate.row(session[0].key, &[aggregate.time, session[0].time]));
        }
    }
    rows
}

fn pairs(job: &Job, kind: JoinKind, lefts: &[Fact<'_>], rights: &[Fact<'_>]) -> Vec<Row> {
    let time = last_time(lefts).max(last_time(rights));
    let are_partners =
        |one: &Fact<'_>, other: &Fact<'_>| one.key == other.key && (one.time - other.time).abs() <= job.size_ms;
    let stays_alone = |fact: &Fact<'_>, others: &[Fact<'_>]| {
        fact.time + job.size_ms + job.grace_ms < time && !others.iter().any(|other| are_partners(fact, other))
    };

    let mut rows = Vec::new();
    for left in lefts {
        for right in rights.iter().filter(|right| are_partners(left, right)) {
            rows.push(joined(Some(left), Some(right)));
        }
        if kind != JoinKind::Inner && stays_alone(left, rights) {
            rows.push(joined(Some(left), None));
        }
    }
    for right in rights.iter().filter(|right| kind == JoinKind::Full && stays_alone(right, lefts)) {
        rows.push(joined(None, Some(right)));
    }
    rows
}

fn table_join(events: &[Event<'_>], kind: JoinKind, by: By) -> Vec<Row> {
    let lefts = table(events, "t");
    let rights = table(events, "u");

    let mut rows = Vec::new();
    for left in lefts.values() {
        let right = rights.get(left.keyed(by).key);
        if right.is_some() || kind != JoinKind::Inner {
            rows.push(joined(Some(left), right));
        }
    }
    for right in rights.values().filter(|right| kind == JoinKind::Full && !lefts.contains_key(right.key)) {
        rows.push(joined(None, Some(right)));
    }
    rows
}

fn joined(left: Option<&Fact<'_>>, right: Option<&Fact<'_>>) -> Row {
    let first = left.or(right).expect("a result has at least one side");
    let numbers = [left, right].map(|side| field(side.map(|fact| fact.number)));
    Row { time: first.time.max(right.map_or(0, |fact| fact.time)), ..first.row(numbers.join(",")) }
}

fn field(number: Option<i64>) -> String {
    number.map(|number| number.to_string()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use highwater_sim::rng::{Concern, Stream};

    use super::*;
    use crate::Service;

    /// An event is its topic, partition, time and value. All have the key `k`, and windows have 10 ms.
    #[track_caller]
    fn check(query: Query, events: &[(&str, i32, i64, &str)], expected: &[&str]) {
        let drawn = Job::draw(Service::Sql, &mut Stream::new(0, Concern::Client, 0));
        let job = Job { query, by: By::Key, size_ms: 10, grace_ms: 0, ..drawn };
        let event = |&(topic, partition, time, value)| Event { topic, partition, time, key: "k", value: Some(value) };
        let rows = result(&job, &events.iter().map(event).collect::<Vec<_>>());
        assert_eq!(rows.iter().map(|row| row.value.as_str()).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn only_its_own_partition_makes_a_record_late() {
        let events = [("a", 0, 10, ",1"), ("a", 0, 20, ",2"), ("a", 0, 19, ",4"), ("a", 1, 19, ",8")];
        check(Query::Windows { overlap: 1, is_final: true }, &events, &["2,9"]);
    }

    #[test]
    fn a_distance_of_exactly_the_gap_continues_a_session() {
        let events = [("a", 0, 10, ",1"), ("a", 0, 20, ",2"), ("a", 0, 31, ",4")];
        check(Query::Sessions { is_final: false }, &events, &["2,3", "1,4"]);
        check(Query::Sessions { is_final: true }, &events, &["2,3"]);
    }

    #[test]
    fn an_unmatched_record_is_a_result_once_its_window_has_closed() {
        let events = [("a", 0, 10, ",1"), ("b", 0, 20, ",2"), ("b", 0, 21, ",3"), ("a", 0, 32, ",4")];
        check(Query::Pairs(JoinKind::Left), &events, &["1,2"]);
        check(Query::Pairs(JoinKind::Full), &events, &["1,2", ",3"]);
    }

    #[test]
    fn a_lookup_sees_no_later_version() {
        let events = [("t", 0, 10, ",1"), ("t", 0, 30, ",2"), ("a", 0, 5, ",3"), ("a", 0, 20, ",4")];
        check(Query::Lookup, &events, &["3,", "4,1"]);
    }
}
