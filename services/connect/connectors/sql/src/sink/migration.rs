//! The statements that make a target table follow its source.
//!
//! * A column's comment names the source column that it copies, so it changes atomically with the column.
//! * No statement loses a value: types only widen, and a column whose name is needed gets another name.
//! * Each step is planned from the table's description alone, so any task can continue after any step.
//!
//! Such a comment is a mark. A change is one record's effect on a table, and its lineage gives each field the id of its
//! source column, which survives a rename. A table follows the source table that its marks name.

use std::collections::BTreeSet;
use std::fmt;

use highwater_connect_api::{Error, Result};

use super::change::Change;
use super::column_type::{column_type, is_too_long, make_indexable, overflows, verbatim_json_type, widened};
use super::datum::Datum;
use super::definition::definition;
use super::hints::SourceType;
use super::settings::Settings;
use super::tables::Table;
use crate::database::Column;
use crate::dialect::Dialect;

const MARK_PREFIX: &str = "highwater:";
/// The id in the mark of a column that copies none any more.
const RETIRED: u64 = 0;
/// The OIDs of the types among which a value keeps its meaning: exact numbers, floats and texts.
const RELATED_TYPES: [&[u32]; 3] = [&[20, 21, 23, 1700], &[700, 701], &[25, 1042, 1043]];
/// How much of its name a column keeps when it is set aside, so that the suffix fits.
const STEM_BYTES_MAX: usize = 48;

/// Plans how to adapt one table to one change.
pub struct Migration<'a> {
    pub settings: &'a Settings,
    pub table: &'a Table,
    pub change: &'a Change<'a>,
}

/// One atomic change of a table.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Adds a column. A failure may be the record's fault.
    Add(String),
    /// Changes what exists. No record is skipped if it fails.
    Alter(String),
    /// The same for the primary key.
    Rekey(String),
    /// Sets comments, which only the table's owner can.
    Mark(String),
}

/// The source of a column.
#[derive(Clone, Copy)]
pub struct Mark {
    pub table: u64,
    pub id: u64,
    /// The LSN of the change that gave the column its name or type. Other partitions may still have older records.
    lsn: u64,
    source_type: SourceType,
}

impl Migration<'_> {
    /// `None` once the table can take the change.
    pub fn next_step(&self) -> Result<Option<Step>> {
        if let Some(statement) = self.rename()? {
            return Ok(Some(Step::Alter(statement)));
        }

        for (name, datum) in self.change.fields() {
            let step = match self.table.column_of(self.change, name) {
                Some(column) => self.retype(column, name, datum).map(Step::Alter),
                None => self.add(name, datum)?,
            };
            if step.is_some() {
                return Ok(step);
            }
        }

        let constraints = || self.change_key().map(Step::Rekey).or_else(|| self.allow_nulls().map(Step::Alter));
        Ok(self.mark().map(Step::Mark).or_else(constraints))
    }

    /// The next statement that follows a rename in the source. A record older than any mark renames nothing.
    fn rename(&self) -> Result<Option<String>> {
        let Some(lineage) = self.table.lineage_of(self.change) else { return Ok(None) };
        if self.table.marks.iter().flatten().any(|mark| mark.lsn > self.change.lsn) {
            return Ok(None);
        }

        for (field, id) in &lineage.ids {
            let Some(column) = self.table.marked(*id) else { continue };
            match self.table.position(field) {
                Some(holder) if holder == column => {}
                Some(holder) => return Ok(Some(self.set_aside(holder))),
                None => {
                    return Ok(Some(self.relabel(column, &self.settings.new_name(field)?, self.table.marks[column])));
                }
            }
        }
        Ok(None)
    }

    /// The statement that frees a column's name and keeps its values.
    fn set_aside(&self, column: usize) -> String {
        self.relabel(column, &self.spare_name(column), self.table.marks[column])
    }

    fn spare_name(&self, column: usize) -> String {
        let name = &self.table.columns[column].name;
        let stem = &name[..name.floor_char_boundary(STEM_BYTES_MAX)];
        let mut names = (1..=self.table.columns.len() + 1).map(|number| format!("{stem}_dropped_{number}"));
        let unused = names.find(|name| self.table.position(name).is_none());
        unused.expect("there are more names than columns")
    }

    /// Gives a column a name and a mark.
    fn relabel(&self, column: usize, name: &str, mark: Option<Mark>) -> String {
        let Table { name: table, quoted, columns, .. } = self.table;
        let new = self.settings.dialect.name(name);
        let rename = format!("ALTER TABLE {table} RENAME COLUMN {} TO {new}", quoted[column]);
        let Some(mark) = mark else { return rename };

        let comment = Mark { lsn: mark.lsn.max(self.change.lsn), ..mark }.to_string();
        match self.settings.dialect {
            Dialect::Postgres if new == quoted[column] => self.comment_on(&new, &comment),
            Dialect::Postgres => format!("{rename}; {}", self.comment_on(&new, &comment)),
            Dialect::MySql => {
                let renamed = Column { name: name.to_owned(), comment, ..columns[column].clone() };
                format!("ALTER TABLE {table} {}", self.redefine(column, &renamed))
            }
        }
    }

    /// The next step towards a column for a field. A null without a schema has no type and needs no column.
    fn add(&self, name: &str, datum: Datum<'_>) -> Result<Option<Step>> {
        let Self { settings, table, change } = self;
        let is_followed = table.lineage_of(change).is_some();
        let mark = Mark::of(change, name).filter(|_| is_followed);
        let Some(definition) = definition(settings, change, name, datum, mark)? else { return Ok(None) };

        let missing = format!("the table {} has no column {}", table.name, settings.dialect.name(name));
        if !settings.evolves {
            return Err(Error::data(missing)
                .with_remedy("Add the column, set auto.evolve=true, or list the field in field.exclude.list."));
        }

        // The existing rows would have no value in it, so the key would find none of them.
        if !is_followed && change.selects_rows() && change.key.iter().any(|(field, _)| *field == name) {
            return Err(Error::data(format_args!("{missing} for the record's key"))
                .with_remedy("Rename the column, or change the table's key, as in the source."));
        }
        Ok(Some(match table.position(name) {
            Some(holder) => Step::Alter(self.set_aside(holder)),
            None => Step::Add(format!("ALTER TABLE {} ADD COLUMN {definition}", table.name)),
        }))
    }

    /// The statement that adapts a column to its field's type.
    ///
    /// A column may be narrower than its field on purpose. It changes only with its source, or for a value's sake.
    fn retype(&self, column: usize, field: &str, datum: Datum<'_>) -> Option<String> {
        let Self { settings, table, change } = self;
        let described = &table.columns[column];
        if !settings.evolves || described.is_generated {
            return None;
        }

        let mark = table.lineage_of(change).and(table.marks[column]);
        let marks = mark.zip(Mark::of(change, field));
        let retyped = marks.filter(|(old, new)| old.source_type != new.source_type && old.lsn <= new.lsn);
        let verbatim = retyped.and_then(|_| verbatim_json_type(settings.dialect, change, field));
        let wider = if mark.is_some() && is_too_long(described, datum) {
            column_type(settings.dialect, datum)
        } else if verbatim.is_some() && column_type(settings.dialect, datum).as_ref() == Some(&described.type_name) {
            // `json` holds every value of `jsonb`.
            verbatim.clone()
        } else {
            let wider = widened(settings.dialect, &described.class, datum);
            wider.filter(|_| retyped.is_some() || overflows(&described.class, datum))
        };

        match (wider.filter(|ty| *ty != described.type_name), retyped) {
            (Some(ty), _) => Some(self.widen(column, ty, retyped.map(|(_, new)| new))),
            (None, None) => None,
            (None, Some((old, new))) => {
                let needed = verbatim.or_else(|| column_type(settings.dialect, datum));
                let is_same = needed.as_ref() == Some(&described.type_name);
                if is_same || described.is_primary || are_related(old.source_type, new.source_type) {
                    Some(self.relabel(column, &described.name, Some(new)))
                } else {
                    // The source has converted the values, and only a new snapshot has the results.
                    Some(self.relabel(column, &self.spare_name(column), Some(Mark { id: RETIRED, ..old })))
                }
            }
        }
    }

    fn widen(&self, column: usize, mut ty: String, mark: Option<Mark>) -> String {
        let Table { name: table, quoted, columns, .. } = self.table;
        let name = &quoted[column];
        let comment = mark.map_or_else(|| columns[column].comment.clone(), |mark| mark.to_string());
        if self.settings.dialect == Dialect::Postgres {
            return format!("ALTER TABLE {table} ALTER {name} TYPE {ty}; {}", self.comment_on(name, &comment));
        }

        if columns[column].is_primary {
            make_indexable(std::slice::from_mut(&mut ty));
        }
        let wider = Column { type_name: ty, comment, ..columns[column].clone() };
        format!("ALTER TABLE {table} {}", self.redefine(column, &wider))
    }

    /// The statements that mark the columns which have no comment yet.
    ///
    /// MySQL takes a comment only with a column's definition, so there the sink marks only the columns that it creates.
    fn mark(&self) -> Option<String> {
        let Self { table, change, .. } = self;
        let lineage = change.lineage.filter(|_| table.is_markable)?;
        if table.marks.iter().flatten().any(|mark| mark.table != lineage.table) {
            return None;
        }

        let comment = |(name, _)| {
            let column = table.column_of(change, name).filter(|column| table.columns[*column].comment.is_empty())?;
            Some(self.comment_on(&table.quoted[column], &Mark::of(change, name)?.to_string()))
        };
        let statements: Vec<_> = change.fields().filter_map(comment).collect();
        (!statements.is_empty()).then(|| statements.join("; "))
    }

    /// Replaces a primary key that came from the source, if no unique index matches the record's key.
    fn change_key(&self) -> Option<String> {
        let Self { settings, table, change } = self;
        table.lineage_of(change)?;
        if !settings.has_source_key() || change.key.is_empty() {
            return None;
        }

        let key: Vec<_> = change.key.iter().filter_map(|(name, _)| table.column_of(change, name)).collect();
        if table.unique_keys.contains(&key.iter().copied().collect::<BTreeSet<_>>()) {
            return None;
        }

        let primary: Vec<_> = table.columns.iter().zip(&table.marks).filter(|(column, _)| column.is_primary).collect();
        if primary.is_empty() || primary.iter().any(|(_, mark)| mark.is_none()) {
            return None;
        }
        Some(self.replace_primary_key(key))
    }

    /// The statement that makes the columns at these positions the primary key.
    fn replace_primary_key(&self, key: Vec<usize>) -> String {
        let Self { settings, table, .. } = self;
        let names: Vec<_> = key.iter().map(|column| table.quoted[*column].as_str()).collect();
        let add = format!("ADD PRIMARY KEY ({})", names.join(", "));
        if settings.dialect == Dialect::Postgres {
            let drop = format!(
                "BEGIN EXECUTE (SELECT format('ALTER TABLE %s DROP CONSTRAINT %I', conrelid::regclass, conname) \
                 FROM pg_constraint WHERE contype = 'p' AND conrelid = {}::regclass); END",
                settings.dialect.text(&table.name)
            );
            return format!("DO {}; ALTER TABLE {} {add}", settings.dialect.text(&drop), table.name);
        }

        let mut statement = format!("ALTER TABLE {} DROP PRIMARY KEY, {add}", table.name);

        // An AUTO_INCREMENT column has to lead some index.
        let counter = table.columns.iter().position(|column| column.is_primary && column.attributes.is_auto_increment);
        if let Some(counter) = counter.filter(|counter| key.first() != Some(counter)) {
            statement += &format!(", ADD KEY ({})", table.quoted[counter]);
        }

        let mut types: Vec<_> = key.iter().map(|column| table.columns[*column].type_name.clone()).collect();
        make_indexable(&mut types);
        for (column, ty) in key.into_iter().zip(types) {
            let indexed = Column { type_name: ty, is_nullable: false, ..table.columns[column].clone() };
            statement += &format!(", {}", self.redefine(column, &indexed));
        }
        statement
    }

    /// Drops NOT NULL from a column that the source has dropped, or in which it has a null.
    fn allow_nulls(&self) -> Option<String> {
        let Self { settings, table, change } = self;
        let lineage = table.lineage_of(change)?;
        let gets_null = |mark: &Mark| match lineage.ids.iter().find(|(_, id)| **id == mark.id) {
            Some((field, _)) => change.sets_null(field),
            None => mark.lsn <= change.lsn,
        };
        let position = table.columns.iter().zip(&table.marks).position(|(column, mark)| {
            !column.is_nullable && !column.is_primary && mark.as_ref().is_some_and(gets_null)
        })?;

        let column = &table.columns[position];
        let name = &table.quoted[position];
        let action = match settings.dialect {
            Dialect::Postgres => format!("ALTER {name} DROP NOT NULL"),
            Dialect::MySql => {
                let mut nullable = Column { is_nullable: true, ..column.clone() };
                // A counter would replace each null with a number.
                nullable.attributes.is_auto_increment = false;
                self.redefine(position, &nullable)
            }
        };
        Some(format!("ALTER TABLE {} {action}", table.name))
    }

    fn comment_on(&self, quoted_column: &str, comment: &str) -> String {
        format!("COMMENT ON COLUMN {}.{quoted_column} IS {}", self.table.name, Dialect::Postgres.text(comment))
    }

    /// The clause that replaces the whole definition of a MySQL column.
    fn redefine(&self, position: usize, wanted: &Column) -> String {
        let Column { type_name, attributes, .. } = wanted;
        let old = &self.table.quoted[position];
        let new = Dialect::MySql.name(&wanted.name);
        let nullability = match (wanted.is_nullable, wanted.is_generated) {
            (false, _) => " NOT NULL",
            (true, false) => " NULL",
            (true, true) => "",
        };

        let clauses = attributes.clauses(type_name);
        let comment = comment_clause(&wanted.comment);
        let check = attributes.check_clause(old, &new);
        format!("CHANGE {old} {new} {type_name}{clauses}{nullability}{comment}{check}")
    }
}

impl Step {
    pub fn statement(&self) -> &str {
        let (Self::Add(statement) | Self::Alter(statement) | Self::Rekey(statement) | Self::Mark(statement)) = self;
        statement
    }

    /// Whether an older record of another partition could undo it, or could need a column's earlier name.
    pub fn needs_order(&self, change: &Change<'_>) -> bool {
        match self {
            Self::Rekey(_) => true,
            Self::Alter(_) => change.lineage.is_some(),
            Self::Add(_) | Self::Mark(_) => false,
        }
    }
}

impl Mark {
    /// The mark for the column of a field, if the change identifies its source.
    pub fn of(change: &Change<'_>, field: &str) -> Option<Self> {
        let lineage = change.lineage?;
        let source_type = *lineage.types.get(field)?;
        Some(Self { table: lineage.table, id: *lineage.ids.get(field)?, lsn: change.lsn, source_type })
    }

    pub fn parse(comment: &str) -> Option<Self> {
        let mut parts = comment.strip_prefix(MARK_PREFIX)?.split(':');
        Some(Self {
            table: parts.next()?.parse().ok()?,
            id: parts.next()?.parse().ok()?,
            lsn: parts.next()?.parse().ok()?,
            source_type: (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?),
        })
    }
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { table, id, lsn, source_type: (oid, modifier) } = self;
        write!(f, "{MARK_PREFIX}{table}:{id}:{lsn}:{oid}:{modifier}")
    }
}

fn are_related((old, _): SourceType, (new, _): SourceType) -> bool {
    old == new || RELATED_TYPES.iter().any(|types| types.contains(&old) && types.contains(&new))
}

/// A comment in MySQL's definition of a column. It cannot be hexadecimal, and the sink's `sql_mode` allows escapes.
pub fn comment_clause(comment: &str) -> String {
    format!(" COMMENT '{}'", comment.replace('\\', r"\\").replace('\'', "''"))
}
