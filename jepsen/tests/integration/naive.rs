//! The fast checks agree with slow ones that follow the definitions word by word, on small histories drawn from seeds.

use std::collections::{BTreeMap, BTreeSet};

use highwater_jepsen::history::{Action, Messages, Outcome, Step};
use highwater_jepsen::random::Random;
use highwater_jepsen::report::Anomaly;
use highwater_jepsen::{History, Options, check};

const SEEDS: u64 = 20_000;
const KEYS: [&str; 2] = ["a", "b"];
const PROCESSES: usize = 3;

/// A record: its partition and its value. `Seen` also has the offset at which a client observed it.
type Record = (usize, i64);
type Seen = (usize, i64, i64);

#[derive(Clone, Debug)]
struct Operation {
    process: usize,
    invoked: usize,
    completed: usize,
    outcome: Outcome,
    /// Partition, offset if the client received one, value.
    sends: Vec<(usize, Option<i64>, i64)>,
    reads: Vec<Seen>,
}

/// Operations that overlap as they like, and believe what they like of a log that once was in order.
///
/// In every other history they all overlap but for the first, and read only what that has sent: so they do not see each other.
fn draw(seed: u64) -> Vec<Operation> {
    let mut random = Random::new(seed);
    let is_slow = seed % 2 == 1;
    let count = 2 + random.below(6);
    let (mut operations, mut records): (Vec<Operation>, Vec<Seen>) = (Vec::new(), Vec::new());
    let mut busy: [Option<usize>; PROCESSES] = [None; PROCESSES];
    let mut line = 0;
    if is_slow {
        (records, line) = (vec![(0, 0, 0), (1, 0, 1)], 2);
        let sends = vec![(0, Some(0), 0), (1, Some(0), 1)];
        operations.push(Operation { process: 0, invoked: 1, completed: 2, outcome: Outcome::Ok, sends, reads: vec![] });
    }
    while operations.len() < count || busy.iter().any(Option::is_some) {
        line += 1;
        let process = random.below(PROCESSES);
        let waits = is_slow && operations.len() < count && busy.contains(&None);
        match busy[process].take_if(|_| !waits) {
            Some(at) => operations[at].completed = line,
            None if busy[process].is_none() && operations.len() < count => {
                busy[process] = Some(operations.len());
                operations.push(operation(process, line, &mut records, &mut random));
            }
            None => line -= 1,
        }
    }
    let known = if is_slow { 2 } else { records.len() };
    for operation in operations.iter_mut().skip(usize::from(is_slow)) {
        let mut place = random.below(known + 1);
        for _ in 0..random.below(4) {
            let Some((key, offset, value)) = records[..known].get(place) else { break };
            // Occasionally a reader sees it at another offset, or sees a record that was never sent.
            let offset = if random.chance(5) { random.below(4) as i64 } else { *offset };
            let value = if random.chance(2) { 100 + random.below(2) as i64 } else { *value };
            operation.reads.push((*key, offset, value));
            place = if random.chance(80) { place + 1 } else { random.below(known) };
        }
    }
    operations
}

fn operation(process: usize, invoked: usize, records: &mut Vec<Seen>, random: &mut Random) -> Operation {
    let outcome = [Outcome::Ok, Outcome::Ok, Outcome::Ok, Outcome::Info, Outcome::Fail][random.below(5)];
    let mut sends = Vec::new();
    for _ in 0..random.below(3) {
        let (key, value) = (random.below(KEYS.len()), records.len() as i64);
        let offset =
            if random.chance(10) { random.below(5) } else { records.iter().filter(|(of, ..)| *of == key).count() };
        records.push((key, offset as i64, value));
        sends.push((key, random.chance(80).then_some(offset as i64), value));
    }
    Operation { process, invoked, completed: 0, outcome, sends, reads: Vec::new() }
}

fn history(operations: &[Operation]) -> History {
    let mut history = History::new();
    let mut events: Vec<(usize, usize, bool)> = Vec::new();
    for (at, operation) in operations.iter().enumerate() {
        events.extend([(operation.invoked, at, true), (operation.completed, at, false)]);
    }
    events.sort_unstable();
    let mut ids = vec![None; operations.len()];
    for (_, at, is_invocation) in events {
        let operation = &operations[at];
        let process = operation.process.to_string();
        if is_invocation {
            ids[at] = Some(history.invoke(&process, None, &action(operation, false)).unwrap());
        } else {
            history.complete(ids[at].unwrap(), None, operation.outcome, Some(&action(operation, true))).unwrap();
        }
    }
    history
}

fn action(operation: &Operation, is_completion: bool) -> Action<'static> {
    let send = |(key, offset, value): &(usize, Option<i64>, i64)| Step::Send {
        key: KEYS[*key].into(),
        value: (*value).into(),
        offset: offset.filter(|_| is_completion),
    };
    let mut steps: Vec<Step<'_>> = operation.sends.iter().map(send).collect();
    let read = |(key, offset, value): &Seen| (KEYS[*key].into(), vec![(Some(*offset), (*value).into())]);
    steps.push(Step::Poll(operation.reads.iter().filter(|_| is_completion).map(read).collect()));
    Action::Messages(Messages { steps, ..Messages::default() })
}

/// The definitions, word by word.
struct Naive<'a> {
    operations: &'a [Operation],
    /// By partition and offset: the values that stand there.
    log: BTreeMap<(usize, i64), BTreeSet<i64>>,
}

impl<'a> Naive<'a> {
    fn new(operations: &'a [Operation]) -> Self {
        let mut naive = Self { operations, log: BTreeMap::new() };
        for operation in operations {
            for (key, offset, value) in &operation.reads {
                naive.log.entry((*key, *offset)).or_default().insert(*value);
            }
            let committed = naive.must_have_committed(operation);
            for (key, offset, value) in operation.sends.iter().filter(|_| committed) {
                if let Some(offset) = offset {
                    naive.log.entry((*key, *offset)).or_default().insert(*value);
                }
            }
        }
        naive
    }

    fn is_read(&self, record: Record) -> bool {
        let ok = self.operations.iter().filter(|operation| operation.outcome == Outcome::Ok);
        ok.flat_map(|operation| &operation.reads).any(|(key, _, value)| (*key, *value) == record)
    }

    fn must_have_committed(&self, operation: &Operation) -> bool {
        let is_read = |(key, _, value): &(usize, Option<i64>, i64)| self.is_read((*key, *value));
        operation.outcome == Outcome::Ok || operation.outcome == Outcome::Info && operation.sends.iter().any(is_read)
    }

    fn writer(&self, record: Record) -> Option<usize> {
        let sends = |operation: &Operation| operation.sends.iter().any(|(key, _, value)| (*key, *value) == record);
        self.operations.iter().position(sends)
    }

    /// The place of an offset among those where something stands.
    fn index(&self, key: usize, offset: i64) -> i64 {
        self.log.range((key, 0)..(key, offset)).count() as i64
    }

    fn offsets(&self, (key, value): Record) -> Vec<i64> {
        let holds = |((of, _), values): &(&(usize, i64), &BTreeSet<i64>)| *of == key && values.contains(&value);
        self.log.iter().filter(holds).map(|((_, offset), _)| *offset).collect()
    }

    fn first(&self, record: Record) -> Option<i64> {
        self.offsets(record).first().map(|offset| self.index(record.0, *offset))
    }

    /// What an operation has sent, with the places where it stands.
    fn sent(&self, operation: &Operation) -> Vec<(usize, i64)> {
        let place = |(key, offset, value): &(usize, Option<i64>, i64)| {
            let known = offset.filter(|_| self.must_have_committed(operation)).map(|offset| self.index(*key, offset));
            Some((*key, known.or(self.first((*key, *value)))?))
        };
        operation.sends.iter().filter_map(place).collect()
    }

    fn read(&self, operation: &Operation) -> Vec<(usize, i64)> {
        operation.reads.iter().map(|(key, offset, _)| (*key, self.index(*key, *offset))).collect()
    }

    fn count(&self, anomaly: Anomaly) -> usize {
        let is = |outcome| move |operation: &&Operation| operation.outcome == outcome;
        let ok = || self.operations.iter().filter(is(Outcome::Ok));
        let reads = || ok().flat_map(|operation| &operation.reads).map(|(key, _, value)| (*key, *value));
        let records: BTreeSet<Record> = self
            .operations
            .iter()
            .flat_map(|operation| &operation.sends)
            .map(|(key, _, value)| (*key, *value))
            .collect();
        let all_reads = || {
            self.operations
                .iter()
                .enumerate()
                .flat_map(|(at, operation)| operation.reads.iter().map(move |(key, _, value)| (at, (*key, *value))))
        };
        match anomaly {
            Anomaly::InconsistentOffsets => self.log.values().map(|values| values.len() - 1).sum(),
            Anomaly::Duplicate => {
                let seen: BTreeSet<Record> = all_reads().map(|(_, record)| record).chain(records).collect();
                seen.into_iter().map(|record| self.offsets(record).len().saturating_sub(1)).sum()
            }
            Anomaly::LostWrite => records.iter().filter(|record| self.is_lost(**record)).count(),
            Anomaly::AbortedRead => {
                let failed = |record: &Record| {
                    self.writer(*record).is_some_and(|by| self.operations[by].outcome == Outcome::Fail)
                };
                reads().filter(failed).count()
            }
            Anomaly::PrecommittedRead => all_reads().filter(|(by, record)| self.writer(*record) == Some(*by)).count(),
            Anomaly::Phantom => all_reads().filter(|(_, record)| self.writer(*record).is_none()).count(),
            Anomaly::IntPollSkip => self.within(|operation| self.read(operation), |step| step > 1),
            Anomaly::IntNonmonotonicPoll => self.within(|operation| self.read(operation), |step| step < 1),
            Anomaly::IntNonmonotonicSend => self.within(|operation| self.sent_if_any(operation), |step| step < 1),
            Anomaly::IntSendSkip => self.within(|operation| self.sent_if_any(operation), |step| step > 1),
            Anomaly::PollSkip => self.between(|operation| self.read(operation), |step| step > 1, Outcome::Ok),
            Anomaly::NonmonotonicPoll => self.between(|operation| self.read(operation), |step| step < 1, Outcome::Ok),
            Anomaly::NonmonotonicSend => {
                self.between(|operation| self.sent_if_any(operation), |step| step < 1, Outcome::Info)
            }
            other => panic!("{} is compared elsewhere", other.name()),
        }
    }

    fn sent_if_any(&self, operation: &Operation) -> Vec<(usize, i64)> {
        if operation.outcome == Outcome::Fail { Vec::new() } else { self.sent(operation) }
    }

    fn is_lost(&self, record: Record) -> bool {
        let ok = self.operations.iter().filter(|operation| operation.outcome == Outcome::Ok);
        let read = ok.flat_map(|operation| &operation.reads).filter(|(key, ..)| *key == record.0);
        let furthest = read.filter_map(|(key, _, value)| self.first((*key, *value))).max();
        let last = self.offsets(record).last().map(|offset| self.index(record.0, *offset));
        let committed = self.writer(record).is_some_and(|by| self.must_have_committed(&self.operations[by]));
        committed && !self.is_read(record) && last.is_some() && last <= furthest
    }

    /// Pairs of places of one partition that follow each other in one operation.
    fn within(&self, places: impl Fn(&Operation) -> Vec<(usize, i64)>, is_wrong: impl Fn(i64) -> bool) -> usize {
        let mut count = 0;
        for (operation, key) in self.operations.iter().flat_map(|operation| [(operation, 0), (operation, 1)]) {
            let places: Vec<i64> =
                places(operation).into_iter().filter(|(of, _)| *of == key).map(|(_, at)| at).collect();
            count += places.windows(2).filter(|pair| is_wrong(pair[1] - pair[0])).count();
        }
        count
    }

    /// The last place of an operation and the first of the next one of its process. Those that end worse than `worst` do not move it.
    fn between(
        &self,
        places: impl Fn(&Operation) -> Vec<(usize, i64)>,
        is_wrong: impl Fn(i64) -> bool,
        worst: Outcome,
    ) -> usize {
        let mut count = 0;
        for (process, key) in (0..PROCESSES).flat_map(|process| [(process, 0), (process, 1)]) {
            let mut last = None;
            for operation in self.operations.iter().filter(|operation| operation.process == process) {
                let places: Vec<i64> =
                    places(operation).into_iter().filter(|(of, _)| *of == key).map(|(_, at)| at).collect();
                let (Some(first), Some(end)) = (places.first(), places.last()) else { continue };
                count += usize::from(last.is_some_and(|last| is_wrong(first - last)));
                if operation.outcome == Outcome::Ok || worst == Outcome::Info {
                    last = Some(*end);
                }
            }
        }
        count
    }

    /// The line that names a record first, and the place there.
    fn first_named(&self, record: Record) -> Option<(usize, usize)> {
        let operations = || self.operations.iter();
        let sends = operations().flat_map(|operation| {
            operation.sends.iter().enumerate().map(|(at, (key, _, value))| ((operation.invoked, at), (*key, *value)))
        });
        let reads = operations().flat_map(|operation| {
            operation.reads.iter().enumerate().map(|(at, (key, _, value))| ((operation.completed, at), (*key, *value)))
        });
        sends.chain(reads).filter(|(_, named)| *named == record).map(|(place, _)| place).min()
    }

    /// Whether an operation must have come before another, for each of ww, wr, rw and time.
    fn edges(&self) -> [Vec<Vec<bool>>; 4] {
        let count = self.operations.len();
        let mut edges = [(); 4].map(|()| vec![vec![false; count]; count]);
        let lives = |by: &usize| self.operations[*by].outcome != Outcome::Fail;
        // One record stands for each offset: the one that the history names first.
        let order: Vec<Record> = self
            .log
            .iter()
            .map(|((key, _), values)| {
                let first = values.iter().min_by_key(|value| self.first_named((*key, **value)));
                (*key, *first.unwrap())
            })
            .collect();
        let behind = |place: usize| order.get(place + 1).copied().filter(|(key, _)| *key == order[place].0);
        for (place, record) in order.iter().enumerate() {
            let next = behind(place).and_then(|next| self.writer(next)).filter(lives);
            if let (Some(one), Some(next)) = (self.writer(*record).filter(lives), next) {
                edges[0][one][next] = true;
            }
        }
        for (at, operation) in self.operations.iter().enumerate().filter(|(at, _)| lives(at)) {
            for (key, _, value) in &operation.reads {
                if let Some(writer) = self.writer((*key, *value)).filter(lives) {
                    edges[1][writer][at] = true;
                }
            }
            for key in 0..KEYS.len() {
                let furthest = operation.reads.iter().filter(|(of, ..)| *of == key).map(|(_, offset, _)| *offset).max();
                let place = furthest.map(|offset| self.log.range(..(key, offset)).count());
                if let Some(writer) = place.and_then(behind).and_then(|next| self.writer(next)).filter(lives) {
                    edges[2][at][writer] = true;
                }
            }
            for (other, later) in self.operations.iter().enumerate() {
                edges[3][at][other] = operation.outcome == Outcome::Ok && operation.completed < later.invoked;
            }
        }
        edges.iter_mut().for_each(|of| (0..count).for_each(|at| of[at][at] = false));
        edges
    }
}

/// Whether there is a way from each to each over edges of some kinds.
fn ways(edges: &[Vec<Vec<bool>>; 4], kinds: &[usize]) -> Vec<Vec<bool>> {
    let count = edges[0].len();
    let mut ways = vec![vec![false; count]; count];
    for (from, to) in (0..count).flat_map(|from| (0..count).map(move |to| (from, to))) {
        ways[from][to] = kinds.iter().any(|kind| edges[*kind][from][to]);
    }
    for middle in 0..count {
        for (from, to) in (0..count).flat_map(|from| (0..count).map(move |to| (from, to))) {
            ways[from][to] |= ways[from][middle] && ways[middle][to];
        }
    }
    ways
}

/// Sets of operations with ways between all of them, there and back.
fn components(ways: &[Vec<bool>]) -> BTreeSet<Vec<usize>> {
    let members = |one: usize| (0..ways.len()).filter(move |other| ways[one][*other] && ways[*other][one]).collect();
    (0..ways.len()).filter(|at| ways[*at][*at]).map(members).collect()
}

/// How often G0, G1c as a fault, G1c as it is legal, G-single and G2 are found.
fn cycles(naive: &Naive<'_>) -> [usize; 5] {
    let edges = naive.edges();
    let has =
        |members: &[usize], kind: usize| members.iter().any(|from| members.iter().any(|to| edges[kind][*from][*to]));
    let learnt = components(&ways(&edges, &[1, 3]));
    let is_learnt = |member: &usize| learnt.iter().any(|members| members.contains(member));
    let both = components(&ways(&edges, &[0, 1, 3]));
    let legal = both.iter().filter(|members| has(members, 1) && !members.iter().any(is_learnt)).count();
    let without = ways(&edges, &[0, 1, 3]);
    let all = components(&ways(&edges, &[0, 1, 2, 3]));
    let (single, more): (Vec<_>, Vec<_>) = all.iter().filter(|members| has(members, 2)).partition(|members| {
        members.iter().any(|from| members.iter().any(|to| edges[2][*from][*to] && without[*to][*from]))
    });
    [components(&ways(&edges, &[0, 3])).len(), learnt.len(), legal, single.len(), more.len()]
}

#[test]
fn fast_checks_count_what_the_definitions_count() {
    let compared = [
        Anomaly::InconsistentOffsets,
        Anomaly::Duplicate,
        Anomaly::LostWrite,
        Anomaly::AbortedRead,
        Anomaly::PrecommittedRead,
        Anomaly::Phantom,
        Anomaly::IntPollSkip,
        Anomaly::IntNonmonotonicPoll,
        Anomaly::IntNonmonotonicSend,
        Anomaly::IntSendSkip,
        Anomaly::PollSkip,
        Anomaly::NonmonotonicPoll,
        Anomaly::NonmonotonicSend,
    ];
    let mut met = BTreeMap::new();
    for seed in 0..SEEDS {
        let operations = draw(seed);
        let report = check(&history(&operations), Options::default());
        let naive = Naive::new(&operations);
        for anomaly in compared {
            let (wrong, legal) = report.count(anomaly);
            let expected = naive.count(anomaly);
            assert_eq!(wrong + legal, expected, "{} in seed {seed}: {operations:#?}\n{report}", anomaly.name());
            *met.entry(anomaly).or_insert(0) += expected;
        }
        let of = |anomaly| report.count(anomaly);
        let (learnt, legal) = of(Anomaly::G1c);
        let found = [of(Anomaly::G0).1, learnt, legal, of(Anomaly::GSingle).1, of(Anomaly::G2).1];
        assert_eq!(found, cycles(&naive), "cycles in seed {seed}: {operations:#?}\n{report}");
        for (anomaly, count) in [Anomaly::G0, Anomaly::G1c, Anomaly::GSingle, Anomaly::G2]
            .into_iter()
            .zip([found[0], found[1], found[3], found[4]])
        {
            *met.entry(anomaly).or_insert(0) += count;
        }
    }
    for (anomaly, count) in met {
        assert!(count > 50, "{} was met {count} times only: the histories do not test it", anomaly.name());
    }
}
