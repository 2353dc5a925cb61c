//! Generates valid histories of any length, to benchmark the checks and to mutate in tests.

use std::borrow::Cow;

use crate::History;
use crate::history::{
    Action, HistoryError, Messages, Name, Offsets, OperationId, Outcome, Ownership, Step, Topic, Value, Verb,
};
use crate::random::Random;

/// What a history is made of.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    /// The number of operations, not counting the final reads.
    pub operations: usize,
    /// How many partitions.
    pub partitions: usize,
    /// How many processes. Each reads partitions of its own, and writes to all.
    pub processes: usize,
    /// The seed.
    pub seed: u64,
}

const GROUP: Name<'static> = Cow::Borrowed("group");
const TOPIC: Name<'static> = Cow::Borrowed("topic");
const RECORDS_PER_POLL_MAX: usize = 10;
const RECORDS_PER_SEND_MAX: usize = 3;

/// Generates a history without anomalies. It needs at least one partition and one process.
pub fn generate(shape: Shape) -> Result<History, HistoryError> {
    let mut cluster = IdealCluster::new(shape);
    for client in 0..shape.processes {
        let assign = Intent::Assign;
        cluster.invoke(client, assign)?;
    }
    while cluster.history.len() < shape.operations {
        let client = cluster.random.below(shape.processes);
        if cluster.clients[client].open.is_some() {
            cluster.complete(client)?;
        } else {
            let intent = cluster.intent();
            cluster.invoke(client, intent)?;
        }
    }
    cluster.read_everything()?;
    Ok(cluster.history)
}

/// An ideal cluster: each request takes effect immediately before its response.
struct IdealCluster {
    history: History,
    random: Random,
    now: i64,
    values_made: i64,
    logs: Vec<Vec<i64>>,
    /// How far the records of each partition were read, and what was committed of that.
    read: Vec<usize>,
    committed: Vec<Option<i64>>,
    /// How many partitions a topic has that comes and goes.
    topic: Option<i64>,
    clients: Vec<Client>,
}

struct Client {
    name: String,
    keys: Vec<usize>,
    open: Option<(OperationId, Intent)>,
}

/// A client's open request.
#[derive(Clone)]
enum Intent {
    Assign,
    /// It sends these values to these partitions, then polls or not.
    Messages {
        sends: Vec<(usize, i64)>,
        polls: bool,
    },
    Commit(Vec<Option<i64>>),
    Fetch,
    Own,
    Topic(Verb),
}

impl IdealCluster {
    fn new(shape: Shape) -> Self {
        let client = |at: usize| Client {
            name: at.to_string(),
            keys: (0..shape.partitions).filter(|key| key % shape.processes == at).collect(),
            open: None,
        };
        Self {
            history: History::new(),
            random: Random::new(shape.seed),
            now: 0,
            values_made: 0,
            logs: vec![Vec::new(); shape.partitions],
            read: vec![0; shape.partitions],
            committed: vec![None; shape.partitions],
            topic: None,
            clients: (0..shape.processes).map(client).collect(),
        }
    }

    fn intent(&mut self) -> Intent {
        match self.random.below(100) {
            0..45 => Intent::Messages { sends: self.sends(), polls: false },
            45..85 => Intent::Messages { sends: Vec::new(), polls: true },
            85..90 => Intent::Messages { sends: self.sends(), polls: true },
            90..93 => Intent::Commit(self.read.iter().map(|read| Some(*read as i64)).collect()),
            93..96 => Intent::Fetch,
            96..98 => Intent::Own,
            98 => Intent::Topic(if self.random.chance(50) { Verb::Create } else { Verb::Delete }),
            _ => Intent::Topic(Verb::Describe),
        }
    }

    fn sends(&mut self) -> Vec<(usize, i64)> {
        let count = 1 + self.random.below(RECORDS_PER_SEND_MAX);
        self.values_made += count as i64;
        let first = self.values_made - count as i64;
        (first..self.values_made).map(|value| (self.random.below(self.logs.len()), value)).collect()
    }

    fn invoke(&mut self, client: usize, intent: Intent) -> Result<(), HistoryError> {
        let action = self.action(client, &intent, Outcome::Info);
        self.now += self.random.below(100_000) as i64;
        let id = self.history.invoke(&self.clients[client].name, Some(self.now), &action)?;
        self.clients[client].open = Some((id, intent));
        Ok(())
    }

    fn complete(&mut self, client: usize) -> Result<(), HistoryError> {
        let Some((id, intent)) = self.clients[client].open.take() else { return Ok(()) };
        let outcome = self.outcome(&intent);
        let happens = outcome == Outcome::Ok || outcome == Outcome::Info && self.random.chance(50);
        if happens {
            self.carry_out(client, &intent);
        }
        let action = self.action(client, &intent, outcome);
        if outcome == Outcome::Ok {
            self.advance(client, &intent);
        }
        self.now += self.random.below(100_000) as i64;
        self.history.complete(id, Some(self.now), outcome, Some(&action))
    }

    /// One send in a hundred is rejected, and as many have an unknown outcome.
    fn outcome(&mut self, intent: &Intent) -> Outcome {
        match intent {
            Intent::Topic(Verb::Create) if self.topic.is_some() => Outcome::Fail,
            Intent::Topic(Verb::Delete) if self.topic.is_none() => Outcome::Fail,
            Intent::Messages { polls: false, .. } => match self.random.below(100) {
                0 => Outcome::Fail,
                1 => Outcome::Info,
                _ => Outcome::Ok,
            },
            _ => Outcome::Ok,
        }
    }

    fn carry_out(&mut self, client: usize, intent: &Intent) {
        match intent {
            Intent::Messages { sends, .. } => sends.iter().for_each(|(key, value)| self.logs[*key].push(*value)),
            Intent::Commit(offsets) => {
                self.clients[client].keys.iter().for_each(|key| self.committed[*key] = offsets[*key]);
            }
            Intent::Topic(Verb::Create) => self.topic = Some(3),
            Intent::Topic(Verb::Delete) => self.topic = None,
            Intent::Topic(Verb::Configure | Verb::Describe) | Intent::Assign | Intent::Fetch | Intent::Own => {}
        }
    }

    /// What a poll has brought is read.
    fn advance(&mut self, client: usize, intent: &Intent) {
        if let Intent::Messages { polls: true, sends } = intent {
            for key in self.clients[client].keys.clone() {
                self.read[key] += self.fresh(key, sends).len();
            }
        }
    }

    /// The records that a poll brings of a partition. What the same transaction has sent is not among them.
    fn fresh(&self, key: usize, sends: &[(usize, i64)]) -> &[i64] {
        let log = &self.logs[key][self.read[key]..];
        let own = log.iter().position(|value| sends.contains(&(key, *value))).unwrap_or(log.len());
        &log[..own.min(RECORDS_PER_POLL_MAX)]
    }

    /// An operation as it is invoked (nothing is known of it) or as it completes.
    fn action(&self, client: usize, intent: &Intent, outcome: Outcome) -> Action<'static> {
        let is_ok = outcome == Outcome::Ok;
        let keys = &self.clients[client].keys;
        let names = || keys.iter().copied().map(name).collect();
        let offsets = |of: &[Option<i64>]| Offsets {
            group: GROUP,
            offsets: keys.iter().map(|key| (name(*key), of[*key])).collect(),
        };
        match intent {
            Intent::Assign => Action::Assign { keys: names(), from_beginning: false },
            Intent::Messages { sends, polls } => self.messages(keys, sends, *polls, is_ok),
            Intent::Commit(committed) => Action::Commit(offsets(committed)),
            Intent::Fetch => Action::FetchOffsets(offsets(&self.committed)),
            Intent::Own => {
                let member = Cow::Owned(self.clients[client].name.clone());
                Action::Own(Ownership { group: GROUP, member, epoch: 1, keys: names() })
            }
            Intent::Topic(verb) => {
                let exists = match verb {
                    Verb::Describe => Some(self.topic.is_some()),
                    Verb::Create | Verb::Delete | Verb::Configure => {
                        (outcome == Outcome::Fail).then_some(self.topic.is_some())
                    }
                };
                let partitions = if *verb == Verb::Create { Some(3) } else { self.topic };
                Action::Topic(*verb, Topic { name: TOPIC, exists, partitions, config: Vec::new() })
            }
        }
    }

    fn messages(&self, keys: &[usize], sends: &[(usize, i64)], polls: bool, is_ok: bool) -> Action<'static> {
        let send = |(key, value): &(usize, i64)| {
            let log = &self.logs[*key];
            let offset = if is_ok { log.iter().rposition(|known| known == value) } else { None };
            Step::Send { key: name(*key), value: Value::Number(*value), offset: offset.map(|offset| offset as i64) }
        };
        let mut steps: Vec<Step<'_>> = sends.iter().map(send).collect();
        if polls {
            let records = |key: &usize| {
                let fresh = self.fresh(*key, sends).iter().zip(self.read[*key] as i64..);
                let records: Vec<_> = fresh.map(|(value, offset)| (Some(offset), Value::Number(*value))).collect();
                (name(*key), records)
            };
            let polled = keys.iter().map(records).filter(|(_, records)| is_ok && !records.is_empty());
            steps.push(Step::Poll(polled.collect()));
        }
        Action::Messages(Messages { steps, ..Messages::default() })
    }

    /// Completes every client's last operation, then reads all partitions to their ends.
    fn read_everything(&mut self) -> Result<(), HistoryError> {
        for client in 0..self.clients.len() {
            self.complete(client)?;
        }
        for client in 0..self.clients.len() {
            let keys = self.clients[client].keys.clone();
            let poll = Intent::Messages { sends: Vec::new(), polls: true };
            while keys.iter().any(|key| self.read[*key] < self.logs[*key].len()) {
                self.invoke(client, poll.clone())?;
                self.complete(client)?;
            }
            self.now += 1;
            let invocation = Action::poll(Vec::new());
            let id = self.history.invoke(&self.clients[client].name, Some(self.now), &invocation)?;
            let nothing = Messages { steps: vec![Step::Poll(Vec::new())], is_final: true, ..Messages::default() };
            self.history.complete(id, Some(self.now), Outcome::Ok, Some(&Action::Messages(nothing)))?;
        }
        Ok(())
    }
}

fn name(key: usize) -> Name<'static> {
    Cow::Owned(format!("orders-{key}"))
}
