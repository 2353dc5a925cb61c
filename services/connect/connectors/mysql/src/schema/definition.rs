//! The definition of one table. Its JSON is stored with the offsets, so the names of fields and variants must not change.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::ForeignKey;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TableName {
    pub database: String,
    pub table: String,
}

const DROPPED_NAMES_MAX: usize = 64;

/// What is needed to read a table's rows, and to follow its alterations.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TableDefinition {
    /// The scope of the columns' ids: a hash of the names of the table and its columns when they were numbered.
    pub id: u32,
    pub columns: Vec<Column>,
    pub indexes: Vec<Index>,
    /// Those with a reaction. `None` until they are read from the server.
    #[serde(default, skip_serializing_if = "is_default")]
    pub foreign_keys: Option<Vec<ForeignKey>>,
    /// The character set of new columns, unless that of the database was unknown.
    pub charset: Option<String>,
    pub last_column_id: u32,
    /// Whether MariaDB keeps old versions of rows in the table.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_versioned: bool,
    /// Whether an alteration has converted or computed values. It is reported when the table replaces another.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_changed_values: bool,
    /// Whether the column `my_row_id` is visible, so that MySQL does not treat it as a generated key.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_visible_row_id: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_partitioned: bool,
    /// Whether its engine is not `InnoDB`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_other_engine: bool,
    /// The names of its last dropped columns, the newest first.
    #[serde(default, skip_serializing_if = "is_default")]
    pub dropped_names: Vec<String>,
    /// The earlier names as `DATABASE.TABLE`, under which its columns stay excluded.
    #[serde(default, skip_serializing_if = "is_default")]
    pub former_names: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub validity: Validity,
}

/// Whether a definition describes its table. One that does not is kept for its names, which the column lists match.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Validity {
    #[default]
    Current,
    /// DDL was not followed, so the definition must be read from the server.
    Outdated,
    /// The table is gone, and may be restored from a dump.
    Dropped,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Column {
    pub name: String,
    /// Starts at 1, survives a rename, and is not reused.
    pub id: u32,
    #[serde(rename = "type")]
    pub ty: ColumnType,
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_nullable: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub default: Option<Literal>,
    /// The name before the first rename. It identifies the column when its table replaces another.
    #[serde(default, skip_serializing_if = "is_default")]
    pub original_name: Option<String>,
    /// All earlier names, under which the column lists still apply.
    #[serde(default, skip_serializing_if = "is_default")]
    pub former_names: BTreeSet<String>,
    /// The names of columns that vanished unobserved while this one appeared. It is excluded if one of them is.
    #[serde(default, skip_serializing_if = "is_default")]
    pub possible_names: BTreeSet<String>,
    /// The text of the value in the rows that are older than the column.
    #[serde(default, skip_serializing_if = "is_default")]
    pub backfill: Option<String>,
    /// Whether a `?` in a label may stand for [another character](crate::labels).
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_unverified_labels: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ColumnType {
    pub base: Base,
    /// Characters, bytes, bits or decimal digits; 0 if the type has no limit that matters.
    #[serde(default, skip_serializing_if = "is_default")]
    pub length: u32,
    /// The digits after the point, of a number or of seconds.
    #[serde(default, skip_serializing_if = "is_default")]
    pub scale: u32,
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_unsigned: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub charset: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub labels: Vec<String>,
}

/// A type without its parameters. Integers and strings are in the order of their sizes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Base {
    TinyInt,
    SmallInt,
    MediumInt,
    Int,
    BigInt,
    Decimal,
    Float,
    Double,
    Bit,
    Char,
    VarChar,
    Text,
    Binary,
    VarBinary,
    Blob,
    Enum,
    Set,
    Json,
    Date,
    Time,
    DateTime,
    Timestamp,
    Year,
    Point,
    Geometry,
    Vector,
    Uuid,
    Inet4,
    Inet6,
}

/// A default as the statement has it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Literal {
    Text(String),
    Number(String),
    Bytes(Vec<u8>),
    /// `CURRENT_TIMESTAMP`.
    Now,
    Expression,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Index {
    pub name: String,
    pub columns: Vec<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_unique: bool,
    /// Whether it was declared with `USING HASH`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_hash: bool,
}

impl TableName {
    pub fn new(database: impl Into<String>, table: impl Into<String>) -> Self {
        Self { database: database.into(), table: table.into() }
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.database, self.table)
    }
}

impl TableDefinition {
    /// The columns that identify a row: the primary key, or else the first unique key without nulls. There may be none.
    pub fn primary_key(&self) -> Vec<usize> {
        let declared = self.index(Index::PRIMARY).filter(|index| index.is_unique).map(|index| self.positions(index));
        let has_no_nulls = |key: &Vec<usize>| key.iter().all(|column| !self.columns[*column].is_nullable);
        declared.or_else(|| self.unique_keys().find(has_no_nulls)).unwrap_or_default()
    }

    /// Whether it has a key, and `old` has had none or one with other columns.
    pub fn has_new_key(&self, old: &Self) -> bool {
        let ids = |table: &Self| table.primary_key().into_iter().map(|at| table.columns[at].id).collect::<Vec<_>>();
        let key = ids(self);
        !key.is_empty() && key != ids(old)
    }

    /// The known foreign keys through which the server changes this table. Other engines ignore theirs.
    pub fn reacting_keys(&self) -> &[ForeignKey] {
        self.foreign_keys.as_deref().filter(|_| !self.has_other_engine).unwrap_or_default()
    }

    /// Stands for a table of which only the name is known.
    pub(super) fn unknown() -> Self {
        Self { validity: Validity::Outdated, ..Self::default() }
    }

    pub(super) fn push_column(&mut self, name: &str, ty: ColumnType) {
        self.last_column_id += 1;
        self.columns.push(Column {
            name: name.to_owned(),
            id: self.last_column_id,
            ty,
            is_nullable: true,
            default: None,
            original_name: None,
            former_names: BTreeSet::new(),
            possible_names: BTreeSet::new(),
            backfill: None,
            has_unverified_labels: false,
        });
    }

    /// Whether the rows of both are read alike.
    pub fn has_same_columns(&self, other: &Self) -> bool {
        let is_same = |(one, other): (&Column, &Column)| {
            one.name == other.name && one.ty == other.ty && one.is_nullable == other.is_nullable
        };
        self.columns.len() == other.columns.len() && self.columns.iter().zip(&other.columns).all(is_same)
    }

    /// Remembers the columns that were dropped since `old`. Returns the names that are new or were another column's.
    pub(super) fn follow_column_names(&mut self, old: &Self) -> Vec<String> {
        let dropped = old.columns.iter().filter(|column| self.columns.iter().all(|kept| kept.id != column.id));
        let dropped: Vec<_> = dropped.map(|column| column.name.clone()).collect();
        self.dropped_names.splice(..0, dropped);
        self.dropped_names.truncate(DROPPED_NAMES_MAX);

        let is_renamed = |column: &&Column| match old.columns.iter().find(|earlier| earlier.id == column.id) {
            Some(earlier) => earlier.name != column.name,
            None => self.dropped_names.iter().any(|name| is_same_name(name, &column.name)),
        };
        self.columns.iter().filter(is_renamed).map(|column| column.name.clone()).collect()
    }

    pub fn position(&self, column: &str) -> Option<usize> {
        self.columns.iter().position(|candidate| is_same_name(&candidate.name, column))
    }

    pub fn positions(&self, index: &Index) -> Vec<usize> {
        index.columns.iter().filter_map(|column| self.position(column)).collect()
    }

    pub(super) fn index(&self, name: &str) -> Option<&Index> {
        self.indexes.iter().find(|index| is_same_name(&index.name, name))
    }

    fn unique_keys(&self) -> impl Iterator<Item = Vec<usize>> {
        self.indexes.iter().filter(|index| index.is_unique).map(|index| self.positions(index))
    }

    /// Whether a value of `original`, whose lineage this table continues, may not fit its column here.
    pub(super) fn is_narrower(&self, original: &Self) -> bool {
        let narrows =
            |column: &Column| original.columns.iter().any(|old| old.id == column.id && column.is_narrower(old));
        self.columns.iter().any(narrows)
    }

    /// Whether rows of `original`, whose lineage this table continues, may be duplicates here.
    pub(super) fn has_stricter_key(&self, original: &Self) -> bool {
        self.unique_keys().any(|key| {
            let is_in_key = |old: &usize| key.iter().any(|new| self.columns[*new].id == original.columns[*old].id);
            !original.unique_keys().any(|old_key| old_key.iter().all(is_in_key))
        })
    }

    /// Numbers the columns of a new table.
    ///
    /// The server has no such numbers. If they are assigned again after the offsets were lost, other columns give another
    /// table id, so that a sink does not take the new numbers for renames.
    pub(super) fn start_lineage(&mut self, name: &TableName) {
        self.has_changed_values = false;
        self.former_names.clear();
        let mut names = name.to_string();
        for (id, column) in (1..).zip(&mut self.columns) {
            names.extend(["\0", &column.name]);
            column.id = id;
            column.original_name = None;
            column.backfill = None;
            self.last_column_id = id;
        }
        // FNV-1a, which unlike the standard hasher is the same in every release.
        self.id = names.bytes().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    }

    /// Whether the table or a column may have had another name.
    pub(super) fn has_other_names(&self) -> bool {
        !self.former_names.is_empty() || self.columns.iter().any(|column| column.names().count() > 1)
    }

    /// Gives each column that `earlier` lacks the names of those that only `earlier` has.
    pub(super) fn note_possible_renames(&mut self, earlier: &Self) {
        let vanished = earlier.columns.iter().filter(|column| self.position(&column.name).is_none());
        let names: BTreeSet<_> = vanished.flat_map(Column::names).cloned().collect();
        for column in self.columns.iter_mut().filter(|column| earlier.position(&column.name).is_none()) {
            column.possible_names.extend(names.iter().cloned());
        }
    }

    /// Takes over only the earlier names of the table that this one replaces.
    pub(super) fn inherit_names(&mut self, replaced: &Self) {
        self.former_names.extend(replaced.former_names.iter().cloned());
        for predecessor in &replaced.columns {
            if let Some(position) = self.position(&predecessor.name) {
                self.columns[position].inherit_names(predecessor);
            }
        }
    }

    /// Takes over the ids of the table that this one replaces.
    pub(super) fn continue_lineage(&mut self, replaced: &Self) {
        // An outdated definition may lack columns that its table has, and their earlier names must not get lost.
        if self.validity == Validity::Outdated {
            for column in &replaced.columns {
                if !self.columns.iter().flat_map(Column::names).any(|name| is_same_name(name, &column.name)) {
                    self.push_column(&column.name, column.ty.clone());
                }
            }
        }
        let was_numbered = replaced.id != Self::unknown().id;
        if replaced.validity == Validity::Dropped || !was_numbered {
            return self.inherit_names(replaced);
        }

        self.id = replaced.id;
        self.former_names.extend(replaced.former_names.iter().cloned());
        self.last_column_id = replaced.last_column_id;

        // A renamed column takes precedence over a later one with its original name.
        let mut columns: Vec<_> = self.columns.iter_mut().collect();
        columns.sort_by_key(|column| column.id);
        let mut unclaimed: Vec<_> = replaced.columns.iter().map(Some).collect();
        for column in columns {
            let original = column.original_name.take().and_then(|name| replaced.position(&name));
            let position = original.or_else(|| replaced.position(&column.name));
            if let Some(predecessor) = position.and_then(|position| unclaimed[position].take()) {
                column.id = predecessor.id;
                column.inherit_names(predecessor);
                column.backfill = predecessor.backfill.clone().filter(|_| column.ty.is_like(&predecessor.ty));
            } else {
                self.last_column_id += 1;
                column.id = self.last_column_id;
            }
        }
    }
}

impl Column {
    /// Every name that the column has, has had, or may have had.
    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.former_names.iter().chain(&self.possible_names).chain([&self.name])
    }

    fn inherit_names(&mut self, predecessor: &Self) {
        self.former_names.extend(predecessor.former_names.iter().cloned());
        self.possible_names.extend(predecessor.possible_names.iter().cloned());
    }

    /// Whether a value of `old`, or its null, may not fit.
    pub(super) fn is_narrower(&self, old: &Self) -> bool {
        self.ty.is_narrower(&old.ty) || old.is_nullable && !self.is_nullable
    }
}

impl ColumnType {
    pub fn new(base: Base) -> Self {
        Self { base, length: 0, scale: 0, is_unsigned: false, charset: None, labels: Vec::new() }
    }

    /// Whether a conversion from `old` leaves every value as it is, provided that it is in range.
    pub(super) fn is_like(&self, old: &Self) -> bool {
        let families: [&[Base]; 3] = [
            &[Base::TinyInt, Base::SmallInt, Base::MediumInt, Base::Int, Base::BigInt, Base::Decimal],
            &[Base::Char, Base::VarChar, Base::Text, Base::Enum, Base::Set],
            &[Base::Binary, Base::VarBinary, Base::Blob],
        ];
        match (old.base, self.base) {
            (_, Base::Binary) => self == old,
            (Base::Float, Base::Double) => self.length == 0,
            (Base::Float | Base::Double, _) if old.length == 0 && self.length > 0 => false,
            (Base::VarChar | Base::Text, Base::Char) => false,
            (from, to) => {
                let is_related =
                    from == to || families.iter().any(|bases| bases.contains(&from) && bases.contains(&to));
                is_related && self.scale >= old.scale && !self.relabels(old)
            }
        }
    }

    /// Whether a value may get another text: labels are matched by collation, and a `SET` lists them in its order.
    fn relabels(&self, old: &Self) -> bool {
        let kept: Vec<_> = old.labels.iter().filter(|label| self.labels.contains(label)).collect();
        let is_replaced = kept.len() < old.labels.len().min(self.labels.len());
        is_replaced || self.base == Base::Set && self.labels.iter().filter(|label| old.labels.contains(label)).ne(kept)
    }

    /// Whether a value of `old`, which this type [is like](Self::is_like), may be out of range.
    pub(super) fn is_narrower(&self, old: &Self) -> bool {
        let gains_sign = old.is_unsigned && !self.is_unsigned;
        let may_lack_characters =
            self.charset != old.charset && self.charset.as_ref().is_some_and(|name| name != "utf8mb4");
        self.base < old.base
            || may_lack_characters
            || self.whole_length() < old.whole_length()
            || self.is_unsigned && !old.is_unsigned
            || gains_sign && self.base == old.base
            || !self.labels.starts_with(&old.labels)
    }

    /// The most characters, or digits before the point.
    fn whole_length(&self) -> u32 {
        const INTEGERS: [(Base, u32); 5] =
            [(Base::TinyInt, 3), (Base::SmallInt, 5), (Base::MediumInt, 8), (Base::Int, 10), (Base::BigInt, 20)];
        match INTEGERS.iter().find(|(base, _)| *base == self.base) {
            Some((_, digits)) => *digits,
            None if self.length == 0 => u32::MAX,
            None => self.length.saturating_sub(self.scale),
        }
    }
}

impl Base {
    /// Whether values are stored in a character set.
    pub fn is_text(self) -> bool {
        matches!(self, Self::Char | Self::VarChar | Self::Text)
    }

    pub fn is_number(self) -> bool {
        (Self::TinyInt..=Self::Double).contains(&self)
    }
}

impl Index {
    /// The name of every primary key.
    pub const PRIMARY: &str = "PRIMARY";
}

/// Compares the names of columns or indexes, whose case never matters.
pub fn is_same_name(one: &str, other: &str) -> bool {
    one.chars().flat_map(char::to_lowercase).eq(other.chars().flat_map(char::to_lowercase))
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
