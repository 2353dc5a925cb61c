//! Explains a finding by what has happened to one record, and names the usual remedy.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use highwater_program::terminal::sanitize::one_line;

use crate::Partition;
use crate::history::{Actor, Entry, Event, Fate, Write};
use crate::input::InputRecord;
use crate::judge::{CHARACTERS_MAX, Finding, Kind, words};
use crate::topics::RecordDecoder;
use crate::traffic::{Habits, Hazard, Traffic};

const LINES_MAX: usize = 24;

/// An input record and its offset.
type Written<'a> = (&'a InputRecord, i64);

pub struct Story {
    pub kind: Kind,
    pub summary: String,
    /// The topic of the output record in question.
    pub topic: Option<String>,
    /// Whether that record has an input record that matches it.
    pub is_traced: bool,
    /// Introduces the input record that the lines are about.
    pub subject: Option<String>,
    pub lines: Vec<Line>,
    pub remedy: &'static str,
}

pub struct Line {
    pub at: Duration,
    pub actor: Actor,
    pub text: String,
}

/// Selects the entries of a history that concern one record.
#[derive(Default)]
struct Narrator<'a> {
    input: Option<Written<'a>>,
    fetches: usize,
    /// What became of each batch that had its output.
    sends: Vec<Fate>,
    is_aborted: bool,
    /// Whether an instance was killed, paused or removed from its group.
    has_victim: bool,
    /// Later commits cover it too, and say nothing new.
    is_committed: bool,
    /// The instances that have it in a transaction, and whether that has its offset.
    in_transaction: BTreeMap<Actor, bool>,
}

impl Story {
    pub fn new(finding: Finding, traffic: &Traffic, input: &[Written<'_>], decoder: &mut RecordDecoder<'_>) -> Self {
        let entries = &traffic.history.entries;
        // An aggregate has no one input record.
        let witness = finding.witness.as_ref().filter(|_| finding.kind != Kind::WrongResult);
        let matching = witness.and_then(|(_, text)| most_similar(text, input));
        let (found, introduction) = match matching {
            Some(found) => (Some(found), "The input record that matches it is"),
            None => (in_flight(entries, input), "An input record that was in flight is"),
        };
        let subject = found.map(|(InputRecord { partition: (topic, index), place, value, .. }, offset)| {
            one_line(&format!(
                "{introduction} {place}, at offset {offset} of {topic}-{index}: {value:.CHARACTERS_MAX$}"
            ))
        });

        let mut narrator = Narrator { input: found, ..Narrator::default() };
        let mut lines = Vec::new();
        for entry in entries.iter().skip_while(|entry| entry.actor != Actor::Test) {
            let has_witness = witness.is_some_and(|witness| carries(entry, witness, decoder));
            lines.extend(narrator.tell(entry, has_witness).map(|text| Line { at: entry.at, actor: entry.actor, text }));
        }
        lines.truncate(LINES_MAX);

        let remedy = narrator.remedy(finding.kind, &traffic.habits);
        let topic = finding.witness.map(|(topic, _)| topic);
        Self {
            kind: finding.kind,
            summary: finding.summary,
            topic,
            is_traced: matching.is_some(),
            subject,
            lines,
            remedy,
        }
    }
}

impl fmt::Display for Story {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.summary)?;
        if let Some(subject) = &self.subject {
            writeln!(f, "{subject}")?;
        }
        for Line { at, actor, text } in &self.lines {
            write!(f, "\n  {:6.2} s  {actor} {text}", at.as_secs_f64())?;
        }
        write!(f, "\n\nUsual remedy: {}", self.remedy)
    }
}

impl Narrator<'_> {
    fn tell(&mut self, Entry { actor, event, .. }: &Entry, has_witness: bool) -> Option<String> {
        let is_told = match event {
            Event::Write(Write::Produce((topic, index), _), fate) if has_witness => {
                self.sends.push(*fate);
                self.in_transaction.entry(*actor).or_default();
                return Some(format!("sends the output to {topic}-{index}{fate}"));
            }
            Event::Write(write, fate) => self.handle_write(*actor, write, *fate),
            Event::Fetch(partition, offsets) => {
                let is_fetched = self.is_among(partition, offsets);
                self.fetches += usize::from(is_fetched);
                self.is_committed &= !is_fetched;
                is_fetched
            }
            Event::Lifecycle(_) => {
                self.in_transaction.remove(actor);
                true
            }
            Event::Fault(_) => {
                self.has_victim |= matches!(actor, Actor::Instance(_));
                true
            }
            Event::Note(_) => false,
        };
        is_told.then(|| event.to_string())
    }

    /// Returns whether the write belongs to the story.
    fn handle_write(&mut self, actor: Actor, write: &Write, fate: Fate) -> bool {
        let has_succeeded = matches!(fate, Fate::Done | Fate::ResponseLost);
        if let Write::EndTransaction { commits } = *write {
            let Some(&has_offset) = self.in_transaction.get(&actor) else { return false };
            if has_succeeded {
                self.in_transaction.remove(&actor);
                self.is_committed |= commits && has_offset;
                self.is_aborted |= !commits;
            }
            return true;
        }

        let is_new = !self.is_committed || self.in_transaction.get(&actor) == Some(&false) && self.sends.len() > 1;
        if !is_new || !write.finished().is_some_and(|(partition, offsets)| self.is_among(partition, &offsets)) {
            return fate == Fate::ResponseLost
                || matches!((write, fate), (Write::Produce(..), Fate::Rejected(code)) if !code.retriable());
        }
        if let Write::CommitInTransaction(..) = write {
            self.in_transaction.insert(actor, has_succeeded);
        } else {
            self.in_transaction.remove(&actor);
            self.is_committed |= has_succeeded;
        }
        true
    }

    fn is_among(&self, partition: &Partition, offsets: &Range<i64>) -> bool {
        self.input.is_some_and(|(record, offset)| record.partition == *partition && offsets.contains(&offset))
    }

    fn remedy(&self, kind: Kind, habits: &Habits) -> &'static str {
        let has = |hazard| habits.hazards.contains(&hazard);
        let last_send = self.sends.last().copied();
        let was_retried = self.fetches <= 1 && self.sends.len() > 1 && !self.has_victim;
        match kind {
            Kind::Lost | Kind::Stuck if self.is_aborted => {
                "After aborting a transaction, seek back to the committed offsets. The consumer does not rewind itself."
            }
            Kind::Lost if matches!(last_send, Some(Fate::Rejected(_))) => {
                "Check the result of every send. If one fails, retry it or stop, and do not commit its input."
            }
            Kind::Lost if has(Hazard::WeakAcks) && matches!(last_send, Some(Fate::Done | Fate::Unknown)) => {
                Hazard::WeakAcks.text()
            }
            Kind::Lost if has(Hazard::CommitBeyondFetch) => Hazard::CommitBeyondFetch.text(),
            Kind::Lost if !habits.commits => {
                "Commit or store the offsets, so that a restart continues where it stopped."
            }
            Kind::Lost => {
                "Commit an offset only after the output of every record before it is acknowledged. Turn automatic commits \
                 off, and wait for all sends and workers. State in memory must be restored after a restart."
            }
            Kind::Duplicated | Kind::Reordered if was_retried && has(Hazard::NotIdempotent) => {
                Hazard::NotIdempotent.text()
            }
            Kind::Duplicated if was_retried => {
                "Leave retries to the producer. It cannot recognize a record that is sent anew."
            }
            Kind::Duplicated | Kind::WrongResult => remedy_for_repeats(habits),
            Kind::Reordered => "Process the records of one key one after the other, and use an idempotent producer.",
            Kind::CheckFailed if self.fetches > 1 => {
                "A record can be delivered again, even while another instance still works on it. Make its effect \
                 idempotent: use a unique key, or compare and store its offset in the database's transaction."
            }
            Kind::CheckFailed => "Commit an offset only after the effects of every record before it are durable.",
            Kind::Stuck => {
                "Read the producer's errors, and after one that a client cannot recover from, create it again or exit. \
                 The instances' logs may show where they wait."
            }
        }
    }
}

fn remedy_for_repeats(habits: &Habits) -> &'static str {
    if habits.shares {
        "A share group delivers at least once. Make the readers of the output ignore repeated ids."
    } else if !habits.has_transactions {
        "Write the output and the input's offsets in one transaction. In Kafka Streams, set \
         processing.guarantee=exactly_once_v2."
    } else if habits.has_plain_commits {
        "Send the offsets to the transaction, instead of committing them with the consumer."
    } else if habits.hazards.contains(&Hazard::NoGeneration) {
        Hazard::NoGeneration.text()
    } else {
        "Keep all output and state in the transaction, commit the last processed offset plus one, and abort the \
         transaction when partitions are revoked."
    }
}

/// Whether an entry is about a batch with this output record.
fn carries(entry: &Entry, (topic, text): &(String, String), decoder: &mut RecordDecoder<'_>) -> bool {
    let Event::Write(Write::Produce(partition, batch), _) = &entry.event else { return false };
    partition.0 == *topic
        && decoder.decode_batch(partition, batch).is_ok_and(|records| records.iter().any(|(_, it)| it.text == *text))
}

/// The one input record that shares the rarest words with an output record, as an id is.
fn most_similar<'a>(output: &str, input: &[Written<'a>]) -> Option<Written<'a>> {
    let mut holders: BTreeMap<_, Vec<usize>> = words(output).into_iter().map(|word| (word, Vec::new())).collect();
    for (index, (record, _)) in input.iter().enumerate() {
        for word in words(&record.value) {
            if let Some(holders) = holders.get_mut(&word) {
                holders.push(index);
            }
        }
    }

    // A short number may be shared by chance.
    let mut scores = vec![0; input.len()];
    for (word, holders) in &holders {
        for index in holders {
            scores[*index] += word.len() * input.len() / holders.len();
        }
    }
    let best = scores.iter().max()?;
    let mut matches = input.iter().zip(&scores).filter(|(_, score)| *score == best);
    matches.next().filter(|_| matches.next().is_none()).map(|(record, _)| *record)
}

/// The last record that the first victim had fetched.
fn in_flight<'a>(entries: &[Entry], input: &[Written<'a>]) -> Option<Written<'a>> {
    let is_fault = |entry: &Entry| matches!(entry.event, Event::Fault(_) | Event::Write(_, Fate::ResponseLost));
    let (before, after) = entries.split_at(entries.iter().position(is_fault)?);
    before.iter().rev().filter(|entry| entry.actor == after[0].actor).find_map(|entry| {
        let Event::Fetch(partition, offsets) = &entry.event else { return None };
        input.iter().copied().rfind(|(record, offset)| record.partition == *partition && offsets.contains(offset))
    })
}
