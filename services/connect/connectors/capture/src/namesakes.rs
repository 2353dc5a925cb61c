//! Stops at a *namesake*: a new column with the name of one that is excluded in another table. A column that has taken
//! the place of an excluded one, in a table that is otherwise alike, counts as one too.
//!
//! No log says where a table's rows come from, so it may be in a copy that the connector has not recognized. Unrelated
//! tables share names too, so the operator decides. Comparing their values would not do: an archive or a history has just
//! those that the original has lost.
//!
//! * A key has all its columns, so an excluded column of a new key counts as a namesake too.
//! * The namesakes that exist at the first start are *accepted*, unless their table is named after the original. After
//!   a reset of the offsets none is, since the task may have stopped at one.
//! * A column that is left out only for its origin is *withheld*. A reset of the offsets would forget that origin.
//! * Each of both has an offset.

mod excluded;
mod names;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use highwater_connect_api::{
    Error, Object, Result, SourceOffset, SourceOffsets, SourcePartition, WarningKind, Warnings,
};

pub use self::excluded::ExcludedNames;
use self::names::{phrases, stem, without_variant};
use crate::{Common, is_plain};

/// The fields of a source partition: that with the connector's prefix, and that with the column.
type Fields = [&'static str; 2];

const ACCEPTED: Fields = ["published_by", "published_column"];
const WITHHELD: Fields = ["withheld_by", "withheld_column"];
/// The field of the partition whose offset says that the existing namesakes are accepted.
const SURVEYED: &str = "surveyed_by";
/// For an excluded column that the survey has found in a key.
const IN_KEY: Fields = [SURVEYED, "surveyed_key"];

/// The namesakes that a connector knows.
pub struct Namesakes {
    prefix: String,
    warnings: Warnings,
    /// The plain entries of the exclude list, whose tables need not be captured.
    listed: ExcludedNames,
    /// Whether the connector has published nothing before this task.
    is_new: bool,
    known: RefCell<Known>,
}

/// The names of one table's columns.
pub struct TableColumns<'a> {
    /// `NAMESPACE.TABLE`.
    pub table: String,
    /// The tables that it is a partition of.
    pub ancestors: &'a [String],
    /// All of them.
    pub all: Vec<&'a str>,
    /// Those in the values of its records.
    pub published: Vec<&'a str>,
    /// Those in the keys.
    pub key: Vec<&'a str>,
    /// Those that are computed from the others.
    pub generated: Vec<&'a str>,
}

/// A column that may have the values of its `origin`. Both are qualified.
struct Namesake {
    column: String,
    origin: String,
    /// Whether its table is named after that of the origin.
    is_in_named_copy: bool,
}

/// Columns are qualified by their tables.
#[derive(Default)]
struct Known {
    is_surveyed: bool,
    /// With whether it has had its warning.
    accepted: BTreeMap<String, bool>,
    withheld: BTreeSet<String>,
    in_keys: BTreeSet<String>,
    /// The offsets that are not yet in a batch.
    unstored: Vec<SourceOffset>,
}

impl Namesakes {
    /// Reads which columns earlier tasks have noted.
    pub fn load(common: &Common, offsets: &SourceOffsets, warnings: Warnings) -> Self {
        let mut listed = ExcludedNames::default();
        for entry in common.config.list("column.exclude.list").into_iter().filter(|entry| is_plain(entry)) {
            let origin = entry.trim().replace(r"\.", ".");
            // An entry without a namespace excludes nothing, and has a warning of its own.
            if let Some((table, name)) = origin.rsplit_once('.')
                && table.contains('.')
            {
                listed.insert(name, &origin);
            }
        }

        let mut known = Known::default();
        for (partition, offset) in offsets.iter().filter(|(partition, _)| Self::owns(&common.prefix, partition)) {
            if let Some(column) = column_of(partition, ACCEPTED) {
                known.accepted.insert(column, offset.get("warned").is_some_and(|warned| warned == true));
            }
            known.withheld.extend(column_of(partition, WITHHELD));
            known.in_keys.extend(column_of(partition, IN_KEY));
            known.is_surveyed |= partition.fields().contains_key(SURVEYED);
        }
        let is_new = !offsets.contains_key(&common.partition());
        Self { prefix: common.prefix.clone(), warnings, listed, is_new, known: RefCell::new(known) }
    }

    /// Whether a source partition is that of a noted column.
    pub fn owns(prefix: &str, partition: &SourcePartition) -> bool {
        let fields = partition.fields();
        [ACCEPTED[0], WITHHELD[0], SURVEYED].iter().any(|field| fields.get(*field).is_some_and(|own| own == prefix))
    }

    /// Fails if the deletion of these offsets would publish a withheld column.
    pub fn check_reset(common: &Common, offsets: &[SourceOffset]) -> Result<()> {
        let deleted = offsets.iter().filter(|altered| altered.offset.is_none());
        let mut withheld = deleted.filter_map(|altered| column_of(&altered.partition, WITHHELD));
        // The column of a migration's table may be gone, and would otherwise stop the next task as a namesake.
        let is_lost =
            |column: &String| [column, &without_variant(column)].iter().all(|name| common.columns.allows(name));
        let Some(column) = withheld.find(|column| is_lost(column) && !is_published(common, column)) else {
            return Ok(());
        };
        Err(Error::config(format_args!("a reset would publish {column}, which has the values of an excluded column"))
            .with_remedy("Add it to column.exclude.list, or to column.publish.list."))
    }

    /// Accepts the namesakes among the columns of all tables, unless an earlier task has.
    pub fn survey<'a>(
        &self,
        common: &Common,
        tables: impl Iterator<Item = TableColumns<'a>>,
        was_reset: bool,
        excluded: &ExcludedNames,
    ) {
        if !common.config.is_set("column.exclude.list") || self.known.borrow().is_surveyed {
            return;
        }

        for table in tables.filter(|_| !was_reset) {
            let found = self.find(common, &table, excluded).into_iter();
            let namesakes = found.filter(|found| !self.is_new || !found.is_in_named_copy).map(|found| found.column);
            for column in namesakes.filter(|column| common.columns.allows(column)) {
                if !self.known.borrow().accepted.contains_key(&column) {
                    self.accept(column, false);
                }
            }

            let keys = table.key.iter().map(|name| format!("{}.{name}", table.table));
            for column in keys.filter(|column| !common.columns.allows(column)) {
                self.accept_in_key(column);
            }
        }

        let known = &mut *self.known.borrow_mut();
        let partition = SourcePartition::new([(SURVEYED, self.prefix.as_str())]);
        known.unstored.push(SourceOffset { partition, offset: Some(flag("surveyed", true)) });
        known.is_surveyed = true;
    }

    /// Checks the columns that a table is about to publish.
    ///
    /// # Errors
    /// One of them is a new namesake.
    pub fn check(&self, common: &Common, table: &TableColumns<'_>, excluded: &ExcludedNames) -> Result<()> {
        for name in &table.published {
            self.set_withheld(format!("{}.{name}", table.table), false);
        }
        self.check_key(common, table)?;

        for Namesake { column, origin, is_in_named_copy } in self.find(common, table, excluded) {
            let has_warned = self.known.borrow().accepted.get(&column).copied();
            if has_warned == Some(true) || table.is_published(common, &column) {
                continue;
            }

            if has_warned.is_none() && (is_in_named_copy || self.known.borrow().is_surveyed) {
                let entry = table.publish_entry(common, &column);
                return Err(Error::config(format_args!("the column {column} may be a copy of the excluded {origin}"))
                    .with_remedy(format_args!(
                        "If it is, add it to column.exclude.list. Otherwise add {entry} to column.publish.list."
                    )));
            }
            self.accept_with_warning(column, &origin);
        }
        Ok(())
    }

    /// Notes whether a qualified column is withheld.
    pub fn set_withheld(&self, column: String, is_withheld: bool) {
        let known = &mut *self.known.borrow_mut();
        if known.withheld.contains(&column) == is_withheld {
            return;
        }

        let offset = is_withheld.then(|| flag("withheld", true));
        known.unstored.push(SourceOffset { partition: self.partition(WITHHELD, &column), offset });
        if is_withheld {
            known.withheld.insert(column);
        } else {
            known.withheld.remove(&column);
        }
    }

    /// The offsets that have changed since the last call.
    pub fn take_offsets(&mut self) -> Vec<SourceOffset> {
        std::mem::take(&mut self.known.get_mut().unstored)
    }

    /// Fails at an excluded column in a key, unless it was there at the first start, or the user has put it there.
    fn check_key(&self, common: &Common, table: &TableColumns<'_>) -> Result<()> {
        let is_checked = self.known.borrow().is_surveyed && common.config.is_set("column.exclude.list");
        if !is_checked || common.key_columns(&table.table).is_some() {
            return Ok(());
        }

        for name in table.key.iter().filter(|name| !table.published.contains(name)) {
            let column = format!("{}.{name}", table.table);
            if !self.known.borrow().in_keys.contains(&column) && !table.is_published(common, &column) {
                let entry = table.publish_entry(common, &column);
                return Err(Error::config(format_args!("the keys would have the excluded column {column}"))
                    .with_remedy(format_args!(
                        "Exclude its table, set message.key.columns, or add {entry} to column.publish.list."
                    )));
            }
        }
        Ok(())
    }

    /// The namesakes among a table's published columns.
    fn find(&self, common: &Common, table: &TableColumns<'_>, excluded: &ExcludedNames) -> Vec<Namesake> {
        if !common.config.is_set("column.exclude.list") {
            return Vec::new();
        }
        let substitutes =
            excluded.substitutes(&table.table, &table.all.iter().map(|name| name.to_lowercase()).collect());
        // A generated column reveals only what its own table has.
        let may_be_copy = |name: &&&str| excluded.has_table(&table.table) || !table.generated.contains(name);

        let mut namesakes = Vec::new();
        for name in table.published.iter().filter(may_be_copy) {
            let known = excluded.origin_of(name).or(self.listed.origin_of(name));
            let replaced = substitutes.get(&name.to_lowercase());
            let named = table.named_origin(common, name, known).or_else(|| {
                let (_, replaced_name) = replaced?.rsplit_once('.')?;
                table.named_origin(common, replaced_name, replaced)
            });
            let Some(origin) = named.as_ref().or(known).or(replaced) else { continue };

            let column = format!("{}.{name}", table.table);
            namesakes.push(Namesake { column, origin: origin.clone(), is_in_named_copy: named.is_some() });
        }
        namesakes
    }

    fn accept_with_warning(&self, column: String, origin: &str) {
        let message = format!(
            "The column {column} may be a copy of the excluded {origin}, and is published. If it is one, add it to \
             column.exclude.list, and remove its values from the topic and the sinks. Then acknowledge this warning."
        );
        self.warnings.raise_lasting(WarningKind::Other, &format!("published {column}"), message);
        self.accept(column, true);
    }

    fn accept(&self, column: String, has_warned: bool) {
        let known = &mut *self.known.borrow_mut();
        let offset = Some(flag("warned", has_warned));
        known.unstored.push(SourceOffset { partition: self.partition(ACCEPTED, &column), offset });
        known.accepted.insert(column, has_warned);
    }

    fn accept_in_key(&self, column: String) {
        let known = &mut *self.known.borrow_mut();
        let offset = Some(flag("surveyed", true));
        known.unstored.push(SourceOffset { partition: self.partition(IN_KEY, &column), offset });
        known.in_keys.insert(column);
    }

    fn partition(&self, [prefix_field, field]: Fields, column: &str) -> SourcePartition {
        SourcePartition::new([(prefix_field, self.prefix.as_str()), (field, column)])
    }
}

impl TableColumns<'_> {
    /// The excluded column with this name in a table after which this one is named, as `users_old` is after `users`.
    ///
    /// It asks only the exclude list, since the original need not be captured. A `known` origin adds its namespace.
    fn named_origin(&self, common: &Common, column: &str, known: Option<&String>) -> Option<String> {
        let (own_namespace, name) = self.table.split_once('.')?;
        let namespaces = [own_namespace].into_iter().chain(known.and_then(|origin| origin.split('.').next()));
        let tables = namespaces
            .flat_map(|namespace| phrases(name).into_iter().map(move |phrase| format!("{namespace}.{phrase}")));

        let lowercase = column.to_lowercase();
        let others = tables.filter(|table| *table != self.table);
        let mut columns = others.flat_map(|table| [column, stem(&lowercase)].map(|column| format!("{table}.{column}")));
        columns.find(|origin| common.columns.excludes(origin))
    }

    /// Whether `column.publish.list` has one of its qualified columns, also under an ancestor's name.
    fn is_published(&self, common: &Common, column: &str) -> bool {
        is_published(common, column) || self.inherited(column).any(|inherited| is_published(common, &inherited))
    }

    /// An entry of that list that also covers the column in later partitions.
    fn publish_entry(&self, common: &Common, column: &str) -> String {
        self.inherited(column).min_by_key(String::len).unwrap_or_else(|| general_name(common, column))
    }

    fn inherited(&self, column: &str) -> impl Iterator<Item = String> {
        let suffix = column.strip_prefix(&self.table).unwrap_or(column);
        self.ancestors.iter().map(move |ancestor| format!("{ancestor}{suffix}"))
    }
}

fn is_published(common: &Common, column: &str) -> bool {
    let general = general_name(common, column);
    common.published_columns.iter().any(|pattern| pattern.selects(column) || pattern.selects(&general))
}

/// The name of a qualified column that stands for its variants too. Those of an excluded column may be its copies.
fn general_name(common: &Common, column: &str) -> String {
    Some(without_variant(column)).filter(|name| !common.columns.excludes(name)).unwrap_or_else(|| column.to_owned())
}

fn flag(name: &str, value: bool) -> Object {
    Object::from_iter([(name.to_owned(), value.into())])
}

fn column_of(partition: &SourcePartition, [_, field]: Fields) -> Option<String> {
    partition.fields().get(field)?.as_str().map(str::to_owned)
}
