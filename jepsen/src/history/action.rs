//! The client operations that a history can record.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::{Share, ShareVerb};

/// A process, a partition, a group, a member or a topic. Numbers are written in digits.
pub type Name<'a> = Cow<'a, str>;

/// What a record holds: unique in its partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Value<'a> {
    /// A number.
    Number(i64),
    /// A string; "1" is another value than 1.
    Text(Cow<'a, str>),
}

impl Value<'_> {
    /// The same value with a string of its own.
    pub fn into_owned(self) -> Value<'static> {
        match self {
            Value::Number(number) => Value::Number(number),
            Value::Text(text) => Value::Text(Cow::Owned(text.into_owned())),
        }
    }
}

impl From<i64> for Value<'_> {
    fn from(number: i64) -> Self {
        Value::Number(number)
    }
}

impl std::fmt::Display for Value<'_> {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Value::Number(number) => number.fmt(out),
            Value::Text(text) => write!(out, "{text:?}"),
        }
    }
}

/// One operation, as it is invoked or as it completes.
#[derive(Clone, Debug, PartialEq)]
pub enum Action<'a> {
    /// Sends and polls; several together are a transaction.
    Messages(Messages<'a>),
    /// The client reads these partitions from now on.
    Assign {
        /// The partitions.
        keys: Vec<Name<'a>>,
        /// Whether it begins again at their first records.
        from_beginning: bool,
    },
    /// The client lets its group decide which partitions of these it reads.
    Subscribe {
        /// Partitions of the topics.
        keys: Vec<Name<'a>>,
    },
    /// The client crashes and loses its positions.
    Crash,
    /// A group's offsets are committed; none deletes one.
    Commit(Offsets<'a>),
    /// A group's offsets are read.
    FetchOffsets(Offsets<'a>),
    /// A member learns from the coordinator whether it is still a member, and what it owns.
    Own(Ownership<'a>),
    /// Something is done with a topic.
    Topic(Verb, Topic<'a>),
    /// Something is done in a share group.
    Share(ShareVerb, Box<Share>),
}

/// Sends and polls, in order.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Messages<'a> {
    /// What is done.
    pub steps: Vec<Step<'a>>,
    /// Partitions that were assigned or revoked during the operation.
    pub rebalanced: Vec<Name<'a>>,
    /// Whether the client has read each of its partitions to the end with this operation, after the last send.
    pub is_final: bool,
}

/// A part of a transaction.
#[derive(Clone, Debug, PartialEq)]
pub enum Step<'a> {
    /// One record is sent.
    Send {
        /// The partition.
        key: Name<'a>,
        /// What the record holds.
        value: Value<'a>,
        /// Its offset, if the client received one.
        offset: Option<i64>,
    },
    /// The returned records of each partition, with their offsets and values. Empty in an invocation.
    Poll(Vec<(Name<'a>, Vec<Polled<'a>>)>),
}

/// A record that was read: its offset, if known, and its value.
pub type Polled<'a> = (Option<i64>, Value<'a>);

/// Committed offsets of a group.
#[derive(Clone, Debug, PartialEq)]
pub struct Offsets<'a> {
    /// The group.
    pub group: Name<'a>,
    /// For each partition its offset, or that it has none.
    pub offsets: Vec<(Name<'a>, Option<i64>)>,
}

/// What a member of a group owns.
#[derive(Clone, Debug, PartialEq)]
pub struct Ownership<'a> {
    /// The group.
    pub group: Name<'a>,
    /// Who it is. A client that joins anew is another member.
    pub member: Name<'a>,
    /// The generation, or the member's epoch.
    pub epoch: i64,
    /// In an invocation, what it still owns; in a completion, what it owns from then on.
    pub keys: Vec<Name<'a>>,
}

/// What is done with a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// The topic is created.
    Create,
    /// The topic is deleted.
    Delete,
    /// Its configuration is altered, or partitions are added.
    Configure,
    /// The topic is described.
    Describe,
}

/// A topic, as far as an operation describes it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Topic<'a> {
    /// Its name.
    pub name: Name<'a>,
    /// Whether it exists: the result of a describe, or the reason for a rejection.
    pub exists: Option<bool>,
    /// How many partitions it has.
    pub partitions: Option<i64>,
    /// Settings; none means that the topic does not set one.
    pub config: Vec<(Name<'a>, Option<Name<'a>>)>,
}

impl<'a> Action<'a> {
    /// Sends records to one partition.
    pub fn send(key: &str, values: impl IntoIterator<Item = Value<'a>>) -> Self {
        let step = |value| Step::Send { key: Cow::Owned(key.to_owned()), value, offset: None };
        Action::Messages(Messages { steps: values.into_iter().map(step).collect(), ..Messages::default() })
    }

    /// Polls once. In an invocation nothing has come back yet.
    pub fn poll(records: Vec<(Name<'a>, Vec<Polled<'a>>)>) -> Self {
        Action::Messages(Messages { steps: vec![Step::Poll(records)], ..Messages::default() })
    }

    /// What the operation is called in a file.
    pub fn function(&self) -> &'static str {
        match self {
            Action::Messages(messages) => messages.function(),
            Action::Assign { .. } => "assign",
            Action::Subscribe { .. } => "subscribe",
            Action::Crash => "crash",
            Action::Commit(_) => "commit",
            Action::FetchOffsets(_) => "fetch-offsets",
            Action::Own(_) => "own",
            Action::Topic(verb, _) => verb.function(),
            Action::Share(verb, _) => verb.function(),
        }
    }
}

impl Messages<'_> {
    fn function(&self) -> &'static str {
        let sends = self.steps.iter().filter(|step| matches!(step, Step::Send { .. })).count();
        match sends {
            0 => "poll",
            all if all == self.steps.len() => "send",
            _ => "txn",
        }
    }
}

impl Verb {
    /// What it is called in a file.
    pub fn function(self) -> &'static str {
        match self {
            Verb::Create => "create",
            Verb::Delete => "delete",
            Verb::Configure => "configure",
            Verb::Describe => "describe",
        }
    }
}
