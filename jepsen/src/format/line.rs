//! One line of a file, and the operation that it describes.

use std::borrow::Cow;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::value::{FileStep, Members, Named};
use crate::history::{Action, Messages, Name, Offsets, Ownership, ShareVerb, Step, Topic, Verb};

/// An event as stored in a file. Unknown members are ignored.
#[derive(Debug, Deserialize)]
pub struct Line<'a> {
    #[serde(borrow)]
    pub process: Option<Named<'a>>,
    #[serde(rename = "type")]
    pub kind: Option<Kind>,
    #[serde(borrow)]
    pub f: Cow<'a, str>,
    #[serde(borrow)]
    pub value: Option<&'a RawValue>,
    /// Nanoseconds since any moment.
    pub time: Option<i64>,
    /// Distinguishes concurrent operations of one process.
    pub op: Option<i64>,
    #[serde(default, rename = "final")]
    pub is_final: bool,
    #[serde(borrow, default, rename = "rebalance-log")]
    rebalance_log: Option<Vec<Rebalance<'a>>>,
    #[serde(default, rename = "seek-to-beginning?")]
    from_beginning: bool,
}

/// What happens to an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Invoke,
    Ok,
    Fail,
    Info,
}

#[derive(Debug, Deserialize)]
struct Rebalance<'a> {
    #[serde(borrow)]
    keys: Vec<Named<'a>>,
}

/// An anomaly that this history allows.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Allowance<'a> {
    #[serde(borrow)]
    pub anomaly: Cow<'a, str>,
    #[serde(borrow)]
    pub keys: Option<Vec<Named<'a>>>,
    #[serde(borrow)]
    pub because: Cow<'a, str>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FileOffsets<'a> {
    #[serde(borrow)]
    group: Named<'a>,
    #[serde(borrow, default)]
    offsets: Members<'a, Option<i64>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FileOwnership<'a> {
    #[serde(borrow)]
    group: Named<'a>,
    #[serde(borrow)]
    member: Named<'a>,
    #[serde(default)]
    epoch: i64,
    #[serde(borrow, default)]
    keys: Vec<Named<'a>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FileTopic<'a> {
    #[serde(borrow)]
    topic: Named<'a>,
    exists: Option<bool>,
    partitions: Option<i64>,
    #[serde(borrow, default)]
    config: Members<'a, Option<Named<'a>>>,
}

const FUNCTIONS: &str = "send, poll, txn, assign, subscribe, crash, commit, fetch-offsets, own, create, delete, configure, \
                         describe, share-group, acquire, accept, release, reject, dead-letters, drained or allow";

impl<'a> Line<'a> {
    /// The operation. A completion may leave it out and say only how it ended.
    pub fn action(&self) -> Result<Option<Action<'a>>, String> {
        let action = match &*self.f {
            "crash" => return Ok(Some(Action::Crash)),
            "send" | "poll" | "txn" => self.steps()?.map(|steps| self.messages(steps)).transpose()?,
            "assign" => {
                let from_beginning = self.from_beginning;
                self.keys()?.map(|keys| Action::Assign { keys, from_beginning })
            }
            "subscribe" => self.keys()?.map(|keys| Action::Subscribe { keys }),
            "commit" => self.offsets()?.map(Action::Commit),
            "fetch-offsets" => self.offsets()?.map(Action::FetchOffsets),
            "own" => self.value()?.map(|owned: FileOwnership<'a>| {
                let (group, member, epoch) = (owned.group.0, owned.member.0, owned.epoch);
                Action::Own(Ownership { group, member, epoch, keys: names(owned.keys) })
            }),
            "create" => self.topic(Verb::Create)?,
            "delete" => self.topic(Verb::Delete)?,
            "configure" => self.topic(Verb::Configure)?,
            "describe" => self.topic(Verb::Describe)?,
            other => {
                let unknown = || format!("unknown operation {other:?}: `f` must be {FUNCTIONS}");
                let verb = ShareVerb::of_function(other).ok_or_else(unknown)?;
                self.value()?.map(|share| Action::Share(verb, share))
            }
        };
        let needs_value = matches!(&*self.f, "poll" | "txn" | "fetch-offsets" | "own" | "acquire" | "dead-letters")
            && self.kind == Some(Kind::Ok);
        match action {
            None if needs_value || self.kind == Some(Kind::Invoke) => Err(format!("the {} has no `value`", self.f)),
            action => Ok(action),
        }
    }

    /// Parses `value`.
    pub fn value<T: Deserialize<'a>>(&self) -> Result<Option<T>, String> {
        let Some(raw) = self.value else { return Ok(None) };
        serde_json::from_str(raw.get()).map_err(|error| format!("`value` of {}: {}", self.f, without_place(&error)))
    }

    fn steps(&self) -> Result<Option<Vec<Step<'a>>>, String> {
        let steps = self.value::<Vec<FileStep<'a>>>()?;
        Ok(steps.map(|steps| steps.into_iter().map(|FileStep(step)| step).collect()))
    }

    fn messages(&self, steps: Vec<Step<'a>>) -> Result<Action<'a>, String> {
        let strange = steps.iter().any(|step| match step {
            Step::Send { .. } => self.f == "poll",
            Step::Poll(_) => self.f == "send",
        });
        if strange {
            return Err(format!("a {} has a step of the other kind: use txn to mix sends and polls", self.f));
        }
        let rebalanced = self.rebalance_log.iter().flatten().flat_map(|event| &event.keys);
        let rebalanced = rebalanced.map(|key| key.0.clone()).collect();
        Ok(Action::Messages(Messages { steps, rebalanced, is_final: self.is_final }))
    }

    fn keys(&self) -> Result<Option<Vec<Name<'a>>>, String> {
        Ok(self.value::<Vec<Named<'a>>>()?.map(names))
    }

    fn offsets(&self) -> Result<Option<Offsets<'a>>, String> {
        let offsets = self.value::<FileOffsets<'a>>()?;
        Ok(offsets.map(|file| Offsets { group: file.group.0, offsets: file.offsets.0 }))
    }

    fn topic(&self, verb: Verb) -> Result<Option<Action<'a>>, String> {
        let topic = self.value::<FileTopic<'a>>()?;
        Ok(topic.map(|file| {
            let config = file.config.0.into_iter().map(|(key, value)| (key, value.map(|value| value.0)));
            let (name, exists, partitions) = (file.topic.0, file.exists, file.partitions);
            Action::Topic(verb, Topic { name, exists, partitions, config: config.collect() })
        }))
    }
}

fn names(names: Vec<Named<'_>>) -> Vec<Name<'_>> {
    names.into_iter().map(|Named(name)| name).collect()
}

/// The error's message without its line and column, which refer to a fragment that only the parser has seen.
pub fn without_place(error: &serde_json::Error) -> String {
    let text = error.to_string();
    text.rsplit_once(" at line ").map_or(text.clone(), |(what, _)| what.to_owned())
}
