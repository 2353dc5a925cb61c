//! Writes as statements, and statements as scripts that take one round trip each.
//!
//! Only neighbours share a statement, so the order of the records holds across keys and tables, as foreign keys and
//! unique indexes need. The exception is an upsert in PostgreSQL, which must not meet a key twice: the later row takes
//! the earlier one's place. If that violates a constraint, the task retries in smaller parts.
//!
//! A write is one record's effect on a table, with its values as SQL. A run is the adjacent writes of one statement.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::settings::Action;
use super::write::Write;
use crate::dialect::Dialect;

/// The size at which a statement or a script is complete. One row may be larger.
pub const SCRIPT_BYTES: usize = 256 * 1024;

/// The scripts that make these writes, in order.
pub fn scripts(dialect: Dialect, writes: &[&Write]) -> Vec<String> {
    let mut scripts: Vec<String> = Vec::new();
    let mut rest = writes;
    while let Some(first) = rest.first() {
        let (run, later) = rest.split_at(run_length(rest));
        rest = later;

        let statements = first.before.iter().cloned().chain(statement(dialect, run)).chain(first.after.iter().cloned());
        for statement in statements {
            match scripts.last_mut().filter(|script| script.len() + statement.len() < SCRIPT_BYTES) {
                Some(script) => script.extend([";\n", &statement]),
                None => scripts.push(statement),
            }
        }
    }
    scripts
}

/// How many writes from the start share a statement.
fn run_length(writes: &[&Write]) -> usize {
    let first = &writes[0];
    let is_plain = |write: &Write| !write.reads && write.before.is_empty() && write.after.is_empty();
    let can_share = match first.action {
        Action::Insert | Action::Upsert => true,
        Action::Delete => first.key_length == 1,
        Action::Update | Action::Truncate => false,
    };
    if !can_share || !is_plain(first) {
        return 1;
    }

    let mut bytes = first.bytes();
    let joins = |write: &&Write| {
        bytes += write.bytes();
        let is_alike =
            write.action == first.action && write.key_length == first.key_length && write.columns == first.columns;
        bytes < SCRIPT_BYTES && Rc::ptr_eq(&write.table, &first.table) && is_alike && is_plain(write)
    };
    1 + writes[1..].iter().copied().take_while(joins).count()
}

/// The statement for a run of writes. An update that has nothing but a key needs none.
fn statement(dialect: Dialect, run: &[&Write]) -> Option<String> {
    let first = &run[0];
    let table = &first.table.name;
    Some(match first.action {
        Action::Insert | Action::Upsert => insert(dialect, run),
        Action::Update => {
            let assignments: Vec<_> = first.equations().skip(first.key_length).collect();
            if assignments.is_empty() {
                return None;
            }
            format!("UPDATE {table} SET {} WHERE {}", assignments.join(", "), first.condition())
        }
        Action::Delete if run.len() == 1 => format!("DELETE FROM {table} WHERE {}", first.condition()),
        Action::Delete => {
            let keys: Vec<_> = run.iter().map(|write| write.values[0].as_str()).collect();
            format!("DELETE FROM {table} WHERE {} IN ({})", first.table.quoted[first.columns[0]], keys.join(","))
        }
        // MySQL's TRUNCATE would commit the transaction.
        Action::Truncate => format!("DELETE FROM {table}"),
    })
}

fn insert(dialect: Dialect, run: &[&Write]) -> String {
    let first = &run[0];
    let is_upsert = first.action == Action::Upsert;
    let names: Vec<_> = first.columns.iter().map(|column| first.table.quoted[*column].as_str()).collect();
    let overriding = if dialect == Dialect::Postgres { " OVERRIDING SYSTEM VALUE" } else { "" };
    let mut statement = format!("INSERT INTO {} ({}){overriding} VALUES ", first.table.name, names.join(", "));

    let rows = if is_upsert && dialect == Dialect::Postgres { last_of_each_key(run) } else { run.to_vec() };
    for (index, write) in rows.into_iter().enumerate() {
        statement.extend([if index == 0 { "(" } else { ",(" }, &write.values.join(","), ")"]);
    }

    if is_upsert {
        let (keys, others) = names.split_at(first.key_length);
        let lacks_key_column = |index: &BTreeSet<usize>| first.key_columns().iter().any(|key| !index.contains(key));
        statement += &dialect.on_conflict(keys, others, first.table.unique_keys.iter().any(lacks_key_column));
    }
    statement
}

/// The last write of each key, in the place of that key's first write.
fn last_of_each_key<'a>(run: &[&'a Write]) -> Vec<&'a Write> {
    let mut rows = Vec::with_capacity(run.len());
    let mut places = BTreeMap::new();
    for &write in run {
        match places.entry(write.key()) {
            Entry::Occupied(place) => rows[*place.get()] = write,
            Entry::Vacant(place) => {
                place.insert(rows.len());
                rows.push(write);
            }
        }
    }
    rows
}
