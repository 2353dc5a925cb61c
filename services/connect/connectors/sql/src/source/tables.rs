//! Which tables are read, by which task, into which topic, and under which offsets.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connect_api::{
    Config, Error, Object, Pattern, Properties, Result, SourceOffsets, SourcePartition, WarningKind, Warnings,
};

use super::settings::{Settings, TASK_TABLES, is_topic_character};
use crate::database::{Connection, Row};
use crate::dialect::{Dialect, TableName};
use crate::sink::OFFSETS_TABLE;

/// The most tables that a catalog query may return.
const TABLES_MAX: usize = 100_000;

/// The tables that the settings select, sorted.
pub async fn select(connection: &mut Connection, settings: &Settings, warnings: &Warnings) -> Result<Vec<TableName>> {
    let rows = connection.query(&catalog_query(settings)).await?;
    if rows.len() > TABLES_MAX {
        return Err(Error::config(format_args!("the database has more than {TABLES_MAX} tables"))
            .with_remedy("Narrow them with schema.pattern or catalog.pattern."));
    }
    let all: Vec<_> = rows.iter().filter_map(|row| name_at(row, 0)).collect();
    report_unused_exclusions(&all, settings, warnings);

    let excluded = partitions_of_excluded(connection, settings).await?;
    let of_wanted_type = rows.iter().filter(|row| settings.filter.types.iter().any(|ty| row.text(2) == Some(ty)));
    let tables = of_wanted_type.filter_map(|row| name_at(row, 0)).filter(|table| !excluded.contains(table));
    filter(tables.collect(), settings)
}

/// The table whose schema and name a row has from `column` on.
fn name_at(row: &Row, column: usize) -> Option<TableName> {
    Some(TableName { schema: Some(row.text(column)?.to_owned()), name: row.text(column + 1)?.to_owned() })
}

/// The partitions of excluded tables. PostgreSQL lists each as a table of its own, which would expose the excluded
/// rows.
async fn partitions_of_excluded(connection: &mut Connection, settings: &Settings) -> Result<BTreeSet<TableName>> {
    let has_exclusions = !settings.filter.unlisted.is_empty() || !settings.filter.excluded.is_empty();
    if settings.dialect != Dialect::Postgres || !has_exclusions {
        return Ok(BTreeSet::new());
    }

    let query = "SELECT n.nspname, c.relname, an.nspname, a.relname \
        FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace CROSS JOIN pg_partition_ancestors(c.oid) \
          JOIN pg_class a ON a.oid = relid JOIN pg_namespace an ON an.oid = a.relnamespace \
        WHERE c.relispartition AND c.relkind IN ('r', 'p') AND a.oid <> c.oid";
    let rows = connection.query(query).await?;
    let has_excluded_ancestor = |row: &&Row| name_at(row, 2).is_some_and(|ancestor| is_excluded(&ancestor, settings));
    Ok(rows.iter().filter(has_excluded_ancestor).filter_map(|row| name_at(row, 0)).collect())
}

/// An entry that matches no table may be a misspelling of one that is read.
fn report_unused_exclusions(tables: &[TableName], settings: &Settings, warnings: &Warnings) {
    let filter = &settings.filter;
    let names: Vec<_> = tables.iter().flat_map(|table| qualified_names(table, settings)).collect();
    let names_match = filter.unlisted.iter().all(|entry| tables.iter().any(|table| is_named(table, entry, settings)));
    let patterns_match = filter.excluded.iter().all(|pattern| pattern.matches_any(&names) == Ok(true));

    for (key, all_match) in [("table.blacklist", names_match), ("table.exclude.list", patterns_match)] {
        if all_match {
            warnings.clear(WarningKind::Other, key);
        } else {
            let message = format_args!("an entry of {key} matches no table. Check its case, and write SCHEMA.TABLE.");
            warnings.raise(WarningKind::Other, key, message);
        }
    }
}

fn catalog_query(settings: &Settings) -> String {
    let like = settings.dialect.text(settings.filter.schemas.as_deref().unwrap_or("%"));
    let query = match settings.dialect {
        Dialect::Postgres => format!(
            "SELECT nspname, relname, CASE relkind WHEN 'r' THEN 'TABLE' WHEN 'p' THEN 'PARTITIONED TABLE' \
             WHEN 'v' THEN 'VIEW' ELSE 'MATERIALIZED VIEW' END FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace \
             WHERE relkind IN ('r', 'p', 'v', 'm') AND nspname !~ '^(pg_|information_schema$)' AND nspname LIKE {like}"
        ),
        Dialect::MySql => format!(
            "SELECT table_schema, table_name, IF(table_type = 'VIEW', 'VIEW', 'TABLE') FROM information_schema.tables \
             WHERE table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema') \
             AND table_type <> 'SEQUENCE' AND table_schema LIKE {like}"
        ),
    };
    format!("{query} LIMIT {}", TABLES_MAX + 1)
}

/// The tables that the lists select, sorted. Fails if a listed table is missing, or if none remains.
fn filter(mut tables: Vec<TableName>, settings: &Settings) -> Result<Vec<TableName>> {
    let filter = &settings.filter;
    let is_found = |entry: &&String| tables.iter().any(|table| is_named(table, entry, settings));
    if let Some(missing) = filter.listed.iter().find(|entry| !is_found(entry)) {
        return Err(Error::config(format_args!("the table {missing} of table.whitelist does not exist"))
            .with_remedy("Create it or correct its name and case; for a view, set table.types."));
    }

    tables.retain(|table| is_included(table, settings) && !is_excluded(table, settings));
    filter.included.iter().chain(&filter.excluded).try_for_each(Pattern::check)?;
    tables.sort();

    check_distinct_topics(&tables, settings)?;
    if tables.is_empty() {
        return Err(Error::config("no table matches")
            .with_remedy("Check the lists of tables, the patterns, table.types and the user's privileges."));
    }
    Ok(tables)
}

fn check_distinct_topics(tables: &[TableName], settings: &Settings) -> Result<()> {
    let mut by_topic = BTreeMap::new();
    for table in tables {
        let Some(other) = by_topic.insert(topic(table, settings), table) else { continue };
        let [other, table] = [other, table].map(|table| settings.dialect.table(table));
        return Err(Error::config(format_args!("the tables {other} and {table} would share a topic"))
            .with_remedy("Qualify the names in table.whitelist, or read each schema with its own connector."));
    }
    Ok(())
}

/// Whether a table is named or matched. The sink's own tables are read only if they are named.
fn is_included(table: &TableName, settings: &Settings) -> bool {
    let filter = &settings.filter;
    if filter.listed.iter().any(|entry| is_named(table, entry, settings)) {
        return true;
    }

    let qualified = qualified_names(table, settings);
    let matches = |pattern: &Pattern| qualified.iter().any(|name| pattern.selects(name));
    let takes_all = filter.listed.is_empty() && filter.included.is_empty();
    let is_matched = is_in_scope(table, settings) && (takes_all || filter.included.iter().any(matches));
    is_matched && !table.name.starts_with(OFFSETS_TABLE)
}

fn is_excluded(table: &TableName, settings: &Settings) -> bool {
    let filter = &settings.filter;
    let is_matched = |name: &String| filter.excluded.iter().any(|pattern| pattern.selects(name));
    filter.unlisted.iter().any(|entry| is_named(table, entry, settings))
        || qualified_names(table, settings).iter().any(is_matched)
}

/// MySQL shows other databases too, whose tables count only when they are asked for.
fn is_in_scope(table: &TableName, settings: &Settings) -> bool {
    let is_confined = settings.dialect == Dialect::MySql && settings.filter.schemas.is_none();
    !is_confined || settings.database.is_empty() || table.schema.as_ref() == Some(&settings.database)
}

fn is_named(table: &TableName, entry: &String, settings: &Settings) -> bool {
    let is_bare = *entry == table.name || *entry == settings.dialect.name(&table.name);
    (is_bare && is_in_scope(table, settings))
        || *entry == settings.dialect.table(table)
        || qualified_names(table, settings).contains(entry)
}

/// `SCHEMA.NAME`, and `DATABASE.SCHEMA.NAME` as newer versions of PostgreSQL's Java driver have it.
pub fn qualified_names(table: &TableName, settings: &Settings) -> Vec<String> {
    let schema = table.schema.as_deref().unwrap_or_default();
    // Without the quotes, a.b.c could be two tables.
    let schema = if schema.contains('.') { settings.dialect.name(schema) } else { schema.to_owned() };
    let name = format!("{schema}.{}", table.name);
    let with_database = (settings.dialect == Dialect::Postgres).then(|| format!("{}.{name}", settings.database));
    [name].into_iter().chain(with_database).collect()
}

/// A character that a topic cannot have is written as its code point, so that names in other scripts stay distinct.
pub fn topic(table: &TableName, settings: &Settings) -> String {
    let escape = |character: char| {
        if is_topic_character(character) { character.into() } else { format!("_u{:04x}", u32::from(character)) }
    };
    settings.topic_prefix.clone() + &table.name.chars().map(escape).collect::<String>()
}

/// The partition to write offsets to, and the stored offset, under any of the partitions that Java has used.
pub fn find_offset<'a>(
    table: &TableName,
    settings: &Settings,
    offsets: &'a SourceOffsets,
) -> (SourcePartition, Option<&'a Object>) {
    let partition = |name: String| SourcePartition::new([("protocol", "1".to_owned()), ("table", name)]);
    let mut partitions: Vec<_> = qualified_names(table, settings).into_iter().map(partition).collect();
    let stored = partitions.iter().position(|partition| offsets.contains_key(partition));
    let partition = partitions.swap_remove(stored.unwrap_or(0));

    let offset = offsets.get(&partition).or_else(|| offsets.get(&SourcePartition::new([("table", &*table.name)])));
    (partition, offset)
}

/// The keys of each task.
pub fn split(tables: &[TableName], tasks_max: usize) -> Vec<Properties> {
    let count = tasks_max.min(tables.len());
    let share = |task: usize| {
        let pairs: Vec<_> = tables.iter().skip(task).step_by(count).map(|table| (&table.schema, &table.name)).collect();
        // A name must not be taken for a reference to a config provider.
        let json = serde_json::to_string(&pairs).expect("names are strings").replace('$', r"\u0024");
        Properties::from([(TASK_TABLES.to_owned(), json)])
    };
    (0..count).map(share).collect()
}

/// The tables that [`split`] gave to a task.
pub fn of_task(config: &Config) -> Result<Vec<TableName>> {
    let json = config.optional(TASK_TABLES).unwrap_or_default();
    let pairs: Vec<(Option<String>, String)> = serde_json::from_str(json)
        .map_err(|error| Error::config(format_args!("{TASK_TABLES} is not what the connector has planned: {error}")))?;
    Ok(pairs.into_iter().map(|(schema, name)| TableName { schema, name }).collect())
}

#[cfg(test)]
mod tests {
    use highwater_connect_api::Access;

    use super::super::settings::KEYS;
    use super::*;
    use crate::keys::config;

    fn settings(pairs: &[(&str, &str)]) -> Settings {
        Settings::new(&config(KEYS, &[&[("mode", "bulk")], pairs].concat()), &Access::OPERATOR).unwrap()
    }

    fn table(schema: &str, name: &str) -> TableName {
        TableName { schema: Some(schema.to_owned()), name: name.to_owned() }
    }

    #[test]
    fn lists_and_patterns_select_tables() {
        let all = [table("new", "a"), table("new", "b.я"), table("old", "a"), table("new", OFFSETS_TABLE)];
        for (pair, expected) in [
            (("table.whitelist", "new.a, b.я"), "a b._u044f"),
            (("table.include.list", r"new\..*"), "a b._u044f"),
            (("table.exclude.list", r"new\..*"), "a"),
            (("table.blacklist", "a"), "b._u044f"),
            (("connection.url", "jdbc:mysql://db/old"), "a"),
            (("table.whitelist", "a"), r#"the tables "new"."a" and "old"."a" would share a topic"#),
            (("table.whitelist", "A"), "the table A of table.whitelist does not exist"),
            (("table.include.list", "c"), "no table matches"),
        ] {
            let settings = settings(&[pair]);
            let topics = |tables: Vec<_>| tables.iter().map(|it| topic(it, &settings)).collect::<Vec<_>>().join(" ");
            assert_eq!(filter(all.to_vec(), &settings).map_or_else(|error| error.cause, topics), expected, "{pair:?}");
        }
    }

    #[test]
    fn each_table_reaches_one_task_by_its_exact_name() {
        let tables = [table("a", "${env:X}"), table("a", "b,\"c"), table("a", "d")];
        let tasks = split(&tables, 2);
        assert!(!tasks[0][TASK_TABLES].contains("${"));
        let share = |task: &Properties| of_task(&config(KEYS, &[("mode", "bulk"), (TASK_TABLES, &task[TASK_TABLES])]));
        let [first, second, third] = tables.clone();
        assert_eq!(tasks.iter().map(share).collect::<Vec<_>>(), [Ok(vec![first, third]), Ok(vec![second])]);
        assert_eq!(split(&tables, 9).len(), 3);
    }

    #[test]
    fn an_offset_is_found_under_each_of_javas_partitions() {
        let versioned = |name| SourcePartition::new([("protocol", "1"), ("table", name)]);
        for (stored, written) in [
            (versioned("public.a"), "public.a"),
            (versioned("shop.public.a"), "shop.public.a"),
            (SourcePartition::new([("table", "a")]), "public.a"),
        ] {
            let offsets = SourceOffsets::from([(stored, Object::new())]);
            let found = find_offset(&table("public", "a"), &settings(&[]), &offsets);
            assert_eq!(found, (versioned(written), Some(&Object::new())));
        }
    }
}
