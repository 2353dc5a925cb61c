//! Top-N on Streams. A record costs one read unless it changes the first N rows, and otherwise at most N.
//!
//! In the repartition and the store, a row is followed by its *position*: bytes that sort by `ORDER BY`, and then by
//! the key of a table's row. Rows of a stream that have one position are ordered by their columns.
//!
//! | Key in a partition | Value |
//! |---|---|
//! | `0, index` | One of the first N rows |
//! | `1, position` | A further row of a table, which may move up later |
//!
//! Invariant: there are further rows only if there are N first ones, and they sort after those.

use std::sync::Arc;

use highwater_sql_expr::{Value, value};
use highwater_sql_syntax::Type;
use highwater_streams_engine::{Group, GroupOperator, Result, RowChange, Table};

use super::grouping::Grouping;
use super::oversized::without_oversized;
use super::sorter::{Sorter, partition_key, partition_parts};
use super::{Assembly, Evaluator, Flow, Key, Row, parts_of, types_of};
use crate::plan::{Expiry, Step, TopN};

const FIRST: u8 = 0;
const FURTHER: u8 = 1;

struct Ranking {
    top: TopN,
    partition: Evaluator,
    /// For a partition with a single result.
    grouping: Grouping,
    partition_types: Vec<Type>,
    sorter: Sorter,
    /// The types of the input's key, if it is a table.
    table_key: Option<Vec<Type>>,
}

impl Assembly<'_> {
    pub(super) fn top_n(&self, step: &Step, top: &TopN, input: &Step) -> crate::Result<Flow> {
        let name = step.store_name(&self.plan.root);
        let rows = self.stored(input)?;
        let ranking = Arc::new(Ranking {
            top: top.clone(),
            partition: self.evaluator(step, &top.ordering.partition)?,
            grouping: self.grouping(step, &top.ordering.partition)?,
            partition_types: types_of(&top.ordering.partition),
            sorter: self.sorter(step, &[&top.ordering.order[..], &top.ordering.ties].concat())?,
            table_key: matches!(rows, Flow::Table(_)).then(|| input.key_types()),
        });
        if let Flow::Table(table) = rows {
            return Ok(Flow::Table(ranking.over_table(&name, &table)));
        }

        let sender = Arc::clone(&ranking);
        let placed = rows.into_stream()?.flat_map(move |key, row| {
            let row = sender.partition.observer.require_value(row)?;
            Some((sender.group_of(&row), sender.with_position(&key, row)))
        });
        Ok(Flow::Table(placed.process_groups(&name, ranking)))
    }
}

impl Ranking {
    fn over_table(self: Arc<Self>, name: &str, table: &Table<Key, Row>) -> Table<Key, Row> {
        let table = if self.top.has_number_in_key() { table.clone() } else { self.grouping.checked(table) };

        let sorter = Arc::clone(&self);
        let positioned = table.map_values(move |key, row| sorter.with_position(key, row));
        let fitting = without_oversized(&positioned, self.partition.observer.clone(), |row| row.to_bytes().len());

        let sender = Arc::clone(&self);
        fitting.group_by(move |_, row| (sender.group_of(&row), row)).process_groups(name, self)
    }

    fn with_position(&self, key: &Key, mut row: Row) -> Row {
        let ties = self.table_key.as_ref().map(|types| parts_of(key, types)).unwrap_or_default();
        let position = self.sorter.unique_position(&row, &ties);
        row.0.push(Value::Bytes(position.into()));
        row
    }

    /// A group with a single result has that result's key, so that joins and lookups find it.
    fn group_of(&self, row: &Row) -> Key {
        if self.top.has_number_in_key() {
            partition_key(self.partition.values(row))
        } else if self.table_key.is_some() {
            self.grouping.key(row)
        } else {
            self.grouping.key_of_new(row)
        }
    }

    fn parts_of_group(&self, key: &Key) -> Vec<Value> {
        if self.top.has_number_in_key() { partition_parts(key) } else { parts_of(key, &self.partition_types) }
    }

    fn first_rows(&self, group: &Group<'_, '_>) -> Result<Vec<Row>> {
        (0..self.top.limit).map_while(|index| group.get(&first_key(index)).transpose()).collect()
    }

    /// A stream deletes nothing, so none of its further rows is needed again.
    fn maybe_keep(&self, group: &mut Group<'_, '_>, row: &Row) -> Result<()> {
        if self.table_key.is_some() { group.put(&further_key(row), Some(row)) } else { Ok(()) }
    }

    /// Applies changes that are among the first rows, and returns the new first rows.
    fn rearrange(
        &self,
        group: &mut Group<'_, '_>,
        before: &[Row],
        old: Option<Row>,
        new: Vec<Row>,
    ) -> Result<Vec<Row>> {
        let mut rows = before.to_vec();
        if let Some(old) = old {
            rows.retain(|row| position(row) != position(&old));
        }
        for row in new {
            rows.insert(rows.partition_point(|other| !precedes(&row, other)), row);
        }

        for displaced in rows.split_off(self.top.limit.min(rows.len())) {
            self.maybe_keep(group, &displaced)?;
        }
        if rows.len() < self.top.limit
            && let Some(last) = before.get(self.top.limit - 1)
            && let Some(next) = group.first_from::<Row>(&further_key(last))?
        {
            group.put::<Row>(&further_key(&next), None)?;
            rows.push(next);
        }
        Ok(rows)
    }

    fn change(&self, group: &Key, index: usize, old: Option<&Row>, new: Option<&Row>) -> RowChange<Key, Row> {
        let mut key = group.clone();
        if self.top.has_number_in_key() {
            let mut parts = partition_parts(group);
            parts.push(row_number(index));
            key = self.partition.key_encoding.key_of(&parts, true);
        }
        RowChange { key, old: old.map(|row| numbered(row, index)), new: new.map(|row| numbered(row, index)) }
    }
}

impl GroupOperator<Key, Row> for Ranking {
    fn has_expiry(&self) -> bool {
        self.top.expiry.is_some()
    }

    fn expiry(&self, key: &Key, time: i64) -> i64 {
        match self.top.expiry {
            Some(Expiry::Idle { ttl_ms }) => time.saturating_add(ttl_ms),
            Some(Expiry::Window { part, unit_ms, after_ms }) => {
                let window = self.parts_of_group(key).get(part).and_then(value::integer);
                window.map_or(i64::MAX, |window| window.saturating_mul(unit_ms).saturating_add(after_ms))
            }
            None => i64::MAX,
        }
    }

    fn apply(
        &self,
        group: &mut Group<'_, '_>,
        key: &Key,
        mut old: Option<Row>,
        mut new: Vec<Row>,
    ) -> Result<Vec<RowChange<Key, Row>>> {
        if let Some(last) = group.get::<Row>(&first_key(self.top.limit - 1))? {
            if let Some(row) = old.take_if(|row| position(row) > position(&last)) {
                group.put::<Row>(&further_key(&row), None)?;
            }
            for row in new.extract_if(.., |row| position(row) > position(&last)) {
                self.maybe_keep(group, &row)?;
            }
        }
        if old.is_none() && new.is_empty() {
            return Ok(Vec::new());
        }

        let before = self.first_rows(group)?;
        let after = self.rearrange(group, &before, old, new)?;

        let mut changes = Vec::new();
        for index in 0..before.len().max(after.len()) {
            if before.get(index).map(Row::to_bytes) != after.get(index).map(Row::to_bytes) {
                group.put(&first_key(index), after.get(index))?;
                changes.push(self.change(key, index, before.get(index), after.get(index)));
            }
        }
        Ok(changes)
    }

    /// An idle partition may start anew, and its old rows must not remain among the new ones.
    fn expire(&self, group: &Group<'_, '_>, key: &Key) -> Result<Vec<RowChange<Key, Row>>> {
        let Some(Expiry::Idle { .. }) = self.top.expiry else { return Ok(Vec::new()) };
        let rows = self.first_rows(group)?;
        Ok(rows.iter().enumerate().map(|(index, row)| self.change(key, index, Some(row), None)).collect())
    }

    fn look_up(&self, group: &Group<'_, '_>) -> Result<Option<Row>> {
        Ok(group.get(&first_key(0))?.map(|row| numbered(&row, 0)))
    }
}

fn position(row: &Row) -> &[u8] {
    if let Some(Value::Bytes(position)) = row.0.last() { position } else { &[] }
}

fn precedes(row: &Row, other: &Row) -> bool {
    let mut columns = row.0.iter().zip(&other.0).map(|(own, other)| value::compare(own, other));
    if position(row) == position(other) {
        columns.find(|order| order.is_ne()).is_some_and(|order| order.is_lt())
    } else {
        position(row) < position(other)
    }
}

/// A row with its number in the place of its position.
fn numbered(row: &Row, index: usize) -> Row {
    let mut row = row.clone();
    row.0.pop();
    row.0.push(row_number(index));
    row
}

fn row_number(index: usize) -> Value {
    Value::Int64(index as i64 + 1)
}

fn first_key(index: usize) -> Vec<u8> {
    [&[FIRST][..], &(index as u32).to_be_bytes()].concat()
}

fn further_key(row: &Row) -> Vec<u8> {
    [&[FURTHER], position(row)].concat()
}
