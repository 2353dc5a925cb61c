//! Stops at a *namesake*: a new column with the name of one that is excluded in another table. A column that has taken
//! the place of an excluded one, in a table that is otherwise alike, counts as one too.
//!
//! No log says where a table's rows come from, so it may be in a copy that the connector has not recognized. Unrelated
//! tables share names too, so the operator decides.
//!
//! * The namesakes that exist at the first start are *accepted*, and so are those in later tables of their kind. After a
//!   reset of the offsets none is, since the task may have stopped at one.
//! * A column that is left out only for its origin is *withheld*. A reset of the offsets would forget that origin.
//! * Each of both has an offset.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use highwater_connect_api::{
    Error, Object, Result, SourceOffset, SourceOffsets, SourcePartition, WarningKind, Warnings,
};

use crate::{Common, is_plain};

/// The fields of a source partition: that with the connector's prefix, and that with the column.
type Fields = [&'static str; 2];

const ACCEPTED: Fields = ["published_by", "published_column"];
const WITHHELD: Fields = ["withheld_by", "withheld_column"];
/// The field of the partition whose offset says that the existing namesakes are accepted.
const SURVEYED: &str = "surveyed_by";

/// The endings by which people and migration tools name another version of a table or a column.
const VERSION_SUFFIXES: [&str; 8] = ["_new", "_old", "_tmp", "_copy", "_bak", "_backup", "_gho", "_v"];

/// The namesakes that a connector knows.
pub struct Namesakes {
    prefix: String,
    warnings: Warnings,
    /// The plain entries of the exclude list, whose tables need not be captured.
    listed: ExcludedNames,
    known: RefCell<Known>,
}

/// Columns are qualified by their tables.
#[derive(Default)]
struct Known {
    is_surveyed: bool,
    /// With whether it has had its warning.
    accepted: BTreeMap<String, bool>,
    withheld: BTreeSet<String>,
    /// The offsets that are not yet in a batch.
    unstored: Vec<SourceOffset>,
}

/// The unqualified names that excluded columns have or had. Case is ignored.
#[derive(Default)]
pub struct ExcludedNames {
    /// By name, the `NAMESPACE.TABLE.COLUMN` under which the exclude list has the column.
    origins: BTreeMap<String, String>,
    /// The tables that have or had an excluded column, by qualified name.
    originals: BTreeMap<String, Original>,
}

/// The columns of a table with an excluded one, in lower case.
#[derive(Default)]
struct Original {
    published: BTreeSet<String>,
    /// The origin of each.
    excluded: BTreeMap<String, String>,
}

impl Namesakes {
    /// Reads which columns earlier tasks have noted.
    pub fn load(common: &Common, offsets: &SourceOffsets, warnings: Warnings) -> Self {
        let mut listed = ExcludedNames::default();
        for entry in common.config.list("column.exclude.list").into_iter().filter(|entry| is_plain(entry)) {
            let origin = entry.trim().replace(r"\.", ".");
            if let Some((_, name)) = origin.rsplit_once('.') {
                listed.insert(name, &origin);
            }
        }

        let mut known = Known::default();
        for (partition, offset) in offsets.iter().filter(|(partition, _)| Self::owns(&common.prefix, partition)) {
            if let Some(column) = column_of(partition, ACCEPTED) {
                known.accepted.insert(column, offset.get("warned").is_some_and(|warned| warned == true));
            }
            known.withheld.extend(column_of(partition, WITHHELD));
            known.is_surveyed |= partition.fields().contains_key(SURVEYED);
        }
        Self { prefix: common.prefix.clone(), warnings, listed, known: RefCell::new(known) }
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
        tables: impl Iterator<Item = (String, Vec<&'a str>)>,
        was_reset: bool,
        excluded: &ExcludedNames,
    ) {
        if !common.config.is_set("column.exclude.list") || self.known.borrow().is_surveyed {
            return;
        }

        if !was_reset {
            let namesakes = tables.flat_map(|(table, columns)| self.find(&table, &columns, &columns, excluded));
            for (column, _) in namesakes {
                if common.columns.allows(&column) && !self.known.borrow().accepted.contains_key(&column) {
                    self.accept(column, false);
                }
            }
        }

        let known = &mut *self.known.borrow_mut();
        let partition = SourcePartition::new([(SURVEYED, self.prefix.as_str())]);
        known.unstored.push(SourceOffset { partition, offset: Some(flag("surveyed", true)) });
        known.is_surveyed = true;
    }

    /// Checks those of a table's `columns` that it is about to publish.
    ///
    /// # Errors
    /// One of them is a new namesake.
    pub fn check(
        &self,
        common: &Common,
        table: &str,
        columns: &[&str],
        published: &[&str],
        key: &[&str],
        excluded: &ExcludedNames,
    ) -> Result<()> {
        for name in published {
            self.set_withheld(format!("{table}.{name}"), false);
        }

        for (column, origin) in self.find(table, columns, published, excluded) {
            let has_warned = self.known.borrow().accepted.get(&column).copied();
            if has_warned == Some(true) || is_published(common, &column) {
                continue;
            }

            let problem = format!("column {column} may be a copy of the excluded {origin}");
            if has_warned.is_some() || !self.known.borrow().is_surveyed {
                let message = format!(
                    "The {problem}, and is published. If it is one, add it to column.exclude.list, and remove its \
                     values from the topic and the sinks. Then acknowledge this warning."
                );
                self.warnings.raise_lasting(WarningKind::Other, &format!("published {column}"), message);
                self.accept(column, true);
            } else if !self.has_accepted_sibling(&column, &origin) {
                let remedy = match key.iter().any(|name| column == format!("{table}.{name}")) {
                    true => "If it is, exclude its table, since keys have all their columns",
                    false => "If it is, add it to column.exclude.list",
                };
                return Err(Error::config(format_args!("the {problem}"))
                    .with_remedy(format_args!("{remedy}. Otherwise add it to column.publish.list.")));
            }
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

    /// The qualified namesakes among `candidates`, each with its origin.
    fn find(
        &self,
        table: &str,
        columns: &[&str],
        candidates: &[&str],
        excluded: &ExcludedNames,
    ) -> Vec<(String, String)> {
        let substitutes = excluded.substitutes(table, &columns.iter().map(|name| name.to_lowercase()).collect());
        let known = [&excluded.origins, &self.listed.origins, &substitutes];
        let namesake = |name: &&str| {
            let lower = name.to_lowercase();
            let origin = known.iter().find_map(|origins| origins.get(&lower).or(origins.get(stem(&lower))))?;
            Some((format!("{table}.{name}"), origin.clone()))
        };
        candidates.iter().filter_map(namesake).collect()
    }

    /// Whether the column is accepted in another partition, tenant or version of its table.
    fn has_accepted_sibling(&self, column: &str, origin: &str) -> bool {
        let own = without_variant(column);
        let is_sibling = |other: &str| without_namespace(&without_variant(other)) == without_namespace(&own);
        !is_sibling(origin) && self.known.borrow().accepted.keys().any(|accepted| is_sibling(accepted))
    }

    fn accept(&self, column: String, has_warned: bool) {
        let known = &mut *self.known.borrow_mut();
        let offset = Some(flag("warned", has_warned));
        known.unstored.push(SourceOffset { partition: self.partition(ACCEPTED, &column), offset });
        known.accepted.insert(column, has_warned);
    }

    fn partition(&self, [prefix_field, field]: Fields, column: &str) -> SourcePartition {
        SourcePartition::new([(prefix_field, self.prefix.as_str()), (field, column)])
    }
}

impl ExcludedNames {
    /// Adds a name. `origin` is the `NAMESPACE.TABLE.COLUMN` under which the exclude list has the column.
    pub fn insert(&mut self, name: &str, origin: &str) {
        self.origins.insert(name.to_lowercase(), origin.to_owned());
    }

    /// Notes a table's present columns, each with its origin if it is excluded.
    pub fn insert_table<'a>(&mut self, table: &str, columns: impl IntoIterator<Item = (&'a str, Option<String>)>) {
        let mut original = Original::default();
        for (name, origin) in columns {
            if let Some(origin) = origin {
                original.excluded.insert(name.to_lowercase(), origin);
            } else {
                original.published.insert(name.to_lowercase());
            }
        }

        // A table without any may be the very copy that has replaced its original.
        if !original.excluded.is_empty() {
            self.originals.insert(table.to_owned(), original);
        }
    }

    /// The columns that a table has in place of an excluded one of a similar table, with the origin of that.
    fn substitutes(&self, table: &str, columns: &BTreeSet<String>) -> BTreeMap<String, String> {
        let mut substitutes = BTreeMap::new();
        for (name, original) in &self.originals {
            let missing = original.excluded.iter().find(|(column, _)| !columns.contains(*column));
            if let Some((_, origin)) = missing
                && original.resembles(columns, have_related_names(name, table))
            {
                substitutes.extend(columns.difference(&original.published).map(|new| (new.clone(), origin.clone())));
            }
        }
        substitutes
    }
}

impl Original {
    fn resembles(&self, columns: &BTreeSet<String>, has_related_name: bool) -> bool {
        let common = self.published.intersection(columns).count();
        if has_related_name {
            2 * common > self.published.len()
        } else {
            // Nearly all tables have a column `id`.
            common == self.published.len() && common > 1
        }
    }
}

fn is_published(common: &Common, column: &str) -> bool {
    common.published_columns.iter().any(|pattern| pattern.selects(column) || pattern.selects(&without_variant(column)))
}

/// A name without what marks a partition or a version, as in `orders_2027_01` and `_orders_gho`.
fn stem(name: &str) -> &str {
    let name = name.trim_start_matches('_').trim_end_matches(|symbol: char| symbol.is_ascii_digit() || symbol == '_');
    VERSION_SUFFIXES.iter().find_map(|suffix| name.strip_suffix(suffix)).unwrap_or(name)
}

/// A qualified column with the [`stem`] of its table.
fn without_variant(column: &str) -> String {
    match column.splitn(3, '.').collect::<Vec<_>>()[..] {
        [namespace, table, name] => format!("{namespace}.{}.{name}", stem(table)),
        _ => column.to_owned(),
    }
}

fn without_namespace(name: &str) -> &str {
    name.split_once('.').map_or(name, |(_, rest)| rest)
}

fn flag(name: &str, value: bool) -> Object {
    Object::from_iter([(name.to_owned(), value.into())])
}

fn column_of(partition: &SourcePartition, [_, field]: Fields) -> Option<String> {
    partition.fields().get(field)?.as_str().map(str::to_owned)
}

/// Whether one table's name, without its namespace, contains the other's.
fn have_related_names(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(without_namespace);
    one.contains(other) || other.contains(one)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_similar_table_without_the_excluded_column_has_a_substitute() {
        let mut excluded = ExcludedNames::default();
        let pin = ("pin", Some("db.users.pin".to_owned()));
        excluded.insert_table("db.users", [("id", None), ("name", None), ("mail", None), pin]);

        for (table, columns, expected) in [
            ("db.users", "id name mail code", "code"),
            ("db._users_new", "id name code", "code"),
            ("archive.people", "id name mail code", "code"),
            ("db.users_new", "id name mail pin age", ""),
            ("db.users_roles", "id role", ""),
            ("db.cities", "id name code", ""),
        ] {
            let found = excluded.substitutes(table, &columns.split(' ').map(str::to_owned).collect());
            assert_eq!(found.into_keys().collect::<String>(), expected, "{table}");
        }
    }
}
