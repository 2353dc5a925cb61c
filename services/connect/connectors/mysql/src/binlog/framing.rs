//! Divides events into transactions, and holds back those that may still be rolled back.
//!
//! The binlog has uncommitted rows in two cases: an XA transaction is logged when it is prepared, and a rollback to a
//! savepoint is logged if the transaction has also changed a non-transactional table. All else passes straight through.

use std::collections::{BTreeMap, VecDeque};

use highwater_connect_api::{Error, Result};

use super::event::{Content, Event, Group, Stamp};
use crate::connection::malformed;

pub struct Framing {
    pub ready: VecDeque<Step>,
    /// The events of prepared XA transactions, by XID.
    pub prepared: BTreeMap<String, Held>,
    open: Option<Open>,
    held_bytes_max: usize,
}

pub enum Step {
    Begin(Group, Stamp),
    /// The session that has run the transaction.
    Thread(Option<u32>),
    Content(Content, Stamp),
    End(Outcome),
    /// Only the position has moved, between transactions.
    Moved,
}

pub enum Outcome {
    Committed,
    RolledBack,
    Prepared(String),
    /// The prepared transaction with this XID is committed or rolled back.
    Resolved {
        xid: String,
        is_committed: bool,
    },
}

#[derive(Default)]
pub struct Held {
    steps: Vec<Step>,
    bytes: usize,
}

#[derive(Default)]
struct Open {
    /// Without BEGIN, the first statement ends the group.
    has_begun: bool,
    is_xa: bool,
    is_ineffective: bool,
    xid: String,
    held: Held,
    /// For each savepoint, how many held events precede it.
    savepoints: BTreeMap<String, usize>,
}

impl Framing {
    pub fn new(held_bytes_max: usize) -> Self {
        Self { ready: VecDeque::new(), prepared: BTreeMap::new(), open: None, held_bytes_max }
    }

    pub fn handle(&mut self, event: Event, stamp: Stamp) -> Result<()> {
        match event {
            Event::Group(_) if self.open.is_some() => return Err(malformed("a transaction has no end")),
            Event::Group(group) => self.begin(group, stamp),
            Event::Other if self.open.is_none() => self.ready.push_back(Step::Moved),
            Event::Other => {}
            Event::Begin | Event::XaStart => {
                let open = self.open(stamp);
                open.has_begun = true;
                open.is_xa |= matches!(event, Event::XaStart);
                self.ready.push_back(Step::Thread(stamp.thread));
            }
            Event::Content(content) => self.handle_content(content, stamp)?,
            Event::Savepoint(name) => {
                let open = self.open(stamp);
                open.held.bytes += name.len() + size_of::<Step>();
                open.savepoints.insert(name, open.held.steps.len());
                self.limit_memory()?;
            }
            Event::RollbackTo(name) => self.roll_back_to(&name, stamp)?,
            Event::XaEnd(xid) => self.open(stamp).xid = xid,
            Event::Commit | Event::XaPrepare { is_one_phase: true } => self.commit(Outcome::Committed),
            Event::Rollback => {
                self.open = None;
                self.ready.push_back(Step::End(Outcome::RolledBack));
            }
            Event::XaPrepare { is_one_phase: false } => {
                let open = self.open.take().unwrap_or_default();
                self.prepared.insert(open.xid.clone(), open.held);
                self.ready.push_back(Step::End(Outcome::Prepared(open.xid)));
            }
            Event::XaCommit(xid) => self.resolve(xid, true, stamp),
            Event::XaRollback(xid) => self.resolve(xid, false, stamp),
        }
        Ok(())
    }

    fn begin(&mut self, group: Group, stamp: Stamp) {
        let Group { has_begun, is_xa, is_ineffective, .. } = group;
        self.open = Some(Open { has_begun, is_xa, is_ineffective, ..Open::default() });
        self.ready.push_back(Step::Begin(group, stamp));
    }

    /// The open group. One is begun if needed, since Debezium's position is after the GTID event.
    fn open(&mut self, stamp: Stamp) -> &mut Open {
        if self.open.is_none() {
            self.begin(Group::default(), stamp);
        }
        self.open.get_or_insert_default()
    }

    fn handle_content(&mut self, content: Content, stamp: Stamp) -> Result<()> {
        let open = self.open(stamp);
        if open.is_xa || !open.savepoints.is_empty() {
            open.held.bytes += content.bytes();
            open.held.steps.push(Step::Content(content, stamp));
            return self.limit_memory();
        }

        let is_last = !open.has_begun && matches!(content, Content::Statement(_) | Content::Defect(_));
        if !open.is_ineffective {
            self.ready.push_back(Step::Content(content, stamp));
        }
        if is_last {
            self.commit(Outcome::Committed);
        }
        Ok(())
    }

    fn limit_memory(&mut self) -> Result<()> {
        let Some(open) = &mut self.open else { return Ok(()) };
        if open.is_xa {
            let prepared_bytes: usize = self.prepared.values().map(|held| held.bytes).sum();
            if prepared_bytes + open.held.bytes > self.held_bytes_max {
                return Err(Error::config("the prepared XA transactions exceed binlog.buffer.bytes")
                    .with_remedy("Raise binlog.buffer.bytes."));
            }
        } else if open.held.bytes > self.held_bytes_max {
            // A logged rollback is rare, so a large transaction fails only if one does follow.
            open.savepoints.clear();
            self.ready.extend(std::mem::take(&mut open.held).steps);
        }
        Ok(())
    }

    fn roll_back_to(&mut self, savepoint: &str, stamp: Stamp) -> Result<()> {
        let open = self.open(stamp);
        let Some(kept) = open.savepoints.get(savepoint) else {
            let reason = "a transaction rolls back more than binlog.buffer.bytes to a savepoint";
            return self.handle_content(Content::Defect(reason), stamp);
        };
        open.held.steps.truncate(*kept);
        Ok(())
    }

    fn resolve(&mut self, xid: String, is_committed: bool, stamp: Stamp) {
        let held = self.prepared.remove(&xid).filter(|_| is_committed);
        self.open(stamp).held.steps.extend(held.unwrap_or_default().steps);
        self.commit(Outcome::Resolved { xid, is_committed });
    }

    fn commit(&mut self, outcome: Outcome) {
        self.ready.extend(self.open.take().unwrap_or_default().held.steps);
        self.ready.push_back(Step::End(outcome));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a script in which any other word is a content, and returns the contents that pass.
    fn run(script: &str, held_bytes_max: usize) -> Result<String> {
        let mut framing = Framing::new(held_bytes_max);
        for word in script.split(' ') {
            let event = match word {
                "begin" => Event::Begin,
                "commit" => Event::Commit,
                "save" => Event::Savepoint("s".into()),
                "undo" => Event::RollbackTo("s".into()),
                "xa" => Event::XaStart,
                "prepare" => Event::XaPrepare { is_one_phase: false },
                "xa-commit" => Event::XaCommit(String::new()),
                "xa-rollback" => Event::XaRollback(String::new()),
                other => Event::Content(Content::RowsQuery(other.into())),
            };
            framing.handle(event, Stamp::default())?;
        }

        let passed = framing.ready.iter().map(|step| match step {
            Step::Content(Content::RowsQuery(word), _) => word.as_str(),
            Step::Content(Content::Defect(_), _) => "!",
            _ => "",
        });
        Ok(passed.collect())
    }

    #[test]
    fn only_committed_events_pass_in_the_order_of_their_commits() {
        assert_eq!(run("begin a save b undo c commit", 9999).unwrap(), "ac");
        assert_eq!(run("xa a prepare begin b commit xa-commit", 9999).unwrap(), "ba");
        assert_eq!(run("xa a prepare xa-rollback", 9999).unwrap(), "");
    }

    #[test]
    fn a_full_buffer_is_never_silent_about_uncommitted_events() {
        assert_eq!(run("begin save a b commit", 1).unwrap(), "ab");
        assert_eq!(run("begin save a undo commit", 1).unwrap(), "a!");
        assert!(run("xa a", 1).is_err());
    }
}
