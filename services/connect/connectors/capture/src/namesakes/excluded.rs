//! The excluded columns of a database: the names that they have had, and the tables that have them now.

use std::collections::{BTreeMap, BTreeSet};

use super::names::stem;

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

    /// The origin of the excluded column that has a name, or its stem.
    pub(super) fn origin_of(&self, name: &str) -> Option<&String> {
        let lower = name.to_lowercase();
        self.origins.get(&lower).or(self.origins.get(stem(&lower)))
    }

    /// Whether a table has an excluded column.
    pub(super) fn has_table(&self, table: &str) -> bool {
        self.originals.contains_key(table)
    }

    /// The columns that a table has in place of an excluded one of a similar table, with the origin of that.
    pub(super) fn substitutes(&self, table: &str, columns: &BTreeSet<String>) -> BTreeMap<String, String> {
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
