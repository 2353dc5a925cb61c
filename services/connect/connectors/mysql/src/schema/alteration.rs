//! Applies the actions of one statement to a table.
//!
//! The server does not execute them from left to right. Names of existing columns and conditions refer to the table before
//! the statement, so `CHANGE a b INT, CHANGE b a INT` swaps two names. `AFTER` and new indexes refer to the new names.

use std::collections::BTreeSet;

use super::foreign_key::follow_foreign_keys;
use super::{Base, Column, ColumnType, Index, Literal, Session, SqlMode, TableDefinition, is_same_name};
use crate::ddl::{Action, ColumnClause, Placement, Understood};
use crate::types;

/// Both servers allow no more columns, and fewer indexes.
const ELEMENTS_MAX: usize = 4096;
/// The column of the primary key that MySQL generates for a table without one.
pub const ROW_ID: &str = "my_row_id";

/// A table while it is altered.
pub struct Alteration<'a> {
    pub table: TableDefinition,
    /// Whether existing rows get values that no record or header conveys.
    pub changes_rows: bool,
    old: &'a TableDefinition,
    session: &'a Session<'a>,
    /// The indexes to add once the columns are complete, each with whether it has `IF NOT EXISTS`.
    new_indexes: Vec<(Index, bool)>,
}

impl<'a> Alteration<'a> {
    pub fn apply(
        old: &'a TableDefinition,
        actions: &[Action],
        database_charset: Option<&str>,
        session: &'a Session<'a>,
    ) -> Understood<Self> {
        let mut alteration = Self { table: old.clone(), changes_rows: false, old, session, new_indexes: Vec::new() };
        let conversion = alteration.set_options(actions, database_charset)?;
        for action in actions {
            alteration.change_existing(action)?;
        }
        for action in actions {
            alteration.add_and_place(action)?;
        }
        alteration.keep_generated_key_first();

        for column in &mut alteration.table.columns {
            let is_converted = conversion.is_some() && column.ty.charset.as_deref() != Some("binary");
            let own = if is_converted { conversion.clone() } else { column.ty.charset.take() };
            set_charset(&mut column.ty, own.or_else(|| alteration.table.charset.clone()))?;
        }
        alteration.keep_indexes(actions);
        alteration.add_indexes()?;
        if let Some(keys) = &mut alteration.table.foreign_keys {
            follow_foreign_keys(keys, actions);
        }
        alteration.compare_values()?;
        Ok(alteration)
    }

    /// Applies the table's options. Returns the character set to which all columns are converted, if any.
    fn set_options(&mut self, actions: &[Action], database_charset: Option<&str>) -> Understood<Option<String>> {
        let resolve = |name: &str| {
            let charset = if name == "default" { database_charset } else { Some(name) };
            charset.map(str::to_owned).ok_or_else(unknown_charset)
        };
        let mut conversion = None;
        let mut default = None;
        for action in actions {
            if let Action::Unknown(reason) = action {
                return Err(reason.clone());
            } else if let Action::ConvertCharset(name) = action {
                conversion = Some(resolve(name)?);
            } else if let Action::SetCharset(name) = action {
                default = Some(resolve(name)?);
            } else if let Action::SetVersioning(is_versioned) = action {
                self.table.is_versioned = *is_versioned;
            } else if let Action::SetPartitioning(is_partitioned) = action {
                self.table.is_partitioned = *is_partitioned;
            } else if let Action::SetEngine(name) = action {
                self.table.has_other_engine = !is_same_name(name, "InnoDB");
            }
        }
        self.table.charset = default.or_else(|| conversion.clone()).or_else(|| self.old.charset.clone());
        Ok(conversion)
    }

    /// The first pass drops and renames columns, after which the table has the names that `AFTER` refers to.
    fn change_existing(&mut self, action: &Action) -> Understood<()> {
        if let Action::DropColumn { name, if_exists } = action {
            if let Some(position) = expect_column(self.existing(name), name, *if_exists)? {
                self.table.columns.remove(position);
            }
        } else if let Action::RenameColumn { from, to, if_exists } = action {
            if let Some(position) = expect_column(self.existing(from), from, *if_exists)? {
                rename(&mut self.table.columns[position], to);
                self.note_visibility(to, true);
            }
        } else if let Action::ChangeColumn { from, column, .. } = action
            && let Some(position) = self.existing(from)
        {
            rename(&mut self.table.columns[position], &column.name);
        }
        Ok(())
    }

    /// The second pass defines and places columns, in the order of the statement.
    fn add_and_place(&mut self, action: &Action) -> Understood<()> {
        if let Action::AddColumn { column, if_absent } = action {
            let exists = || self.old.position(&column.name).or(self.table.position(&column.name)).is_some();
            if !(*if_absent && exists()) {
                self.add_column(column)?;
            }
        } else if let Action::ChangeColumn { from, column, if_exists } = action {
            if let Some(position) = self.existing_or_added(from, *if_exists)? {
                self.define_column(position, column)?;
            }
        } else if let Action::SetDefault { name, default, if_exists } = action {
            if let Some(position) = self.existing_or_added(name, *if_exists)? {
                self.table.columns[position].default.clone_from(default);
            }
        } else if let Action::SetVisibility { name, is_visible } = action {
            self.note_visibility(name, *is_visible);
        } else if let Action::AddIndex { index, if_absent } = action {
            self.new_indexes.push((index.clone(), *if_absent));
        } else if let Action::AddPeriod(bounds) = action {
            for column in &mut self.table.columns {
                column.is_nullable &= !bounds.iter().any(|bound| is_same_name(bound, &column.name));
            }
        }

        if self.table.columns.len().max(self.new_indexes.len()) > ELEMENTS_MAX {
            return Err("too many columns or indexes".to_owned());
        }
        Ok(())
    }

    fn note_visibility(&mut self, column: &str, is_visible: bool) {
        if is_same_name(column, ROW_ID) {
            self.table.has_visible_row_id = is_visible;
        }
    }

    /// MySQL moves a generated invisible key back before any column that was placed `FIRST`. It recognizes the key
    /// by its definition, so this also holds for a table that was restored from a dump.
    fn keep_generated_key_first(&mut self) {
        let server = self.session.server;
        let is_unsupported = |table: &TableDefinition| table.is_partitioned || table.has_other_engine;
        if server.is_mariadb || server.version < 8_00_30 || is_unsupported(self.old) || is_unsupported(&self.table) {
            return;
        }

        let Some(first) = self.old.columns.first().filter(|first| is_same_name(&first.name, ROW_ID)) else { return };
        let is_counter =
            first.ty.base == Base::BigInt && first.ty.is_unsigned && first.default == Some(Literal::Expression);
        let is_invisible_key = !self.old.has_visible_row_id && self.old.primary_key() == [0];
        if is_counter
            && is_invisible_key
            && let Some(position) = self.existing(ROW_ID)
        {
            self.table.columns[..=position].rotate_right(1);
        }
    }

    /// Where the column is now that had this name before the statement.
    fn existing(&self, name: &str) -> Option<usize> {
        let id = self.old.columns[self.old.position(name)?].id;
        self.table.columns.iter().position(|column| column.id == id)
    }

    /// MariaDB can change a column in the statement that adds it.
    fn existing_or_added(&self, name: &str, if_exists: bool) -> Understood<Option<usize>> {
        let position = self.existing(name).or_else(|| self.table.position(name).filter(|_| !if_exists));
        expect_column(position, name, if_exists)
    }

    fn add_column(&mut self, clause: &ColumnClause) -> Understood<()> {
        self.table.push_column(&clause.name, clause.ty.clone());
        self.changes_rows |= clause.is_auto_increment;
        self.define_column(self.table.columns.len() - 1, clause)
    }

    /// Replaces the definition of a column, and moves it where the clause says.
    fn define_column(&mut self, position: usize, clause: &ColumnClause) -> Understood<()> {
        let mut column = self.table.columns.remove(position);
        let position = match &clause.placement {
            None => position,
            Some(Placement::First) => 0,
            Some(Placement::After(name)) => self.table.position(name).ok_or_else(|| unknown_column(name))? + 1,
        };

        let is_computed = clause.is_generated || clause.is_auto_increment;
        column.name.clone_from(&clause.name);
        column.ty = clause.ty.clone();
        column.is_nullable = clause.is_nullable.unwrap_or(true);
        column.default = if is_computed { Some(Literal::Expression) } else { clause.default.clone() };
        if clause.ty.base == Base::Timestamp && !self.session.explicit_defaults_for_timestamp && !is_computed {
            let is_first = self.table.columns[..position].iter().all(|other| other.ty.base != Base::Timestamp);
            add_timestamp_defaults(&mut column, clause, is_first);
        }
        self.table.columns.insert(position, column);
        self.note_visibility(&clause.name, !clause.is_invisible);
        self.table.is_versioned |= clause.is_versioned;
        self.changes_rows |= clause.is_generated;

        for (is_declared, name) in [(clause.is_primary, Index::PRIMARY), (clause.is_unique, "")] {
            if is_declared {
                let columns = vec![clause.name.clone()];
                self.new_indexes
                    .push((Index { name: name.to_owned(), columns, is_unique: true, is_hash: false }, false));
            }
        }
        Ok(())
    }

    /// Drops and renames indexes, and makes the others follow their columns.
    ///
    /// An unknown name is no error: it is that of a constraint, or of an index that the server added for a foreign key.
    fn keep_indexes(&mut self, actions: &[Action]) {
        self.table.indexes.clear();
        for old in &self.old.indexes {
            let columns = old.columns.iter().filter_map(|name| self.successor(name)).collect();
            let mut index = Index { columns, ..old.clone() };
            let mut is_dropped = index.columns.is_empty();
            for action in actions {
                if let Action::RenameIndex { from, to } = action
                    && is_same_name(from, &old.name)
                {
                    index.name.clone_from(to);
                }
                is_dropped |= matches!(action, Action::DropIndex(name) | Action::DropConstraint(name) if is_same_name(name, &old.name));
            }
            if !is_dropped {
                self.table.indexes.push(index);
            }
        }
    }

    /// The new name of an indexed column. One that is dropped and added again stays in its indexes.
    fn successor(&self, name: &str) -> Option<String> {
        let is_added = |position: &usize| self.table.columns[*position].id > self.old.last_column_id;
        let position = self.existing(name).or_else(|| self.table.position(name).filter(is_added))?;
        Some(self.table.columns[position].name.clone())
    }

    fn add_indexes(&mut self) -> Understood<()> {
        for (mut index, if_absent) in std::mem::take(&mut self.new_indexes) {
            let Some(first_column) = index.columns.first() else { continue };
            let stem = if index.name.is_empty() { first_column.clone() } else { index.name.clone() };
            if if_absent && self.table.index(&stem).is_some() {
                continue;
            }
            if let Some(name) = index.columns.iter().find(|name| self.table.position(name).is_none()) {
                return Err(unknown_column(name));
            }

            if index.name.is_empty() {
                let mut names = std::iter::once(stem.clone()).chain((2..).map(|number| format!("{stem}_{number}")));
                let is_free = |name: &String| self.table.index(name).is_none() && !is_same_name(name, Index::PRIMARY);
                index.name = names.find(is_free).expect("there are more names than indexes");
            }
            self.table.indexes.push(index);
        }

        let primary = self.table.index(Index::PRIMARY).map(|index| self.table.positions(index));
        for position in primary.into_iter().flatten() {
            self.table.columns[position].is_nullable = false;
        }
        Ok(())
    }

    /// Works out what has happened to the values of existing rows.
    fn compare_values(&mut self) -> Understood<()> {
        let mut names = BTreeSet::new();
        for column in &mut self.table.columns {
            if !names.insert(column.name.to_lowercase()) {
                return Err(format!("the column {} exists already", column.name));
            }

            if let Some(old) = self.old.columns.iter().find(|old| old.id == column.id) {
                // In a strict mode the statement would have failed for a value that does not fit.
                if !column.ty.is_like(&old.ty) || column.is_narrower(old) && !self.session.has(SqlMode::Strict) {
                    column.backfill = None;
                    self.changes_rows = true;
                }
            } else if column.default.is_some() || !column.is_nullable {
                column.backfill = types::backfill(column);
                // An implicit default is not in the schema, from which most sinks fill their old rows.
                self.changes_rows |= column.backfill.is_none() || column.default.is_none();
            }
        }
        Ok(())
    }
}

/// Follows only the names of the columns, for a table whose definition is outdated.
pub fn follow_renames(table: &mut TableDefinition, actions: &[Action]) {
    let mut renames = Vec::new();
    for action in actions {
        if let Action::RenameColumn { from, to, .. }
        | Action::ChangeColumn { from, column: ColumnClause { name: to, .. }, .. } = action
        {
            // A statement that was not followed may have added the column. Its type is never used.
            if table.position(from).is_none() {
                table.push_column(from, ColumnType::new(Base::Blob));
            }
            renames.extend(table.position(from).map(|position| (table.columns[position].id, to)));
        } else if let Action::DropColumn { name, .. } = action {
            table.columns.retain(|column| !is_same_name(&column.name, name));
        }
    }

    for column in &mut table.columns {
        if let Some((_, name)) = renames.iter().find(|(id, _)| *id == column.id) {
            rename(column, name);
        }
    }
}

fn rename(column: &mut Column, name: &str) {
    if column.name != name {
        let old = std::mem::replace(&mut column.name, name.to_owned());
        column.former_names.insert(old.clone());
        column.original_name.get_or_insert(old);
    }
}

/// What the server adds to a `TIMESTAMP` without `explicit_defaults_for_timestamp`.
fn add_timestamp_defaults(column: &mut Column, clause: &ColumnClause, is_first: bool) {
    column.is_nullable = clause.is_nullable.unwrap_or(false);
    if !column.is_nullable && column.default.is_none() {
        let is_automatic = is_first && !clause.has_on_update;
        column.default = Some(if is_automatic { Literal::Now } else { Literal::Number("0".to_owned()) });
    }
}

/// Completes a type with the character set that is in effect for its column. Text in `binary` is a binary type.
fn set_charset(ty: &mut ColumnType, charset: Option<String>) -> Understood<()> {
    ty.charset = None;
    match (ty.base, charset.as_deref() == Some("binary")) {
        (Base::Char, true) => ty.base = Base::Binary,
        (Base::VarChar, true) => ty.base = Base::VarBinary,
        (Base::Text, true) => ty.base = Base::Blob,
        (Base::Char | Base::VarChar | Base::Text, false) => ty.charset = Some(charset.ok_or_else(unknown_charset)?),
        (Base::Enum | Base::Set, true) => ty.charset = charset,
        (_, _) => {
            for label in &mut ty.labels {
                label.truncate(label.trim_end_matches(' ').len());
            }
        }
    }
    Ok(())
}

fn expect_column(position: Option<usize>, name: &str, may_be_absent: bool) -> Understood<Option<usize>> {
    if position.is_some() || may_be_absent { Ok(position) } else { Err(unknown_column(name)) }
}

fn unknown_column(name: &str) -> String {
    format!("the known definition has no column {name}")
}

fn unknown_charset() -> String {
    "the character set of the database is unknown".to_owned()
}
