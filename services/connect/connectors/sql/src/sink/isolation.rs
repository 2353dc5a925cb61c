//! Applies writes of which some fail, and finds those.
//!
//! Topics are read independently, so a child row can precede its parent, and a parent's delete those of its children.
//! A write that violates a foreign key is therefore deferred, and tried again after the others. The writes of one row
//! keep their order. The same goes for a captured row whose unique value may still belong to an outdated one.

use std::collections::BTreeMap;

use highwater_connect_api::{Error, ErrorKind, Origin, Result, TopicPartition};

use super::script::scripts;
use super::settings::Action;
use super::write::Write;
use crate::database::Connection;
use crate::dialect::Dialect;

/// The most deferred writes of a partition. Each failure costs round trips, so a pass defers the rest untried.
const DEFERRED_MAX: usize = 64;

/// A write, and the record that it comes from.
pub struct Entry {
    pub write: Write,
    pub origin: Origin,
    /// Whether it is a change of a captured table, whose other rows may be outdated in the copy.
    pub is_captured: bool,
    /// Whether a later repair writes or deletes its row.
    pub is_superseded: bool,
}

/// An entry that fails now, and may succeed after other writes.
pub struct Violation {
    pub position: usize,
    pub error: Error,
    pub is_foreign_key: bool,
}

/// The entries that could not be applied, by their positions.
#[derive(Default)]
pub struct Failures {
    /// These fail whatever comes later.
    pub refused: Vec<(usize, Error)>,
    pub violations: Vec<Violation>,
    /// The violations, and the entries that must follow them.
    deferred: BTreeMap<TopicPartition, Vec<usize>>,
}

/// Applies writes in order, up to the first that fails.
pub async fn apply(connection: &mut Connection, entries: impl Iterator<Item = &Entry>) -> Result<()> {
    let writes: Vec<_> = entries.map(|entry| &entry.write).collect();
    for script in scripts(connection.dialect(), &writes) {
        connection.execute(&script).await?;
    }
    Ok(())
}

/// Applies what it can within the open transaction. If nothing has failed, that can be committed.
pub async fn isolate(connection: &mut Connection, entries: &[Entry]) -> Result<Failures> {
    if connection.dialect() == Dialect::Postgres {
        // A deferred constraint would fail only at the commit, where no record can be blamed.
        connection.execute("SET CONSTRAINTS ALL IMMEDIATE").await?;
    }

    let mut remaining: Vec<_> = (0..entries.len()).collect();
    loop {
        // A pass may write the rows that deferred writes wait for, so passes repeat while they make progress.
        let count = remaining.len();
        let failures = pass(connection, entries, remaining).await?;
        remaining = failures.deferred.values().flatten().copied().collect();
        if remaining.is_empty() || remaining.len() == count || !failures.refused.is_empty() {
            return Ok(failures);
        }
        remaining.sort_unstable();
    }
}

/// Applies the entries at these positions in order, halving every part that fails.
async fn pass(connection: &mut Connection, entries: &[Entry], positions: Vec<usize>) -> Result<Failures> {
    let mut failures = Failures::default();
    let mut parts = vec![positions.as_slice()];
    while let Some(part) = parts.pop() {
        // Take the entries before the first that has to wait, or that entry alone if it comes first.
        let ready = part.iter().take_while(|position| !failures.must_follow(entries, **position)).count();
        let (part, rest) = part.split_at(ready.max(1).min(part.len()));
        if !rest.is_empty() {
            parts.push(rest);
        }
        if ready == 0
            && let &[position] = part
        {
            failures.defer(entries, position);
            continue;
        }

        connection.execute("SAVEPOINT part").await?;
        match apply(connection, part.iter().map(|position| &entries[*position])).await {
            Ok(()) => connection.execute("RELEASE SAVEPOINT part").await?,
            Err(error) if error.kind == ErrorKind::Data => {
                if let &[position] = part {
                    failures.add(entries, position, error, connection);
                } else {
                    let (first, second) = part.split_at(part.len() / 2);
                    parts.extend([second, first]);
                }
                connection.execute("ROLLBACK TO SAVEPOINT part; RELEASE SAVEPOINT part").await?;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(failures)
}

impl Failures {
    pub fn is_empty(&self) -> bool {
        self.refused.is_empty() && self.violations.is_empty()
    }

    fn add(&mut self, entries: &[Entry], position: usize, error: Error, connection: &Connection) {
        let Entry { write, origin, is_captured, is_superseded } = &entries[position];
        let error = error.about(&write.table.name);
        let is_foreign_key = connection.has_violated_foreign_key();
        if is_foreign_key || *is_captured && connection.may_have_conflicted(write.table.unique_keys.len()) {
            // The parent may be gone for good, or a later row may have the unique value. The source has then changed or
            // deleted this row too.
            // The delete of a changed key also saves values for its insert, so a repair does not replace it.
            let is_needed = !is_superseded || !write.before.is_empty();
            if is_needed && !is_overwritten(entries, position) {
                let error = error.with_remedy(match is_foreign_key {
                    true => "If the source enforces this foreign key, set foreign.key.checks=false.",
                    false => {
                        "If the source has this index too, delete the outdated row that has the value from the copy."
                    }
                });
                self.violations.push(Violation { position, error, is_foreign_key });
                self.defer(entries, position);
            }
        } else if self.deferred.contains_key(&origin.partition) {
            // It may have failed only because it has overtaken another, as with a unique value that changes rows.
            self.defer(entries, position);
        } else {
            self.refused.push((position, error));
        }
    }

    fn defer(&mut self, entries: &[Entry], position: usize) {
        self.deferred.entry(TopicPartition::clone(&entries[position].origin.partition)).or_default().push(position);
    }

    /// Whether an entry has to wait for one that is deferred.
    fn must_follow(&self, entries: &[Entry], position: usize) -> bool {
        let Entry { write, origin, .. } = &entries[position];
        let Some(deferred) = self.deferred.get(&origin.partition) else { return false };
        // The insert of a changed key copies values from the row under the old key, which `overlaps` does not compare.
        let reads_old_key = write.reads && !write.after.is_empty();
        let precedes = |earlier: &Write| earlier.overlaps(write) || (reads_old_key && earlier.action != Action::Delete);
        deferred.len() >= DEFERRED_MAX || deferred.iter().any(|earlier| precedes(&entries[*earlier].write))
    }
}

/// Whether a later write of the partition leaves the row in the same state with or without this one.
fn is_overwritten(entries: &[Entry], position: usize) -> bool {
    let Entry { write, origin, .. } = &entries[position];
    let of_partition = entries[position..].iter().filter(|entry| entry.origin.partition == origin.partition);
    let of_row = of_partition.map(|entry| &entry.write).filter(|later| later.overlaps(write));
    let replaces = |later: &Write| match later.action {
        Action::Delete | Action::Truncate => true,
        Action::Upsert => !later.reads && write.columns.iter().all(|column| later.columns.contains(column)),
        Action::Insert | Action::Update => false,
    };
    // A change of the key carries the row's values elsewhere.
    write.action != Action::Truncate && of_row.take_while(|later| later.before.is_empty()).skip(1).any(replaces)
}
