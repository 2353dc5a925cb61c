//! The searches for an order agree with one that tries all orders, on small histories drawn from seeds.

use highwater_jepsen::history::{Action, Offsets, Outcome, Topic, Verb};
use highwater_jepsen::random::Random;
use highwater_jepsen::report::Anomaly;
use highwater_jepsen::{History, Options, check};

const SEEDS: u64 = 10_000;
const OPERATIONS_MAX: usize = 7;

/// A committed offset, or how many partitions a topic has; none if there is none.
type State = Option<i64>;

/// An operation on it, with its result.
#[derive(Clone, Copy, Debug)]
enum What {
    Sets(State),
    Sees(State),
    /// Only where there is nothing.
    Creates(i64),
    /// Only where there is something.
    Deletes,
    /// A request was rejected because the topic existed, or because it did not.
    IsRejected {
        exists: bool,
    },
}

#[derive(Clone, Copy, Debug)]
struct Operation {
    invoked: usize,
    completed: usize,
    outcome: Outcome,
    what: What,
}

impl Operation {
    /// The state after it, if it can have happened in this one.
    fn step(&self, before: State) -> Option<State> {
        match self.what {
            What::Sets(state) => Some(state),
            What::Sees(state) => (state == before).then_some(before),
            What::Creates(partitions) => before.is_none().then_some(Some(partitions)),
            What::Deletes => before.is_some().then_some(None),
            What::IsRejected { exists } => (exists == before.is_some()).then_some(before),
        }
    }

    /// Whether an order without it explains nothing.
    fn must_be_there(&self) -> bool {
        self.outcome == Outcome::Ok || matches!(self.what, What::IsRejected { .. })
    }
}

/// Whether some order of what is left explains everything from a state on.
fn is_explained(left: &[Operation], state: State) -> bool {
    if !left.iter().any(Operation::must_be_there) {
        return true;
    }
    let comes_first =
        |next: &Operation| !left.iter().any(|other| other.must_be_there() && other.completed < next.invoked);
    left.iter().enumerate().filter(|(_, next)| comes_first(next)).any(|(at, next)| {
        let rest = [&left[..at], &left[at + 1..]].concat();
        next.step(state).is_some_and(|state| is_explained(&rest, state))
    })
}

/// Operations that overlap as they like, each as `draw` makes it.
fn operations(seed: u64, draw: impl Fn(&mut Random) -> (Outcome, What)) -> Vec<Operation> {
    let mut random = Random::new(seed);
    let count = 2 + random.below(OPERATIONS_MAX - 1);
    let mut places: Vec<usize> = (0..count * 2).collect();
    let mut place = |random: &mut Random| places.swap_remove(random.below(places.len()));
    let mut operations: Vec<Operation> = (0..count)
        .map(|_| {
            let (one, other) = (place(&mut random), place(&mut random));
            let (outcome, what) = draw(&mut random);
            Operation { invoked: one.min(other), completed: one.max(other), outcome, what }
        })
        .collect();
    operations.sort_by_key(|operation| operation.invoked);
    operations
}

/// The history of operations, each of a process of its own.
fn history(operations: &[Operation], action: impl Fn(&Operation) -> Action<'static>) -> History {
    let mut history = History::new();
    let mut ids = vec![None; operations.len()];
    for line in 0..operations.len() * 2 {
        let at = operations.iter().position(|operation| [operation.invoked, operation.completed].contains(&line));
        let (at, operation) = (at.unwrap(), &operations[at.unwrap()]);
        match ids[at] {
            None => ids[at] = Some(history.invoke(&at.to_string(), None, &action(operation)).unwrap()),
            Some(id) => history.complete(id, None, operation.outcome, Some(&action(operation))).unwrap(),
        }
    }
    history
}

/// Compares the verdict on a thing with that of trying all orders, and says whether there was one.
fn compare(operations: &[Operation], action: impl Fn(&Operation) -> Action<'static>, anomalies: &[Anomaly]) -> bool {
    let report = check(&history(operations, action), Options::default());
    let found: usize = anomalies.iter().map(|anomaly| report.count(*anomaly).0).sum();
    let is_explained = is_explained(operations, None);
    assert_eq!(found == 0, is_explained, "{operations:#?}\n{report}");
    assert!(report.gave_up.is_empty());
    is_explained
}

fn any_outcome(random: &mut Random) -> Outcome {
    if random.chance(80) { Outcome::Ok } else { Outcome::Info }
}

#[test]
fn committed_offsets_are_wrong_only_if_no_order_explains_them() {
    let draw = |random: &mut Random| {
        let offset = random.below(4).checked_sub(1).map(|offset| offset as i64);
        let what = if random.chance(50) { What::Sets(offset) } else { What::Sees(offset) };
        (any_outcome(random), what)
    };
    let action = |operation: &Operation| {
        let offsets = |offset| Offsets { group: "g".into(), offsets: vec![("a".into(), offset)] };
        match operation.what {
            What::Sets(offset) => Action::Commit(offsets(offset)),
            What::Sees(offset) => Action::FetchOffsets(offsets(offset)),
            other => panic!("{other:?} is nothing that happens to offsets"),
        }
    };
    let anomalies = [Anomaly::CommitRegression, Anomaly::OffsetsOutOfOrder];
    let explained = (0..SEEDS).filter(|seed| {
        let mut operations = operations(*seed, draw);
        // The content of a response that never arrived is unknown.
        operations.retain(|operation| operation.outcome == Outcome::Ok || matches!(operation.what, What::Sets(_)));
        renumber(&mut operations);
        compare(&operations, action, &anomalies)
    });
    let explained = explained.count() as u64;
    assert!(explained > SEEDS / 10 && explained < SEEDS * 9 / 10, "{explained} of {SEEDS} had an order");
}

#[test]
fn metadata_are_wrong_only_if_no_order_explains_them() {
    let draw = |random: &mut Random| match random.below(5) {
        0 | 1 => (any_outcome(random), What::Creates(1 + random.below(2) as i64)),
        2 => (any_outcome(random), What::Deletes),
        3 => (Outcome::Fail, What::IsRejected { exists: random.chance(50) }),
        _ => (Outcome::Ok, What::Sees(random.below(3).checked_sub(1).map(|partitions| partitions as i64 + 1))),
    };
    let action = |operation: &Operation| {
        let topic = |exists, partitions| Topic { name: "t".into(), exists, partitions, config: vec![] };
        match operation.what {
            What::Creates(partitions) => Action::Topic(Verb::Create, topic(None, Some(partitions))),
            What::Deletes => Action::Topic(Verb::Delete, topic(None, None)),
            What::IsRejected { exists: true } => Action::Topic(Verb::Create, topic(Some(true), None)),
            What::IsRejected { exists: false } => Action::Topic(Verb::Delete, topic(Some(false), None)),
            What::Sees(partitions) => Action::Topic(Verb::Describe, topic(Some(partitions.is_some()), partitions)),
            What::Sets(_) => panic!("nobody sets a topic"),
        }
    };
    let explained = (0..SEEDS).filter(|seed| compare(&operations(*seed, draw), action, &[Anomaly::MetadataOutOfOrder]));
    let explained = explained.count() as u64;
    assert!(explained > SEEDS / 10 && explained < SEEDS * 9 / 10, "{explained} of {SEEDS} had an order");
}

/// Closes the gaps in the order of events that operations have left.
fn renumber(operations: &mut [Operation]) {
    let mut lines: Vec<usize> =
        operations.iter().flat_map(|operation| [operation.invoked, operation.completed]).collect();
    lines.sort_unstable();
    let line = |of: usize| lines.binary_search(&of).unwrap();
    for operation in operations {
        (operation.invoked, operation.completed) = (line(operation.invoked), line(operation.completed));
    }
}
