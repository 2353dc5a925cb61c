//! Warns of a *namesake*: a published column with the name of one that is excluded in another table. A column that
//! has taken the place of an excluded one, in a table that is otherwise alike, counts as one too.
//!
//! No log says where a table's rows come from, so it may be in a copy that the connector has not recognized. It is not
//! left out, since unrelated tables share names too. Each reported column has an offset, so an acknowledgement holds.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use highwater_connect_api::{Object, SourceOffset, SourceOffsets, SourcePartition, WarningKind, Warnings};

use crate::{Common, is_plain};

const PREFIX_FIELD: &str = "published_by";
const COLUMN_FIELD: &str = "published_column";

/// The namesakes that a connector has reported.
pub struct Namesakes {
    prefix: String,
    warnings: Warnings,
    /// The plain entries of the exclude list, whose tables need not be captured.
    listed: ExcludedNames,
    reported: RefCell<BTreeSet<SourcePartition>>,
    /// Those whose offsets are not yet in a batch.
    unstored: RefCell<Vec<SourcePartition>>,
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
    /// Reads which columns earlier tasks have reported.
    pub fn load(common: &Common, offsets: &SourceOffsets, warnings: Warnings) -> Self {
        let mut listed = ExcludedNames::default();
        for entry in common.config.list("column.exclude.list").into_iter().filter(|entry| is_plain(entry)) {
            let origin = entry.trim().replace(r"\.", ".");
            if let Some((_, name)) = origin.rsplit_once('.') {
                listed.insert(name, &origin);
            }
        }

        let prefix = common.prefix.clone();
        let reported = offsets.keys().filter(|partition| Self::owns(&prefix, partition)).cloned().collect();
        Self { prefix, warnings, listed, reported: RefCell::new(reported), unstored: RefCell::default() }
    }

    /// Whether a source partition is that of a reported column.
    pub fn owns(prefix: &str, partition: &SourcePartition) -> bool {
        partition.fields().get(PREFIX_FIELD).is_some_and(|own| own == prefix)
    }

    /// Warns of the new namesakes among those of a table's `columns` that it is about to publish.
    pub fn report<'a>(
        &self,
        table: &str,
        columns: impl Iterator<Item = &'a str>,
        published: impl Iterator<Item = &'a str>,
        excluded: &ExcludedNames,
    ) {
        let substitutes = excluded.substitutes(table, &columns.map(str::to_lowercase).collect());
        for name in published {
            let known = [&excluded.origins, &self.listed.origins, &substitutes];
            let Some(origin) = known.iter().find_map(|origins| origins.get(&name.to_lowercase())) else { continue };
            let column = format!("{table}.{name}");
            let partition = SourcePartition::new([(PREFIX_FIELD, self.prefix.as_str()), (COLUMN_FIELD, &column)]);
            if !self.reported.borrow_mut().insert(partition.clone()) {
                continue;
            }

            let message = format!(
                "The column {column} is published, and may be a copy of the excluded {origin}. If it is, add it to \
                 column.exclude.list, and remove its values from the topic and the sinks. Then acknowledge this \
                 warning."
            );
            self.warnings.raise_lasting(WarningKind::Other, &format!("published {column}"), message);
            self.unstored.borrow_mut().push(partition);
        }
    }

    /// The offsets of the columns that were reported since the last call.
    pub fn take_offsets(&mut self) -> Vec<SourceOffset> {
        let offset = || Some(Object::from_iter([("warned".to_owned(), true.into())]));
        self.unstored.take().into_iter().map(|partition| SourceOffset { partition, offset: offset() }).collect()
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

/// Whether one table's name, without its namespace, contains the other's.
fn have_related_names(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|name| name.split_once('.').map_or(name, |(_, table)| table));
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
