//! The rows that leave a step, as a stream or one of the kinds of table that Streams has.

use std::sync::Arc;

use highwater_sql_expr::{Value, ZonedWindows};
use highwater_sql_syntax::ast::SourceKind;
use highwater_sql_syntax::{Result, Type, fail};
use highwater_streams_engine::{Session, Stream, Table, Windowed};

use super::{Evaluator, Key, KeyEncoding, Projection, Row, parts_of};
use crate::observer::StepObserver;

/// `None` is a null value, which deletes the row of a table.
pub(super) type Changes = Stream<Key, Option<Row>>;

pub(super) enum Flow {
    /// A table gets a store only when a step needs one.
    Changes(Changes, SourceKind),
    Table(Table<Key, Row>),
    Windows(Table<Windowed<Key>, Row>, Option<Arc<ZonedWindows>>),
    Sessions(Table<Session<Key>, Row>),
}

impl Flow {
    pub fn stream(changes: Changes) -> Self {
        Self::Changes(changes, SourceKind::Stream)
    }

    pub fn project(self, projection: Projection) -> Self {
        if projection.is_identity && matches!(self, Self::Changes(_, SourceKind::Stream)) {
            return self;
        }

        let project = move |row: Row| projection.apply(row);
        match self {
            Self::Changes(changes, kind) => Self::Changes(changes.map_values(move |_, row| row.map(&project)), kind),
            Self::Table(table) => Self::Table(table.map_values(move |_, row| project(row))),
            Self::Windows(table, zoned) => Self::Windows(table.map_values(move |_, row| project(row)), zoned),
            Self::Sessions(table) => Self::Sessions(table.map_values(move |_, row| project(row))),
        }
    }

    /// The rows that pass are counted.
    pub fn filter(self, test: Evaluator) -> Self {
        let observer = test.observer.clone();
        match self {
            Self::Changes(changes, kind) => {
                assert_eq!(kind, SourceKind::Stream, "a table needs a store, to delete the rows that pass no longer");
                Self::stream(changes.filter(move |_, row| {
                    let passes = row.as_ref().is_some_and(|row| test.holds(row));
                    if passes {
                        observer.count();
                    }
                    passes
                }))
            }
            Self::Table(table) => Self::Table(table.filter(move |_, row| test.holds(row))).counted(observer),
            Self::Windows(table, zoned) => {
                Self::Windows(table.filter(move |_, row| test.holds(row)), zoned).counted(observer)
            }
            Self::Sessions(table) => Self::Sessions(table.filter(move |_, row| test.holds(row))).counted(observer),
        }
    }

    /// See [`Table::with_failing_rows`].
    pub fn with_failing_rows(self, has_accepted_failures: bool) -> Self {
        match self {
            Self::Changes(..) => self,
            Self::Table(table) => Self::Table(table.with_failing_rows(has_accepted_failures)),
            Self::Windows(table, zoned) => Self::Windows(table.with_failing_rows(has_accepted_failures), zoned),
            Self::Sessions(table) => Self::Sessions(table.with_failing_rows(has_accepted_failures)),
        }
    }

    /// A table's functions are also called for old values and lookups, so its rows are counted on a branch.
    pub fn counted(self, observer: StepObserver) -> Self {
        match &self {
            Self::Changes(changes, kind) => return Self::Changes(changes.peek(move |_, _| observer.count()), *kind),
            Self::Table(table) => _ = table.to_stream().peek(move |_, _| observer.count()),
            Self::Windows(table, _) => _ = table.to_stream().peek(move |_, _| observer.count()),
            Self::Sessions(table) => _ = table.to_stream().peek(move |_, _| observer.count()),
        }
        self
    }

    pub fn into_stream(self) -> Result<Changes> {
        let Self::Changes(stream, SourceKind::Stream) = self else {
            fail!("the plan has a table in the place of a stream")
        };
        Ok(stream)
    }

    /// The bounds of a window become the last parts of the key, as in `key_types`.
    pub fn into_changes(self, key_types: &[Type], encoding: KeyEncoding) -> Changes {
        let group_types = key_types[..key_types.len().saturating_sub(2)].to_vec();
        let with_bounds = move |group: &Key, start, end| {
            let mut parts = parts_of(group, &group_types);
            parts.extend([Value::Int64(start), Value::Int64(end)]);
            encoding.key_of(&parts, true)
        };

        match self {
            Self::Changes(changes, _) => changes,
            Self::Table(table) => table.to_stream(),
            // The sink knows the size, and needs no end.
            Self::Windows(table, None) => {
                table.to_stream().select_key(move |window, _| with_bounds(&window.key, window.start, window.start))
            }
            Self::Windows(table, Some(zoned)) => table
                .to_stream()
                .select_key(move |window, _| with_bounds(&window.key, window.start, zoned.end(window.start))),
            Self::Sessions(table) => {
                table.to_stream().select_key(move |session, _| with_bounds(&session.key, session.start, session.end))
            }
        }
    }
}
