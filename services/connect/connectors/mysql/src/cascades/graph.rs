//! Which tables a change of rows can reach through foreign keys.

use std::collections::{BTreeMap, BTreeSet};

use crate::schema::{Catalog, ForeignKey, Reaction, TableDefinition, TableName, is_same_name};

/// The foreign keys with a reaction, by their parents.
#[derive(Default)]
pub struct Graph(BTreeMap<TableName, Vec<Link>>);

/// What has happened to rows of a table.
pub enum Effect {
    Delete,
    Update(Columns),
    /// Deletes, and updates of any column.
    Any,
}

/// Positions in a table's definition.
#[derive(Clone)]
pub enum Columns {
    Known(BTreeSet<usize>),
    Unknown,
}

/// What cascades may have done to a table.
#[derive(Clone, Copy, Default)]
pub struct Damage {
    pub has_updates: bool,
    /// Whether rows are deleted, or have other keys now.
    pub removes_keys: bool,
}

struct Link {
    child: TableName,
    columns: Columns,
    is_in_key: bool,
    parent_columns: Columns,
    on_delete: Option<Reaction>,
    reacts_to_updates: bool,
}

impl Graph {
    /// The graph of the keys that these tables have.
    pub fn new(catalog: &Catalog, tables: &BTreeSet<TableName>) -> Self {
        let mut graph = Self::default();
        for child in tables {
            for key in catalog.last_known(child).map(TableDefinition::reacting_keys).unwrap_or_default() {
                graph.0.entry(key.parent.clone()).or_default().push(Link::new(catalog, child, key));
            }
        }
        graph
    }

    pub fn parents(&self) -> impl Iterator<Item = &TableName> {
        self.0.keys()
    }

    pub fn is_parent(&self, name: &TableName) -> bool {
        self.0.contains_key(name)
    }

    pub fn reacts_to_updates(&self, parent: &TableName) -> bool {
        self.links(parent).iter().any(|link| link.reacts_to_updates)
    }

    /// The tables that an effect on `origin` can change in turn. That is also `origin` if it refers to itself.
    pub fn reach<'a>(&'a self, origin: &'a TableName, effect: Effect) -> BTreeMap<&'a TableName, Damage> {
        let mut reached = BTreeMap::<_, Damage>::new();
        let mut followed = BTreeSet::new();
        let mut pending = match effect {
            Effect::Delete => vec![(origin, None)],
            Effect::Update(columns) => vec![(origin, Some(columns))],
            Effect::Any => vec![(origin, None), (origin, Some(Columns::Unknown))],
        };

        // Each entry has the updated columns, or none for a delete.
        while let Some((parent, updated)) = pending.pop() {
            for (index, link) in self.links(parent).iter().enumerate() {
                let updates = match (&updated, link.on_delete) {
                    (None, Some(Reaction::Cascade)) => false,
                    (None, Some(Reaction::SetNull)) => true,
                    (Some(columns), _) if link.reacts_to_update_of(columns) => true,
                    (None, None) | (Some(_), _) => continue,
                };
                if !followed.insert((parent, index, updates)) {
                    continue;
                }

                let damage = reached.entry(&link.child).or_default();
                damage.has_updates |= updates;
                damage.removes_keys |= !updates || link.is_in_key;
                pending.push((&link.child, updates.then(|| link.columns.clone())));
            }
        }
        reached
    }

    fn links(&self, parent: &TableName) -> &[Link] {
        self.0.get(parent).map_or(&[], Vec::as_slice)
    }
}

impl Link {
    fn new(catalog: &Catalog, child: &TableName, key: &ForeignKey) -> Self {
        let parent_columns = match catalog.table(&key.parent) {
            Some(parent) if key.parent_columns.is_empty() => Columns::of_primary_key(parent),
            parent => Columns::named(parent, &key.parent_columns),
        };
        let table = catalog.table(child);
        let columns = Columns::named(table, &key.columns);
        let primary_key = table.map_or(Columns::Unknown, Columns::of_primary_key);
        Self {
            child: child.clone(),
            is_in_key: columns.overlap(&primary_key),
            columns,
            parent_columns,
            on_delete: key.on_delete,
            reacts_to_updates: key.on_update.is_some(),
        }
    }

    fn reacts_to_update_of(&self, columns: &Columns) -> bool {
        self.reacts_to_updates && columns.overlap(&self.parent_columns)
    }
}

impl Columns {
    fn of_primary_key(table: &TableDefinition) -> Self {
        Self::Known(table.primary_key().into_iter().collect())
    }

    /// The columns that have or had these names, since a key is not updated when its columns are renamed.
    fn named(table: Option<&TableDefinition>, names: &[String]) -> Self {
        let Some(table) = table else { return Self::Unknown };
        let mut positions = BTreeSet::new();
        for name in names {
            let has_name = |index: &usize| table.columns[*index].names().any(|own| is_same_name(own, name));
            let found: Vec<_> = (0..table.columns.len()).filter(has_name).collect();
            if found.is_empty() {
                return Self::Unknown;
            }
            positions.extend(found);
        }
        Self::Known(positions)
    }

    /// Whether both may have a column in common.
    fn overlap(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Known(own), Self::Known(others)) => !own.is_disjoint(others),
            (Self::Known(known), Self::Unknown) | (Self::Unknown, Self::Known(known)) => !known.is_empty(),
            (Self::Unknown, Self::Unknown) => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::Server;
    use crate::schema::tests::{MARIADB, MYSQL, run, session};

    const PARENT: &str = "CREATE TABLE p (id INT KEY, code INT UNIQUE, note TEXT)";

    /// Expects the tables that an effect on `shop.p` reaches, with `-` if they may lose keys.
    #[track_caller]
    fn check(server: Server, script: &str, effect: Effect, expected: &str) {
        let (catalog, _) = run(&session(server), &format!("{PARENT}; {script}")).unwrap();
        let graph = Graph::new(&catalog, &catalog.existing().map(|(name, _)| name.clone()).collect());
        let describe = |(name, damage): (&TableName, Damage)| {
            format!("{}{}", if damage.removes_keys { "-" } else { "" }, name.table)
        };
        let parent = TableName::new("shop", "p");
        let reached: Vec<_> = graph.reach(&parent, effect).into_iter().map(describe).collect();
        assert_eq!(reached.join(" "), expected, "{script}");
    }

    fn update(column: usize) -> Effect {
        Effect::Update(Columns::Known([column].into()))
    }

    #[test]
    fn a_change_reaches_only_the_tables_whose_keys_react_to_it() {
        let script = "CREATE TABLE a (id INT KEY, p INT, FOREIGN KEY (p) REFERENCES p (id) ON DELETE CASCADE); \
            CREATE TABLE b (id INT KEY, a INT UNIQUE, up INT, \
              FOREIGN KEY (a) REFERENCES a (id) ON UPDATE RESTRICT ON DELETE SET NULL); \
            CREATE TABLE c (b INT, FOREIGN KEY (b) REFERENCES b (a) MATCH FULL ON DELETE CASCADE ON UPDATE CASCADE); \
            CREATE TABLE d (b INT, FOREIGN KEY (b) REFERENCES b (id) ON DELETE CASCADE ON UPDATE CASCADE); \
            CREATE TABLE e (n INT, p INT, FOREIGN KEY (p) REFERENCES p (code) ON DELETE NO ACTION ON UPDATE SET NULL)";
        check(MYSQL, script, Effect::Delete, "-a b c");
        check(MYSQL, script, update(1), "e");
        check(MYSQL, script, update(2), "");
        check(MYSQL, script, Effect::Any, "-a b c e");
    }

    #[test]
    fn a_cycle_ends() {
        let script = "ALTER TABLE p ADD FOREIGN KEY (code) REFERENCES p (id) ON DELETE CASCADE";
        check(MYSQL, script, Effect::Delete, "-p");
    }

    #[test]
    fn keys_follow_ddl() {
        let child = "CREATE TABLE t (p INT, CONSTRAINT k FOREIGN KEY (p) REFERENCES p (code) ON UPDATE CASCADE)";
        for (ddl, expected) in [
            ("ALTER TABLE t DROP FOREIGN KEY K", ""),
            ("ALTER TABLE t DROP CONSTRAINT k", ""),
            ("ALTER TABLE t DROP INDEX k", "t"),
            ("ALTER TABLE t CHANGE p q INT, ADD n INT FIRST, RENAME u", "u"),
            ("ALTER TABLE p RENAME COLUMN code TO number", "t"),
            ("CREATE TABLE u LIKE t; DROP TABLE t", ""),
            ("CREATE TABLE q LIKE p; RENAME TABLE p TO old, q TO p", ""),
            ("RENAME TABLE p TO q; ALTER TABLE q RENAME p", "t"),
            ("RENAME TABLE t TO u; ALTER TABLE u SHUFFLE", "-u"),
            ("ALTER TABLE t ADD PRIMARY KEY (p)", "-t"),
        ] {
            check(MYSQL, &format!("{child}; {ddl}"), update(1), expected);
        }
    }

    #[test]
    fn the_server_decides_what_a_reference_means() {
        let inline = "CREATE TABLE t (code INT REFERENCES p ON UPDATE CASCADE, at TIMESTAMP ON UPDATE NOW())";
        check(MYSQL, inline, Effect::Any, "");
        check(Server { version: 9_00_00, ..MYSQL }, inline, update(0), "t");
        check(MARIADB, inline, update(1), "t");

        let key = "(p INT, FOREIGN KEY k (p) REFERENCES p (id) ON DELETE CASCADE)";
        check(MYSQL, &format!("CREATE TABLE other.t {key}"), Effect::Delete, "");
        check(MYSQL, &format!("CREATE TABLE t {key} ENGINE = MyISAM"), Effect::Delete, "");
        check(
            MARIADB,
            &format!("CREATE TABLE t {key}; ALTER TABLE t DROP FOREIGN KEY IF EXISTS k"),
            Effect::Delete,
            "",
        );
    }
}
